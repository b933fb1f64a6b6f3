//! The fault injection state that all sockets of a node share.

use parking_lot::Mutex;
use socket2::SockRef;
use std::collections::{HashMap, HashSet};
use std::future::poll_fn;
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

/// No faults.
const OPEN: u8 = 0;
/// Some peers are blocked.
const PARTITIONED: u8 = 1;
/// All traffic is dropped permanently.
const DEAD: u8 = 2;

#[derive(Debug, Default)]
pub(super) struct Switch {
    state: AtomicU8,
    next_slot: AtomicU64,
    inside: Mutex<SwitchState>,
}

#[derive(Debug, Default)]
struct SwitchState {
    blocked: HashSet<SocketAddr>,
    /// The read and write wakers of blocked sockets, by slot number.
    waiting: HashMap<u64, [Option<Waker>; 2]>,
    retained: Vec<RetainedSocket>,
}

/// The direction in which a socket is waiting.
#[derive(Debug, Clone, Copy)]
pub(super) enum Direction {
    In,
    Out,
}

/// A socket that is kept open although its owner dropped it.
#[derive(Debug)]
enum RetainedSocket {
    /// A connection and its peer.
    Connection(std::net::TcpStream, SocketAddr),
    Listener(std::net::TcpListener),
    Datagrams(#[allow(dead_code, reason = "held open")] std::net::UdpSocket),
}

impl Drop for RetainedSocket {
    fn drop(&mut self) {
        match self {
            // The peer gets a reset, as from a rebooted machine.
            RetainedSocket::Connection(stream, _) => {
                let _ = SockRef::from(&*stream).set_linger(Some(std::time::Duration::ZERO));
            }
            RetainedSocket::Listener(listener) => stop_listening(SockRef::from(&*listener)),
            RetainedSocket::Datagrams(_) => {}
        }
    }
}

/// Releases a listener's port before it is closed. Closing is not enough while this process spawns a child, which holds
/// a copy of every socket until it calls exec.
fn stop_listening(listener: SockRef<'_>) {
    // Where this is unsupported, the port becomes free slightly later.
    let _ = listener.shutdown(Shutdown::Read);
}

impl Switch {
    /// Whether no fault is injected. This is the fast path of reads and writes.
    pub(super) fn is_open(&self) -> bool {
        self.state.load(Ordering::Relaxed) == OPEN
    }

    pub(super) fn is_dead(&self) -> bool {
        self.state.load(Ordering::Relaxed) == DEAD
    }

    /// Whether packets to and from this peer get lost.
    pub(super) fn loses(&self, peer: SocketAddr) -> bool {
        match self.state.load(Ordering::Relaxed) {
            OPEN => false,
            DEAD => true,
            _ => self.inside.lock().blocked.contains(&peer),
        }
    }

    pub(super) fn block(&self, peers: impl IntoIterator<Item = SocketAddr>) {
        let mut inside = self.inside.lock();
        inside.blocked.extend(peers);
        if !inside.blocked.is_empty() && !self.is_dead() {
            self.state.store(PARTITIONED, Ordering::Relaxed);
        }
    }

    pub(super) fn unblock(&self, peers: &HashSet<SocketAddr>) {
        let mut inside = self.inside.lock();
        inside.blocked.retain(|peer| !peers.contains(peer));
        if self.is_dead() {
            return;
        }
        if inside.blocked.is_empty() {
            self.state.store(OPEN, Ordering::Relaxed);
        }
        // These connections were dropped while the peer was blocked. Close them now.
        let reachable: Vec<RetainedSocket> =
            inside.retained.extract_if(.., |retained| retained.leads_to(peers)).collect();
        let waiting = std::mem::take(&mut inside.waiting);
        drop(inside);
        drop(reachable);
        waiting.into_values().flatten().flatten().for_each(Waker::wake);
    }

    pub(super) fn kill(&self) {
        let mut inside = self.inside.lock();
        self.state.store(DEAD, Ordering::Relaxed);
        inside.waiting.clear();
    }

    #[cfg(test)]
    pub(super) fn has_no_waiters(&self) -> bool {
        self.inside.lock().waiting.is_empty()
    }

    pub(super) fn close_buried(&self) {
        let retained = std::mem::take(&mut self.inside.lock().retained);
        drop(retained);
    }

    /// Closes a connection, or keeps it open if the peer is blocked and must not see the close.
    pub(super) fn end_connection(&self, stream: tokio::net::TcpStream, peer: SocketAddr) {
        if self.loses(peer)
            && let Ok(stream) = stream.into_std()
        {
            self.inside.lock().retained.push(RetainedSocket::Connection(stream, peer));
        }
    }

    pub(super) fn end_listener(&self, listener: tokio::net::TcpListener) {
        if !self.is_dead() {
            stop_listening(SockRef::from(&listener));
        } else if let Ok(listener) = listener.into_std() {
            self.inside.lock().retained.push(RetainedSocket::Listener(listener));
        }
    }

    pub(super) fn end_datagrams(&self, socket: tokio::net::UdpSocket) {
        if self.is_dead()
            && let Ok(socket) = socket.into_std()
        {
            self.inside.lock().retained.push(RetainedSocket::Datagrams(socket));
        }
    }
}

impl RetainedSocket {
    fn leads_to(&self, peers: &HashSet<SocketAddr>) -> bool {
        matches!(self, RetainedSocket::Connection(_, peer) if peers.contains(peer))
    }
}

/// A socket's slot for its wakers while it is blocked.
#[derive(Debug)]
pub(super) struct WaitSlot {
    pub(super) switch: Arc<Switch>,
    number: u64,
}

impl WaitSlot {
    pub(super) fn new(switch: Arc<Switch>) -> WaitSlot {
        let number = switch.next_slot.fetch_add(1, Ordering::Relaxed);
        WaitSlot { switch, number }
    }

    /// Ready if traffic to `peer` can pass. Otherwise registers the waker for the next unblock.
    pub(super) fn poll_passable(
        &self,
        peer: SocketAddr,
        direction: Direction,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        if self.switch.is_open() {
            return Poll::Ready(());
        }
        let mut inside = self.switch.inside.lock();
        if self.switch.is_dead() {
            return Poll::Pending;
        }
        if !inside.blocked.contains(&peer) {
            return Poll::Ready(());
        }
        let wakers = inside.waiting.entry(self.number).or_default();
        let waker = match (wakers, direction) {
            ([waker, _], Direction::In) | ([_, waker], Direction::Out) => waker,
        };
        *waker = Some(context.waker().clone());
        Poll::Pending
    }

    /// Waits until traffic to `peer` can pass.
    pub(super) async fn until_reachable(&self, peer: SocketAddr) {
        poll_fn(|context| self.poll_passable(peer, Direction::Out, context)).await;
    }
}

impl Drop for WaitSlot {
    fn drop(&mut self) {
        if !self.switch.is_open() {
            self.switch.inside.lock().waiting.remove(&self.number);
        }
    }
}
