//! A consumer's call, passed on to the owner of its subscription.
//!
//! One message at a time is under way in each direction, and what goes to the consumer is charged to the memory for
//! deliveries, so a consumer that does not read holds up its owner and nobody else. The call ends when either side does,
//! and as soon as the owner is found dead.

use super::super::peer::Peer;
use super::call::{Call, Requests, Responses, unavailable};
use crate::cluster::NodeId;
use crate::limits::{Charge, hand_over};
use crate::node::access::Access;
use crate::store::background;
use futures::StreamExt as _;
use hstreamdb_proto::api::{StreamingFetchRequest, StreamingFetchResponse};
use hstreamdb_proto::metadata;
use prost::Message as _;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

/// How long the owner may take until it serves: it may have to wait until the one before it certainly does not.
const OWNER_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the owner may take to read the last requests of a consumer that has gone.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// How the end of the call comes to the consumer, or a message with what it is charged.
type Relayed = Result<(StreamingFetchResponse, Charge), Status>;

pub(super) async fn relay(node: &Access, owner: NodeId, call: Call) -> Result<Response<Responses>, Status> {
    let place = node.peers.place().ok_or_else(|| {
        unavailable(
            "this node passes on as many consumers as it can; look the subscription up and call its node",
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
    background::spawn(pass_back(owner, messages, broken, sender, place));
    let mut response = Response::new(responses(receiver));
    *response.metadata_mut() = keys;
    Ok(response)
}

/// What the consumer sends, up to the last message that came before it broke off.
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

/// Passes on what the owner sends, until either side ends. Dropping `messages` cancels the call at the owner, and with it what
/// is on its way there.
async fn pass_back(
    owner: Peer,
    mut messages: Streaming<StreamingFetchResponse>,
    broken: CancellationToken,
    sender: mpsc::Sender<Relayed>,
    _place: OwnedSemaphorePermit,
) {
    let pass = async {
        loop {
            let message = match messages.message().await {
                Ok(Some(message)) => message,
                Ok(None) => return,
                Err(status) => {
                    // Fails if nobody listens.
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
    // The consumer may have acknowledged just before it went. The owner ends the call when it has read that.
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

/// What the owner said, as it was said; what the way to it did is ours to tell.
fn client_status(owner: &Peer, status: Status) -> Status {
    owner.transport_failure(&status).map_or(status, unavailable)
}
