%% Tests concurrent handlers and the time limit of a handler.
-module(hstreamdb_concurrency_tests).

-behaviour(hstreamdb_consumer).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, append/2, finish/1, await/1, assert_quiet/1, dead_letters/2]).

-export([init/1, handle_record/2, handle_event/2, terminate/2]).

%% The state counts the calls of its process.
init({Test, Function}) ->
    Test ! {init, self()},
    {ok, {Test, Function, 0}}.

handle_record(Record, {Test, Function, Calls}) ->
    Next = {Test, Function, Calls + 1},
    case Function(Record) of
        Tag when is_atom(Tag) -> {Tag, Next};
        Result -> erlang:append_element(Result, Next)
    end.

handle_event(#{event := Name}, {Test, _, _} = State) ->
    Test ! {Name, self()},
    {ok, State}.

terminate(Reason, {Test, _, Calls}) -> Test ! {terminate, {self(), Reason, Calls}}.

concurrency_test_() ->
    hstreamdb_queue:suite([
        {"by default the consumer's process makes the calls", fun inline/1},
        {"unordered records of one batch fill all workers, which have their own states", fun unordered/1},
        {"workers keep the order of a shard", fun by_shard/1},
        {"workers keep the order of each key", fun by_key/1},
        {"batches without an order run concurrently", fun batches/1},
        {"a worker that stops or crashes ends the consumer with its reason", fun worker_exits/1},
        {"a shutdown cancels the calls and waits for them", fun shutdown/1},
        {"a handler that outlasts a stop or its consumer is killed", fun no_orphans/1},
        {"a worker pauses its consumer, and every worker gets its events", fun pause_and_events/1},
        {"a hung handler without workers kills the consumer's process", fun hung_process/1},
        {"the time limit kills no process between retries", fun limit_between_retries/1}
    ]).

start(Queue, Handler, Function) -> start(Queue, #{}, Handler, Function).

start(Queue, Options, Handler, Function) ->
    hstreamdb_queue:start(Queue, Options#{module => ?MODULE, handler => Handler}, {self(), Function}).

%% Returns a handler that reports each call, and then runs the fun that the test sends.
held() ->
    Test = self(),
    fun(#{payload := Payload, delivery_count := Count}) ->
        Test ! {call, {Payload, Count, self()}},
        receive
            {run, Function} -> Function()
        end
    end.

release(Calls) -> [Process ! {run, fun() -> ok end} || {_, _, Process} <- Calls].

await(Tag, Count) -> lists:sort([await(Tag) || _ <- lists:seq(1, Count)]).

payloads(Calls) -> [Payload || {Payload, _, _} <- Calls].

letters(Text) -> [<<Letter>> || Letter <- Text].

exit_reason(Process) ->
    receive
        {'EXIT', Process, Reason} -> Reason
    after ?HANG_MS -> error(still_running)
    end.

until_cancelled() -> hstreamdb_server:eventually(fun hstreamdb:is_cancelled/0).

%% Returns the payloads and delivery counts of the last `Count' records of the subscription.
remaining(#{client := Client, name := Name} = Queue, Count) ->
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => true}),
    Take = fun
        Take(0) ->
            [];
        Take(Left) ->
            receive
                {hstreamdb_records, Consumer, #{records := Records} = Batch} ->
                    ok = hstreamdb:ack_batch(Batch),
                    [{P, C} || #{payload := P, delivery_count := C} <- Records] ++ Take(Left - length(Records))
            after ?HANG_MS -> error(no_batch)
            end
    end,
    Records = Take(Count),
    append(Queue, [<<"marker">>]),
    ?assertEqual([{<<"marker">>, 1}], Take(1)),
    lists:sort(Records).

inline(Url) ->
    Queue = new(Url, #{}),
    append(Queue, letters("ab")),
    Process = start(Queue, #{}, held()),
    ?assertEqual(Process, await(init)),
    [release([{Payload, 1, Process} = await(call)]) || Payload <- letters("ab")],
    ok = gen_server:stop(Process),
    ?assertEqual({Process, normal, 2}, await(terminate)),
    finish(Queue).

unordered(Url) ->
    Queue = new(Url, #{order => none}),
    append(Queue, letters("abcdefgh")),
    Process = start(Queue, #{concurrency => 4}, held()),
    Workers = await(init, 4),
    ?assertNot(lists:member(Process, Workers)),
    Round = fun(Expected) ->
        Calls = await(call, 4),
        assert_quiet(call),
        ?assertEqual(letters(Expected), payloads(Calls)),
        ?assertEqual(Workers, lists:sort([Worker || {_, _, Worker} <- Calls])),
        release(Calls)
    end,
    lists:foreach(Round, ["abcd", "efgh"]),
    ok = gen_server:stop(Process),
    ?assertEqual([{Worker, shutdown, 2} || Worker <- Workers], await(terminate, 4)),
    ?assertEqual([], remaining(Queue, 0)),
    finish(Queue).

by_shard(Url) ->
    Queue = new(Url, #{}),
    append(Queue, letters("ab")),
    start(Queue, #{concurrency => 4}, held()),
    Step = fun(Payload) ->
        {Payload, 1, _} = Call = await(call),
        assert_quiet(call),
        release([Call])
    end,
    lists:foreach(Step, letters("ab")),
    finish(Queue).

append_keyed(#{client := Client, name := Name}, Keys, Steps) ->
    {ok, _} = hstreamdb:append_many(Client, Name, [{<<Key>>, <<Key, Step>>} || Key <- Keys, Step <- Steps]).

by_key(Url) ->
    Queue = new(Url, #{}),
    append_keyed(Queue, "abc", "12"),
    start(Queue, #{<<"concurrency">> => 8}, held()),
    Round = fun(Step) ->
        Calls = await(call, 3),
        assert_quiet(call),
        ?assertEqual([<<Key, Step>> || Key <- "abc"], payloads(Calls)),
        release(Calls)
    end,
    lists:foreach(Round, "12"),
    finish(Queue).

%% Starts a consumer with `handle_records/2', whose batches have one record.
start_batches(Queue, Options) ->
    Held = held(),
    hstreamdb_queue:start(Queue, Options#{module => hstreamdb_work_tests}, fun(#{records := [Record]}) -> Held(Record) end).

batches(Url) ->
    process_flag(trap_exit, true),
    Queue = new(Url, #{order => none}),
    [append(Queue, [Payload]) || Payload <- letters("ab")],
    Process = start_batches(Queue, #{on_crash => exit, handler => #{concurrency => 2}}),
    [{<<"a">>, 1, First}, {<<"b">>, 1, Second}] = await(call, 2),
    First ! {run, fun() -> exit(on_purpose) end},
    Second ! {run, fun() -> until_cancelled(), exit(cancelled) end},
    ?assertEqual(on_purpose, exit_reason(Process)),
    ?assertEqual([{<<"a">>, 2}, {<<"b">>, 1}], remaining(Queue, 2)),
    finish(Queue).

worker_exits(Url) ->
    process_flag(trap_exit, true),
    Run = fun({End, Reason}) ->
        Queue = new(Url, #{order => none}),
        append(Queue, letters("abc")),
        Process = start(Queue, #{concurrency => 2, on_error => acknowledge}, held()),
        [{<<"a">>, 1, First}, {<<"b">>, 1, Second}] = await(call, 2),
        First ! {run, End},
        Second ! {run, fun until_cancelled/0},
        ?assertEqual(Reason, exit_reason(Process)),
        ?assertEqual([{<<"a">>, 2}, {<<"c">>, 1}], remaining(Queue, 2)),
        finish(Queue)
    end,
    lists:foreach(Run, [{fun() -> {stop, enough} end, enough}, {fun() -> exit(self(), kill) end, killed}]).

shutdown(Url) ->
    process_flag(trap_exit, true),
    ?assertNot(hstreamdb:is_cancelled()),
    Run = fun(Concurrency) ->
        Queue = new(Url, #{max_deliveries => 1, order => none}),
        append(Queue, letters("abc")),
        Process = start(Queue, #{concurrency => Concurrency, on_error => reject}, held()),
        Calls = await(call, Concurrency),
        [Worker ! {run, fun() -> until_cancelled(), {error, cancelled} end} || {_, _, Worker} <- Calls],
        exit(Process, shutdown),
        ?assertEqual(shutdown, exit_reason(Process)),
        ?assertEqual(lists:sort([{Worker, shutdown, 1} || {_, _, Worker} <- Calls]), await(terminate, Concurrency)),
        ?assertEqual([{Payload, 1} || Payload <- letters("abc")], remaining(Queue, 3)),
        finish(Queue)
    end,
    lists:foreach(Run, [1, 2]).

no_orphans(Url) ->
    process_flag(trap_exit, true),
    Run = fun({Signal, Reason}) ->
        Queue = new(Url, #{}),
        append(Queue, letters("a")),
        Process = start(Queue, #{close_ms => 400}, #{concurrency => 2}, held()),
        {_, _, Worker} = await(call),
        link(Worker),
        exit(Process, Signal),
        ?assertEqual([Reason, killed], [exit_reason(Process), exit_reason(Worker)]),
        ok = hstreamdb:close(maps:get(client, Queue), 400)
    end,
    lists:foreach(Run, [{shutdown, shutdown}, {kill, killed}]).

pause_and_events(Url) ->
    Queue = new(Url, #{}),
    append(Queue, letters("a")),
    Name = {pausing, self()},
    Process = start(Queue, #{name => Name}, #{concurrency => 2}, held()),
    {<<"a">>, 1, Worker} = await(call),
    Worker ! {run, fun() -> ok = hstreamdb:pause(Name), nack end},
    hstreamdb_server:eventually(fun() -> hstreamdb:is_paused(Process) end),
    assert_quiet(call),
    ok = hstreamdb:resume(Worker),
    release([{<<"a">>, 2, _} = await(call)]),
    ?assertEqual(await(init, 2), await(redelivered, 2)),
    finish(Queue).

%% Waits for an error in the log that contains the text.
await_log(Text) ->
    receive
        #{level := error, msg := {Format, Arguments}} when is_list(Format) ->
            string:find(io_lib:format(Format, Arguments), Text) =/= nomatch orelse await_log(Text)
    after ?HANG_MS -> error({not_logged, Text})
    end.

%% Returns a handler that never returns for the record `a'.
hanging() ->
    Test = self(),
    fun
        (#{payload := <<"a">>, delivery_count := Count}) ->
            Test ! {hung, {Count, self()}},
            timer:sleep(infinity);
        (#{payload := Payload, delivery_count := Count}) ->
            Test ! {done, {Payload, Count}},
            ok
    end.

hung_process(Url) ->
    process_flag(trap_exit, true),
    Queue = new(Url, #{max_deliveries => 1}),
    append(Queue, letters("abc")),
    Handler = #{max_ack_extension_ms => 1000, on_error => reject},
    ok = logger:add_handler(?MODULE, hstreamdb_test_log, #{level => error, config => self()}),
    Process = start(Queue, Handler, hanging()),
    ?assertEqual({1, Process}, await(hung)),
    ?assertEqual(killed, exit_reason(Process)),
    await_log("timer:sleep"),
    ok = logger:remove_handler(?MODULE),
    [{<<"a">>, Reason}] = dead_letters(Queue, 1),
    ?assertNotEqual(nomatch, string:find(Reason, "exceeded max_ack_extension_ms (1000)")),
    start(Queue, Handler, hanging()),
    ?assertEqual([{<<"b">>, 1}, {<<"c">>, 1}], await(done, 2)),
    finish(Queue).

limit_between_retries(Url) ->
    Queue = new(Url, #{}),
    append(Queue, letters("a")),
    Handler = #{max_ack_extension_ms => 1000, retries => 1, retry_base_ms => ?NEVER_MS, retry_max_ms => ?NEVER_MS, on_error => reject},
    Process = start(Queue, Handler, fun(_) -> {error, on_purpose} end),
    ?assertMatch([{<<"a">>, _}], dead_letters(Queue, 1)),
    ok = gen_server:stop(Process),
    ?assertEqual({Process, normal, 1}, await(terminate)),
    finish(Queue).
