%% @private Converts native values to Elixir's structs. A struct is a map, so this needs no Elixir module.
-module(hstreamdb_elixir).

-export([tag/1, name/1, struct/2, from_native/1, without_precision/1, is_exact/1]).

%% Longer decimals take too long to convert.
-define(MAX_DIGITS, 100000).

%% Returns the tag of the native value that a struct stands for.
-spec tag(term()) -> decimal | date | time | timestamp | undefined.
tag('Elixir.Decimal') -> decimal;
tag('Elixir.Date') -> date;
tag('Elixir.Time') -> time;
tag('Elixir.DateTime') -> timestamp;
tag('Elixir.NaiveDateTime') -> timestamp;
tag(_Other) -> undefined.

%% `Shop.Created' has the name `Created', like a class in the other languages.
-spec name(module()) -> binary().
name(Module) -> lists:last(binary:split(atom_to_binary(Module), <<".">>, [global])).

%% Builds a struct from a native value, or from `{precise, Value, Digits}'. It truncates nanoseconds.
-spec struct(module(), tuple()) -> {ok, map()} | error.
struct(Module, Native) ->
    try fields(Module, Native) of
        Fields -> {ok, Fields#{'__struct__' => Module}}
    catch
        %% The content of the tagged value is malformed or out of range.
        error:_ -> error
    end.

%% Converts all values of a row. A value that no struct holds exactly stays a tagged tuple.
-spec from_native(term()) -> term().
from_native(undefined) -> nil;
from_native(Items) when is_list(Items) -> lists:map(fun from_native/1, Items);
from_native(Fields) when is_map(Fields) -> maps:map(fun(_Name, Value) -> from_native(Value) end, Fields);
from_native(Tagged) when is_tuple(Tagged) ->
    Native = without_precision(Tagged),
    case is_exact(Native) andalso struct(module(element(1, Native)), Tagged) of
        {ok, Struct} -> Struct;
        _ -> Native
    end;
from_native(Value) -> Value.

module(decimal) -> 'Elixir.Decimal';
module(date) -> 'Elixir.Date';
module(time) -> 'Elixir.Time';
module(timestamp) -> 'Elixir.DateTime';
module(_Tag) -> undefined.

%% Replaces each `{precise, Value, Digits}' with its value.
-spec without_precision(term()) -> term().
without_precision({precise, Native, _Digits}) -> Native;
without_precision(Items) when is_list(Items) -> lists:map(fun without_precision/1, Items);
without_precision(Fields) when is_map(Fields) -> maps:map(fun(_Name, Value) -> without_precision(Value) end, Fields);
without_precision(Value) -> Value.

%% Whether the value has no part of a microsecond.
-spec is_exact(term()) -> boolean().
is_exact({precise, Native, _Digits}) -> is_exact(Native);
is_exact({timestamp, {_Date, Time}}) -> is_exact({time, Time});
is_exact({time, {_, _, Seconds}}) when is_float(Seconds), abs(Seconds) < 61 -> round(Seconds * 1.0e9) rem 1000 =:= 0;
is_exact(_Native) -> true.

fields(Module, {precise, Native, Digits}) ->
    #{microsecond := {Micros, _}} = Fields = fields(Module, Native),
    Fields#{microsecond := {Micros, min(Digits, 6)}};
fields('Elixir.Decimal', {decimal, <<"-", Digits/binary>>}) ->
    (fields('Elixir.Decimal', {decimal, Digits}))#{sign := -1};
fields('Elixir.Decimal', {decimal, Digits}) when byte_size(Digits) =< ?MAX_DIGITS ->
    [Whole | Fraction] = binary:split(Digits, <<".">>),
    #{sign => 1, coef => binary_to_integer(iolist_to_binary([Whole, Fraction])), exp => -iolist_size(Fraction)};
fields('Elixir.DateTime', Timestamp) ->
    Fields = fields('Elixir.NaiveDateTime', Timestamp),
    Fields#{time_zone => <<"Etc/UTC">>, zone_abbr => <<"UTC">>, utc_offset => 0, std_offset => 0};
fields('Elixir.NaiveDateTime', {timestamp, {Date, Time}}) ->
    maps:merge(fields('Elixir.Date', {date, Date}), fields('Elixir.Time', {time, Time}));
fields('Elixir.Date', {date, {Year, Month, Day}}) when abs(Year) =< 9999 ->
    #{calendar => 'Elixir.Calendar.ISO', year => Year, month => Month, day => Day};
fields('Elixir.Time', {time, {Hour, Minute, Seconds}}) when Seconds < 60 ->
    Micros = round(Seconds * 1.0e9) div 1000,
    Time = #{calendar => 'Elixir.Calendar.ISO', hour => Hour, minute => Minute, second => Micros div 1000000},
    Time#{microsecond => with_precision(Micros rem 1000000)}.

with_precision(0) -> {0, 0};
with_precision(Micros) when Micros rem 1000 =:= 0 -> {Micros, 3};
with_precision(Micros) -> {Micros, 6}.
