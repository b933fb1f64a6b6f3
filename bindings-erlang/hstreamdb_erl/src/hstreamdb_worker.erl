%% @private A process of an {@link hstreamdb_pool}. It has its own state of the callback module.
-module(hstreamdb_worker).

-behaviour(gen_server).

-export([start_link/2, handle/3, notify/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2, format_status/1]).

-record(state, {owner :: pid(), module :: module(), user :: term()}).

%% The worker logs with the metadata of the calling process.
-spec start_link(module(), hstreamdb_secret:hidden()) -> gen_server:start_ret().
start_link(Module, Argument) ->
    gen_server:start_link(?MODULE, {self(), logger:get_process_metadata(), Module, Argument}, []).

%% Makes a handler call. The owner then receives `{hstreamdb_idle, Worker}', or the worker exits.
-spec handle(pid(), hstreamdb_handler:t(), hstreamdb_handler:call()) -> ok.
handle(Worker, Handler, Call) -> gen_server:cast(Worker, {handle, Handler, Call}).

-spec notify(pid(), hstreamdb:event()) -> ok.
notify(Worker, Event) -> gen_server:cast(Worker, {event, Event}).

-spec init({pid(), logger:metadata(), module(), hstreamdb_secret:hidden()}) -> {ok, #state{}} | {stop, term()}.
init({Owner, Metadata, Module, Argument}) ->
    process_flag(trap_exit, true),
    logger:set_process_metadata(Metadata),
    case hstreamdb_secret:run(fun() -> Module:init(hstreamdb_secret:show(Argument)) end) of
        {ok, User} -> {ok, #state{owner = Owner, module = Module, user = User}};
        {stop, Reason} -> {stop, Reason}
    end.

%% A handler may pass `self()' to a process that resumes the consumer later.
-spec handle_call(term(), gen_server:from(), #state{}) -> {noreply, #state{}}.
handle_call(Request, From, #state{owner = Owner} = State) ->
    gen_server:cast(Owner, {forwarded, Request, From}),
    {noreply, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_cast({handle, Handler, Call}, #state{owner = Owner} = State) ->
    case hstreamdb_handler:handle(Handler, Call, State#state.user) of
        {ok, User} ->
            Owner ! {hstreamdb_idle, self()},
            {noreply, State#state{user = User}};
        {stop, Reason, User} ->
            {stop, Reason, State#state{user = User}}
    end;
handle_cast({event, Event}, #state{module = Module, user = User} = State) ->
    {noreply, State#state{user = hstreamdb_handler:notify(Module, Event, User)}};
handle_cast(_Message, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({'EXIT', _, Reason}, State) when Reason =/= normal -> {stop, Reason, State};
handle_info(_Message, State) -> {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(Reason, #state{module = Module, user = User}) -> hstreamdb_handler:terminate(Module, Reason, User).

-spec format_status(gen_server:format_status()) -> gen_server:format_status().
format_status(Status) -> maps:map(fun shown/2, Status).

shown(state, #state{} = State) -> State#state{user = '_'};
shown(message, {'$gen_cast', {handle, _Handler, Call}}) -> hstreamdb_handler:redact(Call);
shown(_Key, Value) -> Value.
