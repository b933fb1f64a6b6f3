%% Tests `on_failure', and what a failed call leaves in the log and on its dead letter.
-module(hstreamdb_failure_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, new/3, append/2, start/3, await/1, finish/1, dead_letters/2]).

-export([init/1, handle_records/2]).

init(State) -> {ok, State}.

handle_records(_Batch, _State) -> ok.

failure_test_() ->
    hstreamdb_queue:suite([
        {"on_failure chooses the action for each kind of failure", fun chosen/1},
        {"on_failure chooses the action after a timeout", fun overdue/1},
        {"records and batches tell the last attempt", fun last_attempt/1},
        {"an exception in on_failure stops the consumer", fun broken/1},
        {"a bare ok is told the cure, and its batch returns", fun bare_ok/1},
        {"a failed linked process gives one log entry and a readable reason", fun linked/1}
    ]).

chosen(Url) ->
    {Test, Queue} = {self(), new(Url, #{})},
    append(Queue, [#{n => 1}, #{n => 2}, #{n => none}]),
    OnFailure = fun(#{kind := Kind, tries := Tries, record := Record}) ->
        Test ! {failure, {Kind, Tries, element(1, hstreamdb:value(Record))}},
        maps:get({Kind, Tries}, #{{raised, 1} => {retry, 0}}, reject)
    end,
    Handler = fun
        (#{value := #{n := 1}}) -> error(on_purpose);
        (_) -> {error, busy}
    end,
    Process = start(Queue, #{options => #{codec => #{n => integer}}, handler => #{on_failure => OnFailure}}, Handler),
    Expected = [{raised, 1, ok}, {raised, 2, ok}, {returned, 1, ok}, {invalid, 1, error}],
    ?assertEqual(Expected, [await(failure) || _ <- Expected]),
    ?assertMatch([_, _, _], dead_letters(Queue, 3)),
    stop(Process, Queue).

overdue(Url) ->
    Queue = new(Url, #{}),
    append(Queue, [<<"a">>]),
    Handling = #{call_timeout_ms => 50, on_failure => fun(#{kind := timeout, record := _}) -> reject end},
    Process = start(Queue, #{handler => Handling}, fun(_) -> timer:sleep(infinity) end),
    ?assertMatch([{<<"a">>, _}], dead_letters(Queue, 1)),
    stop(Process, Queue).

last_attempt(Url) ->
    Test = self(),
    OnFailure = fun
        (#{record := #{is_last_attempt := IsLast}}) -> Test ! {last, IsLast}, nack;
        (#{batch := #{is_last_attempt := IsLast, records := [#{is_last_attempt := IsLast}]}}) -> Test ! {last, IsLast}, nack
    end,
    Check = fun(Module) ->
        Queue = new(Url, #{max_deliveries => 2}),
        append(Queue, [<<"a">>]),
        Process = start(Queue, #{module => Module, handler => #{on_failure => OnFailure}}, fun(_) -> {error, busy} end),
        ?assertEqual([false, true], [await(last) || _ <- [1, 2]]),
        stop(Process, Queue)
    end,
    lists:foreach(Check, [hstreamdb_queue, ?MODULE]).

broken(Url) ->
    process_flag(trap_exit, true),
    Queue = new(Url, #{}),
    append(Queue, [<<"a">>]),
    Process = start(Queue, #{handler => #{on_failure => fun erlang:error/1}}, fun(_) -> {error, busy} end),
    receive
        {'EXIT', Process, Reason} -> ?assertMatch({shutdown, _}, Reason)
    after ?HANG_MS -> error(not_stopped)
    end,
    finish(Queue).

bare_ok(Url) ->
    Queue = new(Url, #{max_deliveries => 2}),
    append(Queue, [<<"a">>]),
    ok = logger:add_handler(bare_ok, hstreamdb_test_log, #{config => self()}),
    Process = start(Queue, #{module => ?MODULE}, none),
    [{_, Reason}] = dead_letters(Queue, 1),
    ?assertNotEqual(nomatch, string:find(Reason, "{ok, State}")),
    ?assertMatch([_], logged("nacked, next delivery in about .*{ok, State}")),
    ok = logger:remove_handler(bare_ok),
    stop(Process, Queue).

linked(Url) ->
    Queue = new(Url, #{max_deliveries => 1}),
    append(Queue, [<<"a">>, <<"marker">>]),
    ok = logger:add_handler(linked, hstreamdb_test_log, #{config => self()}),
    Crash = fun() -> receive _ -> exit({no_stock, [{shop, order, 1, []}]}) end end,
    Process = start(Queue, #{}, fun
        (#{payload := <<"a">>}) -> gen_server:call(spawn_link(Crash), order, infinity);
        (_) -> {error, marker}
    end),
    ?assertEqual([{<<"a">>, <<"error:no_stock, in gen_server:call/3">>}, {<<"marker">>, <<"marker">>}], dead_letters(Queue, 2)),
    hstreamdb_server:eventually(fun() -> logged("marker") =/= [] end),
    ?assertMatch([_], logged("no_stock")),
    ok = logger:remove_handler(linked),
    stop(Process, Queue).

logged(Pattern) ->
    Lines = [logger_formatter:format(Event, #{}) || #{msg := _} = Event <- hstreamdb_reply:mailbox()],
    [Line || Line <- Lines, re:run(Line, Pattern, [unicode]) =/= nomatch].

stop(Process, Queue) ->
    ok = gen_server:stop(Process),
    finish(Queue).
