%% Tests supervision, the consumer behaviour, demand, and that no stray messages remain.
-module(hstreamdb_otp_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb.hrl").
-include("hstreamdb_deadlines.hrl").

-define(assertReceive(Pattern),
    (fun() ->
        receive
            Pattern = Got__ -> Got__
        after ?HANG_MS -> error({missing, ??Pattern, process_info(self(), messages)})
        end
    end)()
).

otp_test_() ->
    {setup,
        fun() ->
            {ok, _} = application:ensure_all_started(hstreamdb_erl),
            %% Processes crash on purpose here.
            ok = logger:set_primary_config(level, none),
            hstreamdb_server:start()
        end,
        fun(Server) ->
            hstreamdb_server:stop(Server),
            ok = logger:set_primary_config(level, notice),
            application:stop(hstreamdb_erl)
        end,
        fun(Server) ->
            [
                {timeout, ?TEST_SECS, {spawn, {Name, fun() -> Test(Server) end}}}
             || {Name, Test} <- [
                    {"a supervisor holds a client and a producer", fun supervised_producer/1},
                    {"calls to a producer that is not open fail after its timeout", fun not_open/1},
                    {"a producer crash does not restart its siblings", fun crash_of_one/1},
                    {"a handler gets records and its batch is acknowledged", fun handler/1},
                    {"with on_crash set to exit, a crashed handler is started again and gets its batch", fun crashed_handler/1},
                    {"batches are delivered on demand", fun demand/1},
                    {"a batch in a dead process goes to another consumer", fun dead_mailbox/1},
                    {"a timed-out await leaves no message and loses no result", fun timeouts/1},
                    {"callbacks receive batch reports and events", fun functions/1},
                    {"callback processes end with their client or producer", fun listeners_end/1},
                    {"a token provider and a name resolver are asked", fun providers/1},
                    {"readers report their position and gaps", fun positions/1},
                    {"polled readers return batches on request", fun polled/1},
                    {"structured records and attributes", fun structured/1},
                    {"the library is not loaded twice", fun loaded_again/1}
                ]
            ]
        end}.

%% A stream with a subscription, and the children of a supervisor for them.
fresh(Server) ->
    Name = hstreamdb_server:unique("otp"),
    {ok, Client} = hstreamdb:connect(hstreamdb_server:url(Server)),
    ok = hstreamdb:create_stream(Client, Name),
    ok = hstreamdb:create_subscription(Client, Name, Name, #{redeliver_on_disconnect => true}),
    {Client, Name}.

supervise(Server, Name, More) ->
    Specs = [
        hstreamdb_connection:child_spec(#{name => {db, Name}, url => hstreamdb_server:url(Server)}),
        hstreamdb_producer:child_spec(#{name => Name, client => {db, Name}, stream => Name})
        | More
    ],
    {ok, Supervisor} = hstreamdb_test_sup:start_link(Specs),
    hstreamdb_server:eventually(fun() -> is_pid(hstreamdb_names:whereis(Name)) end),
    Supervisor.

stop(Supervisor) ->
    unlink(Supervisor),
    Monitor = monitor(process, Supervisor),
    exit(Supervisor, shutdown),
    ?assertReceive({'DOWN', Monitor, process, Supervisor, shutdown}).

supervised_producer(Server) ->
    {Client, Name} = fresh(Server),
    Supervisor = supervise(Server, Name, []),
    {ok, #record_id{}} = hstreamdb:append(Name, "k", "one"),
    {ok, [_ | _]} = hstreamdb:list_streams({db, Name}),
    %% Records that were only submitted are sent before the producer exits.
    {ok, _} = hstreamdb:append_async(Name, [{"k", "two"}]),
    stop(Supervisor),
    ?assertExit({noproc, _}, hstreamdb:append(Name, "k", "three")),
    ?assertEqual([<<"one">>, <<"two">>], read_all(Client, Name)),
    ok = hstreamdb:close(Client).

not_open(_Server) ->
    {ok, Supervisor} = hstreamdb_test_sup:start_link([
        hstreamdb_producer:child_spec(#{name => waiting, client => nobody, stream => "s", options => #{delivery_timeout_ms => 10}})
    ]),
    ?assertMatch({error, #{kind := unavailable}}, hstreamdb:append(waiting, "k", "x")),
    ?assertMatch({error, #{kind := unavailable}}, hstreamdb:append_async(waiting, [{"k", "x"}])),
    ?assertMatch({error, #{kind := unavailable}}, hstreamdb:flush(waiting)),
    ok = application:set_env(hstreamdb_erl, when_not_ready, exit),
    Exited = (catch hstreamdb:append(waiting, "k", "x")),
    ok = application:unset_env(hstreamdb_erl, when_not_ready),
    ?assertMatch({'EXIT', {noproc, _}}, Exited),
    stop(Supervisor).

crash_of_one(Server) ->
    {Client, Name} = fresh(Server),
    Other = {other, Name},
    Supervisor = supervise(Server, Name, [
        hstreamdb_producer:child_spec(#{name => Other, client => {db, Name}, stream => Name})
    ]),
    hstreamdb_server:eventually(fun() -> is_pid(hstreamdb_names:whereis(Other)) end),
    [Connection, Process, Neighbour] = [hstreamdb_names:whereis_name(Each) || Each <- [{db, Name}, Name, Other]],
    exit(Process, kill),
    hstreamdb_server:eventually(fun() ->
        Now = hstreamdb_names:whereis(Name),
        is_pid(Now) andalso Now =/= Process
    end),
    ?assertEqual([Connection, Neighbour], [hstreamdb_names:whereis_name(Each) || Each <- [{db, Name}, Other]]),
    {ok, _} = hstreamdb:append(Name, "k", "again"),
    %% Producers wait for the next client.
    exit(Connection, kill),
    hstreamdb_server:eventually(fun() ->
        Now = hstreamdb_names:whereis({db, Name}),
        is_pid(Now) andalso Now =/= Connection
    end),
    hstreamdb_server:eventually(fun() -> element(1, hstreamdb:append(Other, "k", "x")) end),
    ?assertEqual(Neighbour, hstreamdb_names:whereis_name(Other)),
    stop(Supervisor),
    ok = hstreamdb:close(Client).

consumer(Client, Name, More) ->
    hstreamdb_consumer:child_spec(
        maps:merge(#{client => Client, subscription => Name, module => hstreamdb_recorder, argument => self()}, More)
    ).

handler(Server) ->
    {Client, Name} = fresh(Server),
    {ok, Supervisor} = hstreamdb_test_sup:start_link([consumer(Client, Name, #{})]),
    {init, Process} = ?assertReceive({init, _}),
    ?assertReceive({event, Process, connected}),
    {ok, _} = hstreamdb:append_many(Client, Name, [{"k", "a"}, {"k", "b"}]),
    ?assertReceive({handled, Process, [<<"a">>, <<"b">>]}),
    %% Processes linked to the handler may exit.
    {ok, _} = hstreamdb:append_many(Client, Name, [{"k", "helper"}]),
    ?assertReceive({handled, Process, [<<"helper">>]}),
    {ok, _} = hstreamdb:append_many(Client, Name, [{"k", "more"}]),
    ?assertReceive({handled, Process, [<<"more">>]}),
    stop(Supervisor),
    ?assertReceive({terminate, Process, shutdown}),
    %% Handled records are not redelivered to another consumer.
    {ok, _} = hstreamdb:append_many(Client, Name, [{"k", "c"}]),
    ?assertEqual([<<"c">>], take(Client, Name)),
    ok = hstreamdb:close(Client).

crashed_handler(Server) ->
    {Client, Name} = fresh(Server),
    {ok, Supervisor} = hstreamdb_test_sup:start_link([consumer(Client, Name, #{on_crash => exit})]),
    {ok, _} = hstreamdb:append_many(Client, Name, [{"k", "crash"}]),
    {handled, First, _} = ?assertReceive({handled, _, [<<"crash">>]}),
    ?assertReceive({terminate, First, _}),
    {handled, Second, _} = ?assertReceive({handled, _, [<<"crash">>]}),
    ?assertNotEqual(First, Second),
    %% A handler that stops also leaves its batch unacknowledged.
    {ok, _} = hstreamdb:append_many(Client, Name, [{"k", "stop"}]),
    ?assertReceive({handled, Second, [<<"stop">>]}),
    ?assertReceive({terminate, Second, normal}),
    ?assertReceive({handled, _, [<<"stop">>]}),
    stop(Supervisor),
    ok = hstreamdb:close(Client).

demand(Server) ->
    {Client, Name} = fresh(Server),
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => once}),
    Append = fun() -> {ok, _} = hstreamdb:append_many(Client, Name, [{"k", "x"}]) end,
    Receive = fun() ->
        {hstreamdb_records, _, Batch} = ?assertReceive({hstreamdb_records, Consumer, _}),
        ok = hstreamdb:ack_batch(Batch)
    end,
    Nothing = fun() ->
        receive
            {hstreamdb_records, Consumer, _} -> error(not_asked_for)
        after 200 -> ok
        end
    end,
    Append(),
    Receive(),
    Append(),
    Nothing(),
    ok = hstreamdb:set_active(Consumer, true),
    [Append() || _ <- [1, 2, 3]],
    [Receive() || _ <- [0, 1, 2, 3]],
    ok = hstreamdb:set_active(Consumer, false),
    Append(),
    Nothing(),
    ok = hstreamdb:set_active(Consumer, 2),
    Receive(),
    {ok, #{state := connected, unsent_acks := _}} = hstreamdb:consumer_info(Consumer),
    ok = hstreamdb:flush_acks(Consumer),
    {ok, #{clean := true}} = hstreamdb:unsubscribe(Consumer),
    ?assertReceive({hstreamdb_closed, Consumer, normal}),
    ok = hstreamdb:close(Client).

dead_mailbox(Server) ->
    {Client, Name} = fresh(Server),
    Self = self(),
    {Owner, Monitor} = spawn_monitor(fun() ->
        {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => true}),
        Self ! {subscribed, Consumer},
        %% Never reads its batches.
        receive
            never -> ok
        end
    end),
    ?assertReceive({subscribed, _}),
    {ok, _} = hstreamdb:append_many(Client, Name, [{"k", "a"}]),
    {ok, _} = hstreamdb:append_many(Client, Name, [{"k", "b"}]),
    hstreamdb_server:eventually(fun() -> {message_queue_len, 2} =:= process_info(Owner, message_queue_len) end),
    exit(Owner, kill),
    ?assertReceive({'DOWN', Monitor, process, Owner, killed}),
    ?assertEqual([<<"a">>, <<"b">>], lists:sort(take(Client, Name) ++ take(Client, Name))),
    ok = hstreamdb:close(Client).

timeouts(Server) ->
    {Client, Name} = fresh(Server),
    {ok, Producer} = hstreamdb:producer(Client, Name),
    hstreamdb_server:signal(Server, "STOP"),
    Receipts = [element(2, {ok, _} = hstreamdb:append_async(Producer, [{"k", "x"}])) || _ <- lists:seq(1, 20)],
    [?assertMatch({error, #{kind := timeout}}, hstreamdb:await(Receipt, 1)) || Receipt <- Receipts],
    ?assertMatch({error, _}, hstreamdb:list_streams(Client, #{total_timeout_ms => 50})),
    hstreamdb_server:signal(Server, "CONT"),
    ok = hstreamdb:flush(Producer),
    ?assertEqual({messages, []}, process_info(self(), messages)),
    Ids = [Id || Receipt <- Receipts, {ok, [Id]} <- [hstreamdb:await(Receipt)]],
    ?assertEqual(20, length(lists:usort(Ids))),
    ?assertEqual({messages, []}, process_info(self(), messages)),
    ok = hstreamdb:close(Client).

functions(Server) ->
    Self = self(),
    Tell = fun(Event) -> Self ! Event end,
    {ok, Client} = hstreamdb:connect(hstreamdb_server:url(Server), #{on_event => Tell}),
    Name = hstreamdb_server:unique("told"),
    ok = hstreamdb:create_stream(Client, Name),
    Telemetry = fun(Event, Measurements, Metadata) -> Self ! {Event, Measurements, Metadata} end,
    {ok, Producer} = hstreamdb:producer(Client, Name, #{on_batch => Telemetry}),
    {ok, [Id]} = hstreamdb:append_many(Producer, [{"k", "x"}]),
    {_, Numbers, More} = ?assertReceive({[hstreamdb, producer, batch], _, _}),
    ?assertMatch(#{records := 1, bytes := _, took_us := _}, Numbers),
    ?assertMatch(#{ids := [Id]}, More),
    %% A callback that fails is logged and still called again.
    {ok, Failing} = hstreamdb:producer(Client, Name, #{
        on_batch => fun(_) ->
            Self ! called,
            error(on_purpose)
        end
    }),
    [{ok, _} = hstreamdb:append(Failing, "k", "x") || _ <- [1, 2]],
    [?assertReceive(called) || _ <- [1, 2]],
    ok = hstreamdb:close(Client),
    ?assertReceive(#{event := closed}),
    ?assertMatch(#{append_records := 3, call_duration := #{count := _}}, hstreamdb:metrics(Client)),
    ?assert(hstreamdb:is_closed(Client)).

listeners_end(Server) ->
    {First, Name} = fresh(Server),
    ok = hstreamdb:close(First),
    Before = erlang:system_info(process_count),
    Options = #{on_event => fun(_) -> ok end, token_provider => fun() -> "x" end, name_resolver => fun(_) -> [] end},
    [
        begin
            {ok, Client} = hstreamdb:connect(hstreamdb_server:url(Server), Options),
            {error, _} = hstreamdb:connect(hstreamdb_server:url(Server), Options#{no_option => 1}),
            {ok, _} = hstreamdb:producer(Client, Name, #{on_batch => fun(_) -> ok end}),
            ok = hstreamdb:close(Client)
        end
     || _ <- lists:seq(1, 10)
    ],
    %% The last references are on this heap.
    hstreamdb_server:eventually(fun() ->
        erlang:garbage_collect(),
        erlang:system_info(process_count) =< Before
    end).

providers(Server) ->
    Self = self(),
    [_, Port] = string:split(hstreamdb_server:url(Server), ":", trailing),
    {ok, Client} = hstreamdb:connect(["hstream://db.test:", Port], #{
        token_provider => fun() ->
            Self ! asked,
            {"Bearer secret", 3600}
        end,
        name_resolver => fun(<<"db.test">>) -> [{127, 0, 0, 1}] end
    }),
    ?assertReceive(asked),
    ok = hstreamdb:close(Client),
    {error, #{message := Message}} = hstreamdb:connect(["hstream://db.test:", Port], #{
        name_resolver => fun(_) -> error(unknown_host) end
    }),
    ?assertMatch({match, _}, re:run(Message, "unknown_host")).

positions(Server) ->
    {Client, Name} = fresh(Server),
    [{ok, _} = hstreamdb:append_many(Client, Name, [{"k", integer_to_list(N)}]) || N <- [1, 2, 3]],
    {ok, Reader} = hstreamdb:stream_reader(Client, Name, #{until => latest}),
    {ok, [#{payload := <<"1">>}]} = hstreamdb:read(Reader, ?HANG_MS),
    #{position := Position, gap_count := 0, gaps := []} = hstreamdb:reader_info(Reader),
    {ok, Next} = hstreamdb:stream_reader(Client, Name, #{from => Position}),
    {ok, [#{payload := <<"2">>}]} = hstreamdb:read(Next, ?HANG_MS),
    {ok, [#{payload := <<"3">>, id := Third}]} = hstreamdb:read(Next, ?HANG_MS),
    ok = hstreamdb:close_reader(Reader),
    %% A reader positioned before the trim point sees a gap, which the core also logs.
    ok = hstreamdb:trim_shard(Client, Name, Third#record_id.shard_id, Third),
    ok = logger:add_handler(listening, hstreamdb_test_log, #{config => self()}),
    ok = logger:set_primary_config(level, warning),
    {ok, Late} = hstreamdb:stream_reader(Client, Name, #{from => Position}),
    {ok, [#{payload := <<"3">>}]} = hstreamdb:read(Late, ?HANG_MS),
    ?assertMatch(#{gap_count := 1, gaps := [#{kind := _, first_batch_id := _}]}, hstreamdb:reader_info(Late)),
    #{meta := Meta} = ?assertReceive(#{msg := {"~ts", [<<"records are missing", _/binary>>]}}),
    ?assertMatch(#{domain := [hstreamdb], target := <<"hstreamdb::", _/binary>>}, Meta),
    ok = logger:set_primary_config(level, none),
    ok = logger:remove_handler(listening),
    ok = hstreamdb:close(Client).

polled(Server) ->
    {Client, Name} = fresh(Server),
    {ok, [#{id := Shard}]} = hstreamdb:list_shards(Client, Name),
    {ok, Reader} = hstreamdb:polled_reader(Client, Name, Shard, #{}),
    ?assertEqual({ok, []}, hstreamdb:read_polled(Reader, 1)),
    {ok, _} = hstreamdb:append_many(Client, Name, [{"k", "x"}]),
    ?assertMatch({ok, [[#{payload := <<"x">>}]]}, hstreamdb:read_polled(Reader, 10)),
    #{reader_id := Id} = hstreamdb:reader_info(Reader),
    {ok, Ids} = hstreamdb:list_shard_readers(Client),
    ?assert(lists:member(Id, Ids)),
    ok = hstreamdb:close_reader(Reader),
    %% A server-side reader, which any process can poll by its id.
    {ok, Made} = hstreamdb:create_shard_reader(Client, Name, Shard, #{from => earliest}),
    ?assertMatch({ok, [[#{payload := <<"x">>}]]}, hstreamdb:read_shard_reader(Client, Made, 1, ?HANG_MS)),
    ok = hstreamdb:delete_shard_reader(Client, Made),
    ok = hstreamdb:close(Client).

structured(Server) ->
    {Client, Name} = fresh(Server),
    {ok, Producer} = hstreamdb:producer(Client, Name),
    Fields = #{<<"a">> => 1, <<"b">> => [true, undefined, <<"x">>], <<"c">> => #{<<"d">> => 0.5}},
    {ok, _} = hstreamdb:append_many(Producer, [{"k", Fields}, {"k", "raw", #{unit => "m"}}]),
    {ok, Reader} = hstreamdb:single_shard_reader(Client, Name, #{}),
    {ok, [First, Second]} = hstreamdb:read(Reader, ?HANG_MS),
    #{kind := hrecord, payload := Payload} = First,
    ?assertEqual({ok, Fields}, hstreamdb:hrecord_decode(Payload)),
    ?assertEqual({ok, Payload}, hstreamdb:hrecord_encode(Fields)),
    ?assertMatch(#{kind := raw, payload := <<"raw">>, attributes := #{<<"unit">> := <<"m">>}}, Second),
    ?assertMatch({error, #{kind := codec}}, hstreamdb:hrecord_decode(<<255, 255>>)),
    ok = hstreamdb:close(Client).

loaded_again(Server) ->
    {Client, _} = fresh(Server),
    ?assertMatch({error, _}, code:load_file(hstreamdb_nif)),
    %% Open clients keep working.
    ?assertMatch({ok, [_ | _]}, hstreamdb:list_streams(Client)),
    ok = hstreamdb:close(Client).

take(Client, Subscription) ->
    {ok, Consumer} = hstreamdb:subscribe(Client, Subscription, #{active => once}),
    {hstreamdb_records, _, #{records := Records} = Batch} = ?assertReceive({hstreamdb_records, Consumer, _}),
    ok = hstreamdb:ack_batch(Batch),
    {ok, #{clean := true}} = hstreamdb:unsubscribe(Consumer),
    ?assertReceive({hstreamdb_closed, Consumer, normal}),
    [Payload || #{payload := Payload} <- Records].

read_all(Client, Stream) ->
    {ok, Reader} = hstreamdb:stream_reader(Client, Stream, #{until => latest}),
    read_rest(Reader).

read_rest(Reader) ->
    case hstreamdb:read(Reader, ?HANG_MS) of
        {ok, Records} -> [Payload || #{payload := Payload} <- Records] ++ read_rest(Reader);
        eof -> []
    end.
