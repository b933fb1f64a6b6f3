//! Rejects non-gRPC requests and requests from web pages on the client ports.
//!
//! With TLS, a browser can reach these ports. It sends form and text bodies from any page without a
//! preflight, so the call would run before the browser blocks the response.

use futures::future::{Either, Ready, ready};
use http::header::{CONTENT_TYPE, ORIGIN};
use http::{HeaderMap, HeaderValue, StatusCode};
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::{Code, Status};
use tower::{Layer, Service};

/// Prefix of every gRPC content type. Pages can send it only after a preflight, which this server never
/// approves.
const GRPC: &[u8] = b"application/grpc";

/// A layer that rejects requests that no gRPC client sends.
#[derive(Debug, Clone, Copy)]
pub(super) struct GrpcOnly;

impl<S> Layer<S> for GrpcOnly {
    type Service = OnlyGrpc<S>;

    fn layer(&self, inner: S) -> OnlyGrpc<S> {
        OnlyGrpc { inner }
    }
}

/// The service that [`GrpcOnly`] creates.
#[derive(Debug, Clone)]
pub(super) struct OnlyGrpc<S> {
    inner: S,
}

impl<S> Service<http::Request<Body>> for OnlyGrpc<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<Self::Response, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match refusal(request.headers()) {
            None => Either::Left(self.inner.call(request)),
            Some((http, code, text)) => {
                let mut response = Status::new(code, text).into_http();
                *response.status_mut() = http;
                Either::Right(ready(Ok(response)))
            }
        }
    }
}

fn refusal(headers: &HeaderMap) -> Option<(StatusCode, Code, &'static str)> {
    let kind = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    if !kind.get(..GRPC.len()).is_some_and(|start| start.eq_ignore_ascii_case(GRPC)) {
        let text = "this port is for gRPC; REST calls and the console page are at --http-port";
        return Some((StatusCode::UNSUPPORTED_MEDIA_TYPE, Code::InvalidArgument, text));
    }
    headers.contains_key(ORIGIN).then_some((
        StatusCode::FORBIDDEN,
        Code::PermissionDenied,
        "web pages may not call this port; a proxy that translates their calls has to leave out the header `origin`",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::convert::Infallible;

    #[tokio::test]
    async fn non_grpc_and_browser_requests_are_refused() {
        let inner = tower::service_fn(|_: http::Request<Body>| async {
            Ok::<_, Infallible>(http::Response::new(Body::empty()))
        });
        let mut service = GrpcOnly.layer(inner);
        for (kind, origin, status) in [
            (Some("application/grpc"), None, 200),
            (Some("application/grpc+proto"), None, 200),
            (Some("Application/gRPC"), None, 200),
            (Some("application/grpc"), Some("https://page.example"), 403),
            (Some("text/plain"), None, 415),
            (Some("text/plain; application/grpc"), Some("https://page.example"), 415),
            (None, None, 415),
        ] {
            let mut request = http::Request::builder().method("POST");
            for (name, value) in [(CONTENT_TYPE, kind), (ORIGIN, origin)] {
                request = value.into_iter().fold(request, |request, value| request.header(&name, value));
            }
            let response = service.call(request.body(Body::empty()).unwrap()).await.unwrap();
            assert_eq!(response.status(), status, "{kind:?} {origin:?}");
        }
    }
}
