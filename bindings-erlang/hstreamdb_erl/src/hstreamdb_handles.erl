%% @private Resolves names and pids to handles. A call waits for a process that is opening or restarting.
%%
%% The caller polls, so a process that is busy connecting or closing does not have to answer. Errors get the client's
%% atom for an absent value.
-module(hstreamdb_handles).

-export([with_handle/2, with_handle/3, with_producer/2, with_producer/3, with_consumer/2, with_process/2, await/2]).

-define(IS_HANDLE(Term), (is_reference(Term) orelse is_map_key(handle, Term))).
-define(IS_CONSUMER(Term), (tuple_size(Term) =:= 2 andalso is_reference(element(1, Term)) andalso is_reference(element(2, Term)))).
%% The wait for a process that names no timeout of its own.
-define(WAIT_MS, 30000).
-define(MAX_POLL_MS, 32).
%% How often a call is made if its handle is replaced each time.
-define(MAX_TRIES, 3).

-type failed() :: {error, hstreamdb:error()}.
%% `default' is the timeout that the process was configured with.
-type wait() :: timeout() | default.

%% Calls `Function' with the native handle of a client or a producer.
-spec with_handle(term(), fun((reference()) -> Result)) -> Result | failed().
with_handle(Target, Function) -> with_handle(Target, default, Function).

-spec with_handle(term(), wait(), fun((reference()) -> Result)) -> Result | failed().
with_handle(Target, _Wait, Function) when ?IS_HANDLE(Target) ->
    hstreamdb_absent:in_error(Target, Function(hstreamdb_core:handle(Target)));
with_handle(Name, Wait, Function) ->
    hstreamdb_absent:in_error(Name, by_name(Name, Wait, fun(Handle) -> Function(hstreamdb_core:handle(Handle)) end, ?MAX_TRIES)).

%% Like {@link with_handle/2}, but keeps the codec of a producer. The target may also be a client.
-spec with_producer(hstreamdb:producer(), fun((hstreamdb_appending:producer()) -> Result)) -> Result | failed().
with_producer(Target, Function) -> with_producer(Target, default, Function).

-spec with_producer(hstreamdb:producer(), wait(), fun((hstreamdb_appending:producer()) -> Result)) -> Result | failed().
with_producer(Target, _Wait, Function) when ?IS_HANDLE(Target) ->
    hstreamdb_absent:in_error(Target, Function(Target));
with_producer(Name, Wait, Function) ->
    hstreamdb_absent:in_error(Name, by_name(Name, Wait, fun(Producer) -> if_running(Name, Producer, Function) end, ?MAX_TRIES)).

%% The caller of an asynchronous append may be the first to find that a named producer has stopped.
if_running(Name, Producer, Function) ->
    case replace_stopped(Name, Producer) of
        ok ->
            case Function(Producer) of
                {error, _} = Error ->
                    _ = replace_stopped(Name, Producer),
                    Error;
                Result ->
                    Result
            end;
        {error, #{message := Message} = Error} = Stopped ->
            case hstreamdb_succession:is_fenced(Stopped) of
                true -> {error, Error#{message := <<Message/binary, "; to take the name back, call hstreamdb_producer:reset/1">>}};
                false -> {error, Error#{kind := closed}}
            end
    end.

replace_stopped(Name, Producer) ->
    Status =
        case hstreamdb_nif:is_client(hstreamdb_core:handle(Producer)) of
            true -> ok;
            false -> hstreamdb_nif:check_running(hstreamdb_core:handle(Producer))
        end,
    _ = Status =:= ok orelse hstreamdb_handle_owner:replace(Name, Producer, Status),
    Status.

by_name(Name, Wait, Function, Tries) ->
    case resolve(Name, Wait, fun handle/1) of
        {ok, Handle} ->
            case Function(Handle) of
                {error, #{kind := closed, may_have_been_applied := false}} = Error when Tries > 1 ->
                    case hstreamdb_names:is_outdated(Name, Handle) of
                        true -> by_name(Name, Wait, Function, Tries - 1);
                        false -> Error
                    end;
                Result ->
                    Result
            end;
        {error, _} = Error ->
            Error
    end.

%% Returns the handle for a name. Exits with `noproc' if no process has the name, or is about to take it again.
-spec await(hstreamdb_names:name(), wait()) -> {ok, term()} | failed().
await(Name, Wait) -> await(Name, Wait, fun handle/1).

handle(Name) ->
    case hstreamdb_names:find_current(Name) of
        {ok, {published, opening}} -> error;
        {ok, {published, Producer}} -> {ok, Producer};
        Found -> Found
    end.

%% Calls `Function' with a consumer, or with the one that an {@link hstreamdb_consumer} process runs.
-spec with_consumer(hstreamdb:consumer_or_process(), fun((hstreamdb:consumer()) -> Result)) -> Result | failed().
with_consumer(Consumer, Function) when ?IS_CONSUMER(Consumer) ->
    hstreamdb_absent:in_error(Consumer, Function(Consumer));
with_consumer(Target, Function) ->
    Find = fun(_Target) -> hstreamdb_consuming:consumer_of(process(Target)) end,
    %% A callback cannot wait for its own process to subscribe.
    Wait =
        case hstreamdb_consuming:is_own_process(process(Target)) of
            true -> 0;
            false -> default
        end,
    apply_to(Target, resolve(Target, Wait, Find), fun(Consumer) -> with_consumer(Consumer, Function) end).

%% Calls `Function' with a consumer, or with the pid of an {@link hstreamdb_consumer} process.
-spec with_process(hstreamdb:consumer_or_process(), fun((hstreamdb:consumer() | pid()) -> Result)) -> Result | failed().
with_process(Target, Function) when is_pid(Target); ?IS_CONSUMER(Target) ->
    hstreamdb_absent:in_error(Target, Function(Target));
with_process(Name, Function) ->
    Find = fun(_Name) ->
        case process(Name) of
            undefined -> error;
            Process -> {ok, Process}
        end
    end,
    apply_to(Name, resolve(Name, default, Find), Function).

apply_to(_Target, {ok, Found}, Function) -> Function(Found);
apply_to(Target, {error, _} = Error, _Function) -> hstreamdb_absent:in_error(Target, Error).

process(Process) when is_pid(Process) -> Process;
process(Name) -> hstreamdb_names:whereis_name(Name).

%% Like await/3, unless the application's `when_not_ready' is `exit'.
resolve(Target, Wait, Find) ->
    case Find(Target) of
        error ->
            case application:get_env(hstreamdb_erl, when_not_ready, wait) of
                wait -> await(Target, Wait, Find);
                exit -> exit(noproc(Target));
                Other -> error({bad_config, {when_not_ready, Other, "expected wait or exit"}})
            end;
        Found ->
            Found
    end.

noproc(Target) -> {noproc, {hstreamdb_names, handle, [Target]}}.

await(Target, Wait, Find) ->
    case Find(Target) of
        error -> poll(Target, Find, {erlang:monotonic_time(millisecond), Wait}, 1, false);
        Found -> Found
    end.

poll(Target, Find, {Start, Wait} = Timer, PauseMs, WasAlive) ->
    case status(Target) of
        undefined when WasAlive ->
            failed(closed, Target, "has stopped before it was ready", #{});
        undefined ->
            exit(noproc(Target));
        {IsAlive, Details} ->
            WaitedMs = erlang:monotonic_time(millisecond) - Start,
            LimitMs = limit(Wait, Details),
            %% A handler that waited during a stop would delay the restart that it waits for.
            case {WaitedMs >= LimitMs, hstreamdb_handler:is_cancelled()} of
                {true, _} ->
                    failed(unavailable, Target, io_lib:format("is not ready after ~b ms", [WaitedMs]), Details);
                {false, true} ->
                    failed(unavailable, Target, "is not ready and the calling handler is cancelled", Details);
                {false, false} ->
                    timer:sleep(min(WaitedMs + PauseMs, LimitMs) - WaitedMs),
                    case Find(Target) of
                        error -> poll(Target, Find, Timer, min(2 * PauseMs, ?MAX_POLL_MS), WasAlive orelse IsAlive);
                        Found -> Found
                    end
            end
    end.

status(Process) when is_pid(Process) ->
    case is_process_alive(Process) of
        true -> {true, #{}};
        false -> undefined
    end;
status(Name) ->
    hstreamdb_names:status(Name).

limit(default, Details) -> maps:get(wait_ms, Details, ?WAIT_MS);
limit(Timeout, _Details) -> Timeout.

failed(Kind, Target, What, Details) ->
    Cause = [["; its last failure was: ", Message] || #{failure := Message} <- [Details]],
    Text = [io_lib:format("the process ~0tp ", [Target]), What, ", so the call was not sent", Cause],
    {error, Error} = hstreamdb_reply:failed(Kind, unicode:characters_to_binary(Text), false),
    {error, Error#{retryable := Kind =:= unavailable}}.
