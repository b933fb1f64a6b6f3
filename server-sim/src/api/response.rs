//! A layer that enforces call deadlines and re-encodes error messages.
//!
//! The gRPC specification percent-encodes only `%` and bytes outside 0x20 to 0x7E in `grpc-message`. tonic
//! encodes more, and upstream Erlang clients do not decode.
//!
//! tonic also responds with CANCELLED when `grpc-timeout` expires. Its timer runs outside all layers, so the
//! timer in this layer fires slightly earlier.

use crate::error::ServerError;
use bytes::Bytes;
use futures::future::BoxFuture;
use hstream_streams::status::status;
use http::{HeaderMap, HeaderValue};
use http_body::{Body as HttpBody, Frame, SizeHint};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, percent_encode};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};
use tower::{Layer, Service};

const MESSAGE: &str = "grpc-message";
const TIMEOUT: &str = "grpc-timeout";
/// Bytes to percent-encode, in addition to those above 0x7E.
const ENCODED: &AsciiSet = &CONTROLS.add(b'%');

/// Lead over tonic's timer, which has millisecond resolution.
const DEADLINE_MARGIN: Duration = Duration::from_millis(2);
/// A call that waits for a shared store fails this fraction of its timeout early, at most `STORE_MARGIN`.
/// Upstream clients retry after UNAVAILABLE, but not after their own deadline.
const STORE_MARGIN_DIVISOR: u32 = 10;
const STORE_MARGIN: Duration = Duration::from_millis(500);
/// Calls that last as long as the client wants, or that wait for records or programs rather than the store.
const LONG_RUNNING_CALLS: [&str; 19] = [
    "ServerReflectionInfo",
    "Select",
    "PushQuery",
    "ReadShard",
    "StreamingFetch",
    "ReadStreamByKey",
    "ReadStream",
    "ReadShardStream",
    "ReadSingleShardStream",
    "CreateConnector",
    "GetConnectorSpec",
    "AlterConnectorConfig",
    "PauseConnector",
    "ResumeConnector",
    "DeleteConnector",
    "TestConnector",
    "ListSourceStreams",
    "ResetConnectorStream",
    "RunConnector",
];

/// Applies the deadline and the error message encoding to every call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ResponseLayer {
    /// Whether the node uses a store that it shares with other nodes.
    pub(crate) shared_store: bool,
}

impl<S> Layer<S> for ResponseLayer {
    type Service = ResponseService<S>;

    fn layer(&self, inner: S) -> ResponseService<S> {
        ResponseService { inner, shared_store: self.shared_store }
    }
}

/// The service that [`ResponseLayer`] creates.
#[derive(Debug, Clone)]
pub(crate) struct ResponseService<S> {
    inner: S,
    shared_store: bool,
}

impl<S> Service<http::Request<Body>> for ResponseService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let time = request.headers().get(TIMEOUT).and_then(|value| timeout(value.to_str().ok()?));
        let method = request.uri().path().rsplit('/').next().unwrap_or_default();
        let limit = time
            .map(|time| CallDeadline::new(time, self.shared_store && !LONG_RUNNING_CALLS.contains(&method)));
        // Like tonic's timer, this one starts here. On a busy node, the first poll comes much later.
        let limit = limit.map(|limit| (limit, Instant::now() + limit.after));
        let answer = self.inner.call(request);
        Box::pin(async move {
            let mut response = match limit {
                None => answer.await?,
                Some((limit, end)) => match tokio::time::timeout_at(end, answer).await {
                    Ok(response) => response?,
                    Err(_) => limit.status().into_http(),
                },
            };
            write_plainly(response.headers_mut());
            Ok(response.map(|inner| Body::new(PlainTrailers { inner })))
        })
    }
}

/// The deadline of a call, and the status to return when it expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct CallDeadline {
    time: Duration,
    after: Duration,
    waits_for_store: bool,
}

impl CallDeadline {
    fn new(time: Duration, waits_for_store: bool) -> CallDeadline {
        let ahead = if waits_for_store {
            (time / STORE_MARGIN_DIVISOR).clamp(DEADLINE_MARGIN, STORE_MARGIN)
        } else {
            DEADLINE_MARGIN
        };
        CallDeadline { time, after: time.saturating_sub(ahead), waits_for_store }
    }

    fn status(self) -> Status {
        if self.waits_for_store {
            // No JSON body, because a body tells clients that the call was not applied.
            let text =
                "the store did not answer before the deadline of this call; the change may have been applied";
            return status(ServerError::plain(Code::Unavailable, text));
        }
        Status::deadline_exceeded(format!("the call was not done within its {:?}", self.time))
    }
}

/// Gives a request of another protocol the deadline of a unary call.
///
/// # Errors
/// The status of a call that takes longer than `time`.
pub(crate) async fn within<T>(
    time: Duration,
    shared_store: bool,
    call: impl Future<Output = T>,
) -> Result<T, Status> {
    let limit = CallDeadline::new(time, shared_store);
    tokio::time::timeout(limit.after, call).await.map_err(|_| limit.status())
}

/// Returns the timeout that the client has set for a call.
pub(super) fn timeout_of(keys: &MetadataMap) -> Option<Duration> {
    timeout(keys.get(TIMEOUT)?.to_str().ok()?)
}

/// Parses a `grpc-timeout`: at most eight digits and a unit.
fn timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(number * 3600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

fn write_plainly(headers: &mut HeaderMap) {
    let Some(message) = headers.get_mut(MESSAGE) else { return };
    let text: Vec<u8> = percent_decode(message.as_bytes()).collect();
    // Only printable ASCII remains, so this cannot fail.
    if let Ok(plain) = HeaderValue::from_str(&percent_encode(&text, ENCODED).to_string()) {
        *message = plain;
    }
}

/// A body that re-encodes the error message in its trailers according to the gRPC specification.
struct PlainTrailers {
    inner: Body,
}

impl HttpBody for PlainTrailers {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.inner).poll_frame(context).map_ok(|mut frame| {
            if let Some(trailers) = frame.trailers_mut() {
                write_plainly(trailers);
            }
            frame
        })
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::error_body::ErrorBody;
    use std::convert::Infallible;

    #[test]
    fn only_percent_signs_and_unprintable_or_non_ascii_bytes_are_encoded() {
        let text = "{\"extra\": \"100% <a> `b`? #1 ~\",\n\"é\u{7f}\"}";
        let mut headers = HeaderMap::new();
        Status::unavailable(text).add_header(&mut headers).unwrap();
        write_plainly(&mut headers);
        let written = headers.get(MESSAGE).unwrap();
        assert_eq!(written, "{\"extra\": \"100%25 <a> `b`? #1 ~\",%0A\"%C3%A9%7F\"}");
        assert_eq!(Status::from_header_map(&headers).unwrap().message(), text);
    }

    #[test]
    fn timeouts_are_read_with_every_unit() {
        for (text, expected) in [
            ("2H", Some(Duration::from_secs(7200))),
            ("99999999M", Some(Duration::from_secs(5_999_999_940))),
            ("5S", Some(Duration::from_secs(5))),
            ("5000m", Some(Duration::from_secs(5))),
            ("7u", Some(Duration::from_micros(7))),
            ("7n", Some(Duration::from_nanos(7))),
            ("123456789n", None),
            ("", None),
            ("S", None),
            ("+1S", None),
            ("1s", None),
            ("1é", None),
        ] {
            assert_eq!(timeout(text), expected, "{text:?}");
        }
    }

    /// Returns the status and the duration of a call that never ends, and whose task starts late.
    async fn end(method: &str, timeout: &str, shared_store: bool) -> (Status, Duration) {
        let never = tower::service_fn(|_| std::future::pending::<Result<http::Response<Body>, Infallible>>());
        let request = http::Request::builder().uri(format!("/s/{method}")).header(TIMEOUT, timeout);
        let began = Instant::now();
        let mut service = ResponseLayer { shared_store }.layer(never);
        let call = service.call(request.body(Body::empty()).unwrap());
        tokio::time::sleep(Duration::from_millis(50)).await;
        let response = call.await.unwrap();
        (Status::from_header_map(response.headers()).unwrap(), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn call_gets_deadline_exceeded_just_before_its_timeout() {
        let (status, after) = end("Append", "5S", false).await;
        assert_eq!((status.code(), after), (Code::DeadlineExceeded, Duration::from_millis(4998)));
        assert_eq!(end("Append", "1n", false).await.0.code(), Code::DeadlineExceeded);
    }

    #[tokio::test(start_paused = true)]
    async fn call_waiting_for_a_shared_store_gets_unavailable_before_its_timeout() {
        for (method, timeout, expected) in [("Append", "5S", 4500), ("LookupShard", "1000m", 900)] {
            let (status, after) = end(method, timeout, true).await;
            assert_eq!((status.code(), after), (Code::Unavailable, Duration::from_millis(expected)));
            // Clients treat an error with a body as "not applied".
            assert_eq!(ErrorBody::parse(status.message()), None);
        }
        assert_eq!(end("ReadShard", "5S", true).await.0.code(), Code::DeadlineExceeded);
    }
}
