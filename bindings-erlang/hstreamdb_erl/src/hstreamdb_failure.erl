%% @private Describes a failed handler call to the option `on_failure' and to the log.
-module(hstreamdb_failure).

-include_lib("kernel/include/logger.hrl").

-export([split_options/1, new/3, text/1, decide/2, log/4, log_advice/1]).
-export_type([on_failure/0]).

-type on_failure() :: fun((hstreamdb_consumer:failure()) -> hstreamdb_consumer:action()) | undefined.

-define(MAX_DELAY_MS, 86400000).
-define(ACTIONS, [default, skip, acknowledge, nack, reject, stop]).
-define(RESULTS, "a handler must return its state too: {ok, State} or {error, Reason, State}").

%% Takes `on_failure' out of the handler options.
-spec split_options(hstreamdb:options()) -> {on_failure(), map()}.
split_options(Options) ->
    {[OnFailure], Rest} = hstreamdb_core:split_options([on_failure], Options),
    OnFailure =:= undefined orelse is_function(OnFailure, 1) orelse error({wrong_option, on_failure}),
    {OnFailure, Rest}.

-spec new(hstreamdb:batch() | hstreamdb:received(), pos_integer(), {atom(), term()} | {atom(), term(), [tuple()]}) ->
    hstreamdb_consumer:failure().
new(Input, Tries, {Class, Reason, Stack}) ->
    (new(Input, Tries, {raised, Reason}))#{class => Class, stacktrace => Stack};
new(#{records := _} = Batch, Tries, {Kind, Reason}) ->
    #{kind => Kind, reason => Reason, tries => Tries, batch => Batch};
new(Record, Tries, {Kind, Reason}) ->
    #{kind => Kind, reason => Reason, tries => Tries, record => Record}.

%% Returns the reason for a dead letter.
-spec text(hstreamdb_consumer:failure()) -> binary().
text(#{class := error, reason := {bad_return_value, ok}}) -> <<"error:{bad_return_value,ok}; " ?RESULTS>>;
text(#{class := Class, reason := Reason}) -> hstreamdb_exception:summary(Class, Reason);
text(#{kind := invalid, reason := #{message := Message}}) -> Message;
text(#{reason := Reason}) -> hstreamdb_term:reason(Reason).

%% Calls `on_failure'. Its exception stops the consumer, because any other action could lose the records.
-spec decide(on_failure(), hstreamdb_consumer:failure()) -> hstreamdb_consumer:action().
decide(undefined, _Failure) ->
    default;
decide(OnFailure, Failure) ->
    try
        action(OnFailure(Failure))
    catch
        Class:Reason:Stack ->
            Text = hstreamdb_exception:format(Class, Reason, hstreamdb_secret:without_arguments(Stack)),
            ?LOG_ERROR("on_failure has failed, so the consumer stops; return default for the failures that it leaves to the options~n~ts", [Text]),
            stop
    end.

action({Tag, Ms} = Action) when (Tag =:= nack orelse Tag =:= retry), is_integer(Ms), Ms >= 0, Ms =< ?MAX_DELAY_MS ->
    Action;
action(Nothing) when Nothing =:= ok; Nothing =:= undefined; Nothing =:= nil ->
    default;
action(Other) ->
    case lists:member(Other, ?ACTIONS) of
        true ->
            Other;
        false ->
            Text = "on_failure returned ~0tP, so the options apply; return one of ~0tp, {nack, Ms} or {retry, Ms} with at most 24 hours",
            Shown = hstreamdb_secret:outline(Other),
            ?LOG_WARNING(Text, [Shown, 10, ?ACTIONS]),
            default
    end.

%% Logs an exception with what happens next to its records.
-spec log(module(), binary(), hstreamdb_consumer:failure(), NextStep :: binary() | nil) -> ok.
log(Module, Subscription, #{class := Class, reason := Reason, stacktrace := Stack, tries := Tries} = Failure, NextStep) ->
    [Input] = maps:values(maps:with([record, batch], Failure)),
    Attempt = lists:max([1 | [Count || #{delivery_count := Count} <- [Input], is_integer(Count)]]),
    Retry = [io_lib:format(", try ~b", [Tries]) || Tries > 1],
    Call = describe(Input),
    Notes = [["; ", Note] || Note <- [NextStep | advice(Failure)], Note =/= nil],
    ?LOG_ERROR(
        "~tp:~ts of subscription ~ts (attempt ~b~ts)~ts~n~ts",
        [Module, Call, Subscription, Attempt, Retry, Notes, hstreamdb_exception:format(Class, Reason, Stack)],
        #{crash_reason => {Reason, Stack}}
    ).

%% For an exception that `gen_server' logs.
-spec log_advice(hstreamdb_consumer:failure()) -> ok.
log_advice(Failure) -> lists:foreach(fun(Text) -> ?LOG_ERROR("~ts", [Text]) end, advice(Failure)).

advice(#{class := error, reason := {bad_return_value, _}}) ->
    [?RESULTS];
advice(#{reason := Reason, record := Record, stacktrace := [{_, handle_record, _, _} | _]}) when
    Reason =:= function_clause orelse element(1, Reason) =:= badkey andalso element(2, Reason) =:= value, not is_map_key(codec, Record)
->
    ["without the option codec, a record has no key value; hstreamdb:value/1 decodes it"];
advice(_Failure) ->
    [].

describe(#{id := Id}) -> ["handle_record/2 failed on record ", hstreamdb_term:id_to_binary(Id)];
describe(#{records := [#{id := Id} | _]}) -> ["handle_records/2 failed on the batch from ", hstreamdb_term:id_to_binary(Id)];
describe(#{}) -> "handle_records/2 failed on a batch".
