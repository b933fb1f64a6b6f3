//! Measures and changes what a subscription has left to deliver: lag, seek and redrive.

use crate::{
    client::Client,
    cluster::Target,
    error::Result,
    record::{Offset, RecordId},
    retry::Operation,
    value::{Count, described},
};
use hstreamdb_proto::{
    api::SpecialOffset,
    management::{self as wire, seek_subscription_request::To},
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

fn shard_lag(lag: wire::ShardLag) -> ShardLag {
    let wire::ShardLag { shard_id, records, unacked_records, oldest_ms, is_estimate, .. } = lag;
    ShardLag { shard_id, records, unacked_records, oldest_ms, is_estimate }
}

impl Client {
    /// Returns the number and the age of the records that a subscription has not acknowledged yet.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument` for a malformed id, `Unimplemented` on an upstream server.
    pub async fn subscription_lag(&self, id: &str) -> Result<SubscriptionLag> {
        let operation = Operation::read("get subscription lag");
        let request = wire::GetSubscriptionLagRequest { subscription_id: id.to_owned() };
        let wire::SubscriptionLag { records, unacked_records, oldest_ms, is_estimate, shards } =
            self.manage(operation, Some(id), Target::Subscription(id), request).await?;
        let shards = shards.into_iter().map(shard_lag).collect();
        Ok(SubscriptionLag { records, unacked_records, oldest_ms, is_estimate, shards })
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
            Offset::Earliest => To::SpecialOffset(SpecialOffset::Earliest.into()),
            Offset::Latest => To::SpecialOffset(SpecialOffset::Latest.into()),
            Offset::Timestamp(ms) => To::TimeMs(ms),
            Offset::Record(record) => To::RecordId(record.to_wire()),
        };
        let request = wire::SeekSubscriptionRequest { subscription_id: id.to_owned(), to: Some(to), force };
        let sought = self.manage(operation, Some(id), Target::Subscription(id), request).await?;
        Ok(sought.next.into_iter().map(RecordId::from).collect())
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
    /// - `Unimplemented` if the server lacks the call.
    /// - `InvalidArgument`, `OutcomeUnknown` as for [`seek_subscription`](Client::seek_subscription).
    pub async fn redrive_subscription(&self, id: &str) -> Result<u64> {
        let operation = Operation::once("redrive subscription").with_min_timeout(REDRIVE_TIMEOUT);
        let request = wire::RedriveSubscriptionRequest { subscription_id: id.to_owned() };
        wire::redrive_all(|| self.manage(operation, Some(id), Target::Subscription(id), request.clone()))
            .await
    }
}
