%% @private Validates maps against a schema, and converts their fields to its types.
-module(hstreamdb_schema).

-export([check/1, cast/3]).

-define(IS_NOTHING(Term), (Term =:= undefined orelse Term =:= nil orelse Term =:= null)).
-define(IS_NATIVE(Type),
    (Type =:= decimal orelse Type =:= date orelse Type =:= time orelse Type =:= timestamp orelse Type =:= interval)
).
-define(PLAIN_TYPES, [integer, float, boolean, string, uuid, bytes, any]).
%% The native type that each Elixir struct stands for.
-define(STRUCTS, #{
    'Elixir.Decimal' => decimal,
    'Elixir.Date' => date,
    'Elixir.Time' => time,
    'Elixir.DateTime' => timestamp,
    'Elixir.NaiveDateTime' => timestamp
}).

%% Validates a schema.
-spec check(map()) -> ok | {error, binary()}.
check(Schema) ->
    try
        check([], Schema)
    catch
        throw:{?MODULE, Path, Reason} -> {error, describe(Path, Reason)}
    end.

check(Path, #{} = Schema) ->
    Field = fun
        (Name, Type) when is_atom(Name); is_binary(Name) -> check([Name | Path], Type);
        (_Name, _Type) -> refuse(Path, "a field name must be an atom or a binary")
    end,
    maps:foreach(Field, maps:remove('__struct__', Schema));
check(Path, [Type]) ->
    check(Path, Type);
check(Path, {optional, Type}) ->
    check(Path, Type);
check(Path, {enum, [_ | _] = Atoms}) ->
    lists:all(fun is_atom/1, Atoms) orelse refuse(Path, "the values of an enum must be atoms"),
    ok;
check(Path, Type) ->
    ?IS_NATIVE(Type) orelse is_map_key(Type, ?STRUCTS) orelse lists:member(Type, ?PLAIN_TYPES) orelse
        refuse(Path, io_lib:format("~0tP is not a type", [Type, 5])),
    ok.

%% `decode' converts the native values of a record, whose keys are binaries. `encode' converts a value to native values.
-spec cast(encode | decode, hstreamdb_codec:schema(), term()) -> {ok, map()} | {error, binary()}.
cast(Direction, Schema, Value) ->
    try
        {ok, cast(Direction, [], Schema, Value)}
    catch
        throw:{?MODULE, Path, Reason} -> {error, describe(Path, Reason)}
    end.

cast(_Direction, _Path, any, Value) ->
    Value;
cast(_Direction, _Path, {optional, _}, Nothing) when ?IS_NOTHING(Nothing) ->
    undefined;
cast(Direction, Path, {optional, Type}, Value) ->
    cast(Direction, Path, Type, Value);
cast(_Direction, Path, _Type, Nothing) when ?IS_NOTHING(Nothing) ->
    refuse(Path, "a value is required");
cast(Direction, Path, [Type], Items) when length(Items) >= 0 ->
    [cast(Direction, [Index | Path], Type, Item) || {Index, Item} <- numbered(Items, 0)];
cast(decode, Path, #{} = Schema, #{} = Fields) ->
    Field = fun
        ('__struct__', Module) ->
            Module;
        (Name, Type) ->
            case cast(decode, [Name | Path], Type, maps:get(stored_name(Name), Fields, undefined)) of
                undefined when is_map_key('__struct__', Schema) -> nil;
                Value -> Value
            end
    end,
    maps:map(Field, Schema);
cast(encode, Path, #{} = Schema, #{} = Fields) ->
    case [Name || Name <- maps:keys(Fields), Name =/= '__struct__', not is_map_key(Name, Schema)] of
        [] -> ok;
        [Name | _] -> refuse(Path, io_lib:format("the schema has no field ~0tP", [Name, 20]))
    end,
    Field = fun(Name, Type) -> cast(encode, [Name | Path], Type, maps:get(Name, Fields, undefined)) end,
    maps:map(Field, maps:remove('__struct__', Schema));
cast(Direction, Path, Type, Value) ->
    case scalar(Direction, Type, Value) of
        {ok, Converted} -> Converted;
        error -> refuse(Path, ["expected ", type_name(Type)])
    end.

numbered([Item | Items], Index) -> [{Index, Item} | numbered(Items, Index + 1)];
numbered([], _Index) -> [].

stored_name(Name) when is_atom(Name) -> atom_to_binary(Name);
stored_name(Name) -> Name.

scalar(_, integer, Integer) when is_integer(Integer) ->
    {ok, Integer};
%% Integers beyond 64 bits are stored as decimals.
scalar(decode, integer, {decimal, Digits}) ->
    case string:to_integer(Digits) of
        {Integer, <<>>} -> {ok, Integer};
        _ -> error
    end;
scalar(_, float, Number) when is_float(float(Number)) ->
    {ok, float(Number)};
scalar(_, boolean, Boolean) when is_boolean(Boolean) ->
    {ok, Boolean};
scalar(_, string, Text) when is_binary(Text) ->
    {ok, Text};
scalar(_, uuid, <<A:8/binary, $-, B:4/binary, $-, C:4/binary, $-, D:4/binary, $-, E:12/binary>> = Text) ->
    try binary:decode_hex(<<A/binary, B/binary, C/binary, D/binary, E/binary>>) of
        %% The bit makes letters lower case, and is already set in digits and hyphens.
        _ -> {ok, <<<<(Byte bor 16#20)>> || <<Byte>> <= Text>>}
    catch
        error:badarg -> error
    end;
scalar(encode, bytes, Bytes) when is_binary(Bytes) ->
    {ok, {bytes, Bytes}};
scalar(decode, bytes, {bytes, Bytes}) ->
    {ok, Bytes};
scalar(_, {enum, Atoms}, Value) ->
    case [Atom || Atom <- Atoms, Atom =:= Value orelse atom_to_binary(Atom) =:= Value] of
        [Atom | _] -> {ok, Atom};
        [] -> error
    end;
scalar(encode, Type, #{'__struct__' := Module} = Struct) when Type =:= Module; Type =:= map_get(Module, ?STRUCTS) ->
    {ok, Struct};
scalar(_, Type, Value) when ?IS_NATIVE(Type) ->
    native(Type, Value);
scalar(_, Module, Value) when is_map_key(Module, ?STRUCTS) ->
    case native(map_get(Module, ?STRUCTS), Value) of
        {ok, Native} -> struct(Module, Native);
        error -> error
    end;
scalar(_, _Type, _Value) ->
    error.

%% Writers without a codec store these values as plain strings and numbers.
native(Tag, {Tag, _} = Value) -> {ok, Value};
native(Tag, Text) when is_binary(Text) -> hstreamdb_nif:parse_native(Tag, Text);
native(decimal, Integer) when is_integer(Integer) -> native(decimal, integer_to_binary(Integer));
native(decimal, Float) when is_float(Float) -> native(decimal, float_to_binary(Float, [short]));
native(timestamp, {{_, _, _}, {_, _, _}} = Universal) -> {ok, {timestamp, Universal}};
native(_Tag, _Value) -> error.

struct(Module, Native) ->
    try struct_fields(Module, Native) of
        Fields -> {ok, Fields#{'__struct__' => Module}}
    catch
        %% The content of the tagged value is malformed.
        error:_ -> error
    end.

struct_fields('Elixir.Decimal', {decimal, <<"-", Digits/binary>>}) ->
    (struct_fields('Elixir.Decimal', {decimal, Digits}))#{sign := -1};
struct_fields('Elixir.Decimal', {decimal, Digits}) ->
    [Whole | Fraction] = binary:split(Digits, <<".">>),
    #{sign => 1, coef => binary_to_integer(iolist_to_binary([Whole, Fraction])), exp => -iolist_size(Fraction)};
struct_fields('Elixir.DateTime', Timestamp) ->
    Fields = struct_fields('Elixir.NaiveDateTime', Timestamp),
    Fields#{time_zone => <<"Etc/UTC">>, zone_abbr => <<"UTC">>, utc_offset => 0, std_offset => 0};
struct_fields(Module, {timestamp, {Date, Time}}) ->
    maps:merge(struct_fields(Module, {date, Date}), struct_fields(Module, {time, Time}));
struct_fields(_Module, {date, {Year, Month, Day}}) ->
    #{calendar => 'Elixir.Calendar.ISO', year => Year, month => Month, day => Day};
struct_fields(_Module, {time, {Hour, Minute, Seconds}}) ->
    Micros = round(Seconds * 1.0e9) div 1000,
    Time = #{calendar => 'Elixir.Calendar.ISO', hour => Hour, minute => Minute, second => Micros div 1000000},
    Time#{microsecond => with_precision(Micros rem 1000000)}.

with_precision(0) -> {0, 0};
with_precision(Micros) when Micros rem 1000 =:= 0 -> {Micros, 3};
with_precision(Micros) -> {Micros, 6}.

type_name([_]) -> "a list";
type_name(#{}) -> "a map";
type_name({enum, Atoms}) -> io_lib:format("one of ~0tp", [Atoms]);
type_name(Type) -> io_lib:format("the type ~0tp", [Type]).

-spec refuse([term()], unicode:chardata()) -> no_return().
refuse(Path, Reason) -> throw({?MODULE, Path, Reason}).

%% Formats `field "lines[2].price": REASON'. The path starts with the innermost field.
describe([], Reason) ->
    unicode:characters_to_binary(Reason);
describe(Path, Reason) ->
    [[$. | First] | Steps] = lists:map(fun step/1, lists:reverse(Path)),
    unicode:characters_to_binary(["field \"", First, Steps, "\": ", Reason]).

step(Index) when is_integer(Index) -> [$[, integer_to_binary(Index), $]];
step(Name) -> [$., stored_name(Name)].
