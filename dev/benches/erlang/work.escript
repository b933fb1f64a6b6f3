#!/usr/bin/env escript
%%! +sbwt none +sbwtdcpu none +sbwtdio none
%% Runs the workload of `core-client/benches/yardstick.rs' through the Erlang application: escript work.escript URL RECORDS SIZE.
%% It appends and consumes the records, and prints records per second and this VM's CPU microseconds per record for both, as JSON.
%% Scheduler busy-waiting is off, because it would count as the client's CPU use.
-mode(compile).

%% Records per `append_async', as in the yardstick.
-define(CALL, 500).
-define(CLOSE_MS, 60000).

main([Url, Records, Size]) ->
    {Appended, Consumed} = work(Url, list_to_integer(Records), list_to_integer(Size)),
    io:format("{\"append_buffered\": ~s, \"consume\": ~s}~n", [Appended, Consumed]).

work(Url, Count, Size) ->
    %% Keep all payloads in one binary, so that the benchmark's own data causes no garbage collection work.
    Payloads = iolist_to_binary([payload(Number, Size) || Number <- lists:seq(0, Count - 1)]),
    {ok, Client} = hstreamdb:connect(Url),
    Stream = "erlang-" ++ integer_to_list(erlang:system_time()),
    ok = hstreamdb:create_stream(Client, Stream),
    ok = hstreamdb:create_subscription(Client, Stream, Stream, #{offset => earliest}),
    %% Collect the garbage from the setup before measuring.
    erlang:garbage_collect(),
    Appended = measure(Count, fun() ->
        {ok, Producer} = hstreamdb:producer(Client, Stream, #{}),
        Append = fun(Start) ->
            Call = binary:part(Payloads, Start, min(?CALL * Size, byte_size(Payloads) - Start)),
            {ok, Receipt} = hstreamdb:append_async(Producer, [{<<>>, Payload} || <<Payload:Size/binary>> <= Call]),
            Receipt
        end,
        Receipts = lists:map(Append, lists:seq(0, byte_size(Payloads) - 1, ?CALL * Size)),
        lists:foreach(fun(Receipt) -> {ok, _} = hstreamdb:await(Receipt) end, Receipts),
        {ok, #{unresolved := 0}} = hstreamdb:close_producer(Producer, ?CLOSE_MS)
    end),
    Self = self(),
    %% Use a separate process, whose garbage collector does not copy the appended payloads.
    Process = spawn_link(fun() -> consume(Self, Client, Stream, Payloads) end),
    Consumed = measure(Count, fun() ->
        Process ! start,
        receive
            {consumed, Process} -> ok
        end
    end),
    ok = hstreamdb:delete_stream(Client, Stream, #{force => true}),
    ok = hstreamdb:close(Client, ?CLOSE_MS),
    {Appended, Consumed}.

consume(Caller, Client, Stream, Payloads) ->
    receive
        start -> ok
    end,
    {ok, Consumer} = hstreamdb:subscribe(Client, Stream, #{active => 10}),
    receive_all(Consumer, Payloads),
    {ok, #{clean := true}} = hstreamdb:unsubscribe(Consumer, ?CLOSE_MS),
    receive
        {hstreamdb_closed, Consumer, normal} -> Caller ! {consumed, self()}
    end.

receive_all(_Consumer, <<>>) -> ok;
receive_all(Consumer, Expected) ->
    receive
        {hstreamdb_records, Consumer, #{records := Records} = Batch} ->
            Left = lists:foldl(fun(#{payload := Payload}, Left) -> check(Payload, Left) end, Expected, Records),
            ok = hstreamdb:ack_batch(Batch),
            ok = hstreamdb:set_active(Consumer, 1),
            receive_all(Consumer, Left)
    end.

%% Checks that each record arrives once, unchanged and in order. Records are not kept, to avoid measuring a growing heap.
check(Payload, Expected) ->
    {Payload, Left} = split_binary(Expected, byte_size(Payload)),
    Left.

%% The record's number, followed by padding.
payload(Number, Size) ->
    Begin = iolist_to_binary(io_lib:format("~10..0b:", [Number])),
    <<Begin/binary, (binary:copy(<<"x">>, Size - byte_size(Begin)))/binary>>.

%% Records per second, and microseconds of CPU per record in all threads.
measure(Count, Work) ->
    Before = cpu(),
    {Micros, _} = timer:tc(Work),
    io_lib:format("[~b, ~.3f]", [Count * 1000000 div Micros, (cpu() - Before) * 1.0e6 / Count]).

%% Seconds of CPU that this process has used, in steps of 10 ms.
cpu() ->
    {ok, Stat} = file:read_file("/proc/self/stat"),
    [_, AfterName] = string:split(Stat, ") ", trailing),
    Fields = string:lexemes(AfterName, " "),
    lists:sum([binary_to_integer(lists:nth(Field, Fields)) || Field <- [12, 13]]) / 100.
