%% @doc A behaviour for processes that handle the batches of a subscription. Implement it and add it to a supervisor:
%%
%% ```
%% -module(billing).
%% -behaviour(hstreamdb_consumer).
%% -export([init/1, handle_records/2]).
%%
%% init(Rates) -> {ok, Rates}.
%%
%% handle_records(#{records := Records}, Rates) ->
%%     lists:foreach(fun(#{payload := Payload}) -> bill(Payload, Rates) end, Records),
%%     {ok, Rates}.
%% '''
%%
%% ```
%% hstreamdb_consumer:child_spec(#{client => db, subscription => "billing", module => billing, argument => Rates})
%% '''
%%
%% A batch is acknowledged when `handle_records/2' returns `{ok, State}', so delivery is at least once. After `{error,
%% Reason, State}', the batch is retried up to `retries' times, and then `on_error' applies. After a crash or `{stop,
%% Reason, State}', the batch stays unacknowledged and the server redelivers it immediately; upstream servers wait for
%% the ack timeout. Only that batch counts as a delivery attempt. A process handles one batch at a time. Start several
%% processes to share a subscription.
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
-export_type([options/0]).

%% `options' are the consumer's options. `handler' has the handler options, with these defaults:
%% `retries' (0), `retry_base_ms' (100), `retry_max_ms' (5000), `on_error' (`skip'; or `acknowledge' or
%% `stop'), `on_unreadable' (`acknowledge') and `stop_timeout_ms' (30000). `name' registers the process with {@link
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

-callback init(Argument :: term()) -> {ok, State :: term()} | {stop, Reason :: term()}.
-callback handle_records(hstreamdb:batch(), State) ->
    {ok, State} | {error, Reason :: term(), State} | {stop, Reason :: term(), State}
when
    State :: term().
%% Receives consumer events, such as `reconnecting' and `redelivered'.
-callback handle_event(hstreamdb:event(), State) -> {ok, State} when State :: term().
-callback terminate(Reason :: term(), State :: term()) -> term().
-optional_callbacks([handle_event/2, terminate/2]).

-define(CLOSE_MS, 30000).
%% Maximum length of the text of a handler's error.
-define(MAX_REASON, 1000).

-record(state, {
    options :: options(),
    module :: module(),
    user :: term(),
    consumer :: hstreamdb:consumer() | undefined,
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
            {ok, #state{options = maps:remove(argument, Options), module = Module, user = User}, {continue, subscribe}};
        {stop, Reason} ->
            {stop, Reason}
    end.

%% @private
-spec handle_continue(subscribe, #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_continue(subscribe, State) -> subscribe(State).

subscribe(#state{options = #{client := Client} = Options} = State) ->
    case hstreamdb_names:holder(Client) of
        undefined ->
            {error, Error} = hstreamdb_retry:no_client(Client),
            failed(Error, State);
        {Handle, Process} ->
            Run = fun() ->
                hstreamdb:run(
                    Handle,
                    maps:get(subscription, Options),
                    maps:get(options, Options, #{}),
                    maps:get(handler, Options, #{})
                )
            end,
            case hstreamdb_retry:attempt(Run) of
                {ok, Consumer} ->
                    {noreply, State#state{consumer = Consumer, client = {Handle, hstreamdb_names:watch(Process)}}};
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
    State#state{consumer = undefined, client = {none, none}, retry = hstreamdb_retry:new()}.

%% @private
-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown_call}, #state{}}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_call}, State}.

%% @private
-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Message, State) -> {noreply, State}.

%% @private
-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({hstreamdb_handle, Consumer, Task, Batch, _Tries}, #state{consumer = Consumer} = State) ->
    case hstreamdb_nif:admit(Task) of
        true -> handle(Task, Batch, State);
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
        Error ->
            failed(Error, detached(State))
    end.

%% The core applies `on_unreadable' to a batch that cannot be decoded, so only report the failure.
handle(Task, #{records := {error, #{message := Message}}}, State) ->
    ok = hstreamdb_nif:handled(Task, Message),
    {noreply, State};
handle(Task, Batch, #state{module = Module, user = User, consumer = Consumer, client = {Client, _}} = State) ->
    ok = hstreamdb_core:enter_handler(Client, Consumer),
    try Module:handle_records(Batch, User) of
        {ok, Next} ->
            ok = hstreamdb_nif:handled(Task, <<>>),
            {noreply, State#state{user = Next}};
        {error, Reason, Next} ->
            ok = hstreamdb_nif:handled(Task, reason(Reason)),
            {noreply, State#state{user = Next}};
        {stop, Reason, Next} ->
            ok = hstreamdb:stop_delivery(State#state.consumer),
            ok = hstreamdb_nif:handled(Task, <<"the handler stops">>),
            {stop, Reason, State#state{user = Next}}
    catch
        Class:Reason:Stack ->
            %% Otherwise the next batch would count as a delivery attempt, and unsubscribing would wait for this one.
            ok = hstreamdb:stop_delivery(Consumer),
            ok = hstreamdb_nif:handled(Task, <<"the handler crashed">>),
            erlang:raise(Class, Reason, hstreamdb_secret:without_arguments(Stack))
    after
        hstreamdb_core:leave_handler()
    end.

reason(Reason) -> unicode:characters_to_binary(io_lib:format("~0tP", [Reason, 20], [{chars_limit, ?MAX_REASON}])).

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
        true -> hstreamdb_nif:handled(Task, <<"the consumer has left">>);
        false -> ok
    end.

%% @private Redacts crash reports and `sys:get_status/1'. The handler's state may hold secrets, and records may be
%% large.
-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(Status) -> maps:map(fun shown/2, Status).

shown(state, #state{} = State) -> State#state{user = '_'};
shown(message, {hstreamdb_handle, Consumer, _Task, #{records := Records} = Batch, Tries}) when is_list(Records) ->
    {hstreamdb_handle, Consumer, '_', Batch#{records := [Id || #{id := Id} <- Records]}, Tries};
shown(_Key, Value) -> Value.
