%% Tests calls that run in their own process.
-module(hstreamdb_own_process_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, jobs/2, append/2, start/3, await/1, finish/1, dead_letters/2]).

-export([init/1, handle_records/2]).

init(Test) -> {ok, {Test, 0}}.

handle_records(#{records := [#{payload := Payload}]}, {Test, Count}) ->
    Test ! {count, Count},
    _ = Payload =:= <<"hang">> andalso timer:sleep(infinity),
    {ok, {Test, Count + 1}}.

own_process_test_() ->
    hstreamdb_queue:suite([
        {"the crash of a linked process fails only its call", fun linked_crash/1},
        {"on_crash can still end the consumer", fun exits/1},
        {"the next call finds nothing of a call that has returned or raised", fun leftovers/1},
        {"the state outlasts calls and time limits", fun state/1},
        {"a call can pause its consumer, and ends if that is killed", fun owner/1},
        {"a stage of Broadway gets the result or the crash", fun broadway/1},
        {"auto applies to job queues, and is the default", fun chosen/1},
        {"with auto, a crashed task fails only its job", fun crashed_job/1},
        {"with auto, a time limit kills only the call, and the state outlasts it", fun overdue_job/1},
        {"a supervisor's shutdown lets a job finish", fun finished_job/1},
        {"a shutdown kills a job at its timeout, although the process has no worker", fun killed_job/1}
    ]).

crash_of_task() ->
    _ = spawn_link(fun() -> exit(on_purpose) end),
    timer:sleep(infinity).

linked_crash(Url) ->
    %% A shared subscription holds no key, so each failure uses an attempt.
    Queue = new(Url, #{max_deliveries => 2, shared => true, backoff_base_ms => 1}),
    append(Queue, [<<"a">>]),
    Process = start(Queue, #{own_process => true}, fun(_) -> crash_of_task() end),
    ?assertEqual([{<<"a">>, <<"exit:on_purpose">>}], dead_letters(Queue, 1)),
    stop(Process, Queue).

exits(Url) ->
    process_flag(trap_exit, true),
    Queue = new(Url, #{}),
    append(Queue, [<<"a">>]),
    Process = start(Queue, #{own_process => true, on_crash => exit}, fun(_) -> crash_of_task() end),
    receive
        {'EXIT', Process, Reason} -> ?assertEqual(on_purpose, Reason)
    end,
    finish(Queue).

leftovers(Url) ->
    %% Like a registry, this process is linked to the calls, and must outlast them.
    process_flag(trap_exit, true),
    {Test, Queue} = {self(), new(Url, #{})},
    append(Queue, [<<"return">>, <<"raise">>, <<"return">>]),
    Process = start(Queue, #{own_process => true}, fun(#{payload := Payload}) ->
        Test ! {found, {whereis(slow_child), ets:whereis(scratch), maps:keys(maps:with([job, subscription], logger:get_process_metadata()))}},
        link(Test),
        scratch = ets:new(scratch, [named_table]),
        logger:update_process_metadata(#{job => Payload}),
        register(slow_child, proc_lib:start_link(erlang, apply, [fun slow_child/0, []])),
        <<"return">> = Payload,
        ok
    end),
    [?assertEqual({undefined, undefined, [subscription]}, await(found)) || _ <- [1, 2, 3]],
    stop(Process, Queue).

slow_child() ->
    process_flag(trap_exit, true),
    proc_lib:init_ack(self()),
    receive
        {'EXIT', _, shutdown} -> timer:sleep(30)
    end.

state(Url) ->
    Queue = new(Url, #{}),
    append(Queue, [<<"a">>, <<"hang">>, <<"b">>]),
    Handling = #{batch_max_records => 1, call_timeout_ms => 1000, on_failure => fun(#{kind := timeout}) -> reject end},
    Process = start(Queue, #{module => ?MODULE, own_process => true, handler => Handling}, self()),
    ?assertEqual([0, 1, 1], [await(count) || _ <- [1, 2, 3]]),
    ?assertMatch([{<<"hang">>, _}], dead_letters(Queue, 1)),
    stop(Process, Queue).

owner(Url) ->
    process_flag(trap_exit, true),
    {Test, Queue} = {self(), new(Url, #{})},
    append(Queue, [<<"a">>]),
    Process = start(Queue, #{name => pausing, own_process => true}, fun(_) ->
        ok = hstreamdb:pause(pausing),
        Test ! {paused, {self(), hstreamdb:is_paused(pausing)}},
        timer:sleep(infinity)
    end),
    {Call, true} = await(paused),
    Monitor = monitor(process, Call),
    exit(Process, kill),
    receive
        {'DOWN', Monitor, process, _, _} -> finish(Queue)
    end.

broadway(_Url) ->
    process_flag(trap_exit, true),
    ?assertEqual([self()], hstreamdb_broadway:with_own_process([], fun() -> get('$callers') end)),
    ?assertError(on_purpose, hstreamdb_broadway:with_own_process([], fun() -> error(on_purpose) end)),
    ?assertExit(on_purpose, hstreamdb_broadway:with_own_process([], fun crash_of_task/0)),
    ?assertEqual([], hstreamdb_reply:mailbox()).

chosen(Url) ->
    IsOwn = fun(Queue, Options) ->
        Test = self(),
        append(Queue, [<<"a">>]),
        Process = start(Queue, Options, fun(_) -> Test ! {call, self()}, ok end),
        Call = await(call),
        stop(Process, Queue),
        Call =/= Process
    end,
    ?assert(IsOwn(jobs(Url, #{}), #{})),
    ?assert(IsOwn(jobs(Url, #{}), #{own_process => auto})),
    ?assertNot(IsOwn(jobs(Url, #{}), #{own_process => false})),
    ?assertNot(IsOwn(hstreamdb_queue:new(Url, #{}), #{})).

crashed_job(Url) ->
    [
        begin
            Queue = jobs(Url, #{}),
            append(Queue, [<<"a">>]),
            Process = start(Queue, #{handler => Handling}, fun(_) -> crash_of_task() end),
            ?assertEqual([{<<"a">>, <<"exit:on_purpose">>}], dead_letters(Queue, 1)),
            stop(Process, Queue)
        end
     || Handling <- [#{}, #{concurrency => 2}, #{on_error => acknowledge}]
    ].

overdue_job(Url) ->
    Queue = jobs(Url, #{}),
    append(Queue, [<<"a">>, <<"hang">>, <<"b">>]),
    %% `call_timeout_ms' would add a worker.
    Handling = #{batch_max_records => 1, max_ack_extension_ms => 1000, on_failure => fun(#{kind := timeout}) -> reject end},
    Process = start(Queue, #{module => ?MODULE, handler => Handling}, self()),
    ?assertEqual([0, 1, 1], [await(count) || _ <- [1, 2, 3]]),
    ?assertMatch([{<<"hang">>, _}], dead_letters(Queue, 1)),
    stop(Process, Queue).

finished_job(Url) ->
    Test = self(),
    #{client := Client, name := Name} = Queue = jobs(Url, #{}),
    append(Queue, [<<"a">>, <<"b">>]),
    Job = fun(_) ->
        Test ! {call, self()},
        ok = await_stopping(hd(get('$callers'))),
        Test ! {cancelled, hstreamdb:is_cancelled()},
        ok
    end,
    Options = #{client => Client, subscription => Name, module => hstreamdb_queue, argument => Job, close_ms => infinity},
    {ok, Supervisor} = hstreamdb_test_sup:start_link([hstreamdb_consumer:child_spec(Options)]),
    [{_, Process, _, _}] = supervisor:which_children(Supervisor),
    Monitor = monitor(process, Process),
    _ = await(call),
    ok = gen_server:stop(Supervisor),
    ?assertNot(await(cancelled)),
    receive
        {'DOWN', Monitor, process, _, Reason} -> ?assertEqual(shutdown, Reason)
    end,
    ?assertMatch({ok, #{records := 1}}, hstreamdb:subscription_lag(Client, Name)),
    finish(Queue).

%% Waits until the consumer's process has put the request to stop back into its mailbox, and has begun the stop.
await_stopping(Owner) ->
    [{messages, Messages}, {status, Status}] = process_info(Owner, [messages, status]),
    case lists:keymember('EXIT', 1, Messages) andalso Status =:= waiting of
        true -> ok;
        false -> receive after 1 -> await_stopping(Owner) end
    end.

killed_job(Url) ->
    Test = self(),
    Queue = jobs(Url, #{}),
    append(Queue, [<<"a">>]),
    Process = start(Queue, #{close_ms => 400}, fun(_) -> Test ! {call, self()}, timer:sleep(infinity) end),
    Monitor = monitor(process, await(call)),
    ok = gen_server:stop(Process),
    receive
        {'DOWN', Monitor, process, _, Reason} -> ?assertEqual(killed, Reason)
    end,
    finish(Queue).

stop(Process, Queue) ->
    ok = gen_server:stop(Process),
    finish(Queue).
