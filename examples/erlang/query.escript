#!/usr/bin/env escript
%% Prints the first three large orders that a SQL push query finds. Run produce.escript first.

%% Without START = EARLIEST, the query would see only new records.
-define(SQL, "SELECT item, quantity FROM example_orders WHERE quantity > 5 EMIT CHANGES WITH (START = EARLIEST)").
-define(TIMEOUT_MS, 30000).

main([]) ->
    {ok, Client} = hstreamdb:connect(os:getenv("HSTREAM_URL", "hstream://127.0.0.1:6570")),
    %% A push query runs until you close it.
    {ok, Query} = hstreamdb:query(Client, ?SQL),
    [
        io:format("large order: ~b ~ts~n", [Quantity, Item])
     || #{<<"item">> := Item, <<"quantity">> := Quantity} <- take(Query, 3)
    ],
    ok = hstreamdb:close_query(Query),
    ok = hstreamdb:close(Client).

take(_Query, Count) when Count =< 0 ->
    [];
take(Query, Count) ->
    {ok, Rows} = hstreamdb:read_rows(Query, ?TIMEOUT_MS),
    lists:sublist(Rows, Count) ++ take(Query, Count - length(Rows)).
