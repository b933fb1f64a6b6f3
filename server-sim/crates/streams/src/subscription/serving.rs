//! Attaches consumers to a subscription that this node owns.

use super::fetch::{Caller, Fetch, GrantedLease};
use super::live::LiveSubscription;
use super::state::{ConsumerSettings, Sender};
use crate::error::{Class, Result, ServerError};
use futures::Stream;
use hstream_cluster::NodeId;
use hstream_cluster::ownership::ClaimError;
use hstreamdb_proto::api::StreamingFetchRequest;
use hstreamdb_proto::sessions::SessionKind;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// Whether to claim an unowned subscription whose placement is on another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Claiming {
    /// Claim it only if it is placed on this node. Used for client calls.
    IfPlacedHere,
    /// Claim it regardless of placement. Used for forwarded calls.
    Anyhow,
}

/// The reason this node cannot serve a subscription.
#[derive(Debug, Clone, PartialEq)]
pub enum NotServed {
    /// Another node owns it or should own it.
    Elsewhere(NodeId),
    /// The request failed.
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
        self.attach_with_lease(first, requests, caller, None)
    }

    /// Like [`Serving::attach`], and grants a lease to a consumer that has an instance and version 2 of the reports.
    ///
    /// # Errors
    /// As [`Serving::attach`].
    pub fn attach_with_lease<S>(
        self,
        first: &StreamingFetchRequest,
        requests: S,
        caller: Caller,
        lease: Option<Duration>,
    ) -> Result<Fetch>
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
            keeps_key_order,
            memory,
        } = caller;
        check_incarnation(&live, first, incarnation)?;
        let lease = lease.filter(|_| instance.as_ref().is_some_and(|id| !id.is_empty()));
        let kind = SessionKind::new(reports, lease);
        let mut sender =
            Sender { is_informed: incarnation.is_some(), with_lease: None, follows_fetch: false };
        // A reconnecting client may start with pending acknowledgements. Apply them before delivering, which with a
        // lease begins only later.
        if !kind.resumes() {
            live.ack(&first.ack_ids, sender);
        }
        let name = first.consumer_name.clone();
        let (consumer, outbox) = live.attach(ConsumerSettings {
            name,
            uri,
            user_agent,
            confirm,
            instance,
            credit,
            record_limit,
            kind,
            keeps_key_order,
            memory,
        })?;
        let lease = kind.lease().map(|duration| {
            let state = live.state();
            GrantedLease {
                duration,
                is_continued: state.is_continued(consumer),
                is_awaited: state.is_awaited(consumer),
                keeps_key_order: state.keeps_key_order(consumer),
            }
        });
        if kind.resumes() {
            sender.with_lease = Some(consumer);
            live.ack(&first.ack_ids, sender);
        }
        let mut fetch =
            Fetch::new(live, consumer, outbox, sender, short_ids, kind.reports_starts(), requests);
        fetch.lease = lease;
        Ok(fetch)
    }

    /// Durably applies the acknowledgements in `first` without attaching a consumer.
    ///
    /// # Errors
    /// Returns [`Class::SubscriptionInvalidError`] if they are for another incarnation, or any store error.
    pub async fn acknowledge(self, first: &StreamingFetchRequest, incarnation: Option<u64>) -> Result<()> {
        let live = self.0;
        check_incarnation(&live, first, incarnation)?;
        live.ack(
            &first.ack_ids,
            Sender { is_informed: incarnation.is_some(), with_lease: None, follows_fetch: true },
        );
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
    // The consumer reconnects after it has learned the new incarnation.
    let text = format!("subscription {} was moved or created again", first.subscription_id);
    Err(ServerError::explained(Class::SubscriptionInvalidError, text))
}
