//! `StreamingFetch`: at the owner of the subscription, wherever its consumer came.
//!
//! No status makes all published clients look a subscription up again, so a consumer that came to another node is passed
//! on: this node opens the same call at the owner and hands everything through, both ways.

mod relay;

use super::origin::Origin;
use super::status::status;
use super::{placement, subscription, with_capabilities};
use crate::auth::Right;
use crate::cluster::ownership::Kind;
use crate::error::{Class, ServerError};
use crate::node::access::{Access, Resources};
use crate::subscription::{Caller, Claiming, NotServed, Serving};
use futures::future::{BoxFuture, Shared};
use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use hstreamdb_proto::api::{StreamingFetchRequest, StreamingFetchResponse};
use hstreamdb_proto::metadata;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

/// Batches for a consumer.
pub(super) type Responses = BoxStream<'static, Result<StreamingFetchResponse, Status>>;

/// The messages of a consumer.
type Requests = BoxStream<'static, Result<StreamingFetchRequest, Status>>;

/// A consumer's call with its first message.
struct Call {
    origin: Origin,
    first: StreamingFetchRequest,
    rest: Requests,
}

/// A call of a client. It ends when the client loses the right to read, also if the client takes no more responses.
pub(super) async fn fetch(
    node: &Access,
    request: Request<Streaming<StreamingFetchRequest>>,
) -> Result<Response<Responses>, Status> {
    let mut call = Call::begin(request).await?;
    if !node.config.tokens.have_file() {
        return route(node, call).await;
    }
    let id = call.first.subscription_id.clone();
    // The first message may come long after the token was accepted.
    let node = &node.current().map_err(status)?;
    let stream = node.subscription(Right::Read, &id).and_then(|resources| resources.subscriptions.get(&id));
    let stream = stream.map_err(status)?.stream_name.clone();
    let revoked = node.revoked(move |node| node.stream(Right::Read, &stream).map(drop)).boxed().shared();
    call.rest = call.rest.take_until(revoked.clone()).boxed();
    Ok(route(node, call).await?.map(|responses| until_revoked(responses, revoked)))
}

/// The responses until the right is revoked, and then the reason.
fn until_revoked(responses: Responses, revoked: Shared<BoxFuture<'static, ServerError>>) -> Responses {
    let reason = revoked.clone();
    let last = futures::stream::once(async move { reason.peek().cloned() });
    responses.take_until(revoked).chain(last.filter_map(async |reason| Some(Err(status(reason?))))).boxed()
}

/// Serves a call here, or passes it on to the owner.
async fn route(node: &Access, call: Call) -> Result<Response<Responses>, Status> {
    let id = &call.first.subscription_id;
    // Whether it exists is known everywhere; where it is may have to wait for this node to be ready.
    let Resources { subscriptions, .. } = node.subscription(Right::Read, id).map_err(status)?;
    subscriptions.get(id).map_err(status)?;
    placement::owner(node, Kind::Subscription, id).await.map_err(status)?;
    match subscriptions.serve(id, Claiming::IfPlacedHere).await {
        Ok(serving) => call.answer(node, serving).await,
        Err(NotServed::Elsewhere(owner)) => relay::relay(node, owner, call).await,
        Err(NotServed::Refused(error)) => Err(status(error)),
    }
}

/// A call that another node passed on. It is never passed on again: two nodes that disagree about the owner would send it
/// to and fro.
pub(super) async fn fetch_forwarded(
    node: &Access,
    request: Request<Streaming<StreamingFetchRequest>>,
) -> Result<Response<Responses>, Status> {
    let call = Call::begin(request).await?;
    let id = &call.first.subscription_id;
    let Resources { subscriptions, .. } = node.subscription(Right::Read, id).map_err(status)?;
    match subscriptions.serve(id, Claiming::Anyhow).await {
        Ok(serving) => call.answer(node, serving).await,
        Err(NotServed::Elsewhere(owner)) => {
            let text = format!("the subscription is moving, to node {owner} as node {} sees it", node.me());
            Err(unavailable(text))
        }
        Err(NotServed::Refused(error)) => Err(status(error)),
    }
}

impl Call {
    async fn begin(request: Request<Streaming<StreamingFetchRequest>>) -> Result<Self, Status> {
        let origin = Origin::of(&request);
        let mut rest = request.into_inner();
        let first = subscription::first_message(&mut rest).await.map_err(status)?;
        Ok(Call { origin, first, rest: rest.boxed() })
    }

    async fn answer(self, node: &Access, serving: Serving) -> Result<Response<Responses>, Status> {
        if self.origin.record_limit != Some(0) {
            return self.attach(node, serving);
        }
        let acknowledged = serving.acknowledge(&self.first, self.origin.incarnation).await;
        acknowledged.map_err(status)?;
        Ok(with_capabilities(Response::new(futures::stream::empty().boxed())))
    }

    fn attach(self, node: &Access, serving: Serving) -> Result<Response<Responses>, Status> {
        let caller = Caller {
            uri: self.origin.uri,
            user_agent: self.origin.user_agent,
            confirm: self.origin.confirm,
            incarnation: self.origin.incarnation,
            instance: self.origin.instance,
            credit: self.origin.credit,
            record_limit: self.origin.record_limit,
            short_ids: self.origin.short_ids,
            reports: self.origin.reports && self.origin.short_ids && self.origin.record_limit.is_none(),
            memory: Some(node.deliveries.clone()),
        };
        let (short_ids, reports) = (caller.short_ids, caller.reports);
        let fetch = serving.attach(&self.first, self.rest, caller).map_err(status)?;
        let incarnation = fetch.incarnation();
        let mut response = with_capabilities(Response::new(fetch.boxed()));
        response.metadata_mut().insert(metadata::SUBSCRIPTION_INCARNATION, incarnation.into());
        if short_ids {
            response.metadata_mut().insert(metadata::ID_RUNS, MetadataValue::from_static("1"));
        }
        if reports {
            response.metadata_mut().insert(metadata::DELIVERY_REPORTS, MetadataValue::from_static("1"));
        }
        Ok(response)
    }
}

/// What makes every client look the subscription up again.
fn unavailable(text: impl Into<String>) -> Status {
    status(ServerError::new(Class::ServerNotAvailable, text.into()))
}
