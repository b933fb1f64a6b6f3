%% @private Validates maps against a schema, and converts their fields to its types.
-module(hstreamdb_schema).

-export([check/1, cast/4]).
-export_type([language/0]).

%% Decides how null and the values of `any' are decoded. Everything inside a struct is Elixir. `structs' is
%% Elixir in which the types of native values, such as `decimal', give structs too.
-type language() :: erlang | elixir | structs.

-define(IS_NOTHING(Term), (Term =:= undefined orelse Term =:= nil orelse Term =:= null)).
-define(LABELS, [
    <<"$numberLong">>, <<"$numberDouble">>, <<"$numberDecimal">>, <<"$date">>, <<"$time">>, <<"$timestamp">>,
    <<"$interval">>, <<"$binary">>
]).

%% Validates a schema, or a union of schemas.
-spec check(term()) -> ok | {error, binary()}.
check(Schema) ->
    try
        check([], Schema)
    catch
        throw:{?MODULE, Path, Reason} -> {error, describe(Path, Reason)}
    end.

check(Path, #{} = Schema) ->
    Fields = maps:remove('__struct__', Schema),
    Field = fun
        (Name, Type) when is_atom(Name); is_binary(Name) -> check_field([Name | Path], Type);
        (_Name, _Type) -> refuse(Path, "a field name must be an atom or a binary")
    end,
    maps:foreach(Field, Fields),
    Path =/= [] andalso map_size(Fields) =:= 1 andalso lists:member(stored_name(hd(maps:keys(Fields))), ?LABELS) andalso
        refuse(Path, "a map with only this field would be read as a type label; use the label's type"),
    ok;
check(Path, {union, [_ | _] = Members}) when length(Members) > 0 ->
    lists:foreach(fun(Member) -> check_member(Path, Member) end, Members),
    case hstreamdb_union:check(Members) of
        ok -> ok;
        {refused, Reason} -> refuse(Path, Reason)
    end;
check([], _Type) ->
    refuse([], "a record needs a map of types, or a union of such maps");
check(Path, [Type]) ->
    check(Path, Type);
check(Path, {optional, Type}) ->
    check(Path, Type);
check(Path, {default, _Type, _Value}) ->
    refuse(Path, "only a field has a default; write {default, Type, Value} around its whole type");
check(Path, {enum, [_ | _] = Atoms}) ->
    lists:all(fun is_atom/1, Atoms) orelse refuse(Path, "the values of an enum must be atoms"),
    ok;
check(Path, Type) ->
    Type =:= any orelse hstreamdb_scalar:is_type(Type) orelse refuse(Path, io_lib:format("~0tP is not a type", [Type, 5])),
    ok.

check_field(Path, {default, Type, Value}) ->
    ok = check(Path, Type),
    _ = default(erlang, Path, Type, Value),
    ok;
check_field(Path, Type) ->
    check(Path, Type).

check_member(Path, Member) when Member =:= any; element(1, Member) =:= union; element(1, Member) =:= optional ->
    refuse(Path, "a member of a union cannot be any, a union or optional; write {optional, {union, AllMembers}}");
check_member(Path, Member) ->
    check(Path, Member).

%% `decode' converts the fields of a record, in the form `precise'. `encode' converts a value to native values that
%% are read back equal. `convert' also takes those that are read back in the form of their type.
-spec cast(encode | convert | decode, language(), hstreamdb_codec:type(), term()) -> {ok, map()} | {error, binary()}.
cast(decode, Language, Schema, Value) ->
    case attempt(decode, Language, [], Schema, Value) of
        {ok, _} = Converted -> Converted;
        {error, _} -> described(attempt(decode, Language, [], widened(Schema), Value))
    end;
cast(Direction, Language, Schema, Value) ->
    described(attempt(Direction, Language, [], Schema, Value)).

described({ok, _} = Converted) -> Converted;
described({error, {Path, Reason}}) -> {error, describe(Path, Reason)}.

%% Returns a type whose floats and strings also read labelled values. A union prefers the members that do not need that.
widened(Type) when Type =:= float; Type =:= string; element(1, Type) =:= union -> {widened, Type};
widened(#{} = Schema) -> maps:map(fun(_Name, Type) -> widened(Type) end, Schema);
widened([Type]) -> [widened(Type)];
widened({optional, Type}) -> {optional, widened(Type)};
widened({default, _Type, _Value} = Field) -> {widened, Field};
widened(Type) -> Type.

attempt(Direction, Language, Path, Type, Value) ->
    try
        {ok, cast(Direction, Language, Path, Type, Value)}
    catch
        throw:{?MODULE, Where, Reason} -> {error, {Where, Reason}}
    end.

%% The usual fields need no conversion.
cast(_Direction, _Language, _Path, Type, Value) when
    Type =:= string, is_binary(Value);
    Type =:= integer, is_integer(Value);
    Type =:= float, is_float(Value);
    Type =:= boolean, is_boolean(Value)
->
    Value;
cast(decode, Language, Path, {widened, {union, Members} = Union}, Value) ->
    case attempt(decode, Language, Path, Union, Value) of
        {ok, Converted} -> Converted;
        {error, _} -> cast(decode, Language, Path, {union, lists:map(fun widened/1, Members)}, Value)
    end;
cast(decode, Language, Path, {widened, {default, Type, _Default}}, Value) ->
    cast(decode, Language, Path, widened(Type), Value);
cast(decode, Language, Path, {widened, Type}, Value) ->
    cast(decode, Language, Path, Type, hstreamdb_scalar:without_label(Type, Value));
cast(Direction, Language, Path, {default, Type, _Default}, Value) ->
    cast(Direction, Language, Path, Type, Value);
cast(convert, _Language, _Path, any, Value) ->
    Value;
cast(encode, _Language, Path, any, Value) ->
    ok = check_untyped(Path, Value),
    Value;
cast(decode, erlang, _Path, any, Value) ->
    hstreamdb_elixir:without_precision(Value);
cast(decode, _Elixir, _Path, any, Value) ->
    hstreamdb_elixir:from_native(Value);
cast(decode, structs, Path, Tag, Value) when Tag =:= decimal; Tag =:= date; Tag =:= time; Tag =:= timestamp ->
    case hstreamdb_elixir:from_native(cast(decode, elixir, Path, Tag, Value)) of
        %% This keeps the stored precision.
        #{'__struct__' := Module} -> cast(decode, elixir, Path, Module, Value);
        Native -> Native
    end;
cast(Direction, Language, Path, {optional, Type}, Nothing) when ?IS_NOTHING(Nothing) ->
    case Direction =/= decode andalso Nothing =/= nothing(Language) andalso has_atom(Type, Nothing) of
        true -> cast(encode, Language, Path, Type, Nothing);
        false -> nothing(Language)
    end;
cast(Direction, Language, Path, {optional, Type}, Value) ->
    cast(Direction, Language, Path, Type, Value);
%% `undefined' also stands for a missing field, so it is never the atom of an enum.
cast(Direction, _Language, Path, Type, Nothing) when ?IS_NOTHING(Nothing) ->
    Direction =/= decode andalso Nothing =/= undefined andalso has_atom(Type, Nothing) orelse refuse(Path, "a value is required"),
    atom_to_binary(Nothing);
cast(Direction, Language, Path, [Type], Items) when length(Items) >= 0 ->
    [cast(Direction, Language, [Index | Path], Type, Item) || {Index, Item} <- lists:enumerate(Items)];
cast(Direction, Language, Path, {union, Members}, Value) ->
    Cast = fun(Towards, Member, Each) -> attempt(Towards, Language, Path, Member, Each) end,
    Chosen =
        case Direction of
            encode -> hstreamdb_union:encode(Members, Value, Path =:= [], Cast);
            convert -> convert_member(Members, Value, Path =:= [], Cast);
            decode -> hstreamdb_union:decode(Members, Value, Cast)
        end,
    case Chosen of
        {ok, Converted} -> Converted;
        {error, {Where, Reason}} -> refuse(Where, Reason);
        {no_member, Failures} -> refuse(Path, ["the value fits no member of the union" | [reason(Path, Each) || Each <- Failures]]);
        {refused, Reason} -> refuse(Path, Reason)
    end;
cast(decode, Language, Path, #{} = Schema, #{} = Fields) ->
    maps:from_list(decode_fields(language(Schema, Language), Path, maps:to_list(Schema), Fields));
cast(Direction, _Language, Path, #{} = Schema, #{'__struct__' := Module}) when
    Direction =:= encode, not is_map_key('__struct__', Schema); map_get('__struct__', Schema) =/= Module
->
    refuse(Path, io_lib:format("a struct ~0tP would be read back as ~ts; put that struct in the schema", [Module, 5, type_name(Schema)]));
cast(Direction, Language, Path, #{} = Schema, #{} = Fields) ->
    Types = maps:remove('__struct__', Schema),
    Encoded = encode_fields(Direction, language(Schema, Language), Path, maps:to_list(Types), maps:remove('__struct__', Fields)),
    map_size(Encoded) =:= map_size(Types) orelse
        refuse(Path, io_lib:format("the schema has no field ~0tP", [hd(maps:keys(Encoded) -- maps:keys(Types)), 20])),
    Encoded;
cast(Direction, _Language, Path, Type, Value) ->
    case hstreamdb_scalar:cast(Direction, Type, Value) of
        {ok, Converted} -> Converted;
        error -> refuse(Path, ["expected ", type_name(Type)])
    end.

%% Prefers a member that keeps the value as it is.
convert_member(Members, Value, IsRecord, Cast) ->
    Convert = fun
        (encode, Member, Each) -> Cast(convert, Member, Each);
        (decode, Member, Each) -> Cast(decode, Member, Each)
    end,
    case hstreamdb_union:encode(Members, Value, IsRecord, Cast) of
        {ok, _} = Exact -> Exact;
        _ -> hstreamdb_union:encode(Members, Value, IsRecord, Convert)
    end.

reason(Path, {Path, Reason}) -> ["; ", Reason];
reason(_Path, {Where, Reason}) -> ["; ", describe(Where, Reason)].

nothing(erlang) -> undefined;
nothing(_Elixir) -> nil.

has_atom({enum, Atoms}, Atom) -> lists:member(Atom, Atoms);
has_atom(_Type, _Atom) -> false.

language(#{'__struct__' := _}, erlang) -> elixir;
language(_Schema, Outer) -> Outer.

decode_fields(Language, Path, [{'__struct__', _} = Struct | Types], Fields) ->
    [Struct | decode_fields(Language, Path, Types, Fields)];
decode_fields(Language, Path, [{Name, Type} | Types], Fields) ->
    StoredName = stored_name(Name),
    Value =
        case Fields of
            #{StoredName := Stored} -> cast(decode, Language, [Name | Path], Type, Stored);
            #{} -> missing(Language, [Name | Path], Type)
        end,
    [{Name, Value} | decode_fields(Language, Path, Types, Fields)];
decode_fields(_Language, _Path, [], _Fields) ->
    [].

missing(Language, Path, {widened, Type}) -> missing(Language, Path, Type);
missing(Language, Path, {default, Type, Value}) -> default(Language, Path, Type, Value);
missing(Language, Path, Type) -> cast(decode, Language, Path, Type, undefined).

%% Returns a default as it is read from a record that stores it.
default(Language, Path, Type, Value) ->
    case hstreamdb_hrecord:read_back(cast(convert, Language, Path, Type, Value)) of
        {ok, Stored} -> cast(decode, Language, Path, Type, Stored);
        error -> refuse(Path, "the default cannot be stored")
    end.

%% Copies the map only for the fields that change.
encode_fields(Direction, Language, Path, [{Name, {default, _Type, Value}} | _] = Types, Fields) when not is_map_key(Name, Fields) ->
    encode_fields(Direction, Language, Path, Types, Fields#{Name => Value});
encode_fields(Direction, Language, Path, [{Name, Type} | Types], Fields) ->
    Given = maps:get(Name, Fields, undefined),
    case cast(Direction, Language, [Name | Path], Type, Given) of
        Given when Given =/= undefined -> encode_fields(Direction, Language, Path, Types, Fields);
        Stored -> encode_fields(Direction, Language, Path, Types, Fields#{Name => Stored})
    end;
encode_fields(_Direction, _Language, _Path, [], Fields) ->
    Fields.

%% Refuses the terms that only a declared type can restore. The encoder refuses those that it cannot store.
check_untyped(Path, Atom) when is_atom(Atom), not is_boolean(Atom), not ?IS_NOTHING(Atom) ->
    refuse_untyped(Path, "an atom would be read back as a binary");
check_untyped(Path, Integer) when is_integer(Integer), Integer >= 1 bsl 63; is_integer(Integer), Integer < -(1 bsl 63) ->
    refuse_untyped(Path, "an integer beyond 64 bits would be read back as a decimal");
check_untyped(Path, #{'__struct__' := Module}) ->
    Module =/= 'Elixir.NaiveDateTime' andalso hstreamdb_elixir:tag(Module) =/= undefined orelse
        refuse_untyped(Path, io_lib:format("a struct ~0tP would be read back as another term", [Module, 5])),
    ok;
check_untyped(Path, #{} = Fields) ->
    Field = fun
        (Name, Value) when is_binary(Name) -> check_untyped([Name | Path], Value);
        (Name, _Value) -> refuse_untyped(Path, io_lib:format("the key ~0tP would be read back as a binary", [Name, 5]))
    end,
    maps:foreach(Field, Fields),
    check_label(Path, Fields);
check_untyped(Path, Items) when length(Items) > 0 ->
    lists:foreach(fun({Index, Item}) -> check_untyped([Index | Path], Item) end, lists:enumerate(Items));
check_untyped(_Path, _Value) ->
    ok.

%% A label stands for its value. One with malformed content would lose its key.
check_label(Path, Fields) ->
    case map_size(Fields) =:= 1 andalso lists:member(hd(maps:keys(Fields)), ?LABELS) andalso hstreamdb_hrecord:read_back(Fields) of
        {ok, Text} when is_binary(Text) -> refuse_untyped(Path, "a type label with this content would be read back as a binary");
        _ -> ok
    end.

-spec refuse_untyped([term()], unicode:chardata()) -> no_return().
refuse_untyped(Path, Reason) -> refuse(Path, [Reason, "; convert it, or declare a type instead of any"]).

stored_name(Name) when is_atom(Name) -> atom_to_binary(Name);
stored_name(Name) -> Name.

type_name([_]) -> "a list";
type_name(#{'__struct__' := Module}) -> io_lib:format("a struct ~0tp", [Module]);
type_name(#{}) -> "a map";
type_name({enum, Atoms}) -> io_lib:format("one of ~0tp", [Atoms]);
type_name(Type) -> io_lib:format("the type ~0tp", [Type]).

-spec refuse([term()], unicode:chardata()) -> no_return().
refuse(Path, Reason) -> throw({?MODULE, Path, Reason}).

%% Formats `field "lines[2].price": REASON'. The path starts with the innermost field, and counts items from 1.
describe([], Reason) ->
    unicode:characters_to_binary(Reason);
describe(Path, Reason) ->
    [[$. | First] | Steps] = lists:map(fun step/1, lists:reverse(Path)),
    unicode:characters_to_binary(["field \"", First, Steps, "\": ", Reason]).

step(Index) when is_integer(Index) -> [$[, integer_to_binary(Index - 1), $]];
step(Name) ->
    case unicode:characters_to_binary(stored_name(Name)) of
        Text when is_binary(Text) -> [$., Text];
        _ -> [$. | io_lib:format("~w", [Name])]
    end.
