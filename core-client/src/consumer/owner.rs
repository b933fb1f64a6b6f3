//! Probes the owner of a subscription over the session's connection.

use super::idle_probe::{IdleProbe, ProbeKind, sleep_until};
use crate::cluster::{Cluster, NodeAddress, NodeClient, ProbeAction, SilencePolicy};
use crate::error::{Error, ErrorKind, Result};
use futures::future::BoxFuture;
use hstreamdb_proto::api::{
    EchoRequest, GetSubscriptionRequest, GetSubscriptionResponse, ListConsumersRequest,
    LookupSubscriptionRequest,
};
use hstreamdb_proto::metadata::STORED_CHECKPOINTS;
use std::time::Duration;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

/// The response to a probe.
pub(super) enum ProbeResponse {
    /// The subscription and its committed checkpoints.
    Subscription(Box<Response<GetSubscriptionResponse>>),
    /// Whether the consumer is attached.
    Attached(bool),
    /// The node is alive.
    Alive,
    /// Another node owns the subscription, but this node forwards its consumers.
    Forwards,
}

/// The subscription's owner, reached over the session's connection. Any response shows that the connection
/// works.
#[derive(Clone)]
pub(super) struct Owner {
    pub cluster: Cluster,
    pub node_client: NodeClient,
    pub address: NodeAddress,
    pub subscription: String,
    /// Timeout of one probe.
    pub timeout: Duration,
    /// Whether this node only forwards, because the client cannot reach the owner.
    pub passes_on: bool,
}

impl Owner {
    /// Sends a probe. `name` is the consumer's name.
    pub fn ask(&self, question: ProbeKind, name: String) -> BoxFuture<'static, Result<ProbeResponse>> {
        let mut client = self.node_client.client.clone();
        let id = self.subscription.clone();
        match question {
            ProbeKind::Subscription => self.within("get subscription", async move {
                let mut request = Request::new(GetSubscriptionRequest { id });
                request.metadata_mut().insert(STORED_CHECKPOINTS, MetadataValue::from_static("1"));
                let answer = client.get_subscription(request).await?;
                Ok(ProbeResponse::Subscription(Box::new(answer)))
            }),
            ProbeKind::Attached => self.within("list consumers", async move {
                let answer = client.list_consumers(ListConsumersRequest { subscription_id: id }).await?;
                Ok(ProbeResponse::Attached(
                    answer.get_ref().consumers.iter().any(|consumer| consumer.name == name),
                ))
            }),
            ProbeKind::Alive => self.within("echo", async move {
                client.echo(EchoRequest { msg: String::new() }).await?;
                Ok(ProbeResponse::Alive)
            }),
        }
    }

    /// Sends a probe during a session. A node that denies ownership but names itself in a lookup is
    /// forwarding for an unreachable owner, so reconnecting would not help.
    pub fn ask_in_session(
        &self,
        question: ProbeKind,
        name: String,
    ) -> BoxFuture<'static, Result<ProbeResponse>> {
        let asked = self.ask(question, name);
        let named = self.names_itself();
        let passes_on = self.passes_on;
        Box::pin(async move {
            match asked.await {
                Err(error) if error.kind() == ErrorKind::Routing && (passes_on || named.await) => {
                    Ok(ProbeResponse::Forwards)
                }
                answer => answer,
            }
        })
    }

    /// Whether a subscription lookup on this node returns the node itself.
    fn names_itself(&self) -> impl Future<Output = bool> + Send + 'static {
        let mut client = self.node_client.client.clone();
        let timeout = self.timeout;
        let cluster = self.cluster.clone();
        let address = self.address.clone();
        let request = LookupSubscriptionRequest { subscription_id: self.subscription.clone() };
        async move {
            let answer = tokio::time::timeout(timeout, client.lookup_subscription(request)).await;
            let Ok(Ok(answer)) = answer else { return false };
            cluster.address_of(answer.get_ref().server_node.as_ref()).is_ok_and(|named| named == address)
        }
    }

    /// Waits until the node has been silent for too long, or another call to it has failed.
    pub fn next_probe_action(&self) -> BoxFuture<'static, ProbeAction> {
        let cluster = self.cluster.clone();
        let address = self.address.clone();
        let line = self.node_client.state.clone();
        Box::pin(async move { cluster.listen(&address, &line).await })
    }

    /// Waits until the connection is found to be broken, probing it once per `interval`.
    pub fn until_unresponsive(&self, interval: Duration) -> BoxFuture<'static, Error> {
        let owner = self.clone();
        Box::pin(async move {
            let mut idle_probe = IdleProbe::new(interval, Instant::now());
            loop {
                tokio::select! {
                    () = sleep_until(idle_probe.due()) => {}
                    action = owner.next_probe_action() => if let ProbeAction::Abandon(error) = action {
                        return error.with_operation("consume").with_resource(owner.subscription);
                    }
                }
                let answer = owner.ask(ProbeKind::Alive, String::new()).await;
                let now = Instant::now();
                match answer {
                    Err(error) if error.kind() == ErrorKind::Timeout => {
                        if idle_probe.unanswered(now) {
                            return error;
                        }
                    }
                    Err(error) if error.is_transport() => return error,
                    Ok(_) | Err(_) => idle_probe.await_response(now),
                }
            }
        })
    }

    fn within(
        &self,
        operation: &'static str,
        call: impl Future<Output = Result<ProbeResponse, Status>> + Send + 'static,
    ) -> BoxFuture<'static, Result<ProbeResponse>> {
        let timeout = self.timeout;
        let address = self.address.clone();
        let subscription = self.subscription.clone();
        let cluster = self.cluster.clone();
        let node_client = self.node_client.clone();
        Box::pin(async move {
            let answered = cluster.await_response(&address, &node_client, SilencePolicy::Session, call);
            let error =
                match node_client.state.download().await_response(Duration::ZERO, timeout, answered).await {
                    Some(Ok(Ok(answer))) => {
                        cluster.trust(&address);
                        return Ok(answer);
                    }
                    Some(Ok(Err(status))) => Error::from_status(operation, &status),
                    Some(Err(silent)) => silent.with_operation(operation),
                    None => Error::new(ErrorKind::Timeout, operation)
                        .with_message(format!("no answer within {timeout:?}"))
                        .with_transport(true)
                        .with_retryable(true),
                };
            // Any response shows that the node is alive, unless it comes from another cluster.
            if !error.is_transport() {
                cluster.trust(&address);
            } else if error.is_other_cluster() {
                cluster.note_dedicated_failure(&address, &error);
            }
            // Probes have no side effects.
            Err(error.with_node(address).with_resource(subscription).with_may_have_been_applied(false))
        })
    }
}
