%% @private A process that owns a named client or producer. It retries opening until that succeeds, and closes the
%% handle when it stops. It reopens a producer after its client restarts, and a named producer that has stopped.
-module(hstreamdb_handle_owner).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([start_link/2, child_spec/3, replace/3, reset/1, without_registry/1]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-type spec() :: #{
    %% Called with the handle of the client in `needs'.
    open := fun((reference() | none) -> {ok, term()} | {error, hstreamdb:error()}),
    close := fun((term()) -> term()),
    %% Discards what one handle passes on to the next.
    forget => fun(() -> ok),
    needs => hstreamdb:client(),
    %% A client's atom for an absent value.
    absent => hstreamdb:absent(),
    %% How long a call waits for the handle.
    wait_ms => pos_integer(),
    when_refused => hstreamdb_retry:when_refused()
}.

-define(REPLACE_MS, 5000).

-record(state, {
    name :: hstreamdb_names:name(),
    %% Holds the options only inside funs, so that no secret is printed.
    spec :: spec(),
    %% `none' until it is open.
    handle = none :: term(),
    %% The monitor of the client's process.
    client = none :: reference() | none,
    %% The monitor of the registry's table.
    registry :: reference(),
    %% Whether it has logged that its producer is fenced.
    is_fenced = false :: boolean(),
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
        shutdown => hstreamdb_options:close_ms(Options) + 1000,
        modules => [Module]
    }.

%% @doc Reports that a named producer has stopped. When this returns, the name no longer refers to it, unless it is fenced.
-spec replace(hstreamdb_names:name(), term(), {error, hstreamdb:error()}) -> ok.
replace(Name, Handle, {error, Error}) ->
    try
        gen_server:call({via, hstreamdb_names, Name}, {replace, Handle, Error}, ?REPLACE_MS)
    catch
        %% The process is already opening the next producer, or has exited.
        exit:_ -> ok
    end.

-spec reset(hstreamdb_names:name()) -> ok.
reset(Name) -> gen_server:call({via, hstreamdb_names, Name}, reset, infinity).

%% @doc Ends a process whose name was lost with the application. At the shutdown of the VM, it may finish its work.
-spec without_registry(State) -> {noreply, State} | {stop, {shutdown, registry_stopped}, State}.
without_registry(State) ->
    case init:get_status() of
        {stopping, _} ->
            {noreply, State};
        _ ->
            ?LOG_ERROR("the application hstreamdb_erl has stopped, and all names are lost; the process ends"),
            {stop, {shutdown, registry_stopped}, State}
    end.

-spec init({hstreamdb_names:name(), spec()}) -> {ok, #state{}, {continue, open}}.
init({Name, Spec}) ->
    process_flag(trap_exit, true),
    logger:set_process_metadata(#{domain => [hstreamdb], name => Name}),
    ok = hstreamdb_names:describe(Name, maps:with([wait_ms, needs, absent], Spec)),
    {ok, #state{name = Name, spec = Spec, registry = hstreamdb_names:watch_table()}, {continue, open}}.

-spec handle_continue(open, #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_continue(open, State) -> open(State).

open(#state{name = Name, spec = #{open := Open} = Spec} = State) ->
    Needed = maps:get(needs, Spec, none),
    case hstreamdb_retry:open(Needed, Open, maps:get(when_refused, Spec, wait), State#state.retry) of
        {ok, Handle, {Client, Monitor}} ->
            _ = Monitor =/= none andalso hstreamdb_names:describe(Name, #{client => {Needed, Client}}),
            ok = hstreamdb_names:set_handle(Name, Handle),
            {noreply, State#state{handle = Handle, client = Monitor}};
        {again, Retry, #{message := Message}} ->
            ok = hstreamdb_names:describe(Name, #{failure => Message}),
            {noreply, State#state{retry = Retry}};
        {stop, Error} ->
            {stop, {shutdown, Error}, State}
    end.

reopen(#state{client = Monitor} = State) ->
    _ = is_reference(Monitor) andalso erlang:demonitor(Monitor, [flush]),
    ok = close(State),
    open(State#state{handle = none, client = none, retry = hstreamdb_retry:new()}).

-spec handle_call(term(), gen_server:from(), #state{}) ->
    {reply, ok | {error, unknown_call}, #state{}} | {noreply, #state{}} | {stop, term(), #state{}}.
handle_call({replace, Handle, #{message := Message} = Error}, From, #state{name = Name, handle = Handle} = State) ->
    case {State#state.spec, hstreamdb_succession:is_fenced({error, Error})} of
        {#{when_refused := stop}, _} ->
            ok = withdraw(From, State),
            ?LOG_ERROR("the named producer ~0tp has stopped, and its process ends: ~ts", [Name, Message]),
            {stop, {shutdown, Error}, State};
        {_, true} ->
            _ = State#state.is_fenced orelse
                ?LOG_ERROR("the named producer ~0tp stays stopped until hstreamdb_producer:reset/1: ~ts", [Name, Message]),
            {reply, ok, State#state{is_fenced = true}};
        {_, false} ->
            ok = withdraw(From, State),
            ?LOG_WARNING("the named producer ~0tp has stopped, and is opened again: ~ts", [Name, Message]),
            reopen(State)
    end;
handle_call(reset, From, #state{spec = #{forget := Forget}, handle = Handle} = State) ->
    ok = close(State),
    ok = Forget(),
    gen_server:reply(From, ok),
    case Handle of
        %% The next attempt to open it is scheduled.
        none -> {noreply, State};
        _ -> reopen(State#state{handle = none, is_fenced = false})
    end;
handle_call({replace, _Earlier, _Error}, _From, State) ->
    {reply, ok, State};
handle_call(_Request, _From, State) ->
    {reply, {error, unknown_call}, State}.

withdraw(From, #state{name = Name}) ->
    ok = hstreamdb_names:unset_handle(Name),
    gen_server:reply(From, ok).

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_Message, State) -> {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({hstreamdb_retry, open}, #state{handle = none} = State) ->
    open(State);
handle_info({'DOWN', Monitor, process, _, _}, #state{client = Monitor, name = Name} = State) ->
    ?LOG_WARNING("the client of ~0tp has ended; waiting for the next one", [Name]),
    reopen(State);
handle_info({'DOWN', Monitor, process, _, _}, #state{registry = Monitor} = State) ->
    without_registry(State);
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
