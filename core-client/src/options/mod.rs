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
    /// A list of strings, or a single string.
    TextList,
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

use OptionKind::{Bool, Bytes as BytesKind, Choice, Text, TextList, TextMap};
use OptionScope::{Client, Consumer, Handler, Producer, Reader, Stream, Subscription};

#[rustfmt::skip]
static TABLE: &[OptionSpec] = &[
    spec(Client, "url", Text, "", "", "Addresses of the cluster: hstream://host:6570,host2, or hstreams:// for TLS; http:// and https:// are accepted too. One node that answers is enough, and the client remembers all addresses."),
    spec(Client, "urls", TextList, "", "", "Further addresses, added to url."),
    spec(Client, "hosts", TextList, "", "", "Hosts without a scheme, such as host, host:6570 or [::1]:6570; added to url and urls."),
    spec(Client, "tls", Bool, "", "", "Use TLS when only hosts are given. In url and urls the scheme decides."),
    spec(Client, "tls_ca_pem", BytesKind, "", "", "CA certificates (PEM) that the client trusts. Default: those of the system."),
    spec(Client, "tls_cert_pem", BytesKind, "", "", "Certificate chain of the client (PEM), for mutual TLS; needs tls_key_pem."),
    spec(Client, "tls_key_pem", BytesKind, "", "", "Private key of the client (PEM), for mutual TLS; needs tls_cert_pem."),
    spec(Client, "tls_ca_path", Text, "", "", "File with CA certificates, as in tls_ca_pem. Each new connection uses what the file holds then, so certificates can be renewed while the client runs. If both are given, the one set last counts; this holds for all three files."),
    spec(Client, "tls_cert_path", Text, "", "", "File with the certificate chain, as in tls_cert_pem."),
    spec(Client, "tls_key_path", Text, "", "", "File with the private key, as in tls_key_pem."),
    spec(Client, "tls_use_system_roots", Bool, "", "false", "Trust the CA certificates of the system in addition to tls_ca_pem."),
    spec(Client, "tls_domain_name", Text, "", "", "Host name that the certificates of the servers must contain, instead of the host in the address."),
    spec(Client, "auth_token", Text, "", "", "Access token. The client sends `authorization: Basic <token>`, as published clients do; a value that begins with `Basic ` or `Bearer ` is sent unchanged."),
    spec(Client, "username", Text, "", "", "User name for basic authentication; needs password."),
    spec(Client, "password", Text, "", "", "Password for basic authentication; needs username."),
    spec(Client, "metadata", TextMap, "", "", "gRPC metadata (headers) sent with every call. Names are in lower case."),
    spec(Client, "user_agent_lang", Text, "", "rust", "Language in the user agent `hstreamdb-<lang>/<version>`. Bindings set it."),
    spec(Client, "host_mapping", TextMap, "", "", "Addresses to use instead of those that the cluster announces, for NAT and containers. Keys and values are host:port, or a host alone."),
    spec(Client, "request_timeout_ms", integer(1, MAX_MS), "milliseconds", "5000", "Deadline of one attempt of a call."),
    spec(Client, "total_timeout_ms", integer(1, MAX_MS), "milliseconds", "30000", "Deadline of a whole call: all attempts and the pauses between them. If it is not set, calls that wait for a connector's program have an hour."),
    spec(Client, "connect_timeout_ms", integer(1, MAX_MS), "milliseconds", "5000", "Time limit for opening a connection, and for finding the first node that answers."),
    spec(Client, "silence_timeout_ms", integer(0, MAX_MS), "milliseconds", "500", "If a node owes an answer and sends no data for this long, retryable calls move to another node, if there is one. The client sends the node a liveness probe before that. 0: only the deadlines above apply."),
    spec(Client, "node_check_interval_ms", integer(0, MAX_MS), "milliseconds", "2000", "If a node with consumers or readers sends no data for this long, the client sends it a liveness probe: one per node, however many consumers there are. 0: only probe_interval_ms applies."),
    spec(Client, "retry_max_attempts", integer(1, 1000), "", "5", "Attempts per call, including the first. 1: no retries."),
    spec(Client, "retry_base_ms", integer(0, MAX_MS), "milliseconds", "100", "Longest pause before the second attempt. It doubles with each further attempt; the actual pause is random, between half and all of it."),
    spec(Client, "retry_max_ms", integer(0, MAX_MS), "milliseconds", "5000", "Longest pause between two attempts."),
    spec(Client, "discovery_interval_ms", integer(10, MAX_MS), "milliseconds", "30000", "How often the client refreshes its list of nodes in the background."),
    spec(Client, "max_receive_bytes", integer(64 * 1024, 2_147_483_647), "bytes", "33554432", "Largest message that the client accepts from a server."),
    spec(Client, "channels_per_node", integer(1, 64), "connections", "1", "Connections per node. Calls and appends use them in turn; each consumer and reader has a connection of its own."),
    spec(Client, "http2_keepalive_ms", integer(0, MAX_MS), "milliseconds", "0", "Interval of HTTP/2 pings, which are sent even while no call is open. 0: no pings; TCP detects dead peers. Published servers close connections that ping more often than every 300000 ms during a call, or every 7200000 ms without one."),

    spec(Stream, "replication_factor", integer(1, MAX_U32), "", "", "Number of copies of each record. Default: the server decides; published servers keep one."),
    spec(Stream, "backlog_duration_secs", integer(0, MAX_U32), "seconds", "86400", "Retention time: how long the server keeps records. 0: without limit."),
    spec(Stream, "shard_count", integer(1, MAX_U32), "", "1", "Number of shards. Each shard stores the records of one range of key hashes."),

    spec(Subscription, "ack_timeout_secs", integer(1, MAX_I32), "seconds", "600", "If a delivered record is not acknowledged within this time, the server delivers it again."),
    spec(Subscription, "max_unacked_records", integer(0, MAX_I32), "records", "10000", "Largest number of delivered, unacknowledged records, over all consumers. The server splits batches that are larger. 0: nothing is delivered."),
    spec(Subscription, "offset", Choice(&["earliest", "latest"]), "", "latest", "Where a new subscription starts. earliest: with the oldest record of the stream; latest: with the next record that is appended."),
    spec(Subscription, "redeliver_on_disconnect", Bool, "", "false", "When a consumer leaves or its connection is lost, its unacknowledged records go to other consumers at once instead of after the ack timeout. The server must support it."),
    spec(Subscription, "max_deliveries", integer(0, MAX_U32), "deliveries", "0", "After this many deliveries without an acknowledgement the server moves a record to dead_letter_stream, which must be set. 0: no limit. The server must support it."),
    spec(Subscription, "dead_letter_stream", Text, "", "", "Stream for records that have reached max_deliveries. It must exist."),

    spec(Producer, "batch_max_records", integer(1, MAX_I32), "records", "5000", "Largest number of records in a batch. A full batch is sent."),
    spec(Producer, "batch_max_bytes", integer(1, MAX_I32), "bytes", "524288", "Largest encoded size of a batch. A full batch is sent. Servers refuse batches above 1 MiB by default."),
    spec(Producer, "batch_max_age_ms", integer(0, MAX_MS), "milliseconds", "", "A batch is sent when its first record is this old. 0: as soon as the shard has room in flight. Default: not set; a record is then sent at once if no batch of its shard is in flight, otherwise together with those appended until the answer arrives."),
    spec(Producer, "compression", Choice(&["none", "gzip", "zstd"]), "", "none", "Compression of batches. All clients read gzip. Published Python clients cannot read zstd; published Java clients cannot read a batch that zstd made smaller."),
    spec(Producer, "compression_level", integer(-7, 22), "", "", "Compression level. gzip: 0 to 9 (default 6); zstd: -7 to 22 (default 3)."),
    spec(Producer, "flow_control_bytes", integer(1, MAX_COUNT), "bytes", "104857600", "Largest total size of records that the server has not yet acknowledged."),
    spec(Producer, "flow_control_records", integer(1, MAX_COUNT), "records", "1000000", "Largest total number of records that the server has not yet acknowledged."),
    spec(Producer, "when_full", Choice(&["wait", "fail"]), "", "wait", "What an append does when flow_control_bytes or flow_control_records is reached: wait for room, or fail as overloaded."),
    spec(Producer, "when_full_timeout_ms", integer(0, MAX_MS), "milliseconds", "0", "Longest wait for room, after which the append fails as overloaded. 0: no limit."),
    spec(Producer, "max_inflight_per_shard", integer(1, 64), "batches", "5", "Number of batches per shard that may be in flight. The client uses 1 if the server cannot put batches in order."),
    spec(Producer, "delivery_timeout_ms", integer(1, MAX_MS), "milliseconds", "120000", "Longest time from an append to its result, including retries."),
    spec(Producer, "allow_duplicates", Bool, "", "false", "For servers that cannot detect repeated batches: retry even if the batch may have been stored. Records can then be stored twice."),
    spec(Producer, "request_timeout_ms", integer(1, MAX_MS), "milliseconds", "", "Deadline of one attempt to send a batch. Default: that of the client."),
    spec(Producer, "retry_max_attempts", integer(1, 1000), "", "", "Attempts per batch, including the first. 1: no retries. Default: no limit within delivery_timeout_ms; after failures that the server reports, that of the client."),
    spec(Producer, "retry_base_ms", integer(0, MAX_MS), "milliseconds", "", "Longest pause before the second attempt; it doubles with each further attempt. Default: that of the client."),
    spec(Producer, "retry_max_ms", integer(0, MAX_MS), "milliseconds", "", "Longest pause between two attempts. Default: that of the client."),

    spec(Consumer, "name", Text, "", "", "Name of the consumer, unique within its subscription: 1 to 255 characters, no control characters. Default: consumer- and 16 random hexadecimal digits."),
    spec(Consumer, "name_taken", Choice(&["suffix", "fail"]), "", "suffix", "What a new consumer does if another one still has its name at the third attempt. suffix: add a random suffix; fail: end with the error. A consumer that reconnects always adds the suffix, because its own lost session may hold the name."),
    spec(Consumer, "ack_max_records", integer(1, MAX_I32), "records", "100", "The consumer sends its acknowledgements as soon as there are this many."),
    spec(Consumer, "ack_max_age_ms", integer(0, MAX_MS), "milliseconds", "0", "How long an acknowledgement may wait to be sent together with others. 0: it is sent at once, unless others were sent within the last few milliseconds."),
    spec(Consumer, "prefetch_bytes", integer(1, MAX_COUNT), "bytes", "16777216", "Bytes of batches that the consumer receives ahead of the application. One more batch, and up to 2 MiB in transit, can be added to that."),
    spec(Consumer, "prefetch_batches", integer(1, MAX_I32), "batches", "100", "Number of batches that the consumer receives ahead of the application. Use a small number if several consumers share slow jobs: a batch that waits in one consumer is not given to another."),
    spec(Consumer, "reconnect_max_attempts", integer(0, MAX_I32), "", "0", "After this many failed sessions in a row the consumer ends with the last error. 0: no limit."),
    spec(Consumer, "reconnect_timeout_ms", integer(0, MAX_MS), "milliseconds", "0", "After this long without a working session the consumer ends with the last error. 0: no limit."),
    spec(Consumer, "probe_interval_ms", integer(0, MAX_MS), "milliseconds", "15000", "If the server sends nothing for this long, the consumer asks it whether the session still exists. 0: never."),

    spec(Handler, "concurrency", integer(1, 100_000), "handlers", "1", "Number of handlers that run at the same time."),
    spec(Handler, "ordered", Bool, "", "true", "Handle the batches of each shard one after another, even with several handlers."),
    spec(Handler, "retries", integer(0, MAX_I32), "", "0", "How often a batch or record is given to the handler again after a failure."),
    spec(Handler, "retry_base_ms", integer(0, MAX_MS), "milliseconds", "100", "Longest pause before the first retry. It doubles with each further retry; the actual pause is random, between half and all of it."),
    spec(Handler, "retry_max_ms", integer(0, MAX_MS), "milliseconds", "5000", "Longest pause between two retries."),
    spec(Handler, "on_error", Choice(&["skip", "acknowledge", "stop"]), "", "skip", "What happens after the last retry. skip: the records stay unacknowledged, and the server delivers them again after the ack timeout; acknowledge: they are acknowledged; stop: the consumer stops."),
    spec(Handler, "on_unreadable", Choice(&["acknowledge", "skip", "stop"]), "", "acknowledge", "The same for a batch that cannot be decoded."),
    spec(Handler, "expect", Choice(&["any", "raw", "hrecord"]), "", "any", "Kind of payload that a handler of single records accepts. A record of another kind counts as a failure."),
    spec(Handler, "stop_timeout_ms", integer(0, MAX_MS), "milliseconds", "30000", "Time limit for stopping the consumer after a failure, and for handlers that still run when the consumer has ended."),

    spec(Reader, "from", Text, "", "earliest", "Where to start: earliest, latest, a record id, a time, or the position of an earlier reader. A time is ISO 8601, such as 2026-01-31T13:00:00Z (local time without Z or an offset), or milliseconds since 1970."),
    spec(Reader, "until", Text, "", "", "Where to end: latest, a record id, or a time as in from. latest and times count the records that exist when the reader is opened. Default: no end."),
    spec(Reader, "max_batches", integer(0, MAX_COUNT), "batches", "0", "The reader ends after this many batches. 0: no limit."),
    spec(Reader, "timeout_ms", integer(0, MAX_MS), "milliseconds", "0", "Longest wait for the next batch, after which the read fails as timed out. 0: no limit. For a polled reader: how long the server waits for new records before it answers; 0: not at all."),
    spec(Reader, "prefetch_bytes", integer(1, MAX_COUNT), "bytes", "16777216", "Bytes of batches that the reader receives ahead of the application, over all shards. Up to two messages per shard, and data in transit, can be added to that."),
    spec(Reader, "prefetch_batches", integer(1, MAX_I32), "batches", "100", "Number of batches that the reader receives ahead of the application, over all shards."),
    spec(Reader, "probe_interval_ms", integer(0, MAX_MS), "milliseconds", "15000", "If a connection carries no data for this long, the reader sends a liveness probe. 0: never."),
    spec(Reader, "reader_id", Text, "", "", "Id of a polled reader on the server. Default: reader- and 16 random hexadecimal digits."),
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
            let known = TABLE.iter().filter(|row| row.scope == scope).map(|row| typed(row.name));
            let known = known.collect::<Vec<_>>().join(", ");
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

    pub(crate) fn text_list(self) -> Result<Vec<String>> {
        match self.value {
            OptionValue::TextList(value) => Ok(value),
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
        (OptionKind::TextList, V::TextList(list)) => Ok(V::TextList(list)),
        (OptionKind::TextList, V::Text(text)) => Ok(V::TextList(vec![text])),
        (OptionKind::TextList, value) => Err(wanted(&value, "a list of texts")),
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
             replication_factor, backlog_duration_secs, shard_count"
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
