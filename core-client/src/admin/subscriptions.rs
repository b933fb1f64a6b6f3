//! Management of subscriptions, and listing of their consumers.

use super::{policy::SubscriptionPolicy, timestamp_ms};
use crate::{
    client::Client,
    cluster::{Target, unary},
    error::{Error, ErrorKind, Result},
    named_enum::named_enum,
    options::{OptionScope, OptionValue, Setting},
    retry::Operation,
    value::{described, words},
};
use hstreamdb_proto::api::{self, SpecialOffset};
use hstreamdb_proto::metadata::STORED_CHECKPOINTS;
use tonic::Request;
use tonic::metadata::MetadataValue;

named_enum! {
    /// Where a new subscription starts.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub enum StartFrom {
        /// At the oldest record that is still stored.
        Earliest = "earliest",
        /// After the newest record that exists when the subscription is created.
        Latest = "latest",
    }
}

/// Options for [`Client::create_subscription`].
///
/// By default a subscription starts after the latest record, has an ack timeout of 600 s, allows 10,000
/// unacknowledged records and does not limit redeliveries.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> hstreamdb::Result<()> {
/// # use hstream_server::node::{Node, NodeConfig};
/// # let dir = tempfile::tempdir().unwrap();
/// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
/// # let node = Node::start(config).await.unwrap();
/// # let client = hstreamdb::Client::connect(&node.url()).await?;
/// # client.create_stream("orders", Default::default()).await?;
/// use hstreamdb::{StartFrom, SubscriptionOptions};
///
/// let options = SubscriptionOptions::new().offset(StartFrom::Earliest).ack_timeout_secs(60);
/// let subscription = client.create_subscription("billing", "orders", options).await?;
/// assert_eq!(subscription.ack_timeout_secs, 60);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use]
pub struct SubscriptionOptions {
    ack_timeout_secs: i32,
    max_unacked_records: i32,
    offset: StartFrom,
    pub(super) policy: SubscriptionPolicy,
}

impl Default for SubscriptionOptions {
    fn default() -> Self {
        SubscriptionOptions {
            ack_timeout_secs: 600,
            max_unacked_records: 10_000,
            offset: StartFrom::Latest,
            policy: SubscriptionPolicy::default(),
        }
    }
}

impl SubscriptionOptions {
    /// Returns the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the ack timeout in seconds, after which the server redelivers an unacknowledged record. Default: 600;
    /// minimum: 1. Values above 2^31 - 1 are clamped.
    pub fn ack_timeout_secs(mut self, seconds: u32) -> Self {
        self.ack_timeout_secs = i32::try_from(seconds).unwrap_or(i32::MAX);
        self
    }

    /// Sets the number of unacknowledged records at which the server suspends delivery. Default: 10,000. With 0,
    /// nothing is delivered. Values above 2^31 - 1 are clamped.
    pub fn max_unacked_records(mut self, records: u32) -> Self {
        self.max_unacked_records = i32::try_from(records).unwrap_or(i32::MAX);
        self
    }

    /// Sets where the subscription starts. Default: [`StartFrom::Latest`].
    pub fn offset(mut self, offset: StartFrom) -> Self {
        self.offset = offset;
        self
    }

    /// Sets whether a consumer's unacknowledged records go to other consumers as soon as it disconnects, instead of
    /// after the ack timeout. Default: false. Requires server support.
    pub fn redeliver_on_disconnect(mut self, at_once: bool) -> Self {
        self.policy.redeliver_on_disconnect = at_once;
        self
    }

    /// Sets a dead-letter stream, which must already exist. Requires server support.
    ///
    /// A record that is still unacknowledged after `max_deliveries` deliveries (at least 1) moves to that stream and
    /// counts as acknowledged. By default there is no limit.
    pub fn dead_letter(mut self, stream: impl Into<String>, max_deliveries: u32) -> Self {
        self.policy.dead_letter_stream = Some(stream.into());
        self.policy.max_deliveries = max_deliveries;
        self
    }

    /// Sets the delay in milliseconds before a failed record is redelivered. It doubles with each further failure, up
    /// to [`backoff_max_ms`](Self::backoff_max_ms). Default: 0, no back-off; maximum: 24 hours. Requires server support.
    pub fn backoff_base_ms(mut self, ms: u32) -> Self {
        self.policy.backoff_base_ms = ms;
        self
    }

    /// Sets the maximum delay in milliseconds before a redelivery, from [`backoff_base_ms`](Self::backoff_base_ms) to
    /// 24 hours. Default: 0, which means 10 minutes, or the base if that is longer. Requires server support.
    pub fn backoff_max_ms(mut self, ms: u32) -> Self {
        self.policy.backoff_max_ms = ms;
        self
    }

    /// Sets whether the server holds a record back until all earlier records of its key are acknowledged or
    /// dead-lettered, so that no record overtakes a failed one. Default: false. Requires server support.
    pub fn strict_order(mut self, is_strict: bool) -> Self {
        self.policy.strict_order = is_strict;
        self
    }

    /// Sets whether all consumers share every shard, instead of each shard having one consumer. Default: false.
    ///
    /// Records then run in no order, or with [`strict_order`](Self::strict_order) in order per key. Requires server support.
    pub fn shared(mut self, is_shared: bool) -> Self {
        self.policy.shared = is_shared;
        self
    }

    /// Sets an option by name, in snake case or camel case.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is unknown (the message lists the valid names) or the value is invalid.
    pub fn set(mut self, name: &str, value: impl Into<OptionValue>) -> Result<Self> {
        let setting = Setting::new(OptionScope::Subscription, name, value)?;
        match setting.name() {
            "ack_timeout_secs" => self.ack_timeout_secs = setting.integer()?,
            "max_unacked_records" => self.max_unacked_records = setting.integer()?,
            "offset" => {
                self.offset = match setting.text()?.as_str() {
                    "earliest" => StartFrom::Earliest,
                    _ => StartFrom::Latest,
                }
            }
            "redeliver_on_disconnect" => self.policy.redeliver_on_disconnect = setting.bool()?,
            "max_deliveries" => self.policy.max_deliveries = setting.integer()?,
            // An empty name is not a valid stream name, so it unsets the option.
            "dead_letter_stream" => {
                self.policy.dead_letter_stream = Some(setting.text()?).filter(|name| !name.is_empty());
            }
            "backoff_base_ms" => self.policy.backoff_base_ms = setting.integer()?,
            "backoff_max_ms" => self.policy.backoff_max_ms = setting.integer()?,
            "shared" => self.policy.shared = setting.bool()?,
            "strict_order" => self.policy.strict_order = setting.bool()?,
            _ => return Err(setting.refuse("this option is not implemented; this is a bug in the client")),
        }
        Ok(self)
    }
}

described! {
    /// The settings of a subscription.
    #[derive(Debug, Clone, PartialEq, Eq)]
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
    }
}

words! {
    StartFrom: StartFrom::NAMES;
}

impl From<api::Subscription> for SubscriptionInfo {
    fn from(subscription: api::Subscription) -> Self {
        SubscriptionInfo {
            offset: match subscription.offset() {
                SpecialOffset::Earliest => StartFrom::Earliest,
                SpecialOffset::Latest => StartFrom::Latest,
            },
            id: subscription.subscription_id,
            stream: subscription.stream_name,
            ack_timeout_secs: subscription.ack_timeout_seconds,
            max_unacked_records: subscription.max_unacked_records,
            created_ms: timestamp_ms(subscription.creation_time),
        }
    }
}

described! {
    /// A consumer attached to a subscription.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct ConsumerInfo {
        /// Name, unique within the subscription.
        pub name: String,
        /// The address that the consumer connects from.
        pub uri: String,
        /// The consumer's user agent.
        pub user_agent: String,
    }
}

impl Client {
    /// Creates a subscription to a stream.
    ///
    /// # Errors
    /// - `AlreadyExists`, `InvalidArgument`.
    /// - `FailedPrecondition` if the stream does not exist.
    /// - `NotFound` if the dead-letter stream does not exist.
    /// - `Unimplemented` if the server does not support one of the options.
    /// - `OutcomeUnknown` if the connection broke after the request was sent. The client does not retry in that
    ///   case.
    pub async fn create_subscription(
        &self,
        id: &str,
        stream: &str,
        options: SubscriptionOptions,
    ) -> Result<SubscriptionInfo> {
        let offset = match options.offset {
            StartFrom::Earliest => SpecialOffset::Earliest,
            StartFrom::Latest => SpecialOffset::Latest,
        };
        let request = api::Subscription {
            subscription_id: id.to_owned(),
            stream_name: stream.to_owned(),
            ack_timeout_seconds: options.ack_timeout_secs,
            max_unacked_records: options.max_unacked_records,
            offset: offset as i32,
            creation_time: None,
        };
        let policy = options.policy.to_metadata();
        let target = if policy.is_empty() { Target::Any } else { self.node_for(&options.policy, id).await? };
        let created = self
            .cluster
            .call(Operation::once("create subscription"), Some(id), target, |mut client| {
                let mut request = Request::new(request.clone());
                *request.metadata_mut() = policy.clone();
                async move { client.create_subscription(request).await }
            })
            .await?;
        Ok(created.into())
    }

    /// Finds a node that supports the policy.
    async fn node_for(&self, policy: &SubscriptionPolicy, id: &str) -> Result<Target<'static>> {
        let describe = Operation::read("create subscription");
        let (node, response) = self
            .cluster
            .call_response(describe, Some(id), Target::Any, |mut client| async move {
                client.describe_cluster(()).await
            })
            .await?;
        self.cluster.note_capabilities(&node, response.metadata());
        match policy.unsupported_by(self.cluster.capabilities(&node).await?) {
            None => Ok(Target::Node(node)),
            Some(reason) => Err(Error::new(ErrorKind::Unimplemented, "create subscription")
                .with_resource(id)
                .with_node(&node)
                .with_message(reason)),
        }
    }

    /// Deletes a subscription. With `force`, it is deleted even if consumers are attached.
    ///
    /// # Errors
    /// `NotFound`, `FailedPrecondition` when consumers are attached and `force` is not set, `OutcomeUnknown` as for
    /// [`create_subscription`](Client::create_subscription).
    pub async fn delete_subscription(&self, id: &str, force: bool) -> Result<()> {
        let request = api::DeleteSubscriptionRequest { subscription_id: id.to_owned(), force };
        unary!(
            self.cluster,
            delete_subscription(request),
            Operation::once("delete subscription"),
            Some(id),
            Target::Subscription(id)
        )
        .await
    }

    /// Returns the settings of a subscription and its committed checkpoints, as
    /// [`subscription_offsets`](Client::subscription_offsets) does.
    ///
    /// # Errors
    /// `NotFound`, `Unavailable`, `Timeout`, `Closed`.
    pub async fn get_subscription(&self, id: &str) -> Result<(SubscriptionInfo, Vec<(u64, u64)>)> {
        let mut response = self.request_subscription(id, false).await?;
        if response.offsets.is_empty() {
            // The node has not served the subscription yet, as after a restart.
            let stored = self.request_subscription(id, true).await?;
            if stored.offsets.iter().any(|offset| offset.batch_id > 0) {
                response = stored;
            }
        }
        let subscription = response.subscription.ok_or_else(|| {
            Error::new(ErrorKind::Internal, "get subscription")
                .with_resource(id)
                .with_message("the response contains no subscription")
        })?;
        let checkpoints = response.offsets.iter().map(|offset| (offset.shard_id, offset.batch_id)).collect();
        Ok((subscription.into(), checkpoints))
    }

    async fn request_subscription(
        &self,
        id: &str,
        wants_stored: bool,
    ) -> Result<api::GetSubscriptionResponse> {
        let (operation, target) = (Operation::read("get subscription"), Target::Subscription(id));
        let call = self.cluster.call(operation, Some(id), target, |mut client| async move {
            let mut request = Request::new(api::GetSubscriptionRequest { id: id.to_owned() });
            if wants_stored {
                request.metadata_mut().insert(STORED_CHECKPOINTS, MetadataValue::from_static("1"));
            }
            client.get_subscription(request).await
        });
        call.await
    }

    /// Returns the committed checkpoints of a subscription as `(shard id, batch id)` pairs. All records up to and
    /// including that batch are acknowledged.
    ///
    /// # Errors
    /// As [`get_subscription`](Client::get_subscription).
    pub async fn subscription_offsets(&self, id: &str) -> Result<Vec<(u64, u64)>> {
        Ok(self.get_subscription(id).await?.1)
    }

    /// Returns whether a subscription exists.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Closed`.
    pub async fn subscription_exists(&self, id: &str) -> Result<bool> {
        let request = api::CheckSubscriptionExistRequest { subscription_id: id.to_owned() };
        let response = unary!(
            self.cluster,
            check_subscription_exist(request),
            Operation::read("check subscription"),
            Some(id)
        )
        .await?;
        Ok(response.exists)
    }

    /// Lists all subscriptions.
    ///
    /// # Errors
    /// `Unavailable`, `Timeout`, `Closed`.
    pub async fn list_subscriptions(&self) -> Result<Vec<SubscriptionInfo>> {
        let response = unary!(
            self.cluster,
            list_subscriptions(api::ListSubscriptionsRequest {}),
            Operation::read("list subscriptions"),
            None
        )
        .await?;
        Ok(response.subscription.into_iter().map(SubscriptionInfo::from).collect())
    }

    /// Lists the subscriptions whose id begins with `prefix`.
    ///
    /// # Errors
    /// As [`list_subscriptions`](Client::list_subscriptions).
    pub async fn list_subscriptions_with_prefix(&self, prefix: &str) -> Result<Vec<SubscriptionInfo>> {
        let request = api::ListSubscriptionsWithPrefixRequest { prefix: prefix.to_owned() };
        let response = unary!(
            self.cluster,
            list_subscriptions_with_prefix(request),
            Operation::read("list subscriptions"),
            Some(prefix)
        )
        .await?;
        Ok(response.subscription.into_iter().map(SubscriptionInfo::from).collect())
    }

    /// Lists the consumers that are currently attached to a subscription.
    ///
    /// # Errors
    /// `NotFound`, `Unavailable`, `Timeout`, `Closed`.
    pub async fn list_consumers(&self, subscription: &str) -> Result<Vec<ConsumerInfo>> {
        let request = api::ListConsumersRequest { subscription_id: subscription.to_owned() };
        let target = Target::Subscription(subscription);
        let response = unary!(
            self.cluster,
            list_consumers(request),
            Operation::read("list consumers"),
            Some(subscription),
            target
        )
        .await?;
        let consumer = |consumer: api::Consumer| ConsumerInfo {
            name: consumer.name,
            uri: consumer.uri,
            user_agent: consumer.user_agent,
        };
        Ok(response.consumers.into_iter().map(consumer).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::option_table;

    #[test]
    fn every_subscription_option_of_the_table_can_be_set_and_defaults_agree() {
        let mut from_table = SubscriptionOptions::new()
            .ack_timeout_secs(1)
            .max_unacked_records(u32::MAX)
            .offset(StartFrom::Earliest)
            .redeliver_on_disconnect(true)
            .backoff_base_ms(5)
            .backoff_max_ms(6)
            .strict_order(true)
            .dead_letter("dead", 3);
        assert_eq!(from_table.max_unacked_records, i32::MAX);
        for row in option_table().iter().filter(|row| row.scope == OptionScope::Subscription) {
            from_table = from_table.set(row.name, row.default).unwrap();
        }
        assert_eq!(from_table, SubscriptionOptions::default());
    }
}
