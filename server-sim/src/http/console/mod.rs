//! The web console and its JSON endpoints.
//!
//! | file | job |
//! | --- | --- |
//! | `page` | serves the static files in `page/` |
//! | `answers` | a test that generates `page/answers.d.ts` from the response types |
//! | `cluster` | aggregates the statistics of all nodes |
//! | `history` | records when nodes changed state |
//! | `samples`, `sampler`, `charts` | keep, take and serve the last hour of statistics |
//! | `state`, `error` | state that all requests share; error messages |
//! | `view` | the inputs that most endpoints need |
//! | `listing` | filtering, sorting and pagination |
//! | `log_tail` | the tail of a connector's log |
//! | `overview`, `streams`, `subscriptions`, `queues`, `connectors`, `queries`, `tables`, `lineage`, `records`, `store` | the endpoints of each view |
//! | `holders`, `lost_records` | the holders of a stream; the records that a reader has lost |
//! | `columns` | the declared columns of a stream or a table |
//! | `search` | finds records by time and key |
//! | `previews` | counts the effect of a seek or a trim |
//!
//! These endpoints change nothing. The page sends its actions to the REST API.

#[cfg(test)]
mod answers;
mod charts;
mod cluster;
mod columns;
mod connectors;
mod error;
mod history;
mod holders;
mod lineage;
mod listing;
mod log_tail;
mod lost_records;
mod overview;
mod page;
mod previews;
mod queries;
mod queues;
mod records;
mod sampler;
mod samples;
mod search;
mod state;
mod store;
mod streams;
mod subscription_status;
mod subscriptions;
mod tables;
mod view;

use super::context::HttpContext;
use axum::routing::{get, post};
use axum::{Extension, Router};
use cluster::StatsCache;
use history::History;
use sampler::Sampler;
use state::Console;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Maximum concurrent requests that read records. Further requests wait.
const MAX_CONCURRENT_READS: usize = 4;

pub(super) fn routes(context: &HttpContext) -> Router<HttpContext> {
    let console = Arc::new(Console {
        cluster: StatsCache::default(),
        history: History::follow(context),
        sampler: Sampler::start(context),
        peers: Default::default(),
        reads: Semaphore::new(MAX_CONCURRENT_READS),
    });
    Router::new()
        .route("/console/overview", get(overview::show))
        .route("/console/charts", get(charts::cluster))
        .route("/console/store", get(store::show))
        .route("/console/streams", get(streams::list))
        .route("/console/streams/{name}", get(streams::show))
        .route("/console/streams/{name}/records", get(records::newest))
        .route("/console/streams/{name}/records-by-id", post(records::by_id))
        .route("/console/streams/{name}/search", post(search::find))
        .route("/console/streams/{name}/charts", get(charts::stream))
        .route("/console/streams/{name}/trim-preview", get(previews::trim))
        .route("/console/records/{id}", get(records::show))
        .route("/console/subscriptions", get(subscriptions::list))
        .route("/console/subscriptions/{id}", get(subscriptions::show))
        .route("/console/subscriptions/{id}/charts", get(charts::subscription))
        .route("/console/subscriptions/{id}/seek-preview", get(previews::seek))
        .route("/console/queues", get(queues::list))
        .route("/console/queues/{name}/reasons", get(queues::reasons))
        .route("/console/connectors", get(connectors::list))
        .route("/console/connectors/{name}", get(connectors::show))
        .route("/console/connectors/{name}/log", get(log_tail::show))
        .route("/console/queries", get(queries::list))
        .route("/console/queries/{name}", get(queries::show))
        .route("/console/tables", get(tables::list))
        .route("/console/tables/{name}", get(tables::show))
        .route("/console/lineage", get(lineage::show))
        .layer(Extension(console))
        .merge(page::routes())
}
