%% @private Stops a consumer that is outside any supervision tree when the VM shuts down.
%%
%% On SIGTERM, the VM stops the applications and then kills all other processes. This process belongs to the
%% application, so its `terminate/2' runs while the consumer's process is still alive.
-module(hstreamdb_shutdown).

-behaviour(gen_server).

-export([watch/2, start_link/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

%% The interval at which a consumer is checked for its end: before the shutdown, and during it.
-define(IDLE_CHECK_MS, 10000).
-define(STOP_CHECK_MS, 10).

-type target() :: pid() | hstreamdb:consumer().
-type state() :: {target(), TimeoutMs :: non_neg_integer()}.

-spec watch(target(), non_neg_integer()) -> ok.
watch(Target, TimeoutMs) when
    is_pid(Target), node(Target) =:= node(), is_integer(TimeoutMs), TimeoutMs >= 0;
    is_reference(element(1, Target)), is_integer(TimeoutMs), TimeoutMs >= 0
->
    {ok, _} = application:ensure_all_started(hstreamdb_erl),
    {ok, _} = supervisor:start_child(hstreamdb_shutdown_sup, [Target, TimeoutMs]),
    ok.

-spec start_link(target(), non_neg_integer()) -> gen_server:start_ret().
start_link(Target, TimeoutMs) -> gen_server:start_link(?MODULE, {Target, TimeoutMs}, []).

-spec init(state()) -> {ok, state(), timeout()}.
init(State) ->
    process_flag(trap_exit, true),
    {ok, State, ?IDLE_CHECK_MS}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, {error, unknown_call}, state(), timeout()}.
handle_call(_Request, _From, State) -> {reply, {error, unknown_call}, State, ?IDLE_CHECK_MS}.

-spec handle_cast(term(), state()) -> {noreply, state(), timeout()}.
handle_cast(_Message, State) -> {noreply, State, ?IDLE_CHECK_MS}.

-spec handle_info(term(), state()) -> {noreply, state(), timeout()} | {stop, normal, state()}.
handle_info(_Message, {Target, _} = State) ->
    case has_ended(Target) of
        true -> {stop, normal, State};
        false -> {noreply, State, ?IDLE_CHECK_MS}
    end.

-spec terminate(term(), state()) -> ok.
terminate(shutdown, {Process, TimeoutMs}) when is_pid(Process) ->
    %% The process stops its consumer with `close_ms', which may be longer.
    _ = [hstreamdb_nif:expect_exit(Handle, TimeoutMs) || {ok, {Handle, _}} <- [hstreamdb_consuming:consumer_of(Process)]],
    try
        gen_server:stop(Process, normal, TimeoutMs)
    catch
        %% The process has ended already, or its handler takes too long.
        exit:_ -> ok
    end;
terminate(shutdown, {{Handle, _} = Consumer, TimeoutMs}) ->
    ok = hstreamdb_nif:drain(Handle, TimeoutMs),
    %% The owner learns that delivery has ended only if it has demand.
    ok = hstreamdb_nif:grant(Handle, 1),
    await_end(Consumer);
terminate(_Reason, _State) ->
    ok.

%% The core ends a draining consumer within its timeout.
await_end(Consumer) ->
    case has_ended(Consumer) of
        true -> ok;
        false -> receive after ?STOP_CHECK_MS -> await_end(Consumer) end
    end.

has_ended(Process) when is_pid(Process) ->
    not is_process_alive(Process);
has_ended({Handle, _}) ->
    {ok, #{state := State}} = hstreamdb_nif:consumer_info(Handle),
    State =:= closed.
