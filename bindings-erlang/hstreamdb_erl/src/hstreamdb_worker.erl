%% @private A process of an {@link hstreamdb_pool}. It has its own state of the callback module.
-module(hstreamdb_worker).

-behaviour(gen_server).

-export([start_link/3, handle/3, notify/2, pass/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2, format_status/1]).

-record(state, {owner :: pid(), module :: module(), user :: term()}).
-type result() :: {noreply, #state{}} | {stop, term(), #state{}}.

%% The worker logs with the metadata of the calling process, and registers the name if there is one.
-spec start_link(module(), hstreamdb_secret:hidden(), {ok, hstreamdb_names:name()} | error) -> gen_server:start_ret().
start_link(Module, Argument, Name) ->
    gen_server:start_link(?MODULE, {self(), logger:get_process_metadata(), Module, Argument, Name}, []).

%% Makes a handler call. The owner then receives `{hstreamdb_idle, Worker}', or the worker exits.
-spec handle(pid(), hstreamdb_handler:t(), hstreamdb_handler:call()) -> ok.
handle(Worker, Handler, Call) -> gen_server:cast(Worker, {?MODULE, {handle, Handler, Call}}).

-spec notify(pid(), hstreamdb:event()) -> ok.
notify(Worker, Event) -> gen_server:cast(Worker, {?MODULE, {event, Event}}).

%% A plain message stays one, because a running handler may wait for it.
-spec pass(pid(), hstreamdb_handler:message()) -> ok.
pass(Worker, {info, Message}) ->
    Worker ! Message,
    ok;
pass(Worker, Message) ->
    gen_server:cast(Worker, {?MODULE, Message}).

-spec init({pid(), logger:metadata(), module(), hstreamdb_secret:hidden(), {ok, hstreamdb_names:name()} | error}) ->
    {ok, #state{}} | {stop, term()}.
init({Owner, Metadata, Module, Argument, Name}) ->
    process_flag(trap_exit, true),
    logger:set_process_metadata(Metadata),
    ok = hstreamdb_consuming:set_role({worker, Owner}),
    case hstreamdb_secret:run(fun() -> Module:init(hstreamdb_secret:show(Argument)) end) of
        {ok, User} ->
            ok = hstreamdb_handler:register_name(Module, Name),
            {ok, #state{owner = Owner, module = Module, user = User}};
        {stop, Reason} ->
            {stop, Reason}
    end.

%% A handler may pass `self()' to a process that resumes the consumer later.
-spec handle_call(term(), gen_server:from(), #state{}) -> result().
handle_call({hstreamdb_consumer, Request}, From, #state{owner = Owner} = State) ->
    gen_server:cast(Owner, {hstreamdb_consumer, Request, From}),
    {noreply, State};
handle_call(Request, From, State) ->
    to_module({call, Request, From}, State).

-spec handle_cast(term(), #state{}) -> result().
handle_cast({?MODULE, {handle, Handler, Call}}, #state{owner = Owner} = State) ->
    case hstreamdb_handler:handle(Handler, Call, State#state.user) of
        {ok, User} ->
            Owner ! {hstreamdb_idle, self()},
            {noreply, State#state{user = User}};
        {stop, Reason, User} ->
            {stop, Reason, State#state{user = User}}
    end;
handle_cast({?MODULE, {event, Event}}, #state{module = Module, user = User} = State) ->
    {noreply, State#state{user = hstreamdb_handler:notify(Module, Event, User)}};
handle_cast({?MODULE, Message}, State) ->
    to_module(Message, State);
handle_cast(Message, State) ->
    to_module({cast, Message}, State).

-spec handle_info(term(), #state{}) -> result().
handle_info({'EXIT', From, Reason}, State) ->
    case hstreamdb_links:is_fatal(From, Reason, State#state.user) of
        true -> {stop, Reason, State};
        false -> {noreply, State}
    end;
handle_info(Message, State) ->
    to_module({info, Message}, State).

to_module(Message, #state{module = Module, user = User} = State) ->
    case hstreamdb_handler:pass(Module, Message, User) of
        {ok, Next} -> {noreply, State#state{user = Next}};
        {stop, Reason, Next} -> {stop, Reason, State#state{user = Next}}
    end.

-spec terminate(term(), #state{}) -> ok.
terminate(Reason, #state{module = Module, user = User}) -> hstreamdb_handler:terminate(Module, Reason, User).

-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(Status) -> maps:map(fun shown/2, Status).

shown(state, #state{} = State) -> State#state{user = '_'};
shown(message, {'$gen_cast', {?MODULE, {handle, _Handler, Call}}}) -> hstreamdb_handler:redact(Call);
shown(_Key, Value) -> Value.
