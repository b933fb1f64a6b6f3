//! Limits the bytes of appends in flight to each node, over all producers of a client.

use super::{
    address::NodeAddress,
    link_estimate::{LinkEstimate, MIN_WINDOW, bandwidth_delay_product},
};
use crate::lock::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::oneshot, time::Instant};

/// The HTTP/2 window that servers give a connection, unless it has a large one.
const STANDARD_WINDOW: usize = 2 << 20;

/// The links to all nodes that the client has appended to.
#[derive(Debug, Default)]
pub(super) struct Uplinks(Mutex<HashMap<NodeAddress, Arc<Uplink>>>);

impl Uplinks {
    /// Returns the link to the node. A new one starts with this round-trip time.
    pub fn of(&self, node: &NodeAddress, round_trip: Duration) -> Arc<Uplink> {
        let mut nodes = self.0.lock();
        if let Some(known) = nodes.get(node) {
            return known.clone();
        }
        let uplink = Arc::new(Uplink::new(node.clone(), round_trip));
        nodes.insert(node.clone(), uplink.clone());
        uplink
    }

    /// Forgets the links that `keep` rejects.
    pub fn retain(&self, keep: impl Fn(&NodeAddress) -> bool) {
        self.0.lock().retain(|node, _| keep(node));
    }
}

/// The kind of batch that asks for a part of the window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sending {
    /// A new batch that can be split after its first record.
    Divisible { first_record_bytes: usize },
    /// A new batch that must be sent whole.
    Whole,
    /// A batch that already has its stamp. It precedes new batches, which the server would hold back until it arrives.
    Again,
}

/// The link to one node.
#[derive(Debug)]
pub(super) struct Uplink {
    pub node: NodeAddress,
    state: Mutex<UplinkState>,
}

#[derive(Debug)]
struct UplinkState {
    estimate: LinkEstimate,
    in_flight: usize,
    /// Total bytes granted, and how many of them a probe has shown to have arrived.
    granted: u64,
    arrived: u64,
    resends: VecDeque<Waiter>,
    new_batches: VecDeque<Waiter>,
    acknowledged: u64,
    failures: u64,
    /// When a probe was last seen waiting behind a long queue, while the node was receiving.
    congested_at: Option<Instant>,
    is_monitored: bool,
    /// Whether a connection with a large window is being opened. More batches would only queue on the old one.
    is_reconnecting: bool,
}

#[derive(Debug)]
struct Waiter {
    bytes: usize,
    sending: Sending,
    reply: oneshot::Sender<UplinkPermit>,
}

/// A reading of a link's counters.
#[derive(Debug, Clone, Copy)]
pub(super) struct UplinkLoad {
    pub in_flight: usize,
    /// The part of them that may still be in the link.
    pub in_link: usize,
    granted: u64,
    pub window: usize,
    /// Whether batches wait for the window.
    pub is_limiting: bool,
    /// Total bytes acknowledged.
    pub acknowledged: u64,
    /// Total transport failures.
    pub failures: u64,
    pub round_trip: Duration,
    pub congested_at: Option<Instant>,
}

impl UplinkLoad {
    /// Whether so much is in flight that a slow link would delay it noticeably.
    pub fn is_loaded(&self) -> bool {
        self.in_flight >= MIN_WINDOW
    }
}

impl UplinkState {
    /// Returns the bytes in flight, without those that wait for the node's store.
    fn in_link(&self) -> usize {
        self.in_flight.min(usize::try_from(self.granted - self.arrived).unwrap_or(usize::MAX))
    }

    fn has_room(&self) -> bool {
        let most = if self.is_reconnecting { STANDARD_WINDOW } else { usize::MAX };
        self.in_link() < self.estimate.window().min(most)
    }

    fn is_limiting(&self) -> bool {
        !self.resends.is_empty() || !self.new_batches.is_empty()
    }

    fn grant(&mut self, uplink: &Arc<Uplink>, bytes: usize, sending: Sending) -> UplinkPermit {
        let max_batch_bytes = self.estimate.max_batch_bytes();
        let bytes = match (sending, max_batch_bytes) {
            (Sending::Divisible { first_record_bytes }, Some(most)) => {
                most.max(first_record_bytes).min(bytes)
            }
            _ => bytes,
        };
        self.in_flight += bytes;
        self.granted += bytes as u64;
        let bandwidth_delay_product = bandwidth_delay_product(self.estimate.round_trip());
        UplinkPermit { uplink: uplink.clone(), bytes, max_batch_bytes, bandwidth_delay_product }
    }
}

impl Uplink {
    fn new(node: NodeAddress, round_trip: Duration) -> Self {
        let state = UplinkState {
            estimate: LinkEstimate::new(round_trip),
            in_flight: 0,
            granted: 0,
            arrived: 0,
            resends: VecDeque::new(),
            new_batches: VecDeque::new(),
            acknowledged: 0,
            failures: 0,
            congested_at: None,
            is_monitored: false,
            is_reconnecting: false,
        };
        Uplink { node, state: Mutex::new(state) }
    }

    /// Returns a permit for a batch, or the receiver of a later one. The guard is for a monitor that the caller must
    /// start.
    pub fn reserve(
        self: &Arc<Self>,
        bytes: usize,
        sending: Sending,
    ) -> (Result<UplinkPermit, oneshot::Receiver<UplinkPermit>>, Option<MonitorGuard>) {
        let mut state = self.state.lock();
        let permit = if state.has_room() && !state.is_limiting() {
            Ok(state.grant(self, bytes, sending))
        } else {
            let (reply, permit) = oneshot::channel();
            let queue = if sending == Sending::Again { &mut state.resends } else { &mut state.new_batches };
            queue.push_back(Waiter { bytes, sending, reply });
            Err(permit)
        };
        let needs_monitor =
            state.in_flight >= MIN_WINDOW && !std::mem::replace(&mut state.is_monitored, true);
        (permit, needs_monitor.then(|| MonitorGuard(Some(self.clone()))))
    }

    /// Changes the state, and then admits the waiting batches that fit.
    fn change(self: &Arc<Self>, change: impl FnOnce(&mut UplinkState)) {
        let mut granted = Vec::new();
        {
            let mut state = self.state.lock();
            change(&mut state);
            while state.has_room()
                && let Some(waiter) = state.resends.pop_front().or_else(|| state.new_batches.pop_front())
            {
                if !waiter.reply.is_closed() {
                    granted.push((state.grant(self, waiter.bytes, waiter.sending), waiter.reply));
                }
            }
        }
        for (permit, reply) in granted {
            // If the batch has stopped waiting, its permit is dropped here, outside the lock.
            let _ = reply.send(permit);
        }
    }

    pub fn load(&self) -> UplinkLoad {
        let state = self.state.lock();
        UplinkLoad {
            in_flight: state.in_flight,
            in_link: state.in_link(),
            granted: state.granted,
            window: state.estimate.window(),
            is_limiting: state.is_limiting(),
            acknowledged: state.acknowledged,
            failures: state.failures,
            round_trip: state.estimate.round_trip(),
            congested_at: state.congested_at,
        }
    }

    pub fn set_reconnecting(self: &Arc<Self>, is_reconnecting: bool) {
        self.change(|state| state.is_reconnecting = is_reconnecting);
    }

    /// Records that a probe is still unanswered although the node is receiving.
    pub fn probe_waits(&self, before: &UplinkLoad, waited: Duration) {
        let mut state = self.state.lock();
        if state.estimate.probe_waits(before.in_link, waited) {
            state.congested_at = Some(Instant::now());
        }
    }

    /// Records an answered probe, and the load when it was sent.
    pub fn probed(self: &Arc<Self>, before: &UplinkLoad, took: Duration) {
        self.change(|state| {
            // A late probe may have overtaken data that was still queued in the client.
            if state.estimate.probed(before.in_link, took, before.is_limiting) {
                state.arrived = before.granted;
            }
        });
    }
}

/// Marks a link as monitored until it is dropped.
#[derive(Debug)]
pub(super) struct MonitorGuard(Option<Arc<Uplink>>);

impl MonitorGuard {
    /// Ends the monitoring unless the link is loaded, and returns whether it has ended.
    pub fn end_if_idle(&mut self) -> bool {
        if let Some(uplink) = self.0.take() {
            let mut state = uplink.state.lock();
            state.is_monitored = state.in_flight >= MIN_WINDOW;
            self.0 = state.is_monitored.then(|| uplink.clone());
        }
        self.0.is_none()
    }
}

impl Drop for MonitorGuard {
    fn drop(&mut self) {
        if let Some(uplink) = &self.0 {
            uplink.state.lock().is_monitored = false;
        }
    }
}

/// The part of a link's window that one attempt of a batch takes. Dropping it admits the next batches.
#[derive(Debug)]
pub(crate) struct UplinkPermit {
    uplink: Arc<Uplink>,
    bytes: usize,
    /// The size to which batches should be cut, if the link is slow.
    pub max_batch_bytes: Option<usize>,
    /// The bytes that must be in flight to fill a fast link of this length.
    pub bandwidth_delay_product: usize,
}

impl UplinkPermit {
    pub fn node(&self) -> &NodeAddress {
        &self.uplink.node
    }

    /// Reduces the permit to the size of the batch after splitting and compression.
    pub fn shrink_to(&mut self, bytes: usize) {
        if let Some(unused) = self.bytes.checked_sub(bytes).filter(|unused| *unused > 0) {
            self.bytes = bytes;
            self.uplink.change(|state| state.in_flight -= unused);
        }
    }

    /// Releases the permit of a batch that the node acknowledged after `took`.
    pub fn acknowledged(mut self, took: Duration) {
        let bytes = std::mem::take(&mut self.bytes);
        self.uplink.change(|state| {
            state.in_flight -= bytes;
            state.acknowledged += bytes as u64;
            let is_limiting = state.is_limiting();
            state.estimate.acknowledged(bytes, took, is_limiting);
        });
    }

    /// Releases the permit after a transport failure.
    pub fn failed(self) {
        let mut state = self.uplink.state.lock();
        state.failures += 1;
        state.estimate.failed();
    }
}

impl Drop for UplinkPermit {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: usize = 512 << 10;

    #[test]
    fn a_timely_probe_admits_one_more_batch_while_the_store_is_slow() {
        let uplink = Uplinks::default().of(&NodeAddress::new("a", 1), Duration::ZERO);
        let _first = uplink.reserve(2 * BATCH, Sending::Whole).0.unwrap();
        let mut waiting = [(); 2].map(|()| uplink.reserve(2 * BATCH, Sending::Whole).0.unwrap_err());
        uplink.probed(&uplink.load(), Duration::from_millis(1));
        assert_eq!(
            waiting.each_mut().map(|permit| permit.try_recv().ok()).map(|permit| permit.is_some()),
            [true, false]
        );
    }

    #[test]
    fn a_split_batch_takes_at_least_the_size_of_its_first_record() {
        let uplink = Uplinks::default().of(&NodeAddress::new("a", 1), Duration::ZERO);
        uplink.probe_waits(&uplink.load(), Duration::from_secs(10));
        for (first_record_bytes, taken) in [(100, MIN_WINDOW / 4), (300_000, 300_000)] {
            let _permit = uplink.reserve(BATCH, Sending::Divisible { first_record_bytes }).0.unwrap();
            assert_eq!(uplink.load().in_flight, taken);
        }
    }

    #[test]
    fn waiting_batches_are_admitted_in_order_with_resends_first() {
        let uplink = Uplinks::default().of(&NodeAddress::new("a", 1), Duration::ZERO);
        let (first, monitor) = uplink.reserve(BATCH, Sending::Whole);
        assert!(monitor.is_some());
        let wait = |sending| uplink.reserve(BATCH, sending).0.unwrap_err();
        let (cancelled, mut second, mut resend) =
            (wait(Sending::Whole), wait(Sending::Whole), wait(Sending::Again));
        drop((cancelled, first));
        assert!(second.try_recv().is_err());
        resend.try_recv().unwrap().failed();
        drop(second.try_recv().unwrap());
        let load = uplink.load();
        assert_eq!((load.in_flight, load.is_limiting, load.failures), (0, false, 1));
        assert!(monitor.unwrap().end_if_idle());
        assert!(uplink.reserve(100, Sending::Whole).1.is_none(), "small appends need no monitor");
    }
}
