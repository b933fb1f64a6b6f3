//! The table of all options, with their names, kinds, units, defaults and documentation.
//!
//! Option parsing, the type stubs of the bindings and the reference pages all derive from it.

use crate::error::{Error, ErrorKind, Result};
use crate::named_enum::named_enum;
use crate::spelling::typed;
use bytes::Bytes;
use std::{fmt, str::FromStr, time::Duration};

named_enum! {
    /// The handle or call that an option belongs to.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub enum OptionScope {
        /// `Client`.
        Client = "client",
        /// Creating a stream.
        Stream = "stream",
        /// Creating a subscription.
        Subscription = "subscription",
        /// `Producer`.
        Producer = "producer",
        /// `Consumer`.
        Consumer = "consumer",
        /// Running handlers on a consumer.
        Handler = "handler",
        /// Readers.
        Reader = "reader",
    }
}

/// The kind of value that an option accepts.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum OptionKind {
    /// True or false.
    Bool,
    /// An integer in an inclusive range.
    Integer {
        /// Smallest value.
        min: i64,
        /// Largest value.
        max: i64,
    },
    /// A number.
    Number,
    /// Text.
    Text,
    /// Bytes or text.
    Bytes,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// A map of strings to strings.
    TextMap,
}

/// The description of one option.
#[derive(Debug, Clone, Copy)]
pub struct OptionSpec {
    /// The handle or call that the option belongs to.
    pub scope: OptionScope,
    /// Name in snake case, including the unit if there is one.
    pub name: &'static str,
    /// The kind of value that the option accepts.
    pub kind: OptionKind,
    /// The unit in words, or empty if there is none.
    pub unit: &'static str,
    /// The default as text, or empty if there is none.
    pub default: &'static str,
    /// Documentation, shared by all languages.
    pub doc: &'static str,
}

impl OptionSpec {
    /// Whether messages and reference pages name the option. One that has no effect is only accepted.
    pub fn is_listed(&self) -> bool {
        self.name != "edition"
    }
}

/// The value of an option that is set by name, for example from a binding or a configuration file.
#[derive(Clone, PartialEq)]
pub enum OptionValue {
    /// True or false.
    Bool(bool),
    /// An integer.
    Integer(i64),
    /// A number.
    Number(f64),
    /// Text.
    Text(String),
    /// Bytes.
    Bytes(Bytes),
    /// A map of strings to strings.
    TextMap(Vec<(String, String)>),
    /// A list of strings.
    TextList(Vec<String>),
}

impl OptionValue {
    fn kind_name(&self) -> &'static str {
        match self {
            OptionValue::Bool(_) => "a bool",
            OptionValue::Integer(_) => "an integer",
            OptionValue::Number(_) => "a number",
            OptionValue::Text(_) => "text",
            OptionValue::Bytes(_) => "bytes",
            OptionValue::TextMap(_) => "a map",
            OptionValue::TextList(_) => "a list",
        }
    }
}

/// Shows the kind only: values may be secrets.
impl fmt::Debug for OptionValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OptionValue({})", self.kind_name())
    }
}

macro_rules! value_from {
    ($($from:ty => |$value:ident| $into:expr;)*) => {
        $(impl From<$from> for OptionValue {
            fn from($value: $from) -> Self { $into }
        })*
    };
}

value_from! {
    bool => |value| OptionValue::Bool(value);
    i64 => |value| OptionValue::Integer(value);
    i32 => |value| OptionValue::Integer(i64::from(value));
    u32 => |value| OptionValue::Integer(i64::from(value));
    // Saturates. Every integer option has a maximum below `i64::MAX`, so a saturated value is rejected.
    u64 => |value| OptionValue::Integer(i64::try_from(value).unwrap_or(i64::MAX));
    usize => |value| OptionValue::Integer(i64::try_from(value).unwrap_or(i64::MAX));
    f64 => |value| OptionValue::Number(value);
    &str => |value| OptionValue::Text(value.to_owned());
    String => |value| OptionValue::Text(value);
    Bytes => |value| OptionValue::Bytes(value);
    Vec<u8> => |value| OptionValue::Bytes(Bytes::from(value));
    Vec<(String, String)> => |value| OptionValue::TextMap(value);
    Vec<String> => |value| OptionValue::TextList(value);
}

/// Returns all options of all scopes.
pub fn option_table() -> &'static [OptionSpec] {
    TABLE
}

const fn integer(min: i64, max: i64) -> OptionKind {
    OptionKind::Integer { min, max }
}

/// Maximum of a duration option: ten years, in milliseconds. Adding it to an `Instant` cannot overflow.
const MAX_MS: i64 = 10 * 365 * 86_400_000;
/// The same limit for durations that are not set through an option.
pub(crate) const MAX_DURATION: Duration = Duration::from_millis(MAX_MS.unsigned_abs());
/// Maximum of an option that counts bytes or records.
const MAX_COUNT: i64 = 1 << 40;
const MAX_U32: i64 = u32::MAX as i64;
const MAX_I32: i64 = i32::MAX as i64;

const fn spec(
    scope: OptionScope,
    name: &'static str,
    kind: OptionKind,
    unit: &'static str,
    default: &'static str,
    doc: &'static str,
) -> OptionSpec {
    OptionSpec { scope, name, kind, unit, default, doc }
}

use OptionKind::{Bool, Bytes as BytesKind, Choice, Text, TextMap};
use OptionScope::{Client, Consumer, Handler, Producer, Reader, Stream, Subscription};

#[rustfmt::skip]
static TABLE: &[OptionSpec] = &[
    spec(Client, "url", Text, "", "", "URL of the cluster: hstream://host:6570,host2, or hstreams:// for TLS. http:// and https:// are also accepted. One reachable node is enough, and the client remembers all addresses."),
    spec(Client, "edition", integer(0, 9999), "", "", "Accepts 2028, and has no effect."),
    spec(Client, "lazy_connect", Bool, "", "false", "Return the client without contacting a server. Its first call connects, and waits for a server until the total timeout."),
    spec(Client, "tls_ca_pem", BytesKind, "", "", "CA certificates (PEM) that the client trusts. Default: the system's root certificates."),
    spec(Client, "tls_cert_pem", BytesKind, "", "", "Client certificate chain (PEM) for mutual TLS. Requires tls_key_pem."),
    spec(Client, "tls_key_pem", BytesKind, "", "", "Client private key (PEM) for mutual TLS. Requires tls_cert_pem."),
    spec(Client, "tls_ca_path", Text, "", "", "File with the CA certificates, as an alternative to tls_ca_pem. Each new connection uses the file's current contents, so certificates can be renewed while the client runs. If both the file and the PEM option are set, the one set last wins. The same applies to the certificate and key files."),
    spec(Client, "tls_cert_path", Text, "", "", "File with the client certificate chain, as an alternative to tls_cert_pem."),
    spec(Client, "tls_key_path", Text, "", "", "File with the client private key, as an alternative to tls_key_pem."),
    spec(Client, "tls_use_system_roots", Bool, "", "false", "Trust the system's root certificates in addition to tls_ca_pem."),
    spec(Client, "tls_domain_name", Text, "", "", "Host name that server certificates must contain, instead of the host in the address."),
    spec(Client, "auth_token", Text, "", "", "Access token. The client sends `authorization: Basic <token>`, as upstream clients do. A value that begins with `Basic ` or `Bearer ` is sent unchanged."),
    spec(Client, "username", Text, "", "", "User name for basic authentication. Requires password."),
    spec(Client, "password", Text, "", "", "Password for basic authentication. Requires username."),
    spec(Client, "metadata", TextMap, "", "", "gRPC metadata (headers) sent with every call. Names are in lower case."),
    spec(Client, "host_mapping", TextMap, "", "", "Maps the addresses that the cluster advertises to the addresses to connect to, for NAT and containers. Keys and values are host:port, or just a host."),
    spec(Client, "request_timeout_ms", integer(1, MAX_MS), "milliseconds", "5000", "Timeout of one attempt of a call. A SQL statement that only reads gets at least 25 s, because the server may wait for a view."),
    spec(Client, "statement_timeout_ms", integer(0, MAX_MS), "milliseconds", "0", "How long a SQL statement other than a read or a plain INSERT can take while its node responds. 0: the request and total timeouts apply."),
    spec(Client, "total_timeout_ms", integer(1, MAX_MS), "milliseconds", "30000", "Timeout of a whole call, including retries and back-off. Unless it is set, calls that wait for a connector program time out after an hour."),
    spec(Client, "connect_timeout_ms", integer(1, MAX_MS), "milliseconds", "5000", "Timeout for opening a connection, and for finding the first node that responds."),
    spec(Client, "max_outage_ms", integer(0, MAX_MS), "milliseconds", "60000", "If a reader or a push query reaches no server for this long, it fails. 0: no limit. Consumers always keep reconnecting."),
    spec(Client, "silence_timeout_ms", integer(0, MAX_MS), "milliseconds", "500", "If a node with an outstanding request sends no data for this long, retryable calls move to another node, if there is one. The client sends the node a liveness probe first. 0: only the request and total timeouts apply."),
    spec(Client, "node_check_interval_ms", integer(0, MAX_MS), "milliseconds", "2000", "If a node with consumers or readers sends no data for this long, the client sends it a liveness probe. There is one probe per node, regardless of the number of consumers. 0: only probe_interval_ms applies."),
    spec(Client, "retry_max_attempts", integer(1, 1000), "", "", "Attempts per call, including the first. 1: no retries. Default: 5, and further ones until total_timeout_ms while no server is available."),
    spec(Client, "retry_base_ms", integer(0, MAX_MS), "milliseconds", "100", "Initial back-off before a retry. It doubles with each further retry. The actual delay is random, between half and all of the back-off."),
    spec(Client, "retry_max_ms", integer(0, MAX_MS), "milliseconds", "5000", "Maximum back-off between attempts."),
    spec(Client, "discovery_interval_ms", integer(10, MAX_MS), "milliseconds", "30000", "Interval between background refreshes of the node list."),
    spec(Client, "max_receive_bytes", integer(64 * 1024, 2_147_483_647), "bytes", "33554432", "Maximum size of a message that the client accepts from a server."),
    spec(Client, "channels_per_node", integer(1, 64), "connections", "1", "Connections per node. Calls and appends use them round-robin. Each consumer and reader has its own connection."),
    spec(Client, "http2_keepalive_ms", integer(0, MAX_MS), "milliseconds", "0", "Interval between HTTP/2 pings, which are sent even when no call is open. 0: no pings; TCP detects dead peers. Upstream servers close connections that ping more often than every 300000 ms during a call, or every 7200000 ms without one."),

    spec(Stream, "replication_factor", integer(1, MAX_U32), "", "", "Number of replicas of each record. Default: the server decides; upstream servers keep one."),
    spec(Stream, "backlog_duration_secs", integer(0, MAX_U32), "seconds", "0", "Retention time: how long the server keeps records. 0: no limit."),
    spec(Stream, "shard_count", integer(1, MAX_U32), "", "1", "Number of shards. Each shard stores the records of one range of key hashes."),
    spec(Stream, "retention_bytes", integer(0, (1 << 53) - 1), "bytes", "0", "Size of the whole stream above which its oldest records are deleted. 0: no limit. Requires server support."),
    spec(Stream, "if_not_exists", Bool, "", "true", "Succeed if the stream exists, and leave it unchanged. If a given shard_count differs, the call fails. If another given option differs, the client logs a warning."),
    spec(Stream, "idempotency_window_secs", integer(1, 604_800), "seconds", "", "Time for which the stream remembers an idempotency key; at most the retention time. Default: 120. Requires server support."),

    spec(Subscription, "ack_timeout_secs", integer(1, MAX_I32), "seconds", "600", "If a delivered record is not acknowledged within this time, the server redelivers it."),
    spec(Subscription, "max_unacked_records", integer(0, MAX_I32), "records", "10000", "Maximum number of delivered, unacknowledged records across all consumers. The server splits larger batches. 0: nothing is delivered."),
    spec(Subscription, "offset", Choice(&["earliest", "latest"]), "", "earliest", "Start position of a new subscription. earliest: the oldest record of the stream; latest: the next record that is appended."),
    spec(Subscription, "redeliver_on_disconnect", Bool, "", "false", "When a consumer leaves or loses its connection, redeliver its unacknowledged records to other consumers immediately instead of after the ack timeout. Requires server support."),
    spec(Subscription, "max_deliveries", integer(0, MAX_U32), "deliveries", "0", "After this many deliveries without an acknowledgement, the server moves a record to dead_letter_stream, which must be set. 0: no limit. Requires server support."),
    spec(Subscription, "dead_letter_stream", Text, "", "", "Stream for records that are rejected or have reached max_deliveries. It must exist."),
    spec(Subscription, "backoff_base_ms", integer(0, 86_400_000), "milliseconds", "0", "Delay before the server redelivers a record after its first failed attempt. The delay doubles with each further failure, up to backoff_max_ms. 0: no back-off. Requires server support."),
    spec(Subscription, "backoff_max_ms", integer(0, 86_400_000), "milliseconds", "0", "Maximum delay before a redelivery. It needs backoff_base_ms, and must not be less. 0: 10 minutes, or backoff_base_ms if that is longer."),
    spec(Subscription, "order", Choice(&["key", "none"]), "", "", "key: a record starts only when the earlier records of its key are settled, or ahead of it in the same batch or loop. none: records wait for no other, and all handlers run at once. The default is key, or none on a shared subscription. Any other value requires server support."),
    spec(Subscription, "strict_order", Bool, "", "false", "Deliver one record of a key at a time, also to upstream's consumers. Records without a key then share one. Requires server support."),
    spec(Subscription, "shared", Bool, "", "false", "Let all consumers share every shard, instead of assigning each shard to one consumer. Records then run in no order, unless the order is key. Requires server support."),
    spec(Subscription, "hold_records", Bool, "", "false", "Keep the stream's records until the subscription has acknowledged them, beyond the retention time and the size limit. A trim of held records needs force. Requires server support, and the right to manage the stream."),
    spec(Subscription, "if_not_exists", Bool, "", "true", "Succeed if the subscription exists, and leave it unchanged. If its stream, or a given order or sharing, differs, the call fails. If another given option differs, the client logs a warning."),

    spec(Producer, "batch_max_records", integer(1, MAX_I32), "records", "5000", "Maximum number of records in a batch. The producer sends a batch when it is full."),
    spec(Producer, "batch_max_bytes", integer(1, MAX_I32), "bytes", "524288", "Maximum encoded size of a batch. The producer sends a batch when it is full. By default, servers reject batches above 1 MiB. Unless the option is set, batches are smaller on a slow link."),
    spec(Producer, "batch_max_age_ms", integer(0, MAX_MS), "milliseconds", "", "Linger time: the producer sends a batch when its first record is this old. 0: as soon as the shard is below its in-flight limit. Default: not set; a record is then sent immediately if its shard has no batch in flight, and is otherwise batched with the records appended until the response arrives."),
    spec(Producer, "compression", Choice(&["none", "gzip", "zstd"]), "", "none", "Compression of batches. All clients can read gzip. The upstream Python client cannot read zstd, and the upstream Java client cannot read a batch that zstd made smaller."),
    spec(Producer, "compression_level", integer(-7, 22), "", "", "Compression level. gzip: 0 to 9 (default 6); zstd: -7 to 22 (default 3)."),
    spec(Producer, "flow_control_bytes", integer(1, MAX_COUNT), "bytes", "104857600", "Maximum total size of the records that the server has not yet acknowledged."),
    spec(Producer, "flow_control_records", integer(1, MAX_COUNT), "records", "1000000", "Maximum number of records that the server has not yet acknowledged."),
    spec(Producer, "when_full", Choice(&["wait", "fail"]), "", "wait", "Behaviour of an append when flow_control_bytes or flow_control_records is reached. wait: wait for capacity; fail: fail with an overloaded error."),
    spec(Producer, "when_full_timeout_ms", integer(0, MAX_MS), "milliseconds", "0", "Maximum time that an append waits for capacity before it fails with an overloaded error. 0: no limit."),
    spec(Producer, "max_inflight_per_shard", integer(1, 64), "batches", "5", "Maximum number of in-flight batches per shard. The client uses 1 if the server cannot keep batches in order. Unless the option is set, a long link gets as many full batches as it needs."),
    spec(Producer, "delivery_timeout_ms", integer(1, MAX_MS), "milliseconds", "120000", "Maximum time from an append to its result, including retries. Unless the option is set, the wait behind earlier batches that pass a slow link does not count."),
    spec(Producer, "name", Text, "", "", "Makes this a named producer, which skips the records that an earlier instance with this name has stored in the stream. Each record then needs an increasing sequence number. 1 to 128 bytes, no control characters."),
    spec(Producer, "on_misfit", Choice(&["warn", "refuse", "ignore"]), "", "refuse", "Action for a structured record with a value that does not fit its declared column. warn: store it, and log the first; refuse: fail its append; ignore: do not check. Fields without a column always pass."),
    spec(Producer, "convert", Bool, "", "false", "Convert the values of structured records to the types of their declared columns."),
    spec(Producer, "allow_duplicates", Bool, "", "false", "Retry a batch that may already be stored, even if the server cannot deduplicate batches. Records can then be stored twice."),
    spec(Producer, "request_timeout_ms", integer(1, MAX_MS), "milliseconds", "", "Timeout of one attempt to send a batch. Default: the client's setting."),
    spec(Producer, "retry_max_attempts", integer(1, 1000), "", "", "Attempts per batch, including the first. 1: no retries. Default: no limit within delivery_timeout_ms, except that the client's setting applies to errors that the server reports."),
    spec(Producer, "retry_base_ms", integer(0, MAX_MS), "milliseconds", "", "Initial back-off before a retry. It doubles with each further retry. Default: the client's setting."),
    spec(Producer, "retry_max_ms", integer(0, MAX_MS), "milliseconds", "", "Maximum back-off between attempts. Default: the client's setting."),

    spec(Consumer, "name", Text, "", "", "Name of the consumer, unique within its subscription: 1 to 255 characters, no control characters. Default: consumer- followed by 16 random hexadecimal digits."),
    spec(Consumer, "name_taken", Choice(&["suffix", "fail"]), "", "suffix", "Behaviour of a new consumer whose name is still in use at the third attempt. suffix: add a random suffix; fail: stop with the error. A reconnecting consumer always adds the suffix, because its own lost session may hold the name."),
    spec(Consumer, "ack_max_records", integer(1, MAX_I32), "records", "100", "The consumer sends its acknowledgements as soon as this many are pending. Unless it is set, busy record handlers may wait 2 ms."),
    spec(Consumer, "ack_max_age_ms", integer(0, MAX_MS), "milliseconds", "0", "Maximum time that an acknowledgement waits to be batched with others. 0: it is sent immediately, unless others were sent within the last few milliseconds."),
    spec(Consumer, "batch_max_records", integer(0, MAX_I32), "records", "0", "Maximum number of records in a batch. With any of the three batch limits, the consumer merges and splits batches, also across shards. 0: batches follow the appends, or have up to 5000 records if another limit is set."),
    spec(Consumer, "batch_max_bytes", integer(0, MAX_I32), "bytes", "0", "Maximum size of the keys and payloads in a batch. A larger record is a batch of its own. 0: prefetch_bytes if another batch limit is set."),
    spec(Consumer, "batch_max_wait_ms", integer(0, MAX_MS), "milliseconds", "0", "How long the first record of a batch that is not full waits for more, at most half of the ack timeout. 0: a batch has the records that have arrived."),
    spec(Consumer, "prefetch_bytes", integer(1, MAX_COUNT), "bytes", "16777216", "Maximum size of the batches that the consumer prefetches. Memory use can exceed this by one batch and the data in transit: up to 2 MiB, or 16 MiB on a long link."),
    spec(Consumer, "prefetch_batches", integer(0, MAX_I32), "batches", "0", "Maximum number of batches that the consumer prefetches. 0: 100, and more if the application takes them faster than a round trip can replace them. Without a lease, a prefetched batch is not given to another consumer, so use a small number for slow jobs."),
    spec(Consumer, "reconnect_max_attempts", integer(0, MAX_I32), "", "0", "After this many consecutive failed sessions, the consumer stops with the last error. 0: no limit."),
    spec(Consumer, "reconnect_timeout_ms", integer(0, MAX_MS), "milliseconds", "0", "After this long without a working session, the consumer stops with the last error. 0: no limit."),
    spec(Consumer, "probe_interval_ms", integer(0, MAX_MS), "milliseconds", "15000", "If the server sends nothing for this long, the consumer checks that its session still exists. 0: never."),
    spec(Consumer, "lease_ms", integer(0, 600_000), "milliseconds", "5000", "Time after which the server gives the records of a silent consumer to others. The consumer signals its handlers by then. At most 600000; the server raises values below 1000. 0: no lease, so these records wait for the ack timeout, and later records of a key can overtake a failed one. Requires server support."),
    spec(Consumer, "nack_backoff_ms", integer(0, 60_000), "milliseconds", "1000", "Delay of a nack that names none, if the subscription has no back-off. It doubles with each delivery of the record, up to a minute. 0: the record returns at once."),
    spec(Consumer, "auto_extend_ms", integer(0, MAX_MS), "milliseconds", "0", "How long the consumer keeps extending the ack deadline of records that the application has pulled and not yet acknowledged. 0: no extension. On a job queue, the default is one hour. Requires server support."),

    spec(Handler, "concurrency", integer(1, 100_000), "handlers", "1", "Maximum number of handlers that run concurrently."),
    spec(Handler, "batch_max_records", integer(0, MAX_I32), "records", "0", "Maximum number of records in a call of a batch handler, however they were appended. 0: the consumer's option of this name applies."),
    spec(Handler, "batch_max_bytes", integer(0, MAX_I32), "bytes", "0", "Maximum size of the keys and payloads in a call of a batch handler. 0: the consumer's option of this name applies."),
    spec(Handler, "batch_max_wait_ms", integer(0, MAX_MS), "milliseconds", "0", "How long the first record of a batch that is not full waits for more. 0: the consumer's option of this name applies."),
    spec(Handler, "retries", integer(0, MAX_I32), "", "0", "Number of retries after the handler fails for a batch or record."),
    spec(Handler, "retry_base_ms", integer(0, MAX_MS), "milliseconds", "100", "Initial back-off before a retry. It doubles with each further retry. The actual delay is random, between half and all of the back-off."),
    spec(Handler, "retry_max_ms", integer(0, MAX_MS), "milliseconds", "5000", "Maximum back-off between retries."),
    spec(Handler, "on_error", Choice(&["skip", "acknowledge", "stop", "nack", "reject"]), "", "nack", "Action after the last retry fails. skip: leave the records unacknowledged, so that the server redelivers them after the ack timeout; acknowledge: acknowledge them; stop: stop the consumer; nack: have them redelivered after the subscription's back-off; reject: move them to the dead-letter stream, with the error as the reason. On a job queue, the default for an invalid record is reject."),
    spec(Handler, "on_unreadable", Choice(&["acknowledge", "skip", "stop", "nack", "reject"]), "", "nack", "Action for a batch that cannot be decoded. The choices are those of on_error. On a job queue, the default is reject."),
    spec(Handler, "max_ack_extension_ms", integer(0, MAX_MS), "milliseconds", "3600000", "How long the consumer keeps extending the ack deadline of a batch or record while its handler runs or waits for a retry. The handler is then cancelled, and its attempt fails. 0: no extension and no limit. Requires server support."),
    spec(Handler, "call_timeout_ms", integer(0, MAX_MS), "milliseconds", "0", "Time limit of each call of the handler, from when its code begins. The handler is then cancelled, and retries apply as after an error. 0: no limit."),
    spec(Handler, "max_overdue_ms", integer(0, MAX_MS), "milliseconds", "", "How long a handler that still runs after its time limit keeps its records. It is then abandoned, and its failure action applies. Default: 30000, and no limit if later records of its key wait for it."),
    spec(Handler, "max_overdue_handlers", integer(0, 100_000), "handlers", "", "Number of handlers that may still run after their time limit without counting towards concurrency. Default: as many as concurrency, and 1000 more without a call timeout."),
    spec(Handler, "rerun_abandoned", Bool, "", "false", "Run a redelivered record although an abandoned handler of this consumer still has it. false: postpone it until that handler ends."),
    spec(Handler, "until_caught_up", Bool, "", "false", "End the run when the subscription has no lag: every record that is due is acknowledged or dead-lettered. Except on a job queue, on_error then defaults to stop. Requires server support."),
    spec(Handler, "stop_grace_ms", integer(0, MAX_MS), "milliseconds", "", "How long running handlers may continue after a stop has begun, before they are signalled to give up. It does not extend the timeout of the stop. Default: 0. On a job queue, the signal comes by default only for the last quarter of their time, at most 2 s."),
    spec(Handler, "stop_waits_for_calls", Bool, "", "true", "Let a stop or a close wait beyond its timeout for calls that cannot be ended: threads in Python, and promises in Node.js. They keep their records until they end or reach their own time limit."),
    spec(Handler, "stop_timeout_ms", integer(0, MAX_MS), "milliseconds", "30000", "Timeout for stopping the consumer after a failure, and for handlers that are still running when the consumer has ended."),

    spec(Reader, "from", Text, "", "earliest", "Start position: earliest, latest, a record id, a time, or the position of an earlier reader. A time is ISO 8601, such as 2026-01-31T13:00:00Z (local time if it has no Z or UTC offset), or milliseconds since the Unix epoch."),
    spec(Reader, "until", Text, "", "", "End position: latest, a record id, or a time in the same format as the start position. latest and times cover only the records that exist when the reader is opened. Default: no end."),
    spec(Reader, "max_batches", integer(0, MAX_COUNT), "batches", "0", "The reader ends after this many batches. 0: no limit."),
    spec(Reader, "timeout_ms", integer(0, MAX_MS), "milliseconds", "0", "Maximum wait for the next batch, after which the read fails with a timeout error. 0: no limit. For a polled reader, this is how long the server waits for new records before it responds, and 0 means no wait."),
    spec(Reader, "batch_max_records", integer(0, MAX_I32), "records", "0", "Maximum number of records in a batch. With any of the three batch limits, the reader merges and splits batches, also across shards. 0: batches follow the appends, or have up to 5000 records if another limit is set."),
    spec(Reader, "batch_max_bytes", integer(0, MAX_I32), "bytes", "0", "Maximum size of the keys and payloads in a batch. A larger record is a batch of its own. 0: prefetch_bytes if another batch limit is set."),
    spec(Reader, "batch_max_wait_ms", integer(0, MAX_MS), "milliseconds", "0", "How long the first record of a batch that is not full waits for more. 0: a batch has the records that have arrived."),
    spec(Reader, "prefetch_bytes", integer(1, MAX_COUNT), "bytes", "16777216", "Maximum size of the batches that the reader prefetches, across all shards. Memory use can exceed this by up to two messages per shard and the data in transit."),
    spec(Reader, "prefetch_batches", integer(1, MAX_I32), "batches", "100", "Maximum number of batches that the reader prefetches, across all shards."),
    spec(Reader, "probe_interval_ms", integer(0, MAX_MS), "milliseconds", "15000", "If a connection carries no data for this long, the reader sends a liveness probe. 0: never."),
    spec(Reader, "reader_id", Text, "", "", "Id of a polled reader on the server. Default: reader- followed by 16 random hexadecimal digits."),
];

/// An option value that has been validated against the table.
pub(crate) struct Setting {
    spec: &'static OptionSpec,
    value: OptionValue,
}

impl Setting {
    /// Looks the option up and checks the value. Names in snake case and in camel case are accepted.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is unknown (the message lists the valid names), or if the value has the wrong
    /// kind or is out of range.
    pub(crate) fn new(scope: OptionScope, name: &str, value: impl Into<OptionValue>) -> Result<Setting> {
        let wanted = snake_case(name);
        let spec = TABLE.iter().find(|row| row.scope == scope && row.name == wanted).ok_or_else(|| {
            let listed = TABLE.iter().filter(|row| row.scope == scope && row.is_listed());
            let known = listed.map(|row| typed(row.name)).collect::<Vec<_>>().join(", ");
            refuse_as(scope, name, format!("unknown option; the options are {known}"))
        })?;
        let value = check(spec, value.into())?;
        Ok(Setting { spec, value })
    }

    /// The option's name in the table.
    pub(crate) fn name(&self) -> &'static str {
        self.spec.name
    }

    /// Whether the value is an empty string.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(&self.value, OptionValue::Text(text) if text.is_empty())
    }

    pub(crate) fn bool(&self) -> Result<bool> {
        match self.value {
            OptionValue::Bool(value) => Ok(value),
            _ => Err(self.mismatch()),
        }
    }

    pub(crate) fn integer<T: TryFrom<i64>>(&self) -> Result<T> {
        match self.value {
            OptionValue::Integer(value) => T::try_from(value).map_err(|_| self.mismatch()),
            _ => Err(self.mismatch()),
        }
    }

    pub(crate) fn millis(&self) -> Result<Duration> {
        Ok(Duration::from_millis(self.integer()?))
    }

    pub(crate) fn text(self) -> Result<String> {
        match self.value {
            OptionValue::Text(value) => Ok(value),
            _ => Err(self.mismatch()),
        }
    }

    /// Parses the text value. An error names the option.
    pub(crate) fn parse<T: FromStr<Err = Error>>(self) -> Result<T> {
        let spec = self.spec;
        self.text()?.parse().map_err(|error: Error| refuse(spec.scope, spec.name, error.message().to_owned()))
    }

    pub(crate) fn bytes(self) -> Result<Bytes> {
        match self.value {
            OptionValue::Bytes(value) => Ok(value),
            _ => Err(self.mismatch()),
        }
    }

    pub(crate) fn text_map(self) -> Result<Vec<(String, String)>> {
        match self.value {
            OptionValue::TextMap(value) => Ok(value),
            _ => Err(self.mismatch()),
        }
    }

    /// An error that names this option, for rules the table cannot express.
    pub(crate) fn refuse(&self, reason: impl Into<String>) -> Error {
        refuse(self.spec.scope, self.spec.name, reason.into())
    }

    fn mismatch(&self) -> Error {
        self.refuse(format!("{} was given", self.value.kind_name()))
    }
}

/// Builds an error for an option in the table.
fn refuse(scope: OptionScope, name: &'static str, reason: String) -> Error {
    refuse_as(scope, &typed(name), reason)
}

/// Builds an error for an option, under the name that the user gave.
fn refuse_as(scope: OptionScope, name: &str, reason: String) -> Error {
    let name: String = name.chars().take(80).collect();
    Error::new(ErrorKind::InvalidArgument, format!("set {} option", scope.name()))
        .with_resource(name)
        .with_message(reason)
}

/// Converts a value to the option's kind and checks its range.
fn check(spec: &'static OptionSpec, value: OptionValue) -> Result<OptionValue> {
    use OptionValue as V;
    let wanted = |value: &OptionValue, what: &str| {
        refuse(spec.scope, spec.name, format!("{what} is expected, {} was given", value.kind_name()))
    };
    match (spec.kind, value) {
        (OptionKind::Bool, V::Bool(value)) => Ok(V::Bool(value)),
        (OptionKind::Bool, V::Text(text)) => match text.as_str() {
            "true" => Ok(V::Bool(true)),
            "false" => Ok(V::Bool(false)),
            _ => Err(refuse(spec.scope, spec.name, "true or false is expected".into())),
        },
        (OptionKind::Bool, value) => Err(wanted(&value, "true or false")),
        (OptionKind::Integer { min, max }, value) => {
            let number = match &value {
                V::Integer(number) => Some(*number),
                // Accept floats from languages with one number type, and text from configuration files.
                V::Number(number) if number.fract() == 0.0 && number.abs() < 9e15 => Some(*number as i64),
                V::Text(text) => text.parse().ok(),
                _ => None,
            };
            let number = number.ok_or_else(|| wanted(&value, "an integer"))?;
            if number < min || number > max {
                let unit = if spec.unit.is_empty() { String::new() } else { format!(" {}", spec.unit) };
                return Err(refuse(
                    spec.scope,
                    spec.name,
                    format!("{number} is outside {min} to {max}{unit}"),
                ));
            }
            Ok(V::Integer(number))
        }
        (OptionKind::Number, V::Number(number)) => Ok(V::Number(number)),
        (OptionKind::Number, V::Integer(number)) => Ok(V::Number(number as f64)),
        (OptionKind::Number, value) => Err(wanted(&value, "a number")),
        (OptionKind::Text, V::Text(text)) => Ok(V::Text(text)),
        (OptionKind::Text, V::Integer(number)) => Ok(V::Text(number.to_string())),
        // Accept floats from languages with one number type, and times such as `time() * 1000`.
        (OptionKind::Text, V::Number(number)) => Ok(V::Text(number.to_string())),
        (OptionKind::Text, value) => Err(wanted(&value, "text")),
        (OptionKind::Bytes, V::Bytes(bytes)) => Ok(V::Bytes(bytes)),
        (OptionKind::Bytes, V::Text(text)) => Ok(V::Bytes(Bytes::from(text))),
        (OptionKind::Bytes, value) => Err(wanted(&value, "bytes")),
        (OptionKind::Choice(words), V::Text(text)) => {
            if words.contains(&text.as_str()) {
                Ok(V::Text(text))
            } else {
                Err(refuse(spec.scope, spec.name, format!("one of {} is expected", words.join(", "))))
            }
        }
        (OptionKind::Choice(words), value) => Err(wanted(&value, &format!("one of {}", words.join(", ")))),
        (OptionKind::TextMap, V::TextMap(map)) => Ok(V::TextMap(map)),
        (OptionKind::TextMap, value) => Err(wanted(&value, "a map of text to text")),
    }
}

/// Converts a name to snake case: `batchMaxAgeMs` becomes `batch_max_age_ms`.
pub(crate) fn snake_case(name: &str) -> String {
    let mut snake = String::with_capacity(name.len() + 4);
    for letter in name.chars() {
        if letter.is_ascii_uppercase() {
            if !snake.is_empty() {
                snake.push('_');
            }
            snake.push(letter.to_ascii_lowercase());
        } else {
            snake.push(letter);
        }
    }
    snake
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spelling::camel_case;

    #[test]
    fn every_default_is_a_valid_value() {
        for row in option_table().iter().filter(|row| !row.default.is_empty()) {
            assert!(
                Setting::new(row.scope, row.name, row.default).is_ok(),
                "{} {}",
                row.scope.name(),
                row.name
            );
        }
    }

    #[test]
    fn names_are_unique_in_their_scope() {
        let mut names: Vec<_> = option_table().iter().map(|row| (row.scope.name(), row.name)).collect();
        names.sort_unstable();
        let count = names.len();
        names.dedup();
        assert_eq!(names.len(), count);
    }

    #[test]
    fn camel_case_names_are_accepted() {
        let setting = Setting::new(OptionScope::Producer, "batchMaxAgeMs", 7).unwrap();
        assert_eq!(setting.name(), "batch_max_age_ms");
        assert_eq!(setting.millis().unwrap(), Duration::from_millis(7));
    }

    #[test]
    fn unknown_names_are_refused_with_the_known_ones() {
        let error = Setting::new(OptionScope::Stream, "shards", 1).err().unwrap();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        assert_eq!(
            error.to_string(),
            "set stream option \"shards\": invalid argument: unknown option; the options are \
             replication_factor, backlog_duration_secs, shard_count, retention_bytes, if_not_exists, \
             idempotency_window_secs"
        );
    }

    #[test]
    fn values_out_of_range_or_of_another_kind_are_refused() {
        let error = Setting::new(OptionScope::Stream, "shard_count", 0).err().unwrap();
        assert!(error.message().contains("0 is outside 1 to"), "{error}");
        for (name, value) in [
            ("request_timeout_ms", OptionValue::from("soon")),
            ("request_timeout_ms", OptionValue::from(1.5)),
            ("request_timeout_ms", OptionValue::from(u64::MAX)),
            ("url", OptionValue::from(true)),
            ("metadata", OptionValue::from("a=b")),
        ] {
            assert!(Setting::new(OptionScope::Client, name, value).is_err(), "{name}");
        }
        assert!(Setting::new(OptionScope::Subscription, "offset", "middle").is_err());
    }

    #[test]
    fn whole_numbers_are_accepted_in_every_form() {
        for value in [OptionValue::from(5), OptionValue::from(5.0), OptionValue::from("5")] {
            let setting = Setting::new(OptionScope::Client, "retry_max_attempts", value).unwrap();
            assert_eq!(setting.integer::<u32>().unwrap(), 5);
        }
    }

    #[test]
    fn every_option_has_a_name_in_camel_case_that_leads_back_to_it() {
        for row in option_table() {
            assert_eq!(snake_case(&camel_case(row.name)), row.name);
        }
        assert_eq!(camel_case("tls_ca_path"), "tlsCaPath");
    }

    #[test]
    fn debug_does_not_show_values() {
        assert_eq!(format!("{:?}", OptionValue::from("secret")), "OptionValue(text)");
    }
}
