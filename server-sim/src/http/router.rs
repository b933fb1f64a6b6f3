//! Combines all HTTP routes and their middleware.

use super::context::HttpContext;
use super::problem::Problem;
use super::{console, guard, metrics, probes, rest, token};
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::Uri;
use axum::middleware::{from_fn_with_state, map_response};

/// Builds the router with all routes and middleware.
pub(super) fn router(context: HttpContext) -> Router {
    let guarded =
        Router::new().merge(metrics::routes()).merge(rest::routes()).merge(console::routes(&context));
    let guarded = guarded.route_layer(from_fn_with_state(context.clone(), token::check));
    probes::routes()
        .merge(guarded)
        .fallback(unknown)
        .layer(DefaultBodyLimit::max(context.max_body))
        .layer(from_fn_with_state(context.clone(), guard::request))
        .layer(map_response(guard::answer))
        .with_state(context)
}

async fn unknown(uri: Uri) -> Problem {
    Problem::not_found(&format!("there is nothing at {}; see /", uri.path()))
}
