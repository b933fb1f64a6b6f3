//! Measures and changes what a subscription has left to deliver: lag, seek and redrive.

use super::sub_command::CommandRow;
use crate::{
    client::Client,
    cluster::{Resource, Target},
    error::{ErrorKind, Result},
    record::{Offset, RecordId},
    retry::Operation,
    value::{Count, described},
};
use std::time::Duration;

/// Timeout of one redrive request. A server copies for up to 10 s before it responds.
const REDRIVE_TIMEOUT: Duration = Duration::from_secs(30);

described! {
    /// The records of a subscription that are not acknowledged yet.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct SubscriptionLag {
        /// Number of records that are not acknowledged, delivered or not.
        pub records: u64 as Count,
        /// Number of those records that have been delivered.
        pub unacked_records: u64 as Count,
        /// Append time of the oldest of them in milliseconds since the Unix epoch, if the server reports one.
        pub oldest_ms: Option<i64>,
        /// Whether the number and the time are estimates.
        pub is_estimate: bool,
        /// The lag in each shard, in ascending order of shard id.
        pub shards: Vec<ShardLag>,
    }
}

described! {
    /// The lag of a subscription in one shard.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct ShardLag {
        /// Id of the shard.
        pub shard_id: u64,
        /// Number of records that are not acknowledged, delivered or not.
        pub records: u64 as Count,
        /// Number of those records that have been delivered.
        pub unacked_records: u64 as Count,
        /// Append time of the oldest of them in milliseconds since the Unix epoch, if the server reports one.
        pub oldest_ms: Option<i64>,
        /// Whether the number and the time are estimates.
        pub is_estimate: bool,
    }
}

impl ShardLag {
    fn from_row(row: &CommandRow) -> Result<Self> {
        Ok(ShardLag {
            shard_id: row.get("Shard ID")?,
            records: row.get("Records Behind")?,
            unacked_records: row.get("Unacked Records")?,
            oldest_ms: row.optional("Oldest Ms")?,
            is_estimate: row.optional("Estimate")?.unwrap_or(true),
        })
    }
}

impl Client {
    /// Returns the number and the age of the records that a subscription has not acknowledged yet.
    ///
    /// Nodes of the previous release do not report `oldest_ms`, and their lag counts as an estimate.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument` for a malformed id, `Unimplemented` on an upstream server.
    pub async fn subscription_lag(&self, id: &str) -> Result<SubscriptionLag> {
        // Only the owner knows the records in flight. A former owner would respond too, with the stored position.
        self.cluster.forget_owner(&Resource::Subscription(id.to_owned()));
        let operation = Operation::read("get subscription lag");
        let ask = |flags| self.sub_command(operation, Target::Subscription(id), ("lag", Some(id), flags));
        let rows = match ask("--oldest").await {
            Err(error) if error.kind() == ErrorKind::Unimplemented => ask("").await,
            rows => rows,
        };
        let shards = rows?.iter().map(ShardLag::from_row).collect::<Result<Vec<_>>>()?;
        let sum = |of: fn(&ShardLag) -> u64| shards.iter().map(of).fold(0, u64::saturating_add);
        Ok(SubscriptionLag {
            records: sum(|shard| shard.records),
            unacked_records: sum(|shard| shard.unacked_records),
            oldest_ms: shards.iter().filter_map(|shard| shard.oldest_ms).min(),
            is_estimate: shards.iter().any(|shard| shard.is_estimate),
            shards,
        })
    }

    /// Moves a subscription to another position and discards its acknowledgements. Returns each shard's new position
    /// as a record id: delivery continues with the first record at or after it.
    ///
    /// A record id moves only its own shard. With `force`, attached consumers reconnect at the new position.
    ///
    /// # Errors
    /// - `NotFound` if the subscription does not exist.
    /// - `FailedPrecondition` if consumers are attached and `force` is not set.
    /// - `InvalidArgument` for a malformed id, a record of another stream, or a time that is not in milliseconds.
    /// - `Unimplemented` on an upstream server.
    /// - `OutcomeUnknown` if the connection broke after the request was sent.
    pub async fn seek_subscription(&self, id: &str, to: Offset, force: bool) -> Result<Vec<RecordId>> {
        let operation = Operation::once("seek subscription");
        let to = match to.check().map_err(|error| error.with_operation(operation.name).with_resource(id))? {
            Offset::Earliest | Offset::Timestamp(..=0) => "earliest".to_owned(),
            Offset::Latest => "latest".to_owned(),
            Offset::Timestamp(ms) => ms.to_string(),
            Offset::Record(record) => record.to_string(),
        };
        let flags = format!("--to {to}{}", if force { " --force" } else { "" });
        let rows = self.sub_command(operation, Target::Subscription(id), ("seek", Some(id), &flags)).await?;
        let next = |row: &CommandRow| match row.optional("First Record")? {
            Some(record) => Ok(record),
            // The first releases seek to whole batches.
            None => Ok(RecordId {
                shard_id: row.get("Shard ID")?,
                batch_id: row.get("First Batch")?,
                batch_index: 0,
            }),
        };
        rows.iter().map(next).collect()
    }

    /// Returns the dead letters of a subscription to it, and returns their number.
    ///
    /// Only this subscription receives the records again. They remain in the dead-letter stream, and later calls
    /// skip them. The call can be repeated after any error.
    ///
    /// # Errors
    /// - `NotFound` if the subscription or its dead-letter stream does not exist.
    /// - `FailedPrecondition` if the subscription has no dead-letter stream.
    /// - `PermissionDenied` unless the token may read both streams and write to the subscription's stream.
    /// - `Unimplemented` if the subscription's node is an upstream server or runs an earlier release.
    /// - `InvalidArgument`, `OutcomeUnknown` as for [`seek_subscription`](Client::seek_subscription).
    pub async fn redrive_subscription(&self, id: &str) -> Result<u64> {
        let operation = Operation::once("redrive subscription").with_min_timeout(REDRIVE_TIMEOUT);
        let mut records = 0_u64;
        loop {
            let mut is_complete = true;
            for row in
                self.sub_command(operation, Target::Subscription(id), ("redrive", Some(id), "")).await?
            {
                records = records.saturating_add(row.get("Records")?);
                is_complete = row.get("Complete")?;
            }
            if is_complete {
                return Ok(records);
            }
        }
    }
}
