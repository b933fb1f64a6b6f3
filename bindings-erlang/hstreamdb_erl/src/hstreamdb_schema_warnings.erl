%% @private Warns a reader, once for each schema, about records that it may read as something else than their writer meant.
-module(hstreamdb_schema_warnings).

-export([of_union/2, of_other_type/2, of_struct_default/2]).

-spec of_union([hstreamdb_codec:type()], fits_several | drops_fields) -> ok.
of_union(Members, Problem) ->
    Text =
        case Problem of
            fits_several -> "a map that fits several members of a union was read as the closest one";
            drops_fields -> "a map was read as a member of a union, but has fields that this member lacks"
        end,
    hstreamdb_once:warn({union, Members}, "~s; give each member an enum field with its own atom. The members are ~0tP", [Text, Members, 20]).

%% Warns if a record names another class in a field that the schema lacks. A schema that is no struct takes the first name
%% that it reads as its own.
-spec of_other_type(hstreamdb_codec:type(), map()) -> ok.
of_other_type(#{} = Schema, #{<<"$type">> := Name}) -> of_name(Schema, '$type', Name);
of_other_type(#{} = Schema, #{<<"type">> := Name}) -> of_name(Schema, type, Name);
of_other_type(_Type, _Fields) -> ok.

of_name(Schema, Field, <<First, _/binary>> = Name) when First >= $A, First =< $Z, not is_map_key(Field, Schema) ->
    case is_map_key(atom_to_binary(Field), Schema) orelse is_own_name(Schema, Name) of
        true ->
            ok;
        false ->
            Text = "a record that names another class in its field \"~s\" was read as ~0tP; read a union, or declare that field",
            hstreamdb_once:warn({type, Schema}, Text, [Field, Schema, 20])
    end;
of_name(_Schema, _Field, _Value) ->
    ok.

is_own_name(#{'__struct__' := Module}, Name) when is_atom(Module) ->
    %% A generic class has a name such as `Page[Item]'.
    hstreamdb_elixir:name(Module) =:= hd(binary:split(Name, <<"[">>));
is_own_name(Schema, Name) ->
    Key = hstreamdb_once:key(name, Schema),
    case persistent_term:get(Key, none) of
        none -> persistent_term:put(Key, {Schema, binary:copy(Name)}) =:= ok;
        {Owner, First} -> Owner =/= Schema orelse First =:= Name
    end.

%% Warns if a missing optional field becomes `nil' although its struct has another default.
-spec of_struct_default(hstreamdb_codec:schema(), atom() | binary()) -> ok.
of_struct_default(#{'__struct__' := Module} = Schema, Field) when is_atom(Module) ->
    case has_struct(Module) andalso Module:'__struct__'() of
        #{Field := Default} when Default =/= nil, Default =/= map_get(Field, Schema) ->
            Text = "the missing field ~0tp was read as nil, not as the default of ~0tp; declare it as {default, Type, Value}",
            hstreamdb_once:warn({default, Module}, Text, [Field, Module]);
        _ ->
            ok
    end;
of_struct_default(_Schema, _Field) ->
    ok.

%% A struct literal does not load its module. Searching the code path is slow, so it happens once.
has_struct(Module) ->
    _ = erlang:module_loaded(Module) orelse hstreamdb_once:is_first(loading, Module) andalso code:ensure_loaded(Module),
    erlang:function_exported(Module, '__struct__', 0).
