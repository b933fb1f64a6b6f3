//! The options and results of the management calls of [`Client`](crate::Client): for streams, subscriptions, queries,
//! views, schemas, connectors, statistics and the cluster.

mod answer;
mod backlog;
mod cluster;
mod connector_health;
mod connector_inspection;
mod connectors;
pub(crate) mod due_times;
mod durations;
mod findings;
mod idempotent;
mod jobs;
mod lookups;
mod management;
mod names;
mod policy;
mod producer_names;
mod queries;
mod queues;
mod readers;
mod schemas;
mod stats;
mod storage;
mod stream_changes;
mod stream_creation;
mod streams;
mod subscription_changes;
mod subscription_flags;
pub(crate) mod subscription_results;
mod subscription_status;
mod subscriptions;
mod trims;
mod views;

pub use crate::row::Row;
pub use answer::AdminAnswer;
pub use backlog::{ShardLag, SubscriptionLag};
pub use cluster::ClusterDescription;
pub use connector_health::{ConnectorHealth, ConnectorRetry, TableHealth};
pub use connector_inspection::{ConnectorTest, SourceColumn, SourceStream};
pub(crate) use connectors::CONNECTOR_CALL_TIMEOUT;
pub use connectors::{ConnectorInfo, ConnectorKind, ConnectorState};
pub use findings::{Finding, StorageOwner, StoragePart, StorageUsage};
pub use jobs::{
    CancelJobOptions, CancelOutcome, JobDetails, JobInfo, JobPage, JobState, JobStatus, ListJobsOptions,
};
pub use lookups::ResourceKind;
pub use policy::{Order, SubscriptionPolicy};
pub use producer_names::ProducerName;
pub use queries::{ParsedSql, QueryInfo, QueryKind, TaskState};
pub use queues::{QueueInfo, QueueOptions};
pub use schemas::{Column, Schema};
pub use stats::{
    ClusterRates, ClusterStats, NodeFailure, NodeStats, Stat, StatRefusal, StatSubject, StatUnit, StatValues,
    StreamRate,
};
pub use storage::{HoldNotice, ReaderLoss, RetentionReport, StreamHolder, StreamStorage};
pub use stream_changes::{AlterStreamOptions, StreamReplicas, StreamRetention};
pub use streams::{DeleteStreamOptions, ShardInfo, StreamInfo, StreamOptions};
pub use subscription_changes::{AlterSubscriptionOptions, SubscriptionSettings};
pub use subscription_flags::{DeleteSubscriptionOptions, SeekOptions};
pub use subscription_results::SubscriptionDetails;
pub use subscription_status::{BlockingRecord, SubscriptionStatus};
pub use subscriptions::{ConsumerInfo, StartFrom, SubscriptionInfo, SubscriptionOptions};
pub use trims::TrimOptions;
pub use views::ViewInfo;

use prost_types::Timestamp;

/// Converts a timestamp to milliseconds since the Unix epoch.
fn timestamp_ms(time: Option<Timestamp>) -> Option<i64> {
    let time = time?;
    Some(time.seconds.saturating_mul(1000).saturating_add(i64::from(time.nanos) / 1_000_000))
}

/// Converts Unix seconds to milliseconds. Returns `None` if the server sent no time.
fn positive_secs_as_ms(seconds: i64) -> Option<i64> {
    (seconds > 0).then(|| seconds.saturating_mul(1000))
}

/// Rounds a duration up to whole seconds, and saturates.
fn whole_seconds(duration: std::time::Duration) -> u32 {
    u32::try_from(duration.as_nanos().div_ceil(1_000_000_000)).unwrap_or(u32::MAX)
}
