#!/usr/bin/env escript
%% Starts a test server and checks that an order survives a crash.

-define(STREAM, "example_orders").

main([]) ->
    %% The server uses a free port and a temporary directory.
    {ok, Server} = hstreamdb_testing:start(),
    {ok, Client} = hstreamdb:connect(hstreamdb_testing:url(Server)),
    ok = hstreamdb:create_stream(Client, ?STREAM),
    {ok, Producer} = hstreamdb:producer(Client, ?STREAM),
    {ok, _Id} = hstreamdb:append(Producer, <<"alice">>, <<"2 apples">>),

    ok = hstreamdb_testing:kill(Server),
    ok = hstreamdb_testing:restart(Server),

    %% The client reconnects automatically.
    {ok, Reader} = hstreamdb:stream_reader(Client, ?STREAM, #{until => latest}),
    {ok, [#{payload := <<"2 apples">>}]} = hstreamdb:fold_records(Reader, fun(Record, Seen) -> [Record | Seen] end, []),

    ok = hstreamdb:close(Client),
    ok = hstreamdb_testing:stop(Server),
    io:format("the order survived a crash~n").
