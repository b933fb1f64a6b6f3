#!/usr/bin/env escript
%% Replays the stream from its start and adds up the items of each customer. Run produce.escript first.
-mode(compile).

-define(STREAM, "example_orders").

main([]) ->
    {ok, Client} = hstreamdb:connect(os:getenv("HSTREAM_URL", "hstream://127.0.0.1:6570")),
    %% A reader needs no subscription. Without `until', it would wait for new records.
    {ok, Reader} = hstreamdb:stream_reader(Client, ?STREAM, #{until => latest}),
    {ok, Totals} = hstreamdb:fold_records(Reader, fun add/2, #{}),
    ok = hstreamdb:close(Client),

    [io:format("~ts ordered ~b items~n", [Customer, Total]) || {Customer, Total} <- lists:sort(maps:to_list(Totals))].

add(#{key := Customer} = Record, Totals) ->
    {ok, #{<<"quantity">> := Quantity}} = hstreamdb:value(Record),
    Totals#{Customer => maps:get(Customer, Totals, 0) + Quantity}.
