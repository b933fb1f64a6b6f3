%% Tests the Broadway producer against a server. Each test calls its callbacks as the producer's process.
-module(hstreamdb_broadway_tests).

-include_lib("eunit/include/eunit.hrl").
-include("hstreamdb_deadlines.hrl").

-import(hstreamdb_queue, [new/2, append/2, finish/1, dead_letters/2]).

-export([handle_failed/2]).

-define(MESSAGE, 'Elixir.Broadway.Message').

broadway_test_() ->
    {setup, fun load_message/0, fun(_) -> code:delete(?MESSAGE) end,
        hstreamdb_queue:suite([
            {"messages follow the demand, and are settled by their status", fun settled/1},
            {"a key keeps to one stage, and runs again from its failed message", fun ordered/1},
            {"messages without an order go to the least busy processor, and fill batches", fun unordered/1},
            {"the data of a structured record is its value", fun native/1},
            {"a record that the codec refuses takes no demand", fun invalid/1},
            {"a job queue gets an invalid record as a dead letter at once", fun invalid_job/1},
            {"handle_failed decides about an invalid record on request", fun invalid_handled/1},
            {"the records of a killed stage return, and only a running one uses an attempt", fun lost/1},
            {"a stop acknowledges finished messages, and waiting ones use no attempt", fun stopped/1},
            {"records do not time out in the pipeline", fun extended/1},
            {"draining keeps acknowledging, and returns the records that were not emitted", fun drained/1},
            {"the demand survives a restart of the client", fun restarted/1},
            {"a record is alone in the pipeline on its last attempt", fun isolated/1},
            {"a failure keeps its delay, and the default does not spin", fun delayed/1},
            {"a nack follows nack_backoff_ms", fun backed_off/1},
            {"an invalid option ends the producer", fun refused/1}
        ])}.

%% The tests need no Hex package, so this defines the struct.
load_message() ->
    Empty = #{'__struct__' => ?MESSAGE, data => nil, metadata => #{}, acknowledger => nil, status => ok, batch_mode => bulk},
    Function = {function, 1, '__struct__', 0, [{clause, 1, [], [], [erl_parse:abstract(Empty)]}]},
    {ok, _, Code} = compile:forms([{attribute, 1, module, ?MESSAGE}, {attribute, 1, export, [{'__struct__', 0}]}, Function]),
    {module, _} = code:load_binary(?MESSAGE, "", Code).

start(#{client := Client, name := Name}, Options, Demand) ->
    {producer, State} = hstreamdb_broadway:init(Options ++ [{client, Client}, {subscription, Name}, {broadway, [{index, 0}]}]),
    demand(Demand, State).

demand(Count, State) ->
    {noreply, [], Next} = hstreamdb_broadway:handle_demand(Count, State),
    Next.

step(State) ->
    receive
        Message -> hstreamdb_broadway:handle_info(Message, State)
    after ?HANG_MS -> error(no_message)
    end.

take(Count, State) when Count =< 0 ->
    {[], State};
take(Count, State) ->
    {noreply, Messages, Next} = step(State),
    {More, Last} = take(Count - length(Messages), Next),
    {Messages ++ More, Last}.

data(Messages) -> [Data || #{data := Data} <- Messages].

ack([#{acknowledger := {Module, Reference, _}} | _] = Messages) ->
    {Successful, Failed} = lists:partition(fun(#{status := Status}) -> Status =:= ok end, Messages),
    ok = Module:ack(Reference, Successful, Failed).

failed(#{acknowledger := {Module, Reference, Data}} = Message, Status, Action) ->
    {ok, Configured} = Module:configure(Reference, Data, [{on_failure, Action}]),
    Message#{status := Status, acknowledger := {Module, Reference, Configured}}.

counts(Messages) -> lists:sort([{Data, Count} || #{data := Data, metadata := #{delivery_count := Count}} <- Messages]).

stop(Queue, State) ->
    ok = hstreamdb_broadway:terminate(shutdown, State),
    finish(Queue).

settled(Url) ->
    #{name := Name} = Queue = new(Url, #{order => none}),
    append(Queue, [<<Letter>> || Letter <- "abcdef"]),
    {[A, B], Idle} = take(2, start(Queue, [], 2)),
    ?assertMatch(#{'__struct__' := ?MESSAGE, data := <<"a">>, metadata := #{key := <<"k">>, subscription := Name, consumer := _}}, A),
    hstreamdb_queue:assert_quiet(hstreamdb_records),
    {[C, D, E, F], State} = take(4, demand(10, Idle)),
    Raised = {error, badarith, []},
    ack([A, B#{status := {failed, busy}}, failed(C, {failed, <<"no stock">>}, reject), failed(D, Raised, reject)]),
    ack([failed(E, Raised, {postpone, 0}), failed(F, Raised, ack)]),
    ?assertEqual([{<<"c">>, <<"no stock">>}, {<<"d">>, <<"error:badarith">>}], dead_letters(Queue, 2)),
    {Again, Last} = take(2, State),
    ?assertEqual([{<<"b">>, 2}, {<<"e">>, 1}], counts(Again)),
    ?assertError({wrong_option, on_failure, skip, _}, failed(A, ok, skip)),
    stop(Queue, Last).

%% Starts a pipeline with three processors and two batch processors. Also returns a function that gives a message's two.
start_partitioned(Queue) ->
    Stages = [{processors, [{default, [{concurrency, 3}]}]}, {batchers, [{default, [{concurrency, 2}, {batch_size, 3}]}]}],
    {[], Options} = hstreamdb_broadway:prepare_for_start(?MODULE, [{producer, [{module, {hstreamdb_broadway, []}}]} | Stages]),
    Partition = fun(Kind, Message) ->
        [{default, Stage}] = proplists:get_value(Kind, Options),
        (proplists:get_value(partition_by, Stage))(Message) rem proplists:get_value(concurrency, Stage)
    end,
    {start(Queue, [{broadway, Options}], 100), fun(Message) -> {Partition(processors, Message), Partition(batchers, Message)} end}.

ordered(Url) ->
    Queue = new(Url, #{backoff_base_ms => 10}),
    append(Queue, [<<Letter>> || Letter <- "abcdef"]),
    {Started, Stages} = start_partitioned(Queue),
    {[A, B | Later] = Messages, State} = take(6, Started),
    ?assertMatch([_], lists:usort(lists:map(Stages, Messages))),
    ack([A, B#{status := {failed, busy}} | Later]),
    {Retried, Next} = take(1, State),
    ?assertEqual([{<<"b">>, 2}], counts(Retried)),
    ack(Retried),
    {Repeated, Last} = take(4, Next),
    ?assertEqual(data(Later), data(Repeated)),
    stop(Queue, Last).

unordered(Url) ->
    Queue = hstreamdb_queue:jobs(Url, #{}),
    append(Queue, [<<Letter>> || Letter <- "abcdef"]),
    {Started, Stages} = start_partitioned(Queue),
    {[_, B, _, _, E, _] = Messages, State} = take(6, Started),
    ?assertEqual([{0, 0}, {1, 0}, {2, 0}, {0, 1}, {1, 1}, {2, 1}], lists:map(Stages, Messages)),
    ack([B, E]),
    append(Queue, [<<"g">>, <<"h">>]),
    {Further, Last} = take(2, State),
    ?assertEqual([{1, 0}, {1, 0}], lists:map(Stages, Further)),
    stop(Queue, Last).

native(Url) ->
    Queue = hstreamdb_queue:new(Url, #{native => elixir}, #{}),
    append(Queue, [<<"raw">>, #{n => nil}]),
    {Messages, State} = take(2, start(Queue, [], 2)),
    ?assertEqual([<<"raw">>, #{<<"n">> => nil}], data(Messages)),
    stop(Queue, State).

invalid(Url) ->
    Queue = new(Url, #{}),
    append(Queue, [#{n => none}, #{n => 1}]),
    {Messages, State} = take(1, start(Queue, [{on_failure, reject}, {options, [{codec, #{n => integer}}]}], 1)),
    ?assertEqual([#{n => 1}], data(Messages)),
    ?assertMatch([{_, <<"decode value: field \"n\"", _/binary>>}], dead_letters(Queue, 1)),
    stop(Queue, State).

invalid_job(Url) ->
    {{ok, Client}, Name} = {hstreamdb:connect(Url), list_to_binary(hstreamdb_server:unique("jobs"))},
    {ok, #{dead_letter_stream := Dead}} = hstreamdb:create_queue(Client, Name),
    Queue = #{client => Client, name => Name, dead => Dead},
    append(Queue, [<<"raw">>, #{n => 1}]),
    {[_], State} = take(1, start(Queue, [{options, [{codec, #{n => integer}}]}], 1)),
    ?assertMatch([{<<"raw">>, _}], dead_letters(Queue, 1)),
    stop(Queue, State).

handle_failed([#{status := {failed, #{kind := codec}}} = Message], Context) -> [failed(Message, {failed, Context}, reject)].

invalid_handled(Url) ->
    Queue = new(Url, #{}),
    append(Queue, [<<"raw">>, #{n => 1}]),
    Producer = {hstreamdb_broadway, #{on_invalid => handle_failed, options => #{codec => #{n => integer}}}},
    {[], [{producer, [{module, {_, Options}}]}]} = hstreamdb_broadway:prepare_for_start(?MODULE, [{producer, [{module, Producer}]}]),
    {[_], State} = take(1, start(Queue, [{broadway, [{context, <<"seen">>}]} | Options], 1)),
    ?assertEqual([{<<"raw">>, <<"seen">>}], dead_letters(Queue, 1)),
    stop(Queue, State).

%% Emits three messages. A process finishes the first, begins the second and exits.
interrupted(Queue) ->
    append(Queue, [<<Letter>> || Letter <- "abc"]),
    {[A, B, _], State} = take(3, start(Queue, [{broadway, [{batchers, []}, {max_restarts, 100}]}], 10)),
    Event = fun({Edge, Message}) -> hstreamdb_pipeline:handle_event([broadway, processor, message, Edge], #{}, #{message => Message}, nil) end,
    {_, Monitor} = spawn_monitor(lists, foreach, [Event, [{start, A}, {stop, A}, {start, B}]]),
    receive
        {'DOWN', Monitor, process, _, normal} -> State
    end.

assert_unfinished(Queue, State) ->
    {Again, Last} = take(2, State),
    ?assertEqual([{<<"b">>, 2}, {<<"c">>, 1}], counts(Again)),
    stop(Queue, Last).

lost(Url) ->
    Queue = new(Url, #{order => none}),
    assert_unfinished(Queue, interrupted(Queue)).

stopped(Url) ->
    Queue = new(Url, #{order => none}),
    ok = hstreamdb_broadway:terminate(shutdown, interrupted(Queue)),
    assert_unfinished(Queue, start(Queue, [], 10)).

%% The marker is delivered later with the same ack timeout, and is not extended.
extended(Url) ->
    [Queue, #{client := Client, name := Name} = Marked] = [new(Url, #{ack_timeout_secs => 3}) || _ <- [1, 2]],
    [append(Each, [<<"slow">>]) || Each <- [Queue, Marked]],
    {Messages, State} = take(1, start(Queue, [], 5)),
    {ok, Marker} = hstreamdb:subscribe(Client, Name, #{active => 2}),
    [receive {hstreamdb_records, From, _} -> ?assertEqual(Marker, From) end || _ <- [1, 2]],
    hstreamdb_queue:assert_quiet(hstreamdb_records),
    ack(Messages),
    finish(Marked),
    stop(Queue, State).

drained(Url) ->
    Queue = new(Url, #{}),
    append(Queue, [<<"a">>, <<"b">>]),
    {Messages, Running} = take(1, start(Queue, [], 1)),
    Requested = demand(1, Running),
    Late = receive {hstreamdb_records, _, _} = Batch -> Batch end,
    {noreply, [], Draining} = hstreamdb_broadway:prepare_for_draining(Requested),
    {noreply, [], Drained} = hstreamdb_broadway:handle_info(Late, Draining),
    ack(Messages),
    ok = hstreamdb_broadway:terminate(shutdown, Drained),
    {Left, State} = take(1, start(Queue, [], 5)),
    ?assertEqual([{<<"b">>, 1}], counts(Left)),
    stop(Queue, State).

restarted(Url) ->
    #{name := Name} = Queue = new(Url, #{}),
    Db = {db, Name},
    Waiting = start(Queue, [{client, Db}], 2),
    {ok, _} = hstreamdb_test_sup:start_link([hstreamdb_connection:child_spec(#{name => Db, url => Url})]),
    append(Queue, [<<"a">>]),
    {[_] = Messages, Running} = take(1, Waiting),
    ack(Messages),
    ok = gen_server:stop(hstreamdb_names:whereis_name(Db)),
    append(Queue, [<<"b">>, <<"c">>]),
    {Later, State} = take(1, Running),
    ?assertEqual([<<"b">>], data(Later)),
    %% The messages of the earlier consumer can still be passed to the acknowledger.
    ack(Messages),
    stop(Queue, State).

refused(Url) ->
    Queue = new(Url, #{}),
    ?assertMatch({stop, {shutdown, #{kind := invalid_argument}}, _}, step(start(Queue, [{options, [{prefech_bytes, 1}]}], 1))),
    finish(Queue).

isolated(Url) ->
    Queue = new(Url, #{max_deliveries => 2}),
    append(Queue, [<<Letter>> || Letter <- "abc"]),
    {First, Running} = take(3, start(Queue, [], 100)),
    ack([Message#{status := {failed, <<"batch">>}} || Message <- First]),
    Alone = fun(_, State) ->
        {[#{batch_mode := flush, data := Data} = Message], Next} = take(1, State),
        {noreply, [], Waiting} = hstreamdb_broadway:handle_info({hstreamdb_broadway, tick}, Next),
        ack([Message#{status := maps:get(Data, #{<<"b">> => {failed, <<"bad">>}}, ok)}]),
        Waiting
    end,
    Last = lists:foldl(Alone, Running, First),
    ?assertEqual([{<<"b">>, <<"bad">>}], dead_letters(Queue, 1)),
    stop(Queue, Last).

backed_off(Url) ->
    Queue = new(Url, #{}),
    append(Queue, [<<"a">>]),
    {[First], Running} = take(1, start(Queue, [{options, [{nack_backoff_ms, 7}]}], 2)),
    ack([First#{status := {failed, x}}]),
    {[Second], State} = take(1, Running),
    ?assertEqual([7, 14], [Ms || #{acknowledger := {_, _, #{retry_ms := Ms}}} <- [First, Second]]),
    stop(Queue, State).

delayed(Url) ->
    Queue = new(Url, #{max_deliveries => 0, dead_letter_stream => undefined, order => none}),
    ?assertError({wrong_option, on_failure, _, _}, start(Queue, [{on_failure, {nack, 100000000}}], 1)),
    append(Queue, [<<Letter>> || Letter <- "abc"]),
    {[A, B, C], Running} = take(3, start(Queue, [{options, [{lease_ms, 0}]}], 100)),
    Begun = erlang:monotonic_time(millisecond),
    ack([failed(A, {failed, x}, {postpone, ?NEVER_MS}), failed(B, {failed, x}, reject)]),
    Fail = fun(Count, {Message, State}) ->
        ack([Message#{status := {failed, x}}]),
        {[Again], Next} = take(1, State),
        ?assertEqual([{<<"c">>, Count}], counts([Again])),
        {Again, Next}
    end,
    {_, Last} = lists:foldl(Fail, {C, Running}, [2, 3]),
    ?assert(erlang:monotonic_time(millisecond) - Begun >= 2500),
    stop(Queue, Last).
