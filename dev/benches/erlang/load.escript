#!/usr/bin/env escript
%% Sustained load test: escript load.escript URL RATE SIZE SECONDS appends RATE records per second and consumes them through one
%% client. Every ten seconds it prints the VM's memory use and the longest message queue, which must both stay flat. Every record
%% must arrive exactly once and in order.
-mode(compile).

%% Number of append calls per second.
-define(TICKS, 10).
-define(CLOSE_MS, 60000).

main([Url, Rate, Size, Seconds]) ->
    load(Url, list_to_integer(Rate) div ?TICKS, list_to_integer(Size), list_to_integer(Seconds) * ?TICKS).

load(Url, Each, Size, Ticks) ->
    {ok, Client} = hstreamdb:connect(Url),
    Stream = "load-" ++ integer_to_list(erlang:system_time()),
    %% A retention of one minute limits disk use.
    ok = hstreamdb:create_stream(Client, Stream, #{backlog_duration_secs => 60}),
    ok = hstreamdb:create_subscription(Client, Stream, Stream),
    Seen = counters:new(1, []),
    Self = self(),
    Consumer = spawn_link(fun() -> consume(Self, Client, Stream, Each * Ticks, Seen) end),
    {ok, Producer} = hstreamdb:producer(Client, Stream, #{batch_max_age_ms => 20}),
    Begin = erlang:monotonic_time(millisecond),
    append(Producer, binary:copy(<<"x">>, Size - 8), Each, Ticks, 0, Begin, Seen),
    receive
        {consumed, Consumer} -> ok
    end,
    {ok, #{unresolved := 0, failed := 0}} = hstreamdb:close_producer(Producer, ?CLOSE_MS),
    ok = hstreamdb:delete_stream(Client, Stream, #{force => true}),
    ok = hstreamdb:close(Client, ?CLOSE_MS),
    io:format("~b records came once, in their order~n", [Each * Ticks]).

append(_Producer, _Filling, _Each, Ticks, Ticks, _Begin, _Seen) ->
    ok;
append(Producer, Filling, Each, Ticks, Tick, Begin, Seen) ->
    Records = [{<<>>, <<N:64, Filling/binary>>} || N <- lists:seq(Tick * Each, (Tick + 1) * Each - 1)],
    {ok, Receipt} = hstreamdb:append_async(Producer, Records),
    {ok, _} = hstreamdb:await(Receipt),
    Tick rem (10 * ?TICKS) =:= 0 andalso report(Tick div ?TICKS, Tick * Each, Seen),
    Due = Begin + (Tick + 1) * 1000 div ?TICKS,
    timer:sleep(max(0, Due - erlang:monotonic_time(millisecond))),
    append(Producer, Filling, Each, Ticks, Tick + 1, Begin, Seen).

consume(Caller, Client, Stream, Count, Seen) ->
    {ok, Consumer} = hstreamdb:subscribe(Client, Stream, #{active => 10}),
    take(Consumer, 0, Count, Seen),
    {ok, #{clean := true}} = hstreamdb:unsubscribe(Consumer, ?CLOSE_MS),
    Caller ! {consumed, self()}.

take(_Consumer, Count, Count, _Seen) ->
    ok;
take(Consumer, Next, Count, Seen) ->
    receive
        {hstreamdb_records, Consumer, #{records := Records} = Batch} ->
            ok = hstreamdb:ack_batch(Batch),
            ok = hstreamdb:set_active(Consumer, 1),
            After = lists:foldl(fun(#{payload := <<N:64, _/binary>>}, N) -> N + 1 end, Next, Records),
            ok = counters:put(Seen, 1, After),
            take(Consumer, After, Count, Seen)
    end.

report(Seconds, Appended, Seen) ->
    Queues = [Length || Process <- processes(), {_, Length} <- [process_info(Process, message_queue_len)]],
    io:format("~4b s: ~b appended, ~b consumed, ~.1f MiB in Erlang, ~s resident, ~b processes, longest queue ~b~n", [
        Seconds, Appended, counters:get(Seen, 1), erlang:memory(total) / (1 bsl 20), resident(), length(processes()), lists:max(Queues)
    ]).

resident() -> string:trim(os:cmd("sed -n 's/^VmRSS:[[:space:]]*//p' /proc/" ++ os:getpid() ++ "/status")).
