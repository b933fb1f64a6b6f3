//! The REST API under `/v1`, and its OpenAPI document at `/openapi.json`.
//!
//! Handlers translate requests to gRPC calls on this node, so limits, tokens and errors are the same as for
//! other clients.
//!
//! | module | job |
//! | --- | --- |
//! | `openapi` | the OpenAPI document |
//! | `input` | parses bodies and parameters |
//! | `calls` | gRPC calls to the responsible node |
//! | `grpc_status` | converts gRPC errors |
//! | `streams`, `subscriptions`, `queues`, `connectors`, `queries`, `cluster` | management endpoints |
//! | `stream_changes` | retention, replicas and size of streams |
//! | `findings` | the findings, and the use of the store |
//! | `existing` | creations that accept an existing resource |
//! | `producer_names` | the names of named producers |
//! | `jobs` | lists, cancels and retries single jobs |
//! | `backlog` | lag, seek and redrive of subscriptions |
//! | `subscription_status` | the reasons why a subscription is stuck |
//! | `sql`, `row` | SQL statements, and their rows as JSON |
//! | `table` | tables of admin commands |
//! | `record`, `hrecord`, `unpacked` | records as JSON |
//! | `text`, `streaming_body` | streams large responses |
//! | `offset` | parses positions in a stream |
//! | `append` | appending |
//! | `read` | reading without a subscription |
//! | `consume` | fetching and acknowledging |
//! | `webhooks` | the requests of other systems, which have a signature instead of a token |

mod append;
mod backlog;
pub(super) mod calls;
mod cluster;
mod connector_health;
mod connector_inspection;
mod connectors;
mod consume;
mod existing;
pub(super) mod findings;
mod grpc_status;
mod input;
pub(super) mod jobs;
mod offset;
mod openapi;
mod producer_names;
mod queries;
mod queues;
mod read;
mod record;
mod sql;
mod storage;
mod stream_changes;
mod streaming_body;
mod streams;
mod subscription_status;
mod subscriptions;
mod table;
mod text;
mod unpacked;
mod webhooks;

pub(super) use grpc_status::status_to_problem;
pub(super) use offset::Position;

use super::caller::Caller;
use super::context::HttpContext;
use super::guard::WEBHOOK_ROUTES;
use super::problem::Problem;
use axum::Router;
use axum::extract::{DefaultBodyLimit, MatchedPath, Request, State};
use axum::http::uri::PathAndQuery;
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{any, get, post};
use std::sync::{Arc, OnceLock};
use tower::ServiceExt as _;

pub(super) fn routes() -> Router<HttpContext> {
    let (calls, document) = openapi::described(
        streams::routes()
            .merge(stream_changes::routes())
            .merge(storage::routes())
            .merge(findings::routes())
            .merge(producer_names::routes())
            .merge(append::routes())
            .merge(read::routes())
            .merge(subscriptions::routes())
            .merge(queues::routes())
            .merge(jobs::routes())
            .merge(backlog::routes())
            .merge(subscription_status::routes())
            .merge(consume::routes())
            .merge(connectors::routes())
            .merge(connector_inspection::routes())
            .merge(webhooks::routes())
            .merge(queries::routes())
            .merge(sql::routes())
            .merge(cluster::routes()),
    );
    let calls = calls.method_not_allowed_fallback(other_method).fallback(unknown).layer(from_fn(name_route));
    // Attach the state only once, because that clones every route.
    let ready: Arc<OnceLock<Router>> = Arc::default();
    let answer = move |State(context): State<HttpContext>, request: Request| {
        let limit = DefaultBodyLimit::max(context.max_body);
        let calls = ready.get_or_init(|| calls.clone().with_state(context).layer(limit)).clone();
        async move { answered(calls, request).await }
    };
    let document = get(move || async move { document });
    Router::new()
        .route("/openapi.json", document.clone())
        // The path of the upstream gateway.
        .route("/v1/swagger/doc.json", document)
        .route("/v1/{*path}", any(answer))
}

/// Returns the routes that need no token. They take precedence over those of [`routes`].
pub(super) fn signed_routes() -> Router<HttpContext> {
    let receive = post(webhooks::receive_webhook).fallback(webhooks::answer_challenge);
    WEBHOOK_ROUTES.iter().fold(Router::new(), |router, route| router.route(route, receive.clone()))
}

/// Routes a request, ignoring a trailing slash.
async fn answered(calls: Router, mut request: Request) -> Response {
    // Clear the extensions to drop the outer `{*path}` parameter, which would count as a parameter of the
    // inner route.
    let caller = request.extensions().get::<Caller>().cloned().unwrap_or_default();
    request.extensions_mut().clear();
    request.extensions_mut().insert(caller);
    if let Some(uri) = without_slash(request.uri()) {
        *request.uri_mut() = uri;
    }
    // The router is infallible.
    calls.oneshot(request).await.unwrap_or_else(|never| match never {})
}

/// Copies the matched route to the response, for the metrics.
async fn name_route(request: Request, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>().cloned();
    let mut response = next.run(request).await;
    if let Some(route) = route {
        response.extensions_mut().insert(route);
    }
    response
}

fn without_slash(uri: &Uri) -> Option<Uri> {
    let path = uri.path().strip_suffix('/')?;
    let path = match uri.query() {
        Some(query) => format!("{path}?{query}"),
        None => path.to_owned(),
    };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::try_from(path).ok()?);
    Uri::from_parts(parts).ok()
}

async fn unknown(uri: Uri) -> Problem {
    Problem::not_found(&format!("there is no call {}; /openapi.json has all of them", uri.path()))
}

async fn other_method(method: Method, uri: Uri) -> Response {
    let text = format!("{} cannot be asked with {method}; /openapi.json has all calls", uri.path());
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, &text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_slash_in_a_path_is_ignored() {
        for (asked, meant) in [
            ("/v1/streams/", Some("/v1/streams")),
            ("/v1/streams/?a=b/", Some("/v1/streams?a=b/")),
            ("http://h:1/v1/streams/a%2F/", Some("http://h:1/v1/streams/a%2F")),
            ("/v1/streams", None),
        ] {
            let uri = without_slash(&asked.parse().unwrap());
            assert_eq!(uri.map(|uri| uri.to_string()).as_deref(), meant, "{asked}");
        }
    }
}
