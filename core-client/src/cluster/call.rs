//! Unary calls: routing, deadlines and retries.

use super::{
    AdmissionKind, ApiClient, BoundCall, Cluster, NodeAddress, NodeClient, SilencePolicy,
    outage_retries::is_outage,
    route::{Progress, Stage, Target},
};
use crate::{
    error::{Error, ErrorKind, Result},
    retry::{self, Decision, Effect, Operation},
    runtime::SideEffects,
    spelling::advice,
};
use hstreamdb_proto::{
    internal::call_unary,
    metadata::{NODE_ID, OWNER_UNREACHABLE},
};
use parking_lot::Mutex;
use std::{pin::Pin, time::Duration};
use tokio::time::Instant;
use tonic::{IntoRequest, client::Grpc};
use tracing::{Instrument as _, Span, field};

/// One attempt. The response type is erased, so that the retry loop is compiled only once.
type Attempt<'a> = Pin<Box<dyn Future<Output = Result<(), tonic::Status>> + Send + 'a>>;

/// Maximum delay before an unresponsive owner is looked up again.
const MAX_OWNER_LOOKUP_DELAY: Duration = Duration::from_millis(300);

/// Maximum length of a resource name. Servers reject longer messages as too large, which would look
/// retryable.
const MAX_RESOURCE_BYTES: usize = 1 << 20;

/// Makes a unary call that sends the same request in every attempt; see [`Cluster::call`].
///
/// Usage: `unary!(cluster, get_query(request), operation, resource, target)`. The default target is any node.
macro_rules! unary {
    ($cluster:expr, $method:ident($request:expr), $operation:expr, $resource:expr $(,)?) => {
        unary!($cluster, $method($request), $operation, $resource, $crate::cluster::Target::Any)
    };
    ($cluster:expr, $method:ident($request:expr), $operation:expr, $resource:expr, $target:expr $(,)?) => {
        $cluster.unary($operation, $resource, $target, $request, |mut client, request| async move {
            client.$method(request).await
        })
    };
}

pub(crate) use unary;

/// A request for the node with this id, if one is given. Behind a load balancer, an address does not identify a node.
#[derive(Debug, Clone)]
pub(crate) struct ForNode<Q>(pub(crate) Option<u32>, pub(crate) Q);

impl<Q> IntoRequest<Q> for ForNode<Q> {
    fn into_request(self) -> tonic::Request<Q> {
        let mut request = tonic::Request::new(self.1);
        if let Some(id) = self.0 {
            request.metadata_mut().insert(NODE_ID, id.into());
        }
        request
    }
}

impl Cluster {
    /// Runs a unary call with routing, timeouts and retries.
    ///
    /// The request timeout applies to each attempt, and the total timeout to the whole call. Retryable
    /// failures are retried with the client's back-off, on another node if one is left. In an outage, that goes on
    /// until the total timeout.
    ///
    /// `resource` is the name used in errors. `f` is called once per attempt.
    ///
    /// # Errors
    /// The error of the last attempt, with the number of attempts. `OutcomeUnknown` if a non-repeatable
    /// operation may have been applied. `Closed` if the client is closed before the response arrives.
    pub(crate) async fn call<T, F, Fut>(
        &self,
        operation: Operation,
        resource: Option<&str>,
        target: Target<'_>,
        f: F,
    ) -> Result<T>
    where
        T: Send,
        F: Fn(ApiClient) -> Fut + Sync,
        Fut: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        self.call_response(operation, resource, target, f).await.map(|(_, response)| response.into_inner())
    }

    /// The implementation of [`unary!`].
    pub(crate) async fn unary<Q, T, F, Fut>(
        &self,
        operation: Operation,
        resource: Option<&str>,
        target: Target<'_>,
        request: Q,
        call: F,
    ) -> Result<T>
    where
        Q: Clone + Sync,
        T: Send,
        F: Fn(ApiClient, Q) -> Fut + Sync,
        Fut: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        self.call(operation, resource, target, |client| call(client, request.clone())).await
    }

    /// Like [`call`](Self::call), but also returns the responding node and the response metadata.
    pub(crate) async fn call_response<T, F, Fut>(
        &self,
        operation: Operation,
        resource: Option<&str>,
        target: Target<'_>,
        f: F,
    ) -> Result<(NodeAddress, tonic::Response<T>)>
    where
        T: Send,
        F: Fn(ApiClient) -> Fut + Sync,
        Fut: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        self.call_contact(operation, resource, target, |node_client| f(node_client.client.clone())).await
    }

    /// Like [`call_response`](Self::call_response), for calls that the generated client does not have.
    pub(crate) async fn call_contact<T, F, Fut>(
        &self,
        operation: Operation,
        resource: Option<&str>,
        target: Target<'_>,
        f: F,
    ) -> Result<(NodeAddress, tonic::Response<T>)>
    where
        T: Send,
        F: Fn(&NodeClient) -> Fut + Sync,
        Fut: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        let answer = Mutex::new(None);
        let try_it = |node_client: &NodeClient| -> Attempt<'_> {
            let call = f(node_client);
            let answer = &answer;
            Box::pin(async move {
                *answer.lock() = Some(call.await?);
                Ok(())
            })
        };
        let node = self.answering_node(operation, resource, target, &try_it).await?;
        Ok((node, answer.into_inner().expect("a try that went well has left its answer")))
    }

    /// Like [`call`](Self::call), for the extension RPC with this path.
    pub(crate) async fn call_extension<Q, T>(
        &self,
        operation: Operation,
        resource: Option<&str>,
        target: Target<'_>,
        path: &'static str,
        request: Q,
    ) -> Result<T>
    where
        Q: prost::Message + Clone + 'static,
        T: prost::Message + Default + 'static,
    {
        match self.call_path(operation, resource, target, path, request).await {
            Ok(response) => Ok(response.into_inner()),
            // An error with a code comes from a server that has the call.
            Err(error) if error.kind() == ErrorKind::Unimplemented && error.code().is_none() => {
                Err(error.with_message("the node is an upstream server, or a proxy does not pass the call"))
            }
            Err(error) => Err(error),
        }
    }

    /// Like [`call_extension`](Self::call_extension), with the response metadata and the node's own error.
    pub(crate) async fn call_path<Q, T>(
        &self,
        operation: Operation,
        resource: Option<&str>,
        target: Target<'_>,
        path: &'static str,
        request: Q,
    ) -> Result<tonic::Response<T>>
    where
        Q: prost::Message + Clone + 'static,
        T: prost::Message + Default + 'static,
    {
        let max_bytes = self.settings().connection.max_receive_bytes;
        let call = |node_client: &NodeClient| {
            let mut calls = Grpc::new(node_client.channel.clone()).max_decoding_message_size(max_bytes);
            let request = tonic::Request::new(request.clone());
            async move { call_unary(&mut calls, path, request).await }
        };
        Ok(self.call_contact(operation, resource, target, call).await?.1)
    }

    /// Runs the call with tracing and metrics, and returns the node that responded.
    async fn answering_node<'a>(
        &self,
        operation: Operation,
        resource: Option<&str>,
        target: Target<'_>,
        f: &(dyn Fn(&NodeClient) -> Attempt<'a> + Sync),
    ) -> Result<NodeAddress> {
        if let Some(resource) = resource
            && resource.len() > MAX_RESOURCE_BYTES
        {
            return Err(Error::new(ErrorKind::InvalidArgument, operation.name)
                .with_resource(resource)
                .with_message(format!("the name is too long: {} bytes", resource.len())));
        }
        let span = tracing::debug_span!(
            "hstreamdb.call",
            operation = operation.name,
            resource,
            node = field::Empty,
            tries = field::Empty,
        );
        self.metrics().calls.add(1);
        let started = Instant::now();
        let result = self.trying(operation, &target, f, &span).await;
        self.metrics().call_duration.observe(started.elapsed());
        result.map_err(|error| {
            self.metrics().call_failures.add(1);
            match resource {
                Some(resource) => error.with_resource(resource),
                None => error,
            }
        })
    }

    fn trying<'a, 'b: 'a>(
        &'a self,
        operation: Operation,
        target: &'a Target<'_>,
        f: &'a (dyn Fn(&NodeClient) -> Attempt<'b> + Sync),
        span: &'a Span,
    ) -> BoundCall<'a, Result<NodeAddress>> {
        self.on_client_runtime(self.try_until_done(operation, target, f, span).instrument(span.clone()))
    }

    /// Returns the time limit for a call that starts now, including retries.
    fn total_timeout(&self, operation: Operation) -> Duration {
        match self.end() {
            Some(end) => end.saturating_duration_since(Instant::now()),
            None => self.settings().total_timeout.of(operation.min_timeout),
        }
    }

    /// Returns the time limit for one attempt.
    fn try_timeout(&self, operation: Operation, total: Duration) -> Duration {
        match self.end() {
            // The call is not retried, so its only attempt gets all the time.
            Some(_) if operation.effect == Effect::Once => total,
            _ => self.request_timeout().max(operation.min_timeout),
        }
    }

    async fn try_until_done<'a>(
        &self,
        operation: Operation,
        target: &Target<'_>,
        f: &(dyn Fn(&NodeClient) -> Attempt<'a> + Sync),
        span: &Span,
    ) -> Result<NodeAddress> {
        self.ensure_connected().await?;
        let started = Instant::now();
        let total = self.total_timeout(operation);
        if self.end().is_some() && total.is_zero() {
            // An earlier step used up the time.
            return Err(Error::new(ErrorKind::Timeout, operation.name)
                .with_message("the caller's timeout expired before anything was sent")
                .with_retryable(true));
        }
        // Only the wait for a response is extended. Retries still end after `total`.
        let extended =
            self.settings().statement_timeout.filter(|_| operation.grows_with_data && self.end().is_none());
        let mut delays = self.retry_policy().unlimited().backoff(|| self.random_unit());
        // Another node cannot replace one that the call names.
        let outlasts_outages = self.outlasts_outages() && !matches!(target, Target::Node(_));
        let mut tried: Vec<NodeAddress> = Vec::new();
        let mut last_failure: Option<Error> = None;
        let most = self.retry_policy().max_attempts;
        let mut tries = 0;
        // The attempts that have only found an outage, and do not count towards `most`.
        let mut looks = 0;
        loop {
            tries += 1;
            // Keep waiting for a silent node if the call cannot be retried elsewhere.
            let repeatable = operation.effect != Effect::Once
                && (target.has_owner() || !matches!(target, Target::Node(_)) && tries - looks < most);
            let policy = match (operation.min_timeout.is_zero(), repeatable) {
                (true, true) => SilencePolicy::FailOver,
                (true, false) if extended.is_some() => SilencePolicy::WhileResponsive,
                (true, false) => SilencePolicy::WaitForDeadline,
                (false, repeatable) => SilencePolicy::LongRunning { repeatable },
            };
            let end = started + extended.unwrap_or(total);
            let limit = extended.unwrap_or_else(|| self.try_timeout(operation, total));
            let limit = limit.min(end.saturating_duration_since(Instant::now()));
            let progress = Progress::default();
            let attempt_started = Instant::now();
            let attempt = self.try_once(operation, target, &tried, &progress, f, (limit, policy));
            let mut has_finished = false;
            let result = tokio::select! {
                biased;
                () = self.closed() => Err(self.closed_error_for(operation, &progress)),
                result = progress.within(limit, end, attempt) => {
                    has_finished = result.is_some();
                    result.unwrap_or_else(|| Err(self.timeout_error(operation, &progress, limit, last_failure.as_ref())))
                }
            };
            let (node, stage) = progress.get();
            if !span.is_disabled() {
                span.record("tries", tries);
                if let Some(node) = &node {
                    span.record("node", field::display(node));
                }
            }
            let error = match result {
                Ok(node) => return Ok(node),
                Err(error) => error,
            };
            if let Some(node) = &node {
                self.note_failure(node, &error);
            }
            let left = || total.saturating_sub(started.elapsed());
            // If the server's wait does not fit into the remaining time, a retry would replace its reason with a
            // timeout.
            let is_too_slow = !operation.min_timeout.is_zero()
                && !error.is_transport()
                && attempt_started.elapsed() > left();
            let again = retry::decide(operation.effect, &error) != Decision::Fail
                && !is_too_slow
                && match node {
                    // This does not count as an attempt: the call waits for the cluster to fail over.
                    Some(owner)
                        if stage == Stage::OwnerUnreachable
                            || stage == Stage::Silent && target.has_owner() =>
                    {
                        looks += 1;
                        self.wait_for_owner_change(target, &owner, left()).await
                    }
                    node => {
                        looks += u32::from(outlasts_outages && is_outage(&error));
                        let delay = delays.next().filter(|_| tries - looks < most);
                        self.may_try_again(target, node, &mut tried, delay, left).await
                    }
                };
            if !again {
                return Err(retry::conclude(operation.effect, error)
                    .with_operation(operation.name)
                    .with_tries(tries, started.elapsed()));
            }
            if has_finished {
                last_failure = Some(error);
            }
            self.metrics().call_retries.add(1);
        }
    }

    /// Prepares the next attempt and waits for the back-off. Returns `false` if no attempt or time is left.
    async fn may_try_again(
        &self,
        target: &Target<'_>,
        node: Option<NodeAddress>,
        tried: &mut Vec<NodeAddress>,
        delay: Option<Duration>,
        left: impl Fn() -> Duration,
    ) -> bool {
        if let Some(owned) = target.resource() {
            self.forget_owner(&owned);
        }
        if let Some(node) = node {
            self.0.members.leave(&node);
            if !tried.contains(&node) {
                tried.push(node);
            }
        }
        let Some(delay) = delay else { return false };
        // An untried node is available, so skip the back-off.
        let elsewhere = !target.has_owner()
            && !matches!(target, Target::Node(_))
            && self.candidates().iter().any(|node| !tried.contains(node) && !self.is_suspect(node));
        if elsewhere {
            return !left().is_zero();
        }
        if delay >= left() {
            return false;
        }
        tokio::select! {
            biased;
            () = self.closed() => {}
            () = tokio::time::sleep(delay) => {}
        }
        // After the back-off, all nodes may be tried again.
        tried.clear();
        true
    }

    /// Waits until the owner may have changed or recovered. Returns `false` if no time is left.
    async fn wait_for_owner_change(&self, target: &Target<'_>, owner: &NodeAddress, left: Duration) -> bool {
        if let Some(owned) = target.resource() {
            self.forget_owner(&owned);
        }
        let delay = MAX_OWNER_LOOKUP_DELAY.mul_f64(0.5 + 0.5 * self.random_unit());
        if delay >= left {
            return false;
        }
        tokio::select! {
            biased;
            () = self.closed() => {}
            () = self.status_changed(owner) => {}
            () = tokio::time::sleep(delay) => {}
        }
        true
    }

    async fn try_once<'a>(
        &self,
        operation: Operation,
        target: &Target<'_>,
        tried: &[NodeAddress],
        progress: &Progress,
        f: &(dyn Fn(&NodeClient) -> Attempt<'a> + Sync),
        (limit, policy): (Duration, SilencePolicy),
    ) -> Result<NodeAddress> {
        let mut node = self.route(target, tried, progress).await?;
        // The real owner, if the call goes through a forwarding node.
        let mut behind = None;
        if target.has_owner() {
            if let Some(forwarding_node) = self.forwarding_node(&node) {
                // This may be the owner itself, under its bootstrap address.
                behind = Some(std::mem::replace(&mut node, forwarding_node));
            } else if self.is_newly_suspect(&node) && self.has_other(&node) {
                progress.at(&node, Stage::Silent);
                return Err(unresponsive_error(&node));
            }
        }
        // Long-running calls bypass admission, so that they do not block others. Statements have their own queue.
        let mut permit = None;
        if operation.min_timeout.is_zero() || operation.grows_with_data {
            progress.at(&node, Stage::Queued);
            let kind = if operation.grows_with_data { AdmissionKind::Statement } else { AdmissionKind::Call };
            permit = match target {
                // The call cannot move to another node.
                Target::Node(_) => self.0.admission.acquire(&node, kind).await,
                _ => Some(self.admission_permit(&node, kind).await.inspect_err(|_| {
                    progress.at(&node, Stage::Silent);
                })?),
            };
        }
        progress.at(&node, Stage::Connecting);
        let node_client = self.await_connection(&node, self.0.pool.client(&node, limit)).await?;
        progress.at(&node, Stage::Sent);
        let changes = operation.effect != Effect::Read;
        if changes {
            SideEffects::begin();
        }
        let answer = self.await_response(&node, &node_client, policy, f(&node_client)).await;
        drop(permit);
        let answer = answer.inspect_err(|_| progress.at(&node, Stage::Silent));
        match answer.map_err(|error| error.with_operation(operation.name))? {
            Ok(()) => {
                if matches!(target, Target::Any | Target::Table(_)) {
                    self.prefer_if_free(&node);
                } else {
                    self.trust(&node);
                }
                Ok(node)
            }
            Err(status) => {
                let error = Error::from_status(operation.name, &status).with_node(&node);
                if changes && !error.may_have_been_applied() {
                    SideEffects::fail();
                }
                if let Some(owner) = behind
                    && error.kind() == ErrorKind::Routing
                    && self.is_newly_suspect(&owner)
                {
                    // The cluster may be about to detect that the owner has failed.
                    progress.at(&owner, Stage::Silent);
                    return Err(unresponsive_error(&owner));
                }
                if status.metadata().contains_key(OWNER_UNREACHABLE) {
                    progress.at(&node, Stage::OwnerUnreachable);
                }
                Err(error)
            }
        }
    }

    pub(super) fn timeout_error(
        &self,
        operation: Operation,
        progress: &Progress,
        limit: Duration,
        last_failure: Option<&Error>,
    ) -> Error {
        let (node, stage) = progress.get();
        // The deadline can leave the last attempt almost no time. The failure before it is then the real cause.
        let cause = last_failure.map(|failure| format!("; an earlier attempt failed: {}", failure.message()));
        let unavailable = |what| {
            Error::new(ErrorKind::Unavailable, operation.name)
                .with_message(format!("{what} within {limit:?}{}", cause.unwrap_or_default()))
        };
        let advice = if operation.grows_with_data && self.end().is_none() {
            advice("; for a long statement, set [{statement_timeout_ms}, or ]--timeout in hstream sql")
        } else {
            String::new()
        };
        let error = match stage {
            Stage::Sent | Stage::Silent => Error::new(ErrorKind::Timeout, operation.name)
                .with_message(format!("no answer within {limit:?}{advice}"))
                .with_may_have_been_applied(true)
                .with_retryable(true),
            Stage::Connecting => unavailable("no connection"),
            Stage::OwnerUnreachable => unavailable("no owner responded"),
            Stage::LookingUp => unavailable("no node named the owner"),
            Stage::Queued => Error::new(ErrorKind::Overloaded, operation.name).with_message(
                "too many calls are in progress; this one waited until its deadline and was not sent",
            ),
        };
        // Do not blame the node for an unsent call or for a caller's short deadline.
        let had_time = self.end().is_none() || limit >= self.request_timeout();
        let error = error.with_transport(stage != Stage::Queued && had_time);
        match node {
            Some(node) => error.with_node(node),
            None => error,
        }
    }

    fn closed_error_for(&self, operation: Operation, progress: &Progress) -> Error {
        let (_, stage) = progress.get();
        let error = self.closed_error(operation.name).with_retryable(false);
        error.with_may_have_been_applied(stage == Stage::Sent)
    }
}

/// Returns the error for a call that was not sent because its owner is unresponsive.
pub(crate) fn unresponsive_error(owner: &NodeAddress) -> Error {
    Error::new(ErrorKind::Unavailable, "call")
        .with_node(owner)
        .with_message("the owner does not answer, and the cluster has not named another one yet")
}
