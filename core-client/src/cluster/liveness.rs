//! Detects silent nodes, so that a call can move to another node before its deadline.
//!
//! A dead machine, a frozen process and a broken network path all send nothing, not even a reset. A node that
//! is merely slow still answers a cheap probe on the same connection.

use super::{
    Cluster, NodeAddress, connection_state::ConnectionState, pool::NodeClient,
    uplink_monitor::MAX_UPLOAD_TIME,
};
use crate::error::{Error, ErrorKind, Result};
use crate::retry::ExactBackoff;
use crate::stall::sleep_excluding_stalls;
use hstreamdb_proto::api::EchoRequest;
use std::{pin::pin, time::Duration};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Status;

/// Multiplier of the silence timeout for consumer sessions. Abandoning a session causes redeliveries, and the
/// cluster needs seconds to reassign the subscription anyway.
const SESSION_FACTOR: u32 = 3;
/// Multiplier of the silence timeout for connecting, which takes several round trips with TLS. It also applies to the
/// time of the previous connection.
const CONNECT_FACTOR: u32 = 2;
/// Minimum silence timeout, in round trips of the connection.
const MIN_ROUND_TRIPS: u32 = 4;
/// Probes during a long call back off, up to this multiple of the first delay.
const MAX_PROBE_BACKOFF_FACTOR: u32 = 8;

/// A long-running call fails after its node has been silent for this long, even if no other node is
/// available.
const NODE_LOST_TIMEOUT: Duration = Duration::from_secs(60);

/// The next action for an idle streaming call.
#[derive(Debug)]
pub(crate) enum ProbeAction {
    /// Probe the node over the call's own connection.
    Probe,
    /// Abandon the call: the node is silent on all connections despite a probe, and another node is
    /// available.
    Abandon(Error),
}

/// The reaction of a call to a silent node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SilencePolicy {
    /// Retry on another node as soon as this one is silent.
    FailOver,
    /// Like `FailOver`, but with a longer silence timeout.
    Session,
    /// Mark the node as suspect but wait for the deadline, because the call cannot be retried elsewhere.
    WaitForDeadline,
    /// Like `WaitForDeadline`, but fail once the connection has been silent for the request timeout.
    WhileResponsive,
    /// A long-running call, which fails before its deadline if the silence persists.
    LongRunning {
        /// Whether to retry on another node as soon as this one is silent.
        repeatable: bool,
    },
}

impl Cluster {
    /// Awaits a call on `node_client`, and abandons it if the node falls silent and `policy` allows.
    ///
    /// # Errors
    /// `Unavailable` if the call was abandoned. It may have been applied, and the node is marked as suspect.
    pub(crate) async fn await_response<F: Future>(
        &self,
        node: &NodeAddress,
        node_client: &NodeClient,
        policy: SilencePolicy,
        call: F,
    ) -> Result<F::Output> {
        let mut call = pin!(call);
        let limit = self.silence_limit(policy);
        let started = Instant::now();
        let mut status_changes = self.0.members.status_changes();
        let mut since = started;
        // Whether this connection was found silent before.
        let mut found = false;
        loop {
            tokio::select! {
                biased;
                answer = &mut call => {
                    node_client.state.record_call(started);
                    return Ok(answer);
                }
                () = self.wait_for_silence(node_client, since, limit) => {}
            }
            // The node has responded since, but on another connection.
            let connection_is_dead = found && !self.is_suspect(node);
            let error = silence_error(node, node_client.state.adjusted_limit(limit));
            self.mark_suspect(node, &error);
            found = true;
            let lost = match policy {
                SilencePolicy::LongRunning { .. } => Some(Instant::now() + NODE_LOST_TIMEOUT),
                SilencePolicy::WhileResponsive => {
                    Some(node_client.state.last_heard().received_at().max(started) + self.request_timeout())
                }
                _ => None,
            };
            let may_fail_over = match policy {
                SilencePolicy::FailOver | SilencePolicy::Session => true,
                SilencePolicy::WaitForDeadline | SilencePolicy::WhileResponsive => false,
                SilencePolicy::LongRunning { repeatable } => repeatable,
            };
            loop {
                if may_fail_over && (connection_is_dead || self.has_other(node)) {
                    return Err(error);
                }
                tokio::select! {
                    biased;
                    answer = &mut call => return Ok(answer),
                    () = sleep_until(lost.unwrap_or(started)), if lost.is_some() => return Err(error),
                    changed = status_changes.changed() => if changed.is_err() { return Ok(call.await) },
                }
                if !self.is_suspect(node) {
                    break;
                }
            }
            since = Instant::now();
        }
    }

    /// Like [`await_response`](Self::await_response) for an append, which also ends after `limit` or when the client
    /// closes. The limit does not count while appends queue in a slow link.
    ///
    /// # Errors
    /// The node's error, `Unavailable`, `Timeout` or `Closed`. Each says whether the append may have been
    /// applied.
    pub(crate) async fn await_append<T>(
        &self,
        node: &NodeAddress,
        node_client: &NodeClient,
        policy: SilencePolicy,
        limit: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T> {
        let _in_flight = node_client.state.count_append();
        let sent = tokio::select! {
            biased;
            () = self.closed() => return Err(self.closed_error("append").with_may_have_been_applied(true)),
            sent = self.await_response(node, node_client, policy, call) => Ok(sent),
            waited = self.append_timeout(node, limit) => Err(waited),
        };
        match sent {
            Ok(Ok(Ok(answer))) => Ok(answer),
            Ok(Ok(Err(status))) => Err(Error::from_status("append", &status).with_node(node)),
            Ok(Err(silent)) => Err(silent.with_operation("append")),
            Err(waited) => Err(Error::new(ErrorKind::Timeout, "append")
                .with_node(node)
                .with_message(format!("no answer within {waited:?}"))
                .with_may_have_been_applied(true)
                .with_retryable(true)
                .with_transport(true)),
        }
    }

    /// Waits for `limit`, counted from the last time that the link to the node was congested. Returns the total wait.
    async fn append_timeout(&self, node: &NodeAddress, limit: Duration) -> Duration {
        let started = Instant::now();
        let mut extra = Duration::ZERO;
        loop {
            sleep(limit.saturating_add(extra).saturating_sub(started.elapsed())).await;
            let congested_at = self.uplink(node).load().congested_at.unwrap_or(started);
            let uploading = congested_at.saturating_duration_since(started).min(MAX_UPLOAD_TIME);
            if uploading <= extra {
                return limit.saturating_add(Duration::from_secs(extra.as_secs()));
            }
            extra = uploading;
        }
    }

    fn silence_limit(&self, policy: SilencePolicy) -> Duration {
        let limit = self.settings().silence_timeout;
        match policy {
            SilencePolicy::FailOver
            | SilencePolicy::WaitForDeadline
            | SilencePolicy::WhileResponsive
            | SilencePolicy::LongRunning { .. } => limit,
            SilencePolicy::Session => limit.saturating_mul(SESSION_FACTOR),
        }
    }

    /// Waits until the connection has been silent for `limit`, despite a probe halfway through. All calls on
    /// the connection share that probe.
    async fn wait_for_silence(&self, node_client: &NodeClient, since: Instant, limit: Duration) {
        if limit.is_zero() {
            return std::future::pending().await;
        }
        let state = &node_client.state;
        let half = state.adjusted_limit(limit) / 2;
        let mut backoff = ExactBackoff::doubling(half, half.saturating_mul(MAX_PROBE_BACKOFF_FACTOR));
        let mut delay = backoff.next_delay();
        loop {
            let from = state.last_heard().received_at().max(since);
            sleep_until(from + delay).await;
            if state.last_heard().received_at() > from {
                continue;
            }
            // The last data may be the answer to a probe from the same tick of the clock.
            let (probed_at, first) = state.last_heard().claim_probe(from + Duration::from_nanos(1));
            if first {
                self.send_probe(node_client);
            }
            sleep_excluding_stalls(half.saturating_sub(probed_at.elapsed())).await;
            if state.last_heard().received_at() <= from {
                return;
            }
            delay = backoff.next_delay();
        }
    }

    /// Sends a probe. Its response counts as activity for all calls on the connection.
    ///
    /// It also measures the round trip. Otherwise a distant node behind a nearby proxy would look silent whenever it
    /// holds a call.
    fn send_probe(&self, node_client: &NodeClient) {
        self.metrics().line_checks.add(1);
        let mut client = node_client.client.clone();
        let limit = self.request_timeout();
        let state = node_client.state.clone();
        let started = Instant::now();
        // Behind bulk appends, the probe measures their queue instead.
        let is_behind_appends = state.has_appends() && self.uplink(state.address()).load().is_loaded();
        self.0.background.spawn(async move {
            if let Ok(Ok(_)) = timeout(limit, client.echo(EchoRequest { msg: String::new() })).await
                && !is_behind_appends
            {
                state.record_probe(started.elapsed());
            }
        });
    }

    /// Awaits a connection, but fails early if it is unusually slow and another node is available. A pooled connection
    /// keeps opening in the background, and then sets what is usual.
    pub(super) async fn await_connection<T>(
        &self,
        node: &NodeAddress,
        connecting: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let silence_timeout = self.settings().silence_timeout;
        if silence_timeout.is_zero() {
            return connecting.await;
        }
        let limit = silence_timeout.max(self.0.pool.dialer.connect_time(node)).saturating_mul(CONNECT_FACTOR);
        let mut status_changes = self.0.members.status_changes();
        let mut connecting = pin!(connecting);
        tokio::select! {
            biased;
            connected = &mut connecting => return connected,
            () = sleep_excluding_stalls(limit) => {}
        }
        while !self.has_other(node) {
            tokio::select! {
                biased;
                connected = &mut connecting => return connected,
                changed = status_changes.changed() => if changed.is_err() { return connecting.await },
            }
        }
        Err(Error::new(ErrorKind::Unavailable, "connect")
            .with_node(node)
            .with_message(format!("no connection within {limit:?}, and another node is available"))
            .with_transport(true))
    }

    /// Waits until an idle streaming call on `state` has to probe or abandon its node.
    ///
    /// One of the calls on a silent node is elected to probe it, which costs one small call per node and
    /// interval. The same applies after a transport failure. Once the node responds again, each connection
    /// that has been silent since is probed in turn.
    pub(crate) async fn listen(&self, node: &NodeAddress, state: &ConnectionState) -> ProbeAction {
        let interval = self.settings().node_check_interval;
        if interval.is_zero() {
            return std::future::pending().await;
        }
        let limit = state.adjusted_limit(self.silence_limit(SilencePolicy::Session));
        let mut status_changes = self.0.members.status_changes();
        let last_heard = state.node_last_heard();
        loop {
            if let Some(unconfirmed_at) = last_heard.unconfirmed_at()
                && state.last_heard().received_at() < unconfirmed_at
            {
                if !self.is_suspect(node) {
                    sleep_until(last_heard.next_probe_slot()).await;
                    if state.last_heard().received_at() < unconfirmed_at && !self.is_suspect(node) {
                        return ProbeAction::Probe;
                    }
                    continue;
                }
                if last_heard.claim_probe(unconfirmed_at).1 {
                    return ProbeAction::Probe;
                }
                tokio::select! {
                    biased;
                    () = self.status_changed(node) => continue,
                    () = sleep_excluding_stalls(limit) => {}
                }
                if last_heard.received_at() < unconfirmed_at && self.has_other(node) {
                    return ProbeAction::Abandon(silence_error(node, limit));
                }
                if status_changes.changed().await.is_err() {
                    return std::future::pending().await;
                }
                continue;
            }
            // Behind a shared address, other connections may lead to other nodes.
            let witness = if self.0.members.is_shared(node) { state.last_heard() } else { &**last_heard };
            let due = witness.last_activity() + interval;
            tokio::select! {
                () = sleep_until(due) => {
                    if witness.last_activity() + interval <= Instant::now() && witness.claim_probe(due).1 {
                        return ProbeAction::Probe;
                    }
                }
                changed = status_changes.changed() => if changed.is_err() { return std::future::pending().await },
            }
        }
    }

    /// Like [`listen`](Self::listen), for a caller that always probes instead of abandoning the node.
    pub(crate) async fn next_probe_action(&self, node: &NodeAddress, state: &ConnectionState) {
        if let ProbeAction::Abandon(_) = self.listen(node, state).await {
            sleep_until(state.node_last_heard().next_probe_slot()).await;
        }
    }
}

fn silence_error(node: &NodeAddress, limit: Duration) -> Error {
    Error::new(ErrorKind::Unavailable, "call")
        .with_node(node)
        .with_message(format!("the node sent no data for {limit:?} and did not answer a probe"))
        .with_may_have_been_applied(true)
        .with_transport(true)
}

impl ConnectionState {
    /// Returns `limit`, raised for a connection with a long round-trip time.
    fn adjusted_limit(&self, limit: Duration) -> Duration {
        limit.max(self.round_trip().saturating_mul(MIN_ROUND_TRIPS))
    }
}
