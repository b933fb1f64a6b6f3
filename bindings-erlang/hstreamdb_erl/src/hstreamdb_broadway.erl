%% @doc A Broadway producer and acknowledger for a subscription.
%%
%% ```
%% Broadway.start_link(MyPipeline,
%%   name: MyPipeline,
%%   producer: [module: {:hstreamdb_broadway, client: :db, subscription: "billing", options: [codec: Order.schema()]}],
%%   processors: [default: [concurrency: 8]]
%% )
%% '''
%%
%% A message's `data' is the payload, or the value if there is a codec. Its `metadata' is the {@type
%% hstreamdb:received()} record, with its `consumer' and `subscription'. Successful messages are acknowledged, and the
%% option `on_failure' applies to the others. `Broadway.Message.configure_ack/2' sets it for one message.
%%
%% A record that the codec refuses is logged and does not enter the pipeline; `on_failure' applies to it. A batch that
%% cannot be decoded is logged and acknowledged.
%%
%% The producer waits while its client or subscription is missing, and subscribes again after the client has restarted.
%% When the pipeline drains, it stops the delivery, and sends the remaining acknowledgements before it exits.
%%
%% The module implements the behaviours `GenStage', `Broadway.Producer' and `Broadway.Acknowledger'. It does not declare
%% them, so that it compiles without Broadway.
-module(hstreamdb_broadway).

-include_lib("kernel/include/logger.hrl").

-export([init/1, handle_demand/2, handle_info/2, prepare_for_draining/1, terminate/2]).
-export([ack/3, configure/3]).
-export_type([options/0, action/0]).

%% A map or a keyword list. `options' are the consumer's options, including `codec'; `auto_extend_ms' defaults to ten
%% minutes. `on_failure' defaults to `nack'. `when_refused' and `close_ms' are those of {@link hstreamdb_consumer}.
-type options() ::
    #{
        client := hstreamdb:client(),
        subscription := hstreamdb:text(),
        options => hstreamdb:options(),
        on_failure => action(),
        when_refused => wait | stop,
        close_ms => non_neg_integer()
    }
    | [{atom(), term()}].
%% Acts like {@link hstreamdb:ack/2}, {@link hstreamdb:nack/3}, {@link hstreamdb:postpone/3} or {@link
%% hstreamdb:reject/3}. If the subscription refuses an action, the records are nacked instead.
-type action() :: ack | nack | {nack, DelayMs :: non_neg_integer()} | {postpone, DelayMs :: non_neg_integer()} | reject.
%% A `%Broadway.Message{}'.
-type message() :: #{atom() => term()}.
-type ack_data() :: #{id := tuple(), on_failure := action()}.

-define(CLOSE_MS, 30000).
%% A message that is lost with a killed processor returns after this time.
-define(AUTO_EXTEND_MS, 600000).

-record(state, {
    options :: map(),
    %% An empty `%Broadway.Message{}'.
    template :: message(),
    consumer :: hstreamdb:consumer() | undefined,
    %% The monitor of the client's process.
    client = none :: reference() | none,
    %% The number of messages that the pipeline has requested and not yet received.
    demand = 0 :: non_neg_integer(),
    is_draining = false :: boolean(),
    retry = hstreamdb_retry:new() :: hstreamdb_retry:t()
}).
-type result() :: {noreply, [message()], #state{}} | {stop, term(), #state{}}.

%% @private
-spec init(options()) -> {producer, #state{}}.
init(Given) ->
    %% Broadway adds its own options to a keyword list.
    Own = maps:remove(broadway, hstreamdb_options:to_map(Given)),
    Options = maps:merge(#{on_failure => nack}, hstreamdb_options:of_process(?MODULE, [client, subscription, on_failure], Own)),
    _ = hstreamdb_options:required(client, Options),
    Subscription = hstreamdb_term:text(hstreamdb_options:required(subscription, Options)),
    ok = check_action(maps:get(on_failure, Options)),
    %% Otherwise `terminate/2' would not run.
    process_flag(trap_exit, true),
    logger:update_process_metadata(#{subscription => Subscription}),
    Template = hstreamdb_optional:call('Elixir.Broadway.Message', '__struct__', []),
    self() ! {hstreamdb_retry, open},
    {producer, #state{options = Options#{subscription := Subscription}, template = Template}}.

check_action(Action) when Action =:= ack; Action =:= nack; Action =:= reject -> ok;
check_action({Tag, DelayMs}) when (Tag =:= nack orelse Tag =:= postpone), is_integer(DelayMs), DelayMs >= 0 -> ok;
check_action(Other) -> error({wrong_option, on_failure, Other, "use ack, nack, {nack, Ms}, {postpone, Ms} or reject"}).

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
    Messages = messages(Batch, State),
    Count = length(Messages),
    ok = request(maps:get(count, Batch) - Count, State),
    {noreply, Messages, State#state{demand = State#state.demand - Count}};
%% No processor will take these records, so their attempt does not count.
handle_info({hstreamdb_records, {Consumer, _}, #{handle := Batch}}, State) ->
    _ = hstreamdb_nif:return_unseen(Consumer, Batch),
    {noreply, [], State};
handle_info({'EXIT', _, Reason}, State) when Reason =/= normal ->
    {stop, Reason, State};
%% The consumer stays, because the pipeline still acknowledges records.
handle_info(_Message, #state{is_draining = true} = State) ->
    {noreply, [], State};
handle_info({hstreamdb_retry, open}, #state{consumer = undefined} = State) ->
    subscribe(State);
handle_info({hstreamdb_closed, Consumer, normal}, #state{consumer = Consumer} = State) ->
    subscribe(leave(State));
handle_info({hstreamdb_closed, Consumer, Error}, #state{consumer = Consumer, options = Options} = State) ->
    retry(hstreamdb_retry:failed(Error, maps:get(when_refused, Options, wait), State#state.retry), leave(State));
handle_info({'DOWN', Monitor, process, _, _}, #state{client = Monitor} = State) ->
    ?LOG_WARNING("the client of subscription ~ts has ended; waiting for the next one", [subscription(State)], #{domain => [hstreamdb]}),
    subscribe((leave(State))#state{retry = hstreamdb_retry:new()});
handle_info(_Message, State) ->
    {noreply, [], State}.

subscribe(#state{options = #{client := Client} = Options} = State) ->
    Open = fun(Handle) -> hstreamdb_consuming:subscribe(Handle, subscription(State), consumer_options(Options)) end,
    case hstreamdb_retry:open(Client, Open, maps:get(when_refused, Options, wait), State#state.retry) of
        {ok, Consumer, {_Handle, Monitor}} ->
            Subscribed = State#state{consumer = Consumer, client = Monitor},
            ok = request(State#state.demand, Subscribed),
            {noreply, [], Subscribed};
        Failed ->
            retry(Failed, State)
    end.

retry({again, Retry, _Error}, State) -> {noreply, [], State#state{retry = Retry}};
retry({stop, Error}, State) -> {stop, {shutdown, Error}, State}.

consumer_options(Options) ->
    case hstreamdb_core:split_options([active, auto_extend_ms], maps:get(options, Options, #{})) of
        {[undefined, undefined], Rest} -> Rest#{auto_extend_ms => ?AUTO_EXTEND_MS};
        {[undefined, ExtendMs], Rest} -> Rest#{auto_extend_ms => ExtendMs};
        %% The pipeline's demand decides.
        _ -> error({wrong_option, active})
    end.

subscription(#state{options = #{subscription := Subscription}}) -> Subscription.

messages(#{records := {error, #{message := Reason}}} = Batch, State) ->
    ?LOG_ERROR("skipping a batch of subscription ~ts: ~ts", [subscription(State), Reason], #{domain => [hstreamdb]}),
    _ = hstreamdb_consuming:ack_batch(Batch),
    [];
messages(#{records := Records}, State) ->
    lists:filtermap(fun(Record) -> message(Record, State) end, Records).

message(#{codec := Codec, id := Id} = Record, #state{consumer = Consumer, options = #{on_failure := Action}} = State) ->
    case hstreamdb_codec:decode(Codec, Record) of
        {ok, Value} ->
            {true, message(Value, Record, State)};
        {error, #{message := Reason}} ->
            Arguments = [hstreamdb_term:id_to_binary(Id), subscription(State), Reason],
            ?LOG_WARNING("record ~ts of subscription ~ts is invalid: ~ts", Arguments, #{domain => [hstreamdb]}),
            ok = settle(Consumer, with_reason(Action, {failed, Reason}), [Id]),
            false
    end;
message(#{payload := Payload} = Record, State) ->
    {true, message(Payload, Record, State)}.

message(Data, #{id := Id, delivery_count := Count} = Record, #state{consumer = Consumer, options = Options} = State) ->
    Metadata = Record#{
        consumer => Consumer, subscription => subscription(State), delivery_count := hstreamdb_elixir:from_native(Count)
    },
    Acknowledger = {?MODULE, Consumer, #{id => Id, on_failure => maps:get(on_failure, Options)}},
    (State#state.template)#{data := Data, metadata := Metadata, acknowledger := Acknowledger}.

%% @private
-spec prepare_for_draining(#state{}) -> result().
prepare_for_draining(#state{consumer = undefined} = State) ->
    {noreply, [], State#state{is_draining = true}};
prepare_for_draining(#state{consumer = {Consumer, _}} = State) ->
    _ = hstreamdb_nif:stop_delivery(Consumer),
    {noreply, [], State#state{is_draining = true}}.

%% @private
-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, State) ->
    _ = leave(State),
    ok.

leave(#state{consumer = undefined} = State) ->
    State;
leave(#state{consumer = Consumer, client = Monitor, options = Options} = State) ->
    _ = is_reference(Monitor) andalso erlang:demonitor(Monitor, [flush]),
    _ = hstreamdb_consuming:unsubscribe(Consumer, maps:get(close_ms, Options, ?CLOSE_MS)),
    State#state{consumer = undefined, client = none}.

%% @private Runs in the pipeline's processes.
-spec ack(hstreamdb:consumer(), Successful :: [message()], Failed :: [message()]) -> ok.
ack(Consumer, Successful, Failed) ->
    Id = fun(#{acknowledger := {_, _, #{id := Each}}}) -> Each end,
    Action = fun(#{acknowledger := {_, _, #{on_failure := Each}}, status := Status}) -> with_reason(Each, Status) end,
    ok = settle(Consumer, ack, lists:map(Id, Successful)),
    maps:foreach(fun(Each, Ids) -> settle(Consumer, Each, Ids) end, maps:groups_from_list(Action, Id, Failed)).

%% @private
-spec configure(hstreamdb:consumer(), ack_data(), [{on_failure, action()}]) -> {ok, ack_data()}.
configure(_Consumer, Data, Given) ->
    Options = hstreamdb_options:to_map(Given),
    _ = [error({unknown_option, Name, "the only option is on_failure"}) || Name <- maps:keys(Options), Name =/= on_failure],
    #{on_failure := Action} = Configured = maps:merge(Data, Options),
    ok = check_action(Action),
    {ok, Configured}.

with_reason(reject, {failed, Reason}) -> {reject, Reason};
with_reason(reject, {Class, Reason, _Stack}) -> {reject, hstreamdb_exception:summary(Class, Reason)};
with_reason(reject, Status) -> {reject, Status};
with_reason(Action, _Status) -> Action.

settle(_Consumer, _Action, []) ->
    ok;
settle(Consumer, Action, Ids) ->
    case apply_action(Consumer, Action, Ids) of
        ok ->
            ok;
        %% The server has given the records to the next consumer.
        {error, #{kind := closed}} ->
            ok;
        {error, #{message := Reason}} ->
            ?LOG_WARNING("~ts; the server redelivers ~b records", [Reason, length(Ids)], #{domain => [hstreamdb]}),
            _ = apply_action(Consumer, nack, Ids),
            ok
    end.

apply_action(Consumer, ack, Ids) -> hstreamdb_consuming:ack(Consumer, Ids);
apply_action(Consumer, nack, Ids) -> hstreamdb_consuming:nack(Consumer, Ids, undefined);
apply_action(Consumer, {nack, DelayMs}, Ids) -> hstreamdb_consuming:nack(Consumer, Ids, DelayMs);
apply_action(Consumer, {postpone, DelayMs}, Ids) -> hstreamdb_consuming:postpone(Consumer, Ids, DelayMs);
apply_action(Consumer, {reject, Reason}, Ids) -> hstreamdb_consuming:reject(Consumer, Ids, Reason).
