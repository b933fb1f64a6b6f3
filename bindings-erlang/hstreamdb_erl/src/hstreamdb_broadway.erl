%% @doc A Broadway producer and acknowledger for a subscription.
%%
%% Use it in applications that are built on Broadway. Otherwise, prefer {@link hstreamdb_consumer}.
%%
%% ```
%% Broadway.start_link(MyPipeline,
%%   name: MyPipeline,
%%   producer: [module: {:hstreamdb_broadway, client: :db, subscription: "billing", options: [codec: Order.schema()]}],
%%   processors: [default: [concurrency: 8]]
%% )
%% '''
%%
%% A message's `data' is the payload, or the value if there is a codec. The default codec for structured records is
%% `structured'. Its `metadata' is the {@type hstreamdb:received()} record, with its `consumer' and `subscription'.
%% Successful messages are acknowledged, and the option `on_failure' applies to the others.
%% `Broadway.Message.configure_ack/2' sets it for one message.
%%
%% The messages of a key go to one processor and one batch processor, unless the subscription is shared, its `order' is
%% `none', or you set `partition_by'. If a message fails, the later ones of its key run again after it.
%%
%% A record's attempt begins when a processor passes it to the application. Records that are lost with a stage return to
%% the server, and only those that had begun use an attempt.
%%
%% A record that the codec refuses is logged and does not enter the pipeline; `on_failure' applies to it. With
%% `on_invalid => handle_failed', the producer first passes it to `handle_failed/2', with its payload as `data' and the
%% status `{failed, Error}'. A batch that cannot be decoded is logged and nacked.
%% On a job queue, it is rejected instead, and so is an invalid record unless `on_failure' is set.
%%
%% A redelivered record on its last attempt is alone in the pipeline, and has `batch_mode: :flush'.
%%
%% The producer waits while its client or subscription is missing, and subscribes again after the client has restarted.
%% When the pipeline drains, it stops the delivery, and sends the remaining acknowledgements before it exits.
%%
%% The module implements the behaviours `GenStage', `Broadway.Producer' and `Broadway.Acknowledger'. It does not declare
%% them, so that it compiles without Broadway.
-module(hstreamdb_broadway).

-include_lib("kernel/include/logger.hrl").

-export([prepare_for_start/2, init/1, handle_demand/2, handle_info/2, prepare_for_draining/1, terminate/2]).
-export([ack/3, configure/3, with_trace/2, with_own_process/2]).
-export_type([options/0, action/0]).

%% A map or a keyword list. `options' are the consumer's options, including `codec'; `auto_extend_ms' defaults to ten
%% minutes, or an hour on a job queue. `on_failure' defaults to `nack', and `on_invalid' to `log'.
%% `when_refused' and `close_ms' are those of {@link hstreamdb_consumer}.
-type options() ::
    #{
        client := hstreamdb:client(),
        subscription := hstreamdb:text(),
        options => hstreamdb:options(),
        on_failure => action(),
        on_invalid => log | handle_failed,
        when_refused => wait | stop,
        close_ms => timeout()
    }
    | [{atom(), term()}].
%% Acts like {@link hstreamdb:ack/2}, {@link hstreamdb:nack/3}, {@link hstreamdb:postpone/3} or {@link
%% hstreamdb:reject/3}. A delay is at most 24 hours. If the subscription has no back-off, `nack' uses the consumer's
%% `nack_backoff_ms'. A `postpone' or `reject' that is refused becomes a nack with a delay.
-type action() :: ack | nack | {nack, DelayMs :: non_neg_integer()} | {postpone, DelayMs :: non_neg_integer()} | reject.
%% A `%Broadway.Message{}'.
-type message() :: #{atom() => term()}.
%% `retry_ms' is the delay of a plain nack, or `undefined' for the subscription's back-off.
-type ack_data() :: #{
    id := tuple(),
    on_failure := action(),
    retry_ms := pos_integer() | undefined,
    producer := pid(),
    ticket := hstreamdb_pipeline:ticket(),
    lane => hstreamdb_lanes:lane()
}.

-define(MAX_DELAY_MS, 86400000).
%% The delay of the nack that replaces a refused action.
-define(REFUSED_DELAY_MS, 30000).
%% The longest wait of a suspect for the other messages, and of those for the suspect.
-define(MAX_ISOLATION_MS, 20000).
%% The interval at which that limit is checked, and the messages that have begun are reported.
-define(TICK_MS, 300).
%% How long the subscription's settings are used before they are read again, and how long reading them may take.
-define(SETTINGS_MS, 10000).
-define(SETTINGS_TIMEOUT_MS, 2000).
%% Attempts that are used up within this time get a warning.
-define(SHORT_OUTAGE_MS, 60000).

-record(state, {
    options :: map(),
    %% An empty `%Broadway.Message{}'.
    template :: message(),
    consumer :: hstreamdb:consumer() | undefined,
    %% The monitor of the client's process.
    client = none :: reference() | none,
    %% The number of messages that the pipeline has requested and not yet received.
    demand = 0 :: non_neg_integer(),
    isolation = hstreamdb_isolation:new() :: hstreamdb_isolation:t(),
    pipeline :: hstreamdb_pipeline:t(),
    has_warned_of_attempts = false :: boolean(),
    is_ticking = false :: boolean(),
    %% The client's handle.
    handle :: reference() | undefined,
    %% The subscription's policy and ack timeout, which are empty if unknown, and when they were read.
    settings = #{} :: map(),
    settings_ms = none :: integer() | none,
    is_draining = false :: boolean(),
    retry = hstreamdb_retry:new() :: hstreamdb_retry:t()
}).
-type result() :: {noreply, [message()], #state{}} | {stop, term(), #state{}}.

%% @private Partitions the stages, and passes the pipeline's module on. Broadway adds its options, but only to a keyword list.
-spec prepare_for_start(module(), [{atom(), term()}]) -> {[], [{atom(), term()}]}.
prepare_for_start(Module, Options) ->
    Producer = proplists:get_value(producer, Options),
    {Name, Given} = proplists:get_value(module, Producer),
    Argument = [{pipeline, Module} | maps:to_list(hstreamdb_options:to_map(Given))],
    Completed = {producer, lists:keystore(module, 1, Producer, {module, {Name, Argument}})},
    {[], hstreamdb_lanes:partitioned(lists:keystore(producer, 1, Options, Completed))}.

%% @private
-spec init(options()) -> {producer, #state{}}.
init(Given) ->
    All = hstreamdb_options:to_map(Given),
    {Module, Broadway} = {maps:get(pipeline, All, undefined), maps:get(broadway, All, [])},
    Own = hstreamdb_options:of_process(?MODULE, [client, subscription, on_failure, on_invalid], maps:without([pipeline, broadway], All)),
    OnInvalid = on_invalid(maps:get(on_invalid, Own, log), Module, proplists:get_value(context, Broadway)),
    Options = maps:merge(#{on_failure => nack}, Own#{on_invalid => OnInvalid, has_default_action => not is_map_key(on_failure, Own)}),
    _ = hstreamdb_options:required(client, Options),
    Subscription = hstreamdb_term:text(hstreamdb_options:required(subscription, Options)),
    ok = check_action(maps:get(on_failure, Options)),
    %% Otherwise `terminate/2' would not run.
    process_flag(trap_exit, true),
    logger:update_process_metadata(#{subscription => Subscription}),
    Template = hstreamdb_optional:call('Elixir.Broadway.Message', '__struct__', []),
    Pipeline = hstreamdb_pipeline:new(Module, Broadway),
    self() ! {hstreamdb_retry, open},
    {producer, #state{options = Options#{subscription := Subscription}, template = Template, pipeline = Pipeline}}.

on_invalid(log, _Module, _Context) ->
    log;
on_invalid(Given, Module, Context) ->
    (Given =:= handle_failed andalso erlang:function_exported(Module, handle_failed, 2)) orelse
        error({wrong_option, on_invalid, Given, "use log, or handle_failed if the pipeline defines handle_failed/2"}),
    {Module, Context}.

check_action(Action) when Action =:= ack; Action =:= nack; Action =:= reject -> ok;
check_action({Tag, DelayMs}) when (Tag =:= nack orelse Tag =:= postpone), is_integer(DelayMs), DelayMs >= 0, DelayMs =< ?MAX_DELAY_MS -> ok;
check_action(Other) -> error({wrong_option, on_failure, Other, "use ack, nack, {nack, Ms}, {postpone, Ms} or reject; Ms is at most 24 hours"}).

%% @private
-spec handle_demand(pos_integer(), #state{}) -> result().
handle_demand(Count, #state{demand = Demand} = State) ->
    ok = request(Count, State),
    {noreply, [], State#state{demand = Demand + Count}}.

request(Count, #state{consumer = Consumer, is_draining = false}) when Consumer =/= undefined, Count > 0 ->
    hstreamdb_consuming:set_active(Consumer, {records, Count});
request(_Count, _State) ->
    ok.

%% @private
-spec handle_info(term(), #state{}) -> result().
handle_info({hstreamdb_records, Consumer, Batch}, #state{consumer = Consumer, is_draining = false} = State) ->
    Current = warn_of_attempts(Batch, with_settings(State)),
    Messages = messages(Batch, Current),
    ok = request(maps:get(count, Batch) - length(Messages), Current),
    emit(lists:foldl(fun add/2, Current, Messages));
%% No processor will take these records, so their attempt does not count.
handle_info({hstreamdb_records, {Consumer, _}, #{handle := Batch}}, State) ->
    _ = hstreamdb_nif:return_unseen(Consumer, Batch),
    {noreply, [], State};
handle_info({'EXIT', _, Reason}, State) when Reason =/= normal ->
    {stop, Reason, State};
%% The consumer stays, because the pipeline still acknowledges records.
handle_info(_Message, #state{is_draining = true} = State) ->
    {noreply, [], State};
handle_info({?MODULE, settled, Consumer, Ids}, #state{consumer = Consumer} = State) ->
    settled(Ids, State);
handle_info({?MODULE, tick}, State) ->
    emit(report_begun(State#state{is_ticking = false}));
handle_info({hstreamdb_retry, open}, #state{consumer = undefined} = State) ->
    subscribe(State);
handle_info({hstreamdb_closed, Consumer, normal}, #state{consumer = Consumer} = State) ->
    subscribe(leave(State));
handle_info({hstreamdb_closed, Consumer, Error}, #state{consumer = Consumer, options = Options} = State) ->
    retry(hstreamdb_retry:failed(Error, maps:get(when_refused, Options, wait), State#state.retry), leave(State));
handle_info({'DOWN', Monitor, process, _, _}, #state{client = Monitor} = State) ->
    ?LOG_WARNING("the client of subscription ~ts has ended; waiting for the next one", [subscription(State)], #{domain => [hstreamdb]}),
    subscribe((leave(State))#state{retry = hstreamdb_retry:new()});
handle_info(Message, State) ->
    {Lost, Pipeline} = hstreamdb_pipeline:handle_info(Message, State#state.pipeline),
    Outcomes = maps:groups_from_list(fun(Each) -> outcome_of_lost(Each, State) end, fun({#{id := Id}, _}) -> Id end, Lost),
    maps:foreach(fun(Outcome, Ids) -> settle(State#state.consumer, Outcome, Ids) end, Outcomes),
    settled(lists:append(maps:values(Outcomes)), State#state{pipeline = Pipeline}).

settled(Ids, #state{isolation = Isolation, pipeline = Pipeline} = State) ->
    emit(State#state{isolation = hstreamdb_isolation:settled(Ids, Isolation), pipeline = hstreamdb_pipeline:settled(Ids, Pipeline)}).

outcome_of_lost({_Data, queued}, _State) ->
    return;
outcome_of_lost({_Data, finished}, _State) ->
    ack;
outcome_of_lost({#{retry_ms := RetryMs}, {begun, Reason}}, #state{pipeline = Pipeline, settings = Settings}) ->
    LeastMs = min(hstreamdb_pipeline:restart_ms(Pipeline), ?MAX_DELAY_MS),
    DelayMs =
        case Settings of
            #{backoff_base_ms := BaseMs} when BaseMs >= LeastMs -> undefined;
            #{} when RetryMs =:= undefined -> LeastMs;
            #{} -> max(RetryMs, LeastMs)
        end,
    {nack, DelayMs, <<"a stage of the pipeline exited", (exit_detail(Reason))/binary>>}.

%% The stage exited before it was monitored.
exit_detail(noproc) -> <<>>;
exit_detail(Reason) -> <<": ", (hstreamdb_term:reason(hstreamdb_secret:outline(Reason)))/binary>>.

%% Warns once if a short outage would use up the attempts of a record.
warn_of_attempts(
    #{redelivered := true},
    #state{has_warned_of_attempts = false, options = #{on_failure := nack}, settings = #{max_deliveries := Limit, backoff_base_ms := 0}} = State
) when Limit > 1 ->
    Delays = [retry_ms(Count, State) || Count <- lists:seq(1, min(Limit - 1, 16))],
    TotalMs = lists:sum([DelayMs || DelayMs <- Delays, DelayMs =/= undefined]),
    IsShort = TotalMs < ?SHORT_OUTAGE_MS,
    Text = "subscription ~ts: an outage of ~b ms uses up all ~b attempts of a record; set backoff_base_ms on the subscription",
    _ = IsShort andalso ?LOG_WARNING(Text, [subscription(State), TotalMs, Limit], #{domain => [hstreamdb]}),
    State#state{has_warned_of_attempts = IsShort};
warn_of_attempts(_Batch, State) ->
    State.

add(#{metadata := #{id := Id, delivery_count := Count}} = Message, #state{settings = Settings, isolation = Isolation} = State) ->
    %% If the limit is unknown, any redelivery may be the last.
    Limit = maps:get(max_deliveries, Settings, 2),
    case is_integer(Count) andalso Count > 1 andalso Limit > 0 andalso Count >= Limit of
        true -> State#state{isolation = hstreamdb_isolation:add(Id, true, Message#{batch_mode => flush}, Isolation)};
        false -> State#state{isolation = hstreamdb_isolation:add(Id, false, Message, Isolation)}
    end.

emit(#state{settings = Settings, demand = Demand, is_ticking = WasTicking} = State) ->
    LimitMs = min(1000 * maps:get(ack_timeout_secs, Settings, ?MAX_ISOLATION_MS), ?MAX_ISOLATION_MS),
    {Taken, Isolation} = hstreamdb_isolation:take(LimitMs, State#state.isolation),
    IsOrdered = Taken =/= [] andalso hstreamdb_nif:needs_key_lanes(element(1, State#state.consumer)),
    Enter = fun(Message, Before) -> hstreamdb_pipeline:enter(Message, IsOrdered, Before) end,
    {Messages, Pipeline} = lists:mapfoldl(Enter, State#state.pipeline, Taken),
    Starts = not WasTicking andalso (not hstreamdb_pipeline:is_empty(Pipeline) orelse hstreamdb_isolation:waiting(Isolation) =/= []),
    _ = Starts andalso erlang:send_after(?TICK_MS, self(), {?MODULE, tick}),
    {noreply, Messages, State#state{
        isolation = Isolation,
        pipeline = Pipeline,
        demand = Demand - length(Messages),
        is_ticking = WasTicking orelse Starts
    }}.

report_begun(#state{consumer = Consumer} = State) ->
    {Ids, Pipeline} = hstreamdb_pipeline:take_begun(State#state.pipeline),
    _ = [hstreamdb_nif:begin_record(element(1, Consumer), Id) || Id <- Ids],
    State#state{pipeline = Pipeline}.

%% The waiting records have not entered the pipeline, so their attempt does not count.
return_waiting(#state{consumer = Consumer, isolation = Isolation} = State) ->
    ok = settle(Consumer, return, hstreamdb_isolation:waiting(Isolation)),
    State#state{isolation = hstreamdb_isolation:new()}.

with_settings(#state{settings_ms = ReadMs, handle = Client} = State) ->
    Now = erlang:monotonic_time(millisecond),
    Options = #{total_timeout_ms => ?SETTINGS_TIMEOUT_MS},
    case (ReadMs =:= none orelse Now - ReadMs > ?SETTINGS_MS) andalso hstreamdb:get_subscription(Client, subscription(State), Options) of
        false -> State;
        {ok, #{policy := #{} = Policy, ack_timeout_secs := Secs}} -> State#state{settings = Policy#{ack_timeout_secs => Secs}, settings_ms = Now};
        _ -> State#state{settings_ms = Now}
    end.

subscribe(#state{options = #{client := Client} = Options} = State) ->
    Open = fun(Handle) -> hstreamdb_consuming:subscribe(Handle, subscription(State), consumer_options(Options), queued) end,
    case hstreamdb_retry:open(Client, Open, maps:get(when_refused, Options, wait), State#state.retry) of
        {ok, Consumer, {Handle, Monitor}} ->
            Subscribed = State#state{consumer = Consumer, client = Monitor, handle = Handle, settings_ms = none},
            WaitMs = hstreamdb_pipeline:batch_wait_ms(State#state.pipeline),
            _ = WaitMs > 0 andalso hstreamdb_nif:warn_of_batch_wait(element(1, Consumer), WaitMs),
            ok = request(State#state.demand, Subscribed),
            {noreply, [], Subscribed};
        Failed ->
            retry(Failed, State)
    end.

retry({again, Retry, _Error}, State) -> {noreply, [], State#state{retry = Retry}};
retry({stop, Error}, State) -> {stop, {shutdown, Error}, State}.

consumer_options(Options) ->
    case hstreamdb_core:split_options([active], maps:get(options, Options, #{})) of
        {[undefined], Rest} -> Rest;
        %% The pipeline's demand decides.
        _ -> error({wrong_option, active})
    end.

subscription(#state{options = #{subscription := Subscription}}) -> Subscription.

messages(#{records := {error, #{message := Reason}}} = Batch, State) ->
    ?LOG_ERROR("skipping a batch of subscription ~ts: ~ts", [subscription(State), Reason], #{domain => [hstreamdb]}),
    #{consumer := Consumer, handle := Handle} = Batch,
    IsRejected = is_job_queue(State) andalso hstreamdb_consuming:reject(Consumer, Handle, Reason) =:= ok,
    _ = IsRejected orelse hstreamdb_consuming:nack(Consumer, Handle, nil, Reason),
    [];
messages(#{records := Records}, State) ->
    lists:filtermap(fun(Record) -> message(Record, State) end, Records).

message(#{codec := Codec, id := Id} = Record, #state{consumer = Consumer} = State) ->
    case hstreamdb_codec:decode(Codec, Record) of
        {ok, Value} ->
            {true, message(Value, Record, State)};
        {error, #{message := Reason} = Error} ->
            Arguments = [hstreamdb_term:id_to_binary(Id), subscription(State), Reason],
            ?LOG_WARNING("record ~ts of subscription ~ts is invalid: ~ts", Arguments, #{domain => [hstreamdb]}),
            _ = hstreamdb_nif:begin_record(element(1, Consumer), Id),
            Invalid = (message(maps:get(payload, Record), Record, with_invalid_action(State)))#{status := {failed, Error}},
            ok = ack(Consumer, [], handle_failed(Invalid, State)),
            false
    end;
message(#{kind := hrecord} = Record, State) ->
    message(Record#{codec => structured}, State);
message(#{payload := Payload} = Record, State) ->
    {true, message(Payload, Record, State)}.

message(Data, #{delivery_count := Count} = Record, #state{consumer = Consumer} = State) ->
    Metadata = Record#{
        consumer => Consumer, subscription => subscription(State), delivery_count := hstreamdb_elixir:from_native(Count)
    },
    (State#state.template)#{data := Data, metadata := Metadata, acknowledger := {?MODULE, Consumer, ack_data(Record, State)}}.

with_invalid_action(#state{options = #{has_default_action := IsDefault} = Options} = State) ->
    case IsDefault andalso is_job_queue(State) of
        true -> State#state{options = Options#{on_failure := reject}};
        false -> State
    end.

is_job_queue(#state{consumer = {Consumer, _}}) -> hstreamdb_nif:is_job_queue(Consumer).

%% Returns the message unless the callback has acknowledged it. A processor would pass it to `handle_message/3' first.
handle_failed(Message, #state{options = #{on_invalid := log}}) ->
    [Message];
handle_failed(Message, #state{options = #{on_invalid := {Module, Context}}}) ->
    try
        [#{acknowledger := {Acknowledger, _, _}} = Handled] = Module:handle_failed([Message], Context),
        [Handled || Acknowledger =:= ?MODULE]
    catch
        Class:Reason:Stack ->
            Text = hstreamdb_exception:format(Class, Reason, hstreamdb_secret:without_arguments(Stack)),
            ?LOG_ERROR("~tp:handle_failed/2 failed on an invalid record~n~ts", [Module, Text], #{domain => [hstreamdb]}),
            [Message]
    end.

ack_data(#{id := Id, delivery_count := Count}, #state{options = #{on_failure := Action}, pipeline = Pipeline} = State) ->
    Ticket = hstreamdb_pipeline:ticket(Pipeline),
    #{id => Id, on_failure => Action, retry_ms => retry_ms(Count, State), producer => self(), ticket => Ticket}.

retry_ms(_Count, #state{settings = #{backoff_base_ms := BaseMs}}) when BaseMs > 0 ->
    undefined;
retry_ms(Count, State) when not is_integer(Count) ->
    retry_ms(1, State);
retry_ms(Count, #state{consumer = {Consumer, _}}) ->
    case hstreamdb_nif:nack_delay_ms(Consumer, Count) of
        nil -> undefined;
        DelayMs -> DelayMs
    end.

%% @private
-spec prepare_for_draining(#state{}) -> result().
prepare_for_draining(#state{consumer = undefined} = State) ->
    {noreply, [], State#state{is_draining = true}};
prepare_for_draining(#state{consumer = {Consumer, _}} = State) ->
    _ = hstreamdb_nif:stop_delivery(Consumer),
    {noreply, [], return_waiting(State#state{is_draining = true})}.

%% @private
-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, State) ->
    _ = leave(State),
    ok.

leave(#state{consumer = undefined} = State) ->
    State;
leave(#state{consumer = {Handle, _} = Consumer, client = Monitor, options = #{close_ms := CloseMs}} = State) ->
    _ = is_reference(Monitor) andalso erlang:demonitor(Monitor, [flush]),
    _ = hstreamdb_nif:stop_delivery(Handle),
    #state{pipeline = Pipeline} = report_begun(State),
    ok = settle(Consumer, ack, hstreamdb_pipeline:finished(Pipeline)),
    Left = return_waiting(State#state{pipeline = hstreamdb_pipeline:clear(Pipeline)}),
    case hstreamdb_consuming:unsubscribe(Consumer, CloseMs) of
        {ok, #{unsent_acks := Count}} when Count > 0 ->
            Text = "the server has not confirmed ~b acknowledgements of subscription ~ts, and may redeliver their records",
            ?LOG_WARNING(Text, [Count, subscription(State)], #{domain => [hstreamdb]});
        _ ->
            ok
    end,
    Left#state{consumer = undefined, client = none}.

%% @doc Calls `Function' in the trace context of a message, as `handle_record/2' runs in that of its record.
-spec with_trace(message(), fun(() -> Result)) -> Result.
with_trace(#{metadata := #{attributes := _} = Record}, Function) -> hstreamdb_trace_context:with_parent(Record, Function);
with_trace(_Message, Function) -> Function().

%% @doc Calls `Function' in a new process, as the option `own_process' of {@link hstreamdb_consumer} does, and returns its
%% result. Broadway's stages trap exits, so a message would otherwise succeed although its task has crashed. Here, an
%% exception or the crash of a linked process is raised in the caller. For one message, it includes {@link with_trace/2}.
-spec with_own_process(message() | [message()], fun(() -> Result)) -> Result.
with_own_process(Message, Function) ->
    hstreamdb_own_process:result(hstreamdb_own_process:run(fun() -> with_trace(Message, Function) end)).

%% @private Runs in the pipeline's processes.
-spec ack(hstreamdb:consumer(), Successful :: [message()], Failed :: [message()]) -> ok.
ack(Consumer, Successful, Failed) ->
    Id = fun(#{acknowledger := {_, _, #{id := Each}}}) -> Each end,
    Producer = fun(#{acknowledger := {_, _, #{producer := Each}}}) -> Each end,
    Outcome = fun(#{acknowledger := {_, _, Data}, status := Status}) -> outcome(Data, Status) end,
    ok = settle(Consumer, ack, lists:map(Id, Successful)),
    maps:foreach(fun(Each, Ids) -> settle(Consumer, Each, Ids) end, maps:groups_from_list(Outcome, Id, Failed)),
    Notify = fun(Each, Ids) -> Each ! {?MODULE, settled, Consumer, Ids} end,
    maps:foreach(Notify, maps:groups_from_list(Producer, Id, Successful ++ Failed)).

%% @private
-spec configure(hstreamdb:consumer(), ack_data(), [{on_failure, action()}]) -> {ok, ack_data()}.
configure(_Consumer, Data, Given) ->
    Options = hstreamdb_options:to_map(Given),
    _ = [error({unknown_option, Name, "the only option is on_failure"}) || Name <- maps:keys(Options), Name =/= on_failure],
    #{on_failure := Action} = Configured = maps:merge(Data, Options),
    ok = check_action(Action),
    {ok, Configured}.

%% The delay of `reject', and the second one of `postpone', apply if the action is refused.
outcome(#{on_failure := ack}, _Status) -> ack;
outcome(#{on_failure := nack, retry_ms := RetryMs}, Status) -> {nack, RetryMs, reason(Status)};
outcome(#{on_failure := {nack, DelayMs}}, Status) -> {nack, DelayMs, reason(Status)};
outcome(#{on_failure := {postpone, DelayMs}}, Status) -> {{postpone, DelayMs}, max(DelayMs, ?REFUSED_DELAY_MS), reason(Status)};
outcome(#{on_failure := reject}, Status) -> {reject, ?REFUSED_DELAY_MS, reason(Status)}.

reason({failed, Reason}) -> hstreamdb_term:reason(Reason);
reason({Class, Reason, _Stack}) -> hstreamdb_term:reason(hstreamdb_exception:summary(Class, Reason));
reason(Status) -> hstreamdb_term:reason(Status).

settle(_Consumer, _Outcome, []) ->
    ok;
settle(Consumer, Outcome, Ids) ->
    case {apply_outcome(Consumer, Outcome, Ids), Outcome} of
        {ok, _} ->
            ok;
        %% The server has given the records to the next consumer.
        {{error, #{kind := closed}}, _} ->
            ok;
        {{error, #{message := Message}}, {Action, DelayMs, Reason}} when Action =/= nack ->
            ?LOG_WARNING("~ts; ~b records are nacked for ~b ms", [Message, length(Ids), DelayMs], #{domain => [hstreamdb]}),
            settle(Consumer, {nack, DelayMs, Reason}, Ids);
        {{error, #{message := Message}}, _} ->
            ?LOG_WARNING("~ts; the server redelivers ~b records after their deadline", [Message, length(Ids)], #{domain => [hstreamdb]})
    end.

apply_outcome({Consumer, _}, return, Ids) -> hstreamdb_nif:return_unseen(Consumer, Ids);
apply_outcome(Consumer, ack, Ids) -> hstreamdb_consuming:ack(Consumer, Ids);
apply_outcome(Consumer, {nack, DelayMs, Reason}, Ids) -> hstreamdb_consuming:nack(Consumer, Ids, DelayMs, Reason);
apply_outcome(Consumer, {{postpone, DelayMs}, _, _}, Ids) -> hstreamdb_consuming:postpone(Consumer, Ids, DelayMs);
apply_outcome(Consumer, {reject, _, Reason}, Ids) -> hstreamdb_consuming:reject(Consumer, Ids, Reason).
