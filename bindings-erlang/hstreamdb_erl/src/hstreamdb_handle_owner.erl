%% @private A process that owns a named client or producer. It retries opening until that succeeds, and closes the
%% handle when it stops. It reopens a producer after its client restarts.
-module(hstreamdb_handle_owner).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([start_link/2, child_spec/3]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-type spec() :: #{
    %% Called with the handle of the client in `needs'.
    open := fun((reference() | none) -> {ok, term()} | {error, hstreamdb:error()}),
    close := fun((term()) -> term()),
    needs => hstreamdb:client(),
    when_refused => hstreamdb_retry:when_refused()
}.

-record(state, {
    name :: hstreamdb_names:name(),
    %% Holds the options only inside funs, so that no secret is printed.
    spec :: spec(),
    %% `none' until it is open.
    handle = none :: term(),
    %% The monitor of the client's process.
    client = none :: reference() | none,
    retry = hstreamdb_retry:new() :: hstreamdb_retry:t()
}).

-spec start_link(hstreamdb_names:name(), spec()) -> gen_server:start_ret().
start_link(Name, Spec) -> gen_server:start_link({via, hstreamdb_names, Name}, ?MODULE, {Name, Spec}, []).

%% @doc Returns a child specification for `Module:start_link(Options)'. The options are hidden, because supervisors
%% print it. The shutdown timeout allows for `close_ms'.
-spec child_spec(module(), hstreamdb_names:name(), map()) -> supervisor:child_spec().
child_spec(Module, Id, Options) ->
    #{
        id => {Module, Id},
        start => {Module, start_link, [hstreamdb_secret:hide(Options)]},
        shutdown => maps:get(close_ms, Options, 30000) + 1000,
        modules => [Module]
    }.

-spec init({hstreamdb_names:name(), spec()}) -> {ok, #state{}, {continue, open}}.
init({Name, Spec}) ->
    process_flag(trap_exit, true),
    logger:set_process_metadata(#{domain => [hstreamdb], name => Name}),
    {ok, #state{name = Name, spec = Spec}, {continue, open}}.

-spec handle_continue(open, #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_continue(open, State) -> open(State).

open(#state{spec = Spec} = State) ->
    Needed = maps:get(needs, Spec, none),
    case hstreamdb_names:holder(Needed) of
        undefined ->
            {error, Error} = hstreamdb_retry:no_client(Needed),
            failed(Error, State);
        {Client, Process} ->
            case hstreamdb_retry:attempt(fun() -> (maps:get(open, Spec))(Client) end) of
                {ok, Handle} ->
                    Monitor = hstreamdb_names:watch(Process),
                    ok = hstreamdb_names:set_handle(State#state.name, Handle),
                    {noreply, State#state{handle = Handle, client = Monitor}};
                {error, Error} ->
                    failed(Error, State)
            end
    end.

failed(Error, #state{spec = Spec, retry = Retry} = State) ->
    case hstreamdb_retry:failed(Error, maps:get(when_refused, Spec, wait), Retry) of
        {again, Next} -> {noreply, State#state{retry = Next}};
        stop -> {stop, {shutdown, Error}, State}
    end.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown_call}, #state{}}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_call}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Message, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info(open, #state{handle = none} = State) ->
    open(State);
handle_info({'DOWN', Monitor, process, _, _}, #state{client = Monitor, name = Name} = State) ->
    ?LOG_WARNING("the client of ~0tp has ended; waiting for the next one", [Name]),
    ok = close(State),
    open(State#state{handle = none, client = none, retry = hstreamdb_retry:new()});
handle_info({'EXIT', _, normal}, State) ->
    {noreply, State};
handle_info({'EXIT', _, Reason}, State) ->
    {stop, Reason, State};
handle_info(_Message, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(_Reason, State) -> close(State).

close(#state{handle = none}) ->
    ok;
close(#state{name = Name, spec = #{close := Close}, handle = Handle}) ->
    %% Unregister the handle first. Closing then sends the buffered records before a new producer can accept any.
    ok = hstreamdb_names:unset_handle(Name),
    _ = Close(Handle),
    ok.
