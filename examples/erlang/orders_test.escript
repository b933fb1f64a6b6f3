#!/usr/bin/env escript
%% Runs the order service against a test server.
-mode(compile).
-include_lib("stdlib/include/assert.hrl").

-define(TRACEPARENT, <<"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01">>).
-define(TIMEOUT_MS, 30000).

main([]) ->
    {ok, Server} = hstreamdb_testing:start(),
    Url = hstreamdb_testing:url(Server),
    {ok, Client} = hstreamdb:connect(Url),
    {ok, _} = hstreamdb:create_queue(Client, "shop_orders"),
    ok = hstreamdb:create_stream(Client, "shop_invoices"),
    Id = <<"67e55044-10b1-426f-9247-bb680e5fe0c8">>,
    Billed = #{quantity => 2, price => {decimal, <<"12.50">>}, placed_at => {timestamp, {{2026, 1, 31}, {13, 0, 0.25}}}},
    Order = Billed#{id => Id, customer => <<"alice">>},
    Orders = [{"alice", Order, #{traceparent => ?TRACEPARENT}}, {"alice", Order#{quantity := 0}}, {"alice", Order#{id := 7}}],
    {ok, _} = hstreamdb:append_many(Client, "shop_orders", Orders, #{codec => structured}),

    Service = open_port({spawn_executable, os:find_executable("escript")}, [
        {args, [filename:join(filename:dirname(escript:script_name()), "orders.escript")]},
        {env, [{"HSTREAM_URL", binary_to_list(Url)}]},
        exit_status
    ]),
    {os_pid, Pid} = erlang:port_info(Service, os_pid),
    try
        [Invoice] = read(Client, "shop_invoices", 1),
        ?assertMatch(#{key := <<"alice">>, attributes := #{<<"traceparent">> := ?TRACEPARENT}}, Invoice),
        Schema = #{order_id => uuid, quantity => integer, price => decimal, placed_at => timestamp},
        ?assertEqual({ok, Billed#{order_id => Id}}, hstreamdb:value(Invoice, Schema)),
        ?assertEqual(
            [<<"decode value: field \"id\": expected the type uuid">>, <<"the quantity must be positive">>],
            lists:sort([Reason || #{attributes := #{<<"dead-letter-reason">> := Reason}} <- read(Client, "shop_orders-dead-letters", 2)])
        )
    after
        os:cmd("kill -TERM " ++ integer_to_list(Pid))
    end,
    receive
        {Service, {exit_status, Status}} -> ?assertEqual(0, Status)
    after ?TIMEOUT_MS -> error(still_running)
    end,
    ok = hstreamdb_testing:stop(Server),
    io:format("the order service works~n").

read(Client, Stream, Count) ->
    {ok, Reader} = hstreamdb:stream_reader(Client, Stream, #{}),
    read(Reader, Count).

read(_Reader, 0) ->
    [];
read(Reader, Count) ->
    {ok, Records} = hstreamdb:read(Reader, ?TIMEOUT_MS),
    Records ++ read(Reader, Count - length(Records)).
