%% @private The option `on_crash' of an {@link hstreamdb_consumer}: whether the crash of a call ends its process, and
%% which processes therefore make the calls.
-module(hstreamdb_crash_policy).

-include_lib("kernel/include/logger.hrl").

-export([new/1, workers/1, warn_of_short_limit/1, should_exit/2, restart/1]).
-export_type([t/0]).

%% The core's limit of `concurrency', and its default of `max_ack_extension_ms'.
-define(MAX_CONCURRENCY, 100000).
-define(DEFAULT_LIMIT_MS, 3600000).
%% The shortest time between two crashes that reach the same supervisor.
-define(RESTART_INTERVAL_MS, 60000).

-record(policy, {
    %% The atomic has the time from which the supervisor may see the next crash.
    on_crash :: continue | exit | unsupervised | {supervised, atomics:atomics_ref()},
    %% Whether a call that runs in the consumer's process can end it often.
    has_short_limit :: boolean(),
    workers :: non_neg_integer()
}).
-opaque t() :: #policy{}.

%% Call it in the process that starts the consumer, with the consumer's options.
-spec new(map()) -> t().
new(Options) ->
    Handler = maps:get(handler, Options, #{}),
    Chosen = maps:get(on_crash, Options, default),
    lists:member(Chosen, [default, continue, exit]) orelse error({wrong_option, on_crash, Chosen, "use continue or exit"}),
    OwnProcess = maps:get(own_process, Options, auto),
    lists:member(OwnProcess, [true, false, auto]) orelse error({wrong_option, own_process, OwnProcess, "use true, false or auto"}),
    Concurrency = integer(concurrency, Handler),
    %% `auto' adds no worker, because `init/1' runs before the subscription is known.
    Workers =
        case OwnProcess =:= true orelse needs_worker(Chosen, Handler) of
            _ when Concurrency > 1, Concurrency =< ?MAX_CONCURRENCY -> Concurrency;
            true -> 1;
            false -> 0
        end,
    HasShortLimit = Workers =:= 0 andalso Chosen =:= default andalso is_supervisor() andalso has_short_limit(Handler),
    OnError = hstreamdb_options:text(on_error, Handler),
    HasAction = lists:member(OnError, [<<"undefined">>, <<"nack">>, <<"reject">>]) orelse has_on_failure(Handler),
    #policy{on_crash = on_crash(Chosen, HasAction), has_short_limit = HasShortLimit, workers = Workers}.

has_on_failure(Handler) ->
    try
        element(1, hstreamdb_failure:split_options(Handler)) =/= undefined
    catch
        error:_ -> false
    end.

on_crash(default, true) ->
    continue;
on_crash(default, _Continues) ->
    case is_supervisor() of
        true -> {supervised, restart_clock()};
        false -> unsupervised
    end;
on_crash(Chosen, _Continues) ->
    Chosen.

%% Only killing its process ends an overdue call. A worker needs one of these options, because it changes `self()'.
needs_worker(default, Handler) -> integer(call_timeout_ms, Handler) > 0;
needs_worker(Chosen, _Handler) -> Chosen =:= continue.

%% One restart in an hour exhausts no supervisor.
has_short_limit(Handler) ->
    LimitMs = integer(max_ack_extension_ms, Handler),
    LimitMs > 0 andalso LimitMs < ?DEFAULT_LIMIT_MS.

%% Call it once if the calls do not get their own processes.
-spec warn_of_short_limit(t()) -> ok.
warn_of_short_limit(#policy{has_short_limit = true}) ->
    ?LOG_WARNING(
        "a call that exceeds max_ack_extension_ms ends this consumer, so one slow record can use up the restarts of "
        "its supervisor; set on_crash to continue to fail only the call, or to exit to keep the restart"
    );
warn_of_short_limit(#policy{}) ->
    ok.

is_supervisor() -> element(1, proc_lib:translate_initial_call(self())) =:= supervisor.

%% The supervisor's dictionary keeps it, because it must outlast a restart, and its children share the restart intensity.
restart_clock() ->
    case get(?MODULE) of
        undefined ->
            Clock = atomics:new(1, []),
            ok = atomics:put(Clock, 1, erlang:monotonic_time(millisecond)),
            _ = put(?MODULE, Clock),
            Clock;
        Clock ->
            Clock
    end.

%% Returns the supervisor's restart type for a consumer with these options. One that has caught up stays ended.
-spec restart(map()) -> #{restart => transient}.
restart(Options) ->
    maps:from_list([{restart, transient} || hstreamdb_options:text(until_caught_up, maps:get(handler, Options, #{})) =:= <<"true">>]).

%% Returns the number of workers. With 0, the consumer's process makes the calls, or starts their processes.
-spec workers(t()) -> non_neg_integer().
workers(#policy{workers = Workers}) -> Workers.

%% Returns whether the consumer's process exits after the crash that has just happened.
-spec should_exit(t(), HasOwnProcess :: boolean()) -> boolean().
should_exit(#policy{on_crash = OnCrash}, true) ->
    OnCrash =:= exit;
should_exit(Policy, false) ->
    should_exit(Policy).

should_exit(#policy{on_crash = {supervised, Clock}}) ->
    {Due, Now} = {atomics:get(Clock, 1), erlang:monotonic_time(millisecond)},
    Now >= Due andalso atomics:compare_exchange(Clock, 1, Due, Now + ?RESTART_INTERVAL_MS) =:= ok andalso warn_of_exit();
should_exit(#policy{on_crash = unsupervised}) ->
    warn_of_exit();
should_exit(#policy{on_crash = Chosen}) ->
    Chosen =:= exit.

warn_of_exit() ->
    ?LOG_WARNING("a crashed handler call ends its consumer; to fail only the call, set on_error to nack or on_crash to continue"),
    true.

%% A missing or invalid option counts as 0. The core refuses an invalid one later.
integer(Name, Handler) ->
    case string:to_integer(hstreamdb_options:text(Name, Handler)) of
        {error, _} -> 0;
        {Integer, _} -> Integer
    end.
