//! Combines all HTTP routes and their middleware.

use super::context::HttpContext;
use super::problem::Problem;
use super::{console, guard, metrics, probes, rest, token};
use axum::Router;
use axum::extract::{DefaultBodyLimit, MatchedPath, Request, State};
use axum::http::Uri;
use axum::middleware::{Next, from_fn_with_state, map_response};
use axum::response::Response;

/// Builds the router with all routes and middleware.
pub(super) fn router(context: HttpContext) -> Router {
    let guarded =
        Router::new().merge(metrics::routes()).merge(rest::routes()).merge(console::routes(&context));
    let guarded = guarded.route_layer(from_fn_with_state(context.clone(), token::check));
    probes::routes()
        .merge(rest::signed_routes())
        .merge(guarded)
        .fallback(unknown)
        .layer(DefaultBodyLimit::max(context.max_body))
        .layer(from_fn_with_state(context.clone(), guard::request))
        .layer(map_response(guard::answer))
        .layer(from_fn_with_state(context.clone(), count))
        .with_state(context)
}

/// Counts a request when its response begins.
async fn count(State(context): State<HttpContext>, request: Request, next: Next) -> Response {
    let method = request.method().clone();
    let route = request.extensions().get::<MatchedPath>().cloned();
    let response = next.run(request).await;
    // The REST API has its own router, which reports its route in the response.
    let route = response.extensions().get::<MatchedPath>().or(route.as_ref());
    context.call_counts.add_http(&method, route.map(MatchedPath::as_str), response.status());
    response
}

async fn unknown(uri: Uri) -> Problem {
    Problem::not_found(&format!("there is nothing at {}; see /", uri.path()))
}
