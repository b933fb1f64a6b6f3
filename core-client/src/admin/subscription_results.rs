//! Subscriptions as the call table returns them: together with their policy, which Rust's struct cannot gain.

use super::{
    policy::{Selection, SubscriptionPolicy},
    subscriptions::{self, StartFrom, SubscriptionOptions},
};
use crate::{client::Client, error::Result, value::described};
use std::collections::BTreeMap;

described! {
    /// The settings of a subscription.
    #[derive(Debug)]
    pub struct SubscriptionInfo {
        /// Id, unique in the cluster.
        pub id: String,
        /// The stream that the subscription reads.
        pub stream: String,
        /// Seconds after which the server redelivers an unacknowledged record.
        pub ack_timeout_secs: i32,
        /// Number of unacknowledged records at which the server suspends delivery.
        pub max_unacked_records: i32,
        /// Where the subscription started.
        pub offset: StartFrom,
        /// Creation time in milliseconds since the Unix epoch, if the server reports it.
        pub created_ms: Option<i64>,
        /// The settings that control redelivery, if the server reports them.
        pub policy: Option<SubscriptionPolicy>,
    }
}

described! {
    /// The settings and the position of a subscription.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct SubscriptionDetails {
        /// Id, unique in the cluster.
        pub id: String,
        /// The stream that the subscription reads.
        pub stream: String,
        /// Seconds after which the server redelivers an unacknowledged record.
        pub ack_timeout_secs: i32,
        /// Number of unacknowledged records at which the server suspends delivery.
        pub max_unacked_records: i32,
        /// Where the subscription started.
        pub offset: StartFrom,
        /// Creation time in milliseconds since the Unix epoch, if the server reports it.
        pub created_ms: Option<i64>,
        /// The settings that control redelivery, if the server reports them.
        pub policy: Option<SubscriptionPolicy>,
        /// For each shard, the last batch up to which all records are acknowledged.
        pub checkpoints: BTreeMap<u64, u64>,
    }
}

fn with_policy(
    info: subscriptions::SubscriptionInfo,
    policy: Option<SubscriptionPolicy>,
) -> SubscriptionInfo {
    let subscriptions::SubscriptionInfo {
        id,
        stream,
        ack_timeout_secs,
        max_unacked_records,
        offset,
        created_ms,
    } = info;
    SubscriptionInfo { id, stream, ack_timeout_secs, max_unacked_records, offset, created_ms, policy }
}

pub(crate) async fn create(
    client: &Client,
    id: &str,
    stream: &str,
    options: SubscriptionOptions,
) -> Result<SubscriptionInfo> {
    let (info, policy) = client.create_with_policy(id, stream, &options).await?;
    Ok(with_policy(info, Some(policy)))
}

impl Client {
    /// Returns the settings, the policy and the checkpoints of a subscription, as named fields.
    ///
    /// # Errors
    /// As for [`get_subscription`](Client::get_subscription).
    pub async fn describe_subscription(&self, id: &str) -> Result<SubscriptionDetails> {
        get(self, id).await
    }
}

pub(crate) async fn get(client: &Client, id: &str) -> Result<SubscriptionDetails> {
    let (info, checkpoints) = client.get_subscription(id).await?;
    Ok(SubscriptionDetails {
        id: info.id,
        stream: info.stream,
        ack_timeout_secs: info.ack_timeout_secs,
        max_unacked_records: info.max_unacked_records,
        offset: info.offset,
        created_ms: info.created_ms,
        policy: client.policies(Selection::One(id)).await?.remove(id),
        checkpoints: checkpoints.into_iter().collect(),
    })
}

pub(crate) async fn list(client: &Client, prefix: Option<&str>) -> Result<Vec<SubscriptionInfo>> {
    let listed = match prefix {
        Some(prefix) => client.list_subscriptions_with_prefix(prefix).await?,
        None => client.list_subscriptions().await?,
    };
    let mut policies = client.policies(Selection::Prefix(prefix)).await?;
    let complete = |info: subscriptions::SubscriptionInfo| {
        let policy = policies.remove(&info.id);
        with_policy(info, policy)
    };
    Ok(listed.into_iter().map(complete).collect())
}
