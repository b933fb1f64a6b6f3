%% @private Chooses the member of a union for a value or a record.
%%
%% Members that have an enum field with distinct atoms are told apart by that field. Other structs store their name in
%% the field `type'. Inside a record, they do so only if the value would not be read back as the same member.
-module(hstreamdb_union).

-export([check/1, encode/4, decode/3]).
-export_type([cast/0]).

-type members() :: [hstreamdb_codec:type(), ...].
%% Converts a value to one member.
-type cast() :: fun((encode | decode, hstreamdb_codec:type(), term()) -> {ok, term()} | {error, failure()}).
-type failure() :: {Path :: [term()], Reason :: unicode:chardata()}.
%% `error' has the failure of the only possible member.
-type result() :: {ok, term()} | {error, failure()} | {no_member, [failure()]} | {refused, unicode:chardata()}.

-spec check(members()) -> ok | {refused, unicode:chardata()}.
check(Members) ->
    Names = [hstreamdb_elixir:name(Module) || #{'__struct__' := Module} <- Members, is_atom(Module)],
    case Names -- lists:usort(Names) of
        [] -> ok;
        [Name | _] -> only_with_discriminator(discriminator(Members), Name)
    end.

only_with_discriminator(none, Name) -> {refused, ["two members have the name ", Name, "; give each an enum field with its own atom"]};
only_with_discriminator({ok, _Field}, _Name) -> ok.

-spec encode(members(), term(), IsRecord :: boolean(), cast()) -> result().
encode(Members, Value, IsRecord, Cast) ->
    case {discriminator(Members), [Member || Member <- Members, module(Member) =:= module(Value)]} of
        {{ok, Field}, _} when is_map(Value) ->
            by_discriminator(encode, Members, {Field, maps:get(Field, Value, undefined)}, Value, Cast);
        {_, [#{'__struct__' := _} = Member]} ->
            case Cast(encode, Member, Value) of
                {ok, Fields} when IsRecord -> {ok, named(Members, Member, Fields)};
                {ok, Fields} -> read_back(Members, [{Member, Fields}, {Member, named(Members, Member, Fields)}], Value, Cast);
                {error, _} = Error -> Error
            end;
        _ ->
            Results = [{Member, Cast(encode, Member, Value)} || Member <- Members, module(Member) =:= none],
            case [{Member, Stored} || {Member, {ok, Stored}} <- Results] of
                [] -> no_member(Results);
                Fitting -> read_back(Members, Fitting ++ labelled(Fitting), Value, Cast)
            end
    end.

%% Without its label, a whole float is read as an integer.
labelled(Forms) -> [{float, {labelled_float, Float}} || {float, Float} <- Forms].

no_member(Results) -> {no_member, [Failure || {_Member, {error, Failure}} <- Results]}.

%% Takes a form that is read back as the value itself. Only if every member converts the value, such as a string for a
%% decimal, is it enough that the form is read back as its own member.
read_back(Members, Forms, Value, Cast) ->
    Readings = [
        {Stored, decode(Members, Read, Cast), Cast(decode, Member, Read)}
     || {Member, Stored} <- Forms, {ok, Read} <- [hstreamdb_hrecord:read_back(Stored)]
    ],
    Same = [Stored || {Stored, AsUnion, _} <- Readings, AsUnion =:= {ok, Value}],
    Equal = Same ++ [Stored || {Stored, AsUnion, _} <- Readings, AsUnion == {ok, Value}],
    IsConverted = not lists:any(fun({_, _, AsMember}) -> AsMember == {ok, Value} end, Readings),
    case Equal ++ [Stored || IsConverted, {Stored, {ok, _} = AsUnion, AsMember} <- Readings, AsUnion == AsMember] of
        [Stored | _] -> {ok, Stored};
        %% The encoder refuses it, and names the reason.
        [] when Readings =:= [] -> {ok, element(2, hd(Forms))};
        [] -> {refused, "the value would be read back as another member of the union; use maps with an enum field each"}
    end.

-spec decode(members(), term(), cast()) -> result().
decode(Members, Fields, Cast) when is_map(Fields) ->
    case discriminator(Members) of
        {ok, Field} -> by_discriminator(decode, Members, {Field, maps:get(text(Field), Fields, undefined)}, Fields, Cast);
        none -> by_name(Members, atom_to_binary(name_field(Members)), Fields, Cast)
    end;
decode(Members, Stored, Cast) ->
    best_fit(Members, Stored, Cast).

by_discriminator(Direction, Members, {Field, Given}, Value, Cast) ->
    case [Member || #{Field := Enum} = Member <- Members, hstreamdb_scalar:cast(decode, Enum, Given) =/= error] of
        [Member | _] -> Cast(Direction, Member, Value);
        [] -> {refused, io_lib:format("the field \"~ts\" must be one of ~0tp", [text(Field), atoms(Field, Members)])}
    end.

by_name(Members, Field, Fields, Cast) ->
    Named = maps:from_list([{hstreamdb_elixir:name(Module), Member} || #{'__struct__' := Module} = Member <- Members]),
    HasOnlyStructs = map_size(Named) > 0 andalso map_size(Named) =:= length([Member || #{} = Member <- Members]),
    case Fields of
        #{Field := Name} when is_map_key(Name, Named) ->
            Cast(decode, map_get(Name, Named), Fields);
        #{Field := Name} when HasOnlyStructs, Name =/= undefined ->
            {refused, ["the field \"", Field, "\" must be one of ", lists:join(", ", maps:keys(Named))]};
        #{} ->
            best_fit(Members, Fields, Cast)
    end.

best_fit(Members, Stored, Cast) ->
    Results = [{Member, Cast(decode, Member, Stored)} || Member <- Members],
    %% The sort is stable, so the first of equal members wins.
    case lists:keysort(1, [{distance(Member, Stored, Value), Value} || {Member, {ok, Value}} <- Results]) of
        [] -> no_member(Results);
        [{_Distance, Closest} | _] -> {ok, Closest}
    end.

%% For a map: the stored fields that the member drops, and its own fields that are missing.
distance(#{} = Schema, Fields, _Value) ->
    Names = [text(Name) || Name <- maps:keys(Schema), Name =/= '__struct__'],
    Known = map_size(maps:with(Names, Fields)),
    {map_size(Fields) - Known, length(Names) - Known};
distance(Type, Stored, Value) ->
    case Value =:= Stored orelse hstreamdb_scalar:is_stored_form(Type, Stored) of
        true -> {0, 0};
        false -> {0, 1}
    end.

%% Finds a field that is an enum in every member, with atoms that no other member has.
discriminator([#{} = First | _] = Members) ->
    IsDistinct = fun(Field) ->
        Atoms = atoms(Field, Members),
        length([Each || #{Field := {enum, _}} = Each <- Members]) =:= length(Members) andalso
            length(lists:usort(Atoms)) =:= length(Atoms)
    end,
    case [Field || {Field, {enum, _}} <- lists:sort(maps:to_list(First)), IsDistinct(Field)] of
        [Field | _] -> {ok, Field};
        [] -> none
    end;
discriminator(_Members) ->
    none.

atoms(Field, Members) -> [Atom || #{Field := {enum, Atoms}} <- Members, Atom <- Atoms].

named(Members, #{'__struct__' := Module}, Fields) -> Fields#{name_field(Members) => hstreamdb_elixir:name(Module)}.

name_field(Members) ->
    case lists:any(fun(Member) -> is_map(Member) andalso (is_map_key(type, Member) orelse is_map_key(<<"type">>, Member)) end, Members) of
        true -> '$type';
        false -> type
    end.

module(#{'__struct__' := Module}) -> Module;
module(_Term) -> none.

text(Name) when is_atom(Name) -> atom_to_binary(Name);
text(Name) -> Name.
