%% Tests how long a consumer holds its records: postponing, extensions, seeks, lapsed leases and server restarts.
-module(hstreamdb_lease_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, append/2, start/3, finish/1, await/1, assert_quiet/1]).

lease_test_() ->
    hstreamdb_queue:suite([
        {"postponing uses no attempt", fun postponing/1},
        {"extended records outlast the ack timeout", fun extending/1},
        {"a pipeline with a slow batcher gets suspects in bulk", fun suspects/1},
        {"a seek cancels the handler and drops the prefetched records", fun seek/1},
        {"a seek drops the records beyond the demand", fun seek_on_demand/1},
        {"a lapsed lease cancels the handler", fun(_) -> with_own_server(fun lapse/1) end},
        {"a restart of the server repeats no acknowledged record", fun(_) -> with_own_server(fun restart/1) end}
    ]).

with_own_server(Test) ->
    put(server, hstreamdb_server:start()),
    try
        Test(get(server))
    after
        hstreamdb_server:stop(get(server))
    end.

numbers(From, To) -> [integer_to_binary(Number) || Number <- lists:seq(From, To)].

now_ms() -> erlang:monotonic_time(millisecond).

subscribe(#{client := Client, name := Name}, Options) ->
    {ok, Consumer} = hstreamdb:subscribe(Client, Name, Options),
    Consumer.

next_batch(Consumer) ->
    receive
        {hstreamdb_records, Consumer, Batch} -> Batch
    after ?HANG_MS -> error(no_batch)
    end.

%% Receives exactly `Count' records.
take(_Consumer, 0) ->
    [];
take(Consumer, Count) when Count > 0 ->
    #{records := Records} = next_batch(Consumer),
    Records ++ take(Consumer, Count - length(Records)).

ack(Consumer, Records) ->
    ok = hstreamdb:ack(Consumer, [Id || #{id := Id} <- Records]),
    [Payload || #{payload := Payload} <- Records].

%% Returns a handler that reports each call. Its first call waits for the cancellation, and then fails.
cancellable() ->
    {Test, Calls} = {self(), atomics:new(1, [])},
    fun(#{payload := Payload, delivery_count := Count}) ->
        Test ! {call, {Payload, Count, hstreamdb:is_cancelled()}},
        case atomics:add_get(Calls, 1, 1) of
            1 ->
                hstreamdb_server:eventually(fun hstreamdb:is_cancelled/0),
                Test ! {cancelled, Payload},
                {error, cancelled};
            _ ->
                ok
        end
    end.

postponing(Url) ->
    Queue = new(Url, #{max_deliveries => 1}),
    append(Queue, [<<"a">>]),
    Consumer = subscribe(Queue, #{active => true}),
    #{records := [#{id := Id}]} = next_batch(Consumer),
    ?assertMatch({error, #{kind := invalid_argument}}, hstreamdb:postpone(Consumer, [Id], 1 bsl 40)),
    Began = now_ms(),
    ok = hstreamdb:postpone(Consumer, [Id], 200),
    #{delivery_count := 1} = Batch = next_batch(Consumer),
    ok = hstreamdb:postpone_batch(Batch, 200),
    {ok, #{clean := true}} = hstreamdb:unsubscribe(Consumer),
    Test = self(),
    Process = start(Queue, #{}, fun(#{delivery_count := Count}) ->
        Test ! {call, Count},
        {postpone, 200}
    end),
    ?assertEqual([1, 1], [await(call), await(call)]),
    ?assert(now_ms() - Began >= 590),
    ok = gen_server:stop(Process),
    finish(Queue).

extending(Url) ->
    Queues = [new(Url, #{ack_timeout_secs => 3}) || _ <- [1, 2, 3]],
    [append(Queue, [<<"a">>]) || Queue <- Queues],
    %% The last record is the marker: it is not extended, and has the latest deadline.
    [{ById, #{records := [#{id := Id}]}}, {_, Batch}, {Unextended, _}] =
        [{Consumer, next_batch(Consumer)} || Queue <- Queues, Consumer <- [subscribe(Queue, #{active => {records, 10}})]],
    Extend = fun() ->
        ok = hstreamdb:extend(ById, [Id]),
        ok = hstreamdb:extend_batch(Batch),
        receive
            {hstreamdb_records, From, #{delivery_count := Count}} -> {Unextended, 2} = {From, Count}, true
        after 100 -> false
        end
    end,
    hstreamdb_server:eventually(Extend),
    assert_quiet(hstreamdb_records),
    [finish(Queue) || Queue <- Queues].

suspects(Url) ->
    Queue = new(Url, #{max_deliveries => 2}),
    append(Queue, numbers(1, 30)),
    First = subscribe(Queue, #{active => true}),
    _ = take(First, 30),
    {ok, _} = hstreamdb:unsubscribe(First),
    Consumer = subscribe(Queue, #{active => {records, 30}, auto_extend_ms => ?NEVER_MS}),
    Batcher = fun
        Batcher(0) ->
            [];
        Batcher(Left) ->
            #{records := Oldest} = next_batch(Consumer),
            timer:sleep(1000),
            Records = Oldest ++ received(Consumer),
            [ack(Consumer, Records) | Batcher(Left - length(Records))]
    end,
    Flushes = Batcher(30),
    ?assertEqual(numbers(1, 30), lists:append(Flushes)),
    ?assert(length(Flushes) =< 5, Flushes),
    finish(Queue).

received(Consumer) ->
    receive
        {hstreamdb_records, Consumer, #{records := Records}} -> Records ++ received(Consumer)
    after 0 -> []
    end.

seek(Url) ->
    Run = fun({Concurrency, To, Expected}) ->
        #{client := Client, name := Name} = Queue = new(Url, #{}),
        append(Queue, numbers(1, 100)),
        Process = start(Queue, #{handler => #{concurrency => Concurrency, on_error => stop}}, cancellable()),
        ?assertEqual({<<"1">>, 1, false}, await(call)),
        {ok, _} = hstreamdb:seek_subscription(Client, Name, To, #{force => true}),
        ?assertEqual(<<"1">>, await(cancelled)),
        append(Queue, numbers(101, 101)),
        ?assertEqual([{Payload, 1, false} || Payload <- Expected], [await(call) || _ <- Expected]),
        ok = gen_server:stop(Process),
        finish(Queue)
    end,
    lists:foreach(Run, [{1, latest, numbers(101, 101)}, {2, earliest, numbers(1, 101)}]).

seek_on_demand(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}),
    append(Queue, numbers(1, 100)),
    Test = self(),
    Consumer = subscribe(Queue, #{active => {records, 5}, on_event => fun(#{event := Event}) -> Test ! {Event, seen} end}),
    ?assertEqual(numbers(1, 5), ack(Consumer, take(Consumer, 5))),
    {ok, _} = hstreamdb:seek_subscription(Client, Name, latest, #{force => true}),
    seen = await(reconnecting),
    append(Queue, numbers(101, 101)),
    ok = hstreamdb:set_active(Consumer, true),
    ?assertEqual(numbers(101, 101), ack(Consumer, take(Consumer, 1))),
    finish(Queue).

lapse(Server) ->
    Queue = new(hstreamdb_server:url(Server), #{strict_order => true}),
    append(Queue, numbers(1, 2)),
    Process = start(Queue, #{options => #{lease_ms => 2000}, handler => #{on_error => stop}}, cancellable()),
    ?assertEqual({<<"1">>, 1, false}, await(call)),
    hstreamdb_server:signal(Server, "STOP"),
    ?assertEqual(<<"1">>, await(cancelled)),
    hstreamdb_server:signal(Server, "CONT"),
    ?assertMatch([{<<"1">>, _, false}, {<<"2">>, 1, false}], [await(call), await(call)]),
    ok = gen_server:stop(Process),
    finish(Queue).

restart({Port, _, Url} = Server) ->
    Queue = new(Url, #{}),
    append(Queue, numbers(1, 1000)),
    Consumer = subscribe(Queue, #{active => {records, 10}, lease_ms => ?HANG_MS}),
    First = ack(Consumer, take(Consumer, 10)),
    ok = hstreamdb:set_active(Consumer, {records, 20}),
    Before = First ++ work(Consumer, 40),
    hstreamdb_server:signal(Server, "TERM"),
    receive
        {Port, {exit_status, _}} -> put(server, hstreamdb_server:restart(Server))
    end,
    ?assertEqual(numbers(1, 1000), Before ++ work(Consumer, 1000 - length(Before))),
    append(Queue, [<<"marker">>]),
    ?assertEqual([<<"marker">>], work(Consumer, 1)),
    finish(Queue).

%% Acknowledges at least `Count' records, and renews the demand for each.
work(_Consumer, Count) when Count =< 0 ->
    [];
work(Consumer, Count) ->
    #{records := Records, count := Received} = next_batch(Consumer),
    Payloads = ack(Consumer, Records),
    ok = hstreamdb:set_active(Consumer, {records, Received}),
    Payloads ++ work(Consumer, Count - Received).
