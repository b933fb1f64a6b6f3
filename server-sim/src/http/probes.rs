//! The `/livez` and `/readyz` probes for orchestrators and load balancers.
//!
//! They need no token, and accept plaintext even on a TLS port.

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

/// Liveness: succeeds whenever the process responds. It ignores the store, because a restart would not bring
/// the store back.
async fn alive() -> &'static str {
    "alive\n"
}

async fn readiness(State(context): State<HttpContext>) -> (StatusCode, String) {
    let phase = *context.phase.borrow();
    let why = match phase {
        Phase::Running => return (StatusCode::OK, "ready\n".to_owned()),
        Phase::Starting => format!("starting: {}\n", *context.step.borrow()),
        Phase::Draining => "stopping: it accepts no new work\n".to_owned(),
        Phase::NoLease => "it has no lease, usually because it cannot reach its store\n".to_owned(),
    };
    (StatusCode::SERVICE_UNAVAILABLE, why)
}
