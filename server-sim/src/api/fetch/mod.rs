//! The `StreamingFetch` RPC: routes a consumer to the owner of its subscription.
//!
//! No status makes all upstream clients repeat the lookup. A node that does not own the subscription
//! therefore opens the same call on the owner and relays messages in both directions.

mod call;
mod relay;

pub(super) use call::Responses;

use super::response_encoder::encoded;
use crate::cluster::ownership::Kind;
use crate::error::ServerError;
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::routing::placement;
use crate::subscription::{Claiming, NotServed};
use call::{Call, unavailable};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt as _, StreamExt as _};
use hstream_streams::status::status;
use hstreamdb_proto::api::StreamingFetchRequest;
use tonic::{Request, Response, Status, Streaming};

/// Handles a client's call. The call ends when the client loses the read right, even if the client has
/// stopped reading responses.
pub(super) async fn fetch(
    node: &Access,
    request: Request<Streaming<StreamingFetchRequest>>,
) -> Result<Response<Responses>, Status> {
    let mut call = Call::begin(request).await?;
    if !node.config.tokens.have_file() {
        return route(node, call).await.map(encoded);
    }
    let id = call.first.subscription_id.clone();
    // The first message may arrive long after the token was accepted.
    let node = &node.current().map_err(status)?;
    let stream = node.fetching_from(&id).and_then(|resources| resources.subscriptions.get(&id));
    let stream = stream.map_err(status)?.stream_name.clone();
    let revoked = node.revoked(move |node| node.fetching(&stream).map(drop)).boxed().shared();
    call.rest = call.rest.take_until(revoked.clone()).boxed();
    Ok(encoded(route(node, call).await?.map(|responses| until_revoked(responses, revoked))))
}

/// Yields the responses until the right is revoked, then the error.
fn until_revoked(responses: Responses, revoked: Shared<BoxFuture<'static, ServerError>>) -> Responses {
    let reason = revoked.clone();
    let last = futures::stream::once(async move { reason.peek().cloned() });
    responses.take_until(revoked).chain(last.filter_map(async |reason| Some(Err(status(reason?))))).boxed()
}

/// Serves a call on this node, or relays it to the owner.
async fn route(node: &Access, call: Call) -> Result<Response<Responses>, Status> {
    let id = &call.first.subscription_id;
    // Check existence first: every node knows it, whereas finding the owner may wait until this node is
    // ready.
    let Resources { subscriptions, .. } = node.fetching_from(id).map_err(status)?;
    subscriptions.get(id).map_err(status)?;
    placement::owner(node, Kind::Subscription, id).await.map_err(status)?;
    match subscriptions.serve(id, Claiming::IfPlacedHere).await {
        Ok(serving) => call.answer(node, serving).await,
        Err(NotServed::Elsewhere(owner)) => relay::relay(node, owner, call).await,
        Err(NotServed::Refused(error)) => Err(status(error)),
    }
}

/// Handles a call that another node relayed. It is never relayed again, because two nodes that disagree about
/// the owner would loop.
pub(super) async fn fetch_forwarded(
    node: &Access,
    request: Request<Streaming<StreamingFetchRequest>>,
) -> Result<Response<Responses>, Status> {
    let call = Call::begin(request).await?;
    let id = &call.first.subscription_id;
    let Resources { subscriptions, .. } = node.fetching_from(id).map_err(status)?;
    match subscriptions.serve(id, Claiming::Anyhow).await {
        Ok(serving) => call.answer(node, serving).await.map(encoded),
        Err(NotServed::Elsewhere(owner)) => {
            let text = format!("the subscription is moving, to node {owner} as node {} sees it", node.me());
            Err(unavailable(text))
        }
        Err(NotServed::Refused(error)) => Err(status(error)),
    }
}
