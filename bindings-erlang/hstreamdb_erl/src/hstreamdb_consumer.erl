%% @doc A behaviour for processes that handle the records of a subscription. Implement it and add it to a supervisor:
%%
%% ```
%% -module(billing).
%% -behaviour(hstreamdb_consumer).
%% -export([init/1, handle_record/2]).
%%
%% init(Rates) -> {ok, Rates}.
%%
%% handle_record(#{payload := Payload}, Rates) ->
%%     bill(Payload, Rates),
%%     {ok, Rates}.
%% '''
%%
%% ```
%% hstreamdb_consumer:child_spec(#{client => db, subscription => "billing", module => billing, argument => Rates})
%% '''
%%
%% A module exports `handle_record/2' for single records, or `handle_records/2' for whole batches, which is faster. Both
%% return a {@type result()}. Delivery is at least once. A process makes one call at a time. Start several processes to
%% share a subscription.
%%
%% An exception in `handle_record/2' is logged with its stack trace, and then treated like `{error, Reason, State}'. An
%% exception in `handle_records/2' crashes the process. After a crash or `{stop, Reason, State}', the records of that
%% call stay unacknowledged and the server redelivers them immediately; upstream servers wait for the ack timeout. Only
%% those records count as a delivery attempt.
%%
%% While the client is not connected or the subscription does not exist, the process logs the reason and waits. It keeps
%% its state in the meantime, and also across restarts of the client's process.
%%
%% Crash reports and `sys:get_status/1' omit the state and show only the ids of records. `sys:get_state/1' returns the
%% state. {@link child_spec/1} hides the options, because supervisors print child specifications.
-module(hstreamdb_consumer).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([child_spec/1, start_link/1]).
-export([is_handling/1]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2, format_status/1]).
-export_type([options/0, result/1]).

%% `options' are the consumer's options, including `codec'. `handler' has the handler options, with these defaults:
%% `retries' (0), `retry_base_ms' (100), `retry_max_ms' (5000), `on_error' (`skip'; or `acknowledge', `nack', `reject'
%% or `stop'), `on_unreadable' (`acknowledge'), `max_ack_extension_ms' (3600000) and `stop_timeout_ms' (30000).
%% `name' registers the process with {@link
%% hstreamdb_names}. With `when_refused => stop' (default `wait'), the process exits with `{shutdown, Error}' after a
%% non-retryable error, such as a deleted subscription.
-type options() :: #{
    client := hstreamdb:client(),
    subscription := hstreamdb:text(),
    module := module(),
    argument => term(),
    name => hstreamdb_names:name(),
    options => hstreamdb:options(),
    handler => hstreamdb:options(),
    when_refused => wait | stop,
    close_ms => non_neg_integer()
}.

%% `ok' acknowledges the records. `nack' and `reject' act like {@link hstreamdb:nack/3} and {@link hstreamdb:reject/3}.
%% After `error', the handler is called again up to `retries' times, and then `on_error' applies. Neither
%% happens while the consumer is stopping: the records return to the server, and the attempt does not count.
-type result(State) ::
    {ok, State}
    | {nack, State}
    | {nack, DelayMs :: non_neg_integer(), State}
    | {reject, Reason :: term(), State}
    | {error, Reason :: term(), State}
    | {stop, Reason :: term(), State}.

-callback init(Argument :: term()) -> {ok, State :: term()} | {stop, Reason :: term()}.
%% With a codec, the record has its `value'. An invalid record does not reach the handler; `on_error' applies to it.
-callback handle_record(hstreamdb:received(), State) -> result(State) when State :: term().
%% If a module exports both handlers, only this one is called.
-callback handle_records(hstreamdb:batch(), State) -> result(State) when State :: term().
%% Receives consumer events, such as `reconnecting' and `redelivered'.
-callback handle_event(hstreamdb:event(), State) -> {ok, State} when State :: term().
-callback terminate(Reason :: term(), State :: term()) -> term().
-optional_callbacks([handle_record/2, handle_records/2, handle_event/2, terminate/2]).

-define(CLOSE_MS, 30000).

-record(state, {
    options :: options(),
    module :: module(),
    user :: term(),
    consumer :: hstreamdb:consumer() | undefined,
    handler :: hstreamdb_handler:t() | undefined,
    %% Whether the next consumer starts paused.
    paused = false :: boolean(),
    %% The client's handle, and the monitor of its process if it has a name.
    client = {none, none} :: {reference() | none, reference() | none},
    retry = hstreamdb_retry:new() :: hstreamdb_retry:t()
}).

-spec child_spec(options()) -> supervisor:child_spec().
child_spec(#{subscription := Subscription} = Options) ->
    hstreamdb_handle_owner:child_spec(?MODULE, maps:get(name, Options, Subscription), Options).

-spec start_link(options() | hstreamdb_secret:hidden()) -> gen_server:start_ret().
start_link(Given) ->
    case hstreamdb_secret:show(Given) of
        #{name := Name} = Options -> gen_server:start_link({via, hstreamdb_names, Name}, ?MODULE, Options, []);
        Options -> gen_server:start_link(?MODULE, Options, [])
    end.

%% @private Whether the calling process is running a handler of this client or consumer, and so must not wait for it.
-spec is_handling(hstreamdb:client() | hstreamdb:consumer()) -> boolean().
is_handling(Handle) -> hstreamdb_core:is_handling(Handle).

%% @private
-spec init(options()) -> {ok, #state{}, {continue, subscribe}} | {stop, term()}.
init(#{module := Module, subscription := Subscription} = Options) ->
    process_flag(trap_exit, true),
    logger:set_process_metadata(#{domain => [hstreamdb], subscription => Subscription, handler => Module}),
    case hstreamdb_secret:run(fun() -> Module:init(maps:get(argument, Options, undefined)) end) of
        {ok, User} ->
            State = #state{options = maps:remove(argument, Options), module = Module, user = User},
            case hstreamdb_handler:unit(Module) of
                none -> {stop, {undef, [{Module, handle_record, 2, []}]}};
                _ -> {ok, State, {continue, subscribe}}
            end;
        {stop, Reason} ->
            {stop, Reason}
    end.

%% @private
-spec handle_continue(subscribe, #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_continue(subscribe, State) -> subscribe(State).

subscribe(#state{options = #{client := Client, subscription := Subscription} = Options, module = Module} = State) ->
    case hstreamdb_names:holder(Client) of
        undefined ->
            {error, Error} = hstreamdb_retry:no_client(Client),
            failed(Error, State);
        {Handle, Process} ->
            {Consuming, Handling} = {maps:get(options, Options, #{}), maps:get(handler, Options, #{})},
            Unit = hstreamdb_handler:unit(Module),
            Run = fun() -> hstreamdb_consuming:run(Handle, Subscription, Consuming, Handling, Unit) end,
            case hstreamdb_retry:attempt(Run) of
                {ok, Consumer} ->
                    ok = hstreamdb_consuming:set_paused(Consumer, State#state.paused),
                    {noreply, State#state{
                        consumer = Consumer,
                        handler = hstreamdb_handler:new(Module, Handle, Subscription, Consuming),
                        client = {Handle, hstreamdb_names:watch(Process)}
                    }};
                {error, Error} ->
                    failed(Error, State)
            end
    end.

failed(Error, #state{options = Options, retry = Retry} = State) ->
    case hstreamdb_retry:failed(Error, maps:get(when_refused, Options, wait), Retry) of
        {again, Next} -> {noreply, State#state{retry = Next}};
        stop -> {stop, {shutdown, Error}, State}
    end.

%% Resets the state for a new subscribe attempt.
detached(#state{client = {_, Monitor}} = State) ->
    _ = is_reference(Monitor) andalso erlang:demonitor(Monitor, [flush]),
    State#state{consumer = undefined, paused = is_paused(State), client = {none, none}, retry = hstreamdb_retry:new()}.

is_paused(#state{consumer = undefined, paused = IsPaused}) -> IsPaused;
is_paused(#state{consumer = Consumer}) -> hstreamdb_consuming:is_paused(Consumer).

%% @private
-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, ok | boolean() | {error, term()}, #state{}}.
handle_call({set_paused, IsPaused}, _From, #state{consumer = undefined} = State) ->
    {reply, ok, State#state{paused = IsPaused}};
handle_call({set_paused, IsPaused}, _From, #state{consumer = Consumer} = State) ->
    {reply, hstreamdb_consuming:set_paused(Consumer, IsPaused), State};
handle_call(is_paused, _From, State) ->
    {reply, is_paused(State), State};
handle_call(_Request, _From, State) ->
    {reply, {error, unknown_call}, State}.

%% @private
-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Message, State) -> {noreply, State}.

%% @private
-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({hstreamdb_handle, Consumer, Task, Input, Tries}, #state{consumer = Consumer} = State) ->
    case hstreamdb_nif:admit(Task) andalso hstreamdb_handler:handle(State#state.handler, Task, Input, Tries, State#state.user) of
        {ok, User} -> {noreply, State#state{user = User}};
        {stop, Reason, User} -> {stop, Reason, State#state{user = User}};
        false -> {noreply, State}
    end;
handle_info({hstreamdb_handle, _Earlier, Task, _Batch, _Tries}, State) ->
    ok = decline(Task),
    {noreply, State};
handle_info({hstreamdb_event, _Consumer, Event}, #state{module = Module, user = User} = State) ->
    case erlang:function_exported(Module, handle_event, 2) of
        true ->
            {ok, Next} = hstreamdb_secret:run(fun() -> Module:handle_event(Event, User) end),
            {noreply, State#state{user = Next}};
        false ->
            {noreply, State}
    end;
handle_info({hstreamdb_closed, Consumer, Reason}, #state{consumer = Consumer} = State) ->
    ended(Reason, State);
handle_info(open, #state{consumer = undefined} = State) ->
    subscribe(State);
handle_info({'DOWN', Monitor, process, _, _}, #state{client = {_, Monitor}, options = Options} = State) ->
    ?LOG_WARNING("the client of subscription ~ts has ended; waiting for the next one", [maps:get(subscription, Options)]),
    ok = leave(State#state.consumer, maps:get(close_ms, Options, ?CLOSE_MS)),
    subscribe(detached(State));
%% A process that a handler linked to may exit normally.
handle_info({'EXIT', _, normal}, State) ->
    {noreply, State};
handle_info({'EXIT', _, Reason}, State) ->
    {stop, Reason, State};
handle_info(_Message, State) ->
    {noreply, State}.

ended(Reason, #state{client = {Client, _}, options = Options} = State) ->
    IsClientThere =
        case hstreamdb_names:holder(maps:get(client, Options)) of
            {Client, _} -> true;
            _ -> false
        end,
    case Reason of
        %% The client's process was stopped, which closed the client. Wait for its restart.
        _ when not IsClientThere ->
            subscribe(detached(State));
        normal ->
            {stop, normal, detached(State)};
        %% A handler has failed and its options say `stop'.
        #{kind := Kind} when Kind =:= closed; Kind =:= codec ->
            {stop, {shutdown, Reason}, detached(State)};
        %% The subscription may not allow the handler options. Each attempt would then end here, so keep the back-off.
        #{kind := failed_precondition} ->
            failed(Reason, (detached(State))#state{retry = State#state.retry});
        Error ->
            failed(Error, detached(State))
    end.

%% @private
-spec terminate(term(), #state{}) -> ok.
terminate(Reason, #state{module = Module, user = User, consumer = Consumer, options = Options}) ->
    _ =
        erlang:function_exported(Module, terminate, 2) andalso
            hstreamdb_secret:run(fun() -> Module:terminate(Reason, User) end),
    leave(Consumer, maps:get(close_ms, Options, ?CLOSE_MS)).

leave(undefined, _TimeoutMs) -> ok;
leave({Consumer, _}, TimeoutMs) -> left(hstreamdb_nif:unsubscribe(Consumer, TimeoutMs)).

%% Declines the batches that arrive in the meantime, because unsubscribing waits for every delivered batch.
left(Reference) ->
    receive
        {hstreamdb, Reference, _Report} ->
            ok;
        {hstreamdb_handle, _Consumer, Task, _Batch, _Tries} ->
            ok = decline(Task),
            left(Reference)
    end.

%% Ends a task without calling the handler. The batch of a stopped consumer goes back to the server as unseen.
decline(Task) ->
    case hstreamdb_nif:admit(Task) of
        true -> hstreamdb_nif:failed(Task, exiting, <<"the consumer has left">>);
        false -> ok
    end.

%% @private Redacts crash reports and `sys:get_status/1'. The handler's state may hold secrets, and records may be
%% large.
-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(Status) -> maps:map(fun shown/2, Status).

shown(state, #state{} = State) -> State#state{user = '_'};
shown(message, {hstreamdb_handle, Consumer, _Task, #{records := Records} = Batch, Tries}) when is_list(Records) ->
    {hstreamdb_handle, Consumer, '_', Batch#{records := [Id || #{id := Id} <- Records]}, Tries};
shown(message, {hstreamdb_handle, Consumer, _Task, #{id := Id}, Tries}) ->
    {hstreamdb_handle, Consumer, '_', Id, Tries};
shown(_Key, Value) -> Value.
