%% @doc Client of HStreamDB.
%%
%% Calls block the calling process only, never a scheduler. Failures are `{error, Map}' with the keys `kind'
%% (an atom such as `not_found'), `message', `operation', `resource', `status', `code', `extra', `node', `tries', `retryable'
%% and `may_have_been_applied'. Every call can fail as `unavailable', `timeout' and `closed'.
%%
%% Options are a map with the core's option names as atoms or binaries, for example
%% `#{batch_max_records => 1000, compression => zstd}'; unknown names are refused with the list of known ones. `undefined', `nil'
%% and `null' stand for the default. Managing calls take `total_timeout_ms' there, the client's option for this call alone.
%%
%% In place of a client or producer its name can be given, where a supervisor runs it: see {@link hstreamdb_connection} and
%% {@link hstreamdb_producer}. {@link hstreamdb_consumer} is the behaviour for processes that handle records.
-module(hstreamdb).

-include("hstreamdb.hrl").

%% Connecting.
-export([connect/1, connect/2, close/1, close/2, is_closed/1, nodes/1, metrics/1, version/0]).
%% Appending.
-export([
    producer/2,
    producer/3,
    append/3,
    append_async/2,
    append_many/2,
    append_many/3,
    append_many/4,
    await/1,
    await/2,
    flush/1,
    flush_key/2,
    flush_shard/2,
    pending/1,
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
    flush_acks/1,
    stop_delivery/1,
    consumer_info/1,
    unsubscribe/1,
    unsubscribe/2
]).
%% Reading.
-export([
    shard_reader/4,
    stream_reader/3,
    single_shard_reader/3,
    key_reader/4,
    read/2,
    reader_info/1,
    close_reader/1,
    polled_reader/4,
    read_polled/2,
    read_shard_reader/4
]).
%% Push queries.
-export([query/2, read_rows/2, close_query/1]).
%% Records.
-export([record_id_to_binary/1, hrecord_encode/1, hrecord_decode/1]).
%% As in the published client.
-export([
    start_client/1,
    start_client/2,
    stop_client/1,
    start_producer/2,
    start_producer/3,
    stop_producer/1,
    to_record/3,
    append/2,
    append/4,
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
%% Written by dev/surface, begin exports of managing calls
-export([
    create_stream/2,
    create_stream/3,
    delete_stream/2,
    delete_stream/3,
    get_stream/2,
    get_stream/3,
    stream_exists/2,
    stream_exists/3,
    list_streams/1,
    list_streams/2,
    list_shards/2,
    list_shards/3,
    shard_for_key/3,
    shard_for_key/4,
    tail_record_id/3,
    tail_record_id/4,
    trim_stream/3,
    trim_stream/4,
    trim_shard/4,
    trim_shard/5,
    trim_shards/3,
    trim_shards/4,
    create_subscription/3,
    create_subscription/4,
    delete_subscription/2,
    delete_subscription/3,
    get_subscription/2,
    get_subscription/3,
    subscription_offsets/2,
    subscription_offsets/3,
    subscription_exists/2,
    subscription_exists/3,
    list_subscriptions/1,
    list_subscriptions/2,
    list_consumers/2,
    list_consumers/3,
    create_shard_reader/3,
    create_shard_reader/4,
    list_shard_readers/1,
    list_shard_readers/2,
    delete_shard_reader/2,
    delete_shard_reader/3,
    create_query/3,
    create_query/4,
    list_queries/1,
    list_queries/2,
    get_query/2,
    get_query/3,
    terminate_query/2,
    terminate_query/3,
    pause_query/2,
    pause_query/3,
    resume_query/2,
    resume_query/3,
    delete_query/2,
    delete_query/3,
    execute_query/2,
    execute_query/3,
    parse_sql/2,
    parse_sql/3,
    list_views/1,
    list_views/2,
    get_view/2,
    get_view/3,
    delete_view/2,
    delete_view/3,
    execute_view_query/2,
    execute_view_query/3,
    register_schema/2,
    register_schema/3,
    get_schema/2,
    get_schema/3,
    unregister_schema/2,
    unregister_schema/3,
    create_connector/5,
    create_connector/6,
    list_connectors/1,
    list_connectors/2,
    get_connector/2,
    get_connector/3,
    connector_spec/3,
    connector_spec/4,
    connector_logs/4,
    connector_logs/5,
    alter_connector_config/3,
    alter_connector_config/4,
    pause_connector/2,
    pause_connector/3,
    resume_connector/2,
    resume_connector/3,
    delete_connector/2,
    delete_connector/3,
    echo/2,
    echo/3,
    describe_cluster/1,
    describe_cluster/2,
    refresh_nodes/1,
    refresh_nodes/2,
    reconnect/1,
    reconnect/2,
    lookup_shard/2,
    lookup_shard/3,
    lookup_subscription/2,
    lookup_subscription/3,
    lookup_shard_reader/2,
    lookup_shard_reader/3,
    lookup_key/2,
    lookup_key/3,
    lookup_resource/3,
    lookup_resource/4,
    admin_command/2,
    admin_command/3,
    get_stats/3,
    get_stats/4,
    get_stats_all_nodes/2,
    get_stats_all_nodes/3,
    stream_time_series/5,
    stream_time_series/6,
    stream_time_series_all/4,
    stream_time_series_all/5,
    stream_time_series_all_nodes/3,
    stream_time_series_all_nodes/4
]).
-export_type([
    cluster_description/0,
    cluster_rates/0,
    cluster_stats/0,
    column/0,
    connector_info/0,
    consumer_info/0,
    node_info/0,
    node_failure/0,
    node_stats/0,
    query_info/0,
    schema/0,
    shard_info/0,
    stat_refusal/0,
    stream_info/0,
    subscription_details/0,
    subscription_info/0,
    view_info/0
]).
%% end exports of managing calls
-export_type([
    client/0,
    producer/0,
    consumer/0,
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
    event/0,
    event_function/0,
    error/0,
    receipt/0
]).

%% A handle, or the name of a process that has one.
-type client() :: reference() | hstreamdb_client:t() | hstreamdb_names:name().
-type producer() :: reference() | hstreamdb_names:name().
-type consumer() :: {reference(), reference()}.
-opaque reader() :: reference().
-opaque polled_reader() :: {polled, reference()}.
-opaque rows() :: reference().
-opaque receipt() :: reference().
-type options() :: #{atom() | binary() => term()}.
-type text() :: unicode:chardata() | atom().
%% `undefined', `nil' and `null' are no key, which is the empty one.
-type key() :: text() | nothing().
-type nothing() :: undefined | nil | null.
%% Bytes; or a map, which is stored as a structured record that every language can read.
-type payload() :: iodata() | map().
%% A received record is appended with its kind, key and attributes.
-type record() ::
    {Key :: key(), Payload :: payload()}
    | {Key :: key(), Payload :: payload(), Attributes :: #{text() => text()} | [{text(), text()}]}
    | received().
%% The payload of a structured record (`hrecord') is decoded by {@link hrecord_decode/1}.
-type received() :: #{
    id := #record_id{},
    key := binary(),
    payload := binary(),
    kind := raw | hrecord,
    attributes := #{binary() => binary()},
    publish_time_ms := integer()
}.
%% `records' is an error of kind `codec' for a batch that cannot be decoded: {@link ack_batch/1} passes over it,
%% otherwise it comes again.
-type batch() :: #{
    consumer := consumer(),
    handle := reference(),
    records := [received()] | {error, error()},
    shard_id := non_neg_integer(),
    redelivered := boolean()
}.
%% A record, or the first record at or after a time: milliseconds since 1970, ISO 8601 text, what `erlang:timestamp/0' or
%% `calendar:universal_time/0' gives, or a `DateTime' of Elixir.
-type offset() ::
    earliest
    | latest
    | #record_id{}
    | number()
    | unicode:chardata()
    | erlang:timestamp()
    | calendar:datetime()
    | #{year := integer(), atom() => term()}.
%% What a statement gives: columns by name.
-type row() :: #{binary() => term()}.
%% `event' is its name; the other keys belong to it. `dropped' is the number of events that were left out before it, because the
%% function for them was too slow.
-type event() :: #{event := atom(), atom() => term()}.
%% Called with an event, or like `telemetry:execute/3'.
-type event_function() ::
    fun((event()) -> term()) | fun((Name :: [atom()], Measurements :: map(), Metadata :: map()) -> term()).
-type error() :: #{
    kind := atom(),
    message := binary(),
    status := non_neg_integer() | undefined,
    code := integer() | undefined,
    extra := binary() | undefined,
    node := binary() | undefined,
    may_have_been_applied := boolean(),
    atom() => term()
}.
%% Written by dev/surface, begin types of managing calls

-type cluster_description() :: #{
    protocol_version := binary(),
    nodes := [node_info()],
    uptime_secs := integer()
}.
%% What a node says about its cluster.
%% <ul>
%% <li>`protocol_version': Version of the protocol the cluster speaks.</li>
%% <li>`nodes': All nodes, those that are not running included.</li>
%% <li>`uptime_secs': Seconds since the cluster started.</li>
%% </ul>

-type cluster_rates() :: #{
    rates := #{binary() => [float()]},
    nodes := [binary()],
    failures := [node_failure()]
}.
%% A rate of every stream over all nodes.
%% <ul>
%% <li>`rates': Per stream one number for each interval, per second: those of the nodes that answered, added up.</li>
%% <li>`nodes': The nodes that answered.</li>
%% <li>`failures': Nodes that did not answer: what happens there is missing in `rates'.</li>
%% </ul>

-type cluster_stats() :: #{
    totals := #{binary() => #{binary() => integer()}},
    nodes := [binary()],
    refusals := [stat_refusal()],
    failures := [node_failure()]
}.
%% What all nodes have counted together.
%% <ul>
%% <li>`totals': The numbers of the nodes that answered, added up: by statistic, then by the name of what was
%% counted.</li>
%% <li>`nodes': The nodes that answered.</li>
%% <li>`refusals': What nodes that answered did not give: it is missing in `totals'.</li>
%% <li>`failures': Nodes that did not answer: what they have counted is missing in `totals'.</li>
%% </ul>

-type column() :: #{
    index := integer(),
    name := binary(),
    data_type := binary(),
    nullable := boolean(),
    hidden := boolean()
}.
%% A column of a schema.
%% <ul>
%% <li>`index': Place among the columns, from 0.</li>
%% <li>`name': Name.</li>
%% <li>`data_type': Name of its SQL type, such as `INTEGER'.</li>
%% <li>`nullable': Whether it may hold no value.</li>
%% <li>`hidden': Whether `SELECT *' leaves it out.</li>
%% </ul>

-type connector_info() :: #{
    name := binary(),
    kind := binary(),
    target := binary(),
    created_ms := integer() | undefined,
    state := binary(),
    config := binary(),
    offsets := [row()],
    task_id := binary(),
    node := binary(),
    docker_status := binary(),
    image := binary()
}.
%% A connector.
%% <ul>
%% <li>`name': Name, unique in the cluster.</li>
%% <li>`kind': Which way it moves records: `SOURCE' or `SINK'.</li>
%% <li>`target': The other system, such as `mysql'.</li>
%% <li>`created_ms': Creation in milliseconds since 1970, when the server says it.</li>
%% <li>`state': `NEW', `RUNNING', `STOPPED', `FAILED', `COMPLETED' or `DELETED'.</li>
%% <li>`config': Its configuration, JSON text. May hold secrets.</li>
%% <li>`offsets': How far it has come, as its program reports it.</li>
%% <li>`task_id': Number of its run.</li>
%% <li>`node': The node it runs on, as the server names it.</li>
%% <li>`docker_status': State of its container.</li>
%% <li>`image': Image of its container.</li>
%% </ul>

-type consumer_info() :: #{
    name := binary(),
    uri := binary(),
    user_agent := binary()
}.
%% A consumer attached to a subscription.
%% <ul>
%% <li>`name': Name, unique in its subscription.</li>
%% <li>`uri': Where it connects from.</li>
%% <li>`user_agent': Its software.</li>
%% </ul>

-type node_info() :: #{
    id := integer(),
    address := binary(),
    state := starting | running | unavailable | dead,
    version := binary(),
    commit := binary()
}.
%% A node of the cluster.
%% <ul>
%% <li>`id': Number of the node in its cluster.</li>
%% <li>`address': Where this client connects to it, after `host_mapping': `host:port'.</li>
%% <li>`state': Its state as the cluster sees it.</li>
%% <li>`version': Version of its software, empty when it does not say.</li>
%% <li>`commit': Commit its software was built from, empty when it does not say.</li>
%% </ul>

-type node_failure() :: #{
    node := binary(),
    error := error()
}.
%% A node that did not answer.
%% <ul>
%% <li>`node': The node, as `host:port'.</li>
%% <li>`error': Why.</li>
%% </ul>

-type node_stats() :: #{
    node := binary(),
    values := #{binary() => #{binary() => integer()}},
    refusals := [stat_refusal()]
}.
%% What one node has counted.
%% <ul>
%% <li>`node': The node, as `host:port'.</li>
%% <li>`values': What it gave: by statistic, then by the name of what was counted.</li>
%% <li>`refusals': What it did not give.</li>
%% </ul>

-type query_info() :: #{
    id := binary(),
    state := creating | running | aborted | paused | resuming | terminated | unknown,
    created_ms := integer() | undefined,
    sql := binary(),
    sources := [binary()],
    result := binary(),
    kind := stream | view | unknown,
    node_id := integer()
}.
%% A query.
%% <ul>
%% <li>`id': Name, unique in the cluster.</li>
%% <li>`state': What it is doing.</li>
%% <li>`created_ms': Creation in milliseconds since 1970, when the server says it.</li>
%% <li>`sql': Its statement.</li>
%% <li>`sources': The streams it reads.</li>
%% <li>`result': The stream or view it fills.</li>
%% <li>`kind': What it makes.</li>
%% <li>`node_id': Number of the node it runs on.</li>
%% </ul>

-type schema() :: #{
    owner := binary(),
    columns := [column()]
}.
%% The columns of a stream.
%% <ul>
%% <li>`owner': Name of the stream.</li>
%% <li>`columns': Its columns.</li>
%% </ul>

-type shard_info() :: #{
    id := non_neg_integer(),
    start := non_neg_integer(),
    'end' := non_neg_integer(),
    epoch := non_neg_integer(),
    active := boolean()
}.
%% A shard: one ordered log of a stream, for the keys whose hash lies in its range.
%% <ul>
%% <li>`id': Number, unique in the cluster.</li>
%% <li>`start': Start of its range of key hashes, inclusive.</li>
%% <li>`end': End of its range of key hashes, inclusive.</li>
%% <li>`epoch': Grows when shards are split or merged.</li>
%% <li>`active': Whether it takes records.</li>
%% </ul>

-type stat_refusal() :: #{
    node := binary(),
    stat := binary(),
    message := binary()
}.
%% A statistic that a node did not give.
%% <ul>
%% <li>`node': The node, as `host:port'.</li>
%% <li>`stat': The statistic.</li>
%% <li>`message': Why, in the node's words.</li>
%% </ul>

-type stream_info() :: #{
    name := binary(),
    replication_factor := integer(),
    backlog_duration_secs := integer(),
    shard_count := integer(),
    created_ms := integer() | undefined
}.
%% A stream.
%% <ul>
%% <li>`name': Name, unique in the cluster.</li>
%% <li>`replication_factor': Copies of every record.</li>
%% <li>`backlog_duration_secs': Retention in seconds; 0 keeps records for ever.</li>
%% <li>`shard_count': Shards.</li>
%% <li>`created_ms': Creation in milliseconds since 1970, when the server says it.</li>
%% </ul>

-type subscription_details() :: #{
    id := binary(),
    stream := binary(),
    ack_timeout_secs := integer(),
    max_unacked_records := integer(),
    offset := earliest | latest,
    created_ms := integer() | undefined,
    checkpoints := #{non_neg_integer() => non_neg_integer()}
}.
%% A subscription and how far it is.
%% <ul>
%% <li>`id': Id, unique in the cluster.</li>
%% <li>`stream': Stream it reads.</li>
%% <li>`ack_timeout_secs': Seconds after which a record that is not acknowledged is delivered again.</li>
%% <li>`max_unacked_records': Delivery pauses while this many records wait for their acknowledgement.</li>
%% <li>`offset': Where it started.</li>
%% <li>`created_ms': Creation in milliseconds since 1970, when the server says it.</li>
%% <li>`checkpoints': By shard, the last batch that is acknowledged with everything before it.</li>
%% </ul>

-type subscription_info() :: #{
    id := binary(),
    stream := binary(),
    ack_timeout_secs := integer(),
    max_unacked_records := integer(),
    offset := earliest | latest,
    created_ms := integer() | undefined
}.
%% A subscription.
%% <ul>
%% <li>`id': Id, unique in the cluster.</li>
%% <li>`stream': Stream it reads.</li>
%% <li>`ack_timeout_secs': Seconds after which a record that is not acknowledged is delivered again.</li>
%% <li>`max_unacked_records': Delivery pauses while this many records wait for their acknowledgement.</li>
%% <li>`offset': Where it started.</li>
%% <li>`created_ms': Creation in milliseconds since 1970, when the server says it.</li>
%% </ul>

-type view_info() :: #{
    id := binary(),
    state := creating | running | aborted | paused | resuming | terminated | unknown,
    created_ms := integer() | undefined,
    sql := binary(),
    columns := [binary()],
    query := binary()
}.
%% A view.
%% <ul>
%% <li>`id': Name, unique in the cluster.</li>
%% <li>`state': What the query that fills it is doing.</li>
%% <li>`created_ms': Creation in milliseconds since 1970, when the server says it.</li>
%% <li>`sql': Its statement.</li>
%% <li>`columns': Names of its columns.</li>
%% <li>`query': The query that fills it, to be terminated before the view is deleted.</li>
%% </ul>
%% end types of managing calls

%% Bound on closing when the caller names none, milliseconds.
-define(CLOSE_MS, 30000).
%% A native call with more records or ids than this takes a scheduler too long; a dirty one does it.
-define(SHORT_LIST, 100).
%% So does one with more bytes.
-define(LARGE_BYTES, 65536).
%% The ids of a batch follow each other: to acknowledge so many takes some ten microseconds.
-define(LONG_BATCH, 1000).

%% @doc Connects with default options.
-spec connect(text()) -> {ok, client()} | {error, error()}.
connect(Url) -> connect(Url, #{}).

%% @doc Connects to `hstream://host:port,host2' (`hstreams://' for TLS).
%%
%% Beside the core's options there are functions: `on_event' for what happens to nodes and connections;
%% `token_provider', which gives a token or `{Token, ValidSeconds}' whenever one is needed; `name_resolver', which gives the
%% addresses of a host.
-spec connect(text(), options()) -> {ok, client()} | {error, error()}.
connect(Url, Options) ->
    {[Event, Token, Resolver], Rest} = functions([on_event, token_provider, name_resolver], Options),
    hstreamdb_reply:call(
        hstreamdb_nif:connect(
            hstreamdb_term:text(Url),
            hstreamdb_term:options(Rest),
            hstreamdb_listener:answers(Token),
            hstreamdb_listener:answers(Resolver),
            hstreamdb_listener:events(client, Event)
        )
    ).

-spec close(client()) -> ok | {error, error()}.
close(Client) -> close(Client, ?CLOSE_MS).

%% @doc Closes the client with its producers and consumers within `TimeoutMs'. Closing twice is fine.
%%
%% It waits for handlers at work. In a handler of this client it therefore returns at once, and the client closes when the handler has
%% returned.
-spec close(client(), non_neg_integer()) -> ok | {error, error()}.
close(Client, TimeoutMs) ->
    Handle = handle(Client),
    Closing = hstreamdb_nif:close(Handle, TimeoutMs),
    case hstreamdb_consumer:is_handling(Handle) of
        true -> hstreamdb_reply:ignore(Closing);
        false -> hstreamdb_reply:call(Closing, TimeoutMs)
    end.

-spec is_closed(client()) -> boolean().
is_closed(Client) -> hstreamdb_nif:is_closed(handle(Client)).

%% @doc The nodes as the client knows them now; {@link refresh_nodes/1} asks the cluster.
-spec nodes(client()) -> [node_info()].
nodes(Client) -> hstreamdb_nif:nodes(handle(Client)).

%% @doc Counters, gauges and durations of the client and everything made from it, by name.
-spec metrics(client()) -> #{atom() => integer() | #{count | total_us | longest_us => non_neg_integer()}}.
metrics(Client) -> hstreamdb_nif:metrics(handle(Client)).

%% @doc Version of the core client.
-spec version() -> binary().
version() -> hstreamdb_nif:version().

-spec producer(client(), text()) -> {ok, producer()} | {error, error()}.
producer(Client, Stream) -> producer(Client, Stream, #{}).

%% @doc A batching producer for one stream. The function `on_batch' is told what became of every batch.
-spec producer(client(), text(), options()) -> {ok, producer()} | {error, error()}.
producer(Client, Stream, Options) ->
    {[Report], Rest} = functions([on_batch], Options),
    hstreamdb_reply:call(
        hstreamdb_nif:producer(
            handle(Client),
            hstreamdb_term:text(Stream),
            hstreamdb_term:options(Rest),
            hstreamdb_listener:events(producer, Report),
            undefined
        )
    ).

%% @doc Appends one record and waits until it is stored.
-spec append(producer(), key(), payload()) -> {ok, #record_id{}} | {error, error()}.
append(Producer, Key, Payload) -> append_one(Producer, {Key, Payload}).

append_one(Producer, Record) ->
    case append_many(Producer, [Record]) of
        {ok, [Id]} -> {ok, Id};
        {error, _} = Error -> Error
    end.

%% @doc Hands records over and returns a receipt for {@link await/1}. While the producer is full it waits or fails as
%% `overloaded', as the producer's options `when_full' and `when_full_timeout_ms' say.
%%
%% For a producer of {@link start_producer/2} it is {@link append/2} that always gives `ok'.
-spec append_async(producer(), [record()] | record()) -> {ok, receipt()} | {error, error()} | ok.
append_async(Producer, Records) ->
    case hstreamdb_published:is_producer(Producer) of
        true ->
            _ = append(Producer, Records),
            ok;
        false ->
            append_later(Producer, Records)
    end.

append_later(Producer, Records) ->
    case hand_over(Producer, Records, true) of
        {wait, Admitted, Reference} ->
            %% The calling process waits for as long as the producer's options say.
            case hstreamdb_reply:await(Admitted, infinity) of
                ok -> {ok, Reference};
                {error, _} = Error -> Error
            end;
        Handed ->
            Handed
    end.

%% @doc Appends records in their order and waits until all are stored. The first error is returned; its key
%% `may_have_been_applied' tells whether sending again could double a record. What is no record and a key that is no
%% text raise an error before anything is sent.
-spec append_many(producer(), [record()]) -> {ok, [#record_id{}]} | {error, error()}.
append_many(Producer, Records) ->
    case hand_over(Producer, Records, false) of
        {ok, Reference} -> hstreamdb_reply:await(Reference, infinity);
        {error, _} = Error -> Error
    end.

%% @doc Appends records to a stream without a producer; for a few now and then. The client keeps one for it.
-spec append_many(client(), text(), [record()]) -> {ok, [#record_id{}]} | {error, error()}.
append_many(Client, Stream, Records) -> append_many(Client, Stream, Records, #{}).

%% @doc Options: `compression', `compression_level' and `retry_max_attempts'.
-spec append_many(client(), text(), [record()], options()) -> {ok, [#record_id{}]} | {error, error()}.
append_many(Client, Stream, Records, Options) ->
    Encoded = lists:map(fun hstreamdb_term:record/1, Records),
    hstreamdb_reply:call(
        hstreamdb_nif:append_batch(handle(Client), hstreamdb_term:text(Stream), Encoded, hstreamdb_term:options(Options))
    ).

%% Records of two binaries go over as they are. Others are converted first, and a mistake among them raises its error.
hand_over(Producer, Records, Asks) ->
    Handle = handle(Producer),
    case hand_plain(Handle, Records, Asks) of
        not_plain ->
            Converted = lists:map(fun hstreamdb_term:record/1, Records),
            case hand_plain(Handle, Converted, Asks) of
                not_plain -> hstreamdb_nif:append_converted(Handle, Converted, Asks);
                Handed -> Handed
            end;
        Handed ->
            Handed
    end.

hand_plain(Handle, Records, Asks) ->
    case weight(Records, ?SHORT_LIST, ?LARGE_BYTES) of
        small ->
            case hstreamdb_nif:append(Handle, Records, Asks) of
                %% Another process hands over much at this moment.
                busy -> hstreamdb_nif:append_large(Handle, Records, Asks);
                Handed -> Handed
            end;
        large ->
            hstreamdb_nif:append_large(Handle, Records, Asks);
        not_plain ->
            not_plain
    end.

weight(_Records, Left, Bytes) when Left < 0; Bytes < 0 ->
    large;
weight([{Key, Payload} | Rest], Left, Bytes) when is_binary(Key), is_binary(Payload) ->
    weight(Rest, Left - 1, Bytes - byte_size(Key) - byte_size(Payload));
weight([], _Left, _Bytes) ->
    small;
weight(_Records, _Left, _Bytes) ->
    not_plain.

-spec await(receipt()) -> {ok, [#record_id{}]} | {error, error()}.
await(Receipt) -> await(Receipt, infinity).

%% @doc Waits for the ids of records handed over by {@link append_async/2}. After `timeout' it can be called again.
-spec await(receipt(), timeout()) -> {ok, [#record_id{}]} | {error, error()}.
await(Receipt, TimeoutMs) -> hstreamdb_reply:await(Receipt, TimeoutMs).

%% @doc Resolves when everything appended before is resolved, with the first error since the last flush. Of a producer of
%% {@link start_producer/2} it sends what is there, and waits for nothing.
-spec flush(producer()) -> ok | {error, error()}.
flush(Producer) ->
    case hstreamdb_published:is_producer(Producer) of
        true -> hstreamdb_published:flush(Producer);
        false -> hstreamdb_reply:call(hstreamdb_nif:flush(handle(Producer)))
    end.

%% @doc The same for the shard of a key; other shards go on collecting.
-spec flush_key(producer(), key()) -> ok | {error, error()}.
flush_key(Producer, Key) ->
    hstreamdb_reply:call(hstreamdb_nif:flush_key(handle(Producer), hstreamdb_term:key(Key))).

%% @doc The same for a shard.
-spec flush_shard(producer(), non_neg_integer()) -> ok | {error, error()}.
flush_shard(Producer, ShardId) -> hstreamdb_reply:call(hstreamdb_nif:flush_shard(handle(Producer), ShardId)).

%% @doc Records that are not resolved, and their bytes.
-spec pending(producer()) -> #{records := non_neg_integer(), bytes := non_neg_integer()}.
pending(Producer) -> hstreamdb_nif:pending(handle(Producer)).

-spec close_producer(producer()) -> {ok, map()} | {error, error()}.
close_producer(Producer) -> close_producer(Producer, ?CLOSE_MS).

%% @doc Sends what is buffered and reports `acknowledged', `failed' and `unresolved' records, the latter by shard in `shards'.
-spec close_producer(producer(), non_neg_integer()) -> {ok, map()} | {error, error()}.
close_producer(Producer, TimeoutMs) ->
    hstreamdb_reply:call(hstreamdb_nif:close_producer(handle(Producer), TimeoutMs), TimeoutMs).

-spec subscribe(client(), text()) -> {ok, consumer()} | {error, error()}.
subscribe(Client, Subscription) -> subscribe(Client, Subscription, #{}).

%% @doc Attaches a consumer. The calling process becomes its owner and receives
%% `{hstreamdb_records, Consumer, Batch}' for every batch it has asked for with {@link set_active/2}, and
%% `{hstreamdb_closed, Consumer, normal | Error}' once. When the owner dies the consumer is stopped.
%%
%% Beside the core's options there are `active', for which see {@link set_active/2}, and the function `on_event'.
-spec subscribe(client(), text(), options()) -> {ok, consumer()} | {error, error()}.
subscribe(Client, Subscription, Options) ->
    {[Event, Active], Rest} = functions([on_event, active], Options),
    Subscribed = hstreamdb_reply:call(
        hstreamdb_nif:subscribe(
            handle(Client),
            hstreamdb_term:text(Subscription),
            hstreamdb_term:options(Rest),
            hstreamdb_listener:events(consumer, Event)
        )
    ),
    case Subscribed of
        {ok, Consumer} when Active =/= undefined ->
            ok = set_active(Consumer, Active),
            Subscribed;
        _ ->
            Subscribed
    end.

%% @private For {@link hstreamdb_consumer}: batches come as `{hstreamdb_handle, Consumer, Task, Batch, Tries}'.
-spec run(client(), text(), options(), options()) -> {ok, consumer()} | {error, error()}.
run(Client, Subscription, Options, Handling) ->
    hstreamdb_reply:call(
        hstreamdb_nif:run(
            handle(Client),
            hstreamdb_term:text(Subscription),
            hstreamdb_term:options(Options),
            hstreamdb_term:options(Handling)
        )
    ).

%% @doc Asks for batches, as sockets have it: a number for so many more, `once' for one in all, `true' for all that come, `false'
%% for none. Nothing is delivered that was not asked for. With `true' only the subscription's `max_unacked_records' bounds what
%% waits in the mailbox. The ack timeout of a batch begins when it is sent to the process, so a slow process asks for few.
-spec set_active(consumer(), pos_integer() | once | boolean()) -> ok | {error, error()}.
set_active({Consumer, _}, true) -> hstreamdb_nif:set_granted(Consumer, -1);
set_active({Consumer, _}, false) -> hstreamdb_nif:set_granted(Consumer, 0);
set_active({Consumer, _}, once) -> hstreamdb_nif:set_granted(Consumer, 1);
set_active({Consumer, _}, Batches) -> hstreamdb_nif:grant(Consumer, Batches).

%% @doc Acknowledges records. Never blocks: acks are kept until they are confirmed.
-spec ack(consumer(), [#record_id{}]) -> ok | {error, error()}.
ack({Consumer, _}, Ids) when length(Ids) > ?SHORT_LIST -> hstreamdb_nif:ack_many(Consumer, Ids);
ack({Consumer, _}, Ids) -> hstreamdb_nif:ack(Consumer, Ids).

%% @doc Acknowledges all records of a received batch.
-spec ack_batch(batch()) -> ok | {error, error()}.
ack_batch(#{consumer := {Consumer, _}, handle := Handle, records := Records}) ->
    case is_list(Records) andalso length(Records) =< ?LONG_BATCH of
        true -> hstreamdb_nif:ack_batch(Consumer, Handle);
        false -> hstreamdb_nif:ack_large_batch(Consumer, Handle)
    end.

%% @doc Resolves when everything acknowledged before has been handed to the connection.
-spec flush_acks(consumer()) -> ok | {error, error()}.
flush_acks({Consumer, _}) -> hstreamdb_reply:call(hstreamdb_nif:flush_acks(Consumer)).

%% @doc Ends delivery, while acknowledgements still go out.
-spec stop_delivery(consumer()) -> ok | {error, error()}.
stop_delivery({Consumer, _}) -> hstreamdb_nif:stop_delivery(Consumer).

%% @doc `name', `subscription', `state' (`connecting', `connected', `reconnecting', `stopping' or `closed') and counters.
-spec consumer_info(consumer()) -> {ok, map()} | {error, error()}.
consumer_info({Consumer, _}) -> hstreamdb_nif:consumer_info(Consumer).

-spec unsubscribe(consumer()) -> {ok, map()} | {error, error()}.
unsubscribe(Consumer) -> unsubscribe(Consumer, ?CLOSE_MS).

%% @doc Leaves cleanly: delivery stops, acks are sent, the server confirms. Reports `clean', `unsent_acks' and `unfinished_handlers'.
%%
%% Batches that are still in the caller's mailbox stay there, and count as no attempt.
%%
%% In a handler of this consumer it returns at once and reports that handler as unfinished. The consumer leaves when it has returned.
-spec unsubscribe(consumer(), non_neg_integer()) -> {ok, map()} | {error, error()}.
unsubscribe({Handle, _} = Consumer, TimeoutMs) ->
    _ = hstreamdb_nif:stop_delivery(Handle),
    Mailbox = hstreamdb_reply:mailbox(),
    Unseen = [Batch || {hstreamdb_records, {From, _}, #{handle := Batch}} <- Mailbox, From =:= Handle],
    _ = [hstreamdb_nif:return_unseen(Handle, Batch) || Batch <- Unseen],
    Leaving = hstreamdb_nif:unsubscribe(Handle, TimeoutMs),
    case hstreamdb_consumer:is_handling(Consumer) of
        true ->
            ok = hstreamdb_reply:ignore(Leaving),
            {ok, #{clean => false, unsent_acks => 0, unfinished_handlers => 1}};
        false ->
            hstreamdb_reply:call(Leaving, TimeoutMs)
    end.

%% @doc Opens a reader of one shard. Options: `from' (`earliest') and `until' (none) as {@type offset()}, or the position
%% of an earlier reader, `max_batches' (0: all).
-spec shard_reader(client(), text(), non_neg_integer(), options()) -> {ok, reader()} | {error, error()}.
shard_reader(Client, Stream, ShardId, Options) ->
    hstreamdb_reply:call(
        hstreamdb_nif:shard_reader(handle(Client), hstreamdb_term:text(Stream), ShardId, hstreamdb_term:options(Options))
    ).

%% @doc Opens a reader of all shards of a stream; ordered within each shard.
-spec stream_reader(client(), text(), options()) -> {ok, reader()} | {error, error()}.
stream_reader(Client, Stream, Options) ->
    hstreamdb_reply:call(
        hstreamdb_nif:stream_reader(handle(Client), hstreamdb_term:text(Stream), hstreamdb_term:options(Options))
    ).

%% @doc Opens a reader of a stream that has one shard only: the stream's name is enough.
-spec single_shard_reader(client(), text(), options()) -> {ok, reader()} | {error, error()}.
single_shard_reader(Client, Stream, Options) ->
    hstreamdb_reply:call(
        hstreamdb_nif:single_shard_reader(handle(Client), hstreamdb_term:text(Stream), hstreamdb_term:options(Options))
    ).

%% @doc Opens a reader of the records of one key.
-spec key_reader(client(), text(), key(), options()) -> {ok, reader()} | {error, error()}.
key_reader(Client, Stream, Key, Options) ->
    hstreamdb_reply:call(
        hstreamdb_nif:key_reader(
            handle(Client), hstreamdb_term:text(Stream), hstreamdb_term:key(Key), hstreamdb_term:options(Options)
        )
    ).

%% @doc The records of the next batch, `eof' at the end. After `timeout' nothing is lost: the next call gets the
%% batch, as it does when the process that waited for it died. After `codec' (a batch that cannot be decoded) the next
%% call goes on behind it. Processes that share a reader take turns.
-spec read(reader(), non_neg_integer()) -> {ok, [received()]} | eof | {error, error()}.
read(Reader, TimeoutMs) -> hstreamdb_reply:call(hstreamdb_nif:read(Reader, TimeoutMs), TimeoutMs).

%% @doc `position', a text behind everything that was read, with which another reader goes on (`from'); `gap_count', how often
%% records were missing, and the newest `gaps'. A polled reader has its `reader_id', too.
-spec reader_info(reader() | polled_reader()) -> #{position := binary(), gaps := [map()], gap_count := integer(), atom() => term()}.
reader_info({polled, Reader}) -> hstreamdb_nif:polled_reader_info(Reader);
reader_info(Reader) -> hstreamdb_nif:reader_info(Reader).

-spec close_reader(reader() | polled_reader()) -> ok | {error, error()}.
close_reader({polled, Reader}) -> hstreamdb_reply:call(hstreamdb_nif:close_polled(Reader));
close_reader(Reader) -> hstreamdb_reply:call(hstreamdb_nif:close_reader(Reader)).

%% @doc Opens a reader that the server keeps and that is asked for every batch. Options as for {@link shard_reader/4}, and
%% `reader_id' and `timeout_ms' (0), how long a read waits when nothing is there.
-spec polled_reader(client(), text(), non_neg_integer(), options()) -> {ok, polled_reader()} | {error, error()}.
polled_reader(Client, Stream, ShardId, Options) ->
    Opened = hstreamdb_reply:call(
        hstreamdb_nif:polled_reader(handle(Client), hstreamdb_term:text(Stream), ShardId, hstreamdb_term:options(Options))
    ),
    case Opened of
        {ok, Reader} -> {ok, {polled, Reader}};
        {error, _} = Error -> Error
    end.

%% @doc Up to `MaxBatches' batches, none when nothing new is there. A batch is a list of records, or `{error, Error}' where it
%% cannot be decoded.
-spec read_polled(polled_reader(), pos_integer()) -> {ok, [[received()] | {error, error()}]} | {error, error()}.
read_polled({polled, Reader}, MaxBatches) -> hstreamdb_reply:call(hstreamdb_nif:read_polled(Reader, MaxBatches)).

%% @doc The same of a reader that {@link create_shard_reader/4} made; waits up to `WaitMs' when nothing is there.
-spec read_shard_reader(client(), text(), pos_integer(), non_neg_integer()) ->
    {ok, [[received()] | {error, error()}]} | {error, error()}.
read_shard_reader(Client, ReaderId, MaxBatches, WaitMs) ->
    hstreamdb_reply:call(
        hstreamdb_nif:read_shard_reader(handle(Client), hstreamdb_term:text(ReaderId), MaxBatches, WaitMs), WaitMs
    ).

%% @doc Runs a `SELECT' over streams, such as `SELECT line, delay FROM rides WHERE delay > 300', whose rows {@link read_rows/2} gives
%% as they come. It sees what is appended from now on; `WITH (START = EARLIEST)' behind the statement adds what is there. The
%% query ends with {@link close_query/1}, or when no process has it any more. {@link execute_query/2} is for other statements.
%%
%% Errors: `invalid_argument' for a statement that the server refuses, with the place, and for one that is no `SELECT'; `not_found'
%% for an unknown stream; `unimplemented' where the server has no queries.
-spec query(client(), text()) -> {ok, rows()} | {error, error()}.
query(Client, Sql) -> hstreamdb_reply:call(hstreamdb_nif:query(handle(Client), hstreamdb_term:text(Sql))).

%% @doc Waits for the next row and gives it with those that are there already, `eof' when the query was closed. Each row comes
%% once, in the order of the results. After `timeout' nothing is lost: the next call gets the rows.
%%
%% Errors, once: `failed_precondition' or `not_found' when the query has ended on the server; `unavailable' after a minute without
%% the cluster.
-spec read_rows(rows(), non_neg_integer()) -> {ok, [row()]} | eof | {error, error()}.
read_rows(Rows, TimeoutMs) -> hstreamdb_reply:call(hstreamdb_nif:read_rows(Rows, TimeoutMs), TimeoutMs).

%% @doc Ends a push query and removes what the server has for it. After an error it can be called again.
-spec close_query(rows()) -> ok | {error, error()}.
close_query(Rows) -> hstreamdb_reply:call(hstreamdb_nif:close_query(Rows)).

%% @doc `<<"shard-batch-index">>', the form every client and tool uses.
-spec record_id_to_binary(#record_id{}) -> binary().
record_id_to_binary(Id) -> hstreamdb_term:id_to_binary(Id).

%% @doc What a map is stored as. Numbers become floats, and integers beyond 2^53 text with all their digits. Dates, times
%% and decimals of Elixir become text. An error names the field that cannot be stored, such as a binary that is not UTF-8.
-spec hrecord_encode(map()) -> {ok, binary()} | {error, error()}.
hrecord_encode(Fields) when is_map(Fields) -> hstreamdb_nif:hrecord_encode(Fields).

%% @doc The map of a structured record's payload.
-spec hrecord_decode(binary()) -> {ok, #{binary() => term()}} | {error, error()}.
hrecord_decode(Payload) -> hstreamdb_reply:call(hstreamdb_nif:hrecord_decode(Payload)).

%% == As in the published client ==

%% @doc A client with the options and results of {@link hstreamdb_client}; every function here takes it, too.
-spec start_client(map() | [{atom(), term()}]) -> {ok, hstreamdb_client:t()} | {error, term()}.
start_client(Options) -> hstreamdb_client:start(hstreamdb_client:to_map(Options)).

-spec start_client(hstreamdb_client:name(), map() | [{atom(), term()}]) -> {ok, hstreamdb_client:t()} | {error, term()}.
start_client(Name, Options) -> hstreamdb_client:start(Name, hstreamdb_client:to_map(Options)).

-spec stop_client(hstreamdb_client:t() | hstreamdb_client:name()) -> ok.
stop_client(Client) -> hstreamdb_client:stop(Client).

%% @doc Starts a producer under a name. It takes records before the cluster answers. Options: `stream', `client_options',
%% `buffer_options' (`callback', `interval', `max_records', `max_batches', `compression_type', `batch_reap_timeout'),
%% `writer_options' (`grpc_timeout') and `stop_timeout'. The others had to do with pools, which there are none of.
-spec start_producer(hstreamdb_names:name(), map()) -> ok | {error, term()}.
start_producer(Name, Options) -> hstreamdb_published:start_producer(Name, Options).

%% @doc The same with options as older versions have them.
-spec start_producer(hstreamdb_client:t(), hstreamdb_names:name(), map() | [{atom(), term()}]) ->
    {ok, hstreamdb_names:name()} | {error, term()}.
start_producer(Client, Name, Options) ->
    case start_producer(Name, hstreamdb_published:producer_options(Client, Options)) of
        ok -> {ok, Name};
        {error, _} = Error -> Error
    end.

-spec stop_producer(hstreamdb_names:name()) -> ok.
stop_producer(Name) -> hstreamdb_published:stop_producer(Name).

%% @doc A record of bytes (`raw'), or of a JSON object's text (`json').
-spec to_record(key(), raw | json, iodata()) -> record().
to_record(Key, raw, Payload) -> {Key, #{header => #{flag => 1, key => Key}, payload => Payload}};
to_record(Key, json, Payload) -> {Key, #{header => #{flag => 0, key => Key}, payload => Payload}}.

%% @doc Takes a record, or several, for a producer of {@link start_producer/2}. Its callback is told of each.
%%
%% For any other producer it appends one record, such as a received one, and waits until it is stored.
-spec append(producer(), record() | [record()]) -> ok | {ok, #record_id{}} | {error, term()}.
append(Producer, Records) ->
    case is_list(Records) orelse hstreamdb_published:is_producer(Producer) of
        true -> hstreamdb_published:append(Producer, Records);
        false -> append_one(Producer, Records)
    end.

-spec append(hstreamdb_names:name(), key(), raw | json, iodata()) -> ok | {error, term()}.
append(Name, Key, Type, Payload) -> append(Name, to_record(Key, Type, Payload)).

-spec append_async(hstreamdb_names:name(), key(), raw | json, iodata()) -> ok.
append_async(Name, Key, Type, Payload) ->
    _ = append(Name, Key, Type, Payload),
    ok.

%% @doc Appends a record and waits until its batch is stored.
-spec append_sync(hstreamdb_names:name(), record()) -> {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_sync(Name, Record) -> append_sync(Name, Record, infinity).

-spec append_sync(hstreamdb_names:name(), record(), timeout()) -> {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_sync(Name, Record, TimeoutMs) -> hstreamdb_published:append_sync(Name, Record, TimeoutMs).

%% @doc The first timeout was that of the record in its batch; the shorter of the two counts.
-spec append_sync(hstreamdb_names:name(), record(), timeout(), timeout()) ->
    {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_sync(Name, Record, RecordMs, TimeoutMs) -> append_sync(Name, Record, min(RecordMs, TimeoutMs)).

%% @doc As {@link append_sync/2}, and its batch is sent at once.
-spec append_flush(hstreamdb_names:name(), record()) -> {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_flush(Name, Record) -> append_flush(Name, Record, infinity).

-spec append_flush(hstreamdb_names:name(), record(), timeout()) -> {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_flush(Name, Record, TimeoutMs) -> hstreamdb_published:append_flush(Name, Record, TimeoutMs).

-spec append_flush(hstreamdb_names:name(), record(), timeout(), timeout()) ->
    {ok, hstreamdb_client:hrecord_id()} | {error, term()}.
append_flush(Name, Record, RecordMs, TimeoutMs) -> append_flush(Name, Record, min(RecordMs, TimeoutMs)).

%% @doc The client itself: it finds and keeps the nodes of all shards.
-spec start_client_manager(hstreamdb_client:t()) -> hstreamdb_client:t().
start_client_manager(Client) -> Client.

-spec start_client_manager(hstreamdb_client:t(), map()) -> hstreamdb_client:t().
start_client_manager(Client, _Options) -> Client.

-spec stop_client_manager(hstreamdb_client:t()) -> ok.
stop_client_manager(_Manager) -> ok.

%% @doc For {@link hstreamdb_auto_key_mgr:choose_shard/2}.
-spec start_key_manager(hstreamdb_client:t(), text()) -> hstreamdb_auto_key_mgr:t().
start_key_manager(Client, Stream) -> start_key_manager(Client, Stream, #{}).

-spec start_key_manager(hstreamdb_client:t(), text(), map()) -> hstreamdb_auto_key_mgr:t().
start_key_manager(Client, Stream, Options) -> hstreamdb_auto_key_mgr:start(Client, Stream, Options).

-spec stop_key_manager(hstreamdb_auto_key_mgr:t()) -> ok.
stop_key_manager(_Manager) -> ok.

%% @doc Starts a reader of a stream under a name. Options: `stream' and `mgr_client_options'.
-spec start_reader(term(), map() | [{atom(), term()}]) -> ok | {error, term()}.
start_reader(Name, Options) -> hstreamdb_published:start_reader(Name, Options).

-spec stop_reader(term()) -> ok.
stop_reader(Name) -> hstreamdb_published:stop_reader(Name).

%% @doc Waits until the reader is connected.
-spec wait_for_reader(term()) -> ok.
wait_for_reader(Name) -> hstreamdb_published:wait_for_reader(Name).

%% @doc The records of a key between the limits `from' and `until', at most `readRecordCount'.
-spec read_stream_key(term(), text(), hstreamdb_client:limits()) -> {ok, [hstreamdb_client:hrecord()]} | {error, term()}.
read_stream_key(Name, Key, Limits) ->
    Collect = fun
        (eos, Records) -> lists:reverse(Records);
        (Record, Records) -> [Record | Records]
    end,
    read_stream_key(Name, Key, Limits, {Collect, []}).

%% @doc The same, folded. The function is called with `eos' at the end.
-spec read_stream_key(term(), text(), hstreamdb_client:limits(), {hstreamdb_client:fold(), term()}) ->
    {ok, term()} | {error, term()}.
read_stream_key(Name, Key, Limits, Fold) -> hstreamdb_published:read_key(Name, Key, Limits, Fold).

%% Written by dev/surface, begin managing calls

%% == Streams ==

%% @equiv create_stream(Client, Name, #{})
-spec create_stream(client(), text()) -> ok | {error, error()}.
create_stream(Client, Name) -> create_stream(Client, Name, #{}).

%% @doc Creates a stream and returns it.
%%
%% Options: `replication_factor', `backlog_duration_secs' (86400), `shard_count' (1).
%%
%% Errors: `already_exists'; `invalid_argument' for a name or number that the server refuses; `outcome_unknown'.
-spec create_stream(client(), text(), options()) -> ok | {error, error()}.
create_stream(Client, Name, Options) ->
    created(manage(Client, create_stream, [{name, hstreamdb_term:text(Name)}], options, Options)).

%% @equiv delete_stream(Client, Name, #{})
-spec delete_stream(client(), text()) -> ok | {error, error()}.
delete_stream(Client, Name) -> delete_stream(Client, Name, #{}).

%% @doc Deletes a stream with its records. With `force' it may have subscriptions: each delivers the records that are
%% left and then ends, which frees its name. With `ignore_missing' the call succeeds if the stream does not exist.
%%
%% Options: `force' (false), `ignore_missing' (false).
%%
%% Errors: `not_found'; `failed_precondition' when it has subscriptions and `force' is not set; `outcome_unknown'.
-spec delete_stream(client(), text(), options()) -> ok | {error, error()}.
delete_stream(Client, Name, Options) ->
    manage(Client, delete_stream, [{name, hstreamdb_term:text(Name)}], named, Options).

%% @equiv get_stream(Client, Name, #{})
-spec get_stream(client(), text()) -> {ok, stream_info()} | {error, error()}.
get_stream(Client, Name) -> get_stream(Client, Name, #{}).

%% @doc Describes a stream.
%%
%% Errors: `not_found'.
-spec get_stream(client(), text(), options()) -> {ok, stream_info()} | {error, error()}.
get_stream(Client, Name, Options) ->
    manage(Client, get_stream, [{name, hstreamdb_term:text(Name)}], named, Options).

%% @equiv stream_exists(Client, Name, #{})
-spec stream_exists(client(), text()) -> {ok, boolean()} | {error, error()}.
stream_exists(Client, Name) -> stream_exists(Client, Name, #{}).

%% @doc Whether a stream exists.
-spec stream_exists(client(), text(), options()) -> {ok, boolean()} | {error, error()}.
stream_exists(Client, Name, Options) ->
    manage(Client, stream_exists, [{name, hstreamdb_term:text(Name)}], named, Options).

%% @equiv list_streams(Client, #{})
-spec list_streams(client()) -> {ok, [binary()]} | {error, error()}.
list_streams(Client) -> list_streams(Client, #{}).

%% @doc All streams, or those whose name begins with `prefix'. Gives the `name' of each.
%%
%% Options: `prefix'.
-spec list_streams(client(), options() | text() | nothing()) -> {ok, [binary()]} | {error, error()}.
list_streams(Client, Options) ->
    fields(name, manage(Client, list_streams, [], named, prefixed(Options))).

%% @equiv list_shards(Client, Stream, #{})
-spec list_shards(client(), text()) -> {ok, [shard_info()]} | {error, error()}.
list_shards(Client, Stream) -> list_shards(Client, Stream, #{}).

%% @doc The shards of a stream, by ascending key range.
%%
%% Errors: `not_found'.
-spec list_shards(client(), text(), options()) -> {ok, [shard_info()]} | {error, error()}.
list_shards(Client, Stream, Options) ->
    manage(Client, list_shards, [{stream, hstreamdb_term:text(Stream)}], named, Options).

%% @equiv shard_for_key(Client, Stream, Key, #{})
-spec shard_for_key(client(), text(), text()) -> {ok, shard_info()} | {error, error()}.
shard_for_key(Client, Stream, Key) -> shard_for_key(Client, Stream, Key, #{}).

%% @doc The shard that records of a key go to.
%%
%% Errors: `not_found'; `routing' when no shard takes the key.
-spec shard_for_key(client(), text(), text(), options()) -> {ok, shard_info()} | {error, error()}.
shard_for_key(Client, Stream, Key, Options) ->
    manage(
        Client,
        shard_for_key,
        [
            {stream, hstreamdb_term:text(Stream)},
            {key, hstreamdb_term:text(Key)}
        ],
        named,
        Options
    ).

%% @equiv tail_record_id(Client, Stream, ShardId, #{})
-spec tail_record_id(client(), text(), non_neg_integer()) -> {ok, #record_id{}} | {error, error()}.
tail_record_id(Client, Stream, ShardId) -> tail_record_id(Client, Stream, ShardId, #{}).

%% @doc The id of the newest record of a shard; its batch is 0 when nothing was appended yet.
%%
%% Errors: `not_found'.
-spec tail_record_id(client(), text(), non_neg_integer(), options()) -> {ok, #record_id{}} | {error, error()}.
tail_record_id(Client, Stream, ShardId, Options) ->
    manage(
        Client,
        tail_record_id,
        [
            {stream, hstreamdb_term:text(Stream)},
            {shard_id, ShardId}
        ],
        named,
        Options
    ).

%% @equiv trim_stream(Client, Stream, Before, #{})
-spec trim_stream(client(), text(), offset()) -> ok | {error, error()}.
trim_stream(Client, Stream, Before) -> trim_stream(Client, Stream, Before, #{}).

%% @doc Deletes the records of all shards that were appended before a time, or with `latest' all records. What is
%% appended during the call stays.
%%
%% Errors: `not_found'; `invalid_argument' for a record id, which `trim_shard' takes.
-spec trim_stream(client(), text(), offset(), options()) -> ok | {error, error()}.
trim_stream(Client, Stream, Before, Options) ->
    manage(
        Client,
        trim_stream,
        [
            {stream, hstreamdb_term:text(Stream)},
            {before, hstreamdb_term:offset(Before)}
        ],
        named,
        Options
    ).

%% @equiv trim_shard(Client, Stream, ShardId, Before, #{})
-spec trim_shard(client(), text(), non_neg_integer(), offset()) -> ok | {error, error()}.
trim_shard(Client, Stream, ShardId, Before) -> trim_shard(Client, Stream, ShardId, Before, #{}).

%% @doc Deletes old records of one shard, as `trim_stream', or those before a record. Records that are stored in one
%% batch with that record stay, too.
%%
%% Errors: `not_found'; `invalid_argument' for a record of another shard or beyond the newest one.
-spec trim_shard(client(), text(), non_neg_integer(), offset(), options()) -> ok | {error, error()}.
trim_shard(Client, Stream, ShardId, Before, Options) ->
    manage(
        Client,
        trim_shard,
        [
            {stream, hstreamdb_term:text(Stream)},
            {shard_id, ShardId},
            {before, hstreamdb_term:offset(Before)}
        ],
        named,
        Options
    ).

%% @equiv trim_shards(Client, Stream, Ids, #{})
-spec trim_shards(client(), text(), [#record_id{}]) -> {ok, [#record_id{}]} | {error, error()}.
trim_shards(Client, Stream, Ids) -> trim_shards(Client, Stream, Ids, #{}).

%% @doc For each shard, deletes the records before the earliest of the given ones, as `trim_shard'. Returns the
%% earliest ids.
%%
%% Errors: `not_found'; `invalid_argument' for a record of another stream or beyond the newest one.
-spec trim_shards(client(), text(), [#record_id{}], options()) -> {ok, [#record_id{}]} | {error, error()}.
trim_shards(Client, Stream, Ids, Options) ->
    manage(Client, trim_shards, [{stream, hstreamdb_term:text(Stream)}, {ids, Ids}], named, Options).

%% == Subscriptions ==

%% @equiv create_subscription(Client, Subscription, Stream, #{})
-spec create_subscription(client(), text(), text()) -> ok | {error, error()}.
create_subscription(Client, Subscription, Stream) -> create_subscription(Client, Subscription, Stream, #{}).

%% @doc Creates a subscription to a stream and returns it.
%%
%% Options: `ack_timeout_secs' (600), `max_unacked_records' (10000), `offset' (latest), `redeliver_on_disconnect'
%% (false), `max_deliveries' (0), `dead_letter_stream'.
%%
%% Errors: `already_exists'; `failed_precondition' when the stream does not exist; `invalid_argument'; `not_found'
%% when the dead-letter stream does not exist; `unimplemented' when the server does not have what the options ask for;
%% `outcome_unknown'.
-spec create_subscription(client(), text(), text(), options()) -> ok | {error, error()}.
create_subscription(Client, Subscription, Stream, Options) ->
    created(manage(
        Client,
        create_subscription,
        [
            {subscription, hstreamdb_term:text(Subscription)},
            {stream, hstreamdb_term:text(Stream)}
        ],
        options,
        Options
    )).

%% @equiv delete_subscription(Client, Subscription, #{})
-spec delete_subscription(client(), text()) -> ok | {error, error()}.
delete_subscription(Client, Subscription) -> delete_subscription(Client, Subscription, #{}).

%% @doc Deletes a subscription. With `force' it may have consumers.
%%
%% Options: `force' (false).
%%
%% Errors: `not_found'; `failed_precondition' when consumers are attached and `force' is not set; `outcome_unknown'.
-spec delete_subscription(client(), text(), options()) -> ok | {error, error()}.
delete_subscription(Client, Subscription, Options) ->
    manage(Client, delete_subscription, [{subscription, hstreamdb_term:text(Subscription)}], named, Options).

%% @equiv get_subscription(Client, Subscription, #{})
-spec get_subscription(client(), text()) -> {ok, subscription_details()} | {error, error()}.
get_subscription(Client, Subscription) -> get_subscription(Client, Subscription, #{}).

%% @doc Describes a subscription and its position.
%%
%% Errors: `not_found'.
-spec get_subscription(client(), text(), options()) -> {ok, subscription_details()} | {error, error()}.
get_subscription(Client, Subscription, Options) ->
    manage(Client, get_subscription, [{subscription, hstreamdb_term:text(Subscription)}], named, Options).

%% @equiv subscription_offsets(Client, Subscription, #{})
-spec subscription_offsets(client(), text()) -> {ok, #{non_neg_integer() => non_neg_integer()}} | {error, error()}.
subscription_offsets(Client, Subscription) -> subscription_offsets(Client, Subscription, #{}).

%% @doc The position of a subscription: for each shard, the last batch up to which all records are acknowledged.
%%
%% Errors: `not_found'.
-spec subscription_offsets(client(), text(), options()) ->
    {ok, #{non_neg_integer() => non_neg_integer()}} | {error, error()}.
subscription_offsets(Client, Subscription, Options) ->
    manage(
        Client,
        subscription_offsets,
        [
            {subscription, hstreamdb_term:text(Subscription)}
        ],
        named,
        Options
    ).

%% @equiv subscription_exists(Client, Subscription, #{})
-spec subscription_exists(client(), text()) -> {ok, boolean()} | {error, error()}.
subscription_exists(Client, Subscription) -> subscription_exists(Client, Subscription, #{}).

%% @doc Whether a subscription exists.
-spec subscription_exists(client(), text(), options()) -> {ok, boolean()} | {error, error()}.
subscription_exists(Client, Subscription, Options) ->
    manage(Client, subscription_exists, [{subscription, hstreamdb_term:text(Subscription)}], named, Options).

%% @equiv list_subscriptions(Client, #{})
-spec list_subscriptions(client()) -> {ok, [binary()]} | {error, error()}.
list_subscriptions(Client) -> list_subscriptions(Client, #{}).

%% @doc All subscriptions, or those whose id begins with `prefix'. Gives the `id' of each.
%%
%% Options: `prefix'.
-spec list_subscriptions(client(), options() | text() | nothing()) -> {ok, [binary()]} | {error, error()}.
list_subscriptions(Client, Options) ->
    fields(id, manage(Client, list_subscriptions, [], named, prefixed(Options))).

%% @equiv list_consumers(Client, Subscription, #{})
-spec list_consumers(client(), text()) -> {ok, [consumer_info()]} | {error, error()}.
list_consumers(Client, Subscription) -> list_consumers(Client, Subscription, #{}).

%% @doc The consumers that are attached to a subscription now.
%%
%% Errors: `not_found'.
-spec list_consumers(client(), text(), options()) -> {ok, [consumer_info()]} | {error, error()}.
list_consumers(Client, Subscription, Options) ->
    manage(Client, list_consumers, [{subscription, hstreamdb_term:text(Subscription)}], named, Options).

%% == Polled readers ==

%% @equiv create_shard_reader(Client, Stream, ShardId, #{})
-spec create_shard_reader(client(), text(), non_neg_integer()) -> {ok, binary()} | {error, error()}.
create_shard_reader(Client, Stream, ShardId) -> create_shard_reader(Client, Stream, ShardId, #{}).

%% @doc Creates a polled reader on the server and returns its id. Every program that knows the id can read with it.
%% `delete_shard_reader' deletes it.
%%
%% Options: `from' (earliest), `until', `max_batches' (0), `timeout_ms' (0), `prefetch_bytes' (16777216),
%% `prefetch_batches' (100), `probe_interval_ms' (15000), `reader_id'.
%%
%% Errors: `already_exists' for an id that is taken; `not_found' for an unknown shard; `invalid_argument';
%% `outcome_unknown'.
-spec create_shard_reader(client(), text(), non_neg_integer(), options()) -> {ok, binary()} | {error, error()}.
create_shard_reader(Client, Stream, ShardId, Options) ->
    manage(
        Client,
        create_shard_reader,
        [
            {stream, hstreamdb_term:text(Stream)},
            {shard_id, ShardId}
        ],
        options,
        Options
    ).

%% @equiv list_shard_readers(Client, #{})
-spec list_shard_readers(client()) -> {ok, [binary()]} | {error, error()}.
list_shard_readers(Client) -> list_shard_readers(Client, #{}).

%% @doc Ids of all polled readers. The reader of a program that was killed stays until it is deleted.
-spec list_shard_readers(client(), options()) -> {ok, [binary()]} | {error, error()}.
list_shard_readers(Client, Options) ->
    manage(Client, list_shard_readers, [], named, Options).

%% @equiv delete_shard_reader(Client, ReaderId, #{})
-spec delete_shard_reader(client(), text()) -> ok | {error, error()}.
delete_shard_reader(Client, ReaderId) -> delete_shard_reader(Client, ReaderId, #{}).

%% @doc Deletes a polled reader. If a client still uses it, the client creates it again and continues where it was.
%%
%% Errors: `not_found'; `invalid_argument'.
-spec delete_shard_reader(client(), text(), options()) -> ok | {error, error()}.
delete_shard_reader(Client, ReaderId, Options) ->
    manage(Client, delete_shard_reader, [{reader_id, hstreamdb_term:text(ReaderId)}], named, Options).

%% == Queries ==

%% @equiv create_query(Client, Name, Sql, #{})
-spec create_query(client(), text(), text()) -> {ok, query_info()} | {error, error()}.
create_query(Client, Name, Sql) -> create_query(Client, Name, Sql, #{}).

%% @doc Starts a query that runs until it is terminated: `CREATE STREAM … AS SELECT …', `INSERT INTO … SELECT …' or
%% `CREATE VIEW … AS SELECT …'. It processes records that are appended from now on. `namespace' is a prefix for the
%% names in the statement.
%%
%% Options: `namespace'.
%%
%% Errors: `already_exists'; `invalid_argument' for a name or statement that the server refuses; `unimplemented';
%% `outcome_unknown'.
-spec create_query(client(), text(), text(), options()) -> {ok, query_info()} | {error, error()}.
create_query(Client, Name, Sql, Options) ->
    manage(
        Client,
        create_query,
        [
            {name, hstreamdb_term:text(Name)},
            {sql, hstreamdb_term:text(Sql)}
        ],
        named,
        Options
    ).

%% @equiv list_queries(Client, #{})
-spec list_queries(client()) -> {ok, [query_info()]} | {error, error()}.
list_queries(Client) -> list_queries(Client, #{}).

%% @doc All queries.
%%
%% Errors: `unimplemented'.
-spec list_queries(client(), options()) -> {ok, [query_info()]} | {error, error()}.
list_queries(Client, Options) ->
    manage(Client, list_queries, [], named, Options).

%% @equiv get_query(Client, Query, #{})
-spec get_query(client(), text()) -> {ok, query_info()} | {error, error()}.
get_query(Client, Query) -> get_query(Client, Query, #{}).

%% @doc Describes a query.
%%
%% Errors: `not_found'; `invalid_argument'; `unimplemented'.
-spec get_query(client(), text(), options()) -> {ok, query_info()} | {error, error()}.
get_query(Client, Query, Options) ->
    manage(Client, get_query, [{query, hstreamdb_term:text(Query)}], named, Options).

%% @equiv terminate_query(Client, Query, #{})
-spec terminate_query(client(), text()) -> ok | {error, error()}.
terminate_query(Client, Query) -> terminate_query(Client, Query, #{}).

%% @doc Ends a query; it can be deleted then.
%%
%% Errors: `not_found'; `failed_precondition'; `unimplemented'; `outcome_unknown'.
-spec terminate_query(client(), text(), options()) -> ok | {error, error()}.
terminate_query(Client, Query, Options) ->
    manage(Client, terminate_query, [{query, hstreamdb_term:text(Query)}], named, Options).

%% @equiv pause_query(Client, Query, #{})
-spec pause_query(client(), text()) -> ok | {error, error()}.
pause_query(Client, Query) -> pause_query(Client, Query, #{}).

%% @doc Pauses a query.
%%
%% Errors: `not_found'; `failed_precondition'; `unimplemented'; `outcome_unknown'.
-spec pause_query(client(), text(), options()) -> ok | {error, error()}.
pause_query(Client, Query, Options) ->
    manage(Client, pause_query, [{query, hstreamdb_term:text(Query)}], named, Options).

%% @equiv resume_query(Client, Query, #{})
-spec resume_query(client(), text()) -> ok | {error, error()}.
resume_query(Client, Query) -> resume_query(Client, Query, #{}).

%% @doc Resumes a query that was paused or failed.
%%
%% Errors: `not_found'; `failed_precondition'; `unimplemented'; `outcome_unknown'.
-spec resume_query(client(), text(), options()) -> ok | {error, error()}.
resume_query(Client, Query, Options) ->
    manage(Client, resume_query, [{query, hstreamdb_term:text(Query)}], named, Options).

%% @equiv delete_query(Client, Query, #{})
-spec delete_query(client(), text()) -> ok | {error, error()}.
delete_query(Client, Query) -> delete_query(Client, Query, #{}).

%% @doc Deletes a query that has ended.
%%
%% Errors: `not_found'; `failed_precondition'; `unimplemented'; `outcome_unknown'.
-spec delete_query(client(), text(), options()) -> ok | {error, error()}.
delete_query(Client, Query, Options) ->
    manage(Client, delete_query, [{query, hstreamdb_term:text(Query)}], named, Options).

%% @equiv execute_query(Client, Sql, #{})
-spec execute_query(client(), text()) -> {ok, [row()]} | {error, error()}.
execute_query(Client, Sql) -> execute_query(Client, Sql, #{}).

%% @doc Runs a statement once and returns its rows; `query' gives the rows of a `SELECT' as they come. Servers without
%% schemas write SQL numbers and times as objects of one member, such as `{"$numberLong": "22"}'.
%%
%% Errors: `invalid_argument' for a statement that the server refuses; `internal' when it fails while it runs;
%% `unimplemented'; `outcome_unknown'.
-spec execute_query(client(), text(), options()) -> {ok, [row()]} | {error, error()}.
execute_query(Client, Sql, Options) ->
    manage(Client, execute_query, [{sql, hstreamdb_term:text(Sql)}], named, Options).

%% @equiv parse_sql(Client, Sql, #{})
-spec parse_sql(client(), text()) -> {ok, binary() | undefined} | {error, error()}.
parse_sql(Client, Sql) -> parse_sql(Client, Sql, #{}).

%% @doc The name of the view that a statement selects from; nothing for a statement that this version does not know.
%%
%% Errors: `invalid_argument' for a statement that is no select from a view; `unimplemented'.
-spec parse_sql(client(), text(), options()) -> {ok, binary() | undefined} | {error, error()}.
parse_sql(Client, Sql, Options) ->
    manage(Client, parse_sql, [{sql, hstreamdb_term:text(Sql)}], named, Options).

%% == Views ==

%% @equiv list_views(Client, #{})
-spec list_views(client()) -> {ok, [view_info()]} | {error, error()}.
list_views(Client) -> list_views(Client, #{}).

%% @doc All views.
%%
%% Errors: `unimplemented'.
-spec list_views(client(), options()) -> {ok, [view_info()]} | {error, error()}.
list_views(Client, Options) ->
    manage(Client, list_views, [], named, Options).

%% @equiv get_view(Client, View, #{})
-spec get_view(client(), text()) -> {ok, view_info()} | {error, error()}.
get_view(Client, View) -> get_view(Client, View, #{}).

%% @doc Describes a view.
%%
%% Errors: `not_found'; `invalid_argument'; `unimplemented'.
-spec get_view(client(), text(), options()) -> {ok, view_info()} | {error, error()}.
get_view(Client, View, Options) ->
    manage(Client, get_view, [{view, hstreamdb_term:text(View)}], named, Options).

%% @equiv delete_view(Client, View, #{})
-spec delete_view(client(), text()) -> ok | {error, error()}.
delete_view(Client, View) -> delete_view(Client, View, #{}).

%% @doc Deletes a view and its query, which must have been terminated before. With `ignore_missing' the call succeeds
%% if the view does not exist.
%%
%% Options: `ignore_missing' (false).
%%
%% Errors: `not_found'; `failed_precondition' when its query has not been terminated; `unimplemented';
%% `outcome_unknown'.
-spec delete_view(client(), text(), options()) -> ok | {error, error()}.
delete_view(Client, View, Options) ->
    manage(Client, delete_view, [{view, hstreamdb_term:text(View)}], named, Options).

%% @equiv execute_view_query(Client, Sql, #{})
-spec execute_view_query(client(), text()) -> {ok, [row()]} | {error, error()}.
execute_view_query(Client, Sql) -> execute_view_query(Client, Sql, #{}).

%% @doc Selects from a view: one row for each of its groups that the statement leaves. `namespace' is a prefix for the
%% names in the statement.
%%
%% Options: `namespace'.
%%
%% Errors: `invalid_argument' for a statement that is no select from a view; `not_found' when there is no such view or
%% its query does not run; `internal' when it fails while it runs; `unimplemented'.
-spec execute_view_query(client(), text(), options()) -> {ok, [row()]} | {error, error()}.
execute_view_query(Client, Sql, Options) ->
    manage(Client, execute_view_query, [{sql, hstreamdb_term:text(Sql)}], named, Options).

%% == Schemas ==

%% @equiv register_schema(Client, Schema, #{})
-spec register_schema(client(), map()) -> ok | {error, error()}.
register_schema(Client, Schema) -> register_schema(Client, Schema, #{}).

%% @doc Stores the columns of a stream. Published servers keep the first ones and report no error: unregister them
%% before a change.
%%
%% Errors: `unimplemented' where the server was built without schemas.
-spec register_schema(client(), map(), options()) -> ok | {error, error()}.
register_schema(Client, Schema, Options) ->
    manage(Client, register_schema, [{schema, Schema}], named, Options).

%% @equiv get_schema(Client, Owner, #{})
-spec get_schema(client(), text()) -> {ok, schema()} | {error, error()}.
get_schema(Client, Owner) -> get_schema(Client, Owner, #{}).

%% @doc The columns of a stream.
%%
%% Errors: `not_found'; `unimplemented' where the server was built without schemas.
-spec get_schema(client(), text(), options()) -> {ok, schema()} | {error, error()}.
get_schema(Client, Owner, Options) ->
    manage(Client, get_schema, [{owner, hstreamdb_term:text(Owner)}], named, Options).

%% @equiv unregister_schema(Client, Owner, #{})
-spec unregister_schema(client(), text()) -> ok | {error, error()}.
unregister_schema(Client, Owner) -> unregister_schema(Client, Owner, #{}).

%% @doc Deletes the columns of a stream. The call succeeds if there are none.
%%
%% Errors: `unimplemented' where the server was built without schemas.
-spec unregister_schema(client(), text(), options()) -> ok | {error, error()}.
unregister_schema(Client, Owner, Options) ->
    manage(Client, unregister_schema, [{owner, hstreamdb_term:text(Owner)}], named, Options).

%% == Connectors ==

%% @equiv create_connector(Client, Name, Kind, Target, Config, #{})
-spec create_connector(client(), text(), text(), text(), text() | map()) -> {ok, connector_info()} | {error, error()}.
create_connector(Client, Name, Kind, Target, Config) -> create_connector(Client, Name, Kind, Target, Config, #{}).

%% @doc Creates and starts a connector and returns it. `target' is the other system, such as `mysql'; `config' is the
%% configuration of the connector's program, see `connector_spec'. The call waits until the program has checked it.
%% The server limits that time; the client waits up to an hour unless a timeout is set.
%%
%% Errors: `already_exists'; `invalid_argument' for the name or the kind; `failed_precondition' when the program
%% refuses the configuration, with what it says in `extra'; `unimplemented' for a system that the server has no
%% program for; `outcome_unknown'.
-spec create_connector(client(), text(), text(), text(), text() | map(), options()) ->
    {ok, connector_info()} | {error, error()}.
create_connector(Client, Name, Kind, Target, Config, Options) ->
    manage(
        Client,
        create_connector,
        [
            {name, hstreamdb_term:text(Name)},
            {kind, hstreamdb_term:text(Kind)},
            {target, hstreamdb_term:text(Target)},
            {config, hstreamdb_term:json(Config)}
        ],
        named,
        Options
    ).

%% @equiv list_connectors(Client, #{})
-spec list_connectors(client()) -> {ok, [connector_info()]} | {error, error()}.
list_connectors(Client) -> list_connectors(Client, #{}).

%% @doc All connectors that were not deleted.
%%
%% Errors: `unimplemented'.
-spec list_connectors(client(), options()) -> {ok, [connector_info()]} | {error, error()}.
list_connectors(Client, Options) ->
    manage(Client, list_connectors, [], named, Options).

%% @equiv get_connector(Client, Name, #{})
-spec get_connector(client(), text()) -> {ok, connector_info()} | {error, error()}.
get_connector(Client, Name) -> get_connector(Client, Name, #{}).

%% @doc Describes a connector.
%%
%% Errors: `not_found'; `invalid_argument'; `unimplemented'.
-spec get_connector(client(), text(), options()) -> {ok, connector_info()} | {error, error()}.
get_connector(Client, Name, Options) ->
    manage(Client, get_connector, [{name, hstreamdb_term:text(Name)}], named, Options).

%% @equiv connector_spec(Client, Kind, Target, #{})
-spec connector_spec(client(), text(), text()) -> {ok, binary()} | {error, error()}.
connector_spec(Client, Kind, Target) -> connector_spec(Client, Kind, Target, #{}).

%% @doc The configuration that the program for a system accepts, as the text of a JSON schema. Waits as
%% `create_connector' does.
%%
%% Errors: `unimplemented' for a system that the server has no program for.
-spec connector_spec(client(), text(), text(), options()) -> {ok, binary()} | {error, error()}.
connector_spec(Client, Kind, Target, Options) ->
    manage(
        Client,
        connector_spec,
        [
            {kind, hstreamdb_term:text(Kind)},
            {target, hstreamdb_term:text(Target)}
        ],
        named,
        Options
    ).

%% @equiv connector_logs(Client, Name, Begin, Count, #{})
-spec connector_logs(client(), text(), non_neg_integer(), non_neg_integer()) -> {ok, binary()} | {error, error()}.
connector_logs(Client, Name, Begin, Count) -> connector_logs(Client, Name, Begin, Count, #{}).

%% @doc `count' lines of a connector's log from line `begin' on, as text. The first line is 1.
%%
%% Errors: `not_found'; `invalid_argument'; `unimplemented'.
-spec connector_logs(client(), text(), non_neg_integer(), non_neg_integer(), options()) ->
    {ok, binary()} | {error, error()}.
connector_logs(Client, Name, Begin, Count, Options) ->
    manage(
        Client,
        connector_logs,
        [
            {name, hstreamdb_term:text(Name)},
            {'begin', Begin},
            {count, Count}
        ],
        named,
        Options
    ).

%% @equiv alter_connector_config(Client, Name, Config, #{})
-spec alter_connector_config(client(), text(), text() | map()) -> ok | {error, error()}.
alter_connector_config(Client, Name, Config) -> alter_connector_config(Client, Name, Config, #{}).

%% @doc Changes the configuration of a connector: members of `config' replace those of the same name, and the
%% connector starts again. Waits as `create_connector' does.
%%
%% Errors: `not_found'; `failed_precondition' when the program refuses the configuration; `unimplemented';
%% `outcome_unknown'.
-spec alter_connector_config(client(), text(), text() | map(), options()) -> ok | {error, error()}.
alter_connector_config(Client, Name, Config, Options) ->
    manage(
        Client,
        alter_connector_config,
        [
            {name, hstreamdb_term:text(Name)},
            {config, hstreamdb_term:json(Config)}
        ],
        named,
        Options
    ).

%% @equiv pause_connector(Client, Name, #{})
-spec pause_connector(client(), text()) -> ok | {error, error()}.
pause_connector(Client, Name) -> pause_connector(Client, Name, #{}).

%% @doc Stops a connector. `resume_connector' continues where it stopped.
%%
%% Errors: `not_found'; `unimplemented'; `outcome_unknown'.
-spec pause_connector(client(), text(), options()) -> ok | {error, error()}.
pause_connector(Client, Name, Options) ->
    manage(Client, pause_connector, [{name, hstreamdb_term:text(Name)}], named, Options).

%% @equiv resume_connector(Client, Name, #{})
-spec resume_connector(client(), text()) -> ok | {error, error()}.
resume_connector(Client, Name) -> resume_connector(Client, Name, #{}).

%% @doc Starts a connector again where it stopped.
%%
%% Errors: `not_found'; `unimplemented'; `outcome_unknown'.
-spec resume_connector(client(), text(), options()) -> ok | {error, error()}.
resume_connector(Client, Name, Options) ->
    manage(Client, resume_connector, [{name, hstreamdb_term:text(Name)}], named, Options).

%% @equiv delete_connector(Client, Name, #{})
-spec delete_connector(client(), text()) -> ok | {error, error()}.
delete_connector(Client, Name) -> delete_connector(Client, Name, #{}).

%% @doc Stops and deletes a connector. What it wrote stays.
%%
%% Errors: `not_found'; `unimplemented'; `outcome_unknown'.
-spec delete_connector(client(), text(), options()) -> ok | {error, error()}.
delete_connector(Client, Name, Options) ->
    manage(Client, delete_connector, [{name, hstreamdb_term:text(Name)}], named, Options).

%% == Cluster ==

%% @equiv echo(Client, Message, #{})
-spec echo(client(), text()) -> {ok, binary()} | {error, error()}.
echo(Client, Message) -> echo(Client, Message, #{}).

%% @doc Sends a text to a node, which sends it back.
-spec echo(client(), text(), options()) -> {ok, binary()} | {error, error()}.
echo(Client, Message, Options) ->
    manage(Client, echo, [{message, hstreamdb_term:text(Message)}], named, Options).

%% @equiv describe_cluster(Client, #{})
-spec describe_cluster(client()) -> {ok, cluster_description()} | {error, error()}.
describe_cluster(Client) -> describe_cluster(Client, #{}).

%% @doc Asks a node for the nodes of the cluster.
-spec describe_cluster(client(), options()) -> {ok, cluster_description()} | {error, error()}.
describe_cluster(Client, Options) ->
    manage(Client, describe_cluster, [], named, Options).

%% @equiv refresh_nodes(Client, #{})
-spec refresh_nodes(client()) -> {ok, [node_info()]} | {error, error()}.
refresh_nodes(Client) -> refresh_nodes(Client, #{}).

%% @doc Refreshes the client's list of nodes now and returns it.
-spec refresh_nodes(client(), options()) -> {ok, [node_info()]} | {error, error()}.
refresh_nodes(Client, Options) ->
    manage(Client, refresh_nodes, [], named, Options).

%% @equiv reconnect(Client, #{})
-spec reconnect(client()) -> ok | {error, error()}.
reconnect(Client) -> reconnect(Client, #{}).

%% @doc Drops the connections that calls and appends share, resolves names again and finds the nodes anew. Rarely
%% needed, because the client replaces broken connections itself.
-spec reconnect(client(), options()) -> ok | {error, error()}.
reconnect(Client, Options) ->
    manage(Client, reconnect, [], named, Options).

%% @equiv lookup_shard(Client, ShardId, #{})
-spec lookup_shard(client(), non_neg_integer()) -> {ok, node_info()} | {error, error()}.
lookup_shard(Client, ShardId) -> lookup_shard(Client, ShardId, #{}).

%% @doc The node that serves a shard.
%%
%% Errors: `not_found'.
-spec lookup_shard(client(), non_neg_integer(), options()) -> {ok, node_info()} | {error, error()}.
lookup_shard(Client, ShardId, Options) ->
    manage(Client, lookup_shard, [{shard_id, ShardId}], named, Options).

%% @equiv lookup_subscription(Client, Subscription, #{})
-spec lookup_subscription(client(), text()) -> {ok, node_info()} | {error, error()}.
lookup_subscription(Client, Subscription) -> lookup_subscription(Client, Subscription, #{}).

%% @doc The node that serves a subscription.
%%
%% Errors: `not_found'.
-spec lookup_subscription(client(), text(), options()) -> {ok, node_info()} | {error, error()}.
lookup_subscription(Client, Subscription, Options) ->
    manage(Client, lookup_subscription, [{subscription, hstreamdb_term:text(Subscription)}], named, Options).

%% @equiv lookup_shard_reader(Client, ReaderId, #{})
-spec lookup_shard_reader(client(), text()) -> {ok, node_info()} | {error, error()}.
lookup_shard_reader(Client, ReaderId) -> lookup_shard_reader(Client, ReaderId, #{}).

%% @doc The node that keeps a polled reader.
%%
%% Errors: `not_found'.
-spec lookup_shard_reader(client(), text(), options()) -> {ok, node_info()} | {error, error()}.
lookup_shard_reader(Client, ReaderId, Options) ->
    manage(Client, lookup_shard_reader, [{reader_id, hstreamdb_term:text(ReaderId)}], named, Options).

%% @equiv lookup_key(Client, Key, #{})
-spec lookup_key(client(), text()) -> {ok, node_info()} | {error, error()}.
lookup_key(Client, Key) -> lookup_key(Client, Key, #{}).

%% @doc The node that a key belongs to.
-spec lookup_key(client(), text(), options()) -> {ok, node_info()} | {error, error()}.
lookup_key(Client, Key, Options) ->
    manage(Client, lookup_key, [{key, hstreamdb_term:text(Key)}], named, Options).

%% @equiv lookup_resource(Client, Kind, Id, #{})
-spec lookup_resource(client(), text(), text()) -> {ok, node_info()} | {error, error()}.
lookup_resource(Client, Kind, Id) -> lookup_resource(Client, Kind, Id, #{}).

%% @doc The node that serves a resource.
%%
%% Errors: `not_found'; `invalid_argument'.
-spec lookup_resource(client(), text(), text(), options()) -> {ok, node_info()} | {error, error()}.
lookup_resource(Client, Kind, Id, Options) ->
    manage(
        Client,
        lookup_resource,
        [
            {kind, hstreamdb_term:text(Kind)},
            {id, hstreamdb_term:text(Id)}
        ],
        named,
        Options
    ).

%% @equiv admin_command(Client, Command, #{})
-spec admin_command(client(), text()) -> {ok, binary()} | {error, error()}.
admin_command(Client, Command) -> admin_command(Client, Command, #{}).

%% @doc Runs a command of the operator's command line, such as `server stats stream_counter appends', at `node' or at
%% any one; the answer is JSON text. The client does not repeat it if its outcome is unknown.
%%
%% Options: `node'.
%%
%% Errors: `internal' with the usage for a command that does not exist; `outcome_unknown'.
-spec admin_command(client(), text(), options()) -> {ok, binary()} | {error, error()}.
admin_command(Client, Command, Options) ->
    manage(Client, admin_command, [{command, hstreamdb_term:text(Command)}], named, Options).

%% == Statistics ==

%% @equiv get_stats(Client, Node, Stats, #{})
-spec get_stats(client(), text(), [text()]) -> {ok, node_stats()} | {error, error()}.
get_stats(Client, Node, Stats) -> get_stats(Client, Node, Stats, #{}).

%% @doc Statistics of one node. `stats' names entries of the table of statistics. Each node counts only its own calls,
%% see `get_stats_all_nodes'. Errors of single statistics are in the answer.
%%
%% Errors: `invalid_argument' for an unknown statistic.
-spec get_stats(client(), text(), [text()], options()) -> {ok, node_stats()} | {error, error()}.
get_stats(Client, Node, Stats, Options) ->
    manage(
        Client,
        get_stats,
        [
            {node, hstreamdb_term:text(Node)},
            {stats, hstreamdb_term:texts(Stats)}
        ],
        named,
        Options
    ).

%% @equiv get_stats_all_nodes(Client, Stats, #{})
-spec get_stats_all_nodes(client(), [text()]) -> {ok, cluster_stats()} | {error, error()}.
get_stats_all_nodes(Client, Stats) -> get_stats_all_nodes(Client, Stats, #{}).

%% @doc Sums of the statistics of all nodes. The answer names nodes that did not answer, whose numbers are missing.
%%
%% Errors: `invalid_argument' for an unknown statistic.
-spec get_stats_all_nodes(client(), [text()], options()) -> {ok, cluster_stats()} | {error, error()}.
get_stats_all_nodes(Client, Stats, Options) ->
    manage(Client, get_stats_all_nodes, [{stats, hstreamdb_term:texts(Stats)}], named, Options).

%% @equiv stream_time_series(Client, Node, Rate, Stream, Intervals, #{})
-spec stream_time_series(client(), text(), text(), text(), [number()]) ->
    {ok, [float()] | undefined} | {error, error()}.
stream_time_series(Client, Node, Rate, Stream, Intervals) -> stream_time_series(Client, Node, Rate, Stream, Intervals, #{}).

%% @doc A rate of a stream at one node, per second, as an average over each of `intervals' (seconds, up to 600) that
%% end now; nothing when the node has not counted anything about the stream.
%%
%% Errors: `invalid_argument' for an unknown rate or an interval that is too long.
-spec stream_time_series(client(), text(), text(), text(), [number()], options()) ->
    {ok, [float()] | undefined} | {error, error()}.
stream_time_series(Client, Node, Rate, Stream, Intervals, Options) ->
    manage(
        Client,
        stream_time_series,
        [
            {node, hstreamdb_term:text(Node)},
            {rate, hstreamdb_term:text(Rate)},
            {stream, hstreamdb_term:text(Stream)},
            {intervals, Intervals}
        ],
        named,
        Options
    ).

%% @equiv stream_time_series_all(Client, Node, Rate, Intervals, #{})
-spec stream_time_series_all(client(), text(), text(), [number()]) -> {ok, #{binary() => [float()]}} | {error, error()}.
stream_time_series_all(Client, Node, Rate, Intervals) -> stream_time_series_all(Client, Node, Rate, Intervals, #{}).

%% @doc A rate at one node, as `stream_time_series' gives it, of every stream that the node has counted something
%% about.
%%
%% Errors: `invalid_argument' for an unknown rate or an interval that is too long.
-spec stream_time_series_all(client(), text(), text(), [number()], options()) ->
    {ok, #{binary() => [float()]}} | {error, error()}.
stream_time_series_all(Client, Node, Rate, Intervals, Options) ->
    manage(
        Client,
        stream_time_series_all,
        [
            {node, hstreamdb_term:text(Node)},
            {rate, hstreamdb_term:text(Rate)},
            {intervals, Intervals}
        ],
        named,
        Options
    ).

%% @equiv stream_time_series_all_nodes(Client, Rate, Intervals, #{})
-spec stream_time_series_all_nodes(client(), text(), [number()]) -> {ok, cluster_rates()} | {error, error()}.
stream_time_series_all_nodes(Client, Rate, Intervals) -> stream_time_series_all_nodes(Client, Rate, Intervals, #{}).

%% @doc A rate of every stream over all nodes, added up; `rate' and `intervals' as for `stream_time_series'.
%%
%% Errors: `invalid_argument' for an unknown rate or an interval that is too long.
-spec stream_time_series_all_nodes(client(), text(), [number()], options()) -> {ok, cluster_rates()} | {error, error()}.
stream_time_series_all_nodes(Client, Rate, Intervals, Options) ->
    manage(
        Client,
        stream_time_series_all_nodes,
        [
            {rate, hstreamdb_term:text(Rate)},
            {intervals, Intervals}
        ],
        named,
        Options
    ).
%% end managing calls

%% Runs a managing call. Options are those of its row in the core's table (`named'), or those of what it creates (`options').
manage(Client, Name, Placed, Form, Options) ->
    {TotalMs, Named} = total_timeout(hstreamdb_term:options(Options)),
    Arguments =
        case Form of
            options -> [{options, Named} | Placed];
            named -> maps:to_list(Named) ++ Placed
        end,
    hstreamdb_reply:call(hstreamdb_nif:call(handle(Client), Name, Arguments, TotalMs), TotalMs).

total_timeout(#{<<"total_timeout_ms">> := TotalMs} = Options) when is_integer(TotalMs), TotalMs > 0 ->
    {TotalMs, maps:remove(<<"total_timeout_ms">>, Options)};
total_timeout(Options) ->
    {0, Options}.

created({ok, _}) -> ok;
created({error, _} = Error) -> Error.

fields(Name, {ok, All}) -> {ok, [maps:get(Name, Each) || Each <- All]};
fields(_Name, {error, _} = Error) -> Error.

prefixed(Options) when is_map(Options) -> Options;
prefixed(Prefix) -> #{prefix => Prefix}.

%% What is no option of the core, and the rest.
functions(_Names, Options) when not is_map(Options) ->
    %% They may hold a password, which an error with them would show.
    error({badmap, options});
functions(Names, Options) ->
    Taken = [maps:get(Name, Options, maps:get(atom_to_binary(Name), Options, undefined)) || Name <- Names],
    Given = [
        case hstreamdb_term:is_nothing(Each) of
            true -> undefined;
            false -> Each
        end
     || Each <- Taken
    ],
    {Given, maps:without(Names ++ [atom_to_binary(Name) || Name <- Names], Options)}.

handle(Handle) when is_reference(Handle) -> Handle;
handle(#{handle := Handle}) -> Handle;
handle(Name) ->
    case hstreamdb_names:handle(Name) of
        {published, _} -> hstreamdb_published:producer(Name);
        Handle -> Handle
    end.
