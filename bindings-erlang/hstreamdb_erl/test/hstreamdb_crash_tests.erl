%% Tests which exits end a consumer's process: those of linked processes, of crashed calls and of overdue calls.
-module(hstreamdb_crash_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, append/2, finish/1, await/1, dead_letters/2]).

-export([init/1, handle_record/2, handle_call/3, terminate/2]).

init(Test) ->
    Test ! {init, self()},
    {ok, {Test, none}}.

%% Runs the fun that the test sends, and keeps its result in the state.
handle_record(#{delivery_count := Count}, {Test, _}) ->
    Test ! {call, {self(), Count}},
    receive
        {run, Function} -> {ok, {Test, Function()}}
    end.

handle_call(state, _From, {_, Kept} = State) -> {reply, Kept, State}.

terminate(Reason, {Test, _}) -> Test ! {terminate, Reason}.

crash_test_() ->
    hstreamdb_queue:suite([
        {"a linked process that crashes during a call costs one attempt, even with skip", fun link_of_call/1},
        {"a process that the module depends on ends the consumer", fun link_of_module/1},
        {"crashed batches keep their cause, and do not end the consumer", fun default_batches/1},
        {"with skip, crashed batches take one restart from a supervisor", fun supervised_batches/1},
        {"a crashed batch is retried, and never acknowledged", fun continued_batches/1},
        {"a short time limit gets a worker only on request, and then takes no restart", fun short_limit/1},
        {"a single worker stands in for its consumer, and is replaced", fun stand_in/1}
    ]).

start(Queue, Options) -> hstreamdb_queue:start(Queue, Options#{module => ?MODULE}, self()).

supervise(#{client := Client, name := Name}, Options) ->
    {ok, Supervisor} = hstreamdb_test_sup:start_link([hstreamdb_consumer:child_spec(Options#{client => Client, subscription => Name})]),
    Supervisor.

%% Has the next call, which must be attempt `Count', run a fun.
run(Count, Function) ->
    {Process, Count} = await(call),
    Process ! {run, Function},
    Process.

helper() -> spawn_link(timer, sleep, [infinity]).

kill(Process, Reason) ->
    Monitor = monitor(process, Process),
    exit(Process, Reason),
    receive
        {'DOWN', Monitor, process, _, _} -> Process
    end.

link_of_call(Url) ->
    Test = self(),
    Run = fun(Concurrency) ->
        Queue = new(Url, #{order => none}),
        append(Queue, [<<"a">>]),
        Process = start(Queue, #{handler => #{concurrency => Concurrency, on_error => skip}}),
        run(1, fun() -> exit(kill(helper(), {shutdown, refused})) end),
        run(2, fun() -> exit(Test ! {helper, helper()}) end),
        Helper = await(helper),
        append(Queue, [<<"b">>]),
        run(1, fun() -> is_pid(kill(helper(), crashed)) end),
        Last = run(2, fun() -> kill(Helper, late) =/= kill(helper(), shutdown) end),
        ?assert(gen_server:call(Last, state, ?HANG_MS)),
        ok = gen_server:stop(Process),
        finish(Queue)
    end,
    lists:foreach(Run, [1, 2]).

link_of_module(Url) ->
    process_flag(trap_exit, true),
    Test = self(),
    Earlier = fun() ->
        run(1, fun() -> is_tuple(Test ! {helper, helper()}) end),
        Helper = await(helper),
        run(1, fun() -> exit(kill(Helper, gone)) end)
    end,
    InState = fun() -> run(1, fun() -> #{connection => kill(helper(), gone)} end) end,
    Run = fun({Payloads, Break}) ->
        Queue = new(Url, #{}),
        append(Queue, Payloads),
        start(Queue, #{handler => #{on_error => reject}}),
        Break(),
        ?assertEqual(gone, await(terminate)),
        finish(Queue)
    end,
    lists:foreach(Run, [{[<<"a">>, <<"b">>], Earlier}, {[<<"a">>], InState}]).

%% Returns the options of a batch handler that reports its process and crashes.
crashing() ->
    Test = self(),
    #{module => hstreamdb_work_tests, argument => fun(_) -> Test ! {call, self()}, error(on_purpose) end}.

default_batches(Url) -> ?assertMatch([Same, Same], crashed_processes(Url, 2, #{})).

supervised_batches(Url) -> ?assertMatch([First, Second, Second] when First =/= Second, crashed_processes(Url, 3, #{on_error => skip})).

%% Returns the process of each attempt of a batch that always crashes.
crashed_processes(Url, Attempts, Handler) ->
    Queue = new(Url, #{max_deliveries => Attempts, backoff_base_ms => 1}),
    append(Queue, [<<"a">>]),
    Supervisor = supervise(Queue, (crashing())#{handler => Handler}),
    ?assertEqual([{<<"a">>, <<"error:on_purpose">>}], dead_letters(Queue, 1)),
    ok = gen_server:stop(Supervisor),
    finish(Queue),
    [await(call) || _ <- lists:seq(1, Attempts)].

continued_batches(Url) ->
    Queue = new(Url, #{max_deliveries => 1}),
    append(Queue, [<<"a">>]),
    Supervisor = supervise(Queue, (crashing())#{on_crash => continue, handler => #{on_error => acknowledge, retries => 1}}),
    ?assertEqual([{<<"a">>, <<"error:on_purpose">>}], dead_letters(Queue, 1)),
    ?assertEqual(await(call), await(call)),
    ok = gen_server:stop(Supervisor),
    finish(Queue).

short_limit(Url) ->
    Queue = new(Url, #{}),
    Options = #{module => ?MODULE, argument => self(), handler => #{max_ack_extension_ms => 300}},
    Default = supervise(Queue, Options),
    ?assertEqual([await(init)], [Child || {_, Child, _, _} <- supervisor:which_children(Default)]),
    ok = gen_server:stop(Default),
    append(Queue, [<<"a">>]),
    Supervisor = supervise(Queue, Options#{on_crash => continue}),
    Children = supervisor:which_children(Supervisor),
    ?assertEqual({await(init), 1}, await(call)),
    ?assertEqual({await(init), 2}, await(call)),
    ?assertEqual(Children, supervisor:which_children(Supervisor)),
    ok = gen_server:stop(Supervisor),
    finish(Queue).

stand_in(Url) ->
    Queue = new(Url, #{}),
    append(Queue, [<<"a">>]),
    Process = start(Queue, #{name => stand_in, on_crash => continue}),
    run(1, fun() -> exit(self(), kill) end),
    {Worker, 2} = await(call),
    ?assertEqual(Worker, whereis(stand_in)),
    Process ! {run, fun() -> kept end},
    ok = hstreamdb:pause(stand_in),
    ?assertEqual(kept, gen_server:call(Process, state, ?HANG_MS)),
    ok = gen_server:stop(Process),
    ?assertEqual(normal, await(terminate)),
    finish(Queue).
