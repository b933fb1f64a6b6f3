%% @private Opens readers and reads their records. It takes the native handles of clients.
-module(hstreamdb_reading).

-export([shard_reader/4, stream_reader/3, single_shard_reader/3, key_reader/4, polled_reader/4, read_shard_reader/4]).
-export([read/2, read_polled/2, fold/3, enumerable/1, info/1, close/1]).
-export_type([t/0, enumerable/0]).

%% A streaming reader without a codec is just its handle.
-type t() :: reference() | {polled, reference()} | {decoding, t(), hstreamdb_codec:t()}.
%% Elixir's `Enumerable' takes a fun of this form.
-type enumerable() :: fun(({cont | halt | suspend, term()}, fun()) -> tuple()).
-type failed() :: {error, hstreamdb:error()}.
-type opened() :: {ok, t()} | failed().
-type batches() :: {ok, [[hstreamdb:received()] | failed()]} | failed().

-spec shard_reader(reference(), hstreamdb:text(), non_neg_integer(), hstreamdb:options()) -> opened().
shard_reader(Client, Stream, ShardId, Options) ->
    open(streaming, Options, fun(Rest) -> hstreamdb_nif:shard_reader(Client, hstreamdb_term:text(Stream), ShardId, Rest) end).

-spec stream_reader(reference(), hstreamdb:text(), hstreamdb:options()) -> opened().
stream_reader(Client, Stream, Options) ->
    open(streaming, Options, fun(Rest) -> hstreamdb_nif:stream_reader(Client, hstreamdb_term:text(Stream), Rest) end).

-spec single_shard_reader(reference(), hstreamdb:text(), hstreamdb:options()) -> opened().
single_shard_reader(Client, Stream, Options) ->
    open(streaming, Options, fun(Rest) -> hstreamdb_nif:single_shard_reader(Client, hstreamdb_term:text(Stream), Rest) end).

-spec key_reader(reference(), hstreamdb:text(), hstreamdb:key(), hstreamdb:options()) -> opened().
key_reader(Client, Stream, Key, Options) ->
    open(streaming, Options, fun(Rest) -> hstreamdb_nif:key_reader(Client, hstreamdb_term:text(Stream), hstreamdb_term:key(Key), Rest) end).

-spec polled_reader(reference(), hstreamdb:text(), non_neg_integer(), hstreamdb:options()) -> opened().
polled_reader(Client, Stream, ShardId, Options) ->
    open(polled, Options, fun(Rest) -> hstreamdb_nif:polled_reader(Client, hstreamdb_term:text(Stream), ShardId, Rest) end).

open(Kind, Options, Open) ->
    {[Codec], Rest} = hstreamdb_core:split_options([codec], Options),
    case hstreamdb_codec:check(Codec, decode) of
        ok -> opened(Kind, Codec, hstreamdb_reply:call(Open(hstreamdb_term:options(Rest))));
        {error, _} = Error -> Error
    end.

opened(polled, Codec, {ok, Handle}) -> {ok, decoding({polled, Handle}, Codec)};
opened(streaming, Codec, {ok, Handle}) -> {ok, decoding(Handle, Codec)};
opened(_Kind, _Codec, Error) -> Error.

decoding(Reader, undefined) -> Reader;
decoding(Reader, Codec) -> {decoding, Reader, Codec}.

-spec read(t(), timeout()) -> {ok, [hstreamdb:received()]} | eof | failed().
read({decoding, Reader, Codec}, Timeout) -> with_codec(read(Reader, Timeout), Codec);
read(Reader, Timeout) ->
    hstreamdb_absent:in_error(Reader, hstreamdb_reply:read(fun(TimeoutMs) -> hstreamdb_nif:read(Reader, TimeoutMs) end, Timeout)).

-spec read_polled(t(), pos_integer()) -> batches().
read_polled({decoding, Reader, Codec}, MaxBatches) -> with_codec(read_polled(Reader, MaxBatches), Codec);
read_polled({polled, Reader}, MaxBatches) -> call(Reader, hstreamdb_nif:read_polled(Reader, MaxBatches)).

call(Reader, Started) -> hstreamdb_absent:in_error(Reader, hstreamdb_reply:call(Started)).

with_codec({ok, Items}, Codec) -> {ok, with_codec(Items, Codec)};
with_codec(Items, Codec) when is_list(Items) -> [with_codec(Item, Codec) || Item <- Items];
with_codec(#{} = Record, Codec) -> Record#{codec => Codec};
with_codec(Other, _Codec) -> Other.

-spec fold(t(), fun((hstreamdb:received(), Acc) -> Acc), Acc) -> {ok, Acc} | failed().
fold(Reader, Function, Acc) -> fold(Reader, [], Function, Acc).

fold(Reader, Buffered, Function, Acc) ->
    case next(Reader, Buffered) of
        {ok, Record, Rest} -> fold(Reader, Rest, Function, Function(Record, Acc));
        eof -> {ok, Acc};
        {error, _} = Error -> Error
    end.

-spec enumerable(t()) -> enumerable().
enumerable(Reader) -> fun(Command, Function) -> reduce(Reader, [], Command, Function) end.

reduce(_Reader, _Buffered, {halt, Acc}, _Function) ->
    {halted, Acc};
reduce(Reader, Buffered, {suspend, Acc}, Function) ->
    {suspended, Acc, fun(Command) -> reduce(Reader, Buffered, Command, Function) end};
reduce(Reader, Buffered, {cont, Acc}, Function) ->
    case next(Reader, Buffered) of
        {ok, Record, Rest} -> reduce(Reader, Rest, Function(Record, Acc), Function);
        eof -> {done, Acc};
        {error, Error} -> error(Error)
    end.

next(_Reader, [#{codec := Codec, id := Id} = Record | Rest]) ->
    case hstreamdb_codec:decode(Codec, Record) of
        {ok, Value} ->
            {ok, hstreamdb_codec:with_value(Record, Codec, Value), Rest};
        {error, #{message := Message} = Error} ->
            Text = ["record ", hstreamdb_term:id_to_binary(Id), ": ", Message, "; to skip invalid records, decode with value/2 instead"],
            {error, Error#{message := iolist_to_binary(Text)}}
    end;
next(_Reader, [Record | Rest]) ->
    {ok, Record, Rest};
next(Reader, []) ->
    case read(Reader, infinity) of
        {ok, Records} -> next(Reader, Records);
        End -> End
    end.

-spec info(t()) -> map().
info({decoding, Reader, _Codec}) -> info(Reader);
info({polled, Reader}) -> hstreamdb_absent:in_result(Reader, hstreamdb_nif:polled_reader_info(Reader));
info(Reader) -> hstreamdb_absent:in_result(Reader, hstreamdb_nif:reader_info(Reader)).

-spec close(t()) -> ok | failed().
close({decoding, Reader, _Codec}) -> close(Reader);
close({polled, Reader}) -> call(Reader, hstreamdb_nif:close_polled(Reader));
close(Reader) -> call(Reader, hstreamdb_nif:close_reader(Reader)).

-spec read_shard_reader(reference(), hstreamdb:text(), pos_integer(), non_neg_integer()) -> batches().
read_shard_reader(Client, ReaderId, MaxBatches, WaitMs) ->
    Reading = hstreamdb_nif:read_shard_reader(Client, hstreamdb_term:text(ReaderId), MaxBatches, WaitMs),
    hstreamdb_reply:call(Reading, WaitMs).
