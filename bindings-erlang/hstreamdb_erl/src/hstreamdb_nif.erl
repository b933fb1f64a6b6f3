%% @private The native functions. None blocks a scheduler for long: large copies and conversions run on dirty
%% schedulers. Asynchronous calls reply to the caller with `{hstreamdb, Reference, Answer}'; see `hstreamdb_reply'.
-module(hstreamdb_nif).

-include_lib("kernel/include/logger.hrl").
-include("hstreamdb.hrl").

-export([
    call/4,
    connect/6,
    close/2,
    is_closed/1,
    is_tracing/1,
    upstream_client/1,
    absent_atom/1,
    is_client/1,
    nodes/1,
    metrics/1,
    producer/5,
    append/3,
    append_large/3,
    append_converted/5,
    append_no_reply/2,
    append_no_reply_small/2,
    append_batch/6,
    append_option_names/0,
    withdraw/1,
    flush/1,
    flush_key/2,
    flush_shard/2,
    producer_stream/1,
    stop_if_named/2,
    check_running/1,
    unconfirmed/1,
    pending/1,
    last_sequence/1,
    close_producer/2,
    subscribe/6,
    run/7,
    check_handling/1,
    handled/1,
    failed/5,
    begin_call/1,
    mark_endable/1,
    next_step/3,
    awaits_action/1,
    timed_out/2,
    killed/1,
    is_cancelled/1,
    progress/1,
    begin_record/2,
    warn_of_batch_wait/2,
    return_unseen/2,
    grant/2,
    grant_records/2,
    set_granted/2,
    set_paused/2,
    is_paused/1,
    is_job_queue/1,
    needs_key_lanes/1,
    nack_delay_ms/2,
    ack/2,
    ack_many/2,
    ack_batch/2,
    ack_large_batch/2,
    nack/4,
    reject/3,
    postpone/3,
    extend/2,
    flush_acks/1,
    drain/2,
    expect_exit/2,
    stop_delivery/1,
    consumer_info/1,
    consumer_stream/1,
    unsubscribe/2,
    shard_reader/4,
    stream_reader/3,
    single_shard_reader/3,
    key_reader/4,
    polled_reader/4,
    read/2,
    read_polled/2,
    read_shard_reader/4,
    reader_info/1,
    polled_reader_info/1,
    close_reader/1,
    close_polled/1,
    query/5,
    own_query/2,
    query_info/1,
    row_count/1,
    take_warnings/1,
    check_finite/1,
    payload_row/2,
    read_rows/2,
    close_query/1,
    hrecord_encode/1,
    hrecord_encode_small/1,
    hrecord_decode/2,
    hrecord_decode_small/2,
    typed_encode/1,
    typed_encode_small/1,
    parse_native/2,
    stop_waiting/1,
    reply_seen/1,
    wait_again/2,
    notification_handled/1,
    answer/4,
    next_log/0,
    version/0
]).
-nifs([
    call/4,
    connect/6,
    close/2,
    is_closed/1,
    is_tracing/1,
    upstream_client/1,
    absent_atom/1,
    is_client/1,
    nodes/1,
    metrics/1,
    producer/5,
    append/3,
    append_large/3,
    append_converted/5,
    append_no_reply/2,
    append_no_reply_small/2,
    append_batch/6,
    append_option_names/0,
    withdraw/1,
    flush/1,
    flush_key/2,
    flush_shard/2,
    producer_stream/1,
    stop_if_named/2,
    check_running/1,
    unconfirmed/1,
    pending/1,
    last_sequence/1,
    close_producer/2,
    subscribe/6,
    run/7,
    check_handling/1,
    handled/1,
    failed/5,
    begin_call/1,
    mark_endable/1,
    next_step/3,
    awaits_action/1,
    timed_out/2,
    killed/1,
    is_cancelled/1,
    progress/1,
    begin_record/2,
    warn_of_batch_wait/2,
    return_unseen/2,
    grant/2,
    grant_records/2,
    set_granted/2,
    set_paused/2,
    is_paused/1,
    is_job_queue/1,
    needs_key_lanes/1,
    nack_delay_ms/2,
    ack/2,
    ack_many/2,
    ack_batch/2,
    ack_large_batch/2,
    nack/4,
    reject/3,
    postpone/3,
    extend/2,
    flush_acks/1,
    drain/2,
    expect_exit/2,
    stop_delivery/1,
    consumer_info/1,
    consumer_stream/1,
    unsubscribe/2,
    shard_reader/4,
    stream_reader/3,
    single_shard_reader/3,
    key_reader/4,
    polled_reader/4,
    read/2,
    read_polled/2,
    read_shard_reader/4,
    reader_info/1,
    polled_reader_info/1,
    close_reader/1,
    close_polled/1,
    query/5,
    own_query/2,
    query_info/1,
    row_count/1,
    take_warnings/1,
    check_finite/1,
    payload_row/2,
    read_rows/2,
    close_query/1,
    hrecord_encode/1,
    hrecord_encode_small/1,
    hrecord_decode/2,
    hrecord_decode_small/2,
    typed_encode/1,
    typed_encode_small/1,
    parse_native/2,
    stop_waiting/1,
    reply_seen/1,
    wait_again/2,
    notification_handled/1,
    answer/4,
    next_log/0,
    version/0
]).
-on_load(load/0).

%% The result of an asynchronous call: the reference that tags its reply.
-type cause() :: failed | invalid | linked | crashed | exiting | stopped.
-type started() :: reference() | failed().
-type failed() :: {error, hstreamdb:error()}.

load() ->
    case erlang:load_nif(hstreamdb_library:path(), 0) of
        ok ->
            ok;
        {error, {upgrade, _}} ->
            %% Threads and open connections of the old library cannot be handed over.
            ?LOG_ERROR(
                "hstreamdb_nif cannot be loaded again while the VM runs; the loaded library stays in use. Restart the node for the new one.",
                [],
                #{domain => [hstreamdb]}
            ),
            {error, restart_the_node};
        {error, {Reason, Text}} ->
            {error, {Reason, lists:flatten([Text, hstreamdb_library:advice()])}}
    end.

-spec call(reference(), atom(), [{atom() | binary(), term()}], non_neg_integer()) -> started().
call(_Client, _Name, _Arguments, _TotalMs) -> erlang:nif_error(not_loaded).

-spec connect(binary(), map(), pid() | undefined, pid() | undefined, pid() | undefined, Flags) -> started() when
    Flags :: {Tracing :: boolean(), IsElixir :: boolean()}.
connect(_Url, _Options, _Tokens, _Names, _Events, _Flags) -> erlang:nif_error(not_loaded).

-spec close(reference(), non_neg_integer()) -> started().
close(_Client, _TimeoutMs) -> erlang:nif_error(not_loaded).

-spec is_closed(reference()) -> boolean().
is_closed(_Client) -> erlang:nif_error(not_loaded).

-spec is_tracing(reference()) -> boolean().
is_tracing(_Client) -> erlang:nif_error(not_loaded).

-spec upstream_client(reference()) -> reference().
upstream_client(_Client) -> erlang:nif_error(not_loaded).

-spec absent_atom(reference()) -> hstreamdb:absent().
absent_atom(_Handle) -> erlang:nif_error(not_loaded).

-spec is_client(term()) -> boolean().
is_client(_Handle) -> erlang:nif_error(not_loaded).

-spec nodes(reference()) -> [map()].
nodes(_Client) -> erlang:nif_error(not_loaded).

-spec metrics(reference()) -> map().
metrics(_Client) -> erlang:nif_error(not_loaded).

-spec producer(reference(), binary(), map(), pid() | undefined, pid() | undefined) -> started().
producer(_Client, _Stream, _Options, _Reports, _Results) -> erlang:nif_error(not_loaded).

-type handed() :: {ok, reference()} | {wait, started(), reference()} | failed().

-spec append(reference(), [hstreamdb:record()], boolean()) -> handed() | busy | not_plain.
append(_Producer, _Records, _Asks) -> erlang:nif_error(not_loaded).

-spec append_large(reference(), [hstreamdb:record()], boolean()) -> handed() | not_plain.
append_large(_Producer, _Records, _Asks) -> erlang:nif_error(not_loaded).

-spec append_converted(reference(), [tuple()], [non_neg_integer()], hstreamdb_append_options:annotations(), boolean()) -> handed().
append_converted(_Producer, _Records, _Sequences, _Annotations, _Asks) -> erlang:nif_error(not_loaded).

-spec append_no_reply(reference(), [tuple()]) -> ok | failed().
append_no_reply(_Producer, _Records) -> erlang:nif_error(not_loaded).

-spec append_no_reply_small(reference(), [tuple()]) -> ok | busy | failed().
append_no_reply_small(_Producer, _Records) -> erlang:nif_error(not_loaded).

-spec append_batch(reference(), binary(), [tuple()], hstreamdb_append_options:annotations(), map(), non_neg_integer() | nil) -> started().
append_batch(_Client, _Stream, _Records, _Annotations, _Options, _TimeoutMs) -> erlang:nif_error(not_loaded).

-spec append_option_names() -> [binary()].
append_option_names() -> erlang:nif_error(not_loaded).

-spec withdraw(reference()) -> boolean().
withdraw(_Receipt) -> erlang:nif_error(not_loaded).

-spec flush(reference()) -> started().
flush(_Producer) -> erlang:nif_error(not_loaded).

-spec flush_key(reference(), binary()) -> started().
flush_key(_Producer, _Key) -> erlang:nif_error(not_loaded).

-spec flush_shard(reference(), non_neg_integer()) -> started().
flush_shard(_Producer, _ShardId) -> erlang:nif_error(not_loaded).

-spec stop_if_named(reference(), binary()) -> ok.
stop_if_named(_Producer, _Reason) -> erlang:nif_error(not_loaded).

-spec check_running(reference()) -> ok | failed().
check_running(_Producer) -> erlang:nif_error(not_loaded).

-spec unconfirmed(reference()) -> [non_neg_integer()].
unconfirmed(_Producer) -> erlang:nif_error(not_loaded).

-spec producer_stream(reference()) -> binary().
producer_stream(_Producer) -> erlang:nif_error(not_loaded).

-spec last_sequence(reference()) -> non_neg_integer() | undefined.
last_sequence(_Producer) -> erlang:nif_error(not_loaded).

-spec pending(reference()) -> #{records := non_neg_integer(), bytes := non_neg_integer()}.
pending(_Producer) -> erlang:nif_error(not_loaded).

-spec close_producer(reference(), non_neg_integer()) -> started().
close_producer(_Producer, _TimeoutMs) -> erlang:nif_error(not_loaded).

-spec subscribe(reference(), binary(), map(), pid() | undefined, binary(), boolean()) -> started().
subscribe(_Client, _Subscription, _Options, _Events, _Codec, _IsQueued) -> erlang:nif_error(not_loaded).

-spec run(reference(), binary(), map(), map(), binary(), boolean(), {pid(), non_neg_integer(), boolean()} | nil) -> started().
run(_Client, _Subscription, _Options, _Handling, _Codec, _PerRecord, _Watchdog) -> erlang:nif_error(not_loaded).

-spec check_handling(map()) -> ok | failed().
check_handling(_Handling) -> erlang:nif_error(not_loaded).

-spec handled(reference()) -> ok.
handled(_Task) -> erlang:nif_error(not_loaded).

-spec failed(reference(), cause(), binary(), hstreamdb_consumer:action(), boolean()) -> ok.
failed(_Task, _Cause, _Text, _Action, _IsLogged) -> erlang:nif_error(not_loaded).

-spec next_step(reference(), cause(), hstreamdb_consumer:action()) -> binary() | nil.
next_step(_Task, _Cause, _Action) -> erlang:nif_error(not_loaded).

-spec awaits_action(reference()) -> boolean().
awaits_action(_Task) -> erlang:nif_error(not_loaded).

-spec timed_out(reference(), hstreamdb_consumer:action()) -> ok.
timed_out(_Task, _Action) -> erlang:nif_error(not_loaded).

-spec killed(reference()) -> ok.
killed(_Call) -> erlang:nif_error(not_loaded).

-spec is_cancelled(reference()) -> boolean().
is_cancelled(_Task) -> erlang:nif_error(not_loaded).

-spec progress(reference()) -> queued | running | overdue | ended.
progress(_Task) -> erlang:nif_error(not_loaded).

-spec mark_endable(reference()) -> ok.
mark_endable(_Task) -> erlang:nif_error(not_loaded).

-spec begin_call(reference()) -> boolean().
begin_call(_Task) -> erlang:nif_error(not_loaded).

-spec begin_record(reference(), tuple()) -> ok | failed().
begin_record(_Consumer, _Id) -> erlang:nif_error(not_loaded).

-spec warn_of_batch_wait(reference(), pos_integer()) -> ok | failed().
warn_of_batch_wait(_Consumer, _WaitMs) -> erlang:nif_error(not_loaded).

-spec return_unseen(reference(), reference() | [tuple()]) -> ok | failed().
return_unseen(_Consumer, _Records) -> erlang:nif_error(not_loaded).

-spec grant(reference(), integer()) -> ok | failed().
grant(_Consumer, _Batches) -> erlang:nif_error(not_loaded).

-spec set_granted(reference(), integer()) -> ok | failed().
set_granted(_Consumer, _Batches) -> erlang:nif_error(not_loaded).

-spec grant_records(reference(), non_neg_integer()) -> ok | failed().
grant_records(_Consumer, _Records) -> erlang:nif_error(not_loaded).

-spec set_paused(reference(), boolean()) -> ok | failed().
set_paused(_Consumer, _IsPaused) -> erlang:nif_error(not_loaded).

-spec is_paused(reference()) -> boolean().
is_paused(_Consumer) -> erlang:nif_error(not_loaded).

-spec is_job_queue(reference()) -> boolean().
is_job_queue(_Consumer) -> erlang:nif_error(not_loaded).
-spec needs_key_lanes(reference()) -> boolean().
needs_key_lanes(_Consumer) -> erlang:nif_error(not_loaded).

-spec nack_delay_ms(reference(), non_neg_integer()) -> pos_integer() | nil.
nack_delay_ms(_Consumer, _DeliveryCount) -> erlang:nif_error(not_loaded).

-spec ack(reference(), [#record_id{}]) -> ok | failed().
ack(_Consumer, _Ids) -> erlang:nif_error(not_loaded).

-spec ack_many(reference(), [#record_id{}]) -> ok | failed().
ack_many(_Consumer, _Ids) -> erlang:nif_error(not_loaded).

-spec ack_batch(reference(), reference()) -> ok | busy | failed().
ack_batch(_Consumer, _Batch) -> erlang:nif_error(not_loaded).

-spec ack_large_batch(reference(), reference()) -> ok | failed().
ack_large_batch(_Consumer, _Batch) -> erlang:nif_error(not_loaded).

-spec nack(reference(), [#record_id{}] | reference(), non_neg_integer() | nil, binary()) -> ok | failed().
nack(_Consumer, _Records, _DelayMs, _Reason) -> erlang:nif_error(not_loaded).

-spec reject(reference(), [#record_id{}] | reference(), binary()) -> ok | failed().
reject(_Consumer, _Records, _Reason) -> erlang:nif_error(not_loaded).

-spec postpone(reference(), [#record_id{}] | reference(), non_neg_integer()) -> ok | failed().
postpone(_Consumer, _Records, _DelayMs) -> erlang:nif_error(not_loaded).

-spec extend(reference(), [#record_id{}] | reference()) -> ok | failed().
extend(_Consumer, _Records) -> erlang:nif_error(not_loaded).

-spec expect_exit(reference(), non_neg_integer()) -> ok | failed().
expect_exit(_Consumer, _TimeoutMs) -> erlang:nif_error(not_loaded).

-spec drain(reference(), non_neg_integer()) -> ok | failed().
drain(_Consumer, _TimeoutMs) -> erlang:nif_error(not_loaded).

-spec flush_acks(reference()) -> started().
flush_acks(_Consumer) -> erlang:nif_error(not_loaded).

-spec stop_delivery(reference()) -> ok | failed().
stop_delivery(_Consumer) -> erlang:nif_error(not_loaded).

-spec consumer_info(reference()) -> {ok, map()} | failed().
consumer_info(_Consumer) -> erlang:nif_error(not_loaded).

-spec consumer_stream(reference()) -> binary() | nil.
consumer_stream(_Consumer) -> erlang:nif_error(not_loaded).

-spec unsubscribe(reference(), non_neg_integer()) -> started().
unsubscribe(_Consumer, _TimeoutMs) -> erlang:nif_error(not_loaded).

-spec shard_reader(reference(), binary(), non_neg_integer(), map()) -> started().
shard_reader(_Client, _Stream, _ShardId, _Options) -> erlang:nif_error(not_loaded).

-spec stream_reader(reference(), binary(), map()) -> started().
stream_reader(_Client, _Stream, _Options) -> erlang:nif_error(not_loaded).

-spec single_shard_reader(reference(), binary(), map()) -> started().
single_shard_reader(_Client, _Stream, _Options) -> erlang:nif_error(not_loaded).

-spec key_reader(reference(), binary(), binary(), map()) -> started().
key_reader(_Client, _Stream, _Key, _Options) -> erlang:nif_error(not_loaded).

-spec polled_reader(reference(), binary(), non_neg_integer(), map()) -> started().
polled_reader(_Client, _Stream, _ShardId, _Options) -> erlang:nif_error(not_loaded).

-spec read(reference(), non_neg_integer()) -> started().
read(_Reader, _TimeoutMs) -> erlang:nif_error(not_loaded).

-spec read_polled(reference(), pos_integer()) -> started().
read_polled(_Reader, _MaxBatches) -> erlang:nif_error(not_loaded).

-spec read_shard_reader(reference(), binary(), pos_integer(), non_neg_integer()) -> started().
read_shard_reader(_Client, _ReaderId, _MaxBatches, _WaitMs) -> erlang:nif_error(not_loaded).

-spec reader_info(reference()) -> map().
reader_info(_Reader) -> erlang:nif_error(not_loaded).

-spec polled_reader_info(reference()) -> map().
polled_reader_info(_Reader) -> erlang:nif_error(not_loaded).

-spec close_reader(reference()) -> started().
close_reader(_Reader) -> erlang:nif_error(not_loaded).

-spec close_polled(reference()) -> started().
close_polled(_Reader) -> erlang:nif_error(not_loaded).

-spec query(reference(), binary(), hstreamdb:parameters(), query | select | execute, non_neg_integer() | nil) -> started().
query(_Client, _Sql, _Parameters, _Call, _TimeoutMs) -> erlang:nif_error(not_loaded).

-spec own_query(reference(), pid()) -> ok.
own_query(_Rows, _Owner) -> erlang:nif_error(not_loaded).

-spec query_info(reference()) ->
    {[binary()], [hstreamdb:query_warning()], nil | {non_neg_integer(), non_neg_integer(), non_neg_integer()}}.
query_info(_Rows) -> erlang:nif_error(not_loaded).

-spec row_count(reference()) -> non_neg_integer() | nil.
row_count(_Rows) -> erlang:nif_error(not_loaded).

-spec take_warnings(reference()) -> [hstreamdb:query_warning()].
take_warnings(_Rows) -> erlang:nif_error(not_loaded).

-spec check_finite(reference()) -> ok | failed().
check_finite(_Rows) -> erlang:nif_error(not_loaded).

-spec payload_row(binary(), boolean()) -> started().
payload_row(_Payload, _IsHRecord) -> erlang:nif_error(not_loaded).

-spec read_rows(reference(), non_neg_integer()) -> started().
read_rows(_Rows, _TimeoutMs) -> erlang:nif_error(not_loaded).

-spec close_query(reference()) -> started().
close_query(_Rows) -> erlang:nif_error(not_loaded).

-spec hrecord_encode(map()) -> {ok, binary()} | failed().
hrecord_encode(_Fields) -> erlang:nif_error(not_loaded).

-spec hrecord_decode(binary(), hstreamdb_hrecord:form()) -> started().
hrecord_decode(_Payload, _Form) -> erlang:nif_error(not_loaded).

-spec hrecord_encode_small(map()) -> {ok, binary()} | busy.
hrecord_encode_small(_Fields) -> erlang:nif_error(not_loaded).

-spec hrecord_decode_small(binary(), hstreamdb_hrecord:form()) -> {ok, map() | {precise, map()}} | busy | failed().
hrecord_decode_small(_Payload, _Form) -> erlang:nif_error(not_loaded).

-spec typed_encode(term()) -> {ok, binary()} | failed().
typed_encode(_Fields) -> erlang:nif_error(not_loaded).

-spec typed_encode_small(term()) -> {ok, binary()} | busy | failed().
typed_encode_small(_Fields) -> erlang:nif_error(not_loaded).

-spec parse_native(date | time | timestamp | interval | decimal, binary()) -> {ok, hstreamdb:native_value()} | error.
parse_native(_Tag, _Text) -> erlang:nif_error(not_loaded).

-spec stop_waiting(reference()) -> boolean().
stop_waiting(_Reference) -> erlang:nif_error(not_loaded).

-spec reply_seen(reference()) -> boolean().
reply_seen(_Reference) -> erlang:nif_error(not_loaded).

-spec wait_again(reference(), reference()) -> ok | sending | delivered | failed().
wait_again(_Reference, _Mark) -> erlang:nif_error(not_loaded).

-spec notification_handled(reference()) -> boolean().
notification_handled(_Listener) -> erlang:nif_error(not_loaded).

-spec answer(reference(), [binary()], non_neg_integer(), binary()) -> ok.
answer(_Question, _Texts, _ValidMs, _Problem) -> erlang:nif_error(not_loaded).

-spec next_log() -> started().
next_log() -> erlang:nif_error(not_loaded).

-spec version() -> binary().
version() -> erlang:nif_error(not_loaded).

