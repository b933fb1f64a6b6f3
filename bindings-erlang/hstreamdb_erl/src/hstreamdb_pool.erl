%% @private The workers of an {@link hstreamdb_consumer}.
%%
%% The core decides which records may run together, and makes at most `concurrency' calls at a time. The pool only
%% passes each call to an idle worker. The consumer's process owns the pool, and is linked to the workers.
%%
%% A single worker stands in for that process: it has its name, and terminates with its reason.
-module(hstreamdb_pool).

-export([start/5, refill/1, submit/3, notify/2, pass/2, reply/3, handle_info/2, await_idle/1, decline_waiting/1, workers/1, stop/2]).
-export_type([t/0]).

-record(pool, {
    module :: module(),
    argument :: hstreamdb_secret:hidden(),
    name :: {ok, hstreamdb_names:name()} | error,
    size :: pos_integer(),
    watchdog :: pid(),
    idle = [] :: [pid()],
    %% All workers, with the calls of the busy ones.
    workers = #{} :: #{pid() => {hstreamdb_handler:t(), hstreamdb_handler:call()} | idle},
    %% The replies that wait for the call of a single worker.
    replies = [] :: [{gen_server:from(), term()}],
    %% A call can arrive just before the message that its worker is idle.
    waiting = queue:new() :: queue:queue({hstreamdb_handler:t(), hstreamdb_handler:call()})
}).
-opaque t() :: #pool{}.
%% After `stop', the owner must exit with the reason.
-type result() :: {ok, t()} | {stop, term(), t()}.

-spec start(module(), term(), {ok, hstreamdb_names:name()} | error, pos_integer(), pid()) -> {ok, t()} | {stop, term()}.
start(Module, Argument, Name, Size, Watchdog) ->
    case refill(#pool{module = Module, argument = hstreamdb_secret:hide(Argument), name = Name, size = Size, watchdog = Watchdog}) of
        {ok, Pool} ->
            {ok, Pool};
        {stop, Reason, Pool} ->
            ok = stop(Pool, shutdown),
            {stop, Reason}
    end.

%% Starts the missing workers.
-spec refill(t()) -> result().
refill(#pool{workers = Workers, size = Size} = Pool) when map_size(Workers) =:= Size ->
    dispatch(Pool);
refill(Pool) ->
    case add_worker(Pool) of
        {ok, Larger} -> refill(Larger);
        {error, Reason} -> {stop, Reason, Pool}
    end.

add_worker(#pool{module = Module, argument = Argument, idle = Idle, workers = Workers} = Pool) ->
    case hstreamdb_worker:start_link(Module, Argument, Pool#pool.name) of
        {ok, Worker} ->
            ok = hstreamdb_watchdog:adopt(Pool#pool.watchdog, Worker),
            {ok, Pool#pool{idle = [Worker | Idle], workers = Workers#{Worker => idle}}};
        {error, _} = Error ->
            Error
    end.

-spec submit(t(), hstreamdb_handler:t(), hstreamdb_handler:call()) -> result().
submit(#pool{waiting = Waiting} = Pool, Handler, Call) -> refill(Pool#pool{waiting = queue:in({Handler, Call}, Waiting)}).

dispatch(#pool{idle = Idle, workers = Workers} = Pool) ->
    case {queue:out(Pool#pool.waiting), Idle} of
        {{{value, {Handler, Call}}, Waiting}, [Worker | Others]} ->
            ok = hstreamdb_worker:handle(Worker, Handler, Call),
            dispatch(Pool#pool{idle = Others, workers = Workers#{Worker := {Handler, Call}}, waiting = Waiting});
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

%% Replies to a call. With a single worker it does so between handler calls, as a process without workers would.
-spec reply(t() | undefined, gen_server:from(), term()) -> t() | undefined.
reply(#pool{size = 1, idle = [], workers = Workers, replies = Replies} = Pool, From, Reply) when map_size(Workers) =:= 1 ->
    Pool#pool{replies = [{From, Reply} | Replies]};
reply(Pool, From, Reply) ->
    gen_server:reply(From, Reply),
    Pool.

replied(#pool{replies = Replies} = Pool) ->
    lists:foreach(fun({From, Reply}) -> gen_server:reply(From, Reply) end, Replies),
    Pool#pool{replies = []}.

%% Handles a message of the owner. Returns `unknown' unless it is from a worker.
-spec handle_info(term(), t()) -> result() | unknown.
handle_info({hstreamdb_idle, Worker}, #pool{idle = Idle, workers = Workers} = Pool) when is_map_key(Worker, Workers) ->
    dispatch(replied(Pool#pool{idle = [Worker | Idle], workers = Workers#{Worker := idle}}));
handle_info({'EXIT', Worker, Reason}, #pool{idle = Idle, workers = Workers} = Pool) when is_map_key(Worker, Workers) ->
    Smaller = Pool#pool{idle = lists:delete(Worker, Idle), workers = maps:remove(Worker, Workers)},
    case maps:get(Worker, Workers) of
        idle ->
            {stop, Reason, Smaller};
        {Handler, Call} ->
            case hstreamdb_handler:exited(Handler, Call, Reason) of
                true -> {ok, replied(Smaller)};
                false -> {stop, Reason, Smaller}
            end
    end;
handle_info(_Message, _Pool) ->
    unknown.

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
-spec stop(t(), Reason :: term()) -> ok.
stop(#pool{size = Size} = Pool, Reason) when Size > 1, Reason =/= shutdown ->
    stop(Pool, shutdown);
stop(#pool{workers = Workers}, Reason) ->
    maps:foreach(fun(Worker, _) -> exit(Worker, Reason) end, Workers),
    await_exits(Workers).

await_exits(Workers) when map_size(Workers) =:= 0 ->
    ok;
await_exits(Workers) ->
    receive
        {'EXIT', Worker, _} when is_map_key(Worker, Workers) -> await_exits(maps:remove(Worker, Workers))
    end.
