%% @doc A behaviour for modules that convert between values and payloads. Pass the module as the option `codec' of a
%% producer, a consumer, a reader or a statement:
%%
%% ```
%% -module(order_codec).
%% -behaviour(hstreamdb_codec).
%% -export([encode/1, decode/1]).
%%
%% encode(Order) -> shop_pb:encode_msg(Order, order).
%% decode(Bytes) -> shop_pb:decode_msg(Bytes, order).
%% '''
%%
%% Either function raises an exception for an invalid value.
%%
%% Two codecs need no module. `structured' converts maps of {@type hstreamdb:native_value()} terms. A {@type schema()}
%% also validates the fields, and gives them its own keys. `{union, Schemas}' takes several kinds of records. `{elixir,
%% Codec}' decodes null as `nil', and times and decimals as Elixir's structs. `{strict, Codec}' makes a schema refuse the
%% values that it would read back as other terms, such as an atom in `any'.
-module(hstreamdb_codec).

-export([check/2, encode/2, decode/2, decode_row/3, with_value/3, encode_records/2]).
-export_type([t/0, schema/0, type/0]).

-type t() :: built_in() | {elixir, built_in()} | adjusted() | module().
-type adjusted() :: {strict, declared() | {elixir, declared()}}.
-type built_in() :: structured | declared().
-type declared() :: schema() | {union, [schema(), ...]}.
%% The type of each field. An Elixir struct with types as its values decodes to that struct. Decoding ignores other
%% fields, and encoding refuses them.
-type schema() :: #{atom() | binary() => type() | module()}.
%% `string', `uuid' and `bytes' are binaries. A missing optional field is `undefined', or `nil' anywhere in a struct.
%% A `float' also reads a decimal whose digits it keeps, and a `string' the text of a decimal, a date, a time or an interval.
%% A missing field of the type `{default, Type, Value}' is stored and read as `Value'. In `any', atoms and keys are read back as binaries.
-type type() ::
    integer | float | boolean | string | uuid | bytes | any
    | decimal | date | time | timestamp | interval
    | 'Elixir.Decimal' | 'Elixir.Date' | 'Elixir.Time' | 'Elixir.DateTime' | 'Elixir.NaiveDateTime'
    | {enum, [atom()]}
    | {optional, type()}
    | {default, type(), term()}
    | {union, [type(), ...]}
    | [type()]
    | schema().

%% Returns bytes for a raw record, or a map of native values for a structured record.
-callback encode(Value :: term()) -> iodata() | map().
%% Receives the bytes of a raw record, or the native values of a structured record by their binary names.
-callback decode(binary() | hstreamdb:row()) -> Value :: term().

%% @private Validates the option `codec' of a handle that calls this function.
-spec check(term(), encode | decode) -> ok | {error, hstreamdb:error()}.
check(Codec, _Function) when Codec =:= undefined; Codec =:= structured ->
    ok;
check({elixir, structured}, _Function) ->
    ok;
check(Codec, _Function) when not is_atom(Codec) ->
    {_Language, Schema} = language(Codec),
    case hstreamdb_schema:check(Schema) of
        ok -> ok;
        {error, Reason} -> hstreamdb_reply:invalid("the option codec is not a valid schema: ~ts", [Reason])
    end;
check(Module, Function) ->
    case code:ensure_loaded(Module) =:= {module, Module} andalso erlang:function_exported(Module, Function, 1) of
        true ->
            ok;
        false ->
            hstreamdb_reply:invalid(
                "the option codec takes structured, a schema or a module that exports ~s/1, not ~0tP", [Function, Module, 5]
            )
    end.

%% @private Returns the payload for a value.
-spec encode(t(), term()) -> {ok, binary() | {hrecord, binary()}} | {error, hstreamdb:error()}.
encode(Codec, Value) when Codec =:= structured; Codec =:= {elixir, structured} ->
    case hstreamdb_hrecord:encode_typed(Value) of
        {ok, Payload} -> {ok, {hrecord, Payload}};
        {error, _} = Error -> Error
    end;
encode(Codec, Value) when not is_atom(Codec) ->
    {Language, Schema} = language(Codec),
    case hstreamdb_schema:cast(direction(Codec), Language, Schema, Value) of
        {ok, Fields} -> encode(structured, Fields);
        {error, Reason} -> hstreamdb_reply:invalid("encode value: ~ts", [Reason])
    end;
encode(Module, Value) ->
    try
        case Module:encode(Value) of
            Fields when is_map(Fields) -> encode(structured, Fields);
            Bytes -> {ok, iolist_to_binary(Bytes)}
        end
    catch
        Class:Reason:Stack -> raised(invalid_argument, "encode value", Module, {Class, Reason, Stack})
    end.

%% @private Returns the value of a record.
-spec decode(t(), hstreamdb:received()) -> {ok, term()} | {error, hstreamdb:error()}.
decode(Codec, #{native := elixir} = Record) -> hstreamdb_absent:in_error(Record, decode_record(in_elixir(Codec), Record));
decode(Codec, Record) -> decode_record(Codec, Record).

%% @private Returns the value of a row of native values.
-spec decode_row(t(), Native :: true | elixir, hstreamdb:row()) -> {ok, term()} | {error, hstreamdb:error()}.
decode_row(Codec, elixir, Row) -> convert(in_elixir(Codec), Row);
decode_row(structured, _Native, Row) -> {ok, Row};
decode_row(Codec, _Native, Row) -> convert(Codec, Row).

%% A module chooses its own terms.
in_elixir({strict, Codec}) -> {strict, in_elixir(Codec)};
in_elixir({elixir, _} = Codec) -> Codec;
in_elixir(Module) when is_atom(Module), Module =/= structured -> Module;
in_elixir(Codec) -> {elixir, Codec}.

decode_record({elixir, structured}, #{kind := hrecord} = Record) ->
    fields(Record, elixir);
decode_record(structured, Record) ->
    fields(Record, native);
decode_record(Module, #{kind := raw, payload := Payload}) when is_atom(Module) ->
    convert(Module, Payload);
decode_record(Codec, Record) ->
    case fields(Record, form(Codec)) of
        {ok, Fields} -> convert(Codec, Fields);
        {error, _} = Error -> Error
    end.

form(Module) when is_atom(Module) -> native;
form(_Codec) -> precise.

fields(#{kind := hrecord, payload := Payload}, Form) -> hstreamdb_hrecord:decode(Payload, Form);
fields(#{kind := raw, payload := Payload}, _Form) -> hstreamdb_reply:call(hstreamdb_nif:payload_row(Payload, false)).

direction({strict, _Codec}) -> encode;
direction(_Codec) -> convert.

language({strict, Codec}) -> language(Codec);
language({elixir, Schema}) -> {structs, Schema};
language(Schema) -> {erlang, Schema}.

convert({elixir, structured}, Fields) ->
    {ok, hstreamdb_elixir:from_native(Fields)};
convert(Codec, Fields) when not is_atom(Codec) ->
    {Language, Schema} = language(Codec),
    case hstreamdb_schema:cast(decode, Language, Schema, Fields) of
        {ok, _} = Decoded -> Decoded;
        {error, Reason} -> hstreamdb_reply:failed(codec, <<"decode value: ", Reason/binary>>, false)
    end;
convert(Module, Content) ->
    try
        {ok, Module:decode(Content)}
    catch
        Class:Reason:Stack -> raised(codec, "decode value", Module, {Class, Reason, Stack})
    end.

%% @private Adds the value to a record. The record remembers it, so that an append can tell a changed `value' from a
%% changed `payload'.
-spec with_value(hstreamdb:received(), t(), term()) -> hstreamdb:received().
with_value(#{native := elixir} = Record, Codec, Value) -> Record#{value => Value, decoded => {in_elixir(Codec), Value}};
with_value(Record, Codec, Value) -> Record#{value => Value, decoded => {Codec, Value}}.

%% @private Encodes the values of records with a producer's codec. A received record stays as it is, unless its `value'
%% was changed.
-spec encode_records(t() | undefined, [hstreamdb:record()]) -> {ok, [hstreamdb:record()]} | {error, hstreamdb:error()}.
encode_records(undefined, Records) ->
    case has_values(Records) of
        true -> encode_records(undefined, Records, []);
        false -> {ok, Records}
    end;
encode_records(Codec, Records) ->
    encode_records(Codec, Records, []).

has_values([#{value := _} | _]) -> true;
has_values([_ | Records]) -> has_values(Records);
has_values(_End) -> false.

encode_records(Codec, [Record | Records], Encoded) ->
    case encode_record(Codec, Record) of
        {ok, Next} -> encode_records(Codec, Records, [Next | Encoded]);
        {error, _} = Error -> Error
    end;
encode_records(_Codec, [], Encoded) ->
    {ok, lists:reverse(Encoded)}.

encode_record(Codec, Record) when Codec =/= undefined, tuple_size(Record) =:= 2 orelse tuple_size(Record) =:= 3 ->
    case encode(Codec, element(2, Record)) of
        {ok, Payload} -> {ok, setelement(2, Record, Payload)};
        {error, _} = Error -> Error
    end;
encode_record(_Codec, #{value := Value, decoded := {_, Value}} = Received) ->
    {ok, Received};
encode_record(Codec, #{value := Value, kind := _, payload := Payload} = Received) ->
    Writer = writer(Codec, Received),
    IsUnchanged = not is_map_key(decoded, Received) andalso is_binary(Payload) andalso decode(Writer, Received) =:= {ok, Value},
    case IsUnchanged orelse encode_changed(Writer, Value) of
        true -> {ok, Received};
        {ok, {hrecord, Encoded}} -> {ok, maps:remove(value, Received#{kind := hrecord, payload := Encoded})};
        {ok, Bytes} -> {ok, maps:remove(value, Received#{kind := raw, payload := Bytes})};
        {error, _} = Error -> Error
    end;
encode_record(_Codec, Record) ->
    {ok, Record}.

%% A producer without a codec uses that of the record.
writer(undefined, #{decoded := {Codec, _Value}}) -> Codec;
writer(undefined, Received) -> maps:get(codec, Received, structured);
writer(Codec, _Received) -> Codec.

encode_changed(structured, Bytes) when is_binary(Bytes) -> {ok, Bytes};
encode_changed(Codec, Value) -> encode(Codec, Value).

raised(Kind, Operation, Module, {Class, Reason, Stack}) ->
    Text = [Operation, ": ", atom_to_binary(Module), " raised ", hstreamdb_exception:summary(Class, Reason)],
    {error, Error} = hstreamdb_reply:failed(Kind, unicode:characters_to_binary(Text), false),
    {error, Error#{cause => {Class, Reason, hstreamdb_secret:without_arguments(Stack)}}}.
