%% Tests that no call blocks a scheduler, whatever its arguments.
-module(hstreamdb_schedulers_tests).

-include_lib("eunit/include/eunit.hrl").
-include("../hstreamdb_deadlines.hrl").

%% The limit in milliseconds. The best of several attempts counts, because other programs compete for the CPU.
-define(LONGEST_MS, 1).
-define(TRIES, 10).

schedulers_test_() ->
    {setup, fun hstreamdb_server:start/0, fun hstreamdb_server:stop/1, fun(Server) ->
        {timeout, ?TEST_SECS, fun() -> calls(hstreamdb_server:url(Server)) end}
    end}.

calls(Url) ->
    {ok, Client} = hstreamdb:connect(Url),
    Stream = hstreamdb_server:unique("long"),
    ok = hstreamdb:create_stream(Client, Stream),
    ok = hstreamdb:create_subscription(Client, Stream, Stream, #{max_unacked_records => 1000000}),
    {ok, Producer} = hstreamdb:producer(Client, Stream),
    Large = binary:copy(<<"x">>, 900000),
    TooLarge = binary:copy(Large, 50),
    Text = binary:copy(<<"SELECT 1; ">>, 1000000),
    %% With a longer list, garbage collection alone would exceed the limit.
    Characters = binary_to_list(binary:part(Text, 0, 100000)),
    Many = [{<<"k">>, <<"small">>} || _ <- lists:seq(1, 20000)],
    Ids = [{record_id, 1, N, 0} || N <- lists:seq(1, 20000)],
    {ok, Consumer} = hstreamdb:subscribe(Client, Stream),
    [
        ?assertMatch({Name, Held} when Held =< ?LONGEST_MS, {Name, shortest(Call, ?TRIES)})
     || {Name, Call} <- [
            {large_records, fun() -> {ok, _} = hstreamdb:append_many(Producer, lists:duplicate(64, {<<"k">>, Large})) end},
            {many_records, fun() -> {ok, _} = hstreamdb:append_many(Producer, Many) end},
            {records_without_producer, fun() -> {ok, _} = hstreamdb:append_many(Client, Stream, Many) end},
            {too_large, fun() -> {error, _} = hstreamdb:append(Producer, "k", TooLarge) end},
            {text, fun() -> {error, _} = hstreamdb:execute(Client, Text) end},
            {characters, fun() -> {error, _} = hstreamdb:execute(Client, Characters) end},
            {key, fun() -> {error, _} = hstreamdb:append(Producer, Text, "x") end},
            {option, fun() -> {error, _} = hstreamdb:connect(Url, #{auth_token => Text, x => Text}) end},
            {acks, fun() -> _ = hstreamdb:ack(Consumer, Ids) end},
            {batches, fun() -> receive_some(Consumer) end},
            {structured, fun() -> {ok, _} = hstreamdb:hrecord_encode(#{a => Text}) end}
        ]
    ],
    %% The same while another process submits large batches.
    Busy = spawn_link(fun Again() ->
        _ = hstreamdb:append_many(Producer, lists:duplicate(64, {<<"k">>, Large})),
        Again()
    end),
    Small = fun() -> [{ok, _} = hstreamdb:append(Producer, "k", "x") || _ <- lists:seq(1, 10)] end,
    ?assertMatch(Held when Held =< ?LONGEST_MS, shortest(Small, 3)),
    unlink(Busy),
    exit(Busy, kill),
    ok = hstreamdb:close(Client).

receive_some(Consumer) ->
    ok = hstreamdb:set_active(Consumer, 1),
    receive
        {hstreamdb_records, Consumer, Batch} -> ok = hstreamdb:ack_batch(Batch)
    after ?HANG_MS -> error(nothing)
    end.

shortest(Call, Tries) -> shortest(Call, Tries, infinity).

shortest(_Call, 0, Best) -> Best;
shortest(_Call, _Tries, Best) when Best =< ?LONGEST_MS -> Best;
shortest(Call, Tries, Best) -> shortest(Call, Tries - 1, min(Best, held(Call))).

%% Returns the longest time for which the call occupied a scheduler.
held(Call) ->
    Self = self(),
    Monitor = spawn_link(fun() -> collect(Self, 0) end),
    Before = erlang:system_monitor(Monitor, [{long_schedule, 1}]),
    %% Timing starts with the next time slice.
    erlang:yield(),
    Call(),
    %% The report is sent when the process is scheduled out.
    erlang:yield(),
    erlang:system_monitor(Before),
    Monitor ! tell,
    receive
        {longest, Ms} -> Ms
    end.

collect(Caller, Longest) ->
    receive
        {monitor, Caller, long_schedule, Info} -> collect(Caller, max(Longest, proplists:get_value(timeout, Info)));
        {monitor, _, long_schedule, _} -> collect(Caller, Longest);
        tell -> Caller ! {longest, Longest}
    end.
