%% @private Kills the overdue handlers of an {@link hstreamdb_consumer}, and the workers that outlive its process.
%%
%% Both trap exits, so a link does not end them while a handler runs.
-module(hstreamdb_watchdog).

-behaviour(gen_server).

-include_lib("kernel/include/logger.hrl").

-export([start/0, adopt/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-type state() :: {Owner :: pid(), Workers :: #{pid() => reference()}}.

%% Starts a watchdog that ends with the calling process, and logs with its metadata.
-spec start() -> pid().
start() ->
    {ok, Watchdog} = gen_server:start(?MODULE, {self(), logger:get_process_metadata()}, []),
    Watchdog.

-spec adopt(pid(), pid()) -> ok.
adopt(Watchdog, Worker) -> gen_server:cast(Watchdog, {adopt, Worker}).

-spec init({pid(), logger:metadata()}) -> {ok, state()}.
init({Owner, Metadata}) ->
    logger:set_process_metadata(Metadata),
    _ = monitor(process, Owner),
    {ok, {Owner, #{}}}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, {error, unknown_call}, state()}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_call}, State}.

-spec handle_cast({adopt, pid()}, state()) -> {noreply, state()}.
handle_cast({adopt, Worker}, {Owner, Workers}) -> {noreply, {Owner, Workers#{Worker => monitor(process, Worker)}}}.

-spec handle_info(term(), state()) -> {noreply, state()} | {stop, normal, state()}.
handle_info({hstreamdb_overdue, Process, Call, Note}, {Owner, _} = State) ->
    ok = log(Process, Note, process_info(Process, current_stacktrace)),
    _ = Process =:= Owner andalso ?LOG_WARNING("an overdue handler call ends its consumer; to fail only the call, set on_crash to continue"),
    Monitor = monitor(process, Process),
    exit(Process, kill),
    receive
        {'DOWN', Monitor, process, _, _} -> ok = hstreamdb_nif:killed(Call)
    end,
    {noreply, State};
handle_info({'DOWN', _, process, Owner, _}, {Owner, Workers} = State) ->
    maps:foreach(fun(Worker, _) -> exit(Worker, kill) end, Workers),
    {stop, normal, State};
handle_info({'DOWN', _, process, Worker, _}, {Owner, Workers}) ->
    {noreply, {Owner, maps:remove(Worker, Workers)}};
handle_info(_Message, State) ->
    {noreply, State}.

log(Process, Note, {current_stacktrace, Stack}) ->
    #{subscription := Subscription} = logger:get_process_metadata(),
    ?LOG_ERROR(
        "killing process ~p: its handler of subscription ~ts has exceeded call_timeout_ms, max_ack_extension_ms or the timeout of a stop~ts~n~ts",
        [Process, Subscription, [[" (", Note, ")"] || Note =/= nil], hstreamdb_exception:format(exit, killed, Stack)]
    );
log(_Process, nil, undefined) ->
    ok;
log(Process, Note, undefined) ->
    log(Process, Note, {current_stacktrace, []}).
