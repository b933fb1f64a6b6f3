%% Tests the `hstreamdb' module against the server binary in HSTREAM_SERVER_BINARY.
-module(hstreamdb_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb.hrl").
-include("hstreamdb_deadlines.hrl").

server_test_() ->
    {setup, fun hstreamdb_server:start/0, fun hstreamdb_server:stop/1, fun({_, _, Url}) ->
        [
            {timeout, ?TEST_SECS, {Name, fun() -> Test(Url) end}}
         || {Name, Test} <- [
                {"records keep their key, payload, kind and attributes", fun whole_records_come_back/1},
                {"a receipt can be awaited later", fun receipt_is_awaited_later/1},
                {"an invalid record fails the whole call", fun no_record/1},
                {"a key that is not Unicode text fails the whole call", fun no_text/1},
                {"undefined, nil and null mean an absent key or option", fun nothing/1},
                {"options take lists and maps", fun lists_and_maps/1},
                {"Erlang and Elixir times are accepted as offsets", fun times/1},
                {"many records pass a small flow control", fun small_flow_control/1},
                {"a partly stored call sets may_have_been_applied", fun part_is_stored/1},
                {"a batch for a process that died goes to the next read", fun batch_outlives_its_process/1},
                {"the wait for a reply outlasts the timeout of the call", fun timeouts_are_waited_for/1},
                {"unknown options are refused by name", fun unknown_option/1},
                {"closing twice is fine and use after close an error", fun close_twice/1},
                {"a consumer ends with its owner", fun consumer_ends_with_owner/1}
            ]
        ]
    end}.

silent_server_test_() ->
    {setup, fun hstreamdb_server:start/0, fun hstreamdb_server:stop/1, fun({_, _, Url} = Server) ->
        {timeout, ?TEST_SECS, {"a full producer waits or fails as its options say", fun() -> full_producer(Server, Url) end}}
    end}.

unreachable_server_test_() ->
    {timeout, ?TEST_SECS, fun() ->
        Address = hstreamdb_server:silent(),
        {error, #{kind := Kind, message := Message}} =
            hstreamdb:connect(["hstream://", Address], #{connect_timeout_ms => 500}),
        ?assert(lists:member(Kind, [unavailable, timeout])),
        ?assertNotEqual(nomatch, binary:match(Message, Address))
    end}.

%% Adjacent records share memory: the batch terms of their ids, and one binary for their payloads.
whole_records_come_back(Url) ->
    {Client, Stream, Subscription} = fresh(Url, 1),
    {ok, Producer} = hstreamdb:producer(Client, Stream),
    {ok, Structured} = hstreamdb:hrecord_encode(#{n => 1}),
    Sizes = [0, 1, 64, 65, 65, 66, 2000, 65, 2000, 1000, 100000] ++ lists:duplicate(30, 700),
    Records =
        [
            {key(N div 3), binary:copy(<<N>>, Size), raw, Attributes}
         || {N, Size} <- lists:zip(lists:seq(1, length(Sizes)), Sizes),
            Attributes <- [#{}, #{}, #{<<"n">> => integer_to_binary(N)}]
        ] ++ [{<<"k">>, Structured, hrecord, #{}}, {<<"k">>, <<"raw">>, raw, #{}}],
    Appended = [
        case Kind of
            raw -> {Key, Payload, Attributes};
            hrecord -> {Key, #{n => 1}, Attributes}
        end
     || {Key, Payload, Kind, Attributes} <- Records
    ],
    {ok, Ids} = hstreamdb:append_many(Producer, Appended),
    {ok, Consumer} = hstreamdb:subscribe(Client, Subscription),
    Received = receive_records(Consumer, length(Records), []),
    ?assertEqual(Ids, [Id || #{id := Id} <- Received]),
    ?assertEqual(
        Records,
        [{Key, Payload, Kind, Attributes} || #{key := Key, payload := Payload, kind := Kind, attributes := Attributes} <- Received]
    ),
    ?assert(lists:all(fun(#{publish_time_ms := Time} = Record) -> Time > 0 andalso map_size(Record) =:= 8 end, Received)),
    %% A retained record does not keep the whole batch in memory.
    Held = [{byte_size(Payload), binary:referenced_byte_size(Payload)} || #{payload := Payload} <- Received],
    ?assertEqual([], [Each || {Size, Memory} = Each <- Held, Memory > 8 * max(Size, 1)]),
    ok = hstreamdb:close(Client).

receipt_is_awaited_later(Url) ->
    {Client, Stream, _} = fresh(Url, 1),
    {ok, Producer} = hstreamdb:producer(Client, Stream),
    {ok, Receipt} = hstreamdb:append_async(Producer, [{<<"k">>, <<"a">>}, {<<"k">>, <<"b">>}]),
    ok = hstreamdb:flush(Producer),
    {ok, [First, Second]} = hstreamdb:await(Receipt),
    %% A receipt can be awaited only once.
    ?assertMatch({error, #{kind := invalid_argument}}, hstreamdb:await(Receipt)),
    ?assert(First < Second),
    ok = hstreamdb:close(Client).

no_record(Url) ->
    {Client, Stream, _} = fresh(Url, 1),
    {ok, Producer} = hstreamdb:producer(Client, Stream),
    Records = [{<<"k">>, integer_to_binary(N)} || N <- lists:seq(1, 100)] ++ [<<"alone">>],
    ?assertError({no_record, <<"alone">>}, hstreamdb:append_many(Producer, Records)),
    ?assertError({no_record, <<"alone">>}, hstreamdb:append_async(Producer, [<<"alone">>])),
    ?assertMatch({ok, #{acknowledged := 0, failed := 0}}, hstreamdb:close_producer(Producer)),
    ok = hstreamdb:close(Client).

no_text(Url) ->
    {Client, Stream, _} = fresh(Url, 1),
    {ok, Producer} = hstreamdb:producer(Client, Stream),
    Records = [{<<"k">>, integer_to_binary(N)} || N <- lists:seq(1, 100)],
    [
        ?assertError({no_text, Key}, hstreamdb:append_many(Producer, Records ++ [{Key, <<"x">>}]))
     || Key <- [<<"caf", 16#E9>>, "half" ++ [16#D800]]
    ],
    ?assertMatch({ok, #{acknowledged := 0, failed := 0}}, hstreamdb:close_producer(Producer)),
    ok = hstreamdb:close(Client).

small_flow_control(Url) ->
    {Client, Stream, _} = fresh(Url, 1),
    Records = [{<<"k">>, integer_to_binary(N)} || N <- lists:seq(1, 100)],
    [
        begin
            {ok, Producer} = hstreamdb:producer(Client, Stream, Limit),
            {ok, Ids} = hstreamdb:append_many(Producer, Records),
            ?assertEqual(Ids, lists:usort(Ids)),
            ?assertEqual(100, length(Ids))
        end
     || Limit <- [#{flow_control_records => 10}, #{flow_control_bytes => 100}]
    ],
    ok = hstreamdb:close(Client).

nothing(Url) ->
    {Client, Stream, Subscription} = fresh(Url, 8),
    Options = #{compression => undefined, batch_max_records => nil, flow_control_records => null},
    {ok, Producer} = hstreamdb:producer(Client, Stream, Options),
    {ok, Ids} = hstreamdb:append_many(Producer, [{Key, "x"} || Key <- [undefined, nil, null, "", <<>>]]),
    ?assertMatch([_], lists:usort([Shard || #record_id{shard_id = Shard} <- Ids])),
    {ok, Consumer} = hstreamdb:subscribe(Client, Subscription, #{name => nil}),
    ?assertEqual([<<>>], lists:usort([Key || #{key := Key} <- receive_records(Consumer, 5, [])])),
    {ok, Reader} = hstreamdb:key_reader(Client, Stream, nil, #{from => undefined}),
    ?assertMatch({ok, [_ | _]}, hstreamdb:read(Reader, ?HANG_MS)),
    %% A null value is not a name.
    ?assertError({no_text, nil}, hstreamdb:create_stream(Client, nil)),
    {ok, All} = hstreamdb:list_streams(Client, nil),
    ?assert(lists:member(list_to_binary(Stream), All)),
    ?assertMatch({error, #{kind := not_found}}, hstreamdb:delete_stream(Client, "nobody", #{force => nil})),
    ok = hstreamdb:close(Client).

lists_and_maps(Url) ->
    <<"hstream://", Host/binary>> = Url,
    Options = #{metadata => #{"x-team" => <<"blue">>, x_more => "1"}},
    {ok, Client} = hstreamdb:connect(["hstream://", hstreamdb_server:silent(), ",", Host], Options),
    ok = hstreamdb:close(Client),
    Wrong = hstreamdb:connect(Url, #{metadata => #{"x team" => "blue"}}),
    ?assertMatch({error, #{kind := invalid_argument}}, Wrong),
    %% A string passed as a list of parts.
    {ok, Other} = hstreamdb:connect(Url, #{auth_token => ["Bea", <<"rer x">>]}),
    ok = hstreamdb:close(Other).

times(Url) ->
    {Client, Stream, _} = fresh(Url, 1),
    {ok, Producer} = hstreamdb:producer(Client, Stream),
    {ok, _} = hstreamdb:append(Producer, "k", "x"),
    Later = erlang:system_time(second) + 3600,
    Places = fun(Seconds) ->
        {{Year, Month, Day}, {Hour, Minute, Second}} = Universal = calendar:system_time_to_universal_time(Seconds, second),
        Elixir = #{
            '__struct__' => 'Elixir.DateTime',
            year => Year,
            month => Month,
            day => Day,
            hour => Hour,
            minute => Minute,
            second => Second,
            microsecond => {0, 0},
            utc_offset => 0,
            std_offset => 0
        },
        [
            Seconds * 1000,
            float(Seconds * 1000),
            {Seconds div 1000000, Seconds rem 1000000, 0},
            Universal,
            calendar:system_time_to_rfc3339(Seconds, [{offset, "+02:00"}]),
            Elixir
        ]
    end,
    Read = fun(From) ->
        {ok, Reader} = hstreamdb:single_shard_reader(Client, Stream, #{from => From, until => latest}),
        hstreamdb:read(Reader, ?HANG_MS)
    end,
    [?assertMatch({From, {ok, [_]}}, {From, Read(From)}) || From <- Places(Later - 7200)],
    [?assertEqual({From, eof}, {From, Read(From)}) || From <- Places(Later)],
    %% Elixir time zones: the epoch is at 02:00 in this one.
    Zone = #{year => 1970, month => 1, day => 1, hour => 2, minute => 0, second => 0, utc_offset => 3600, std_offset => 3600},
    ?assertMatch({ok, [_]}, Read(Zone)),
    {error, #{kind := invalid_argument, message := Message}} =
        hstreamdb:single_shard_reader(Client, Stream, #{from => Later}),
    ?assertNotEqual(nomatch, binary:match(Message, <<"milliseconds">>)),
    ?assertMatch({error, #{kind := invalid_argument}}, hstreamdb:trim_stream(Client, Stream, Later)),
    ok = hstreamdb:trim_stream(Client, Stream, calendar:universal_time()),
    ok = hstreamdb:close(Client).

part_is_stored(Url) ->
    {Client, Stream, _} = fresh(Url, 1),
    {ok, Producer} = hstreamdb:producer(Client, Stream),
    TooLarge = {"k", binary:copy(<<"x">>, 2 bsl 20)},
    ?assertMatch(
        {error, #{kind := invalid_argument, may_have_been_applied := true}},
        hstreamdb:append_many(Producer, [{"k", "small"}, TooLarge])
    ),
    ?assertMatch(
        {error, #{kind := invalid_argument, may_have_been_applied := false}},
        hstreamdb:append_many(Producer, [TooLarge])
    ),
    ok = hstreamdb:close(Client).

batch_outlives_its_process(Url) ->
    {Client, Stream, _} = fresh(Url, 1),
    {ok, Producer} = hstreamdb:producer(Client, Stream),
    {ok, Reader} = hstreamdb:single_shard_reader(Client, Stream, #{}),
    {Waiting, Monitor} = spawn_monitor(fun() -> hstreamdb:read(Reader, ?NEVER_MS) end),
    hstreamdb_server:eventually(fun() -> waits_for_reply(Waiting) end),
    exit(Waiting, kill),
    receive
        {'DOWN', Monitor, process, Waiting, killed} -> ok
    after ?HANG_MS -> ?assert(false)
    end,
    %% Its batch is sent while the next read waits already.
    {ok, Receipt} = hstreamdb:append_async(Producer, [{"k", "first"}]),
    ?assertMatch({ok, [#{payload := <<"first">>}]}, hstreamdb:read(Reader, ?HANG_MS)),
    {ok, _} = hstreamdb:await(Receipt),
    {ok, _} = hstreamdb:append(Producer, "k", "second"),
    ?assertMatch({ok, [#{payload := <<"second">>}]}, hstreamdb:read(Reader, ?HANG_MS)),
    ok = hstreamdb:close_reader(Reader),
    ?assertEqual(eof, hstreamdb:read(Reader, ?HANG_MS)),
    ok = hstreamdb:close(Client).

full_producer(Server, Url) ->
    {Client, Stream, _} = fresh(Url, 1),
    Open = fun(Options) ->
        {ok, Producer} = hstreamdb:producer(Client, Stream, Options#{flow_control_records => 64}),
        Producer
    end,
    Failing = Open(#{when_full => fail, batch_max_age_ms => 1000}),
    Limited = Open(#{when_full_timeout_ms => 100}),
    Waiting = Open(#{when_full => wait}),
    Records = [{"k", integer_to_binary(N)} || N <- lists:seq(1, 64)],
    hstreamdb_server:signal(Server, "STOP"),
    Receipts = [hstreamdb:append_async(Producer, Records) || Producer <- [Failing, Limited, Waiting]],
    [
        ?assertMatch({error, #{kind := overloaded}}, hstreamdb:append(Producer, "k", "more"))
     || Producer <- [Failing, Limited]
    ],
    Self = self(),
    Caller = spawn_link(fun() -> Self ! {appended, hstreamdb:append(Waiting, "k", "more")} end),
    hstreamdb_server:eventually(fun() -> waits_for_reply(Caller) end),
    hstreamdb_server:signal(Server, "CONT"),
    receive
        {appended, Result} -> ?assertMatch({ok, _}, Result)
    after ?HANG_MS -> ?assert(false)
    end,
    [?assertMatch({ok, [_ | _]}, hstreamdb:await(Receipt)) || {ok, Receipt} <- Receipts],
    %% The records that fitted are stored, so a retry would duplicate them.
    ?assertMatch(
        {error, #{kind := overloaded, may_have_been_applied := true}},
        hstreamdb:append_many(Failing, Records ++ Records)
    ),
    ok = hstreamdb:close(Client).

timeouts_are_waited_for(Url) ->
    {Client, Stream, Subscription} = fresh(Url, 1),
    {ok, Producer} = hstreamdb:producer(Client, Stream),
    {ok, Reader} = hstreamdb:single_shard_reader(Client, Stream, #{}),
    {ok, Consumer} = hstreamdb:subscribe(Client, Subscription),
    Hour = 3600000,
    [
        ?assert(patience(Call) > Hour)
     || Call <- [
            fun() -> hstreamdb:read(Reader, Hour) end,
            fun() -> hstreamdb:close_producer(Producer, Hour) end,
            fun() -> hstreamdb:unsubscribe(Consumer, Hour) end,
            fun() -> hstreamdb:close(Client, Hour) end
        ]
    ].

%% Returns the time after which a call stops waiting for its reply, in milliseconds.
patience(Call) ->
    Caller = spawn_link(fun() ->
        receive
            call -> Call()
        end
    end),
    1 = erlang:trace_pattern({hstreamdb_reply, wait, 2}, true, [local]),
    1 = erlang:trace(Caller, true, [call]),
    Caller ! call,
    receive
        {trace, Caller, call, {hstreamdb_reply, wait, [_, TimeoutMs]}} -> TimeoutMs
    after ?HANG_MS -> error(not_called)
    end.

unknown_option(Url) ->
    {error, #{kind := invalid_argument, message := Message}} = hstreamdb:connect(Url, #{no_such_option => 1}),
    ?assertNotEqual(nomatch, binary:match(Message, <<"no_such_option">>)),
    ?assertNotEqual(nomatch, binary:match(Message, <<"request_timeout_ms">>)).

close_twice(Url) ->
    {ok, Client} = hstreamdb:connect(Url),
    ok = hstreamdb:close(Client),
    ok = hstreamdb:close(Client),
    {error, #{kind := closed}} = hstreamdb:list_streams(Client).

consumer_ends_with_owner(Url) ->
    {Client, _, Subscription} = fresh(Url, 1),
    Self = self(),
    {Owner, Monitor} = spawn_monitor(fun() ->
        {ok, _} = hstreamdb:subscribe(Client, Subscription, #{name => <<"only-one">>}),
        Self ! subscribed,
        receive
            stop -> ok
        end
    end),
    receive
        subscribed -> ok
    after ?HANG_MS -> ?assert(false)
    end,
    Owner ! stop,
    receive
        {'DOWN', Monitor, process, Owner, normal} -> ok
    after ?HANG_MS -> ?assert(false)
    end,
    %% Deleting without force works as soon as no consumer is attached.
    hstreamdb_server:eventually(fun() -> hstreamdb:delete_subscription(Client, Subscription) end),
    ok = hstreamdb:close(Client).

waits_for_reply(Process) ->
    case process_info(Process, current_function) of
        {current_function, {hstreamdb_reply, wait, 2}} -> ok;
        Elsewhere -> Elsewhere
    end.

receive_records(_Consumer, Missing, Records) when Missing =< 0 ->
    lists:append(lists:reverse(Records));
receive_records(Consumer, Missing, Records) ->
    ok = hstreamdb:set_active(Consumer, 1),
    receive
        {hstreamdb_records, Consumer, #{records := More} = Batch} ->
            ok = hstreamdb:ack_batch(Batch),
            receive_records(Consumer, Missing - length(More), [More | Records])
    after ?HANG_MS -> error({missing, Missing})
    end.

key(N) -> <<"key-", (integer_to_binary(N))/binary>>.

fresh(Url, Shards) ->
    Unique = integer_to_list(erlang:unique_integer([positive])),
    {ok, Client} = hstreamdb:connect(Url),
    Stream = "stream-" ++ Unique,
    Subscription = "subscription-" ++ Unique,
    ok = hstreamdb:create_stream(Client, Stream, #{shard_count => Shards}),
    ok = hstreamdb:create_subscription(Client, Subscription, Stream),
    {Client, Stream, Subscription}.
