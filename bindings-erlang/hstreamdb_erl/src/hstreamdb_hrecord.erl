%% @private Converts between maps and the payloads of structured records. Small records are converted in the calling
%% process, because a move to another thread costs more than the conversion.
-module(hstreamdb_hrecord).

-export([encode/1, encode_typed/1, decode/2, read_back/1, read_back/2]).
-export_type([form/0]).

%% Type labels stay maps (`plain') or become native values. With `precise', each time and timestamp is `{precise, Value,
%% Digits}', with the length of its stored fraction. `elixir' has `nil' and Elixir's structs.
-type form() :: plain | native | precise | elixir.

-spec encode(map()) -> {ok, binary()} | {error, hstreamdb:error()}.
encode(Fields) ->
    case hstreamdb_nif:hrecord_encode_small(Fields) of
        busy -> hstreamdb_nif:hrecord_encode(Fields);
        Encoded -> Encoded
    end.

%% Stores native values with their type labels.
-spec encode_typed(term()) -> {ok, binary()} | {error, hstreamdb:error()}.
encode_typed(Fields) ->
    case hstreamdb_nif:typed_encode_small(Fields) of
        busy -> hstreamdb_nif:typed_encode(Fields);
        Encoded -> Encoded
    end.

-spec decode(binary(), form()) -> {ok, #{binary() => term()}} | {error, hstreamdb:error()}.
decode(Payload, Form) ->
    case hstreamdb_nif:hrecord_decode_small(Payload, Form) of
        busy -> with_structs(hstreamdb_reply:call(hstreamdb_nif:hrecord_decode(Payload, Form)));
        Decoded -> with_structs(Decoded)
    end.

with_structs({ok, {precise, Fields}}) -> {ok, hstreamdb_elixir:from_native(Fields)};
with_structs(Decoded) -> Decoded.

%% Stores a value in a field and reads it, in the form `precise'.
-spec read_back(term()) -> {ok, term()} | error.
read_back(Value) -> read_back(Value, precise).

-spec read_back(term(), form()) -> {ok, term()} | error.
read_back(Value, Form) ->
    case encode_typed(#{value => Value}) of
        {ok, Payload} ->
            {ok, #{<<"value">> := Read}} = decode(Payload, Form),
            {ok, Read};
        {error, _} ->
            error
    end.
