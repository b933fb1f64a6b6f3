%% @private Opens the readers of shards and streams, and reads from server-side readers. It takes native handles.
-module(hstreamdb_reading).

-export([shard_reader/4, stream_reader/3, single_shard_reader/3, polled_reader/4, read_shard_reader/4]).

-type opened(Reader) :: {ok, Reader} | {error, hstreamdb:error()}.

-spec shard_reader(reference(), hstreamdb:text(), non_neg_integer(), hstreamdb:options()) -> opened(reference()).
shard_reader(Client, Stream, ShardId, Options) ->
    hstreamdb_reply:call(
        hstreamdb_nif:shard_reader(Client, hstreamdb_term:text(Stream), ShardId, hstreamdb_term:options(Options))
    ).

-spec stream_reader(reference(), hstreamdb:text(), hstreamdb:options()) -> opened(reference()).
stream_reader(Client, Stream, Options) ->
    hstreamdb_reply:call(
        hstreamdb_nif:stream_reader(Client, hstreamdb_term:text(Stream), hstreamdb_term:options(Options))
    ).

-spec single_shard_reader(reference(), hstreamdb:text(), hstreamdb:options()) -> opened(reference()).
single_shard_reader(Client, Stream, Options) ->
    hstreamdb_reply:call(
        hstreamdb_nif:single_shard_reader(Client, hstreamdb_term:text(Stream), hstreamdb_term:options(Options))
    ).

-spec polled_reader(reference(), hstreamdb:text(), non_neg_integer(), hstreamdb:options()) ->
    opened({polled, reference()}).
polled_reader(Client, Stream, ShardId, Options) ->
    Opening = hstreamdb_nif:polled_reader(Client, hstreamdb_term:text(Stream), ShardId, hstreamdb_term:options(Options)),
    case hstreamdb_reply:call(Opening) of
        {ok, Reader} -> {ok, {polled, Reader}};
        {error, _} = Error -> Error
    end.

-spec read_shard_reader(reference(), hstreamdb:text(), pos_integer(), non_neg_integer()) ->
    {ok, [[hstreamdb:received()] | {error, hstreamdb:error()}]} | {error, hstreamdb:error()}.
read_shard_reader(Client, ReaderId, MaxBatches, WaitMs) ->
    Reading = hstreamdb_nif:read_shard_reader(Client, hstreamdb_term:text(ReaderId), MaxBatches, WaitMs),
    hstreamdb_reply:call(Reading, WaitMs).
