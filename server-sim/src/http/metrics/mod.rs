//! The `/metrics` endpoint for Prometheus.
//!
//! | file | job |
//! | --- | --- |
//! | `page` | writes metric families through the Prometheus library |
//! | `snapshot`, `scrapes` | values collected for one scrape; statistics of the scrapes |
//! | `format` | selects the text format |
//! | `exporter` | metrics of the upstream exporter, for its dashboards |
//! | `node`, `process` | release, phase, limits and certificates of this node; process metrics |
//! | `calls` | gRPC calls and HTTP requests by status |
//! | `cluster` | membership, gossip, the lease |
//! | `log` | the log and the disk |
//! | `streams` | resource counts, subscription lag |
//! | `connectors` | state, health and lag of connectors |
//! | `subscription_states` | the states of the records of subscriptions, and dead letters |
//! | `idempotency` | memory and duplicates of idempotency keys |
//! | `storage` | size, holds and replicas of streams |
//! | `findings` | the number of findings by code, and waiting dead letters |
//! | `losses` | records that readers have lost, or are about to lose |
//! | `queries` | state, lag and dropped records of queries |
//!
//! All values but the findings are read at scrape time. A scrape reads the offsets of each sink, and on NATS it looks
//! up the positions of lagging readers that have moved.

mod calls;
mod cluster;
mod connectors;
mod exporter;
mod findings;
mod format;
mod idempotency;
mod log;
mod losses;
mod node;
mod page;
#[cfg(target_os = "linux")]
mod process;
mod queries;
mod scrapes;
mod snapshot;
mod storage;
mod streams;
mod subscription_states;

use super::caller::Caller;
use super::context::HttpContext;
use super::problem::Problem;
use crate::auth::Right;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Extension, Router};
use format::Format;
use page::Page;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Registry;
use scrapes::Scrapes;
use snapshot::Snapshot;
use std::fmt;
use std::sync::Arc;
use std::time::Instant;

pub(super) fn routes() -> Router<HttpContext> {
    let scrapes = Arc::new(Scrapes::default());
    let answer = move |State(context), Extension(caller), headers| scrape(context, caller, headers, scrapes);
    Router::new().route("/metrics", get(answer))
}

async fn scrape(
    context: HttpContext,
    caller: Caller,
    headers: HeaderMap,
    scrapes: Arc<Scrapes>,
) -> Result<Response, Problem> {
    let node = context.node()?.clone();
    // The metrics name and aggregate all streams, so the caller needs the describe right on all of them.
    if let Err(refused) = node.for_caller(caller.principal).everything(Right::Describe) {
        return Err(Problem::new(StatusCode::FORBIDDEN, &refused.to_string()));
    }
    // Serialise scrapes: concurrent ones would only slow each other down.
    let _guard = scrapes.lock.lock().await;
    let began = Instant::now();
    let format = Format::asked_for(&headers);
    let snapshot = Snapshot::take(node, context, scrapes.clone()).await;
    let text = tokio::task::spawn_blocking(move || {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(snapshot));
        format.write(&registry)
    });
    let text = text.await.map_err(|error| error.to_string());
    let text = text.and_then(|text| text.map_err(|error| error.to_string())).map_err(|error| {
        tracing::error!(error, "the metrics could not be written");
        Problem::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "the metrics could not be written; the node's log says why",
        )
    })?;
    scrapes.done(began.elapsed());
    Ok(([(header::CONTENT_TYPE, format.content_type())], text).into_response())
}

impl Collector for Snapshot {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut page = Page::new(encoder);
        node::write(self, &mut page)?;
        #[cfg(target_os = "linux")]
        process::write(&mut page)?;
        calls::write(self, &mut page)?;
        cluster::write(self, &mut page)?;
        log::write(self, &mut page)?;
        streams::write(self, &mut page)?;
        idempotency::write(&self.node, &mut page)?;
        storage::write(&self.node, &self.sizes, &mut page)?;
        losses::write(self, &mut page)?;
        findings::write(&self.node, &self.scrapes.findings, &mut page)?;
        queries::write(self, &mut page)?;
        exporter::write(self, &mut page)
    }
}
