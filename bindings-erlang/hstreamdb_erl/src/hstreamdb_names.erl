%% @doc A registry for client, producer and consumer processes. Names can be any term, and `{via, hstreamdb_names,
%% Name}' works.
%%
%% Handles are stored in an ETS table, so a call to a named producer does not pass through its process. The
%% application's supervisor owns the table, so the names survive a restart of the registry's process.
-module(hstreamdb_names).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([register_name/2, unregister_name/1, whereis_name/1, send/2]).
-export([handle/1, find/1, holder/1, watch/1, set_handle/2, unset_handle/1, whereis/1, keep/3, forget/1]).
-export([find_current/1, is_outdated/2, status/1, describe/2, watch_table/0, register_also/1]).
-export([create_table/0, start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export_type([name/0]).

-type name() :: term().
%% `wait_ms' is how long a call waits for the handle, `failure' the reason why it is missing, and `client' the name and
%% handle of the client that it was opened with. `absent' is a client's atom for an absent value. Other processes have
%% that of the client in `needs'.
-type details() :: #{
    wait_ms => pos_integer(), failure => binary(), client => {name(), term()} | none, absent => hstreamdb:absent(), needs => hstreamdb:client()
}.

%% How long a name is reserved after an orderly stop, which may be a step of its supervisor's restart.
-define(RESTART_MS, 1000).

%% @private Creates the table for the calling process. A supervisor calls its `init/1' again in a release upgrade.
-spec create_table() -> ok.
create_table() ->
    _ = ets:whereis(?MODULE) =:= undefined andalso ets:new(?MODULE, [named_table, public, {read_concurrency, true}]),
    ok.

%% @private Monitors the owner of the table. All names are lost when it exits.
-spec watch_table() -> reference().
watch_table() -> erlang:monitor(process, ets:info(?MODULE, owner)).

%% @private
-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Returns the handle for a name. Exits with `noproc' if there is none, like a call to a process.
-spec handle(name()) -> term().
handle(Name) ->
    case find(Name) of
        {ok, Handle} -> Handle;
        error -> exit({noproc, {?MODULE, handle, [Name]}})
    end.

%% @private Like {@link handle/1}, but returns `error' instead of exiting.
-spec find(name()) -> {ok, term()} | error.
find(Name) ->
    case lookup(Name) of
        [{_, _Process, {handle, Handle}, _}] -> {ok, Handle};
        _ -> error
    end.

lookup(Name) ->
    try
        ets:lookup(?MODULE, Name)
    catch
        %% The application is not started.
        error:badarg -> []
    end.

%% @private Like {@link find/1}, but omits a handle whose client is being replaced.
-spec find_current(name()) -> {ok, term()} | error.
find_current(Name) ->
    case lookup(Name) of
        [{_, _Process, {handle, Handle}, #{client := {ClientName, Client}}}] ->
            case find(ClientName) of
                {ok, Client} -> {ok, Handle};
                _ -> error
            end;
        [{_, _Process, {handle, Handle}, _}] ->
            {ok, Handle};
        _ ->
            error
    end.

%% @private Whether the name's process has given up this handle, or is about to.
-spec is_outdated(name(), term()) -> boolean().
is_outdated(Name, Handle) -> not lists:member(find_current(Name), [{ok, Handle}, {ok, {published, Handle}}]).

%% @private Returns whether the name's process is alive, or `undefined' if the name is neither in use nor reserved.
-spec status(name()) -> {IsAlive :: boolean(), details()} | undefined.
status(Name) ->
    case lookup(Name) of
        [{_, Process, _, Details}] -> {is_process_alive(Process), Details};
        [] -> undefined
    end.

%% @private Adds details to the calling process's name. With `wait_ms', the name stays reserved while it restarts.
-spec describe(name(), details()) -> ok.
describe(Name, Details) -> gen_server:call(?MODULE, {describe, Name, self(), Details}).

%% @private Returns a handle and its owner process, which is `none' for a plain handle. Returns `undefined' if the name
%% has no handle.
-spec holder(hstreamdb:client() | none) -> {Handle :: term(), pid() | none} | undefined.
holder(Handle) when is_reference(Handle); Handle =:= none -> {Handle, none};
holder(#{handle := Handle}) -> {Handle, none};
holder(Name) ->
    case {find(Name), whereis_name(Name)} of
        {{ok, Handle}, Process} when is_pid(Process) -> {Handle, Process};
        _ -> undefined
    end.

%% @private Returns the owner process of a name that has a handle; `none' for a plain handle.
-spec whereis(name() | reference()) -> pid() | undefined | none.
whereis(Name) ->
    case holder(Name) of
        {_Handle, Process} -> Process;
        undefined -> undefined
    end.

%% @private Monitors a process that {@link holder/1} returned.
-spec watch(pid() | none) -> reference() | none.
watch(none) -> none;
watch(Process) -> erlang:monitor(process, Process).

%% @doc Sets the handle for the calling process's name.
-spec set_handle(name(), term()) -> ok.
set_handle(Name, Handle) -> gen_server:call(?MODULE, {set_handle, Name, self(), {handle, Handle}}).

%% @private Removes the handle from the calling process's name.
-spec unset_handle(name()) -> ok.
unset_handle(Name) ->
    case erlang:whereis(?MODULE) of
        undefined -> ok;
        _ -> gen_server:call(?MODULE, {set_handle, Name, self(), none})
    end.

%% @private Registers a handle for the lifetime of a process, replacing any existing entry.
-spec keep(name(), pid() | undefined, term()) -> ok.
keep(Name, Process, Handle) when is_pid(Process) ->
    case erlang:whereis(?MODULE) of
        undefined -> ok;
        _ -> gen_server:call(?MODULE, {keep, Name, Process, Handle})
    end;
keep(_Name, undefined, _Handle) ->
    ok.

%% @private
-spec forget(name()) -> ok.
forget(Name) ->
    case erlang:whereis(?MODULE) of
        undefined -> ok;
        _ -> unregister_name(Name)
    end.

%% @private Registers the calling process in the registry that a `gen_server' name selects. Any term is a valid name
%% here, so a failure is only logged.
-spec register_also(name()) -> ok.
register_also(Name) ->
    try register_in(Name) of
        yes -> ok;
        no -> warn_unregistered(Name)
    catch
        _:_ -> warn_unregistered(Name)
    end.

register_in({local, Atom}) when is_atom(Atom) ->
    true = erlang:whereis(Atom) =:= self() orelse register(Atom, self()),
    yes;
register_in({global, Term}) ->
    global:register_name(Term, self());
register_in({via, Module, Term}) when is_atom(Module) ->
    Module:register_name(Term, self());
register_in(_Name) ->
    yes.

warn_unregistered(Name) ->
    ?LOG_WARNING("~0tp is taken, or its registry is not running; send messages to {via, hstreamdb_names, Name} instead", [Name]).

%% @doc Registers a process under a name. Returns `no' if the name is taken.
-spec register_name(name(), pid()) -> yes | no.
register_name(Name, Process) -> gen_server:call(?MODULE, {register, Name, Process}).

%% @doc Removes a name.
-spec unregister_name(name()) -> ok.
unregister_name(Name) -> gen_server:call(?MODULE, {unregister, Name}).

%% @doc Returns the live process with this name, or `undefined'.
-spec whereis_name(name()) -> pid() | undefined.
whereis_name(Name) ->
    case lookup(Name) of
        [{_, Process, _, _}] ->
            %% The entry of a process that has exited may still exist.
            case is_process_alive(Process) of
                true -> Process;
                false -> undefined
            end;
        [] ->
            undefined
    end.

%% @doc Sends a message to the process with this name. Exits with `badarg' if there is none.
-spec send(name(), term()) -> pid().
send(Name, Message) ->
    case whereis_name(Name) of
        undefined ->
            exit({badarg, {Name, Message}});
        Process ->
            Process ! Message,
            Process
    end.

%% @private
-spec init([]) -> {ok, #{reference() => name()}}.
init([]) ->
    {ok, maps:from_list([{erlang:monitor(process, Process), Name} || {Name, Process, _, _} <- ets:tab2list(?MODULE)])}.

%% @private The state maps each monitor to its name.
-spec handle_call(tuple(), gen_server:from(), Monitors) -> {reply, yes | no | ok, Monitors} when Monitors :: #{reference() => name()}.
handle_call({register, Name, Process}, _From, Monitors) ->
    case ets:lookup(?MODULE, Name) of
        [{_, Other, _, _}] when Other =/= Process ->
            %% A supervisor can restart the process before its `DOWN' message arrives here.
            case is_process_alive(Other) of
                true -> {reply, no, Monitors};
                false -> {reply, yes, kept({Name, Process, none, #{}}, forgotten(Name, Monitors))}
            end;
        _ ->
            {reply, yes, kept({Name, Process, none, #{}}, Monitors)}
    end;
handle_call({set_handle, Name, Process, Handle}, _From, Monitors) ->
    %% If another process has taken the name in the meantime, its handle stays.
    case ets:lookup(?MODULE, Name) of
        [{_, Process, _, Details}] -> true = ets:insert(?MODULE, {Name, Process, Handle, maps:remove(failure, Details)});
        _ -> true
    end,
    {reply, ok, Monitors};
handle_call({describe, Name, Process, More}, _From, Monitors) ->
    _ = [ets:insert(?MODULE, {Name, Owner, Handle, maps:merge(Details, More)}) || {_, Owner, Handle, Details} <- lookup(Name), Owner =:= Process],
    {reply, ok, Monitors};
handle_call({keep, Name, Process, Handle}, _From, Monitors) ->
    {reply, ok, kept({Name, Process, {handle, Handle}, #{}}, forgotten(Name, Monitors))};
handle_call({unregister, Name}, _From, Monitors) ->
    {reply, ok, forgotten(Name, Monitors)}.

kept({Name, Process, _, _} = Entry, Monitors) ->
    true = ets:insert(?MODULE, Entry),
    Monitors#{erlang:monitor(process, Process) => Name}.

forgotten(Name, Monitors) ->
    true = ets:delete(?MODULE, Name),
    {Gone, Left} = lists:partition(fun({_, Each}) -> Each =:= Name end, maps:to_list(Monitors)),
    lists:foreach(fun({Monitor, _}) -> erlang:demonitor(Monitor, [flush]) end, Gone),
    maps:from_list(Left).

%% @private
-spec handle_cast(term(), Monitors) -> {noreply, Monitors} when Monitors :: #{reference() => name()}.
handle_cast(_Message, Monitors) -> {noreply, Monitors}.

%% @private
-spec handle_info(term(), Monitors) -> {noreply, Monitors} when Monitors :: #{reference() => name()}.
handle_info({'DOWN', Monitor, process, _Process, Reason}, Monitors) ->
    case maps:take(Monitor, Monitors) of
        {Name, Left} ->
            lists:foreach(fun(Entry) -> release(Entry, Reason) end, lookup(Name)),
            {noreply, Left};
        error ->
            {noreply, Monitors}
    end;
handle_info({expire, Name, Process}, Monitors) ->
    _ = [ets:delete(?MODULE, Name) || {_, Owner, _, _} <- lookup(Name), Owner =:= Process],
    {noreply, Monitors};
handle_info(_Message, Monitors) ->
    {noreply, Monitors}.

release({Name, Process, _, #{wait_ms := WaitMs} = Details}, Reason) ->
    _ = erlang:send_after(reserved_ms(Reason, WaitMs), self(), {expire, Name, Process}),
    ets:insert(?MODULE, {Name, Process, none, Details});
release({Name, _, _, _}, _Reason) ->
    ets:delete(?MODULE, Name).

reserved_ms(Reason, _WaitMs) when Reason =:= normal; Reason =:= shutdown; element(1, Reason) =:= shutdown -> ?RESTART_MS;
reserved_ms(_Reason, WaitMs) -> min(WaitMs, 16#FFFFFFFF).
