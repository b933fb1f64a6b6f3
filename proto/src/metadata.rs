//! The gRPC metadata keys of our extensions to the upstream protocol.
//!
//! Clients and servers ignore unknown metadata, so versions with and without an extension interoperate.
//! `docs/protocol/README.md` describes the exchanges.

/// Response metadata: the comma-separated names of the extensions that the server supports.
///
/// Sent with every response to `DescribeCluster`, `Echo`, `Append` and `CreateSubscription`, and in the headers of
/// `StreamingFetch`.
pub const CAPABILITIES: &str = "x-hstream-capabilities";

/// Identity of a cluster: 32 lower-case hexadecimal digits.
///
/// In the response metadata of `DescribeCluster`, it identifies the responding node's cluster. In the request
/// metadata of any call, it identifies the intended cluster; a node of another cluster rejects the call with
/// [`OTHER_CLUSTER`].
pub const CLUSTER_ID: &str = "x-hstream-cluster-id";

/// Request metadata of `SendAdminCommand` and the statistics calls: the decimal id of the node that is to answer.
/// Another node forwards the call to it.
pub const NODE_ID: &str = "x-hstream-node-id";

/// Metadata of a `WrongServer` error, with the value `1`: the call was not forwarded because the owner does not
/// respond. It can be repeated until the owner has recovered or another node has taken over.
pub const OWNER_UNREACHABLE: &str = "x-hstream-owner-unreachable";

/// The `message` field of the error body (UNAVAILABLE, code 0) from a node that is not in the requested cluster. The
/// call had no effect.
pub const OTHER_CLUSTER: &str = "OtherCluster";

/// Capability: the server deduplicates and orders appends by producer id, epoch and per-shard sequence.
pub const CAPABILITY_PRODUCER_SEQUENCE: &str = "producer-sequence";

/// Capability: on request, the server tells a consumer which acknowledgements are durable.
pub const CAPABILITY_ACK_CONFIRMATION: &str = "ack-confirmation";

/// Capability: the server accepts a redelivery policy for a subscription.
pub const CAPABILITY_SUBSCRIPTION_POLICY: &str = "subscription-policy";

/// Capability: the server sends a consumer only as many batches as it has credit for.
pub const CAPABILITY_BATCH_CREDIT: &str = "batch-credit";

/// Capability: the server counts an attempt, and starts its ack timeout, when a consumer reports that the application
/// has the record.
pub const CAPABILITY_DELIVERY_REPORTS: &str = "delivery-reports";

/// Capability: the server accepts a back-off and a strict order for a subscription, and version 2 of
/// [`directives`](crate::directives).
pub const CAPABILITY_WORK_QUEUES: &str = "work-queues";

/// Capability: the server supports `OpenProducer`.
pub const CAPABILITY_NAMED_PRODUCERS: &str = "named-producers";

/// Capability: the server supports `AppendBatches`.
pub const CAPABILITY_APPEND_BATCHES: &str = "append-batches";

/// Capability: the server supports `AppendAnnotated`, and the setting `idempotency_window_secs` of a stream.
pub const CAPABILITY_ANNOTATED_APPENDS: &str = "annotated-appends";

/// Capability: the server supports `ReadShards`.
pub const CAPABILITY_READ_SHARDS: &str = "read-shards";

/// Capability: the server supports `PushQuery`.
pub const CAPABILITY_PUSH_QUERY: &str = "push-query";

/// Capability: the server supports `Select`.
pub const CAPABILITY_SELECT: &str = "select";

/// Capability: the server supports `Execute`.
pub const CAPABILITY_EXECUTE: &str = "execute";

/// Capability: the server is of release 1.0 or later, and has all other capabilities.
pub const CAPABILITY_EDITION_2028: &str = "edition-2028";

/// Request metadata of the calls that run SQL or create a connector: [`YEAR`](crate::edition::YEAR). A node of
/// 1.0 applies its safe defaults only to a request that has it.
pub const EDITION: &str = "x-hstream-edition";

/// `StreamingFetch` request metadata: decimal `u32`. The number of batches that the server may send before the
/// consumer grants more credit.
pub const BATCH_CREDIT: &str = "x-hstream-batch-credit";

/// `StreamingFetch` request metadata: the highest version of [`directives`](crate::directives) that the consumer
/// supports, starting at `1`. If the server accepts reports, the response metadata has the negotiated version.
/// Requires [`ID_RUNS`].
pub const DELIVERY_REPORTS: &str = "x-hstream-delivery-reports";

/// `StreamingFetch` response metadata, from version 2 of [`DELIVERY_REPORTS`]: `1` if the subscription has a
/// dead-letter stream, otherwise `0`.
pub const HAS_DEAD_LETTER_STREAM: &str = "x-hstream-has-dead-letter-stream";

/// Capability: consumers can hold their records under a lease. See [`leases`](crate::leases).
pub const CAPABILITY_SESSION_LEASES: &str = "session-leases";

/// `StreamingFetch` request metadata: the duration of the consumer's lease in milliseconds. If the server grants a
/// lease, the response metadata has its duration. Requires version 2 of [`DELIVERY_REPORTS`] and a
/// [`CONSUMER_INSTANCE`].
pub const LEASE_MS: &str = "x-hstream-lease-ms";

/// `StreamingFetch` response metadata with a lease: `true` if the subscription's owner supports the directives
/// `RedeliverOnLeaseEnd` and `Listen` of [`leases`](crate::leases).
#[doc(hidden)]
pub const SESSION_OPTIONS: &str = "x-hstream-session-options";

/// `StreamingFetch` response metadata with a lease: `true` if the server has everything that the consumer's earlier
/// calls had reported, otherwise `false`.
pub const SESSION_CONTINUED: &str = "x-hstream-session-continued";

/// `StreamingFetch` response metadata with a lease: `true` if the previous owner has crashed, and this one has waited
/// for the consumer.
pub const SESSION_AWAITED: &str = "x-hstream-session-awaited";

/// `StreamingFetch` request metadata: `true` if the consumer keeps the order of the keys among the records that it has.
/// `false` asks for upstream's behaviour, in which no record waits for another. The response metadata is `true` if the
/// server relies on the consumer.
pub const KEEPS_KEY_ORDER: &str = "x-hstream-keeps-key-order";

/// `CreateSubscription` request metadata: `key` or `none`. `StreamingFetch` returns the subscription's order.
pub const ORDER: &str = "x-hstream-order";

/// `CreateSubscription` request metadata: `true` or `false`. Whether all consumers share every shard. `StreamingFetch`
/// returns it if it is `true`.
pub const SHARED: &str = "x-hstream-shared";

/// `StreamingFetch` request metadata: decimal `u32`. The total number of records that the consumer accepts in this
/// call. With 0, the call acknowledges the ids in its first message and ends.
pub const RECORD_LIMIT: &str = "x-hstream-record-limit";

/// `StreamingFetch` request metadata: `1` to request ack confirmations. These are messages without a record, whose
/// ids are durable checkpoints.
pub const ACK_CONFIRMATION: &str = "x-hstream-ack-confirmation";

/// Request metadata of `Append`, `StreamingFetch` and the streaming reads except `ReadStreamByKey`: `1` if the
/// client understands run-length encoded ids. In the response metadata of `StreamingFetch`, it allows the consumer
/// to encode its acknowledgements that way.
pub const ID_RUNS: &str = "x-hstream-id-runs";

/// `StreamingFetch` request metadata: a unique id of the consumer instance, at most 64 bytes. A call with the name
/// of an attached consumer replaces that consumer if the ids match. Otherwise the server reports that the name is in
/// use.
pub const CONSUMER_INSTANCE: &str = "x-hstream-consumer-instance";

/// `StreamingFetch` response metadata: a decimal `u64` that changes when the subscription is recreated or moved to
/// another position. Acknowledgements from another incarnation are invalid.
pub const SUBSCRIPTION_INCARNATION: &str = "x-hstream-subscription-incarnation";

/// `StreamingFetch` response metadata: `true` if the subscription is a job queue. Its started records go to other
/// consumers when the lease expires, and clients choose their defaults for jobs.
#[doc(hidden)]
pub const JOB_QUEUE: &str = "x-hstream-job-queue";

/// `StreamingFetch` response metadata: the `host:port` of the subscription's owner, with IPv6 addresses in brackets.
/// Sent if another node relays the call and the client can reach the owner directly.
pub const SUBSCRIPTION_OWNER: &str = "x-hstream-subscription-owner";

/// Response metadata of a statement that was forwarded to the owner of its target: the owner's address, as in
/// [`SUBSCRIPTION_OWNER`]. Clients send further changes of that table there.
pub const STATEMENT_OWNER: &str = "x-hstream-statement-owner";

/// Request metadata of streaming reads: `1` to request gap reports. A server that supports them returns the same key
/// and value in its response metadata.
pub const READ_GAPS: &str = "x-hstream-read-gaps";

/// `TrimShards` request metadata: milliseconds since the Unix epoch, as a decimal `i64`. The server deletes the
/// records before that time. Ids with batch 0 in the request select the shards; without ids, the call applies to all
/// shards.
pub const TRIM_BEFORE: &str = "x-hstream-trim-before";

/// Capability: the server accepts [`HOLD_RECORDS`], and `hold_records` in `AlterSubscription`.
pub const CAPABILITY_HOLDS: &str = "holds";

/// `CreateSubscription` request metadata: `true` or `false`. Whether the stream keeps its records until the
/// subscription has acknowledged them.
pub const HOLD_RECORDS: &str = "x-hstream-hold-records";

/// Request metadata of `TrimStream`, `TrimShard` and `TrimShards`: `true` to delete held records too.
pub const TRIM_FORCE: &str = "x-hstream-trim-force";

/// `CreateShardReader` request metadata: `1` to start at the exact record of a record offset instead of at its
/// batch.
pub const EXACT_START: &str = "x-hstream-exact-start";

/// Batch index in the start offset of a read: the client has read this batch. The server fails the read with
/// FAILED_PRECONDITION if it could assign this batch id again.
///
/// No batch has that many records. The value is not `u32::MAX`, which programs use for the end of a batch.
pub const START_WAS_READ: u32 = 0xF000_0001;

/// The beginning of the message with which a server refuses such a read.
pub const STORE_WAS_REPLACED: &str = "the store was restored or replaced";

/// Like [`START_WAS_READ`], for the batch id before that of the offset.
pub const START_FOLLOWS_TAIL: u32 = 0xF000_0002;

/// `GetSubscription` request metadata: `1` to get the checkpoints even if the node has not served the subscription yet.
pub const STORED_CHECKPOINTS: &str = "x-hstream-stored-checkpoints";

/// `CreateStream` request metadata: `1` if the user set `replicationFactor` explicitly. Released clients send a
/// factor of 1 by default.
pub const REPLICATION_CHOSEN: &str = "x-hstream-replication-chosen";

/// Batch index of the first id in a gap report: the records were acknowledged but can no longer be read.
pub const GAP_LOST: u32 = 0;

/// Batch index of the first id in a gap report: the records were trimmed or have expired.
pub const GAP_TRIMMED: u32 = 1;

/// `CreateSubscription` request metadata: `true` to redeliver a consumer's unacknowledged records as soon as it
/// disconnects, otherwise `false`.
pub const REDELIVER_ON_DISCONNECT: &str = "x-hstream-redeliver-on-disconnect";

/// `CreateSubscription` request metadata: decimal `u32`. The number of deliveries after which a record moves to the
/// dead-letter stream.
pub const MAX_DELIVERIES: &str = "x-hstream-max-deliveries";

/// `CreateSubscription` request metadata: UTF-8 name of the dead-letter stream.
pub const DEAD_LETTER_STREAM: &str = "x-hstream-dead-letter-stream-bin";

/// `CreateSubscription` request metadata: decimal milliseconds. The wait after a record's first failed attempt. It
/// doubles with each further one.
pub const BACKOFF_BASE_MS: &str = "x-hstream-backoff-base-ms";

/// `CreateSubscription` request metadata: decimal milliseconds. The longest wait between two attempts.
pub const BACKOFF_MAX_MS: &str = "x-hstream-backoff-max-ms";

/// `CreateSubscription` request metadata: `true` for an [`ORDER`] by key that applies to all consumers, otherwise
/// `false`. `StreamingFetch` returns `true` if the consumer gets one record of a key at a time.
pub const STRICT_ORDER: &str = "x-hstream-strict-order";

/// `Append` request metadata: producer id, 32 lower-case hexadecimal digits, never all zero.
pub const PRODUCER_ID: &str = "x-hstream-producer-id";

/// `Append` request metadata: producer epoch, decimal `u32`. A higher epoch fences all lower ones of that id
/// on that shard and restarts its sequence at 0.
pub const PRODUCER_EPOCH: &str = "x-hstream-producer-epoch";

/// `Append` request metadata: the batch's sequence number within this producer epoch and shard. A decimal `u64` that
/// starts at 0 and increases by one.
pub const PRODUCER_SEQUENCE: &str = "x-hstream-producer-sequence";

/// `Append` response metadata: `1` if an earlier call already stored the batch. The response has the original ids.
pub const PRODUCER_REPEAT: &str = "x-hstream-producer-repeat";

/// The deduplication window: the server remembers the ids of this many sequence numbers before a producer's newest
/// one. A client keeps at most this many batches per shard in flight.
pub const PRODUCER_WINDOW: u64 = 64;

/// The value of the HTTP/2 setting `MAX_FRAME_SIZE` with which a client asks for a large flow-control window for its
/// requests. The value is odd, so that no other client or proxy asks by accident.
#[doc(hidden)]
pub const LARGE_WINDOW_FRAME_BYTES: u32 = 128 * 1024 + 1;

/// The `message` fields of the error bodies for rejected producer sequences. All have code 0.
pub mod producer_error {
    /// ABORTED. The previous batch has not arrived, and nothing was stored. Send the missing batches first.
    pub const SEQUENCE_GAP: &str = "ProducerSequenceGap";
    /// FAILED_PRECONDITION. A producer with a higher epoch has written. Nothing was stored, and a retry cannot
    /// succeed.
    pub const FENCED: &str = "ProducerFenced";
    /// FAILED_PRECONDITION. The batch was already stored, but the server no longer remembers its ids.
    pub const SEQUENCE_TOO_OLD: &str = "ProducerSequenceTooOld";
    /// FAILED_PRECONDITION. The server no longer remembers this producer and cannot detect duplicates. This call
    /// stored nothing.
    pub const EXPIRED: &str = "ProducerExpired";
    /// RESOURCE_EXHAUSTED. The producer table is full of active producers. Nothing was stored.
    pub const TABLE_FULL: &str = "ProducerTableFull";
    /// RESOURCE_EXHAUSTED. The node has no memory for more idempotency keys of this stream. Nothing was stored.
    pub const KEYS_FULL: &str = "IdempotencyKeysFull";
}
