%% @private Converts between maps and the payloads of structured records. Small records are converted in the calling
%% process, because a move to another thread costs more than the conversion.
-module(hstreamdb_hrecord).

-export([encode/1, decode/1]).

-spec encode(map()) -> {ok, binary()} | {error, hstreamdb:error()}.
encode(Fields) ->
    case hstreamdb_nif:hrecord_encode_small(Fields) of
        busy -> hstreamdb_nif:hrecord_encode(Fields);
        Encoded -> Encoded
    end.

-spec decode(binary()) -> {ok, #{binary() => term()}} | {error, hstreamdb:error()}.
decode(Payload) ->
    case hstreamdb_nif:hrecord_decode_small(Payload) of
        busy -> hstreamdb_reply:call(hstreamdb_nif:hrecord_decode(Payload));
        Decoded -> Decoded
    end.
