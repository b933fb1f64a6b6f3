%% @private Converts between maps and the payloads of structured records. Small records are converted in the calling
%% process, because a move to another thread costs more than the conversion.
-module(hstreamdb_hrecord).

-export([encode/1, encode_typed/1, decode/2]).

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

%% With `Native', type labels become native values.
-spec decode(binary(), boolean()) -> {ok, #{binary() => term()}} | {error, hstreamdb:error()}.
decode(Payload, Native) ->
    case hstreamdb_nif:hrecord_decode_small(Payload, Native) of
        busy -> hstreamdb_reply:call(hstreamdb_nif:hrecord_decode(Payload, Native));
        Decoded -> Decoded
    end.
