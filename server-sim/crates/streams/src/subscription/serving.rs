//! Subscriptions that this node serves, and why it does not serve others.

use super::fetch::{Caller, Fetch};
use super::live::LiveSubscription;
use super::state::ConsumerSettings;
use crate::error::{Class, Result, ServerError};
use futures::Stream;
use hstream_cluster::NodeId;
use hstream_cluster::ownership::ClaimError;
use hstreamdb_proto::api::StreamingFetchRequest;
use std::sync::Arc;
use tonic::Status;

/// Whether a subscription without an owner is taken although it would be placed on another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claiming {
    /// No: for calls of clients.
    IfPlacedHere,
    /// Yes: for calls that another node passed on.
    Anyhow,
}

/// Why a subscription cannot be fetched from here.
#[derive(Debug, Clone, PartialEq)]
pub enum NotServed {
    /// Another node serves it, or is to.
    Elsewhere(NodeId),
    /// It cannot be.
    Refused(ServerError),
}

impl From<ClaimError> for NotServed {
    fn from(error: ClaimError) -> Self {
        match error {
            ClaimError::Elsewhere(node) => NotServed::Elsewhere(node),
            error => NotServed::Refused(error.into()),
        }
    }
}

impl From<ServerError> for NotServed {
    fn from(error: ServerError) -> Self {
        NotServed::Refused(error)
    }
}

impl From<NotServed> for ServerError {
    fn from(not_served: NotServed) -> Self {
        match not_served {
            NotServed::Elsewhere(node) => ClaimError::Elsewhere(node).into(),
            NotServed::Refused(error) => error,
        }
    }
}

/// A subscription that this node serves.
#[derive(Debug)]
pub struct Serving(pub(super) Arc<LiveSubscription>);

impl Serving {
    /// Attaches the consumer that `first` names; the rest of `requests` are its acknowledgements.
    ///
    /// # Errors
    /// [`Class::SubscriptionInvalidError`], [`Class::ConsumerExists`].
    pub fn attach<S>(self, first: &StreamingFetchRequest, requests: S, caller: Caller) -> Result<Fetch>
    where
        S: Stream<Item = Result<StreamingFetchRequest, Status>> + Send + Unpin + 'static,
    {
        let live = self.0;
        let Caller {
            uri,
            user_agent,
            confirm,
            incarnation,
            instance,
            credit,
            record_limit,
            short_ids,
            reports,
            memory,
        } = caller;
        check_incarnation(&live, first, incarnation)?;
        // After a reconnect a client may begin with what it could not acknowledge before; nothing of that is to go to it again.
        live.ack(&first.ack_ids, incarnation.is_some());
        let name = first.consumer_name.clone();
        let (consumer, outbox) = live.attach(ConsumerSettings {
            name,
            uri,
            user_agent,
            confirm,
            instance,
            credit,
            record_limit,
            reports,
            memory,
        })?;
        Ok(Fetch::new(live, consumer, outbox, incarnation.is_some(), short_ids, reports, requests))
    }

    /// Takes what `first` acknowledges, without a consumer, and returns once that is durable.
    ///
    /// # Errors
    /// [`Class::SubscriptionInvalidError`] if the acknowledgements are for another incarnation; what the store reports.
    pub async fn acknowledge(self, first: &StreamingFetchRequest, incarnation: Option<u64>) -> Result<()> {
        let live = self.0;
        check_incarnation(&live, first, incarnation)?;
        live.ack(&first.ack_ids, incarnation.is_some());
        live.flush().await
    }
}

fn check_incarnation(
    live: &LiveSubscription,
    first: &StreamingFetchRequest,
    known: Option<u64>,
) -> Result<()> {
    if known.is_none_or(|known| known == live.incarnation()) {
        return Ok(());
    }
    // A consumer comes back once it has learned the new one.
    let text = format!("subscription {} was moved or created again", first.subscription_id);
    Err(ServerError::new(Class::SubscriptionInvalidError, text))
}
