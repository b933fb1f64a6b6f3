#!/usr/bin/env escript
%% Counts the stored orders with SQL, and follows a query until it has three large ones. Run produce.escript first.
-mode(compile).

-define(TOTALS, "SELECT COUNT(*) AS orders, SUM(quantity) AS items FROM example_orders").
%% Without START = EARLIEST, the query would see only new records. Without LIMIT, it would run until you close it.
-define(LARGE, "SELECT item, quantity FROM example_orders WHERE quantity > $1 EMIT CHANGES LIMIT 3 WITH (START = EARLIEST)").

main([]) ->
    {ok, Client} = hstreamdb:connect(os:getenv("HSTREAM_URL", "hstream://127.0.0.1:6570")),
    {ok, #{rows := [#{<<"orders">> := Orders, <<"items">> := Items}]}} = hstreamdb:execute(Client, ?TOTALS),
    io:format("~b orders with ~b items~n", [Orders, Items]),

    {ok, Query} = hstreamdb:query(Client, ?LARGE, [5]),
    follow(Query),
    ok = hstreamdb:close(Client).

follow(Query) ->
    case hstreamdb:read_rows(Query, infinity) of
        {ok, Rows} ->
            lists:foreach(fun print/1, Rows),
            follow(Query);
        eof ->
            ok
    end.

print(#{<<"item">> := Item, <<"quantity">> := Quantity}) ->
    io:format("large order: ~b ~ts~n", [Quantity, Item]).
