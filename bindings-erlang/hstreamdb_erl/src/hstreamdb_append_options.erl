%% @private Converts the options of an append: sequence numbers, idempotency keys, delivery times and the timeout.
-module(hstreamdb_append_options).

-include("hstreamdb.hrl").

-export([single/2, bulk/1, direct/1, annotations/2, time_left/2]).
-export_type([t/0, annotations/0]).

%% The empty map stands for no options. The deadline is in monotonic milliseconds.
-type t() :: #{sequences => [non_neg_integer()], annotations => {Keys :: term(), Times :: term(), Delays :: term()}, deadline => integer()}.
%% Each list is empty, or has one item per record.
-type annotations() :: none | {Keys :: [binary() | nil], TimesMs :: [integer() | nil], DelaysMs :: [non_neg_integer() | nil]}.

%% @doc Returns the record and the options of a single append. An unknown name is an error, because it may be a misspelt
%% idempotency key.
-spec single({hstreamdb:key(), hstreamdb:payload()}, hstreamdb:options()) -> {ok, hstreamdb:record(), t()} | {error, hstreamdb:error()}.
single(Pair, Options) ->
    Names = [attributes, sequence, idempotency_key, deliver_at, delay_ms, timeout_ms],
    case hstreamdb_core:split_options(Names, Options) of
        {[Attributes, Sequence, Key, Time, Delay, Timeout], Rest} when map_size(Rest) =:= 0 ->
            Call = call(listed(Key), listed(Time), listed(Delay), Timeout),
            {ok, with_attributes(Pair, Attributes), Call#{sequences => sequences(listed(Sequence))}};
        {_, Rest} ->
            hstreamdb_reply:invalid("append has no option ~0tP; its options are ~0tp", [hd(maps:keys(Rest)), 20, Names])
    end.

listed(undefined) -> undefined;
listed(Value) -> [Value].

with_attributes(Pair, undefined) -> Pair;
with_attributes({Key, Payload}, Attributes) -> {Key, Payload, Attributes}.

%% @doc Converts the options of a producer's bulk append.
-spec bulk(hstreamdb:options()) -> t().
bulk(Options) ->
    {Call, Others} = direct(Options),
    {[Sequences], Rest} = hstreamdb_core:split_options([sequences], Others),
    ok = hstreamdb_options:warn_unknown(append, [sequences | bulk_names()], Rest),
    Call#{sequences => sequences(Sequences)}.

%% @doc Converts the options of an append without a producer, and returns those that remain.
-spec direct(hstreamdb:options()) -> {t(), hstreamdb:options()}.
direct(Options) ->
    {[Keys, Times, Delays, Timeout], Rest} = hstreamdb_core:split_options(bulk_names(), Options),
    {call(Keys, Times, Delays, Timeout), Rest}.

bulk_names() -> [idempotency_keys, deliver_at, delay_ms, timeout_ms].

call(undefined, undefined, undefined, Timeout) -> deadline(Timeout);
call(Keys, Times, Delays, Timeout) -> (deadline(Timeout))#{annotations => {Keys, Times, Delays}}.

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
        column(deliver_at, Times, Count, fun time/1),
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
key(Text) -> hstreamdb_term:text(Text).

time(Ms) when is_number(Ms), abs(Ms) < 1 bsl 63 -> ceil(Ms);
time(Time) -> (hstreamdb_term:unix_micros(Time) + 999) div 1000.

delay(Ms) when is_number(Ms), Ms >= 0, Ms < 1 bsl 63 -> ceil(Ms).
