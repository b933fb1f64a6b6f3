%% @private Runs a function in a new process that traps no exits, and whose links and resources end with it.
-module(hstreamdb_own_process).

-export([run/1, run/2, result/1]).
-export([main/4]).
-export_type([ending/1]).

%% The time for a child that traps exits to terminate, as under a supervisor.
-define(SHUTDOWN_MS, 5000).

%% `exited' means that an exit signal has ended the process.
-type ending(Result) :: {returned, Result} | {raised, error | exit | throw, Reason :: term(), [tuple()]} | {exited, Reason :: term()}.

%% Returns when the process has ended. It is linked to the caller, which survives `exited' only if it traps exits.
-spec run(fun(() -> Result)) -> ending(Result).
run(Function) -> run(Function, none).

%% For a `gen_server' that traps exits. It calls `OnStop' when it is asked to stop. The request stays in its mailbox.
-spec run(fun(() -> Result), OnStop :: fun(() -> term()) | none) -> ending(Result).
run(Function, OnStop) ->
    Tag = make_ref(),
    {Process, Monitor} = proc_lib:spawn_opt(?MODULE, main, [Function, Tag, callers(), logger:get_process_metadata()], [link, monitor]),
    Reason = await_end(Monitor, OnStop),
    ok = forget_link(Process),
    ending(Tag, Reason).

await_end(Monitor, none) ->
    receive
        {'DOWN', Monitor, process, _, Reason} -> Reason
    end;
await_end(Monitor, OnStop) ->
    {parent, Parent} = process_info(self(), parent),
    receive
        {'DOWN', Monitor, process, _, Reason} -> Reason;
        {'EXIT', Parent, _} = Request -> await_end(Monitor, OnStop, Request);
        {system, _, {terminate, _}} = Request -> await_end(Monitor, OnStop, Request)
    end.

await_end(Monitor, OnStop, Request) ->
    self() ! Request,
    _ = OnStop(),
    await_end(Monitor, none).

%% Returns the function's result, or raises its exception or exit reason in the calling process.
-spec result(ending(Result)) -> Result.
result({returned, Result}) -> Result;
result({raised, Class, Reason, Stack}) -> erlang:raise(Class, Reason, Stack);
result({exited, Reason}) -> exit(Reason).

-spec main(fun(() -> term()), reference(), [pid(), ...], logger:metadata() | undefined) -> no_return().
main(Function, Tag, [Caller | _] = Callers, Metadata) ->
    _ = is_map(Metadata) andalso logger:set_process_metadata(Metadata),
    _ = put('$callers', Callers),
    Ending = call(Function),
    unlink(Caller),
    Caller ! {Tag, Ending, descendants(self())},
    %% With `normal', the linked processes would run on.
    exit(shutdown).

%% Elixir's libraries find the owner of a database sandbox or a mock in this list.
callers() ->
    case get('$callers') of
        undefined -> [self()];
        Earlier -> [self() | Earlier]
    end.

call(Function) ->
    try
        {returned, Function()}
    catch
        Class:Reason:Stack -> {raised, Class, Reason, Stack}
    end.

%% Only the processes that it has spawned count, because a registry or a pool links to its users too.
descendants(Parent) ->
    Links = [Peer || {links, Peers} <- [process_info(Parent, links)], Peer <- Peers, is_pid(Peer), node(Peer) =:= node()],
    [Each || Child <- Links, process_info(Child, parent) =:= {parent, Parent}, Each <- [Child | descendants(Child)]].

forget_link(Process) ->
    unlink(Process),
    receive
        {'EXIT', Process, _} -> ok
    after 0 -> ok
    end.

ending(Tag, Reason) ->
    receive
        {Tag, Ending, Descendants} ->
            DeadlineMs = erlang:monotonic_time(millisecond) + ?SHUTDOWN_MS,
            lists:foreach(fun(Each) -> await_exit(Each, DeadlineMs) end, Descendants),
            Ending
    after 0 -> {exited, Reason}
    end.

await_exit(Process, DeadlineMs) ->
    Monitor = monitor(process, Process),
    receive
        {'DOWN', Monitor, process, _, _} -> ok
    after max(0, DeadlineMs - erlang:monotonic_time(millisecond)) ->
        exit(Process, kill),
        receive
            {'DOWN', Monitor, process, _, _} -> ok
        end
    end.
