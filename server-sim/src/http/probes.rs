//! `/livez` and `/readyz`, as orchestrators and load balancers ask for them: without a token, and without TLS also where
//! the port speaks it.

use super::context::HttpContext;
use crate::cluster::Phase;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;

/// Paths that need neither a token nor TLS.
pub(super) const PATHS: [&str; 2] = ["/livez", "/readyz"];

pub(super) fn routes() -> Router<HttpContext> {
    let [live, ready] = PATHS;
    Router::new().route(live, get(alive)).route(ready, get(readiness))
}

/// The process answers. Whether it serves is another question: starting it again would not bring a store back.
async fn alive() -> &'static str {
    "alive\n"
}

async fn readiness(State(context): State<HttpContext>) -> (StatusCode, String) {
    let phase = *context.phase.borrow();
    let why = match phase {
        Phase::Running => return (StatusCode::OK, "ready\n".to_owned()),
        Phase::Starting => format!("starting: {}\n", context.progress.step()),
        Phase::Draining => "stopping: it takes nothing new\n".to_owned(),
        Phase::NoLease => "it has no lease, mostly because it does not reach its store\n".to_owned(),
    };
    (StatusCode::SERVICE_UNAVAILABLE, why)
}
