%% @private The workers of an {@link hstreamdb_consumer} whose `concurrency' is above 1.
%%
%% The core decides which records may run together, and makes at most `concurrency' calls at a time. The pool only
%% passes each call to an idle worker. The consumer's process owns the pool, and is linked to the workers.
-module(hstreamdb_pool).

-export([concurrency/1, start/4, submit/3, notify/2, pass/2, handle_info/2, await_idle/1, decline_waiting/1, workers/1, stop/1]).
-export_type([t/0]).

%% The core's limit.
-define(MAX_CONCURRENCY, 100000).

-record(pool, {
    module :: module(),
    argument :: hstreamdb_secret:hidden(),
    size :: pos_integer(),
    watchdog :: pid(),
    idle = [] :: [pid()],
    %% All workers, with the consumer and task of the busy ones.
    workers = #{} :: #{pid() => {hstreamdb:consumer(), reference()} | idle},
    %% A call can arrive just before the message that its worker is idle.
    waiting = queue:new() :: queue:queue({hstreamdb_handler:t(), hstreamdb_handler:call()})
}).
-opaque t() :: #pool{}.
%% After `stop', the owner must exit with the reason.
-type result() :: {ok, t()} | {stop, term(), t()}.

%% Returns the `concurrency' of handler options. An invalid one counts as 1, and the core refuses it later.
-spec concurrency(hstreamdb:options()) -> pos_integer().
concurrency(Options) ->
    try
        {[Given], _} = hstreamdb_core:split_options([concurrency], Options),
        to_integer(Given)
    of
        Count when Count >= 1, Count =< ?MAX_CONCURRENCY -> Count;
        _ -> 1
    catch
        error:_ -> 1
    end.

to_integer(Number) when is_number(Number) -> trunc(Number);
to_integer(Text) -> binary_to_integer(string:trim(hstreamdb_term:text(Text))).

-spec start(module(), term(), pos_integer(), pid()) -> {ok, t()} | {stop, term()}.
start(Module, Argument, Size, Watchdog) ->
    fill(#pool{module = Module, argument = hstreamdb_secret:hide(Argument), size = Size, watchdog = Watchdog}).

fill(#pool{workers = Workers, size = Size} = Pool) when map_size(Workers) =:= Size ->
    {ok, Pool};
fill(Pool) ->
    case add_worker(Pool) of
        {ok, Larger} ->
            fill(Larger);
        {error, Reason} ->
            ok = stop(Pool),
            {stop, Reason}
    end.

add_worker(#pool{module = Module, argument = Argument, idle = Idle, workers = Workers} = Pool) ->
    case hstreamdb_worker:start_link(Module, Argument) of
        {ok, Worker} ->
            ok = hstreamdb_watchdog:adopt(Pool#pool.watchdog, Worker),
            {ok, Pool#pool{idle = [Worker | Idle], workers = Workers#{Worker => idle}}};
        {error, _} = Error ->
            Error
    end.

-spec submit(t(), hstreamdb_handler:t(), hstreamdb_handler:call()) -> result().
submit(#pool{waiting = Waiting} = Pool, Handler, Call) -> dispatch(Pool#pool{waiting = queue:in({Handler, Call}, Waiting)}).

dispatch(#pool{idle = Idle, workers = Workers, size = Size} = Pool) ->
    case {queue:out(Pool#pool.waiting), Idle} of
        {{{value, {Handler, {_, Consumer, Task, _, _} = Call}}, Waiting}, [Worker | Others]} ->
            ok = hstreamdb_worker:handle(Worker, Handler, Call),
            dispatch(Pool#pool{idle = Others, workers = Workers#{Worker := {Consumer, Task}}, waiting = Waiting});
        %% A killed worker is replaced when it is needed, so not during a stop.
        {{{value, _}, _}, []} when map_size(Workers) < Size ->
            case add_worker(Pool) of
                {ok, Larger} -> dispatch(Larger);
                {error, Reason} -> {stop, Reason, Pool}
            end;
        _ ->
            {ok, Pool}
    end.

%% Passes an event to every worker.
-spec notify(t(), hstreamdb:event()) -> ok.
notify(#pool{workers = Workers}, Event) ->
    maps:foreach(fun(Worker, _) -> hstreamdb_worker:notify(Worker, Event) end, Workers).

%% Passes a call to one worker, preferably an idle one, and any other message to every worker.
-spec pass(t(), hstreamdb_handler:message()) -> result().
pass(#pool{workers = Workers} = Pool, Message) when map_size(Workers) =:= 0 ->
    case add_worker(Pool) of
        {ok, Larger} -> pass(Larger, Message);
        {error, Reason} -> {stop, Reason, Pool}
    end;
pass(#pool{idle = Idle, workers = Workers} = Pool, {call, _, _} = Call) ->
    ok = hstreamdb_worker:pass(hd(Idle ++ maps:keys(Workers)), Call),
    {ok, Pool};
pass(#pool{workers = Workers} = Pool, Message) ->
    maps:foreach(fun(Worker, _) -> hstreamdb_worker:pass(Worker, Message) end, Workers),
    {ok, Pool}.

%% Handles a message of the owner. Returns `unknown' unless it is from a worker.
-spec handle_info(term(), t()) -> result() | unknown.
handle_info({hstreamdb_idle, Worker}, #pool{idle = Idle, workers = Workers} = Pool) when is_map_key(Worker, Workers) ->
    dispatch(Pool#pool{idle = [Worker | Idle], workers = Workers#{Worker := idle}});
handle_info({'EXIT', Worker, Reason}, #pool{idle = Idle, workers = Workers} = Pool) when is_map_key(Worker, Workers) ->
    Smaller = Pool#pool{idle = lists:delete(Worker, Idle), workers = maps:remove(Worker, Workers)},
    case maps:get(Worker, Workers) of
        idle ->
            {stop, Reason, Smaller};
        {{Consumer, _}, Task} ->
            case hstreamdb_nif:is_overdue(Task) of
                true ->
                    dispatch(Smaller);
                false ->
                    ok = hstreamdb_nif:stop_delivery(Consumer),
                    ok = abandon(Task),
                    {stop, Reason, Smaller}
            end
    end;
handle_info(_Message, _Pool) ->
    unknown.

%% Completes the task of a worker that has exited. A call that was still in its mailbox does not count as an attempt.
abandon(Task) ->
    _ = hstreamdb_nif:is_unstarted(Task) andalso hstreamdb_nif:interrupt(Task),
    hstreamdb_nif:failed(Task, exiting, <<"its process is gone">>).

-spec workers(t() | undefined) -> #{pid() => term()}.
workers(undefined) -> #{};
workers(#pool{workers = Workers}) -> Workers.

%% Waits for the busy workers of a consumer that has ended, because the exit of one may be the cause. The watchdog
%% kills those whose handlers still run.
-spec await_idle(t()) -> result().
await_idle(#pool{idle = Idle, workers = Workers} = Pool) when length(Idle) =:= map_size(Workers) ->
    {ok, Pool};
await_idle(#pool{workers = Workers} = Pool) ->
    Message =
        receive
            {hstreamdb_idle, Worker} = Done when is_map_key(Worker, Workers) -> Done;
            {'EXIT', Worker, _} = Exit when is_map_key(Worker, Workers) -> Exit
        end,
    case handle_info(Message, Pool) of
        {ok, Next} -> await_idle(Next);
        {stop, _, _} = Stop -> Stop
    end.

-spec decline_waiting(t()) -> t().
decline_waiting(#pool{waiting = Waiting} = Pool) ->
    lists:foreach(fun({_Handler, Call}) -> hstreamdb_handler:decline(Call) end, queue:to_list(Waiting)),
    Pool#pool{waiting = queue:new()}.

%% Shuts the workers down in parallel, and waits for them.
-spec stop(t()) -> ok.
stop(#pool{workers = Workers}) ->
    maps:foreach(fun(Worker, _) -> exit(Worker, shutdown) end, Workers),
    await_exits(Workers).

await_exits(Workers) when map_size(Workers) =:= 0 ->
    ok;
await_exits(Workers) ->
    receive
        {'EXIT', Worker, _} when is_map_key(Worker, Workers) -> await_exits(maps:remove(Worker, Workers))
    end.
