//! The route of webhook connectors. It takes no token, because the sender's signature authenticates a request.

use super::input::{PathParams, bad_request, check_encoding};
use crate::http::context::HttpContext;
use crate::http::guard::{Foreign, is_challenge};
use crate::http::memory::WebhookCharge;
use crate::http::problem::Problem;
use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures::StreamExt as _;
use hstream_connectors::webhook::{self, Receipt, Refusal};
use http_body::Body as _;
use serde::Serialize;
use std::time::Duration;
use tokio::time::timeout;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// Timeout for the whole body. Its sender is not authenticated yet, and holds memory.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for storing the record.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);
/// The seconds after which a sender should repeat a request that got status 503.
const RETRY_SECONDS: HeaderValue = HeaderValue::from_static("5");

pub(super) fn routes() -> OpenApiRouter<HttpContext> {
    OpenApiRouter::new().routes(routes!(receive_webhook))
}

/// The record of a webhook request.
#[derive(Debug, Serialize, ToSchema)]
struct Received {
    /// Its id, as `SHARD-BATCH-INDEX`. For an array that is split, the id of the first element.
    id: String,
    /// Present and true if the delivery id was already stored. `id` is then that of the original.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_duplicate: bool,
}

/// Stores the body as a record of a webhook connector.
///
/// The request needs the signature that the connector is configured for, and no token. The response follows once the
/// record is durable.
#[utoipa::path(post, path = "/v1/webhooks/{connector}", tag = "Connectors", params(("connector" = String, Path)),
    security(()),
    request_body(content(
        (Object = "application/json"),
        (Object = "application/x-www-form-urlencoded"),
        (Vec<u8> = "application/octet-stream"),
    )),
    responses(
        (status = OK, body = Received, description = "Stored. Slack gets an empty body, or its challenge as text."),
        (status = FORBIDDEN, body = Problem, description = "The name is unknown, or the signature is wrong."),
        (status = SERVICE_UNAVAILABLE, body = Problem, description = "Paused or unavailable. `Retry-After` says when to try again."),
    ))]
pub(super) async fn receive_webhook(
    State(context): State<HttpContext>,
    PathParams(name): PathParams<String>,
    request: Request,
) -> Response {
    let mut response = match receive(&context, &name, request).await {
        Ok(Receipt::Stored { id, is_duplicate }) => {
            Json(Received { id: id.to_string(), is_duplicate }).into_response()
        }
        Ok(Receipt::StoredQuietly) => StatusCode::OK.into_response(),
        Ok(Receipt::Challenge(text)) => text.into_response(),
        Err(problem) => problem.into_response(),
    };
    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(RETRY_AFTER, RETRY_SECONDS);
    }
    response
}

/// Handles the methods other than `POST`, of which only Meta's challenge is served.
pub(super) async fn answer_challenge(
    context: State<HttpContext>,
    name: PathParams<String>,
    request: Request,
) -> Response {
    if is_challenge(&request) {
        return receive_webhook(context, name, request).await;
    }
    let (head, _) = request.into_parts();
    super::other_method(head.method, head.uri).await
}

async fn receive(context: &HttpContext, name: &str, request: Request) -> Result<Receipt, Problem> {
    // The usual error describes the start, which is not for unauthenticated senders.
    let node = context.node().map_err(|_| unavailable("this node is starting"))?;
    if node.is_isolated() {
        return Err(unavailable("this node cannot reach its store"));
    }
    // The connector checks the signature, and the rights of its creator.
    let connectors = &node.as_server().connectors;
    let is_challenge = is_challenge(&request);
    let (head, body) = request.into_parts();
    let received = if is_challenge {
        timeout(STORE_TIMEOUT, connectors.verify_webhook(name, head.uri.query().unwrap_or_default())).await
    } else {
        let limit = node.config.max_record_size as usize;
        let report = |problem: &Problem| {
            let (why, is_final) = describe_unread(problem.status, limit);
            connectors.report_unread_webhook(name, why, is_final);
        };
        check_encoding(&head.headers).inspect_err(report)?;
        let mut charge = context.memory.webhook();
        let body = timeout(BODY_TIMEOUT, read(body, limit, &mut charge)).await.unwrap_or_else(|_| {
            let text = format!("the body did not arrive within {} s", BODY_TIMEOUT.as_secs());
            Err(Problem::new(StatusCode::REQUEST_TIMEOUT, &text))
        });
        let body = body.inspect_err(report)?;
        let is_foreign = head.extensions.get::<Foreign>().is_some();
        let request = webhook::Request { headers: &head.headers, body: &body, is_foreign };
        timeout(STORE_TIMEOUT, connectors.receive_webhook(name, request)).await
    };
    received.map_err(|_| unavailable("the store did not answer in time"))?.map_err(|refusal| match refusal {
        Refusal::WrongSignature => Problem::new(
            StatusCode::UNAUTHORIZED,
            "the signature is wrong; the status of the connector has the reason",
        ),
        Refusal::Unauthenticated => Problem::new(
            StatusCode::FORBIDDEN,
            "there is no such webhook, or the signature is wrong; the status of the connector has the reason",
        ),
        Refusal::Malformed(why) => bad_request(&why),
        Refusal::TooLarge(why) => Problem::new(StatusCode::PAYLOAD_TOO_LARGE, &why),
        Refusal::Unavailable(why) => unavailable(&why),
    })
}

/// Explains a refusal to the connector's owner without quoting the request, and says whether a repeat would fail too.
fn describe_unread(status: StatusCode, limit: usize) -> (String, bool) {
    match status {
        StatusCode::PAYLOAD_TOO_LARGE => {
            (format!("its body exceeds --max-record-size, which is {limit}"), true)
        }
        StatusCode::UNSUPPORTED_MEDIA_TYPE => ("its body is compressed".to_owned(), true),
        StatusCode::SERVICE_UNAVAILABLE => ("the node's memory for webhooks was exhausted".to_owned(), false),
        _ => ("its body did not arrive completely".to_owned(), false),
    }
}

/// Reads a body of up to `limit` bytes. Memory is charged as the bytes arrive, so a stated length alone reserves none.
async fn read(body: Body, limit: usize, charge: &mut WebhookCharge) -> Result<Vec<u8>, Problem> {
    let too_large = || {
        let text = format!("the body has more than {limit} bytes, which is the server's --max-record-size");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, &text)
    };
    if body.size_hint().lower() > limit as u64 {
        return Err(too_large());
    }
    let mut cover = |bytes| match charge.cover(bytes) {
        true => Ok(()),
        false => Err(unavailable("other requests are using all of this node's memory for webhooks")),
    };
    cover(0)?;
    let mut chunks = body.into_data_stream();
    let mut bytes = Vec::new();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|_| bad_request("the body ended early"))?;
        if bytes.len() + chunk.len() > limit {
            return Err(too_large());
        }
        cover(bytes.len() + chunk.len())?;
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}

fn unavailable(why: &str) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, &format!("{why}; try again later"))
}
