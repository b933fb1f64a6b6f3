%% @private Converts the options of an append: sequence numbers, idempotency keys, delivery times and the timeout.
-module(hstreamdb_append_options).

-include_lib("kernel/include/logger.hrl").
-include("hstreamdb.hrl").

-export([single/1, bulk/1, direct/1, check/3, deadline/1, annotations/2, time_left/2, looks_like_options/1]).
-export_type([t/0, annotations/0]).

%% The empty map stands for no options. The deadline is in monotonic milliseconds.
-type t() :: #{sequences => [non_neg_integer()], annotations => {Keys :: term(), Times :: term(), Delays :: term()}, deadline => integer()}.
%% Each list is empty, or has one item per record.
-type annotations() :: none | {Keys :: [binary() | nil], TimesMs :: [integer() | nil], DelaysMs :: [non_neg_integer() | nil]}.

%% @doc Returns the attributes and the options of a single append, and the options that remain.
-spec single(hstreamdb:options()) -> {Attributes :: term(), t(), map()}.
single(Options) ->
    {[Attributes, Key, Time, Delay, Timeout], Rest} = hstreamdb_core:split_options(names(single), Options),
    {Attributes, call(listed(Key), listed(Time), listed(Delay), Timeout), Rest}.

%% @doc Refuses the options that remain, because one may be a misspelt idempotency key. A client also takes the core's.
-spec check(single | bulk, client | producer, map()) -> ok | {error, hstreamdb:error()}.
check(_Form, _Target, Rest) when map_size(Rest) =:= 0 ->
    ok;
check(Form, Target, Rest) ->
    case unknown(Target, Rest) of
        [] ->
            ok;
        [Name | _] ->
            {error, Error} = hstreamdb_reply:invalid("append has no option ~ts", [describe(Name, Form, Target)]),
            {error, Error#{resource => hstreamdb_term:reason(Name)}}
    end.

%% @doc Whether a term is a map whose keys are all options of a single append.
-spec looks_like_options(term()) -> boolean().
looks_like_options(Term) when is_map(Term), map_size(Term) > 0 ->
    Names = [key, sequence | names(single)],
    map_size(maps:with(Names, Term)) =:= map_size(Term);
looks_like_options(_Term) ->
    false.

unknown(producer, Rest) ->
    maps:keys(Rest);
unknown(client, Rest) ->
    Known = lists:map(fun letters/1, hstreamdb_nif:append_option_names()),
    [Name || Name <- maps:keys(hstreamdb_term:options(Rest)), not lists:member(letters(Name), Known)].

%% The core also takes its names in camel case.
letters(Name) -> <<<<(Byte bor 32)>> || <<Byte>> <= Name, Byte =/= $_, Byte =/= $->>.

describe(Name, Form, Target) ->
    Text = hstreamdb_term:reason(Name),
    Core = [Each || Target =:= client, Each <- hstreamdb_nif:append_option_names()],
    Names = lists:map(fun atom_to_binary/1, names(Form) ++ names({Form, Target})) ++ Core,
    Similar = [[" (use ", Each, ")"] || Each <- Names, Each =:= <<Text/binary, "s">> orelse Each =:= <<Text/binary, "_ms">>],
    [Text, Similar, "; its options are ", lists:join(", ", Names)].

names(single) -> [attributes, idempotency_key, deliver_at, delay_ms, timeout_ms];
names(bulk) -> [idempotency_keys, deliver_at, delay_ms, timeout_ms];
names({single, producer}) -> [sequence];
names({single, client}) -> [key, codec];
names({bulk, producer}) -> [sequences];
names({bulk, client}) -> [codec].

listed(undefined) -> undefined;
listed(Value) -> [Value].

%% @doc Converts the options of a producer's bulk append.
-spec bulk(hstreamdb:options()) -> t().
bulk(Options) ->
    {Call, Others} = direct(Options),
    {[Sequences], Rest} = hstreamdb_core:split_options([sequences], Others),
    Ignored = [describe(Name, bulk, producer) || Name <- maps:keys(Rest)],
    _ = [?LOG_WARNING("append ignores the option ~ts", [Text], #{domain => [hstreamdb]}) || Text <- Ignored],
    Call#{sequences => sequences(Sequences)}.

%% @doc Converts the options of an append without a producer, and returns those that remain.
-spec direct(hstreamdb:options()) -> {t(), map()}.
direct(Options) ->
    {[Keys, Times, Delays, Timeout], Rest} = hstreamdb_core:split_options(names(bulk), Options),
    {call(Keys, Times, Delays, Timeout), Rest}.

call(undefined, undefined, undefined, Timeout) -> deadline(Timeout);
call(Keys, Times, Delays, Timeout) -> (deadline(Timeout))#{annotations => {Keys, Times, Delays}}.

-spec deadline(timeout() | undefined) -> t().
deadline(None) when None =:= undefined; None =:= infinity -> #{};
deadline(Ms) when is_integer(Ms), Ms >= 0, Ms < 1 bsl 32 -> #{deadline => erlang:monotonic_time(millisecond) + Ms};
deadline(_) -> error({wrong_option, timeout_ms}).

%% @doc Returns the milliseconds until the deadline, or `Default' without a deadline.
-spec time_left(t(), Default) -> non_neg_integer() | Default.
time_left(#{deadline := Deadline}, _Default) -> max(0, Deadline - erlang:monotonic_time(millisecond));
time_left(_Call, Default) -> Default.

sequences(undefined) -> [];
sequences(#{'__struct__' := 'Elixir.Range', first := First, last := Last} = Range) -> range(First, Last, maps:get(step, Range, 1));
sequences(Sequences) when is_list(Sequences) -> Sequences;
sequences(_) -> error({wrong_option, sequences}).

range(First, Last, Step) when (Last - First) * Step < 0 -> [];
range(First, Last, Step) -> lists:seq(First, Last, Step).

%% @doc Returns the annotations of the records for the native functions. Raises an error for an invalid value or count.
-spec annotations(t(), [term()]) -> annotations().
annotations(#{annotations := {Keys, Times, Delays}}, Records) ->
    Count = length(Records),
    {
        column(idempotency_keys, Keys, Count, fun key/1),
        column(deliver_at, as_text(Times), Count, fun time/1),
        column(delay_ms, Delays, Count, fun delay/1)
    };
annotations(_Call, _Records) ->
    none.

column(_Name, undefined, _Count, _Convert) ->
    [];
column(Name, Values, Count, Convert) when length(Values) =:= Count ->
    [item(Name, Value, Convert) || Value <- Values];
%% With one idempotency key for all, only the first record would be stored.
column(Name, Value, Count, Convert) when not is_list(Value), Name =/= idempotency_keys ->
    lists:duplicate(Count, item(Name, Value, Convert));
column(Name, _Values, _Count, _Convert) ->
    error({wrong_option, Name}).

item(Name, Value, Convert) ->
    try
        case hstreamdb_term:is_nothing(Value) of
            true -> nil;
            false -> Convert(Value)
        end
    catch
        error:function_clause -> error({wrong_option, Name})
    end.

key(#record_id{} = Id) -> hstreamdb_term:id_to_binary(Id);
key(Number) when is_integer(Number) -> integer_to_binary(Number);
key(Text) -> hstreamdb_term:text(Text).

time(Ms) when is_number(Ms), abs(Ms) < 1 bsl 63 -> ceil(Ms);
time(Text) when is_binary(Text); is_list(Text) ->
    case is_binary(as_text(Text)) andalso hstreamdb_nif:parse_native(timestamp, as_text(Text)) of
        {ok, Time} -> time(Time);
        _ -> error({wrong_option, deliver_at})
    end;
time({timestamp, {Date, {Hour, Minute, Seconds}}}) when is_number(Seconds) ->
    time({Date, {Hour, Minute, 0}}) + (round(Seconds * 1000000) + 999) div 1000;
time(Time) -> (hstreamdb_term:unix_micros(Time) + 999) div 1000.

%% Tells the characters of one ISO 8601 time from a list of times.
as_text([_, _, _, _, $-, _, _, $- | _] = Characters) -> hstreamdb_term:text(Characters);
as_text(Other) -> Other.

delay(Ms) when is_number(Ms), Ms >= 0, Ms < 1 bsl 63 -> ceil(Ms).
