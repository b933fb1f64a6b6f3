//! A consumer's `StreamingFetch` call, and serving it on this node.

use crate::api::capabilities::with_capabilities;
use crate::api::subscription;
use crate::error::{Class, ServerError};
use crate::node_state::access::Access;
use crate::routing::origin::Origin;
use crate::subscription::{Caller, GrantedLease, Serving};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use hstream_streams::status::status;
use hstreamdb_proto::api::{StreamingFetchRequest, StreamingFetchResponse};
use hstreamdb_proto::metadata;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

/// The stream of batches sent to a consumer.
pub(in crate::api) type Responses = BoxStream<'static, Result<StreamingFetchResponse, Status>>;

/// The stream of requests from a consumer.
pub(super) type Requests = BoxStream<'static, Result<StreamingFetchRequest, Status>>;

/// A consumer's call with its first message.
pub(super) struct Call {
    pub(super) origin: Origin,
    pub(super) first: StreamingFetchRequest,
    pub(super) rest: Requests,
}

impl Call {
    pub(super) async fn begin(request: Request<Streaming<StreamingFetchRequest>>) -> Result<Self, Status> {
        let origin = Origin::of(&request);
        let mut rest = request.into_inner();
        let first = subscription::first_message(&mut rest).await.map_err(status)?;
        Ok(Call { origin, first, rest: rest.boxed() })
    }

    pub(super) async fn answer(self, node: &Access, serving: Serving) -> Result<Response<Responses>, Status> {
        if self.origin.record_limit != Some(0) {
            if self.origin.lease.is_some() {
                node.as_server().subscriptions.count_losses(&serving).await;
            }
            return self.attach(node, serving);
        }
        let acknowledged = serving.acknowledge(&self.first, self.origin.incarnation).await;
        acknowledged.map_err(status)?;
        Ok(with_capabilities(Response::new(futures::stream::empty().boxed())))
    }

    fn attach(self, node: &Access, serving: Serving) -> Result<Response<Responses>, Status> {
        let may_report = self.origin.short_ids && self.origin.record_limit.is_none();
        let caller = Caller {
            uri: self.origin.uri,
            user_agent: self.origin.user_agent,
            confirm: self.origin.confirm,
            incarnation: self.origin.incarnation,
            instance: self.origin.instance,
            credit: self.origin.credit,
            record_limit: self.origin.record_limit,
            short_ids: self.origin.short_ids,
            reports: if may_report { self.origin.reports } else { 0 },
            keeps_key_order: self.origin.keeps_key_order,
            memory: Some(node.deliveries.clone()),
        };
        let short_ids = caller.short_ids;
        let reports = caller.reports;
        let fetch =
            serving.attach_with_lease(&self.first, self.rest, caller, self.origin.lease).map_err(status)?;
        let lease = fetch.lease();
        let is_shared = fetch.is_shared();
        let is_job_queue = fetch.is_job_queue();
        let incarnation = fetch.incarnation();
        let backoff_base_ms = fetch.backoff_base_ms();
        let has_dead_letters = fetch.has_dead_letter_stream();
        let is_strict = fetch.has_strict_order();
        let order = fetch.order().word();
        let mut response = with_capabilities(Response::new(fetch.boxed()));
        if let Some(order) = order {
            response.metadata_mut().insert(metadata::ORDER, MetadataValue::from_static(order));
        }
        response.metadata_mut().insert(metadata::SUBSCRIPTION_INCARNATION, incarnation.into());
        if short_ids {
            response.metadata_mut().insert(metadata::ID_RUNS, MetadataValue::from_static("1"));
        }
        if reports >= 1 {
            response.metadata_mut().insert(metadata::DELIVERY_REPORTS, reports.into());
        }
        if reports >= 2 {
            response
                .metadata_mut()
                .insert(metadata::HAS_DEAD_LETTER_STREAM, u32::from(has_dead_letters).into());
        }
        if backoff_base_ms > 0 {
            response.metadata_mut().insert(metadata::BACKOFF_BASE_MS, backoff_base_ms.into());
        }
        let flags = [
            (metadata::STRICT_ORDER, is_strict),
            (metadata::SHARED, is_shared),
            (metadata::JOB_QUEUE, is_job_queue),
            (metadata::SESSION_OPTIONS, lease.is_some()),
            (metadata::SESSION_AWAITED, lease.is_some_and(|lease| lease.is_awaited)),
            (metadata::KEEPS_KEY_ORDER, lease.is_some_and(|lease| lease.keeps_key_order)),
        ];
        for (key, _) in flags.into_iter().filter(|(_, is_set)| *is_set) {
            response.metadata_mut().insert(key, MetadataValue::from_static("true"));
        }
        if let Some(GrantedLease { duration, is_continued, .. }) = lease {
            let is_continued = MetadataValue::from_static(if is_continued { "true" } else { "false" });
            response.metadata_mut().insert(metadata::LEASE_MS, (duration.as_millis() as u64).into());
            response.metadata_mut().insert(metadata::SESSION_CONTINUED, is_continued);
        }
        Ok(response)
    }
}

/// Builds the status that makes every client look up the subscription again.
pub(super) fn unavailable(text: impl Into<String>) -> Status {
    status(ServerError::new(Class::ServerNotAvailable, text.into()))
}
