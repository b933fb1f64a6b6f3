%% @doc HStreamDB client.
%%
%% A new program needs these calls:
%% <ul>
%% <li>{@link connect/1}, or in Elixir {@link connect/2} with `native: :elixir'</li>
%% <li>{@link create_stream/2}, {@link create_subscription/3} and {@link create_queue/2}</li>
%% <li>{@link append/3}; for many records, {@link producer/2} and {@link append_many/2}</li>
%% <li>{@link hstreamdb_consumer} and {@link value/1}, to process records</li>
%% <li>{@link stream_reader/3} with {@link fold_records/3} or {@link records/1}, to replay them</li>
%% <li>{@link execute/3} for a statement that ends, and {@link query/3} for `EMIT CHANGES'</li>
%% </ul>
%%
%% Calls block only the calling process, never a scheduler. A failure is `{error, Map}' with the keys `kind' (an atom
%% such as `not_found'), `message', `operation', `resource', `status', `code', `extra', `node', `tries', `retryable' and
%% `may_have_been_applied'. Every call can fail with `unavailable', `timeout' or `closed'.
%%
%% Options are a map or keyword list of the core's option names, as atoms or binaries, for example `#{batch_max_records =>
%% 1000, compression => zstd}'. The error for an unknown name lists the valid ones. `undefined', `nil' and `null' select
%% the default. Management calls also take `total_timeout_ms', which overrides the client's option for that call.
%%
%% You can pass the name of a supervised client or producer instead of its handle: see {@link hstreamdb_connection} and
%% {@link hstreamdb_producer}. A call waits up to its timeout while that process is opening or restarting.
%% {@link hstreamdb_consumer} is the behaviour for processes that handle records, and {@link hstreamdb_broadway} feeds Broadway.
-module(hstreamdb).

-include("hstreamdb.hrl").

-import(hstreamdb_handles, [with_handle/2, with_handle/3, with_producer/2, with_producer/3, with_consumer/2, with_process/2]).
-import(hstreamdb_term, [prefixed/1]).

%% Connecting.
-export([connect/1, connect/2, close/1, close/2, is_closed/1, nodes/1, metrics/1, version/0]).
%% Appending.
-export([
    producer/2,
    producer/3,
    append/3,
    append/4,
    append_with_sequence/4,
    append_async/2,
    append_async/3,
    append_many/2,
    append_many/3,
    append_many/4,
    await/1,
    await/2,
    withdraw/1,
    is_duplicate/1,
    flush/1,
    flush_key/2,
    flush_shard/2,
    pending/1,
    last_sequence/1,
    close_producer/1,
    close_producer/2
]).
%% Consuming.
-export([
    subscribe/2,
    subscribe/3,
    run/4,
    set_active/2,
    ack/2,
    ack_batch/1,
    nack/2,
    nack/3,
    nack_batch/1,
    nack_batch/2,
    reject/3,
    reject_batch/2,
    postpone/3,
    postpone_batch/2,
    extend/2,
    extend_batch/1,
    is_cancelled/0,
    pause/1,
    resume/1,
    is_paused/1,
    stop_on_signal/1,
    stop_on_signal/2,
    flush_acks/1,
    stop_delivery/1,
    consumer_info/1,
    unsubscribe/1,
    unsubscribe/2
]).
%% Reading.
-export([
    shard_reader/4,
    stream_reader/2,
    stream_reader/3,
    fold_records/3,
    records/1,
    single_shard_reader/3,
    key_reader/4,
    read/2,
    reader_info/1,
    close_reader/1,
    polled_reader/4,
    read_polled/2,
    read_shard_reader/4
]).
%% Queries.
-export([execute/2, execute/3, execute/4]).
-export([query/2, query/3, query/4, query_all/2, query_all/3, query_all/4, read_rows/2, query_info/1, close_query/1]).
-export([select/2, select/3, select/4]).
%% Records.
-export([value/1, value/2, record_id_to_binary/1, record_to_row/1, record_to_row/2, hrecord_encode/1, hrecord_decode/1]).
%% The upstream API.
-export([
    start_client/1,
    start_client/2,
    stop_client/1,
    start_producer/2,
    start_producer/3,
    stop_producer/1,
    to_record/3,
    append/2,
    append_async/4,
    append_sync/2,
    append_sync/3,
    append_sync/4,
    append_flush/2,
    append_flush/3,
    append_flush/4,
    start_client_manager/1,
    start_client_manager/2,
    stop_client_manager/1,
    start_key_manager/2,
    start_key_manager/3,
    stop_key_manager/1,
    start_reader/2,
    stop_reader/1,
    wait_for_reader/1,
    read_stream_key/3,
    read_stream_key/4
]).
%% OTP 29 has a built-in type of the same name.
-compile({nowarn_redefined_builtin_type, {record, 0}}).

-export_type([
    client/0,
    producer/0,
    consumer/0,
    consumer_or_process/0,
    demand/0,
    reader/0,
    polled_reader/0,
    rows/0,
    options/0,
    text/0,
    nothing/0,
    key/0,
    payload/0,
    record/0,
    received/0,
    batch/0,
    offset/0,
    row/0,
    outcome/0,
    parameters/0,
    native_value/0,
    query_warning/0,
    rows_info/0,
    event/0,
    event_function/0,
    error/0,
    absent/0,
    receipt/0
]).

%% A handle, or the name of the process that owns one.
-type client() :: reference() | hstreamdb_client:t() | hstreamdb_names:name().
-type producer() :: hstreamdb_appending:producer() | hstreamdb_names:name().
-type consumer() :: {reference(), reference()}.
%% A consumer, or the pid or name of an {@link hstreamdb_consumer} process.
-type consumer_or_process() :: consumer() | pid() | hstreamdb_names:name().
-type demand() :: pos_integer() | {records, non_neg_integer()} | once | boolean().
-opaque reader() :: hstreamdb_reading:t().
-opaque polled_reader() :: hstreamdb_reading:t().
-opaque rows() :: hstreamdb_query:t().
-opaque receipt() :: reference().
-type options() :: #{atom() | binary() => term()} | [{atom() | binary(), term()}].
-type text() :: unicode:chardata() | atom().
%% `undefined', `nil' and `null' mean no key, which equals the empty key.
-type key() :: text() | nothing().
-type nothing() :: undefined | nil | null.
%% A value that a result, an error or an event lacks. It is `nil' with `native => elixir'.
-type absent() :: undefined | nil.
%% Bytes; or a map, which is stored as a structured record that every language can read. For a producer with a
%% codec, it is a value of that codec.
-type payload() :: iodata() | map() | term().
%% A received record is appended with its kind, key and attributes. If you change its `value', that is encoded.
-type record() ::
    {Key :: key(), Payload :: payload()}
    | {Key :: key(), Payload :: payload(), Attributes :: #{text() => text()} | [{text(), text()}]}
    | received().
%% Decode the payload with {@link value/1}. A structured record has the kind `hrecord'.
%% A consumer's records have the server's `delivery_count', which starts at 1 and is absent if the server does not
%% report it. The argument of `handle_record/2' also has its `consumer' and, with a codec, its `value'.
%% With `is_last_attempt', a failure makes it a dead letter. `native' is the client's option.
-type received() :: #{
    id := #record_id{},
    key := binary(),
    payload := binary(),
    kind := raw | hrecord,
    attributes := #{binary() => binary()},
    publish_time_ms := integer(),
    delivery_count => pos_integer() | absent(),
    is_last_attempt => boolean(),
    consumer => consumer(),
    codec => hstreamdb_codec:t(),
    native => elixir,
    value => term(),
    decoded => term()
}.
%% If the batch cannot be decoded, `records' is an error of kind `codec'. Acknowledge it with {@link ack_batch/1} to
%% prevent its redelivery. `count' is the number of records in either case. With batch limits, the records may come from
%% several shards, and `shard_id' is that of the first.
-type batch() :: #{
    consumer := consumer(),
    handle := reference(),
    records := [received()] | {error, error()},
    count := non_neg_integer(),
    shard_id := non_neg_integer(),
    redelivered := boolean(),
    delivery_count := pos_integer() | absent(),
    is_last_attempt => boolean()
}.
%% A record id, or the first record at or after a time. A time is milliseconds since 1970, ISO 8601 text, a result of
%% `erlang:timestamp/0' or `calendar:universal_time/0', or an Elixir `DateTime'.
-type offset() ::
    earliest
    | latest
    | #record_id{}
    | number()
    | unicode:chardata()
    | erlang:timestamp()
    | calendar:datetime()
    | #{year := integer(), atom() => term()}.
%% A result row: values by column name.
-type row() :: #{binary() => term()}.
%% `rows' has {@type row()} maps, or the values of a codec. `row_count' is the number of rows that a `SELECT' has returned
%% or a change has affected. Other statements have none.
-type outcome() :: #{rows := [term()], row_count := non_neg_integer() | absent(), columns := [binary()], warnings := [query_warning()]}.
%% A list for the placeholders `$1' and `?', or a map or keyword list for `$name' and `:name'. A value is a number,
%% a boolean, {@type nothing()} for NULL, a UTF-8 binary or an atom for a string, a {@type native_value()}, a
%% `calendar:datetime()' in UTC, an Elixir date, time, decimal or set, or a list or map of values. A list is always an
%% array, never a string.
-type parameters() :: [term()] | #{atom() | binary() => term()} | nothing().
%% A value of a type that JSON lacks. A timestamp is in UTC. Seconds are a float if they have a fraction.
-type native_value() ::
    {date, calendar:date()}
    | {time, {0..23, 0..59, number()}}
    | {timestamp, {calendar:date(), {0..23, 0..59, number()}}}
    | {interval, {Months :: integer(), Days :: integer(), Microseconds :: integer()}}
    | {decimal, Digits :: binary()}
    | {bytes, binary()}.
%% A reason why a result may be incomplete or out of date. `rows' is 0 if the warning is not about rows.
-type query_warning() :: #{reason := binary(), rows := non_neg_integer(), message := binary()}.
-type rows_info() :: #{
    columns := [binary()],
    warnings := [query_warning()],
    progress => #{records := non_neg_integer(), bytes := non_neg_integer(), total_records := non_neg_integer()}
}.
%% `event' is the event's name, and the other keys depend on it. `dropped' is the number of earlier events that were
%% dropped because the callback was too slow.
-type event() :: #{event := atom(), atom() => term()}.
%% Called with an event, or like `telemetry:execute/3'.
-type event_function() ::
    fun((event()) -> term()) | fun((Name :: [atom()], Measurements :: map(), Metadata :: map()) -> term()).
-type error() :: #{
    kind := atom(),
    message := binary(),
    status := non_neg_integer() | absent(),
    code := integer() | absent(),
    sqlstate => binary() | absent(),
    position => {Line :: pos_integer(), Column :: pos_integer()} | absent(),
    extra := binary() | absent(),
    node := binary() | absent(),
    may_have_been_applied := boolean(),
    atom() => term()
}.

%% Default timeout for closing, in milliseconds.
-define(CLOSE_MS, 30000).

%% The generated management calls. The file defines functions, so it must follow all attributes of this module.
-include("hstreamdb_calls.hrl").

%% @doc Like {@link connect/2}, with the default options.
-spec connect(text()) -> {ok, client()} | {error, error()}.
connect(Url) -> connect(Url, #{}).

%% @doc Connects to `hstream://host:port,host2' (`hstreams://' for TLS).
%%
%% Times, decimals and large integers keep their types in rows and appended maps. With `native => elixir', records and rows
%% have Elixir's structs, and an absent value is `nil', also in management results, errors and events. `native => true', the
%% default, gives Erlang's terms. With `lazy_connect => true', the first call connects, and waits for a server that is starting.
%%
%% Besides the core's options, it takes three funs. `on_event' receives node and connection events.
%% `token_provider' returns a token or `{Token, ValidSeconds}' whenever one is needed. `name_resolver' returns the
%% addresses of a host.
%%
%% With `tracing => true', appends store the current W3C trace context in the attributes of their records, and
%% `handle_record/2' runs in the context of its record.
-spec connect(text(), options()) -> {ok, client()} | {error, error()}.
connect(Url, Options) -> hstreamdb_core:connect(Url, Options).

%% @doc Like {@link close/2}, with a timeout of 30 seconds.
-spec close(client()) -> ok | {error, error()}.
close(Client) -> close(Client, ?CLOSE_MS).

%% @doc Closes the client and its producers and consumers within `TimeoutMs'. Idempotent.
%%
%% It waits for running handlers. Inside a handler of this client it returns immediately, and the client closes after
%% the handler returns.
-spec close(client(), non_neg_integer()) -> ok | {error, error()}.
close(Client, TimeoutMs) -> with_handle(Client, TimeoutMs, fun(Handle) -> hstreamdb_core:close(Handle, TimeoutMs) end).

%% @doc Returns whether the client is closed.
-spec is_closed(client()) -> boolean() | {error, error()}.
is_closed(Client) -> with_handle(Client, fun(Handle) -> hstreamdb_nif:is_closed(Handle) end).

%% @doc Returns the cluster's nodes as last reported. {@link refresh_nodes/1} queries the cluster.
-spec nodes(client()) -> [node_info()] | {error, error()}.
nodes(Client) -> with_handle(Client, fun(Handle) -> hstreamdb_absent:in_result(Handle, hstreamdb_nif:nodes(Handle)) end).

%% @doc Returns the counters, gauges and durations of the client and all its handles, by name.
-spec metrics(client()) ->
    #{atom() => integer() | #{count | total_us | longest_us => non_neg_integer()}} | {error, error()}.
metrics(Client) -> with_handle(Client, fun(Handle) -> hstreamdb_nif:metrics(Handle) end).

%% @doc Returns the version of the core client.
-spec version() -> binary().
version() -> hstreamdb_nif:version().

%% @doc Like {@link producer/3}, with the default options.
-spec producer(client(), text()) -> {ok, producer()} | {error, error()}.
producer(Client, Stream) -> producer(Client, Stream, #{}).

%% @doc Opens a batching producer for one stream. The optional fun `on_batch' receives the outcome of every batch.
%% With the option `codec', it appends values instead of payloads: see {@link hstreamdb_codec}.
-spec producer(client(), text(), options()) -> {ok, producer()} | {error, error()}.
producer(Client, Stream, Options) ->
    with_handle(Client, fun(Handle) -> hstreamdb_appending:producer(Handle, Stream, Options) end).

%% @doc Appends one record and waits until it is stored: `append(Client, Stream, Payload)' or `append(Producer, Key,
%% Payload)'.
-spec append(client() | producer(), text() | key(), payload()) -> {ok, #record_id{}} | {error, error()}.
append(Target, StreamOrKey, Payload) -> with_producer(Target, fun(Open) -> hstreamdb_appending:append(Open, StreamOrKey, Payload, none) end).

%% @doc Like {@link append/3}, with options.
%%
%% Records with the same key and `idempotency_key', a text, an integer or a record id, are stored once within the stream's window,
%% which is two minutes unless set: see {@link is_duplicate/1}. Subscriptions deliver the record no earlier than
%% `deliver_at', or than `delay_ms' after it is stored. A time is milliseconds since 1970, ISO 8601 text, a result of
%% `erlang:timestamp/0' or `calendar:universal_time/0', or an Elixir `DateTime'.
%%
%% After `timeout_ms', the call fails and withdraws the record unless it was already sent; `may_have_been_applied' says
%% which. The other options are `attributes' and, for a producer with a `name', `sequence'. A client also takes the
%% record's `key', and the `codec' and producer options of {@link append_many/4}.
%%
%% With `raw' or `json' as the third argument and the payload as the fourth, it is the upstream client's call, and acts
%% like {@link append/2}.
-spec append(client() | producer(), text() | key(), payload(), options() | iodata()) -> ok | {ok, #record_id{}} | {error, error() | term()}.
append(Name, Key, Type, Payload) when Type =:= raw; Type =:= json ->
    append(Name, to_record(Key, Type, Payload));
append(Target, StreamOrKey, Payload, Options) ->
    {_Attributes, Call, _Others} = Parsed = hstreamdb_append_options:single(Options),
    Append = fun(Open) -> hstreamdb_appending:append(Open, StreamOrKey, Payload, Parsed) end,
    with_producer(Target, hstreamdb_append_options:time_left(Call, default), Append).

append_with(Append, Producer, Records, Call) ->
    with_producer(Producer, hstreamdb_append_options:time_left(Call, default), fun(Open) -> Append(Open, Records, Call) end).

%% @doc Like {@link append/3}, for a producer with a `name'. The number must be higher than the previous one.
-spec append_with_sequence(producer(), key(), payload(), non_neg_integer()) -> {ok, #record_id{}} | {error, error()}.
append_with_sequence(Producer, Key, Payload, Sequence) ->
    with_producer(Producer, fun(Open) -> hstreamdb_appending:append(Open, {Key, Payload}, #{sequences => [Sequence]}) end).

%% @doc Submits records and returns a receipt for {@link await/1}. If the producer's buffer is full, the call waits or
%% fails with `overloaded', according to the options `when_full' and `when_full_timeout_ms'.
%%
%% Prefer {@link append/3} and {@link append_many/2}. Use this call if one process must keep several calls in flight.
%%
%% For a producer from {@link start_producer/2}, it acts like {@link append/2} but always returns `ok'.
-spec append_async(producer(), [record()] | record()) -> {ok, receipt()} | {error, error()} | ok.
append_async(Producer, Records) ->
    case hstreamdb_published:is_producer(Producer) of
        true ->
            _ = append(Producer, Records),
            ok;
        false ->
            with_producer(Producer, fun(Open) -> hstreamdb_appending:append_async(Open, Records, #{}) end)
    end.

%% @doc Like {@link append_async/2}, with the options of {@link append_many/3}. `timeout_ms' limits only the wait for
%% buffer space.
%%
%% Prefer {@link append_many/3}, unless one process must keep several calls in flight.
-spec append_async(producer(), [record()], options()) -> {ok, receipt()} | {error, error()}.
append_async(Producer, Records, Options) ->
    append_with(fun hstreamdb_appending:append_async/3, Producer, Records, hstreamdb_append_options:bulk(Options)).

%% @doc Appends records in order and waits until all are stored. On failure it returns the first error, whose
%% `may_have_been_applied' shows whether a retry could duplicate a record. An invalid record or key raises an error
%% before anything is sent.
-spec append_many(producer(), [record()]) -> {ok, [#record_id{}]} | {error, error()}.
append_many(Producer, Records) -> with_producer(Producer, fun(Open) -> hstreamdb_appending:append_many(Open, Records, #{}) end).

%% @doc Appends records to a stream without a producer. Prefer {@link append_many/2}. Use this call for an occasional
%% batch; the client keeps an internal producer for it.
%%
%% With a producer, it is like {@link append_many/2} with options. `idempotency_keys' is a list with a key or `undefined'
%% for each record. `deliver_at' and `delay_ms' are such a list, or one value for all. They and `timeout_ms' act as in
%% {@link append/4}. For a producer with a `name', `sequences' is a list or an Elixir range of increasing numbers.
-spec append_many(client() | producer(), text() | [record()], [record()] | options()) ->
    {ok, [#record_id{}]} | {error, error()}.
append_many(Target, Second, Third) ->
    case hstreamdb_appending:is_records(Second) of
        true ->
            append_with(fun hstreamdb_appending:append_many/3, Target, Second, hstreamdb_append_options:bulk(Third));
        false ->
            append_many(Target, Second, Third, #{})
    end.

%% @doc Like {@link append_many/3}, with the options `codec', `compression', `compression_level',
%% `retry_max_attempts', `delivery_timeout_ms', `on_misfit', `convert',
%% `idempotency_keys', `deliver_at', `delay_ms' and `timeout_ms'.
%%
%% Prefer {@link append_many/2}. Use this call for an occasional batch.
-spec append_many(client(), text(), [record()], options()) -> {ok, [#record_id{}]} | {error, error()}.
append_many(Client, Stream, Records, Options) ->
    {Call, Rest} = hstreamdb_append_options:direct(Options),
    Append = fun(Handle) -> hstreamdb_appending:append_many(Handle, Stream, Records, Rest, Call) end,
    with_handle(Client, hstreamdb_append_options:time_left(Call, default), Append).

%% @doc Like {@link await/2}, without a timeout.
-spec await(receipt()) -> {ok, [#record_id{}]} | {error, error()}.
await(Receipt) -> await(Receipt, infinity).

%% @doc Waits for the ids of records submitted with {@link append_async/2}. Can be called again after `timeout'.
-spec await(receipt(), timeout()) -> {ok, [#record_id{}]} | {error, error()}.
await(Receipt, TimeoutMs) -> hstreamdb_appending:await(Receipt, TimeoutMs).

%% @doc Withdraws the records of {@link append_async/2} unless they were already sent. If it returns `true', none of
%% them is or will be stored, {@link await/1} returns an error of kind `cancelled', and a named producer stops.
-spec withdraw(receipt()) -> boolean().
withdraw(Receipt) -> hstreamdb_nif:withdraw(Receipt).

%% @doc Returns whether the append skipped the record, because its idempotency key or sequence number was already
%% stored. Only the shard of such an id is known.
-spec is_duplicate(#record_id{}) -> boolean().
is_duplicate(#record_id{shard_id = Shard, batch_id = Batch}) -> Batch =:= 0 andalso Shard =/= 0.

%% @doc Waits until all earlier records are stored or have failed. Returns the first error since the last flush.
%%
%% For a producer from {@link start_producer/2}, it sends the buffered records and does not wait.
-spec flush(producer()) -> ok | {error, error()}.
flush(Producer) ->
    case hstreamdb_published:is_producer(Producer) of
        true -> hstreamdb_published:flush(Producer);
        false -> with_handle(Producer, fun(Handle) -> hstreamdb_reply:call(hstreamdb_nif:flush(Handle)) end)
    end.

%% @doc Like {@link flush/1}, but only for the shard of a key.
-spec flush_key(producer(), key()) -> ok | {error, error()}.
flush_key(Producer, Key) ->
    with_handle(Producer, fun(Handle) -> hstreamdb_reply:call(hstreamdb_nif:flush_key(Handle, hstreamdb_term:key(Key))) end).

%% @doc Like {@link flush/1}, but only for one shard.
-spec flush_shard(producer(), non_neg_integer()) -> ok | {error, error()}.
flush_shard(Producer, ShardId) ->
    with_handle(Producer, fun(Handle) -> hstreamdb_reply:call(hstreamdb_nif:flush_shard(Handle, ShardId)) end).

%% @doc Returns the highest sequence number that any shard has stored for the producer's name, if there is one.
%% With several shards, lower numbers can be missing after an interrupted run.
-spec last_sequence(producer()) -> non_neg_integer() | absent() | {error, error()}.
last_sequence(Producer) ->
    with_handle(Producer, fun(Handle) -> hstreamdb_absent:in_result(Handle, hstreamdb_nif:last_sequence(Handle)) end).

%% @doc Returns the number and size of the records that are not yet stored or failed.
-spec pending(producer()) -> #{records := non_neg_integer(), bytes := non_neg_integer()} | {error, error()}.
pending(Producer) -> with_handle(Producer, fun(Handle) -> hstreamdb_nif:pending(Handle) end).

%% @doc Like {@link close_producer/2}, with a timeout of 30 seconds.
-spec close_producer(producer()) -> {ok, map()} | {error, error()}.
close_producer(Producer) -> close_producer(Producer, ?CLOSE_MS).

%% @doc Sends the buffered records and closes the producer. The report counts `acknowledged', `failed' and
%% `unresolved' records; `shards' breaks down the unresolved ones. Failures that no {@link await/1}, flush or callback
%% has reported are also logged as an error.
-spec close_producer(producer(), non_neg_integer()) -> {ok, map()} | {error, error()}.
close_producer(Producer, TimeoutMs) ->
    with_handle(Producer, TimeoutMs, fun(Handle) -> hstreamdb_absent:in_result(Handle, hstreamdb_core:close_producer(Handle, TimeoutMs)) end).

%% @equiv subscribe(Client, Subscription, #{})
-spec subscribe(client(), text()) -> {ok, consumer()} | {error, error()}.
subscribe(Client, Subscription) -> subscribe(Client, Subscription, #{}).

%% @doc Starts a consumer that the calling process owns. The consumer stops when its owner exits.
%%
%% Prefer {@link hstreamdb_consumer} with `handle_record/2', which acknowledges, retries and runs under a supervisor.
%% Use this call if a process of your own must receive the batches as messages.
%%
%% The owner receives `{hstreamdb_records, Consumer, Batch}' for every batch that it requests with {@link set_active/2},
%% and finally `{hstreamdb_closed, Consumer, normal | Error}'. A message cannot be recalled: after a seek or a lost
%% session, the mailbox may still hold batches that were skipped or that another consumer has received.
%%
%% Besides the core's options, it takes `active' (see {@link set_active/2}), `codec' (see {@link value/1}) and the
%% fun `on_event'. With `batch_max_records', `batch_max_bytes' or `batch_max_wait_ms', a batch does not depend on how its
%% records were appended.
-spec subscribe(client(), text(), options()) -> {ok, consumer()} | {error, error()}.
subscribe(Client, Subscription, Options) ->
    with_handle(Client, fun(Handle) -> hstreamdb_consuming:subscribe(Handle, Subscription, Options) end).

%% @private For {@link hstreamdb_consumer}: batches come as `{hstreamdb_handle, Consumer, Task, Batch, Tries}'.
-spec run(client(), text(), options(), options()) -> {ok, consumer()} | {error, error()}.
run(Client, Subscription, Options, Handling) ->
    with_handle(Client, fun(Handle) -> hstreamdb_consuming:run(Handle, Subscription, Options, Handling, batch, nil) end).

%% @doc Requests batches, like the `active' option of a socket. A number requests that many more,
%% `once' exactly one, `true' all, and `false' none. Only requested batches are delivered.
%%
%% `{records, Count}' requests that many more records, as GenStage counts its demand. A larger batch arrives in parts.
%%
%% With `true', only the subscription's `max_unacked_records' limits the size of the mailbox. A batch's ack timeout
%% starts when it is sent to the process, so a slow process should request few.
-spec set_active(consumer_or_process(), demand()) -> ok | {error, error()}.
set_active(Consumer, Demand) -> with_consumer(Consumer, fun(Open) -> hstreamdb_consuming:set_active(Open, Demand) end).

%% @doc Acknowledges records. Never blocks: the consumer keeps acks until they are confirmed.
%%
%% The first outcome of a delivery stands: records that were nacked or rejected are skipped until they are delivered
%% again. Ids refer to the latest delivery, and a batch refers to its own.
-spec ack(consumer_or_process(), [#record_id{}]) -> ok | {error, error()}.
ack(Consumer, Ids) -> with_consumer(Consumer, fun(Open) -> hstreamdb_consuming:ack(Open, Ids) end).

%% @doc Acknowledges the records of a received batch that were not nacked or rejected.
-spec ack_batch(batch()) -> ok | {error, error()}.
ack_batch(#{consumer := Consumer} = Batch) -> hstreamdb_absent:in_error(Consumer, hstreamdb_consuming:ack_batch(Batch)).

%% @doc Like {@link nack/3}, with the subscription's back-off.
-spec nack(consumer_or_process(), [#record_id{}]) -> ok | {error, error()}.
nack(Consumer, Ids) -> nack(Consumer, Ids, undefined).

%% @doc Asks the server to redeliver records after `DelayMs', or by default after the subscription's back-off. The
%% attempt counts. A server without work queues redelivers them after the ack timeout.
-spec nack(consumer_or_process(), [#record_id{}], non_neg_integer() | nothing()) -> ok | {error, error()}.
nack(Consumer, Ids, DelayMs) -> with_consumer(Consumer, fun(Open) -> hstreamdb_consuming:nack(Open, Ids, DelayMs) end).

%% @doc Like {@link nack_batch/2}, with the subscription's back-off.
-spec nack_batch(batch()) -> ok | {error, error()}.
nack_batch(Batch) -> nack_batch(Batch, undefined).

%% @doc Like {@link nack/3}, for all records of a received batch.
-spec nack_batch(batch(), non_neg_integer() | nothing()) -> ok | {error, error()}.
nack_batch(#{consumer := Consumer, handle := Handle}, DelayMs) ->
    hstreamdb_absent:in_error(Consumer, hstreamdb_consuming:nack(Consumer, Handle, DelayMs)).

%% @doc Moves records to the dead-letter stream, with the reason in their attribute `dead-letter-reason'. A reason that
%% is not a string is formatted. Fails with `failed_precondition' if the subscription has no dead-letter stream or the
%% server has no work queues.
-spec reject(consumer_or_process(), [#record_id{}], term()) -> ok | {error, error()}.
reject(Consumer, Ids, Reason) -> with_consumer(Consumer, fun(Open) -> hstreamdb_consuming:reject(Open, Ids, Reason) end).

%% @doc Like {@link reject/3}, for all records of a received batch.
-spec reject_batch(batch(), term()) -> ok | {error, error()}.
reject_batch(#{consumer := Consumer, handle := Handle}, Reason) ->
    hstreamdb_absent:in_error(Consumer, hstreamdb_consuming:reject(Consumer, Handle, Reason)).

%% @doc Like {@link nack/3}, but the attempt does not count. Use it for a rate limit. Fails with `failed_precondition' if
%% the server has no session leases.
-spec postpone(consumer_or_process(), [#record_id{}], non_neg_integer()) -> ok | {error, error()}.
postpone(Consumer, Ids, DelayMs) -> with_consumer(Consumer, fun(Open) -> hstreamdb_consuming:postpone(Open, Ids, DelayMs) end).

%% @doc Like {@link postpone/3}, for all records of a received batch.
-spec postpone_batch(batch(), non_neg_integer()) -> ok | {error, error()}.
postpone_batch(#{consumer := Consumer, handle := Handle}, DelayMs) ->
    hstreamdb_absent:in_error(Consumer, hstreamdb_consuming:postpone(Consumer, Handle, DelayMs)).

%% @doc Starts the ack timeout of records again. The consumer does so by itself for the records of a running handler,
%% and with the option `auto_extend_ms' for those of messages. Fails with `failed_precondition' if the server has no
%% work queues.
-spec extend(consumer_or_process(), [#record_id{}]) -> ok | {error, error()}.
extend(Consumer, Ids) -> with_consumer(Consumer, fun(Open) -> hstreamdb_consuming:extend(Open, Ids) end).

%% @doc Like {@link extend/2}, for all records of a received batch.
-spec extend_batch(batch()) -> ok | {error, error()}.
extend_batch(#{consumer := Consumer, handle := Handle}) -> hstreamdb_absent:in_error(Consumer, hstreamdb_consuming:extend(Consumer, Handle)).

%% @doc Returns whether the handler that the calling process runs should give up: its consumer has been stopping
%% for `stop_grace_ms', the lease has lapsed, or a seek has moved the subscription. The handler should then return
%% `{error, Reason, State}'. No handler option applies to that failure, and the attempt does not count.
%% On a job queue, a stop by default cancels it only shortly before its timeout.
%% Outside a handler, it returns `false'.
-spec is_cancelled() -> boolean().
is_cancelled() -> hstreamdb_handler:is_cancelled().

%% @doc Pauses delivery until {@link resume/1}. No handler starts after this returns, not even for a retry. Batches that
%% are in a mailbox stay there, and the demand is kept.
%%
%% For a process with a `concurrency' of 1, the call waits for its running handler, unless that handler is the caller.
%% A process stays paused when it subscribes again.
-spec pause(consumer_or_process()) -> ok | {error, error()}.
pause(Consumer) -> with_process(Consumer, fun(Target) -> hstreamdb_consuming:set_paused(Target, true) end).

%% @doc Ends a {@link pause/1}.
-spec resume(consumer_or_process()) -> ok | {error, error()}.
resume(Consumer) -> with_process(Consumer, fun(Target) -> hstreamdb_consuming:set_paused(Target, false) end).

%% @doc Returns whether the consumer is paused.
-spec is_paused(consumer_or_process()) -> boolean() | {error, error()}.
is_paused(Consumer) -> with_process(Consumer, fun(Target) -> hstreamdb_consuming:is_paused(Target) end).

%% @doc Like {@link stop_on_signal/2}, with a timeout of 30 seconds.
-spec stop_on_signal(consumer_or_process()) -> ok | {error, error()}.
stop_on_signal(Consumer) -> stop_on_signal(Consumer, ?CLOSE_MS).

%% @doc Stops a consumer gracefully when the VM shuts down, as on SIGTERM. The VM waits for up to `TimeoutMs'. Consumers
%% in the supervision tree of an application do not need this call. It starts the application `hstreamdb_erl'.
%%
%% An {@link hstreamdb_consumer} process finishes its handler, sends its acks and exits with `normal'. The owner of a
%% consumer from {@link subscribe/3} receives `{hstreamdb_closed, Consumer, normal}' after its last batch. It can still
%% acknowledge records, and should then unsubscribe.
-spec stop_on_signal(consumer_or_process(), non_neg_integer()) -> ok | {error, error()}.
stop_on_signal(Consumer, TimeoutMs) -> with_process(Consumer, fun(Target) -> hstreamdb_shutdown:watch(Target, TimeoutMs) end).

%% @doc Waits until all earlier acks have been written to the connection.
-spec flush_acks(consumer_or_process()) -> ok | {error, error()}.
flush_acks(Consumer) -> with_consumer(Consumer, fun({Handle, _}) -> hstreamdb_reply:call(hstreamdb_nif:flush_acks(Handle)) end).

%% @doc Stops delivery but keeps sending acks.
-spec stop_delivery(consumer_or_process()) -> ok | {error, error()}.
stop_delivery(Consumer) -> with_consumer(Consumer, fun({Handle, _}) -> hstreamdb_nif:stop_delivery(Handle) end).

%% @doc Returns the consumer's `name', `subscription', `state' and counters. The state is `connecting',
%% `connected', `reconnecting', `stopping' or `closed'.
-spec consumer_info(consumer_or_process()) -> {ok, map()} | {error, error()}.
consumer_info(Consumer) -> with_consumer(Consumer, fun({Handle, _}) -> hstreamdb_nif:consumer_info(Handle) end).

%% @doc Like {@link unsubscribe/2}, with a timeout of 30 seconds.
-spec unsubscribe(consumer_or_process()) -> {ok, map()} | {error, error()}.
unsubscribe(Consumer) -> unsubscribe(Consumer, ?CLOSE_MS).

%% @doc Stops the consumer gracefully: stops delivery, sends the acks and waits for the server's confirmation. The
%% report has `clean', `unsent_acks' and `unfinished_handlers', which includes overdue calls.
%%
%% Batches in the caller's mailbox stay there and do not count as delivery attempts.
%%
%% Inside a handler of this consumer it returns immediately and reports that handler as unfinished. The consumer stops
%% after the handler returns.
-spec unsubscribe(consumer_or_process(), non_neg_integer()) -> {ok, map()} | {error, error()}.
unsubscribe(Consumer, TimeoutMs) -> with_consumer(Consumer, fun(Open) -> hstreamdb_consuming:unsubscribe(Open, TimeoutMs) end).

%% @doc Opens a reader for one shard, with the options of {@link stream_reader/3}.
%%
%% Prefer {@link stream_reader/3}, which reads all shards. Use this reader to start or end at a record id, or to divide
%% the shards among workers.
-spec shard_reader(client(), text(), non_neg_integer(), options()) -> {ok, reader()} | {error, error()}.
shard_reader(Client, Stream, ShardId, Options) ->
    with_handle(Client, fun(Handle) -> hstreamdb_reading:shard_reader(Handle, Stream, ShardId, Options) end).

%% @equiv stream_reader(Client, Stream, #{})
-spec stream_reader(client(), text()) -> {ok, reader()} | {error, error()}.
stream_reader(Client, Stream) -> stream_reader(Client, Stream, #{}).

%% @doc Opens a reader for all shards of a stream, ordered within each shard. This is the recommended way to replay a
%% stream.
%%
%% The options `from' (default `earliest') and `until' (default none) take an {@type offset()} or the position of an
%% earlier reader. Only the readers of one shard or key take a record id. `max_batches' limits the number of batches (0:
%% unlimited). `codec' decodes the records: see {@link fold_records/3} and {@link value/1}.
%%
%% The reader waits for new records, unless you set a limit such as `until => latest'.
-spec stream_reader(client(), text(), options()) -> {ok, reader()} | {error, error()}.
stream_reader(Client, Stream, Options) ->
    with_handle(Client, fun(Handle) -> hstreamdb_reading:stream_reader(Handle, Stream, Options) end).

%% @doc Opens a reader for a stream that has exactly one shard.
%%
%% Prefer {@link stream_reader/3}, which works with any number of shards. Use this reader to start or end at a record
%% id, or if the program depends on one order for all records.
-spec single_shard_reader(client(), text(), options()) -> {ok, reader()} | {error, error()}.
single_shard_reader(Client, Stream, Options) ->
    with_handle(Client, fun(Handle) -> hstreamdb_reading:single_shard_reader(Handle, Stream, Options) end).

%% @doc Opens a reader for the records of one key.
%%
%% Prefer {@link stream_reader/3} to replay a stream. Use this reader for the history of one key, which the server
%% filters.
-spec key_reader(client(), text(), key(), options()) -> {ok, reader()} | {error, error()}.
key_reader(Client, Stream, Key, Options) ->
    with_handle(Client, fun(Handle) -> hstreamdb_reading:key_reader(Handle, Stream, Key, Options) end).

%% @doc Folds over the records of a reader until it ends. With a codec, each record has its `value', and an invalid one ends
%% the fold with an error.
%%
%% The reader advances by batches, so a fold that ends early drops the rest of its batch. To resume, use {@link read/2}.
-spec fold_records(reader(), fun((received(), Acc) -> Acc), Acc) -> {ok, Acc} | {error, error()}.
fold_records(Reader, Function, Acc) -> hstreamdb_reading:fold(Reader, Function, Acc).

%% @doc Returns the records of {@link fold_records/3} as a lazy enumerable for Elixir's `Enum', `Stream' and `for'. It raises
%% an {@type error()} instead of returning it.
-spec records(reader()) -> hstreamdb_reading:enumerable().
records(Reader) -> hstreamdb_reading:enumerable(Reader).

%% @doc Returns the records of the next batch, or `eof' at the end. For a loop over records, use {@link fold_records/3}.
%%
%% No batch is lost after `timeout' or if the waiting process exits: the next call returns it. After `codec' (the batch
%% cannot be decoded), the next call continues with the following batch. Processes that share a reader take turns.
-spec read(reader(), timeout()) -> {ok, [received()]} | eof | {error, error()}.
read(Reader, TimeoutMs) -> hstreamdb_reading:read(Reader, TimeoutMs).

%% @doc Returns a reader's `position', `gap_count' and most recent `gaps' (missing records). Pass `position' as `from'
%% to resume after the last batch read. A polled reader also has `reader_id'.
-spec reader_info(reader() | polled_reader()) -> #{position := binary(), gaps := [map()], gap_count := integer(), atom() => term()}.
reader_info(Reader) -> hstreamdb_reading:info(Reader).

%% @doc Closes a reader.
-spec close_reader(reader() | polled_reader()) -> ok | {error, error()}.
close_reader(Reader) -> hstreamdb_reading:close(Reader).

%% @doc Opens a server-side reader that is polled for batches. Takes the options of {@link stream_reader/3},
%% `reader_id', and `timeout_ms' (default 0), which is how long a read waits for records.
%%
%% Prefer {@link stream_reader/3}, which prefetches and leaves no state on the server. Use a polled reader if each read
%% must be a separate request.
-spec polled_reader(client(), text(), non_neg_integer(), options()) -> {ok, polled_reader()} | {error, error()}.
polled_reader(Client, Stream, ShardId, Options) ->
    with_handle(Client, fun(Handle) -> hstreamdb_reading:polled_reader(Handle, Stream, ShardId, Options) end).

%% @doc Returns up to `MaxBatches' batches, or none if there are no new records. Each batch is a list of records, or
%% `{error, Error}' if it cannot be decoded.
-spec read_polled(polled_reader(), pos_integer()) -> {ok, [[received()] | {error, error()}]} | {error, error()}.
read_polled(Reader, MaxBatches) -> hstreamdb_reading:read_polled(Reader, MaxBatches).

%% @doc Like {@link read_polled/2}, for a reader from {@link create_shard_reader/4}. Waits up to `WaitMs' for records.
%%
%% Prefer {@link stream_reader/3}. Use this call if several programs take turns at one reader.
-spec read_shard_reader(client(), text(), pos_integer(), non_neg_integer()) ->
    {ok, [[received()] | {error, error()}]} | {error, error()}.
read_shard_reader(Client, ReaderId, MaxBatches, WaitMs) ->
    with_handle(Client, fun(Handle) -> hstreamdb_reading:read_shard_reader(Handle, ReaderId, MaxBatches, WaitMs) end).

%% @equiv execute(Client, Sql, [], #{})
-spec execute(client(), text()) -> {ok, outcome()} | {error, error()}.
execute(Client, Sql) -> execute(Client, Sql, []).

%% @doc Like {@link execute/4}. Options may stand among named parameters, or beside the option `params'.
-spec execute(client(), text(), parameters()) -> {ok, outcome()} | {error, error()}.
execute(Client, Sql, Parameters) -> execute(Client, Sql, Parameters, #{}).

%% @doc Runs any statement that ends: a `SELECT' over stored data, a change, a definition or a `SHOW'. Returns when it has
%% taken effect and all its rows have arrived.
%%
%% ```
%% {ok, #{row_count := 1}} = hstreamdb:execute(Client, "UPDATE stock SET n = n - 1 WHERE id = $1", [7]),
%% {ok, #{rows := Rows}} = hstreamdb:execute(Client, "SELECT * FROM stock").
%% '''
%%
%% The options are those of {@link query/4}. After `timeout' or `outcome_unknown', a change may have been applied.
-spec execute(client(), text(), parameters(), options()) -> {ok, outcome()} | {error, error()}.
execute(Client, Sql, Parameters, Options) -> hstreamdb_query:outcome(hstreamdb_query:start(execute, Client, Sql, Parameters, Options)).

%% @equiv query(Client, Sql, [], #{})
-spec query(client(), text()) -> {ok, rows()} | {error, error()}.
query(Client, Sql) -> query(Client, Sql, []).

%% @equiv query(Client, Sql, Parameters, #{})
-spec query(client(), text(), parameters()) -> {ok, rows()} | {error, error()}.
query(Client, Sql, Parameters) -> query(Client, Sql, Parameters, #{}).

%% @doc Follows a `SELECT' with `EMIT CHANGES'. Read its rows with {@link read_rows/2}. For a result that ends, prefer
%% {@link execute/4}.
%%
%% A `SELECT' from a stream is a push query. It sees the records that are appended from now on, or all records with
%% `WITH (START = EARLIEST)'. It ends at its `LIMIT', with {@link close_query/1}, or when the last process that holds
%% its handle exits or drops it. Without `EMIT CHANGES', a `SELECT' from a view or without `FROM' ends after its last
%% row. Use {@link execute/4} for other statements.
%%
%% The server binds the parameters, so they need no quoting. Options:
%% <ul>
%% <li>`native': with `true', rows have {@type native_value()} terms. With `elixir', they have `nil', `DateTime', `Date',
%% `Time' and `Decimal'. Default: the client's option.</li>
%% <li>`codec': decodes each row; see {@link hstreamdb_codec}. An invalid row fails the read that has it.</li>
%% <li>`timeout_ms': limits the call. It does not apply to {@link read_rows/2}.</li>
%% <li>`on_warning': a fun that the reading process calls once for each {@type query_warning()}. Default: log it.</li>
%% <li>`owner': a pid whose exit ends the query, even if other processes hold the handle.</li>
%% </ul>
%%
%% Errors: `invalid_argument' if a parameter has no SQL type, the statement is not a `SELECT' or the server rejects it
%% (the message has the position); `not_found' for an unknown stream or view; `unimplemented' if the server does not
%% support queries or parameters.
-spec query(client(), text(), parameters(), options()) -> {ok, rows()} | {error, error()}.
query(Client, Sql, Parameters, Options) -> hstreamdb_query:start(query, Client, Sql, Parameters, Options).

%% @equiv query_all(Client, Sql, [], #{})
-spec query_all(client(), text()) -> {ok, [row()]} | {error, error()}.
query_all(Client, Sql) -> query_all(Client, Sql, []).

%% @equiv query_all(Client, Sql, Parameters, #{})
-spec query_all(client(), text(), parameters()) -> {ok, [row() | term()]} | {error, error()}.
query_all(Client, Sql, Parameters) -> query_all(Client, Sql, Parameters, #{}).

%% @doc Like {@link query/4}, but waits for all rows and returns them. A push query without `LIMIT' is
%% `invalid_argument'.
%%
%% For stored data, prefer {@link execute/4}. Use this call to wait for the rows of a push query with a `LIMIT'.
-spec query_all(client(), text(), parameters(), options()) -> {ok, [row() | term()]} | {error, error()}.
query_all(Client, Sql, Parameters, Options) -> hstreamdb_query:all(query(Client, Sql, Parameters, Options)).

%% @equiv select(Client, Sql, [], #{})
-spec select(client(), text()) -> {ok, rows()} | {error, error()}.
select(Client, Sql) -> select(Client, Sql, []).

%% @equiv select(Client, Sql, Parameters, #{})
-spec select(client(), text(), parameters()) -> {ok, rows()} | {error, error()}.
select(Client, Sql, Parameters) -> select(Client, Sql, Parameters, #{}).

%% @doc Like {@link query/4}, but reads stored data, so the rows always end.
%%
%% Prefer {@link execute/4}. Use this call with {@link read_rows/2} for a result that is too large for one list.
%%
%% The `SELECT' reads the records that its streams hold when it starts, and the current rows of its views. {@link
%% close_query/1} cancels it on the server. It fails with `invalid_argument' if it has `EMIT CHANGES' or exceeds its
%% memory limit.
-spec select(client(), text(), parameters(), options()) -> {ok, rows()} | {error, error()}.
select(Client, Sql, Parameters, Options) -> hstreamdb_query:start(select, Client, Sql, Parameters, Options).

%% @doc Waits for at least one row and returns all available rows, or `eof' after the last row or {@link
%% close_query/1}. Rows arrive in order and exactly once. No row is lost after `timeout': the next call returns it.
%%
%% Every call returns the error that has ended the query, until it is closed: `failed_precondition' or `not_found' if it
%% has ended on the server, or `unavailable' after the cluster has been unreachable for `max_outage_ms'.
-spec read_rows(rows(), timeout()) -> {ok, [row() | term()]} | eof | {error, error()}.
read_rows(Rows, Timeout) -> hstreamdb_query:read(Rows, Timeout).

%% @doc Returns the names of the columns in order, and the current warnings. There are no names if they are not known,
%% as for a push query with `*'. A `SELECT' over stored records also has its `progress', and with `*' its list of
%% columns grows as rows with further fields arrive.
-spec query_info(rows()) -> rows_info().
query_info(Rows) -> hstreamdb_query:info(Rows).

%% @doc Ends a query and deletes its resources on the server. Can be called again after an error.
-spec close_query(rows()) -> ok | {error, error()}.
close_query(Rows) -> hstreamdb_query:close(Rows).

%% @doc Returns the value of a record, as decoded by the codec of its consumer or reader. The default codec is
%% `structured'. Fails with `codec' if the record is invalid.
-spec value(received()) -> {ok, term()} | {error, error()}.
value(#{value := Value}) -> {ok, Value};
value(Record) -> value(Record, maps:get(codec, Record, structured)).

%% @doc Decodes a record with a codec.
-spec value(received(), hstreamdb_codec:t()) -> {ok, term()} | {error, error()}.
value(Record, Codec) -> hstreamdb_codec:decode(Codec, Record).

%% @doc Like {@link record_to_row/2}, with the default options.
-spec record_to_row(received()) -> {ok, row()} | {error, error()}.
record_to_row(Record) -> record_to_row(Record, #{}).

%% @doc Returns the fields of a record as a row of {@link query/4}, without the type labels that SQL writes, such as
%% `$numberLong'. Takes the option `native'. Fails with `codec' unless the record is structured or a JSON object.
-spec record_to_row(received(), options()) -> {ok, row()} | {error, error()}.
record_to_row(Record, Options) -> hstreamdb_absent:in_error(Record, hstreamdb_query:row(Record, Options)).

%% @doc Formats an id as `<<"shard-batch-index">>', as all clients and tools do.
-spec record_id_to_binary(#record_id{}) -> binary().
record_id_to_binary(Id) -> hstreamdb_term:id_to_binary(Id).

%% @doc Encodes a map as a structured record, as an append does. Numbers become floats. Integers from 2^53, Elixir's dates,
%% times and decimals, and each {@type native_value()} get their type labels. An error names the field that cannot be stored,
%% such as a binary that is not UTF-8.
-spec hrecord_encode(map()) -> {ok, binary()} | {error, error()}.
hrecord_encode(Fields) when is_map(Fields) -> hstreamdb_hrecord:encode(Fields).

%% @doc Decodes the payload of a structured record to a map, which keeps the type labels. Prefer {@link value/1}.
-spec hrecord_decode(binary()) -> {ok, #{binary() => term()}} | {error, error()}.
hrecord_decode(Payload) -> hstreamdb_hrecord:decode(Payload, plain).

%% == The upstream API ==

%% @doc Starts a client with the options and results of {@link hstreamdb_client}. All functions of this module accept
%% it.
-spec start_client(map() | [{atom(), term()}]) -> {ok, hstreamdb_client:t()} | {error, term()}.
start_client(Options) -> hstreamdb_client:start(hstreamdb_client:to_map(Options)).

%% @doc Like {@link start_client/1}, with a name.
-spec start_client(hstreamdb_client:name(), map() | [{atom(), term()}]) -> {ok, hstreamdb_client:t()} | {error, term()}.
start_client(Name, Options) -> hstreamdb_client:start(Name, hstreamdb_client:to_map(Options)).

%% @equiv hstreamdb_client:stop(Client)
-spec stop_client(hstreamdb_client:t() | hstreamdb_client:name()) -> ok.
stop_client(Client) -> hstreamdb_client:stop(Client).

%% @doc Starts a named producer, which accepts records even before it has connected.
%%
%% Options: `stream', `client_options', `buffer_options' (`callback', `interval', `max_records',
%% `max_batches', `compression_type', `batch_reap_timeout'), `writer_options' (`grpc_timeout') and `stop_timeout'. The
%% pool options of the upstream client have no effect.
-spec start_producer(hstreamdb_names:name(), map()) -> ok | {error, term()}.
start_producer(Name, Options) -> hstreamdb_published:start_producer(Name, Options).

%% @doc Like {@link start_producer/2}, with the options of older upstream versions.
-spec start_producer(hstreamdb_client:t(), hstreamdb_names:name(), map() | [{atom(), term()}]) ->
    {ok, hstreamdb_names:name()} | {error, term()}.
start_producer(Client, Name, Options) ->
    case start_producer(Name, hstreamdb_published:producer_options(Client, Options)) of
        ok -> {ok, Name};
        {error, _} = Error -> Error
    end.

%% @doc Stops a producer from {@link start_producer/2}.
-spec stop_producer(hstreamdb_names:name()) -> ok.
stop_producer(Name) -> hstreamdb_published:stop_producer(Name).

%% @doc Builds a record from bytes (`raw') or from the text of a JSON object (`json').
-spec to_record(key(), raw | json, iodata()) -> record().
to_record(Key, raw, Payload) -> {Key, #{header => #{flag => 1, key => Key}, payload => Payload}};
to_record(Key, json, Payload) -> {Key, #{header => #{flag => 0, key => Key}, payload => Payload}}.

%% @doc Queues one or more records on a producer from {@link start_producer/2}. Its callback receives each outcome.
%%
%% For any other producer, it appends one record, such as a received one, and waits until it is stored.
%%
%% For a key and a payload, prefer {@link append/3}.
-spec append(producer(), record() | [record()]) -> ok | {ok, #record_id{}} | {error, term()}.
append(Producer, Records) ->
    case is_list(Records) orelse hstreamdb_published:is_producer(Producer) of
        true -> hstreamdb_published:append(Producer, Records);
        false -> with_producer(Producer, fun(Open) -> hstreamdb_appending:append(Open, Records, #{}) end)
    end.

%% @doc Like the upstream form of {@link append/4}, but always returns `ok'. New programs use {@link append/3}.
-spec append_async(hstreamdb_names:name(), key(), raw | json, iodata()) -> ok.
append_async(Name, Key, Type, Payload) ->
    _ = append(Name, Key, Type, Payload),
    ok.

%% @doc Appends a record and waits until its batch is stored.
%%
%% This call is for programs of the upstream client. New programs use {@link append/3}.
-spec append_sync(hstreamdb_names:name(), record()) -> {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_sync(Name, Record) -> append_sync(Name, Record, infinity).

%% @doc Like {@link append_sync/2}, with a timeout. New programs use {@link append/3}.
-spec append_sync(hstreamdb_names:name(), record(), timeout()) -> {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_sync(Name, Record, TimeoutMs) -> hstreamdb_published:append_sync(Name, Record, TimeoutMs).

%% @doc Like {@link append_sync/3}. The shorter of the two timeouts applies; in the upstream client, the first one
%% limits the record's time in its batch.
%%
%% This call is for programs of the upstream client. New programs use {@link append/3}.
-spec append_sync(hstreamdb_names:name(), record(), timeout(), timeout()) ->
    {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_sync(Name, Record, RecordMs, TimeoutMs) -> append_sync(Name, Record, min(RecordMs, TimeoutMs)).

%% @doc Like {@link append_sync/2}, but sends the batch immediately.
%%
%% This call is for programs of the upstream client. New programs use {@link append/3}.
-spec append_flush(hstreamdb_names:name(), record()) -> {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_flush(Name, Record) -> append_flush(Name, Record, infinity).

%% @doc Like {@link append_flush/2}, with a timeout. New programs use {@link append/3}.
-spec append_flush(hstreamdb_names:name(), record(), timeout()) -> {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_flush(Name, Record, TimeoutMs) -> hstreamdb_published:append_flush(Name, Record, TimeoutMs).

%% @doc Like {@link append_flush/3}. The shorter of the two timeouts applies. New programs use {@link append/3}.
-spec append_flush(hstreamdb_names:name(), record(), timeout(), timeout()) ->
    {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_flush(Name, Record, RecordMs, TimeoutMs) -> append_flush(Name, Record, min(RecordMs, TimeoutMs)).

%% @doc Returns the client itself, which already tracks the nodes of all shards.
-spec start_client_manager(hstreamdb_client:t()) -> hstreamdb_client:t().
start_client_manager(Client) -> Client.

%% @doc Like {@link start_client_manager/1}. The options have no effect.
-spec start_client_manager(hstreamdb_client:t(), map()) -> hstreamdb_client:t().
start_client_manager(Client, _Options) -> Client.

%% @doc Does nothing. The client keeps running.
-spec stop_client_manager(hstreamdb_client:t()) -> ok.
stop_client_manager(_Manager) -> ok.

%% @doc Creates a key manager for {@link hstreamdb_auto_key_mgr:choose_shard/2}.
-spec start_key_manager(hstreamdb_client:t(), text()) -> hstreamdb_auto_key_mgr:t().
start_key_manager(Client, Stream) -> start_key_manager(Client, Stream, #{}).

%% @doc Like {@link start_key_manager/2}. The options have no effect.
-spec start_key_manager(hstreamdb_client:t(), text(), map()) -> hstreamdb_auto_key_mgr:t().
start_key_manager(Client, Stream, Options) -> hstreamdb_auto_key_mgr:start(Client, Stream, Options).

%% @doc Does nothing, because a key manager holds no resources.
-spec stop_key_manager(hstreamdb_auto_key_mgr:t()) -> ok.
stop_key_manager(_Manager) -> ok.

%% @doc Starts a named reader for a stream. Options: `stream' and `mgr_client_options'.
-spec start_reader(term(), map() | [{atom(), term()}]) -> ok | {error, term()}.
start_reader(Name, Options) -> hstreamdb_published:start_reader(Name, Options).

%% @doc Stops a reader from {@link start_reader/2}.
-spec stop_reader(term()) -> ok.
stop_reader(Name) -> hstreamdb_published:stop_reader(Name).

%% @doc Waits until the reader is connected.
-spec wait_for_reader(term()) -> ok.
wait_for_reader(Name) -> hstreamdb_published:wait_for_reader(Name).

%% @doc Returns the records of a key between the limits `from' and `until', at most `readRecordCount'.
%%
%% This call is for programs of the upstream client. New programs use {@link stream_reader/3}, or {@link key_reader/4}
%% for one key.
-spec read_stream_key(term(), text(), hstreamdb_client:limits()) -> {ok, [hstreamdb_client:hrecord()]} | {error, term()}.
read_stream_key(Name, Key, Limits) -> hstreamdb_published:read_key(Name, Key, Limits).

%% @doc Like {@link read_stream_key/3}, but folds over the records. The fun is called with `eos' at the end.
%%
%% This call is for programs of the upstream client. New programs use {@link stream_reader/3}, or {@link key_reader/4}
%% for one key.
-spec read_stream_key(term(), text(), hstreamdb_client:limits(), {hstreamdb_client:fold(), term()}) ->
    {ok, term()} | {error, term()}.
read_stream_key(Name, Key, Limits, Fold) -> hstreamdb_published:read_key(Name, Key, Limits, Fold).

%% Runs a management call. Options are the call's named arguments (`named'), or those of the object that it creates
%% (`options').
manage(Client, Name, Placed, Form, Options) ->
    Wait = hstreamdb_options:timeout(total_timeout_ms, Options, default),
    with_handle(Client, Wait, fun(Handle) -> hstreamdb_absent:in_result(Handle, hstreamdb_core:manage(Handle, Name, Placed, Form, Options)) end).

created({ok, _}) -> ok;
created({error, _} = Error) -> Error.

fields(Name, {ok, All}) -> {ok, [maps:get(Name, Each) || Each <- All]};
fields(_Name, {error, _} = Error) -> Error.
