%% Tests record handlers, pausing, nack and reject, and demand in records.
-module(hstreamdb_work_tests).

-behaviour(hstreamdb_consumer).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, append/2, start/3, finish/1, await/1, assert_quiet/1, dead_letters/2]).

-export([init/1, handle_records/2]).

init(Function) -> {ok, Function}.

handle_records(Batch, Function) -> erlang:append_element(Function(Batch), Function).

work_test_() ->
    hstreamdb_queue:suite([
        {"a handler gets small and large records in order", fun sizes/1},
        {"an exception is retried, and then follows on_error", fun exception/1},
        {"a handler nacks and rejects by its result", fun results/1},
        {"a batch handler nacks and rejects by its result", fun batch_results/1},
        {"a crash or a stop leaves the batch unacknowledged regardless of on_error", fun abandoned/1},
        {"a failure after the supervisor's shutdown has begun returns the record", fun interrupted/1},
        {"a reject without a dead-letter stream is a failure", fun no_dead_letters/1},
        {"a process nacks and rejects the records of its messages", fun messages/1},
        {"the acknowledgement of a batch skips its rejected record", fun first_outcome/1},
        {"closing a producer logs the failures that were not awaited", fun unchecked_appends/1},
        {"a pause takes effect before the next record", fun pausing/1},
        {"a process stays paused when it subscribes again", fun paused_process/1},
        {"demand in records is never exceeded", fun demand/1},
        {"records beyond the demand are not attempts", fun beyond_demand/1}
    ]).

%% Returns a handler that reports the payload and delivery count of each call.
reporting(Function) ->
    Test = self(),
    fun(#{payload := Payload, delivery_count := Count}) ->
        Test ! {call, {Payload, Count}},
        Function(Payload, Count)
    end.

calls(Count) -> [await(call) || _ <- lists:seq(1, Count)].

numbers(Count) -> [integer_to_binary(Number) || Number <- lists:seq(1, Count)].

%% A scheduler converts the small ones, and the runtime the large ones.
sizes(Url) ->
    Queue = new(Url, #{}),
    Payloads = [binary:copy(<<"x">>, Size) || Size <- [1, 2, 100000, 3, 100001, 100002, 4]],
    [append(Queue, Payloads) || _ <- [1, 2]],
    start(Queue, #{}, reporting(fun(_Payload, _Count) -> ok end)),
    ?assertEqual([{Payload, 1} || Payload <- Payloads ++ Payloads], calls(2 * length(Payloads))),
    finish(Queue).

first_outcome(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => true}),
    Round = fun(_) ->
        append(Queue, [<<"good">>, <<"bad">>]),
        #{records := [_, #{id := Id}]} = Batch = next_batch(Consumer),
        ok = hstreamdb:reject(Consumer, [Id], "bad"),
        ok = hstreamdb:ack_batch(Batch)
    end,
    lists:foreach(Round, lists:seq(1, 50)),
    ?assertEqual(lists:duplicate(50, {<<"bad">>, <<"bad">>}), dead_letters(Queue, 50)),
    finish(Queue).

unchecked_appends(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    ok = logger:add_handler(?MODULE, hstreamdb_test_log, #{level => error, config => self()}),
    {ok, Producer} = hstreamdb:producer(Client, Name, #{}),
    ok = hstreamdb:delete_stream(Client, Name, #{force => true}),
    [{ok, Awaited}, {ok, _}, {ok, _}] = [hstreamdb:append_async(Producer, {<<"k">>, <<"a">>}) || _ <- [1, 2, 3]],
    ?assertMatch({error, _}, hstreamdb:await(Awaited)),
    ?assertMatch({ok, #{failed := 3}}, hstreamdb:close_producer(Producer)),
    ok = logger:remove_handler(?MODULE),
    receive
        #{level := error, msg := {"~ts", [Message]}} -> ?assertNotEqual(nomatch, string:find(Message, "2 records failed"))
    after 0 -> error(not_logged)
    end,
    finish(Queue).

exception(Url) ->
    Queue = new(Url, #{}),
    append(Queue, [<<"a">>, <<"b">>, <<"c">>]),
    Handle = fun
        (<<"a">>, _) -> error({badkey, price});
        (<<"b">>, _) -> {wrong, <<"secret">>};
        (_, _) -> ok
    end,
    start(Queue, #{handler => #{retries => 1, retry_base_ms => 1, on_error => reject}}, reporting(Handle)),
    ?assertEqual([{Payload, 1} || Payload <- [<<"a">>, <<"a">>, <<"b">>, <<"b">>, <<"c">>]], calls(5)),
    ?assertEqual(
        [{<<"a">>, <<"error:{badkey,price}">>}, {<<"b">>, <<"error:{bad_return_value,{wrong,'_','_'}}">>}],
        dead_letters(Queue, 2)
    ),
    finish(Queue).

results(Url) ->
    Queue = new(Url, #{order => none}),
    append(Queue, [<<"later">>, <<"now">>, <<"never">>]),
    Handle = fun
        (<<"later">>, 1) -> {nack, 500};
        (<<"now">>, 1) -> nack;
        (<<"never">>, _) -> {reject, "not wanted"};
        (_, 2) -> ok
    end,
    Began = erlang:monotonic_time(millisecond),
    start(Queue, #{}, reporting(Handle)),
    ?assertEqual([{<<"later">>, 1}, {<<"now">>, 1}, {<<"never">>, 1}], calls(3)),
    ?assertEqual([{<<"later">>, 2}, {<<"now">>, 2}], lists:sort(calls(2))),
    ?assert(erlang:monotonic_time(millisecond) - Began >= 500),
    ?assertEqual([{<<"never">>, <<"not wanted">>}], dead_letters(Queue, 1)),
    finish(Queue).

batch_results(Url) ->
    Queue = new(Url, #{}),
    append(Queue, [<<"a">>]),
    Handle = fun
        (#{delivery_count := 1}) -> {nack, 10};
        (#{delivery_count := 2, records := [#{delivery_count := 2}]}) -> {reject, {too_late, 2}}
    end,
    start(Queue, #{module => ?MODULE}, Handle),
    ?assertEqual([{<<"a">>, <<"{too_late,2}">>}], dead_letters(Queue, 1)),
    finish(Queue).

abandoned(Url) ->
    Queue = new(Url, #{}),
    append(Queue, [<<"a">>]),
    process_flag(trap_exit, true),
    Handle = fun
        (#{delivery_count := 1}) -> exit(first);
        (#{delivery_count := Count}) -> {stop, {shutdown, Count}}
    end,
    Run = fun(Policy) ->
        Process = start(Queue, #{module => ?MODULE, handler => #{on_error => Policy}}, Handle),
        receive
            {'EXIT', Process, Reason} -> Reason
        end
    end,
    ?assertEqual([first, {shutdown, 2}, {shutdown, 3}], lists:map(Run, [acknowledge, reject, skip])),
    finish(Queue).

interrupted(Url) ->
    Queue = new(Url, #{max_deliveries => 1}),
    append(Queue, [<<"a">>]),
    process_flag(trap_exit, true),
    Run = fun({Policy, Fail}) ->
        Handle = fun(_, _) ->
            receive
                fail -> Fail()
            end
        end,
        Process = start(Queue, #{handler => #{on_error => Policy}}, reporting(Handle)),
        ?assertEqual([{<<"a">>, 1}], calls(1)),
        exit(Process, shutdown),
        Process ! fail,
        receive
            {'EXIT', Process, Reason} -> ?assertEqual(shutdown, Reason)
        end
    end,
    Failures = [fun() -> {error, closed} end, fun() -> hstreamdb:pending(gone) end],
    lists:foreach(Run, [{Policy, Fail} || Policy <- [reject, acknowledge, skip], Fail <- Failures]),
    finish(Queue).

no_dead_letters(Url) ->
    Queue = new(Url, #{max_deliveries => undefined, dead_letter_stream => undefined}),
    append(Queue, [<<"a">>]),
    process_flag(trap_exit, true),
    Process = start(Queue, #{handler => #{on_error => stop}}, fun(_) -> {reject, unwanted} end),
    receive
        {'EXIT', Process, {shutdown, #{message := Message}}} ->
            ?assertMatch({match, _}, re:run(Message, "has no dead-letter stream"), Message)
    end,
    finish(Queue).

next_batch(Consumer) ->
    receive
        {hstreamdb_records, Consumer, Batch} -> Batch
    after ?HANG_MS -> error(no_batch)
    end.

messages(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{backoff_base_ms => 10}),
    append(Queue, [<<"a">>, <<"b">>]),
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => true}),
    #{records := [#{id := First}, #{id := Second}], delivery_count := 1} = next_batch(Consumer),
    ?assertMatch({error, #{kind := invalid_argument}}, hstreamdb:nack(Consumer, [First], 1 bsl 40)),
    ok = hstreamdb:reject(Consumer, [Second], <<255>>),
    ok = hstreamdb:nack(Consumer, [First]),
    #{records := [#{id := First, delivery_count := 2}]} = Again = next_batch(Consumer),
    ok = hstreamdb:nack_batch(Again, 1),
    #{delivery_count := 3} = Last = next_batch(Consumer),
    ok = hstreamdb:reject_batch(Last, <<"enough">>),
    ?assertEqual([{<<"a">>, <<"enough">>}, {<<"b">>, <<"<<\"ÿ\">>"/utf8>>}], dead_letters(Queue, 2)),
    finish(Queue).

pausing(Url) ->
    Queue = new(Url, #{}),
    append(Queue, numbers(3)),
    Test = self(),
    Handle = fun
        (<<"1">>, _) ->
            hstreamdb:pause(self());
        (<<"2">>, _) ->
            %% Return only when the pause is waiting for this handler.
            hstreamdb_server:eventually(fun() -> lists:keymember('$gen_call', 1, hstreamdb_reply:mailbox()) end);
        (<<"3">>, _) ->
            ok
    end,
    Process = start(Queue, #{name => {paused, Test}}, reporting(Handle)),
    ?assertEqual([{<<"1">>, 1}], calls(1)),
    assert_quiet(call),
    ?assert(hstreamdb:is_paused(Process)),
    ok = hstreamdb:resume(Process),
    ?assertEqual([{<<"2">>, 1}], calls(1)),
    ok = hstreamdb:pause({paused, Test}),
    assert_quiet(call),
    ok = hstreamdb:resume({paused, Test}),
    ?assertEqual([{<<"3">>, 1}], calls(1)),
    ?assertNot(hstreamdb:is_paused(Process)),
    finish(Queue).

paused_process(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    append(Queue, [<<"a">>]),
    Process = start(Queue, #{client => restarted}, reporting(fun(_, _) -> ok end)),
    ok = hstreamdb:pause(Process),
    Await = fun(Count) ->
        hstreamdb_server:eventually(fun() -> length(element(2, hstreamdb:list_consumers(Client, Name))) =:= Count end)
    end,
    Connect = fun() ->
        Await(0),
        {ok, Connection} = hstreamdb_connection:start_link(#{name => restarted, url => Url}),
        Await(1),
        assert_quiet(call),
        Connection
    end,
    ok = gen_server:stop(Connect()),
    Second = Connect(),
    ok = hstreamdb:resume(Process),
    ?assertEqual([{<<"a">>, 1}], calls(1)),
    lists:foreach(fun gen_server:stop/1, [Process, Second]),
    finish(Queue).

%% Receives and acknowledges exactly `Count' records.
take(_Consumer, 0) ->
    [];
take(Consumer, Count) when Count > 0 ->
    #{records := Records, count := Received} = Batch = next_batch(Consumer),
    ok = hstreamdb:ack_batch(Batch),
    [Payload || #{payload := Payload} <- Records] ++ take(Consumer, Count - Received).

demand(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    {Large, Small} = lists:split(1000, numbers(1010)),
    [append(Queue, Payloads) || Payloads <- [Large, Small]],
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => {records, 10}}),
    Ask = fun(Count) ->
        ok = hstreamdb:set_active(Consumer, {records, Count}),
        take(Consumer, Count)
    end,
    First = take(Consumer, 10) ++ Ask(1),
    assert_quiet(hstreamdb_records),
    ok = hstreamdb:pause(Consumer),
    ok = hstreamdb:set_active(Consumer, {records, 500}),
    assert_quiet(hstreamdb_records),
    ok = hstreamdb:set_active(Consumer, false),
    ok = hstreamdb:resume(Consumer),
    Second = Ask(992),
    assert_quiet(hstreamdb_records),
    ok = hstreamdb:set_active(Consumer, once),
    ?assertEqual(numbers(1010), First ++ Second ++ take(Consumer, 7)),
    finish(Queue).

beyond_demand(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{ack_timeout_secs => 1, max_deliveries => 1}),
    append(Queue, numbers(9)),
    Job = fun(IdleMs) ->
        {ok, Consumer} = hstreamdb:subscribe(Client, Name, #{active => {records, 3}}),
        Payloads = take(Consumer, 3),
        timer:sleep(IdleMs),
        {ok, #{clean := true}} = hstreamdb:unsubscribe(Consumer),
        Payloads
    end,
    ?assertEqual(numbers(9), lists:flatmap(Job, [1500, 0, 0])),
    finish(Queue).
