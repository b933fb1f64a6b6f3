//! Measures a loaded link with probes, and opens connections with a large HTTP/2 window if the link is long.

use super::{
    Cluster, Inner, NodeAddress, NodeClient,
    link_estimate::bandwidth_delay_product,
    uplink::{MonitorGuard, Sending, Uplink, UplinkLoad, UplinkPermit},
};
use crate::error::Result;
use hstreamdb_proto::api::EchoRequest;
use std::{
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};

/// The longest time that an append may spend in a slow link, beyond its request timeout. Servers wait as long for a
/// request.
pub(super) const MAX_UPLOAD_TIME: Duration = Duration::from_secs(60);
/// The pause between probes.
const TICK: Duration = Duration::from_millis(20);
/// A link that does not limit any batch is probed only after this long without an acknowledgement.
const OVERDUE: Duration = Duration::from_millis(100);
/// A node that has sent data within this time is still receiving. Its heartbeats are 100 ms apart.
const RECEIVING: Duration = Duration::from_millis(500);
/// With more bytes in flight, the servers' standard window of 2 MiB starts to limit the rate.
const LARGE_WINDOW_THRESHOLD: usize = 1_400_000;
/// A large window is returned to the node after this long without bulk appends.
const LARGE_WINDOW_IDLE: Duration = Duration::from_secs(30);

impl Cluster {
    /// Waits until the link to the node can take a batch of `bytes`. Returns `None` if the node fails meanwhile and
    /// another one is available.
    ///
    /// # Errors
    /// `Closed`. Nothing was sent.
    pub(crate) async fn reserve_uplink(
        &self,
        node: &NodeAddress,
        bytes: usize,
        sending: Sending,
    ) -> Result<Option<UplinkPermit>> {
        let uplink = self.uplink(node);
        let (permit, guard) = uplink.reserve(bytes, sending);
        if let Some(guard) = guard {
            self.spawn_until_closed(monitor(Arc::downgrade(&self.0), uplink, guard));
        }
        let later = match permit {
            Ok(permit) => return Ok(Some(permit)),
            Err(later) => later,
        };
        // A node that is suspect already was chosen for want of a better one.
        let was_suspect = self.is_suspect(node);
        tokio::select! {
            biased;
            () = self.until_abandoned(node), if !was_suspect => Ok(None),
            Ok(permit) = later => Ok(Some(permit)),
            () = self.closed() => Err(self.closed_error("append")),
        }
    }

    /// Returns a client for an append with the request timeout `limit`. The deadline allows for a slow upload.
    ///
    /// # Errors
    /// As [`channel_with_deadline`](Self::channel_with_deadline).
    pub(crate) async fn channel_for_append(&self, node: &NodeAddress, limit: Duration) -> Result<NodeClient> {
        let upload = if self.uplink(node).load().is_loaded() { MAX_UPLOAD_TIME } else { Duration::ZERO };
        self.channel_with_deadline(node, limit.saturating_add(upload)).await
    }

    pub(super) fn uplink(&self, node: &NodeAddress) -> Arc<Uplink> {
        self.0.uplinks.of(node, self.0.pool.round_trip())
    }

    fn spawn_until_closed(&self, work: impl Future<Output = ()> + Send + 'static) {
        let closed = self.0.closed.clone();
        self.0.background.spawn(async move {
            closed.run_until_cancelled(work).await;
        });
    }
}

/// Probes the link until it is idle.
async fn monitor(client: Weak<Inner>, uplink: Arc<Uplink>, mut guard: MonitorGuard) {
    let mut progress = (uplink.load().acknowledged, Instant::now());
    let mut busy: Option<NodeClient> = None;
    loop {
        sleep(TICK).await;
        if guard.end_if_idle() {
            return;
        }
        let Some(cluster) = client.upgrade().map(Cluster::of) else { return };
        let load = uplink.load();
        if load.acknowledged != progress.0 {
            progress = (load.acknowledged, Instant::now());
        }
        // A connection that the pool has replaced is probed until its appends have ended. Its successor does not have
        // their queue.
        busy = busy
            .filter(|busy| busy.state.has_appends())
            .or_else(|| cluster.0.pool.client_with_appends(&uplink.node));
        let is_long = load.in_flight.min(load.window).min(bandwidth_delay_product(load.round_trip))
            >= LARGE_WINDOW_THRESHOLD;
        if is_long && let Some(opening) = cluster.0.pool.use_large_windows(&uplink.node) {
            cluster.spawn_until_closed(keep_large_windows(client.clone(), uplink.clone(), opening));
        }
        if !load.is_limiting && progress.1.elapsed() < OVERDUE {
            continue;
        }
        drop(cluster);
        if let Some(node_client) = busy.clone() {
            let _ = timeout(MAX_UPLOAD_TIME, probe(&uplink, node_client, load)).await;
        }
    }
}

/// Measures how long a call queues behind the appends.
async fn probe(uplink: &Arc<Uplink>, NodeClient { mut client, state, .. }: NodeClient, before: UplinkLoad) {
    let started = Instant::now();
    let mut echo = pin!(client.echo(EchoRequest { msg: String::new() }));
    loop {
        if let Ok(answer) = timeout(OVERDUE, &mut echo).await {
            // A refusal by the node or a gateway has come through the same queue.
            if answer.is_ok() || state.last_heard().received_at() > started && !state.is_broken() {
                uplink.probed(&before, started.elapsed());
            }
            return;
        }
        if uplink.load().failures != before.failures {
            return;
        }
        // A gateway reacts to each new call with a frame of its own, even if its node is frozen.
        let last_call = state.last_heard().probed_at().map_or(started, |probed_at| probed_at.max(started));
        let heard = state.last_heard().received_at();
        if heard > last_call + 2 * before.round_trip + OVERDUE && heard.elapsed() < RECEIVING {
            uplink.probe_waits(&before, started.elapsed());
        }
    }
}

/// Switches to connections with a large window, and back once they are idle.
async fn keep_large_windows(client: Weak<Inner>, uplink: Arc<Uplink>, opening: impl Future<Output = ()>) {
    uplink.set_reconnecting(true);
    opening.await;
    uplink.set_reconnecting(false);
    loop {
        let before = uplink.load().acknowledged;
        sleep(LARGE_WINDOW_IDLE).await;
        if uplink.load().acknowledged - before < LARGE_WINDOW_THRESHOLD as u64 {
            break;
        }
    }
    if let Some(client) = client.upgrade() {
        client.pool.use_standard_windows(&uplink.node);
    }
}
