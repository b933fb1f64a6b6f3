//! What the owner of a subscription is asked beside the session, over the same connection.

use super::idle_probe::{IdleProbe, ProbeKind, sleep_until};
use crate::cluster::{Cluster, NodeAddress, NodeClient, ProbeAction, SilencePolicy};
use crate::error::{Error, ErrorKind, Result};
use futures::future::BoxFuture;
use hstreamdb_proto::api::{
    EchoRequest, GetSubscriptionRequest, GetSubscriptionResponse, ListConsumersRequest,
    LookupSubscriptionRequest,
};
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Response, Status};

/// What it said.
pub(super) enum ProbeResponse {
    /// The subscription and its committed checkpoints.
    Subscription(Box<Response<GetSubscriptionResponse>>),
    /// Whether the consumer is attached.
    Attached(bool),
    /// That it is there.
    Alive,
    /// That another node owns the subscription, and that consumers of it are served here all the same.
    PassesOn,
}

/// The owner, over the session's own connection: an answer shows that the connection works.
#[derive(Clone)]
pub(super) struct Owner {
    pub cluster: Cluster,
    pub contact: NodeClient,
    pub address: NodeAddress,
    pub subscription: String,
    /// For one question.
    pub timeout: Duration,
    /// Whether this is another node, called because the client cannot reach the owner.
    pub passes_on: bool,
}

impl Owner {
    /// Asks. `name` is the consumer's.
    pub fn ask(&self, question: ProbeKind, name: String) -> BoxFuture<'static, Result<ProbeResponse>> {
        let (mut client, id) = (self.contact.client.clone(), self.subscription.clone());
        match question {
            ProbeKind::Subscription => self.within("get subscription", async move {
                let answer = client.get_subscription(GetSubscriptionRequest { id }).await?;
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

    /// Asks during a session. A node that says that another one owns the subscription, and yet names itself as the place for
    /// its consumers, passes them on because we cannot reach the owner: nowhere would be better than here.
    pub fn ask_in_session(
        &self,
        question: ProbeKind,
        name: String,
    ) -> BoxFuture<'static, Result<ProbeResponse>> {
        let (asked, named, passes_on) = (self.ask(question, name), self.names_itself(), self.passes_on);
        Box::pin(async move {
            match asked.await {
                Err(error) if error.kind() == ErrorKind::Routing && (passes_on || named.await) => {
                    Ok(ProbeResponse::PassesOn)
                }
                answer => answer,
            }
        })
    }

    /// Whether it sends consumers of the subscription to where we are.
    fn names_itself(&self) -> impl Future<Output = bool> + Send + 'static {
        let (mut client, timeout) = (self.contact.client.clone(), self.timeout);
        let (cluster, address) = (self.cluster.clone(), self.address.clone());
        let request = LookupSubscriptionRequest { subscription_id: self.subscription.clone() };
        async move {
            let answer = tokio::time::timeout(timeout, client.lookup_subscription(request)).await;
            let Ok(Ok(answer)) = answer else { return false };
            cluster.address_of(answer.get_ref().server_node.as_ref()).is_ok_and(|named| named == address)
        }
    }

    /// Resolves when nothing has been heard of the node for long, or something else failed on the way to it.
    pub fn next_probe_action(&self) -> BoxFuture<'static, ProbeAction> {
        let (cluster, address) = (self.cluster.clone(), self.address.clone());
        let line = self.contact.line.clone();
        Box::pin(async move { cluster.listen(&address, &line).await })
    }

    /// Resolves when the connection is found not to work any more. While nothing is heard it is asked once per interval.
    pub fn until_unresponsive(&self, interval: Duration) -> BoxFuture<'static, Error> {
        let owner = self.clone();
        Box::pin(async move {
            let mut idle_probe = IdleProbe::new(interval, Instant::now());
            loop {
                tokio::select! {
                    () = sleep_until(idle_probe.due()) => {}
                    word = owner.next_probe_action() => if let ProbeAction::Leave(error) = word {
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
                    Ok(_) | Err(_) => idle_probe.answered(now),
                }
            }
        })
    }

    fn within(
        &self,
        operation: &'static str,
        call: impl Future<Output = Result<ProbeResponse, Status>> + Send + 'static,
    ) -> BoxFuture<'static, Result<ProbeResponse>> {
        let (timeout, address, subscription) =
            (self.timeout, self.address.clone(), self.subscription.clone());
        let (cluster, contact) = (self.cluster.clone(), self.contact.clone());
        Box::pin(async move {
            let answered = cluster.answered(&address, &contact, SilencePolicy::Session, call);
            let error = match tokio::time::timeout(timeout, answered).await {
                Ok(Ok(Ok(answer))) => {
                    cluster.trust(&address);
                    return Ok(answer);
                }
                Ok(Ok(Err(status))) => Error::from_status(operation, &status),
                Ok(Err(silent)) => silent.with_operation(operation),
                Err(_) => Error::new(ErrorKind::Timeout, operation)
                    .with_message(format!("no answer within {timeout:?}"))
                    .with_transport(true)
                    .with_retryable(true),
            };
            // Whatever it said, it is there, unless it is another cluster that speaks.
            if !error.is_transport() {
                cluster.trust(&address);
            } else if error.is_other_cluster() {
                cluster.mark_suspect(&address, &error);
            }
            // Asking changes nothing.
            Err(error.with_node(address).with_resource(subscription).with_may_have_been_applied(false))
        })
    }
}
