//! Counts the gRPC calls and HTTP requests of clients by method and status.
//!
//! Names that the server does not know share one label, so a client cannot create series.

use bytes::Bytes;
use futures::future::BoxFuture;
use hstreamdb_proto::internal::PUBLIC_DESCRIPTORS;
use http::{HeaderMap, Method, StatusCode, Uri};
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use std::collections::{BTreeMap, HashMap};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::body::Body;
use tonic::{Code, Status};
use tower::Service;

/// The label of unknown methods and routes.
const OTHER: &str = "other";
/// The names of the gRPC status codes, in the order of their numbers.
const STATUSES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];
const HTTP_METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

/// The method, route and status of an HTTP request.
type HttpKey = (&'static str, String, StatusCode);

/// The counters of one node.
#[derive(Debug)]
pub(crate) struct CallCounts {
    /// Counts by status, for each known method.
    grpc: Mutex<HashMap<String, [u64; STATUSES.len()]>>,
    http: Mutex<BTreeMap<HttpKey, u64>>,
}

impl CallCounts {
    /// Knows the upstream methods and the extensions. Any other method, such as a health check, is known from its
    /// first successful call.
    pub(crate) fn new() -> Arc<CallCounts> {
        let files = FileDescriptorSet::decode(PUBLIC_DESCRIPTORS).unwrap_or_default().file;
        let methods = files.into_iter().flat_map(|file| file.service).flat_map(|service| service.method);
        let methods = methods.filter_map(|method| method.name).chain([OTHER.to_owned()]);
        let grpc = Mutex::new(methods.map(|method| (method, Default::default())).collect());
        Arc::new(CallCounts { grpc, http: Mutex::default() })
    }

    /// Counts a gRPC call, or a REST request that takes its place.
    pub(crate) fn add_grpc(&self, method: &str, code: Code) {
        let mut grpc = self.grpc.lock();
        if code == Code::Ok && !grpc.contains_key(method) {
            grpc.insert(method.to_owned(), Default::default());
        }
        let method = if grpc.contains_key(method) { method } else { OTHER };
        if let Some(count) = grpc.get_mut(method).and_then(|counts| counts.get_mut(code as usize)) {
            *count += 1;
        }
    }

    /// Counts an HTTP request. `route` is the pattern that it matched, if any.
    pub(crate) fn add_http(&self, method: &Method, route: Option<&str>, status: StatusCode) {
        let method = HTTP_METHODS.into_iter().find(|known| *known == method.as_str()).unwrap_or(OTHER);
        *self.http.lock().entry((method, route.unwrap_or(OTHER).to_owned(), status)).or_default() += 1;
    }

    /// Returns the method, status and count of the calls that have occurred, in order.
    pub(crate) fn grpc_calls(&self) -> Vec<(String, &'static str, u64)> {
        let mut calls = Vec::new();
        for (method, counts) in self.grpc.lock().iter() {
            let occurred = STATUSES.into_iter().zip(counts).filter(|(_, count)| **count > 0);
            calls.extend(occurred.map(|(status, count)| (method.clone(), status, *count)));
        }
        calls.sort_unstable();
        calls
    }

    /// Returns the counts of HTTP requests.
    pub(crate) fn http_requests(&self) -> BTreeMap<HttpKey, u64> {
        self.http.lock().clone()
    }
}

fn method_of(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// A gRPC service that counts each call when it ends.
#[derive(Debug, Clone)]
pub(crate) struct CountedCalls<S> {
    pub(crate) inner: S,
    pub(crate) counts: Arc<CallCounts>,
}

impl<S> Service<http::Request<Body>> for CountedCalls<S>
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
        let mut call = OpenCall { counts: self.counts.clone(), uri: Some(request.uri().clone()) };
        let response = self.inner.call(request);
        Box::pin(async move {
            let response = response.await?;
            call.end_at(response.headers());
            Ok(response.map(|inner| Body::new(CountedBody { inner, call })))
        })
    }
}

/// A call in progress. It counts as cancelled if it is dropped without a status.
struct OpenCall {
    counts: Arc<CallCounts>,
    /// `None` once the call is counted.
    uri: Option<Uri>,
}

impl OpenCall {
    fn end(&mut self, code: Code) {
        if let Some(uri) = self.uri.take() {
            self.counts.add_grpc(method_of(uri.path()), code);
        }
    }

    /// Ends the call if these headers or trailers have its status.
    fn end_at(&mut self, headers: &HeaderMap) {
        if let Some(code) = headers.get(Status::GRPC_STATUS) {
            self.end(Code::from_bytes(code.as_bytes()));
        }
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.end(Code::Cancelled);
    }
}

/// A response body that ends its call with the status in its trailers.
struct CountedBody {
    inner: Body,
    call: OpenCall,
}

impl HttpBody for CountedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(context));
        match &frame {
            Some(Ok(frame)) => {
                frame.trailers_ref().into_iter().for_each(|trailers| self.call.end_at(trailers))
            }
            Some(Err(status)) => self.call.end(status.code()),
            None => {}
        }
        Poll::Ready(frame)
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

    #[test]
    fn only_methods_that_exist_get_a_label() {
        let counts = CallCounts::new();
        for (method, code) in [
            ("GetStream", Code::NotFound),
            ("Invented", Code::Unauthenticated),
            ("AlsoInvented", Code::Unauthenticated),
            ("OpenProducer", Code::Unavailable),
            ("Check", Code::Ok),
            ("Check", Code::DataLoss),
        ] {
            counts.add_grpc(method, code);
        }
        let expected = [
            ("Check", "DATA_LOSS", 1),
            ("Check", "OK", 1),
            ("GetStream", "NOT_FOUND", 1),
            ("OpenProducer", "UNAVAILABLE", 1),
            ("other", "UNAUTHENTICATED", 2),
        ];
        assert_eq!(
            counts.grpc_calls(),
            expected.map(|(method, status, count)| (method.to_owned(), status, count))
        );
    }
}
