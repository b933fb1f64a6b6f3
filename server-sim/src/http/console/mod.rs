//! The console page, and the JSON that it asks for.
//!
//! | file | |
//! | --- | --- |
//! | `page` | the files of the page, which lie in `page/` |
//! | `cluster` | what all nodes count, put together |
//! | `history` | since when nodes are as they are |
//! | `view` | what most views are made of |
//! | `listing` | lists that are filtered, sorted and cut into pages |
//! | `shard_tail`, `log_tail` | the end of a shard, and of a connector's log |
//! | `overview`, `streams`, `subscriptions`, `connectors`, `queries`, `records` | what its views show |

mod cluster;
mod connectors;
mod history;
mod listing;
mod log_tail;
mod overview;
mod page;
mod queries;
mod records;
mod shard_tail;
mod streams;
mod subscriptions;
mod view;

use super::HttpContext;
use super::problem::Problem;
use crate::error::{Class, ServerError};
use crate::store::now_ms;
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Extension, Router};
use cluster::StatsCache;
use history::History;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Calls at a time that read records. Further ones wait.
const MAX_CONCURRENT_READS: usize = 4;

/// How long the store may take to answer.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// What the calls of all pages share.
#[derive(Debug)]
struct Console {
    cluster: StatsCache,
    history: History,
    reads: Semaphore,
}

pub(super) fn routes(context: &HttpContext) -> Router<HttpContext> {
    let console = Arc::new(Console {
        cluster: StatsCache::default(),
        history: History::follow(context),
        reads: Semaphore::new(MAX_CONCURRENT_READS),
    });
    Router::new()
        .route("/console/overview", get(overview::show))
        .route("/console/streams", get(streams::list))
        .route("/console/streams/{name}", get(streams::show))
        .route("/console/streams/{name}/records", get(records::newest))
        .route("/console/records/{id}", get(records::show))
        .route("/console/subscriptions", get(subscriptions::list))
        .route("/console/subscriptions/{id}", get(subscriptions::show))
        .route("/console/connectors", get(connectors::list))
        .route("/console/connectors/{name}", get(connectors::show))
        .route("/console/connectors/{name}/log", get(log_tail::show))
        .route("/console/queries", get(queries::list))
        .route("/console/queries/{name}", get(queries::show))
        .layer(Extension(console))
        .merge(page::routes())
}

/// Waits for an answer that the store may be asked for. The page shows what is missing instead of waiting with it.
async fn with_store_timeout<T>(asked: impl Future<Output = Result<T, ServerError>>) -> Result<T, Problem> {
    match timeout(STORE_TIMEOUT, asked).await {
        Ok(answer) => answer.map_err(|error| problem(&error)),
        Err(_) => Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the store does not answer")),
    }
}

/// What the page says about an error of the server.
fn problem(error: &ServerError) -> Problem {
    let gone = |what: &str| Problem::not_found(&format!("There is no {what} of this name, or no more."));
    match error {
        ServerError::Classified { class: Class::StreamNotFound, .. } => gone("stream"),
        ServerError::Classified { class: Class::SubscriptionNotFound, .. } => gone("subscription"),
        ServerError::Classified { class: Class::ConnectorNotFound, .. } => gone("connector"),
        ServerError::Classified { class: Class::QueryNotFound, .. } => gone("query"),
        ServerError::Classified { class: Class::PermissionDenied, extra: Value::String(text) } => {
            Problem::new(StatusCode::FORBIDDEN, text)
        }
        // A sentence is enough.
        ServerError::Classified { extra: Value::String(text), .. } if text.contains(' ') => {
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, text)
        }
        error => Problem::new(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    }
}
