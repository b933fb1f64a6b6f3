#!/usr/bin/env escript
%%! +sbwt none +sbwtdcpu none +sbwtdio none
%% Runs the workload of `core-client/benches/yardstick.rs' through the Erlang application: escript work.escript URL RECORDS SIZE.
%% It appends and consumes the records, and prints records per second and this VM's CPU microseconds per record for both, as JSON.
%% Scheduler busy-waiting is off, because it would count as the client's CPU use.
-mode(compile).

-include("measure.hrl").

%% Records per `append_async', as in the yardstick.
-define(CALL, 500).
%% Receipts that may be outstanding. Without a limit, the garbage collector would copy the ids in the mailbox repeatedly.
-define(WINDOW, 64).
-define(CLOSE_MS, 60000).

main([Url, Records, Size]) ->
    {Appended, Consumed} = work(Url, list_to_integer(Records), list_to_integer(Size)),
    io:format("{\"append_buffered\": ~s, \"consume\": ~s}~n", [Appended, Consumed]).

work(Url, Count, Size) ->
    %% A persistent term is outside the process heaps. On a heap, a binary of this size would force full collections.
    persistent_term:put(payloads, <<<<(payload(Number, Size))/binary>> || Number <- lists:seq(0, Count - 1)>>),
    Payloads = persistent_term:get(payloads),
    {ok, Client} = hstreamdb:connect(Url),
    Stream = "erlang-" ++ integer_to_list(erlang:system_time()),
    ok = hstreamdb:create_stream(Client, Stream),
    ok = hstreamdb:create_subscription(Client, Stream, Stream),
    %% Collect the garbage from the setup before measuring.
    erlang:garbage_collect(),
    Appended = measure(Count, fun() ->
        {ok, Producer} = hstreamdb:producer(Client, Stream, #{}),
        Append = fun(Start) ->
            Call = binary:part(Payloads, Start, min(?CALL * Size, byte_size(Payloads) - Start)),
            {ok, Receipt} = hstreamdb:append_async(Producer, [{<<>>, Payload} || <<Payload:Size/binary>> <= Call]),
            Receipt
        end,
        append(Append, lists:seq(0, byte_size(Payloads) - 1, ?CALL * Size), queue:new(), 0),
        {ok, #{unresolved := 0}} = hstreamdb:close_producer(Producer, ?CLOSE_MS)
    end),
    Consumed = measure(Count, fun() -> consume(Client, Stream, Payloads) end),
    ok = hstreamdb:delete_stream(Client, Stream, #{force => true}),
    ok = hstreamdb:close(Client, ?CLOSE_MS),
    {Appended, Consumed}.

append(_Append, [], _Receipts, 0) ->
    ok;
append(Append, Starts, Receipts, Outstanding) when Starts =:= []; Outstanding >= ?WINDOW ->
    {ok, _} = hstreamdb:await(queue:get(Receipts)),
    append(Append, Starts, queue:drop(Receipts), Outstanding - 1);
append(Append, [Start | Starts], Receipts, Outstanding) ->
    append(Append, Starts, queue:in(Append(Start), Receipts), Outstanding + 1).

consume(Client, Stream, Payloads) ->
    {ok, Consumer} = hstreamdb:subscribe(Client, Stream, #{active => 2}),
    receive_all(Consumer, Payloads),
    {ok, #{clean := true}} = hstreamdb:unsubscribe(Consumer, ?CLOSE_MS),
    receive
        {hstreamdb_closed, Consumer, normal} -> ok
    end.

receive_all(_Consumer, <<>>) -> ok;
receive_all(Consumer, Expected) ->
    receive
        {hstreamdb_records, Consumer, #{records := Records} = Batch} ->
            Left = check(Expected, Records),
            ok = hstreamdb:ack_batch(Batch),
            ok = hstreamdb:set_active(Consumer, 1),
            receive_all(Consumer, Left)
    end.

%% Checks that each record arrives once, unchanged and in order. Records are not kept, to avoid measuring a growing heap.
check(<<Expected/binary>>, [#{payload := Payload} | Records]) ->
    <<Payload:(byte_size(Payload))/binary, Left/binary>> = Expected,
    check(Left, Records);
check(<<Left/binary>>, []) ->
    Left.

%% The record's number, followed by padding.
payload(Number, Size) ->
    <<"1", Digits:10/binary>> = integer_to_binary(10000000000 + Number),
    <<Digits/binary, ":", (binary:copy(<<"x">>, Size - 11))/binary>>.
