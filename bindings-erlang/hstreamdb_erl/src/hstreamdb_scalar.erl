%% @private Converts single values to the types of a schema.
-module(hstreamdb_scalar).

-export([is_type/1, is_stored_form/2, cast/3, without_label/2]).

-define(IS_NATIVE(Type),
    (Type =:= decimal orelse Type =:= date orelse Type =:= time orelse Type =:= timestamp orelse Type =:= interval)
).
%% A double represents every integer up to this value.
-define(MAX_EXACT, (1 bsl 53)).
%% Longer integers take too long to convert.
-define(MAX_DIGITS, 100000).

-spec is_type(term()) -> boolean().
is_type(Type) ->
    ?IS_NATIVE(Type) orelse hstreamdb_elixir:tag(Type) =/= undefined orelse
        lists:member(Type, [integer, float, boolean, string, uuid, bytes]).

%% Whether a decoded value has the tag that the type writes.
-spec is_stored_form(hstreamdb_codec:type(), term()) -> boolean().
is_stored_form(Type, {precise, Native, _Digits}) -> is_stored_form(Type, Native);
is_stored_form('Elixir.NaiveDateTime', _Value) -> false;
is_stored_form(Type, {Tag, _}) -> Tag =:= Type orelse Tag =:= hstreamdb_elixir:tag(Type);
is_stored_form(_Type, _Value) -> false.

%% `encode' returns a term that `hstreamdb_hrecord:encode_typed/1' takes. `decode' takes a value of the form `precise'.
%% `convert' is like `encode', but rounds to the precision of the type.
-spec cast(encode | convert | decode, hstreamdb_codec:type(), term()) -> {ok, term()} | error.
cast(convert, Type, Value) ->
    case cast(encode, Type, Value) of
        {ok, _} = Exact -> Exact;
        error -> rounded(Type, Value)
    end;
%% A label, as a plain read returns it.
cast(encode, Type, Label) when map_size(Label) =:= 1 ->
    case hstreamdb_hrecord:read_back(Label) of
        {ok, Value} when not is_map(Value) -> cast(encode, Type, Value);
        _ -> error
    end;
cast(Direction, integer, Value) ->
    integer(Direction, Value);
cast(_, float, Float) when is_float(Float) ->
    {ok, Float};
cast(Direction, float, Integer) when is_float(float(Integer)) ->
    only_if(Direction =:= decode orelse trunc(float(Integer)) =:= Integer, float(Integer));
cast(_, boolean, Boolean) when is_boolean(Boolean) ->
    {ok, Boolean};
cast(_, string, Text) when is_binary(Text) ->
    {ok, Text};
cast(_, uuid, <<A:8/binary, $-, B:4/binary, $-, C:4/binary, $-, D:4/binary, $-, E:12/binary>> = Text) ->
    try binary:decode_hex(<<A/binary, B/binary, C/binary, D/binary, E/binary>>) of
        %% The bit makes letters lower case, and is already set in digits and hyphens.
        _ -> {ok, <<<<(Byte bor 16#20)>> || <<Byte>> <= Text>>}
    catch
        error:badarg -> error
    end;
cast(encode, bytes, Bytes) when is_binary(Bytes) ->
    {ok, {bytes, Bytes}};
cast(encode, bytes, {bytes, _} = Bytes) ->
    {ok, Bytes};
cast(decode, bytes, {bytes, Bytes}) ->
    {ok, Bytes};
cast(Direction, {enum, Atoms}, Value) ->
    case [Atom || Atom <- Atoms, Atom =:= Value orelse atom_to_binary(Atom) =:= Value] of
        [Atom | _] when Direction =:= decode; is_boolean(Atom) -> {ok, Atom};
        [Atom | _] -> {ok, atom_to_binary(Atom)};
        [] -> error
    end;
cast(encode, Type, #{'__struct__' := Module} = Struct) ->
    Tag = hstreamdb_elixir:tag(Module),
    only_if(Tag =/= undefined andalso (Type =:= Module orelse Type =:= Tag), Struct);
cast(_, Tag, Value) when ?IS_NATIVE(Tag) ->
    case native(Tag, Value) of
        {ok, Native} -> {ok, hstreamdb_elixir:without_precision(Native)};
        error -> error
    end;
cast(Direction, Module, Value) ->
    case native(hstreamdb_elixir:tag(Module), Value) of
        {ok, Native} when Direction =:= decode -> hstreamdb_elixir:struct(Module, Native);
        {ok, Native} -> exact_struct(Module, Native, hstreamdb_elixir:is_exact(Native));
        error -> error
    end.

%% Converts a labelled value for a `float' or a `string', unless that loses something. Other values stay as they are.
-spec without_label(float | string, term()) -> term().
without_label(float, {decimal, Digits} = Decimal) ->
    try
        Float = binary_to_float(with_fraction(Digits)),
        {ok, {decimal, Shortest}} = native(decimal, Float),
        true = string:trim(with_fraction(Shortest), trailing, "0") =:= string:trim(with_fraction(Digits), trailing, "0"),
        Float
    catch
        error:_ -> Decimal
    end;
without_label(string, {precise, Native, _Digits}) ->
    without_label(string, Native);
without_label(string, {Tag, _} = Native) when ?IS_NATIVE(Tag) ->
    case hstreamdb_hrecord:read_back(Native, plain) of
        {ok, #{} = Label} -> hd(maps:values(Label));
        _ -> Native
    end;
without_label(_Type, Value) ->
    Value.

with_fraction(Digits) ->
    case binary:match(Digits, <<".">>) of
        nomatch -> <<Digits/binary, ".0">>;
        _ -> Digits
    end.

rounded(Type, Value) when Type =:= float; Type =:= 'Elixir.Time'; Type =:= 'Elixir.DateTime'; Type =:= 'Elixir.NaiveDateTime' ->
    cast(decode, Type, Value);
rounded(_Type, _Value) ->
    error.

exact_struct(Module, Native, true) -> hstreamdb_elixir:struct(Module, Native);
exact_struct(_Module, _Native, false) -> error.

only_if(true, Value) -> {ok, Value};
only_if(false, _Value) -> error.

integer(_Direction, Integer) when is_integer(Integer) ->
    {ok, Integer};
%% Integers beyond 64 bits are stored as decimals.
integer(_Direction, {decimal, Digits}) ->
    integer(decode, Digits);
integer(encode, #{'__struct__' := 'Elixir.Decimal', sign := Sign, coef := Digits, exp := 0}) when is_integer(Sign * Digits) ->
    {ok, Sign * Digits};
%% A writer without type labels stores an integer beyond 2^53 as a string.
integer(Direction, Digits) when is_binary(Digits), byte_size(Digits) =< ?MAX_DIGITS ->
    try binary_to_integer(Digits) of
        Integer -> only_if(Direction =:= decode orelse abs(Integer) > ?MAX_EXACT, Integer)
    catch
        error:badarg -> error
    end;
integer(_Direction, _Value) ->
    error.

%% Writers without a codec store these values as plain strings and numbers.
native(undefined, _Value) -> error;
native(Tag, {Tag, _} = Value) -> {ok, Value};
native(Tag, {precise, {Tag, _}, _Digits} = Value) -> {ok, Value};
native(date, {precise, Timestamp, _Digits}) -> native(date, Timestamp);
native(date, {timestamp, {Date, {0, 0, 0}}}) -> {ok, {date, Date}};
native(date, Text) when byte_size(Text) > 16 -> midnight(hstreamdb_nif:parse_native(timestamp, Text));
native(Tag, Text) when is_binary(Text) -> with_precision(hstreamdb_nif:parse_native(Tag, Text), Text);
native(decimal, Integer) when is_integer(Integer) -> native(decimal, integer_to_binary(Integer));
native(decimal, Float) when is_float(Float) -> native(decimal, float_to_binary(Float, [short]));
native(timestamp, {{_, _, _}, {_, _, _}} = Universal) -> {ok, {timestamp, Universal}};
native(_Tag, _Value) -> error.

midnight({ok, Timestamp}) -> native(date, Timestamp);
midnight(error) -> error.

with_precision({ok, {Tag, _} = Native}, Text) when Tag =:= time; Tag =:= timestamp ->
    case binary:split(Text, <<".">>) of
        [_Whole, Fraction] -> {ok, {precise, Native, count_digits(Fraction)}};
        [_Whole] -> {ok, Native}
    end;
with_precision(Parsed, _Text) ->
    Parsed.

count_digits(<<Digit, Rest/binary>>) when Digit >= $0, Digit =< $9 -> 1 + count_digits(Rest);
count_digits(_Rest) -> 0.
