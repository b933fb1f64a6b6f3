//! Changes the settings of existing subscriptions.

use super::policy::{Order, SubscriptionPolicy};
use crate::{client::Client, cluster::Target, error::Result, retry::Operation, value::described};
use hstreamdb_proto::management as wire;

/// New settings for [`Client::alter_subscription`]. A setting that is not set stays unchanged.
///
/// ```no_run
/// # async fn example(client: hstreamdb::Client) -> hstreamdb::Result<()> {
/// use hstreamdb::admin::AlterSubscriptionOptions;
///
/// let options = AlterSubscriptionOptions::new().ack_timeout_secs(30).backoff_base_ms(500);
/// let settings = client.alter_subscription("billing", options).await?;
/// assert_eq!(settings.ack_timeout_secs, 30);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use]
pub struct AlterSubscriptionOptions {
    pub(crate) ack_timeout_secs: Option<u32>,
    pub(crate) max_unacked_records: Option<u32>,
    pub(crate) redeliver_on_disconnect: Option<bool>,
    pub(crate) max_deliveries: Option<u32>,
    pub(crate) dead_letter_stream: Option<String>,
    pub(crate) backoff_base_ms: Option<u32>,
    pub(crate) backoff_max_ms: Option<u32>,
    pub(crate) hold_records: Option<bool>,
    pub(crate) backoff_on_lost_worker: Option<bool>,
    pub(crate) shared: Option<bool>,
    pub(crate) order: Option<Order>,
    pub(crate) strict_order: Option<bool>,
    pub(crate) resume: Option<bool>,
}

impl AlterSubscriptionOptions {
    /// Returns options that change nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the ack timeout in seconds, from 1 to 2^31 - 1. A shorter one also applies to the records in flight.
    pub fn ack_timeout_secs(mut self, seconds: u32) -> Self {
        self.ack_timeout_secs = Some(seconds);
        self
    }

    /// Sets the number of unacknowledged records at which the server suspends delivery, up to 2^31 - 1. With 0,
    /// nothing is delivered.
    pub fn max_unacked_records(mut self, records: u32) -> Self {
        self.max_unacked_records = Some(records);
        self
    }

    /// Sets whether the records of a disconnected consumer are redelivered without waiting for the ack timeout.
    pub fn redeliver_on_disconnect(mut self, at_once: bool) -> Self {
        self.redeliver_on_disconnect = Some(at_once);
        self
    }

    /// Sets the number of deliveries after which a record moves to the dead-letter stream. 0 removes the limit and
    /// the dead-letter stream.
    pub fn max_deliveries(mut self, deliveries: u32) -> Self {
        self.max_deliveries = Some(deliveries);
        self
    }

    /// Sets the dead-letter stream, which must already exist. Without a delivery limit, only rejected records move
    /// there.
    pub fn dead_letter_stream(mut self, stream: impl Into<String>) -> Self {
        self.dead_letter_stream = Some(stream.into());
        self
    }

    /// Sets the delay in milliseconds before the first redelivery of a failed record, up to 24 hours. 0 removes the
    /// back-off. Running delays keep their end.
    pub fn backoff_base_ms(mut self, ms: u32) -> Self {
        self.backoff_base_ms = Some(ms);
        self
    }

    /// Sets the maximum delay in milliseconds before a redelivery, from the base to 24 hours. 0 means 10 minutes, or
    /// the base if that is longer.
    pub fn backoff_max_ms(mut self, ms: u32) -> Self {
        self.backoff_max_ms = Some(ms);
        self
    }

    /// Sets whether the stream keeps its records until the subscription has acknowledged them. Ending a hold deletes
    /// the records that only the hold has kept.
    pub fn hold_records(mut self, holds: bool) -> Self {
        self.hold_records = Some(holds);
        self
    }

    /// Sets whether a record that was running at two lost workers waits for the back-off.
    pub fn backoff_on_lost_worker(mut self, backs_off: bool) -> Self {
        self.backoff_on_lost_worker = Some(backs_off);
        self
    }

    /// Sets whether all consumers share every shard. No consumer may be attached, and the acknowledgements are kept.
    ///
    /// To share a subscription, also set its [`order`](Self::order).
    pub fn shared(mut self, is_shared: bool) -> Self {
        self.shared = Some(is_shared);
        self
    }

    /// Sets whether a record waits for the earlier records of its key. No consumer may be attached.
    pub fn order(mut self, order: Order) -> Self {
        self.order = Some(order);
        self
    }

    /// Delivers one record of a key at a time, also to upstream's consumers. No consumer may be attached.
    pub fn strict_order(mut self, is_strict: bool) -> Self {
        self.strict_order = Some(is_strict);
        self
    }

    /// Sets whether to end a pause. A maximum of 0 unacknowledged records then becomes the one from before the pause,
    /// and any other stays.
    ///
    /// If the earlier maximum is unknown, [`max_unacked_records`](Self::max_unacked_records) applies, or else 10,000.
    pub fn resume(mut self, resumes: bool) -> Self {
        self.resume = Some(resumes);
        self
    }
}

described! {
    /// The settings of a subscription after a change.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct SubscriptionSettings {
        /// Seconds after which the server redelivers an unacknowledged record.
        pub ack_timeout_secs: u32,
        /// Number of unacknowledged records at which the server suspends delivery.
        pub max_unacked_records: u32,
        /// The settings that control redelivery.
        pub policy: SubscriptionPolicy,
        /// Whether a record that was running at two lost workers waits for the back-off.
        pub backoff_on_lost_worker: bool,
    }
}

impl Client {
    /// Changes the settings of a subscription. Attached consumers keep running.
    /// If one setting is invalid, none changes.
    ///
    /// # Errors
    /// - `NotFound` if the subscription or the dead-letter stream does not exist.
    /// - `InvalidArgument` for a malformed id, or if no setting is given or one is invalid.
    /// - `FailedPrecondition` for a change of the sharing or the order of a job queue, or while there are consumers.
    /// - `PermissionDenied` unless the token may read the stream. With a dead-letter stream, a change of the ack
    ///   timeout, the back-off or the delivery limit also needs the right to write to that stream. A hold needs the
    ///   right to manage the stream.
    /// - `Unimplemented` on an upstream server.
    /// - `OutcomeUnknown` if the connection broke after the request was sent. The call can be repeated.
    pub async fn alter_subscription(
        &self,
        id: &str,
        options: AlterSubscriptionOptions,
    ) -> Result<SubscriptionSettings> {
        let request = wire::AlterSubscriptionRequest {
            subscription_id: id.to_owned(),
            ack_timeout_secs: options.ack_timeout_secs,
            max_unacked_records: options.max_unacked_records,
            redeliver_on_disconnect: options.redeliver_on_disconnect,
            max_deliveries: options.max_deliveries,
            dead_letter_stream: options.dead_letter_stream,
            backoff_base_ms: options.backoff_base_ms.map(u64::from),
            backoff_max_ms: options.backoff_max_ms.map(u64::from),
            hold_records: options.hold_records,
            backoff_on_lost_worker: options.backoff_on_lost_worker,
            shared: options.shared,
            strict_order: options.strict_order,
            order: options.order.map(Order::to_wire).unwrap_or_default().into(),
            resume: options.resume.unwrap_or(false),
        };
        let operation = Operation::once("alter subscription");
        let wire::SubscriptionSettings { ack_timeout_secs, max_unacked_records, policy } =
            self.manage(operation, Some(id), Target::Subscription(id), request).await?;
        let backs_off = policy.as_ref().and_then(|policy| policy.queue?.backoff_on_lost_worker);
        let (_, policy) = SubscriptionPolicy::from_wire(policy.unwrap_or_default());
        if options.hold_records == Some(true)
            && let Ok((subscription, _)) = self.get_subscription(id).await
        {
            self.warn_of_partial_hold(id, &subscription.stream).await;
        }
        Ok(SubscriptionSettings {
            ack_timeout_secs,
            max_unacked_records,
            policy,
            backoff_on_lost_worker: backs_off.unwrap_or(false),
        })
    }
}
