#!/usr/bin/env escript
%% Prints the first three large orders that a SQL push query finds. Run produce.escript first.

%% Without START = EARLIEST, the query would see only new records. For a query without LIMIT, use query/3 and read_rows/2.
-define(SQL, "SELECT item, quantity FROM example_orders WHERE quantity > $1 EMIT CHANGES LIMIT 3 WITH (START = EARLIEST)").

main([]) ->
    {ok, Client} = hstreamdb:connect(os:getenv("HSTREAM_URL", "hstream://127.0.0.1:6570")),
    {ok, Rows} = hstreamdb:query_all(Client, ?SQL, [5]),
    [io:format("large order: ~b ~ts~n", [Quantity, Item]) || #{<<"item">> := Item, <<"quantity">> := Quantity} <- Rows],
    ok = hstreamdb:close(Client).
