#![doc = include_str!("../README.md")]
#![warn(missing_docs)]

// Each module uses only the names before it in this table. `tests/layers.rs` checks that.
//
// | Names | Contents |
// | --- | --- |
// | `VERSION`, `lock`, `named_enum`, `field_path`, `spelling`, `stall`, `warning` | Small tools without dependencies. |
// | `error`, `options`, `metrics`, `retry`, `routing` | Errors, the tables of options and metrics, and pure rules. |
// | `record`, `value`, `row`, `parameters`, `telemetry` | Records, values, and their tracing. |
// | `runtime` | The runtime and the call limits of bindings. |
// | `cluster` | Nodes, connections, and the routing and retries of calls. |
// | `declared` | The declared columns of streams and tables. |
// | `producer` | Batching, ordering and flow control of appends. |
// | `client` | The client and its builder. The following modules add their methods to it. |
// | `consumer`, `reader` | Subscriptions and reads. |
// | `admin` | Management calls. |
// | `cancel_safe` | Delivery to callers that may stop waiting. |
// | `push_query` | Statements and their results. |
// | `typed` | Codecs, and the typed producer and consumer. |
// | `calls` | The table of calls. |
// | `testing`, `compat`, `awaited` | The test server, the upstream API, and builders that can be awaited. |
// | `bindings`, `query` | Re-exports, and the functions that only bindings need. |

pub mod admin;
#[cfg(test)]
mod allocations;
mod awaited;
pub mod bindings;
mod calls;
mod cancel_safe;
mod client;
mod cluster;
pub mod compat;
mod consumer;
mod declared;
mod error;
mod field_path;
mod lock;
mod metrics;
mod named_enum;
mod options;
mod parameters;
mod producer;
mod push_query;
mod reader;
mod record;
mod retry;
mod routing;
mod row;
mod runtime;
mod spelling;
mod stall;
mod telemetry;
pub mod testing;
mod typed;
mod value;
mod warning;

pub use admin::{
    DeleteStreamOptions, DeleteSubscriptionOptions, Order, QueueOptions, Row, StartFrom, StreamOptions,
    SubscriptionOptions,
};
pub use bytes::Bytes;
pub use client::{Client, ClientBuilder};
pub use cluster::{AuthToken, ClientEvent, Events, Node, NodeAddress, NodeState};
pub use consumer::{
    Acker, Batches, Consumer, ConsumerBuilder, ConsumerEvent, ConsumerState, ConsumerStats, ConsumerStream,
    Delivery, Failure, FailureAction, FailureReason, HandlerContext, HandlerResult, OnFailure, RunOptions,
    StopReport, with_state,
};
pub use declared::OnMisfit;
pub use error::{Error, ErrorKind, Result};
pub use hstreamdb_proto::label::{Interval, SqlValue, TypedRow};
pub use metrics::{DurationSummary, MetricKind, MetricSpec, MetricsRecorder, MetricsSnapshot, metric_table};
pub use options::OptionValue;
pub use parameters::Parameters;
pub use producer::{
    AppendOutcome, BatchPart, BatchReport, CloseReport, Completion, Compression, ManyReceipt, Pending,
    Posted, Producer, ProducerBuilder, Receipt, UnresolvedShard, WhenFull,
};
pub use push_query::Rows;
pub use reader::{
    GapKind, PolledReader, PolledReaderBuilder, ReadFrom, ReadGap, Reader, ReaderBatches, ReaderBuilder,
    ReaderRecords, StreamPosition,
};
pub use record::{
    Appended, HRecord, Offset, PayloadKind, ReceivedBatch, ReceivedRecord, Record, RecordBatch, RecordId,
    RecordView,
};
pub use routing::ShardMap;
pub use typed::{
    Codec, CodecError, Protobuf, Serde, StrictSerde, TypedBatch, TypedConsumer, TypedConsumerBuilder,
    TypedDelivery, TypedProducer, TypedProducerBuilder, TypedRecord, interval,
};

/// The parameters and results of SQL statements. See [`Client::execute`] and [`Client::query`].
pub mod query {
    pub use crate::{
        admin::Row,
        parameters::{IntoParameters, Parameters},
        push_query::Rows,
        reader::{QueryWarning, ScanProgress},
    };
    pub use hstreamdb_proto::label::{Interval, SqlValue, TypedRow};
}

/// Version of this crate, as it appears in the user agent.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
