%% @doc A registry for client, producer and consumer processes. Names can be any term, and `{via, hstreamdb_names,
%% Name}' works.
%%
%% Handles are stored in an ETS table, so a call to a named producer does not pass through its process.
-module(hstreamdb_names).

-behaviour(gen_server).

-export([register_name/2, unregister_name/1, whereis_name/1, send/2]).
-export([handle/1, find/1, holder/1, watch/1, set_handle/2, unset_handle/1, whereis/1, keep/3, forget/1]).
-export([start_link/0, init/1, handle_call/3, handle_cast/2, handle_info/2]).
-export_type([name/0]).

-type name() :: term().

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
    try ets:lookup(?MODULE, Name) of
        [{_, _Process, {handle, Handle}}] -> {ok, Handle};
        _ -> error
    catch
        %% The application is not started.
        error:badarg -> error
    end.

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

-spec register_name(name(), pid()) -> yes | no.
register_name(Name, Process) -> gen_server:call(?MODULE, {register, Name, Process}).

-spec unregister_name(name()) -> ok.
unregister_name(Name) -> gen_server:call(?MODULE, {unregister, Name}).

-spec whereis_name(name()) -> pid() | undefined.
whereis_name(Name) ->
    try ets:lookup(?MODULE, Name) of
        [{_, Process, _}] ->
            %% The entry of a process that has just exited may still exist.
            case is_process_alive(Process) of
                true -> Process;
                false -> undefined
            end;
        [] ->
            undefined
    catch
        error:badarg -> undefined
    end.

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
    ?MODULE = ets:new(?MODULE, [named_table, protected, {read_concurrency, true}]),
    {ok, #{}}.

%% @private The state maps each monitor to its name.
-spec handle_call(tuple(), gen_server:from(), Monitors) -> {reply, yes | no | ok, Monitors} when Monitors :: #{reference() => name()}.
handle_call({register, Name, Process}, _From, Monitors) ->
    case ets:lookup(?MODULE, Name) of
        [{_, Other, _}] when Other =/= Process ->
            %% A supervisor can restart the process before its `DOWN' message arrives here.
            case is_process_alive(Other) of
                true -> {reply, no, Monitors};
                false -> {reply, yes, kept({Name, Process, none}, forgotten(Name, Monitors))}
            end;
        _ ->
            {reply, yes, kept({Name, Process, none}, Monitors)}
    end;
handle_call({set_handle, Name, Process, Handle}, _From, Monitors) ->
    %% If another process has taken the name in the meantime, its handle stays.
    case ets:lookup(?MODULE, Name) of
        [{_, Process, _}] -> true = ets:insert(?MODULE, {Name, Process, Handle});
        _ -> true
    end,
    {reply, ok, Monitors};
handle_call({keep, Name, Process, Handle}, _From, Monitors) ->
    {reply, ok, kept({Name, Process, {handle, Handle}}, forgotten(Name, Monitors))};
handle_call({unregister, Name}, _From, Monitors) ->
    {reply, ok, forgotten(Name, Monitors)}.

kept({Name, Process, _} = Entry, Monitors) ->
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
handle_info({'DOWN', Monitor, process, _Process, _Reason}, Monitors) ->
    case maps:take(Monitor, Monitors) of
        {Name, Left} ->
            true = ets:delete(?MODULE, Name),
            {noreply, Left};
        error ->
            {noreply, Monitors}
    end;
handle_info(_Message, Monitors) ->
    {noreply, Monitors}.
