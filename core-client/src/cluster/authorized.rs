//! A gRPC channel that adds the client's headers and current token to every call.

use super::{
    gateway::only_grpc,
    headers::CallHeaders,
    token::{Token, TokenSource},
    zero_copy_body::ZeroCopyBody,
};
use crate::error::{Error, ErrorKind};
use futures::future::{BoxFuture, Either, FutureExt as _, Map, OrElse, TryFutureExt as _};
use hstreamdb_proto::{api::ErrorCode, error_body::ErrorBody};
use http::{StatusCode, header::AUTHORIZATION};
use std::{
    error::Error as StdError,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tonic::{Code, Status, TimeoutExpired, body::Body, transport::Channel};
use tower::Service;

type BoxError = Box<dyn StdError + Send + Sync>;
type Request = http::Request<Body>;
type Response = http::Response<Body>;
type Sent = <Channel as Service<Request>>::Future;
type Answered = BoxFuture<'static, Result<Response, BoxError>>;
type Failed = fn(tonic::transport::Error) -> Answered;
type Checked = fn(Result<Response, BoxError>) -> Result<Response, BoxError>;

/// Delay of the channel's timeout error, so that the caller's own, more descriptive timeout fires first.
const CALLER_TIMEOUT_MARGIN: Duration = Duration::from_secs(1);

/// Adds headers to every call.
///
/// If the server rejects the token and a new one may succeed, the call fails as unavailable, so that the
/// caller retries with the new token. A second rejection is final.
#[derive(Clone)]
pub(crate) struct Authorized {
    channel: Channel,
    headers: CallHeaders,
}

impl Authorized {
    pub(crate) fn new(channel: Channel, headers: CallHeaders) -> Self {
        Authorized { channel, headers }
    }

    /// Removes the cluster id header, for a call that a node of any cluster may answer.
    pub(crate) fn for_any_cluster(self) -> Self {
        Authorized { headers: self.headers.for_cluster(None), ..self }
    }
}

impl Service<Request> for Authorized {
    type Response = Response;
    type Error = BoxError;
    type Future = Either<Map<OrElse<Sent, Answered, Failed>, Checked>, Answered>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.channel.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, mut request: Request) -> Self::Future {
        self.headers.put(request.headers_mut());
        if let Some(body) = request.extensions_mut().remove::<ZeroCopyBody>() {
            *request.body_mut() = Body::new(body);
        }
        let Some(tokens) = self.headers.tokens() else {
            let failed: Failed = |error| Box::pin(fail(error));
            let checked: Checked = |response| Ok(only_grpc(response?)?);
            return Either::Left(self.channel.call(request).or_else(failed).map(checked));
        };
        // Move the ready channel into the future and keep the clone.
        let clone = self.channel.clone();
        let mut channel = std::mem::replace(&mut self.channel, clone);
        Either::Right(Box::pin(async move {
            let token = tokens.token().await.map_err(no_token)?;
            request.headers_mut().insert(AUTHORIZATION, token.header.clone());
            let response = channel.call(request).or_else(fail).await?;
            Ok(only_grpc(check_token_status(&tokens, &token, response))?)
        }))
    }
}

async fn fail(error: tonic::transport::Error) -> Result<Response, BoxError> {
    if error.source().is_some_and(|source| source.is::<TimeoutExpired>()) {
        tokio::time::sleep(CALLER_TIMEOUT_MARGIN).await;
    }
    Err(error.into())
}

/// Checks a trailers-only response, the form that rejections take, for a token that a node or a gateway has rejected.
fn check_token_status(tokens: &TokenSource, token: &Token, response: Response) -> Response {
    let status = response.headers().get("grpc-status").map(|status| Code::from_bytes(status.as_bytes()));
    if status != Some(Code::Unauthenticated) && response.status() != StatusCode::UNAUTHORIZED {
        tokens.accepted(token);
        return response;
    }
    if !tokens.refused(token) {
        return response;
    }
    // An error body marks the status as a server response, which means that nothing was applied.
    let body =
        ErrorBody::new(ErrorCode::InternalError, "the token was refused; requesting a new one", None::<()>);
    Status::unavailable(body.to_json()).into_http()
}

/// Converts a token provider's error to a status, the only error type that passes through the channel. The
/// original error is its source.
fn no_token(error: Error) -> Status {
    let words = format!("cannot get a token: {error}");
    let body = ErrorBody::new(ErrorCode::InternalError, words, None::<()>).to_json();
    let mut status = match error.kind() {
        ErrorKind::Unauthenticated => Status::unauthenticated(body),
        _ if error.is_retryable() => Status::unavailable(body),
        ErrorKind::InvalidArgument => Status::invalid_argument(body),
        ErrorKind::PermissionDenied => Status::permission_denied(body),
        _ => Status::unauthenticated(body),
    };
    status.set_source(Arc::new(error));
    status
}
