%% Smoke test of an installed package: appends a record, reads it back and prints it.
main([Url, Stream]) ->
    {ok, _} = application:ensure_all_started(hstreamdb_erl),
    {ok, Client} = hstreamdb:connect(Url),
    ok = hstreamdb:create_stream(Client, Stream, #{}),
    {ok, Producer} = hstreamdb:producer(Client, Stream, #{}),
    {ok, _} = hstreamdb:append(Producer, <<>>, <<"written to ", (list_to_binary(Stream))/binary>>),
    {ok, Reader} = hstreamdb:single_shard_reader(Client, Stream, #{until => latest}),
    {ok, [#{payload := Payload}]} = hstreamdb:read(Reader, 10000),
    io:format("~ts~n", [Payload]),
    ok = hstreamdb:close(Client).
