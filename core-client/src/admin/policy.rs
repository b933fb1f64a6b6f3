//! The redelivery policy of a subscription: the settings that the upstream protocol lacks.

use crate::named_enum::named_enum;
use crate::{
    client::Client,
    cluster::Target,
    error::{Error, ErrorKind, Result},
    retry::Operation,
    value::described,
};
use hstreamdb_proto::{management as wire, metadata};
use std::collections::HashMap;
use tonic::metadata::{BinaryMetadataValue, MetadataMap, MetadataValue};

named_enum! {
    /// The order in which the records of a subscription take effect.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
    pub enum Order {
        /// A record starts only when the earlier records of its key are settled, or ahead of it in the same batch or
        /// loop.
        #[default]
        Key = "key",
        /// Records wait for no other record.
        None = "none",
    }
}

impl Order {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Order::VARIANTS.iter().copied().find(|order| order.name() == name)
    }

    pub(super) fn to_wire(self) -> wire::Order {
        match self {
            Order::Key => wire::Order::Key,
            Order::None => wire::Order::None,
        }
    }
}

described! {
    /// The settings of a subscription that control redelivery. Each field is the option of the same name.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct SubscriptionPolicy {
        /// Whether the records of a disconnected consumer are redelivered without waiting for the ack timeout.
        pub redeliver_on_disconnect: bool,
        /// Number of deliveries after which a record moves to the dead-letter stream, or 0 if there is no limit.
        pub max_deliveries: u32,
        /// The dead-letter stream, if there is one.
        pub dead_letter_stream: Option<String>,
        /// Milliseconds before the first redelivery of a failed record, or 0 if there is no back-off.
        pub backoff_base_ms: u32,
        /// Maximum milliseconds before a redelivery, or 0 for the default.
        pub backoff_max_ms: u32,
        /// Whether every consumer gets one record of a key at a time.
        pub strict_order: bool,
        /// Whether all consumers share every shard.
        pub shared: bool,
        /// Whether the stream keeps its records until the subscription has acknowledged them.
        pub hold_records: bool,
        /// Whether `create_queue` has created the subscription. There is no such option.
        pub job_queue: bool,
        /// Whether a record waits for the earlier records of its key.
        pub order: Order,
    }
}

impl SubscriptionPolicy {
    /// Encodes the settings that differ from the default as metadata of `CreateSubscription`.
    pub(super) fn to_metadata(&self) -> MetadataMap {
        let mut keys = MetadataMap::new();
        for (key, is_set) in [
            (metadata::REDELIVER_ON_DISCONNECT, self.redeliver_on_disconnect),
            (metadata::STRICT_ORDER, self.strict_order),
            (metadata::SHARED, self.shared),
            (metadata::HOLD_RECORDS, self.hold_records),
        ] {
            if is_set {
                keys.insert(key, MetadataValue::from_static("true"));
            }
        }
        for (key, number) in [
            (metadata::MAX_DELIVERIES, self.max_deliveries),
            (metadata::BACKOFF_BASE_MS, self.backoff_base_ms),
            (metadata::BACKOFF_MAX_MS, self.backoff_max_ms),
        ] {
            if number > 0 {
                keys.insert(key, number.into());
            }
        }
        if self.is_unordered() {
            keys.insert(metadata::ORDER, MetadataValue::from_static(self.order.name()));
        }
        if let Some(stream) = &self.dead_letter_stream {
            keys.insert_bin(metadata::DEAD_LETTER_STREAM, BinaryMetadataValue::from_bytes(stream.as_bytes()));
        }
        keys
    }

    /// Returns whether the order is off although the other settings would give one.
    fn is_unordered(&self) -> bool {
        self.order == Order::None && (self.strict_order || !self.shared)
    }

    /// Returns the names of the options that differ from the default.
    pub(super) fn chosen_options(&self) -> Vec<&'static str> {
        let options = [
            ("redeliver_on_disconnect", self.redeliver_on_disconnect),
            ("max_deliveries", self.max_deliveries > 0),
            ("dead_letter_stream", self.dead_letter_stream.is_some()),
            ("backoff_base_ms", self.backoff_base_ms > 0),
            ("backoff_max_ms", self.backoff_max_ms > 0),
            ("order", self.is_unordered()),
            ("strict_order", self.strict_order),
            ("shared", self.shared),
            ("hold_records", self.hold_records),
        ];
        options.into_iter().filter(|(_, is_chosen)| *is_chosen).map(|(name, _)| name).collect()
    }

    /// Returns the id of the subscription, and its policy.
    pub(super) fn from_wire(policy: wire::SubscriptionPolicy) -> (String, Self) {
        let redelivery = policy.redelivery.unwrap_or_default();
        let queue = policy.queue.unwrap_or_default();
        // The server accepts at most one day.
        let milliseconds = |ms| u32::try_from(ms).unwrap_or(u32::MAX);
        let settings = SubscriptionPolicy {
            redeliver_on_disconnect: redelivery.redeliver_on_disconnect,
            max_deliveries: wire::max_deliveries_of(redelivery.max_deliveries),
            dead_letter_stream: redelivery.dead_letter_stream,
            backoff_base_ms: milliseconds(queue.backoff_base_ms),
            backoff_max_ms: milliseconds(queue.backoff_max_ms),
            order: if queue.effective_order() == wire::Order::None { Order::None } else { Order::Key },
            strict_order: queue.strict_order,
            shared: queue.shared,
            hold_records: policy.hold_records,
            job_queue: queue.job_queue,
        };
        (policy.subscription_id, settings)
    }
}

/// A selection of subscriptions.
#[derive(Debug, Clone, Copy)]
pub(super) enum Selection<'a> {
    One(&'a str),
    /// Those whose id begins with the prefix, or all.
    Prefix(Option<&'a str>),
}

impl Client {
    /// Returns the redelivery policy of a subscription. In the other languages, it is the field `policy` of a
    /// subscription.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument` for a malformed id, `Unimplemented` if the server lacks the call.
    pub async fn subscription_policy(&self, id: &str) -> Result<SubscriptionPolicy> {
        self.policies(Selection::One(id)).await?.remove(id).ok_or_else(|| {
            Error::new(ErrorKind::Unimplemented, "get subscription policy")
                .with_resource(id)
                .with_message("the server does not report policies")
        })
    }

    /// Returns policies by subscription id. The result is empty on an upstream server.
    pub(super) async fn policies(&self, of: Selection<'_>) -> Result<HashMap<String, SubscriptionPolicy>> {
        Ok(self.reported_policies(of).await?.into_iter().map(SubscriptionPolicy::from_wire).collect())
    }

    /// Like [`policies`](Self::policies), as the server sends them.
    pub(super) async fn reported_policies(&self, of: Selection<'_>) -> Result<Vec<wire::SubscriptionPolicy>> {
        if !self.cluster.has_extensions().await? {
            return Ok(Vec::new());
        }
        let operation = Operation::read("get subscription policy");
        match of {
            Selection::One(id) => {
                let request = wire::GetSubscriptionPolicyRequest { subscription_id: id.to_owned() };
                self.manage(operation, Some(id), Target::Any, request).await.map(|policy| vec![policy])
            }
            Selection::Prefix(prefix) => {
                let request =
                    wire::ListSubscriptionPoliciesRequest { prefix: prefix.unwrap_or_default().to_owned() };
                self.manage(operation, prefix, Target::Any, request).await.map(|listed| listed.policies)
            }
        }
    }
}
