%% Tests the conversion of append options, and the withdrawal of appends.
-module(hstreamdb_append_options_tests).

-include_lib("eunit/include/eunit.hrl").

-import(hstreamdb_queue, [new/3, finish/1, read/3]).

append_options_test_() ->
    hstreamdb_queue:suite([
        {"options are converted or refused", fun converted/1},
        {"a receipt or a timeout withdraws unsent records, and leaves no message", fun withdrawn/1},
        {"a call does not scan the caller's mailbox", fun full_mailbox/1},
        {"a supervised named producer stores a withdrawn record when it is repeated", fun named/1}
    ]).

times_are_rounded_up_test() ->
    Local = #{year => 1970, month => 1, day => 1, hour => 1, minute => 0, second => 2, utc_offset => 3600},
    Times = [1999.5, {0, 1, 999001}, {{1970, 1, 1}, {0, 0, 2}}, Local, nil],
    Call = hstreamdb_append_options:bulk([{deliver_at, Times}]),
    ?assertEqual({[], [2000, 2000, 2000, 2000, nil], []}, hstreamdb_append_options:annotations(Call, Times)).

converted(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}, #{}),
    {ok, Producer} = hstreamdb:producer(Client, Name, #{codec => #{n => integer}}),
    {ok, Id} = hstreamdb:append(Producer, "k", #{n => 1}, [{attributes, #{a => b}}]),
    Two = [{"k", #{n => 2}}, {"k", #{n => 3}}],
    {ok, Receipt} = hstreamdb:append_async(Producer, Two, #{idempotency_keys => [Id, hstreamdb:record_id_to_binary(Id)], delay_ms => 1}),
    {ok, Ids} = hstreamdb:await(Receipt),
    ?assertEqual([false, true], lists:map(fun hstreamdb:is_duplicate/1, Ids)),
    [
        ?assertError({wrong_option, Option}, hstreamdb:append_many(Producer, Two, #{Option => Value}))
     || {Option, Value} <- [{idempotency_keys, <<"a">>}, {idempotency_keys, ["a"]}, {deliver_at, soon}, {delay_ms, -1}, {timeout_ms, -1}]
    ],
    ?assertMatch({error, #{kind := invalid_argument}}, hstreamdb:append(Producer, "k", #{n => 4}, #{idempotence_key => a})),
    ?assertMatch([#{attributes := #{<<"a">> := <<"b">>}}, _], read(Queue, Name, 2)),
    finish(Queue).

full_mailbox(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}, #{}),
    Waiting = 100000,
    Cost = fun(Call) ->
        {reductions, Before} = process_info(self(), reductions),
        {ok, _} = Call(),
        element(2, process_info(self(), reductions)) - Before
    end,
    {_, Monitor} = spawn_monitor(fun() ->
        {ok, Producer} = hstreamdb:producer(Client, Name, #{}),
        [self() ! Number || Number <- lists:seq(1, Waiting)],
        Calls = [fun() -> hstreamdb:append(Producer, "k", <<"a">>) end, fun() -> hstreamdb:append(Client, Name, <<"a">>) end],
        %% A garbage collection or a very early reply makes single calls expensive.
        exit([lists:min([Cost(Call) || _ <- lists:seq(1, 20)]) || Call <- Calls])
    end),
    receive
        {'DOWN', Monitor, process, _, Costs} -> ?assertMatch([A, B] when A < Waiting div 10 andalso B < Waiting div 10, Costs)
    end,
    finish(Queue).

withdrawn(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}, #{}),
    {ok, Producer} = hstreamdb:producer(Client, Name, #{batch_max_age_ms => 600000}),
    {ok, Receipt} = hstreamdb:append_async(Producer, [{"k", <<"a">>}]),
    ?assert(hstreamdb:withdraw(Receipt)),
    ?assertMatch({error, #{kind := cancelled, may_have_been_applied := false}}, hstreamdb:await(Receipt)),
    TimedOut = hstreamdb:append_many(Producer, [{"k", <<"b">>}], #{timeout_ms => 1}),
    ?assertMatch({error, #{kind := timeout, may_have_been_applied := false}}, TimedOut),
    {ok, Kept} = hstreamdb:append_async(Producer, [{"k", <<"kept">>}]),
    ok = hstreamdb:flush(Producer),
    {ok, _} = hstreamdb:await(Kept),
    ?assertNot(hstreamdb:withdraw(Kept)),
    ?assertMatch([#{payload := <<"kept">>}], read(Queue, Name, 1)),
    ?assertEqual([], [Reply || {hstreamdb, _, _} = Reply <- hstreamdb_reply:mailbox()]),
    finish(Queue).

named(Url) ->
    #{client := Client, name := Name} = Queue = new(Url, #{}, #{}),
    Options = #{name => job, batch_max_age_ms => 600000, batch_max_records => 2},
    {ok, Process} = hstreamdb_producer:start_link(#{name => Name, client => Client, stream => Name, options => Options}),
    ok = hstreamdb:flush(Name),
    ?assertMatch({error, #{kind := timeout}}, hstreamdb:append(Name, "k", <<1>>, #{sequence => 1, timeout_ms => 1})),
    {ok, _} = hstreamdb:append_many(Name, [{"k", <<1>>}, {"k", <<2>>}], #{sequences => [1, 2]}),
    ?assertMatch([#{payload := <<1>>}, #{payload := <<2>>}], read(Queue, Name, 2)),
    ok = proc_lib:stop(Process),
    finish(Queue).
