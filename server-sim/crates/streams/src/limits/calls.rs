//! Middleware that limits concurrent calls and charges their bodies to memory budgets.

use super::budget::Budget;
use super::request::{Message, RequestBody};
use super::response::{ResponseBody, take_response_charge};
use super::{Limits, PermitPool, Usage};
use crate::error::{Class, ServerError};
use bytes::Bytes;
use futures::future::BoxFuture;
use hstream_cluster::net::Peer;
use hstream_store::memory::scaled;
use http_body::Body as HttpBody;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::OwnedSemaphorePermit;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::{BoxError, Layer, Service};

/// Methods that stay open for as long as the client wants.
const LONG_CALLS: [&str; 10] = [
    "Select",
    "PushQuery",
    "StreamingFetch",
    "ReadStreamByKey",
    "ReadStream",
    "ReadShards",
    "ReadShardStream",
    "ReadSingleShardStream",
    "Watch",
    "ServerReflectionInfo",
];
/// Long calls that also stream their requests.
const STREAMING_CALLS: [&str; 5] =
    ["StreamingFetch", "ReadStreamByKey", "PushQuery", "Select", "ServerReflectionInfo"];
/// The methods that hold their request until their response has ended.
const REQUEST_HOLDING_CALLS: [&str; 2] = ["AppendBatches", "AppendAnnotated"];

/// Methods whose response size grows with the number of resources or rows.
const LIST_CALLS: [&str; 30] = [
    "ListStreams",
    "ListStreamsWithPrefix",
    "ListShards",
    "ListShardReaders",
    "ListSubscriptions",
    "ListSubscriptionsWithPrefix",
    "ListConsumers",
    "ListJobs",
    "GetSubscription",
    "GetSubscriptionLag",
    "SeekSubscription",
    "ListSubscriptionPolicies",
    "RaiseReplicas",
    "LowerReplicas",
    "CheckStreams",
    "CheckRetention",
    "ListFindings",
    "GetStorageUsage",
    "CheckConnectors",
    "GetDueTimes",
    "GetStats",
    "PerStreamTimeSeriesStats",
    "PerStreamTimeSeriesStatsAll",
    "SendAdminCommand",
    "ListConnectors",
    "ListQueries",
    "ListViews",
    "ExecuteQuery",
    "ExecuteViewQuery",
    "ExecuteViewQueryWithNamespace",
];
/// The initial charge for a list response of unknown size. Clients accept at most 4 MiB.
const LIST_BYTES: usize = 4 << 20;

/// Applies the limits of a node to its calls.
#[derive(Debug, Clone)]
pub struct CallLimits {
    short: Arc<PermitPool>,
    long: Arc<PermitPool>,
    key_reads: Arc<PermitPool>,
    requests: Arc<Budget>,
    lists: Arc<Budget>,
    max: usize,
    limits: Limits,
}

impl CallLimits {
    /// Creates the layer. `most` is the maximum message size in bytes.
    pub fn new(limits: &Limits, max: usize) -> Self {
        CallLimits {
            short: Arc::new(PermitPool::new("short_calls", limits.max_short_calls)),
            long: Arc::new(PermitPool::new("long_calls", limits.max_long_calls)),
            key_reads: Arc::new(PermitPool::new("key_reads", limits.max_key_reads)),
            requests: Budget::new(limits.request_memory, limits.stall),
            lists: Budget::new(limits.response_memory, limits.stall),
            max,
            limits: limits.clone(),
        }
    }

    /// Runs a request of another protocol under the limits of the unary RPC `method`.
    ///
    /// # Errors
    /// Those of `call`; [`Class::ResourceExhausted`] if the node has too many calls.
    pub async fn run_as<T>(
        &self,
        method: &str,
        call: impl Future<Output = Result<T, ServerError>>,
    ) -> Result<T, ServerError> {
        let _permit = self.permit(method)?;
        let _list = match LIST_CALLS.contains(&method) {
            true => Some(self.lists.reserve(scaled(LIST_BYTES)).await),
            false => None,
        };
        call.await
    }

    /// Returns the budget for large requests.
    pub fn request_memory(&self) -> &Arc<Budget> {
        &self.requests
    }

    /// Counts a call of the RPC `method` until the result is dropped.
    ///
    /// # Errors
    /// [`Class::ResourceExhausted`] if the node has too many calls.
    pub fn permit(&self, method: &str) -> Result<OwnedSemaphorePermit, ServerError> {
        let (calls, kind) = match (LONG_CALLS.contains(&method), method) {
            (true, "ReadStreamByKey") => (&self.key_reads, "reads by key"),
            (true, _) => (&self.long, "reads and consumers"),
            (false, _) => (&self.short, "short calls"),
        };
        calls.take().ok_or_else(|| {
            let max = calls.capacity();
            let text = format!("this node has reached its limit of {max} {kind}; try again later");
            ServerError::new(Class::ResourceExhausted, text)
        })
    }

    /// Returns the usage of each limit.
    pub fn usage(&self) -> [Usage; 5] {
        [
            self.short.usage(),
            self.long.usage(),
            self.key_reads.usage(),
            self.requests.usage("request_memory"),
            self.lists.usage("list_memory"),
        ]
    }
}

impl<S> Layer<S> for CallLimits {
    type Service = Limited<S>;

    fn layer(&self, inner: S) -> Limited<S> {
        Limited { inner, limits: self.clone() }
    }
}

/// The service that [`CallLimits`] wraps around an inner service.
#[derive(Debug, Clone)]
pub struct Limited<S> {
    inner: S,
    limits: CallLimits,
}

impl<S: NamedService> NamedService for Limited<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<http::Request<Body>> for Limited<S>
where
    S: Service<http::Request<Body>, Response = http::Response<B>> + Clone + Send + 'static,
    S::Future: Send,
    B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let limits = &self.limits;
        let method = request.uri().path().rsplit('/').next().unwrap_or_default();
        let list = LIST_CALLS.contains(&method);
        let streaming = STREAMING_CALLS.contains(&method);
        let append = method == "Append";
        let holding = REQUEST_HOLDING_CALLS.contains(&method);
        let call = match limits.permit(method) {
            Ok(call) => call,
            Err(refusal) => return Box::pin(async move { Ok(crate::status::status(refusal).into_http()) }),
        };
        let connection = request.extensions().get::<Peer>().map(|peer| peer.close.clone());
        let charges = Arc::default();
        let request = request.map(|inner| {
            Body::new(RequestBody {
                inner,
                budget: limits.requests.clone(),
                charges: Arc::clone(&charges),
                max: limits.max,
                complete_within: limits.limits.complete_within,
                streaming,
                append,
                message: Message::default(),
                waiting: None,
                deadline: None,
            })
        });
        let lists = list.then(|| limits.lists.clone());
        let answer = self.inner.call(request);
        Box::pin(async move {
            // The handler has not run yet, because its future has not been polled.
            let list = match lists {
                Some(lists) => Some(lists.reserve(scaled(LIST_BYTES)).await),
                None => None,
            };
            let mut response = answer.await?;
            let request = holding.then(|| Arc::clone(&charges));
            if !streaming {
                drop(charges);
            }
            let connection = connection.unwrap_or_default();
            let answer = take_response_charge(&mut response).or(list);
            Ok(response.map(|inner| {
                let inner = Body::new(inner);
                Body::new(ResponseBody { inner, connection, answer, _request: request, _call: call })
            }))
        })
    }
}
