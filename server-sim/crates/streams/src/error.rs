//! Server errors and their mapping to gRPC statuses and error codes.
//!
//! Upstream clients branch on the status, on the JSON body and on whether there is a JSON body, so the table
//! below fixes these for each class. Domain code returns [`ServerError`]s, which become `tonic::Status` at
//! the API boundary.

use hstream_cluster::ownership::ClaimError;
use hstream_store::{StampError, StoreError};
use hstreamdb_proto::api::ErrorCode;
use hstreamdb_proto::error_body::{ErrorBody, code};
use hstreamdb_proto::metadata::{OTHER_CLUSTER, producer_error};
use serde_json::Value;

/// The general category of an error. Each protocol maps it to its own status.
pub use tonic::Code;

/// Result of a domain operation.
pub type Result<T, E = ServerError> = std::result::Result<T, E>;

/// The error of a failed or rejected operation.
#[derive(Debug, Clone, PartialEq)]
pub enum ServerError {
    /// Sent as a status with a JSON body.
    Classified {
        /// The error class.
        class: Class,
        /// Detail, often the resource name.
        extra: Value,
    },
    /// Sent as a status with plain text, like errors from the upstream server's storage layer.
    Plain {
        /// gRPC status.
        status: Code,
        /// The message.
        text: String,
    },
}

macro_rules! classes {
    ($($(#[$doc:meta])* $name:ident => $status:ident, $code:ident $(as $number:ident)?, $message:expr;)*) => {
        /// Error classes, named as on the wire.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Class {
            $($(#[$doc])* $name,)*
        }

        impl Class {
            const ALL: &[Class] = &[$(Class::$name,)*];

            /// gRPC status of the class.
            pub fn status(self) -> Code {
                match self { $(Class::$name => Code::$status,)* }
            }

            /// Returns the `error` field of the JSON body.
            pub fn number(self) -> i32 {
                match self {
                    $($(Class::$name => code::$number,)?)*
                    _ => self.code() as i32,
                }
            }

            /// Returns upstream's code for the class.
            pub fn code(self) -> ErrorCode {
                match self { $(Class::$name => ErrorCode::$code,)* }
            }

            /// Returns the `message` field of the JSON body.
            pub fn message(self) -> &'static str {
                match self { $(Class::$name => $message,)* }
            }
        }
    };
}

classes! {
    /// `replicationFactor` is 0.
    InvalidReplicaFactor => InvalidArgument, StreamInvalidReplicaFactor, "InvalidReplicaFactor";
    /// A stream name is invalid.
    InvalidStreamName => InvalidArgument, StreamInvalidObjectIdentifier, "InvalidObjectIdentifier";
    /// A subscription id is invalid.
    InvalidSubscriptionId => InvalidArgument, SubscriptionInvalidObjectIdentifier, "InvalidObjectIdentifier";
    /// A shard reader id is invalid.
    InvalidReaderId => InvalidArgument, ShardReaderInvalidObjectIdentifier, "InvalidObjectIdentifier";
    /// A shard id in a lookup is invalid.
    InvalidShardId => InvalidArgument, InternalError, "InvalidObjectIdentifier";
    /// A query id in a lookup is invalid.
    InvalidQueryId => InvalidArgument, QueryInvalidObjectIdentifier, "InvalidObjectIdentifier";
    /// A view id in a lookup is invalid.
    InvalidViewId => InvalidArgument, ViewInvalidObjectIdentifier, "InvalidObjectIdentifier";
    /// A connector name is invalid.
    InvalidConnectorName => InvalidArgument, ConnectorInvalidObjectIdentifier, "InvalidObjectIdentifier";
    /// A connector is neither a source nor a sink.
    InvalidConnectorType => InvalidArgument, ConnectorInvalidType, "InvalidConnectorType";
    /// `shardCount` is 0 or above the server's limit.
    InvalidShardCount => InvalidArgument, StreamInvalidShardCount, "InvalidShardCount";
    /// Append without records.
    EmptyBatchedRecord => InvalidArgument, StreamEmptyBatchedRecord, "BatchedRecord shouldn't be Nothing";
    /// Append above `max-record-size`.
    InvalidRecordSize => InvalidArgument, StreamInvalidRecordSize, "Record size exceeds the maximum size limit";
    /// CreateShardReader without an offset.
    InvalidShardOffset => InvalidArgument, StreamInvalidOffset, "InvalidShardOffset";
    /// Trim without a trim point.
    InvalidTrimPoint => InvalidArgument, StreamInvalidOffset, "InvalidTrimPoint";
    /// TrimShards with a record id that is malformed or beyond the tail.
    InvalidRecordId => InvalidArgument, StreamInvalidRecordId, "InvalidRecordId";
    /// TrimShards with a shard of another stream.
    ShardNotExists => InvalidArgument, StreamShardNotExists, "ShardNotExists";
    /// CreateSubscription with an unknown offset number.
    InvalidSubscriptionOffset => InvalidArgument, SubscriptionInvalidOffset, "InvalidSubscriptionOffset";
    /// Start after end, or a record id of another shard.
    ConflictShardReaderOffset => InvalidArgument, ShardReaderConflictOffset, "ConflictShardReaderOffset";
    /// ReadSingleShardStream on a stream with several shards.
    TooManyShardCount => InvalidArgument, ShardReaderTooManyShards, "TooManyShardCount";
    /// Lookup with an unknown resource type.
    InvalidResourceType => InvalidArgument, InternalError, "InvalidResourceType";
    /// Statistics with an unknown name.
    InvalidStatsType => InvalidArgument, InternalError, "InvalidStatsType";
    /// Statistics with an invalid interval.
    InvalidStatsInterval => InvalidArgument, InternalError, "InvalidStatsInterval";
    /// A request is malformed in a way that the upstream server does not check.
    InvalidRequest => InvalidArgument, InternalError, "InvalidRequest";
    /// No such stream.
    StreamNotFound => NotFound, StreamNotFound, "StreamNotFound";
    /// No such subscription.
    SubscriptionNotFound => NotFound, SubscriptionNotFound, "SubscriptionNotFound";
    /// No such shard.
    ShardNotFound => NotFound, InternalError, "ShardNotFound";
    /// No such query.
    QueryNotFound => NotFound, QueryNotFound, "QueryNotFound";
    /// The query exists.
    QueryExists => AlreadyExists, QueryExists, "QueryExists";
    /// The text is not valid SQL, or the statement cannot be run.
    InvalidQuerySql => InvalidArgument, QueryInvalidSql, "InvalidQuerySql";
    /// The call does not accept this kind of statement.
    InvalidSqlStatement => InvalidArgument, InternalError, "InvalidSqlStatement";
    /// ParseSql supports only view reads.
    SqlNotSupportedByParseSql => InvalidArgument, InternalError, "SQLNotSupportedByParseSQL";
    /// The statement does not create a query, or the cluster cannot accept queries now.
    WrongExecutionPlan => FailedPrecondition, InternalError, "WrongExecutionPlan";
    /// The view exists.
    ViewExists => AlreadyExists, ViewExists, "ViewExists";
    /// The query maintains a view, and is deleted only with that view.
    FoundAssociatedView => FailedPrecondition, QueryFoundAssociatedView, "FoundAssociatedView";
    /// The query has ended.
    QueryNotRunning => Aborted, QueryNotRunning, "QueryNotRunning";
    /// The query has not ended.
    QueryNotTerminated => FailedPrecondition, QueryNotTerminated, "QueryNotTerminated";
    /// No such connector.
    ConnectorNotFound => NotFound, ConnectorNotFound, "ConnectorNotFound";
    /// No such view.
    ViewNotFound => NotFound, QueryNotFound, "ViewNotFound";
    /// The owner does not advertise the listener the request came through.
    NodesNotFound => NotFound, InternalError, "NodesNotFound";
    /// The connector exists.
    ConnectorExists => AlreadyExists, ConnectorExists, "ConnectorExists";
    /// The stream exists.
    StreamExists => AlreadyExists, StreamExists, "StreamExists";
    /// The subscription exists.
    SubscriptionExists => AlreadyExists, SubscriptionExists, "SubscriptionExists";
    /// A consumer of that name is attached.
    ConsumerExists => AlreadyExists, InternalError, "ConsumerExists";
    /// The reader exists.
    ShardReaderExists => AlreadyExists, InternalError, "ShardReaderExists";
    /// DeleteStream without force while subscriptions refer to it.
    FoundSubscription => FailedPrecondition, StreamFoundSubscription, "Stream still has subscription";
    /// CreateSubscription on a stream that does not exist.
    NonExistentStream => FailedPrecondition, SubscriptionCreationOnNonExistentStream, "NonExistentStream";
    /// DeleteSubscription without force while consumers are attached.
    FoundActiveConsumers => FailedPrecondition, SubscriptionFoundActiveConsumers, "FoundActiveConsumers";
    /// A connector's configuration is invalid, or its program rejects it.
    ConnectorCheckFailed => FailedPrecondition, ConnectorCheckFailed, "ConnectorCheckFailed";
    /// Another node owns the resource.
    WrongServer => FailedPrecondition, WrongServer, "WrongServer";
    /// No such polled reader.
    EmptyShardReader => FailedPrecondition, InternalError, "EmptyShardReader";
    /// The subscription is being deleted.
    SubscriptionIsDeleting => Aborted, InternalError, "SubscriptionIsDeleting";
    /// The subscription stopped on this node.
    SubscriptionInvalidError => Aborted, InternalError, "SubscriptionInvalidError";
    /// The server dropped this consumer.
    ConsumerInvalidError => Aborted, InternalError, "ConsumerInvalidError";
    /// A bidirectional call was closed before its first message.
    StreamReadClose => Cancelled, InternalError, "StreamReadClose";
    /// A bidirectional call could not be read.
    StreamReadError => Cancelled, InternalError, "StreamReadError";
    /// A read reached acknowledged data that is lost.
    DataLossGapError => DataLoss, ShardReaderDataLossGap, "DataLossGapError";
    /// A batch cannot be decoded into individual records.
    DecodeHStreamRecordErr => InvalidArgument, InternalError, "DecodeHStreamRecordErr";
    /// The node is stopping, starting or cannot serve.
    ServerNotAvailable => Unavailable, InternalError, "ServerNotAvailable";
    /// The call is meant for another cluster.
    OtherCluster => Unavailable, InternalError, OTHER_CLUSTER;
    /// A limit of this server is reached (connections, readers, names).
    ResourceExhausted => ResourceExhausted, InternalError, "ResourceExhausted";
    /// The call is missing valid credentials.
    Unauthenticated => Unauthenticated, InternalError, "Unauthenticated";
    /// The token of the call does not allow it.
    PermissionDenied => PermissionDenied, InternalError, "PermissionDenied";
    /// There is no program for the target of a connector.
    ConnectorUnimplemented => Unimplemented, ConnectorUnimplemented, "ConnectorUnimplemented";
    /// The operation is not supported.
    Unimplemented => Unimplemented, InternalError, "Unimplemented";
    /// An internal error.
    UnexpectedError => Internal, InternalError, "UnexpectedError";
    /// A producer's batch arrived before its predecessors.
    ProducerSequenceGap => Aborted, InternalError, producer_error::SEQUENCE_GAP;
    /// A producer with a higher epoch has written.
    ProducerFenced => FailedPrecondition, InternalError, producer_error::FENCED;
    /// A duplicate batch is too old for its record ids to be known.
    ProducerSequenceTooOld => FailedPrecondition, InternalError, producer_error::SEQUENCE_TOO_OLD;
    /// The producer is unknown or was evicted.
    ProducerExpired => FailedPrecondition, InternalError, producer_error::EXPIRED;
    /// The shard's producer table is full.
    ProducerTableFull => ResourceExhausted, InternalError, producer_error::TABLE_FULL;
    /// The stream has no such producer name.
    ProducerNameNotFound => NotFound, InternalError, "ProducerNameNotFound";
    /// The node has no memory for more idempotency keys of a stream.
    IdempotencyKeysFull => ResourceExhausted, InternalError, producer_error::KEYS_FULL;
    /// The program of a connector could not be started, or failed before it answered.
    ConnectorProgramFailed => Internal, InternalError, "ConnectorProgramFailed";

    // Clients choose the exception class and the retries by the status, so these share that of `InvalidQuerySql`.

    /// The node has too little memory left for the statement.
    QueryOutOfMemory => InvalidArgument, QueryInvalidSql as QUERY_OUT_OF_MEMORY, "QueryOutOfMemory";
    /// The rows or the state of the statement exceed a limit.
    QueryLimitExceeded => InvalidArgument, QueryInvalidSql as QUERY_LIMIT_EXCEEDED, "QueryLimitExceeded";
    /// The stored state of a query cannot be decoded.
    QueryStateUnreadable => InvalidArgument, QueryInvalidSql as QUERY_STATE_UNREADABLE, "QueryStateUnreadable";
    /// A node's release lacks something that the statement needs.
    QueryNeedsUpgrade => InvalidArgument, QueryInvalidSql as QUERY_NEEDS_UPGRADE, "QueryNeedsUpgrade";
    /// The SQL engine has failed.
    QueryEngineFailed => InvalidArgument, QueryInvalidSql as QUERY_ENGINE_FAILED, "QueryEngineFailed";
    /// A statement changes a table that does not exist.
    TableNotFound => InvalidArgument, QueryInvalidSql as TABLE_NOT_FOUND, "TableNotFound";
    /// A new row has the primary key of an existing one.
    DuplicateKey => InvalidArgument, QueryInvalidSql as DUPLICATE_KEY, "DuplicateKey";
    /// A `NOT NULL` column would be NULL.
    NullViolation => InvalidArgument, QueryInvalidSql as NULL_VIOLATION, "NullViolation";
    /// A statement would change a row twice.
    CardinalityViolation => InvalidArgument, QueryInvalidSql as CARDINALITY_VIOLATION, "CardinalityViolation";

    /// A statement waits for its outcome, and its table has stopped.
    TableNotRunning => FailedPrecondition, QueryNotRunning as TABLE_NOT_RUNNING, "TableNotRunning";
    /// Holds a plain error with its diagnosis. No method reports this class.
    Unclassified => Unknown, InternalError, "Unclassified";
}

impl ServerError {
    /// Creates a classified error with a detail.
    pub fn new(class: Class, extra: impl Into<Value>) -> Self {
        ServerError::Classified { class, extra: extra.into() }
    }

    /// Creates a plain-text error.
    pub fn plain(status: Code, text: impl Into<String>) -> Self {
        ServerError::Plain { status, text: text.into() }
    }

    /// The class, if it has one.
    pub fn class(&self) -> Option<Class> {
        match self {
            ServerError::Plain { .. } | ServerError::Classified { class: Class::Unclassified, .. } => None,
            ServerError::Classified { class, .. } => Some(*class),
        }
    }

    /// Returns the status code.
    pub fn code(&self) -> Code {
        match &*self.bare() {
            ServerError::Classified { class, .. } => class.status(),
            ServerError::Plain { status, .. } => *status,
        }
    }

    /// Returns the detail if it is a text, and otherwise the whole message.
    pub fn detail(&self) -> String {
        match &*self.bare() {
            ServerError::Classified { extra: Value::String(text), .. } => text.clone(),
            other => other.to_string(),
        }
    }

    /// Reverses [`ServerError::to_wire`]. The message of an unknown class stays as it is, so it can be passed on.
    pub fn from_wire(status: Code, message: &str) -> Self {
        let classified = ErrorBody::parse(message).and_then(|body| {
            let sent = (status, body.error, body.message.as_str());
            let class =
                Class::ALL.iter().find(|class| (class.status(), class.number(), class.message()) == sent)?;
            Some(ServerError::new(*class, body.extra))
        });
        classified.unwrap_or_else(|| ServerError::plain(status, message))
    }

    /// Returns the gRPC status code and message to send.
    pub fn to_wire(&self) -> (Code, String) {
        match &*self.bare() {
            ServerError::Classified { class, extra } => {
                let body = ErrorBody {
                    error: class.number(),
                    message: class.message().into(),
                    extra: extra.clone(),
                };
                (class.status(), body.to_json())
            }
            ServerError::Plain { status, text } => (*status, text.clone()),
        }
    }
}

impl std::fmt::Display for ServerError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &*self.bare() {
            ServerError::Classified { class, extra: Value::Null } => f.write_str(class.message()),
            ServerError::Classified { class, extra: Value::String(extra) } => {
                write!(f, "{}: {extra}", class.message())
            }
            ServerError::Classified { class, extra } => write!(f, "{}: {extra}", class.message()),
            ServerError::Plain { text, .. } => f.write_str(text),
        }
    }
}

impl std::error::Error for ServerError {}

/// The default mapping for store errors that the caller does not handle.
impl From<StoreError> for ServerError {
    fn from(error: StoreError) -> Self {
        match &error {
            StoreError::ShardNotFound(shard) => ServerError::new(Class::ShardNotFound, shard.to_string()),
            StoreError::Stamp(stamp) => {
                let class = match stamp {
                    StampError::Gap { .. } => Class::ProducerSequenceGap,
                    StampError::Fenced { .. } => Class::ProducerFenced,
                    StampError::TooOld { .. } => Class::ProducerSequenceTooOld,
                    StampError::Expired => Class::ProducerExpired,
                    StampError::TableFull => Class::ProducerTableFull,
                };
                ServerError::new(class, stamp.to_string())
            }
            // Clients treat RESOURCE_EXHAUSTED as "nothing was stored, retry later".
            StoreError::DiskFull(_) => ServerError::plain(Code::ResourceExhausted, error.to_string()),
            StoreError::Poisoned(_) | StoreError::Closed | StoreError::Unreachable(_) => {
                ServerError::plain(Code::Unavailable, error.to_string())
            }
            StoreError::Corrupt(_) => ServerError::new(Class::DataLossGapError, error.to_string()),
            StoreError::Conflict { .. } => ServerError::plain(Code::Aborted, error.to_string()),
            _ => ServerError::plain(Code::Internal, error.to_string()),
        }
    }
}

/// The mapping for calls that are not forwarded to the owner.
impl From<ClaimError> for ServerError {
    fn from(error: ClaimError) -> Self {
        match error {
            ClaimError::Elsewhere(_) => ServerError::new(Class::WrongServer, error.to_string()),
            ClaimError::NoTaker | ClaimError::NotYet(_) => {
                ServerError::new(Class::ServerNotAvailable, error.to_string())
            }
            // Nothing was applied yet, so the client can safely retry.
            ClaimError::Store(StoreError::Conflict { .. }) => {
                ServerError::plain(Code::Unavailable, error.to_string())
            }
            ClaimError::Store(error) => error.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classified_errors_carry_a_json_body() {
        let (code, message) = ServerError::new(Class::StreamNotFound, "s1").to_wire();
        assert_eq!(code, Code::NotFound);
        assert_eq!(message, r#"{"error":200,"extra":"s1","message":"StreamNotFound"}"#);
    }

    #[test]
    fn errors_without_detail_have_a_null_extra_field() {
        let (_, message) = ServerError::new(Class::EmptyBatchedRecord, Value::Null).to_wire();
        assert_eq!(message, r#"{"error":206,"extra":null,"message":"BatchedRecord shouldn't be Nothing"}"#);
    }

    #[test]
    fn errors_of_another_node_keep_their_class() {
        let unknown =
            ServerError::plain(Code::Aborted, r#"{"error":0,"extra":1,"message":"OfALaterRelease"}"#);
        for error in Class::ALL.iter().map(|class| ServerError::new(*class, "x")).chain([unknown]) {
            let (status, message) = error.to_wire();
            assert_eq!(ServerError::from_wire(status, &message), error);
        }
    }

    #[test]
    fn plain_errors_have_no_json_body() {
        let (code, message) = ServerError::plain(Code::Unavailable, "log not found").to_wire();
        assert_eq!((code, message.as_str()), (Code::Unavailable, "log not found"));
        assert_eq!(ErrorBody::parse(&message), None);
    }
}
