//! Relays a consumer's call to the owner of its subscription.
//!
//! One message is in flight in each direction, and messages for the consumer are charged to the delivery
//! memory budget. A consumer that stops reading therefore applies back-pressure only to its own call on the
//! owner. The call ends when either side ends it, or as soon as the owner is declared dead.

use super::call::{Call, Requests, Responses, unavailable};
use crate::cluster::NodeId;
use crate::limits::{Charge, hand_over};
use crate::node_state::access::Access;
use crate::routing::peer::Peer;
use crate::store::background;
use futures::StreamExt as _;
use hstreamdb_proto::api::{StreamingFetchRequest, StreamingFetchResponse};
use hstreamdb_proto::metadata;
use prost::Message as _;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

/// Time allowed for the owner to start serving. It may have to wait until the previous owner has certainly
/// stopped.
const OWNER_TIMEOUT: Duration = Duration::from_secs(30);

/// Time allowed for the owner to read the last requests of a disconnected consumer.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A message with its memory charge, or the status that ends the consumer's call.
type Relayed = Result<(StreamingFetchResponse, Charge), Status>;

pub(super) async fn relay(node: &Access, owner: NodeId, call: Call) -> Result<Response<Responses>, Status> {
    let permit = node.peers.place().ok_or_else(|| {
        unavailable(
            "this node is at its limit of relayed consumers; look the subscription up and call its node",
        )
    })?;
    let Some(member) = node.members().get(owner).cloned() else {
        return Err(unavailable(format!(
            "node {owner} serves the subscription, and this node does not know it yet"
        )));
    };
    let owner = Peer::new(node, &member, "serves the subscription");
    let mut client = owner.client().map_err(unavailable)?;

    let broken = CancellationToken::new();
    let keys = owner.identity_metadata(&call.origin).map_err(unavailable)?;
    let direct = member.advertised.through(call.origin.listener.as_deref()).first().map(ToString::to_string);
    let mut request = Request::new(forward(call.first, call.rest, broken.clone()));
    *request.metadata_mut() = keys;
    let answer = tokio::select! {
        answer = tokio::time::timeout(OWNER_TIMEOUT, client.streaming_fetch(request)) => match answer {
            Ok(answer) => answer.map_err(|status| client_status(&owner, status))?,
            Err(_) => return Err(unavailable(owner.unreachable_reason(&format!("no answer within {OWNER_TIMEOUT:?}")))),
        },
        why = owner.lost() => return Err(unavailable(why)),
        () = broken.cancelled() => return Err(Status::cancelled("the consumer went away")),
    };
    let (mut keys, messages, _) = answer.into_parts();
    if let Some(direct) = direct.and_then(|direct| direct.parse().ok()) {
        keys.insert(metadata::SUBSCRIPTION_OWNER, direct);
    }
    let (sender, receiver) = mpsc::channel(1);
    background::spawn(pass_back(owner, messages, broken, sender, permit));
    let mut response = Response::new(responses(receiver));
    *response.metadata_mut() = keys;
    Ok(response)
}

/// Yields the consumer's requests, up to the last one received before it disconnected.
fn forward(
    first: StreamingFetchRequest,
    rest: Requests,
    broken: CancellationToken,
) -> impl futures::Stream<Item = StreamingFetchRequest> + Send + 'static {
    let rest = futures::stream::unfold((rest, broken), |(mut rest, broken)| async move {
        match rest.next().await {
            Some(Ok(message)) => Some((message, (rest, broken))),
            None => None,
            Some(Err(_)) => {
                broken.cancel();
                None
            }
        }
    });
    futures::stream::iter([first]).chain(rest)
}

/// Relays the owner's responses until either side ends. Dropping `messages` cancels the call on the owner,
/// including requests still in flight.
async fn pass_back(
    owner: Peer,
    mut messages: Streaming<StreamingFetchResponse>,
    broken: CancellationToken,
    sender: mpsc::Sender<Relayed>,
    _permit: OwnedSemaphorePermit,
) {
    let pass = async {
        loop {
            let message = match messages.message().await {
                Ok(Some(message)) => message,
                Ok(None) => return,
                Err(status) => {
                    // Fails if the consumer has disconnected.
                    let _ = sender.send(Err(client_status(&owner, status))).await;
                    return;
                }
            };
            let charge = owner.node.deliveries.reserve(message.encoded_len()).await;
            if sender.send(Ok((message, charge))).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = pass => return,
        () = broken.cancelled() => {}
        () = sender.closed() => {}
        why = owner.lost() => {
            let _ = sender.send(Err(unavailable(why))).await;
            return;
        }
    }
    // The consumer may have acknowledged records just before it disconnected. The owner ends the call after
    // reading those acknowledgements.
    let read = async { while let Ok(Some(_)) = messages.message().await {} };
    let _ = tokio::time::timeout(DRAIN_TIMEOUT, read).await;
}

fn responses(receiver: mpsc::Receiver<Relayed>) -> Responses {
    futures::stream::unfold(Some(receiver), |receiver| async move {
        let mut receiver = receiver?;
        match receiver.recv().await? {
            Ok((message, charge)) => {
                hand_over(charge);
                Some((Ok(message), Some(receiver)))
            }
            Err(status) => Some((Err(status), None)),
        }
    })
    .boxed()
}

/// Passes on the owner's status unchanged, and converts a transport failure to UNAVAILABLE.
fn client_status(owner: &Peer, status: Status) -> Status {
    owner.transport_failure(&status).map_or(status, unavailable)
}
