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
%% A module exports `handle_record/2', which is the recommended way to process a subscription. Export `handle_records/2'
%% instead if the handler works on whole batches, which is faster. Both return a {@type result()}. Delivery is at least
%% once. By default, the process makes one call at a time.
%%
%% On a job queue, each call runs in a new process that traps no exits: `own_process' is `auto' by default. The
%% value `true' does so on every subscription, and `false' on none. The crash of a linked process fails the call. Its
%% links, files, tables and memory end with it, and a time limit kills only that process.
%% The state is copied to it and back, so an ETS table that a call writes must be public. Start lasting processes and
%% timers in the other callbacks. With `true', those run in a worker.
%%
%% To stop several consumers together, put them in an {@link hstreamdb_group}.
%%
%% With `handler => #{concurrency => N}' above 1, the process starts N linked workers, which make the calls. Each
%% worker calls `init/1', keeps its own state, receives every event and calls `terminate/2'. Any worker may get any
%% record, so keep shared data elsewhere. `handle_record/2' runs in order per key. Other calls for one
%% shard run one at a time, unless the subscription is shared or its `order' is `none'. If a worker stops, or crashes
%% between calls, the others finish their calls and terminate with `shutdown', and the process exits with that worker's reason.
%%
%% A call that exceeds `call_timeout_ms' or `max_ack_extension_ms' is logged with its stack trace, and fails. The process
%% that runs it is killed without `terminate/2', and a worker is replaced with a new one. A `concurrency' of 1 therefore
%% also gets a worker if you set `call_timeout_ms' or `on_crash => continue'. That worker has the consumer's registered
%% name. For the other reasons to give up a call, see {@link hstreamdb:is_cancelled/0}.
%%
%% An exception in `handle_record/2' is logged with its stack trace, and then treated like `{error, Reason, State}'. An
%% exception in `handle_records/2', or the death of a worker during its call, is a crash: see {@type on_crash()}. After
%% `{stop, Reason, State}', the server redelivers the records of that call immediately; upstream servers wait for the ack
%% timeout. Only those records count as a delivery attempt.
%%
%% The optional `handle_info/2', `handle_call/3' and `handle_cast/2' work as in a `gen_server', without timeouts and
%% continuations. They run between handler calls. With workers, a message or cast to the consumer's process goes to every
%% worker, and a call goes to one.
%%
%% The exit of a linked process is not a message. If a call has made the link, and the process exits during that call or
%% the call fails, the consumer continues. A crash during the call fails it with `{linked_exit, Reason}', even if it
%% returns `ok'. Any other exit that is not normal ends the consumer, and so does that of a process whose pid is in the
%% state.
%%
%% An invalid codec or handler option fails the start. Any other invalid option ends the process.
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
-export_type([options/0, on_crash/0, result/1, failure/0, action/0]).

%% `options' are the consumer's options, including `codec'. `handler' has the handler options, with these defaults:
%% `concurrency' (1), `retries' (0), `retry_base_ms' (100), `retry_max_ms' (5000), `on_error' (`nack'; or `acknowledge', `skip', `reject'
%% or `stop'), `on_unreadable' (`nack'), `max_ack_extension_ms' (3600000) and `stop_timeout_ms' (30000).
%% The fun `on_failure' takes each {@type failure()}, and returns its {@type action()}.
%% These are off by default: `call_timeout_ms', `stop_grace_ms', and for `handle_records/2' the limits
%% `batch_max_records', `batch_max_bytes' and `batch_max_wait_ms'.
%% Without `stop_grace_ms', a stop on a job queue cancels calls only shortly before its timeout.
%% On a job queue, invalid records are rejected by default. With `until_caught_up', the process
%% exits normally when the subscription has no lag.
%% `name' registers the process with {@link
%% hstreamdb_names}. `{local, Atom}', `{global, Term}' and `{via, Module, Term}' are also registered as for a
%% `gen_server', and so is an atom if the module takes messages. With `when_refused => stop' (default `wait'), the process exits with `{shutdown, Error}' after a
%% non-retryable error, such as a deleted subscription. A keyword list works too.
-type options() :: [{atom(), term()}] | #{
    client := hstreamdb:client(),
    subscription := hstreamdb:text(),
    module := module(),
    argument => term(),
    name => hstreamdb_names:name(),
    options => hstreamdb:options(),
    handler => hstreamdb:options(),
    when_refused => wait | stop,
    own_process => boolean() | auto,
    on_crash => on_crash(),
    close_ms => timeout()
}.

%% A crash costs its records one attempt, with its cause and the subscription's back-off. With `continue', the handler
%% options apply, except that `skip' and `acknowledge' become `nack'. With `exit', the records are nacked and the process
%% exits. By default, it continues if `on_error' is `nack' (its default) or `reject', if `on_failure' is set,
%% or if calls have their own processes. Otherwise it exits, so that `init/1' renews the
%% state; but the consumers of one supervisor do so at most once a minute, and continue in between.
-type on_crash() :: continue | exit.

%% `ok' acknowledges the records. `nack', `postpone' and `reject' act like {@link hstreamdb:nack/3}, {@link
%% hstreamdb:postpone/3} and {@link hstreamdb:reject/3}. After `error', the handler is called again up to `retries'
%% times, and then `on_error' applies. Neither happens once the call is {@link hstreamdb:is_cancelled/0. cancelled}: the
%% records return to the server, and the attempt does not count.
-type result(State) ::
    {ok, State}
    | {nack, State}
    | {nack, DelayMs :: non_neg_integer(), State}
    | {postpone, DelayMs :: non_neg_integer(), State}
    | {reject, Reason :: term(), State}
    | {error, Reason :: term(), State}
    | {stop, Reason :: term(), State}.

%% `reason' is the exception (`raised'), the reason in the result `error' (`returned'), the codec's error (`invalid'), or
%% `timeout'. `tries' counts the calls for this delivery.
-type failure() :: #{
    kind := raised | returned | invalid | timeout,
    reason := term(),
    tries := pos_integer(),
    record => hstreamdb:received(),
    batch => hstreamdb:batch(),
    class => error | exit | throw,
    stacktrace => [tuple()]
}.

%% `retry' calls the handler again after the delay. With `default', `ok', `undefined' or `nil', the handler options apply.
-type action() :: skip | acknowledge | nack | reject | stop | {nack | retry, DelayMs :: non_neg_integer()} | default | ok | undefined | nil.

%% `hibernate' only collects the garbage.
-type no_reply(State) :: {noreply, State} | {noreply, State, hibernate} | {stop, Reason :: term(), State}.

-callback init(Argument :: term()) -> {ok, State :: term()} | {stop, Reason :: term()}.
%% With a codec, the record has its `value'. An invalid record does not reach the handler; `on_error' applies to it.
-callback handle_record(hstreamdb:received(), State) -> result(State) when State :: term().
%% If a module exports both handlers, only this one is called.
-callback handle_records(hstreamdb:batch(), State) -> result(State) when State :: term().
%% Receives consumer events, such as `reconnecting' and `redelivered'.
-callback handle_event(hstreamdb:event(), State) -> {ok, State} when State :: term().
-callback handle_info(Message :: term(), State) -> no_reply(State) when State :: term().
-callback handle_cast(Message :: term(), State) -> no_reply(State) when State :: term().
-callback handle_call(Request :: term(), gen_server:from(), State) ->
    {reply, Reply :: term(), State}
    | {reply, Reply :: term(), State, hibernate}
    | {stop, Reason :: term(), Reply :: term(), State}
    | no_reply(State)
when
    State :: term().
-callback terminate(Reason :: term(), State :: term()) -> term().
-optional_callbacks([handle_record/2, handle_records/2, handle_event/2, handle_info/2, handle_cast/2, handle_call/3, terminate/2]).

%% How long a call by name waits for the consumer.
-define(WAIT_MS, 30000).

-record(state, {
    options :: map(),
    module :: module(),
    user :: term(),
    consumer :: hstreamdb:consumer() | undefined,
    handler :: hstreamdb_handler:t() | undefined,
    %% Whether the next consumer starts paused.
    paused = false :: boolean(),
    %% The client's handle, and the monitor of its process if it has a name.
    client = {none, none} :: {reference() | none, reference() | none},
    retry = hstreamdb_retry:new() :: hstreamdb_retry:t(),
    watchdog :: pid(),
    %% The monitor of the registry's table, if the process has a name.
    registry :: reference() | none,
    %% The exit of a worker while the process was unsubscribing.
    failure = none :: {worker, Reason :: term()} | none,
    on_event :: fun((hstreamdb:event()) -> term()) | undefined,
    %% With a pool, the workers have the states of the module, and `user' is unused.
    pool :: hstreamdb_pool:t() | undefined
}).

%% @doc Returns the child specification of the consumer's process, for a supervisor.
-spec child_spec(options()) -> supervisor:child_spec().
child_spec(Given) ->
    Options = hstreamdb_options:to_map(Given),
    Id = maps:get(name, Options, hstreamdb_options:required(subscription, Options)),
    maps:merge(hstreamdb_handle_owner:child_spec(?MODULE, Id, Options), hstreamdb_crash_policy:restart(Options)).

%% @doc Starts the consumer's process, linked to the caller. Under a supervisor, use {@link child_spec/1}.
-spec start_link(options() | hstreamdb_secret:hidden()) -> gen_server:start_ret().
start_link(Given) ->
    Known = hstreamdb_options:of_process(?MODULE, [client, subscription, module, argument, name, handler, on_crash, own_process], Given),
    Options = Known#{on_crash => hstreamdb_crash_policy:new(Known)},
    _ = [hstreamdb_options:required(Each, Options) || Each <- [client, subscription, module]],
    case Options of
        #{name := Name} -> gen_server:start_link({via, hstreamdb_names, Name}, ?MODULE, Options, []);
        #{} -> gen_server:start_link(?MODULE, Options, [])
    end.

%% @private Whether the calling process is running a handler of this client or consumer, and so must not wait for it.
-spec is_handling(hstreamdb:client() | hstreamdb:consumer()) -> boolean().
is_handling(Handle) -> hstreamdb_core:is_handling(Handle).

%% @private
-spec init(map()) -> {ok, #state{}, {continue, subscribe}} | {stop, term()}.
init(#{module := Module, subscription := Subscription} = Options) ->
    process_flag(trap_exit, true),
    logger:set_process_metadata(#{domain => [hstreamdb], subscription => Subscription, handler => Module}),
    ok = hstreamdb_consuming:set_role({owner, undefined, false}),
    case hstreamdb_retry:attempt(fun() -> check(Options) end) of
        {ok, Checked} ->
            start(Checked);
        {error, #{message := Message} = Error} ->
            ?LOG_ERROR("the consumer of subscription ~ts cannot start: ~ts", [Subscription, Message]),
            {stop, {shutdown, Error}}
    end.

check(Options) ->
    {[Codec, OnEvent], _} = hstreamdb_core:split_options([codec, on_event], maps:get(options, Options, #{})),
    _ = hstreamdb_listener:callback(consumer, OnEvent),
    {OnFailure, Handling} = hstreamdb_failure:split_options(maps:get(handler, Options, #{})),
    case {hstreamdb_codec:check(Codec, decode), hstreamdb_nif:check_handling(hstreamdb_term:options(Handling))} of
        {ok, ok} -> {ok, Options#{handler => Handling, on_failure => OnFailure}};
        {ok, Error} -> Error;
        {Error, _} -> Error
    end.

start(#{module := Module} = Options) ->
    {[OnEvent], Consuming} = hstreamdb_core:split_options([on_event], maps:get(options, Options, #{})),
    State = #state{
        options = maps:remove(argument, Options#{options => Consuming}),
        on_event = hstreamdb_listener:callback(consumer, OnEvent),
        module = Module,
        watchdog = hstreamdb_watchdog:start(),
        registry = reserve_name(Options)
    },
    Workers = hstreamdb_crash_policy:workers(maps:get(on_crash, Options)),
    case init_module(Workers, maps:find(name, Options), maps:get(argument, Options, undefined), State) of
        {ok, Started} ->
            case hstreamdb_handler:unit(Module) of
                none -> {stop, {undef, [{Module, handle_record, 2, []}]}};
                _ -> {ok, Started, {continue, subscribe}}
            end;
        {stop, Reason} ->
            {stop, Reason}
    end.

reserve_name(#{name := Name, client := Client}) ->
    ok = hstreamdb_names:describe(Name, #{wait_ms => ?WAIT_MS, needs => Client}),
    hstreamdb_names:watch_table();
reserve_name(_Options) ->
    none.

init_module(0, Name, Argument, #state{module = Module} = State) ->
    case hstreamdb_secret:run(fun() -> Module:init(Argument) end) of
        {ok, User} -> registered(Name, {ok, State#state{user = User}});
        {stop, Reason} -> {stop, Reason}
    end;
init_module(1, Name, Argument, State) ->
    start_pool(1, Name, Argument, State);
init_module(Workers, Name, Argument, State) ->
    registered(Name, start_pool(Workers, error, Argument, State)).

registered(Name, {ok, #state{module = Module} = State}) ->
    ok = hstreamdb_handler:register_name(Module, Name),
    {ok, State};
registered(_Name, Stop) ->
    Stop.

start_pool(Workers, Name, Argument, #state{module = Module, watchdog = Watchdog} = State) ->
    case hstreamdb_pool:start(Module, Argument, Name, Workers, Watchdog) of
        {ok, Pool} -> {ok, State#state{pool = Pool}};
        {stop, Reason} -> {stop, Reason}
    end.

%% @private
-spec handle_continue(subscribe, #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_continue(subscribe, State) -> subscribe(State).

subscribe(#state{options = #{client := Client, subscription := Subscription} = Options, module = Module} = State) ->
    {Consuming, Handling} = {maps:get(options, Options, #{}), maps:get(handler, Options, #{})},
    Watchdog = {State#state.watchdog, hstreamdb_crash_policy:workers(maps:get(on_crash, Options)), is_function(maps:get(on_failure, Options))},
    Unit = hstreamdb_handler:unit(Module),
    Run = fun(Handle) -> hstreamdb_consuming:run(Handle, Subscription, Consuming, Handling, Unit, Watchdog) end,
    case hstreamdb_retry:open(Client, Run, maps:get(when_refused, Options, wait), State#state.retry) of
        {ok, Consumer, {Handle, _Monitor} = Held} ->
            ok = hstreamdb_consuming:set_paused(Consumer, State#state.paused),
            Handler = hstreamdb_handler:new(Handle, Options),
            IsFirst = State#state.handler =:= undefined,
            _ = IsFirst andalso not hstreamdb_handler:has_own_process(Handler, Consumer) andalso
                hstreamdb_crash_policy:warn_of_short_limit(maps:get(on_crash, Options)),
            {noreply, published(State#state{consumer = Consumer, handler = Handler, client = Held})};
        Failed ->
            retry(Failed, State)
    end.

failed(Error, #state{options = Options, retry = Retry} = State) ->
    retry(hstreamdb_retry:failed(Error, maps:get(when_refused, Options, wait), Retry), State).

retry({again, Retry, _Error}, State) -> {noreply, State#state{retry = Retry}};
retry({stop, Error}, State) -> {stop, {shutdown, Error}, State}.

published(#state{consumer = Consumer, paused = IsPaused} = State) ->
    ok = hstreamdb_consuming:set_role({owner, Consumer, IsPaused}),
    State.

%% Resets the state for a new subscribe attempt.
detached(#state{client = {_, Monitor}} = State) ->
    _ = is_reference(Monitor) andalso erlang:demonitor(Monitor, [flush]),
    published(State#state{consumer = undefined, paused = is_paused(State), client = {none, none}, retry = hstreamdb_retry:new()}).

is_paused(#state{consumer = undefined, paused = IsPaused}) -> IsPaused;
is_paused(#state{consumer = Consumer}) -> hstreamdb_consuming:is_paused(Consumer).

%% @private
-spec handle_call(term(), gen_server:from(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_call({?MODULE, Request}, From, State) -> handle_cast({?MODULE, Request, From}, State);
handle_call(Request, From, State) -> to_module({call, Request, From}, State).

%% @private
-spec handle_cast(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_cast({?MODULE, Request, From}, State) ->
    {Reply, Next} = answer(Request, State),
    case From of
        none -> {noreply, Next};
        _ -> {noreply, Next#state{pool = hstreamdb_pool:reply(Next#state.pool, From, Reply)}}
    end;
handle_cast(Message, State) ->
    to_module({cast, Message}, State).

answer({set_paused, IsPaused}, #state{consumer = undefined} = State) -> {ok, published(State#state{paused = IsPaused})};
answer({set_paused, IsPaused}, #state{consumer = Consumer} = State) -> {hstreamdb_consuming:set_paused(Consumer, IsPaused), State};
answer(is_paused, State) -> {is_paused(State), State}.

to_module(Message, #state{module = Module, user = User, pool = undefined} = State) ->
    with_user(hstreamdb_handler:pass(Module, Message, User), State);
to_module(Message, #state{pool = Pool} = State) ->
    with_pool(hstreamdb_pool:pass(Pool, Message), State).

with_user({ok, User}, State) -> {noreply, State#state{user = User}};
with_user({stop, Reason, User}, State) -> {stop, Reason, State#state{user = User}}.

%% @private
-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info(Message, #state{pool = undefined} = State) ->
    handle_message(Message, State);
handle_info(Message, #state{pool = Pool} = State) ->
    case hstreamdb_pool:handle_info(Message, Pool) of
        unknown -> handle_message(Message, State);
        {ok, Next} -> with_pool(hstreamdb_pool:refill(Next), State);
        Stop -> with_pool(Stop, State)
    end.

with_pool({ok, Pool}, State) -> {noreply, State#state{pool = Pool}};
with_pool({stop, Reason, Pool}, State) -> {stop, Reason, State#state{pool = Pool}}.

handle_message({hstreamdb_handle, Consumer, _, _, _} = Call, #state{consumer = Consumer, pool = undefined} = State) ->
    with_user(hstreamdb_handler:handle(State#state.handler, Call, State#state.user), State);
handle_message({hstreamdb_handle, Consumer, _, _, _} = Call, #state{consumer = Consumer, pool = Pool} = State) ->
    with_pool(hstreamdb_pool:submit(Pool, State#state.handler, Call), State);
handle_message({hstreamdb_handle, _Earlier, _, _, _} = Call, State) ->
    ok = hstreamdb_handler:decline(Call),
    {noreply, State};
handle_message({hstreamdb_event, Consumer, Fields}, #state{module = Module, user = User, on_event = OnEvent} = State) ->
    Event = hstreamdb_absent:in_result(Consumer, Fields),
    _ = OnEvent =/= undefined andalso hstreamdb_listener:dispatch(OnEvent, Event, 0),
    case State#state.pool of
        undefined ->
            {noreply, State#state{user = hstreamdb_handler:notify(Module, Event, User)}};
        Pool ->
            ok = hstreamdb_pool:notify(Pool, Event),
            {noreply, State}
    end;
handle_message({hstreamdb_closed, Consumer, Reason}, #state{consumer = Consumer, pool = undefined} = State) ->
    ended(Reason, State);
handle_message({hstreamdb_closed, Consumer, Reason}, #state{consumer = Consumer, pool = Pool} = State) ->
    case with_pool(hstreamdb_pool:await_idle(hstreamdb_pool:decline_waiting(Pool)), State) of
        {noreply, Idle} -> ended(Reason, Idle);
        Stop -> Stop
    end;
handle_message({hstreamdb_retry, open}, #state{consumer = undefined} = State) ->
    subscribe(State);
handle_message({'DOWN', Monitor, process, _, _}, #state{client = {_, Monitor}, options = Options} = State) ->
    ?LOG_WARNING("the client of subscription ~ts has ended; waiting for the next one", [maps:get(subscription, Options)]),
    case detached(leave(State)) of
        #state{failure = {worker, Reason}} = Left -> {stop, Reason, Left};
        Left -> subscribe(Left)
    end;
handle_message({'DOWN', Monitor, process, _, _}, #state{registry = Monitor} = State) ->
    hstreamdb_handle_owner:without_registry(State);
handle_message({'EXIT', From, Reason}, State) ->
    case hstreamdb_links:is_fatal(From, Reason, State#state.user) of
        true -> {stop, Reason, State};
        false -> {noreply, State}
    end;
%% These are left from an earlier consumer or worker.
handle_message(Own, State) when element(1, Own) =:= hstreamdb_closed; element(1, Own) =:= hstreamdb_idle; element(1, Own) =:= hstreamdb_retry ->
    {noreply, State};
handle_message(Message, State) ->
    to_module({info, Message}, State).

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
            %% After `until_caught_up', the consumer is still attached.
            {stop, normal, detached(leave(State))};
        %% A handler has failed and its options say `stop'.
        #{kind := Kind} when Kind =:= closed; Kind =:= codec ->
            {stop, {shutdown, Reason}, detached(State)};
        %% The handler options may not suit the subscription. Each attempt would then end here, so keep
        %% the back-off.
        #{kind := Kind} when Kind =:= failed_precondition ->
            failed(Reason, (detached(State))#state{retry = State#state.retry});
        Error ->
            failed(Error, detached(State))
    end.

%% @private
-spec terminate(term(), #state{}) -> ok.
terminate(Reason, #state{module = Module, user = User, pool = undefined} = State) ->
    ok = hstreamdb_handler:terminate(Module, Reason, User),
    _ = leave(State),
    ok;
terminate(Reason, State) ->
    #state{pool = Pool} = leave(State),
    hstreamdb_pool:stop(Pool, Reason).

%% Stops the consumer, which waits for the running handlers.
leave(#state{consumer = undefined} = State) ->
    State;
leave(#state{consumer = {Consumer, _}, options = Options, pool = Pool} = State) ->
    Leaving = hstreamdb_nif:unsubscribe(Consumer, maps:get(close_ms, Options)),
    case Pool of
        undefined -> left(Leaving, State);
        _ -> left(Leaving, State#state{pool = hstreamdb_pool:decline_waiting(Pool)})
    end.

%% Unsubscribing waits for every call. This declines those that arrive in the meantime, and ends those of workers that exit.
left(Reference, #state{pool = Pool} = State) ->
    Workers = hstreamdb_pool:workers(Pool),
    receive
        {hstreamdb, Reference, _Report} ->
            State;
        {hstreamdb_handle, _, _, _, _} = Call ->
            ok = hstreamdb_handler:decline(Call),
            left(Reference, State);
        Message when
            element(1, Message) =:= 'EXIT' orelse element(1, Message) =:= hstreamdb_idle, is_map_key(element(2, Message), Workers)
        ->
            case hstreamdb_pool:handle_info(Message, Pool) of
                {ok, Next} -> left(Reference, State#state{pool = Next});
                {stop, Reason, Next} -> left(Reference, State#state{pool = Next, failure = {worker, Reason}})
            end
    end.

%% @private Redacts crash reports and `sys:get_status/1'. The handler's state may hold secrets, and records may be
%% large.
-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(Status) -> maps:map(fun shown/2, Status).

shown(state, #state{} = State) -> State#state{user = '_', pool = undefined};
shown(message, Message) -> hstreamdb_handler:redact(Message);
shown(_Key, Value) -> Value.
