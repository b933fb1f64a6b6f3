//! Nodes that fall silent: a call that waits is not left to its deadline when its node says nothing at all and another
//! one is there.
//!
//! A dead machine, a frozen process and a broken path look alike: no reset, no end, no answer. What tells them from a node
//! that is only slow is that a slow one says something, on the same connection, when it is asked something easy.

use super::{Cluster, NodeAddress, connection_state::ConnectionState, pool::NodeClient};
use crate::error::{Error, ErrorKind, Result};
use crate::retry::ExactBackoff;
use hstreamdb_proto::api::EchoRequest;
use std::{pin::pin, time::Duration};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Status;

/// A session of a consumer is dearer than a call: its records come again. And nothing is gained by leaving it earlier, as
/// the cluster takes seconds to give the subscription to another node.
const SESSION_FACTOR: u32 = 3;
/// Connecting takes several round trips where TLS is spoken.
const CONNECT_FACTOR: u32 = 2;
/// A line is given this many of its round trips, where that is more.
const MIN_ROUND_TRIPS: u32 = 4;
/// A call that takes long is asked about ever more seldom, at last after this many times the first pause.
const MAX_PROBE_BACKOFF_FACTOR: u32 = 8;

/// A call that may take long ends when its node was silent for this long, also if there is no other node.
const NODE_LOST_TIMEOUT: Duration = Duration::from_secs(60);

/// Of so many parts is a wait that is judged by.
const SLEEP_STEPS: u32 = 5;

/// What one who listens to a node is to do.
#[derive(Debug)]
pub(crate) enum ProbeAction {
    /// To ask over its own line.
    Ask,
    /// To leave: the node was asked over another line, says nothing on any, and another node is there.
    Leave(Error),
}

/// What a silent node means for a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SilencePolicy {
    /// It is repeated elsewhere as soon as the node is silent.
    Brief,
    /// The same, after some more time.
    Session,
    /// It must not be repeated, or nobody else could answer: it waits for its deadline. Others learn of the silence.
    Stays,
    /// It may take long: if the silence lasts, it ends before its deadline.
    Program {
        /// Whether it is repeated elsewhere as soon as the node is silent.
        repeatable: bool,
    },
}

impl Cluster {
    /// The outcome of a call that is under way on `contact`, unless its node falls silent before it comes and the call
    /// may be repeated at another node.
    ///
    /// # Errors
    /// `Unavailable` when the call was left; it may have been applied. The node is suspect then.
    pub(crate) async fn answered<F: Future>(
        &self,
        node: &NodeAddress,
        contact: &NodeClient,
        policy: SilencePolicy,
        call: F,
    ) -> Result<F::Output> {
        let mut call = pin!(call);
        let limit = self.silence_limit(policy);
        let started = Instant::now();
        let mut status_changes = self.0.members.status_changes();
        let mut since = started;
        // Whether the node was found silent on this line before.
        let mut found = false;
        loop {
            tokio::select! {
                biased;
                answer = &mut call => {
                    contact.line.took(started.elapsed());
                    return Ok(answer);
                }
                () = self.silence(contact, since, limit) => {}
            }
            // It has answered meanwhile, and not here.
            let line_is_dead = found && !self.is_suspect(node);
            let error = silent(node, contact.line.adjusted_limit(limit));
            self.mark_suspect(node, &error);
            found = true;
            let lost = Instant::now() + NODE_LOST_TIMEOUT;
            let leaves = match policy {
                SilencePolicy::Brief | SilencePolicy::Session => true,
                SilencePolicy::Stays => false,
                SilencePolicy::Program { repeatable } => repeatable,
            };
            loop {
                if leaves && (line_is_dead || self.has_other(node)) {
                    return Err(error);
                }
                tokio::select! {
                    biased;
                    answer = &mut call => return Ok(answer),
                    () = sleep_until(lost), if matches!(policy, SilencePolicy::Program { .. }) => return Err(error),
                    changed = status_changes.changed() => if changed.is_err() { return Ok(call.await) },
                }
                if !self.is_suspect(node) {
                    break;
                }
            }
            since = Instant::now();
        }
    }

    /// [`answered`](Self::answered) for an append, which may take `limit` and no longer than the client is open.
    ///
    /// # Errors
    /// What the node answered, `Unavailable`, `Timeout`, `Closed`; each says whether it may have been applied.
    pub(crate) async fn appended<T>(
        &self,
        node: &NodeAddress,
        contact: &NodeClient,
        policy: SilencePolicy,
        limit: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T> {
        let sent = tokio::select! {
            biased;
            () = self.closed() => return Err(self.closed_error("append").with_may_have_been_applied(true)),
            sent = timeout(limit, self.answered(node, contact, policy, call)) => sent,
        };
        match sent {
            Ok(Ok(Ok(answer))) => Ok(answer),
            Ok(Ok(Err(status))) => Err(Error::from_status("append", &status).with_node(node)),
            Ok(Err(silent)) => Err(silent.with_operation("append")),
            Err(_) => Err(Error::new(ErrorKind::Timeout, "append")
                .with_node(node)
                .with_message(format!("no answer within {limit:?}"))
                .with_may_have_been_applied(true)
                .with_retryable(true)
                .with_transport(true)),
        }
    }

    fn silence_limit(&self, policy: SilencePolicy) -> Duration {
        let limit = self.settings().silence_timeout;
        match policy {
            SilencePolicy::Brief | SilencePolicy::Stays | SilencePolicy::Program { .. } => limit,
            SilencePolicy::Session => limit.saturating_mul(SESSION_FACTOR),
        }
    }

    /// Resolves when nothing was heard on the line for the limit, although it was asked in the middle of it. All who wait on
    /// the line ask once.
    async fn silence(&self, contact: &NodeClient, since: Instant, limit: Duration) {
        if limit.is_zero() {
            return std::future::pending().await;
        }
        let line = &contact.line;
        let half = line.adjusted_limit(limit) / 2;
        let mut backoff = ExactBackoff::doubling(half, half.saturating_mul(MAX_PROBE_BACKOFF_FACTOR));
        let mut pause = backoff.next_delay();
        loop {
            let from = line.last_heard().heard().max(since);
            sleep_until(from + pause).await;
            if line.last_heard().heard() > from {
                continue;
            }
            let (asked, first) = line.last_heard().claim_probe(from);
            if first {
                self.ask(contact);
            }
            sleep_excluding_stalls(half.saturating_sub(asked.elapsed())).await;
            if line.last_heard().heard() <= from {
                return;
            }
            pause = backoff.next_delay();
        }
    }

    /// Any answer will do, and whoever waits on the line hears it.
    fn ask(&self, contact: &NodeClient) {
        self.metrics().line_checks.add(1);
        let (mut client, limit) = (contact.client.clone(), self.request_timeout());
        self.0.background.spawn(async move {
            let _ = timeout(limit, client.echo(EchoRequest { msg: String::new() })).await;
        });
    }

    /// The connection, unless it takes so long that another node is the better choice. It is made all the same.
    pub(super) async fn reached<T>(
        &self,
        node: &NodeAddress,
        connecting: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let limit = self.settings().silence_timeout.saturating_mul(CONNECT_FACTOR);
        if limit.is_zero() {
            return connecting.await;
        }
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
            .with_message(format!("no connection within {limit:?}, and another node is there"))
            .with_transport(true))
    }

    /// For one who listens on the line for what the node may say at any time: resolves when there is something to be done.
    ///
    /// Of all who listen to a node of which nothing is heard one asks, so the cost is one small call per node and interval.
    /// The same one asks for all when something failed on the way to the node. Once it answers again, each line that has said
    /// nothing since is asked whether it still leads there, one after the other.
    pub(crate) async fn listen(&self, node: &NodeAddress, line: &ConnectionState) -> ProbeAction {
        let interval = self.settings().node_check_interval;
        if interval.is_zero() {
            return std::future::pending().await;
        }
        let limit = line.adjusted_limit(self.silence_limit(SilencePolicy::Session));
        let mut status_changes = self.0.members.status_changes();
        let last_heard = line.node_last_heard();
        loop {
            if let Some(unconfirmed_at) = last_heard.unconfirmed_at()
                && line.last_heard().heard() < unconfirmed_at
            {
                if !self.is_suspect(node) {
                    sleep_until(last_heard.turn()).await;
                    if line.last_heard().heard() < unconfirmed_at && !self.is_suspect(node) {
                        return ProbeAction::Ask;
                    }
                    continue;
                }
                if last_heard.claim_probe(unconfirmed_at).1 {
                    return ProbeAction::Ask;
                }
                tokio::select! {
                    biased;
                    () = self.status_changed(node) => continue,
                    () = sleep_excluding_stalls(limit) => {}
                }
                if last_heard.heard() < unconfirmed_at && self.has_other(node) {
                    return ProbeAction::Leave(silent(node, limit));
                }
                if status_changes.changed().await.is_err() {
                    return std::future::pending().await;
                }
                continue;
            }
            let due = last_heard.heard_or_asked() + interval;
            tokio::select! {
                () = sleep_until(due) => {
                    if last_heard.heard_or_asked() + interval <= Instant::now() && last_heard.claim_probe(due).1 {
                        return ProbeAction::Ask;
                    }
                }
                changed = status_changes.changed() => if changed.is_err() { return std::future::pending().await },
            }
        }
    }

    /// [`listen`](Self::listen) for one who asks over its line in either case.
    pub(crate) async fn next_probe_action(&self, node: &NodeAddress, line: &ConnectionState) {
        if let ProbeAction::Leave(_) = self.listen(node, line).await {
            sleep_until(line.node_last_heard().turn()).await;
        }
    }
}

/// Sleeps for so long as this client has it: of a part at whose end it wakes late, the delay does not count. One that is
/// late itself, as it has too much to do or was stopped, was late to hear the others, too.
async fn sleep_excluding_stalls(time: Duration) {
    for _ in 0..SLEEP_STEPS {
        sleep(time / SLEEP_STEPS).await;
    }
}

fn silent(node: &NodeAddress, limit: Duration) -> Error {
    Error::new(ErrorKind::Unavailable, "call")
        .with_node(node)
        .with_message(format!("the node sent no data for {limit:?} and did not answer a probe"))
        .with_may_have_been_applied(true)
        .with_transport(true)
}

impl ConnectionState {
    /// How long it may be silent, if it may be for `limit` where answers come quickly.
    fn adjusted_limit(&self, limit: Duration) -> Duration {
        limit.max(self.round_trip().saturating_mul(MIN_ROUND_TRIPS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test(start_paused = true)]
    async fn time_in_which_the_client_itself_was_stopped_does_not_count() {
        let time = Duration::from_millis(500);
        let waiting = sleep_excluding_stalls(time);
        tokio::pin!(waiting);
        for _ in 0..SLEEP_STEPS - 1 {
            assert!(waiting.as_mut().now_or_never().is_none());
            tokio::time::advance(Duration::from_secs(60)).await;
        }
        assert!(waiting.as_mut().now_or_never().is_none());
        tokio::time::advance(time / SLEEP_STEPS).await;
        assert!(waiting.now_or_never().is_some());
    }
}
