%% @doc A behaviour for modules that convert between values and payloads. Pass the module as the option `codec' of a
%% producer or a consumer:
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
%% also validates the fields, and gives them its own keys.
-module(hstreamdb_codec).

-export([check/2, encode/2, decode/2]).
-export_type([t/0, schema/0, type/0]).

-type t() :: structured | schema() | module().
%% The type of each field. An Elixir struct with types as its values decodes to that struct. Decoding ignores other
%% fields, and encoding refuses them.
-type schema() :: #{atom() | binary() => type() | module()}.
%% `string', `uuid' and `bytes' are binaries. A missing optional field is `undefined', or `nil' in a struct.
-type type() ::
    integer | float | boolean | string | uuid | bytes | any
    | decimal | date | time | timestamp | interval
    | 'Elixir.Decimal' | 'Elixir.Date' | 'Elixir.Time' | 'Elixir.DateTime' | 'Elixir.NaiveDateTime'
    | {enum, [atom()]}
    | {optional, type()}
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
check(Schema, _Function) when is_map(Schema) ->
    case hstreamdb_schema:check(Schema) of
        ok -> ok;
        {error, Reason} -> hstreamdb_reply:invalid("the option codec is not a valid schema: ~ts", [Reason])
    end;
check(Module, Function) ->
    case is_atom(Module) andalso code:ensure_loaded(Module) =:= {module, Module} andalso erlang:function_exported(Module, Function, 1) of
        true ->
            ok;
        false ->
            hstreamdb_reply:invalid(
                "the option codec takes structured, a schema or a module that exports ~s/1, not ~0tP", [Function, Module, 5]
            )
    end.

%% @private Returns the payload for a value.
-spec encode(t(), term()) -> {ok, binary() | {hrecord, binary()}} | {error, hstreamdb:error()}.
encode(structured, Value) ->
    case hstreamdb_hrecord:encode_typed(Value) of
        {ok, Payload} -> {ok, {hrecord, Payload}};
        {error, _} = Error -> Error
    end;
encode(Schema, Value) when is_map(Schema) ->
    case hstreamdb_schema:cast(encode, Schema, Value) of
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
decode(structured, #{kind := hrecord, payload := Payload}) ->
    hstreamdb_hrecord:decode(Payload, true);
decode(structured, #{kind := raw, payload := Payload}) ->
    hstreamdb_reply:call(hstreamdb_nif:payload_row(Payload, false, true));
decode(Module, #{kind := raw, payload := Payload}) when is_atom(Module) ->
    convert(Module, Payload);
decode(Codec, Record) ->
    case decode(structured, Record) of
        {ok, Fields} -> convert(Codec, Fields);
        {error, _} = Error -> Error
    end.

convert(Schema, Fields) when is_map(Schema) ->
    case hstreamdb_schema:cast(decode, Schema, Fields) of
        {ok, _} = Decoded -> Decoded;
        {error, Reason} -> hstreamdb_reply:failed(codec, <<"decode value: ", Reason/binary>>, false)
    end;
convert(Module, Content) ->
    try
        {ok, Module:decode(Content)}
    catch
        Class:Reason:Stack -> raised(codec, "decode value", Module, {Class, Reason, Stack})
    end.

raised(Kind, Operation, Module, {Class, Reason, Stack}) ->
    Text = [Operation, ": ", atom_to_binary(Module), " raised ", hstreamdb_exception:summary(Class, Reason)],
    {error, Error} = hstreamdb_reply:failed(Kind, unicode:characters_to_binary(Text), false),
    {error, Error#{cause => {Class, Reason, hstreamdb_secret:without_arguments(Stack)}}}.
