%% @doc A process that handles what a subscription delivers, and the behaviour for it:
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
%% A batch is acknowledged when `handle_records/2' has returned `{ok, State}', so delivery is at least once. After
%% `{error, Reason, State}' the batch is given again as often as the handler's option `retries' says, and then `on_error' decides.
%% When the process crashes, and after `{stop, Reason, State}', the batch stays unacknowledged and the server delivers it again at
%% once; published servers wait for the ack timeout. Only that batch counts as an attempt. One process handles one batch after
%% the other; several of them share a subscription.
%%
%% While the client is not connected or the subscription does not exist, the process waits and the log says so. It keeps its state then,
%% as it does when the client's process has ended and the next one connects.
%%
%% Crash reports and `sys:get_status/1' show neither that state nor the records, but the records' ids; `sys:get_state/1' gives the state.
%% {@link child_spec/1} hides the options, because supervisors print their specifications.
-module(hstreamdb_consumer).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([child_spec/1, start_link/1]).
-export([is_handling/1]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2, format_status/1]).
-export_type([options/0]).

%% `options' are those of the consumer, `handler' those of running handlers: `retries' (0), `retry_base_ms' (100), `retry_max_ms'
%% (5000), `on_error' (`skip', `acknowledge' or `stop'), `on_unreadable' (`acknowledge') and `stop_timeout_ms' (30000). With a
%% `name' the process is found by {@link hstreamdb_names}. `when_refused' (`wait') is `stop' for a process that ends with
%% `{shutdown, Error}' when another try may not help, for example when the subscription was deleted.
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
%% What happens to the consumer, such as `reconnecting' and `redelivered'.
-callback handle_event(hstreamdb:event(), State) -> {ok, State} when State :: term().
-callback terminate(Reason :: term(), State :: term()) -> term().
-optional_callbacks([handle_event/2, terminate/2]).

-define(CLOSE_MS, 30000).
%% Longest text about a failed handler.
-define(MAX_REASON, 1000).
%% In the dictionary of the process while it runs a handler: the client and the consumer.
-define(HANDLING, '$hstreamdb_handling').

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

%% @private Whether the calling process runs a handler of this client or consumer, which would be waited for.
-spec is_handling(hstreamdb:client() | hstreamdb:consumer()) -> boolean().
is_handling(Handle) ->
    case get(?HANDLING) of
        {Client, Consumer} -> Handle =:= Client orelse Handle =:= Consumer;
        undefined -> false
    end.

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

%% Ready to subscribe again.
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
%% What a handler has started and linked may end.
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
        %% Its process was stopped, which closes the client. The next one brings another.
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

%% The core knows by itself what to do with a batch that cannot be decoded; it only has to hear of it.
handle(Task, #{records := {error, #{message := Message}}}, State) ->
    ok = hstreamdb_nif:handled(Task, Message),
    {noreply, State};
handle(Task, Batch, #state{module = Module, user = User, consumer = Consumer, client = {Client, _}} = State) ->
    put(?HANDLING, {Client, Consumer}),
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
            %% Otherwise the next batch would count as tried while the process ends, and leaving would wait for this one.
            ok = hstreamdb:stop_delivery(Consumer),
            ok = hstreamdb_nif:handled(Task, <<"the handler crashed">>),
            erlang:raise(Class, Reason, hstreamdb_secret:without_arguments(Stack))
    after
        erase(?HANDLING)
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

%% Batches that came meanwhile are let go: leaving waits for every one that was given out.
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

%% @private What crash reports and `sys:get_status/1' show. The state of the handler may hold secrets, and records may be large.
-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(Status) -> maps:map(fun shown/2, Status).

shown(state, #state{} = State) -> State#state{user = '_'};
shown(message, {hstreamdb_handle, Consumer, _Task, #{records := Records} = Batch, Tries}) when is_list(Records) ->
    {hstreamdb_handle, Consumer, '_', Batch#{records := [Id || #{id := Id} <- Records]}, Tries};
shown(_Key, Value) -> Value.
