%% Tests that a name is usable as soon as its process has started, and that a process recovers or exits.
-module(hstreamdb_recovery_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, append/2, finish/1, await/1, read/3]).
-import(hstreamdb_server, [eventually/1]).

recovery_test_() ->
    hstreamdb_queue:suite([
        {"names work at once, and while their processes restart", fun at_once/1},
        {"a call fails after its timeout, with the reason", fun not_ready/1},
        {"a handler that waits for a name does not delay a stop", fun cancelled/1},
        {"invalid options and a closed client end the process", fun hopeless/1},
        {"ignored options get a warning", fun ignored/1},
        {"the upstream API keeps its timeouts while the producer opens", fun upstream/1},
        {"names survive the registry's process and the reloading of code", fun reloaded/1},
        {"processes exit when the application takes their names away", fun application_stopped/1}
    ]).

tree(Url, Stream) ->
    [Db, Producer] = [{Part, Stream} || Part <- [db, producer]],
    {ok, Supervisor} = hstreamdb_test_sup:start_link([
        hstreamdb_connection:child_spec([{name, Db}, {url, Url}]),
        hstreamdb_producer:child_spec([{name, Producer}, {client, Db}, {stream, Stream}, {options, [{compression, gzip}]}])
    ]),
    {Supervisor, Db, Producer}.

exit_reason(Process) ->
    receive
        {'EXIT', Process, Reason} -> Reason
    after ?HANG_MS -> error(still_running)
    end.

warning(Pattern) ->
    receive
        #{level := warning, msg := _} = Event ->
            Line = logger_formatter:format(Event, #{template => [msg]}),
            re:run(Line, Pattern, [unicode]) =/= nomatch orelse warning(Pattern)
    after ?HANG_MS -> error({no_warning, Pattern})
    end.

at_once(Url) ->
    #{name := Name} = Queue = new(Url, #{}),
    {Supervisor, Db, Producer} = tree(Url, Name),
    ?assertMatch({ok, _}, hstreamdb:append(Producer, "k", "first")),
    Test = self(),
    Append = fun Append(Count) ->
        receive
            stop -> Test ! {count, Count}
        after 0 ->
            {ok, _} = hstreamdb:append(Producer, "k", "x"),
            Append(Count + 1)
        end
    end,
    Appender = spawn_link(fun() -> Append(1) end),
    Restarts = [
        fun() -> exit(hstreamdb_names:whereis_name(Db), kill) end,
        fun() -> gen_server:stop(hstreamdb_names:whereis_name(Db)) end,
        fun() -> gen_server:stop(hstreamdb_names:whereis_name(Producer)) end
    ],
    Restart = fun(Function) ->
        Before = hstreamdb_names:find_current(Producer),
        Function(),
        eventually(fun() -> hstreamdb_names:find_current(Producer) =/= Before end),
        ?assertEqual({ok, true}, hstreamdb:stream_exists(Db, Name)),
        ?assertEqual(ok, hstreamdb:flush(Producer))
    end,
    lists:foreach(Restart, Restarts),
    Appender ! stop,
    Count = await(count),
    ?assertMatch({ok, #{rows := [#{<<"n">> := 1}]}}, hstreamdb:execute(Db, "SELECT 1 AS n")),
    ?assertEqual(Count, length(read(Queue, Name, Count))),
    ok = gen_server:stop(Supervisor),
    ?assertExit({noproc, _}, hstreamdb:flush(Producer)),
    ?assertExit({noproc, _}, hstreamdb:flush(never_started)),
    finish(Queue).

not_ready(Url) ->
    #{client := Client} = Queue = new(Url, #{}),
    Options = #{name => waiting, client => Client, stream => "missing", options => #{delivery_timeout_ms => 50}},
    {ok, Process} = hstreamdb_producer:start_link(Options),
    eventually(fun() ->
        {error, #{kind := unavailable, retryable := true, may_have_been_applied := false} = Error} = hstreamdb:append(waiting, "k", "x"),
        string:find(maps:get(message, Error), "\"missing\"") =/= nomatch
    end),
    Tls = #{tls_ca_path => "missing.pem", total_timeout_ms => 50},
    {ok, Connection} = hstreamdb_connection:start_link(#{name => secure, url => string:replace(Url, "hstream:", "hstreams:"), options => Tls}),
    eventually(fun() ->
        {error, #{kind := unavailable, message := Message}} = hstreamdb:list_streams(secure),
        string:find(Message, "missing.pem") =/= nomatch
    end),
    [ok = gen_server:stop(Each) || Each <- [Process, Connection]],
    finish(Queue).

cancelled(Url) ->
    #{client := Client} = Queue = new(Url, #{}),
    Options = #{name => absent, client => Client, stream => "missing", options => #{delivery_timeout_ms => ?NEVER_MS}},
    {ok, Producer} = hstreamdb_producer:start_link(Options),
    append(Queue, [<<"a">>]),
    Test = self(),
    Process = hstreamdb_queue:start(Queue, #{}, fun(_Record) ->
        Test ! {call, started},
        Test ! {result, hstreamdb:append(absent, "k", "x")},
        {error, cancelled}
    end),
    await(call),
    [ok = gen_server:stop(Each) || Each <- [Process, Producer]],
    ?assertMatch({error, #{kind := unavailable}}, await(result)),
    finish(Queue).

hopeless(Url) ->
    process_flag(trap_exit, true),
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    Consumer = #{client => Client, subscription => Name, module => hstreamdb_queue},
    [
        ?assertMatch({error, {shutdown, #{kind := invalid_argument}}}, hstreamdb_consumer:start_link(maps:merge(Consumer, Wrong)))
     || Wrong <- [#{handler => #{retrys => 3}}, #{options => #{codec => #{n => int}}}]
    ],
    Producer = #{name => hopeless, client => Client, stream => Name},
    Ends = fun({ok, Process}, Kind) -> ?assertMatch({shutdown, #{kind := Kind}}, exit_reason(Process)) end,
    Ends(hstreamdb_consumer:start_link(Consumer#{options => #{prefech_bytes => 1}}), invalid_argument),
    Ends(hstreamdb_producer:start_link(Producer#{options => #{compresion => gzip}}), invalid_argument),
    Ends(hstreamdb_connection:start_link(#{name => hopeless, url => Url, options => #{pasword => "x"}}), invalid_argument),
    finish(Queue),
    Ends(hstreamdb_producer:start_link(Producer), closed).

ignored(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    ok = logger:add_handler(?MODULE, hstreamdb_test_log, #{config => self(), level => warning}),
    Consumer = hstreamdb_queue:start(Queue, #{retries => 3}, fun(_) -> ok end),
    warning("ignores the option retries.* in handler"),
    Consumer ! tick,
    warning("does not export handle_info/2; dropping tick"),
    {ok, Producer} = hstreamdb_producer:start_link(#{name => ignored, client => Client, stream => Name, codec => structured}),
    warning("hstreamdb_producer ignores the option codec"),
    ok = logger:remove_handler(?MODULE),
    [ok = gen_server:stop(Each) || Each <- [Consumer, Producer]],
    finish(Queue).

upstream(Url) ->
    #{client := Client} = Queue = new(Url, #{}),
    Stream = hstreamdb_server:unique("later"),
    Options = #{stream => Stream, client_options => #{url => binary_to_list(Url)}, buffer_options => #{interval => ?NEVER_MS}},
    ok = hstreamdb:start_producer(later, Options),
    Record = hstreamdb:to_record("k", raw, "x"),
    ?assertEqual({error, timeout}, hstreamdb:append_flush(later, Record, 50)),
    ?assertEqual({error, timeout}, hstreamdb:append_sync(later, Record, 50)),
    ok = hstreamdb:append(later, Record),
    ok = hstreamdb:flush(later),
    ok = hstreamdb:create_stream(Client, Stream),
    ?assertMatch([_], read(Queue, Stream, 1)),
    ok = hstreamdb:stop_producer(later),
    finish(Queue).

reloaded(Url) ->
    #{name := Name} = Queue = new(Url, #{}),
    {Supervisor, _Db, Producer} = tree(Url, Name),
    Test = self(),
    {ok, Watched} = hstreamdb:producer(maps:get(client, Queue), Name, #{on_batch => fun(_) -> Test ! {batch, sent} end}),
    {ok, _} = hstreamdb:append(Producer, "k", "x"),
    Children = supervisor:which_children(hstreamdb_sup),
    Modules = [hstreamdb_logs, hstreamdb_listener, hstreamdb_names, hstreamdb_handle_owner, hstreamdb_producer],
    [{module, _} = c:l(Module) || _ <- [1, 2], Module <- Modules],
    ?assertEqual(Children, supervisor:which_children(hstreamdb_sup)),
    {ok, _} = hstreamdb:append(Watched, "k", "x"),
    await(batch),
    Registry = whereis(hstreamdb_names),
    exit(Registry, kill),
    eventually(fun() -> not lists:member(whereis(hstreamdb_names), [undefined, Registry]) end),
    {ok, _} = hstreamdb:append(Producer, "k", "x"),
    ok = gen_server:stop(Supervisor),
    eventually(fun() -> hstreamdb_names:status(Producer) =:= undefined end),
    finish(Queue).

application_stopped(Url) ->
    process_flag(trap_exit, true),
    {ok, Process} = hstreamdb_connection:start_link(#{name => lost, url => Url}),
    ?assertNot(hstreamdb:is_closed(lost)),
    ok = application:stop(hstreamdb_erl),
    ok = application:start(hstreamdb_erl),
    ?assertEqual({shutdown, registry_stopped}, exit_reason(Process)).
