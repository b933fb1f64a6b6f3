//! Management of subscriptions, and listing of their consumers.

use super::{
    idempotent::Existing,
    policy::{Order, Selection, SubscriptionPolicy},
    timestamp_ms, whole_seconds,
};
use crate::{
    client::Client,
    cluster::{Target, unary},
    error::{Error, ErrorKind, Result},
    named_enum::named_enum,
    options::{OptionScope, OptionValue, Setting, snake_case},
    retry::Operation,
    spelling::typed,
    value::{described, words},
};
use hstreamdb_proto::api::{self, SpecialOffset};
use hstreamdb_proto::management::{self as wire, ChosenSubscriptionSettings};
use hstreamdb_proto::metadata::STORED_CHECKPOINTS;
use std::time::Duration;
use tonic::Request;
use tonic::metadata::MetadataValue;

const OPERATION: &str = "create subscription";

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

impl StartFrom {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [StartFrom::Earliest, StartFrom::Latest].into_iter().find(|start| start.name() == name)
    }

    pub(super) fn to_wire(self) -> SpecialOffset {
        match self {
            StartFrom::Earliest => SpecialOffset::Earliest,
            StartFrom::Latest => SpecialOffset::Latest,
        }
    }
}

/// Options for [`Client::create_subscription`].
///
/// By default, a subscription includes the stored records, has an ack timeout of 600 s, allows 10,000 unacknowledged
/// records, does not limit redeliveries, and may already exist.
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
/// use hstreamdb::SubscriptionOptions;
///
/// let options = SubscriptionOptions::new().ack_timeout_secs(60);
/// let subscription = client.create_subscription("billing", "orders", options).await?;
/// assert_eq!(subscription.ack_timeout_secs, 60);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use]
pub struct SubscriptionOptions {
    chosen: ChosenSubscriptionSettings,
    if_not_exists: Option<bool>,
    /// Whether the ack timeout was a `Duration` of zero, which is refused.
    has_zero_duration: bool,
}

impl SubscriptionOptions {
    /// Returns the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the ack timeout in seconds, after which the server redelivers an unacknowledged record. Default: 600;
    /// minimum: 1. Values above 2^31 - 1 are clamped.
    pub fn ack_timeout_secs(mut self, seconds: u32) -> Self {
        self.chosen.ack_timeout_secs = Some(i32::try_from(seconds).unwrap_or(i32::MAX));
        self
    }

    /// Like [`ack_timeout_secs`](Self::ack_timeout_secs), with a duration that is rounded up to whole seconds. With
    /// zero, the creation fails with `InvalidArgument`.
    pub fn ack_timeout(mut self, duration: Duration) -> Self {
        self.has_zero_duration = duration.is_zero();
        self.ack_timeout_secs(whole_seconds(duration))
    }

    /// Sets the number of unacknowledged records at which the server suspends delivery. Default: 10,000. With 0,
    /// nothing is delivered. Values above 2^31 - 1 are clamped.
    pub fn max_unacked_records(mut self, records: u32) -> Self {
        self.chosen.max_unacked_records = Some(i32::try_from(records).unwrap_or(i32::MAX));
        self
    }

    /// Sets where the subscription starts. Default: `Earliest`.
    pub fn offset(mut self, offset: StartFrom) -> Self {
        self.chosen.offset = Some(offset.to_wire());
        self
    }

    /// Sets whether a consumer's unacknowledged records go to other consumers as soon as it disconnects, instead of
    /// after the ack timeout. Default: false. Requires server support.
    pub fn redeliver_on_disconnect(mut self, at_once: bool) -> Self {
        self.chosen.redeliver_on_disconnect = Some(at_once);
        self
    }

    /// Sets a dead-letter stream, which must already exist. Requires server support.
    ///
    /// A record that is still unacknowledged after `max_deliveries` deliveries moves to that stream and counts as
    /// acknowledged. With 0 there is no limit, and only rejected records move there.
    pub fn dead_letter(mut self, stream: impl Into<String>, max_deliveries: u32) -> Self {
        self.chosen.dead_letter_stream = Some(stream.into());
        self.chosen.max_deliveries = Some(max_deliveries);
        self
    }

    /// Sets the delay in milliseconds before a failed record is redelivered. It doubles with each further failure, up
    /// to [`backoff_max_ms`](Self::backoff_max_ms). Default: 0, no back-off; maximum: 24 hours. Requires server
    /// support.
    pub fn backoff_base_ms(mut self, ms: u32) -> Self {
        self.chosen.backoff_base_ms = Some(ms);
        self
    }

    /// Sets the maximum delay in milliseconds before a redelivery, from [`backoff_base_ms`](Self::backoff_base_ms) to
    /// 24 hours. Default: 0, which means 10 minutes, or the base if that is longer. Requires server support.
    pub fn backoff_max_ms(mut self, ms: u32) -> Self {
        self.chosen.backoff_max_ms = Some(ms);
        self
    }

    /// Sets whether a record waits for the earlier records of its key. Default: [`Order::Key`], or [`Order::None`] if
    /// the subscription is [shared](Self::shared). Any other value requires server support.
    pub fn order(mut self, order: Order) -> Self {
        self.chosen.order = Some(order.to_wire());
        self
    }

    /// Delivers one record of a key at a time, also to upstream's consumers. Records without a key then share one.
    /// Default: false. Requires server support.
    pub fn strict_order(mut self, is_strict: bool) -> Self {
        self.chosen.strict_order = Some(is_strict);
        self
    }

    /// Sets whether all consumers share every shard, instead of each shard having one consumer. Default: false.
    ///
    /// Records then run in no order, unless you set an [`order`](Self::order). Requires server support.
    pub fn shared(mut self, is_shared: bool) -> Self {
        self.chosen.shared = Some(is_shared);
        self
    }

    /// Sets whether the stream keeps its records until the subscription has acknowledged them, beyond its retention
    /// time and its size limit. Default: false. Requires the right to manage the stream.
    pub fn hold_records(mut self, holds: bool) -> Self {
        self.chosen.hold_records = Some(holds);
        self
    }

    /// Sets whether the call succeeds if the subscription exists, and leaves it unchanged. Default: true.
    ///
    /// The stream and the options that were set are compared with the subscription. Another stream,
    /// [`order`](Self::order) or [sharing](Self::shared) is an error. Other differences are logged as a
    /// `tracing` warning, or to stderr if the program has no subscriber.
    pub fn if_not_exists(mut self, may_exist: bool) -> Self {
        self.if_not_exists = Some(may_exist);
        self
    }

    /// Sets an option by name, in snake case or camel case.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is unknown (the message lists the valid names) or the value is invalid.
    pub fn set(mut self, name: &str, value: impl Into<OptionValue>) -> Result<Self> {
        let value = value.into();
        // Programs copy a subscription by passing its policy as options.
        if snake_case(name) == "job_queue" && value == OptionValue::Bool(false) {
            return Ok(self);
        }
        let setting = Setting::new(OptionScope::Subscription, name, value)?;
        match setting.name() {
            "ack_timeout_secs" => self.chosen.ack_timeout_secs = Some(setting.integer()?),
            "max_unacked_records" => self.chosen.max_unacked_records = Some(setting.integer()?),
            "offset" => {
                self = self.offset(match setting.text()?.as_str() {
                    "earliest" => StartFrom::Earliest,
                    _ => StartFrom::Latest,
                });
            }
            "if_not_exists" => self.if_not_exists = Some(setting.bool()?),
            "redeliver_on_disconnect" => self.chosen.redeliver_on_disconnect = Some(setting.bool()?),
            "max_deliveries" => self.chosen.max_deliveries = Some(setting.integer()?),
            // An empty name is not a valid stream name, so it unsets the option.
            "dead_letter_stream" => self.chosen.dead_letter_stream = Some(setting.text()?),
            "backoff_base_ms" => self.chosen.backoff_base_ms = Some(setting.integer()?),
            "backoff_max_ms" => self.chosen.backoff_max_ms = Some(setting.integer()?),
            "hold_records" => self.chosen.hold_records = Some(setting.bool()?),
            "shared" => self.chosen.shared = Some(setting.bool()?),
            "order" => self.chosen.order = wire::Order::from_word(&setting.text()?),
            "strict_order" => self.chosen.strict_order = Some(setting.bool()?),
            _ => return Err(setting.refuse("this option is not implemented; this is a bug in the client")),
        }
        Ok(self)
    }

    /// Returns the settings of a new subscription, with the defaults filled in.
    fn request(&self, id: &str, stream: &str) -> (api::Subscription, SubscriptionPolicy) {
        let chosen = &self.chosen;
        let subscription = api::Subscription {
            subscription_id: id.to_owned(),
            stream_name: stream.to_owned(),
            ack_timeout_seconds: chosen.ack_timeout_secs.unwrap_or(600),
            max_unacked_records: chosen.max_unacked_records.unwrap_or(10_000),
            offset: chosen.offset.unwrap_or(SpecialOffset::Earliest) as i32,
            creation_time: None,
        };
        let is_shared = chosen.shared.unwrap_or(false);
        let has_shared_order = is_shared && chosen.order == Some(wire::Order::Key);
        let policy = SubscriptionPolicy {
            redeliver_on_disconnect: chosen.redeliver_on_disconnect.unwrap_or(false),
            max_deliveries: chosen.max_deliveries.unwrap_or(0),
            dead_letter_stream: chosen.dead_letter_stream.clone().filter(|name| !name.is_empty()),
            backoff_base_ms: chosen.backoff_base_ms.unwrap_or(0),
            backoff_max_ms: chosen.backoff_max_ms.unwrap_or(0),
            order: if chosen.order == Some(wire::Order::None) { Order::None } else { Order::Key },
            strict_order: has_shared_order || chosen.strict_order.unwrap_or(false),
            shared: is_shared,
            hold_records: chosen.hold_records.unwrap_or(false),
            job_queue: false,
        };
        (subscription, policy)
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
    Order: Order::NAMES;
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
    /// Creates a subscription to a stream, or returns the existing one.
    ///
    /// # Errors
    /// - `AlreadyExists` if [`if_not_exists`](SubscriptionOptions::if_not_exists) is false, `InvalidArgument`.
    /// - `FailedPrecondition` if the stream does not exist, or if the subscription exists with another stream, order or
    ///   sharing.
    /// - `NotFound` if the dead-letter stream does not exist.
    /// - `Unimplemented` if the server does not support one of the options.
    /// - `OutcomeUnknown` if `if_not_exists` is false and the connection broke after the request was sent.
    pub async fn create_subscription(
        &self,
        id: &str,
        stream: &str,
        options: SubscriptionOptions,
    ) -> Result<SubscriptionInfo> {
        Ok(self.create_with_policy(id, stream, &options).await?.0)
    }

    /// Creates a subscription, and also returns its policy.
    pub(super) async fn create_with_policy(
        &self,
        id: &str,
        stream: &str,
        options: &SubscriptionOptions,
    ) -> Result<(SubscriptionInfo, SubscriptionPolicy)> {
        let (request, policy) = &options.request(id, stream);
        if options.has_zero_duration && request.ack_timeout_seconds == 0 {
            let error = Error::new(ErrorKind::InvalidArgument, OPERATION).with_resource(id);
            return Err(error.with_message("ack_timeout is zero; it must be at least 1 second"));
        }
        self.check_support(id, policy).await.map_err(|error| error.with_operation(OPERATION))?;
        let create = |operation| self.send_subscription(operation, request, policy);
        if !options.if_not_exists.unwrap_or(true) {
            return create(Operation::once(OPERATION)).await;
        }
        let inspect = || self.existing_subscription(id, stream, &options.chosen);
        self.create_unless_exists(|| create(Operation::repeatable(OPERATION)), inspect).await
    }

    /// Refuses a policy on an upstream server, which would ignore it.
    async fn check_support(&self, id: &str, policy: &SubscriptionPolicy) -> Result<()> {
        let names: Vec<_> = policy.chosen_options().into_iter().map(typed).collect();
        if names.is_empty() || self.cluster.has_extensions().await? {
            return Ok(());
        }
        let text = format!("the server has no redelivery policies; leave out {}", names.join(", "));
        Err(Error::new(ErrorKind::Unimplemented, OPERATION).with_resource(id).with_message(text))
    }

    async fn send_subscription(
        &self,
        operation: Operation,
        request: &api::Subscription,
        policy: &SubscriptionPolicy,
    ) -> Result<(SubscriptionInfo, SubscriptionPolicy)> {
        let id = request.subscription_id.as_str();
        let keys = policy.to_metadata();
        let created = self.cluster.call(operation, Some(id), Target::Any, |mut client| {
            let mut request = Request::new(request.clone());
            *request.metadata_mut() = keys.clone();
            async move { client.create_subscription(request).await }
        });
        let created = created.await?;
        if policy.hold_records {
            self.warn_of_partial_hold(id, &request.stream_name).await;
        }
        Ok((created.into(), policy.clone()))
    }

    async fn existing_subscription(
        &self,
        id: &str,
        stream: &str,
        chosen: &ChosenSubscriptionSettings,
    ) -> Result<Existing<(SubscriptionInfo, SubscriptionPolicy)>> {
        let subscription = self.request_subscription(id, false).await?.subscription.unwrap_or_default();
        let policy = self.reported_policies(Selection::One(id)).await?.pop().unwrap_or_default();
        let comparison = chosen.compare(stream, &subscription, &policy);
        let resource = (subscription.into(), SubscriptionPolicy::from_wire(policy).1);
        Ok(Existing { resource, comparison, may_be_incomplete: false })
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
    /// [`describe_subscription`](Client::describe_subscription) returns them as named fields.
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
        let operation = Operation::read("get subscription");
        let target = Target::Subscription(id);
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
            .offset(StartFrom::Latest)
            .redeliver_on_disconnect(true)
            .backoff_base_ms(5)
            .backoff_max_ms(6)
            .strict_order(true)
            .dead_letter("dead", 3);
        assert_eq!(from_table.chosen.max_unacked_records, Some(i32::MAX));
        for row in option_table().iter().filter(|row| row.scope == OptionScope::Subscription) {
            from_table =
                from_table.set(row.name, if row.name == "order" { "key" } else { row.default }).unwrap();
        }
        assert_eq!(from_table.request("id", "s"), SubscriptionOptions::default().request("id", "s"));
        assert_eq!(from_table.if_not_exists, Some(true));
    }
}
