#!/usr/bin/env escript
%% Appends five orders to a stream.

-define(STREAM, "example_orders").
-define(ORDERS, [
    {1, <<"alice">>, <<"apples">>, 2},
    {2, <<"bob">>, <<"pears">>, 6},
    {3, <<"alice">>, <<"plums">>, 9},
    {4, <<"carol">>, <<"lemons">>, 3},
    {5, <<"bob">>, <<"figs">>, 8}
]).

main([]) ->
    {ok, Client} = hstreamdb:connect(os:getenv("HSTREAM_URL", "hstream://127.0.0.1:6570")),
    ok = hstreamdb:create_stream(Client, ?STREAM),

    {ok, Producer} = hstreamdb:producer(Client, ?STREAM),
    %% A record is {Key, Payload}. Records with the same key stay in order.
    Records = [
        {Customer, #{number => Number, item => Item, quantity => Quantity}}
     || {Number, Customer, Item, Quantity} <- ?ORDERS
    ],
    %% append_many/2 returns the records' ids when the server has stored the records.
    {ok, Ids} = hstreamdb:append_many(Producer, Records),

    io:format("appended ~b orders~n", [length(Ids)]),
    ok = hstreamdb:close(Client).
