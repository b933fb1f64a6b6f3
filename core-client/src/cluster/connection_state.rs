//! Tracks connections at the socket level: whether they are open, whether the node has responded, and when
//! data last arrived.

use super::{
    address::NodeAddress,
    download::Download,
    event::{ClientEvent, EventSender},
    last_heard::LastHeard,
    round_trips::RoundTrips,
};
use crate::lock::Mutex;
use std::{
    collections::HashMap,
    io,
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

/// Counts the established connections per node, and emits an event when one opens or closes.
#[derive(Debug)]
pub(crate) struct ConnectionTracker {
    answered: Mutex<HashMap<NodeAddress, usize>>,
    /// When each node was last heard on any of its connections.
    nodes: Mutex<HashMap<NodeAddress, Weak<LastHeard>>>,
    round_trips: RoundTrips,
    events: EventSender,
}

impl ConnectionTracker {
    pub(crate) fn new(events: EventSender) -> Self {
        ConnectionTracker {
            answered: Mutex::default(),
            nodes: Mutex::default(),
            round_trips: RoundTrips::default(),
            events,
        }
    }

    /// Returns the time of the fastest call on any connection, or zero if none has been answered.
    pub(crate) fn round_trip(&self) -> Duration {
        self.round_trips.estimate()
    }

    fn last_heard_of(&self, address: &NodeAddress) -> Arc<LastHeard> {
        let mut nodes = self.nodes.lock();
        if let Some(known) = nodes.get(address).and_then(Weak::upgrade) {
            return known;
        }
        nodes.retain(|_, last_heard| last_heard.strong_count() > 0);
        let last_heard = Arc::new(LastHeard::new());
        nodes.insert(address.clone(), Arc::downgrade(&last_heard));
        last_heard
    }

    /// Records a transport failure. Unless the node was heard within `lately`, all its connections need a
    /// probe.
    pub(crate) fn mark_unconfirmed(&self, address: &NodeAddress, lately: Duration) {
        let nodes = self.nodes.lock();
        if let Some(last_heard) = nodes.get(address).and_then(Weak::upgrade)
            && last_heard.received_at().elapsed() >= lately
        {
            last_heard.mark_unconfirmed();
        }
    }

    fn connection_opened(&self, address: &NodeAddress) {
        let mut answered = self.answered.lock();
        let connections = answered.entry(address.clone()).or_default();
        *connections += 1;
        // Send under the lock to keep the counts in order. Sending never blocks.
        self.events.send(ClientEvent::Connected { address: address.clone(), connections: *connections });
    }

    fn connection_closed(&self, address: &NodeAddress) {
        let mut answered = self.answered.lock();
        let left = answered.get(address).map_or(0, |connections| connections.saturating_sub(1));
        if left == 0 {
            answered.remove(address);
        } else {
            answered.insert(address.clone(), left);
        }
        self.events.send(ClientEvent::Disconnected { address: address.clone(), connections: left });
    }
}

/// The state of one gRPC channel. It has one socket at a time, and reconnects when that closes.
#[derive(Debug)]
pub(crate) struct ConnectionState {
    address: NodeAddress,
    tracker: Arc<ConnectionTracker>,
    open: AtomicUsize,
    opened: AtomicUsize,
    appends: AtomicUsize,
    trusted: AtomicBool,
    /// Cancelled when the first data arrives, or the first socket closes.
    first_event: CancellationToken,
    last_heard: LastHeard,
    download: Download,
    node: Arc<LastHeard>,
    round_trips: RoundTrips,
}

impl ConnectionState {
    /// With `tls`, received data counts as a response only after [`ConnectionState::trust`].
    pub(crate) fn new(address: NodeAddress, tracker: Arc<ConnectionTracker>, tls: bool) -> Arc<Self> {
        Arc::new(ConnectionState {
            last_heard: LastHeard::new(),
            download: Download::default(),
            node: tracker.last_heard_of(&address),
            round_trips: RoundTrips::default(),
            address,
            tracker,
            open: AtomicUsize::new(0),
            opened: AtomicUsize::new(0),
            appends: AtomicUsize::new(0),
            trusted: AtomicBool::new(!tls),
            first_event: CancellationToken::new(),
        })
    }

    pub(crate) fn address(&self) -> &NodeAddress {
        &self.address
    }

    /// Records that the TLS handshake has authenticated the node.
    pub(crate) fn trust(&self) {
        self.trusted.store(true, Ordering::Relaxed);
    }

    /// Waits until the peer has sent anything, or has closed the connection.
    pub(crate) async fn first_data_or_end(&self) {
        self.first_event.cancelled().await;
    }

    /// Returns when data last arrived on this connection.
    pub(crate) fn last_heard(&self) -> &LastHeard {
        &self.last_heard
    }

    /// Returns when data last arrived from the node on any connection.
    pub(crate) fn node_last_heard(&self) -> &Arc<LastHeard> {
        &self.node
    }

    pub(crate) fn record_connecting(&self, time: Duration) {
        self.round_trips.record_connecting(time);
    }

    /// Records a call that has ended. One that failed inside the client says nothing about the distance.
    pub(crate) fn record_call(&self, started: Instant) {
        if self.last_heard.received_at() >= started {
            self.round_trips.record_call(started.elapsed());
            self.tracker.round_trips.record_call(started.elapsed());
        }
    }

    /// Records a call that the node has answered without any work.
    pub(crate) fn record_probe(&self, time: Duration) {
        self.round_trips.record_probe(time);
        self.tracker.round_trips.record_probe(time);
    }

    /// Returns the estimated round-trip time. A new connection through a nearby proxy starts with what probes on
    /// earlier ones have shown. Otherwise each would be taken for silent, and be replaced, before its first response.
    pub(crate) fn round_trip(&self) -> Duration {
        let known = &self.tracker.round_trips;
        self.round_trips.estimate().max(if known.has_probed() { known.estimate() } else { Duration::ZERO })
    }

    pub(crate) fn download(&self) -> &Download {
        &self.download
    }

    /// Counts an append as in flight until the guard is dropped.
    pub(crate) fn count_append(&self) -> AppendGuard<'_> {
        self.appends.fetch_add(1, Ordering::Relaxed);
        AppendGuard(&self.appends)
    }

    pub(crate) fn has_appends(&self) -> bool {
        self.appends.load(Ordering::Relaxed) > 0 && !self.is_broken()
    }

    /// Whether the socket has closed and no new one is open.
    pub(crate) fn is_broken(&self) -> bool {
        self.opened.load(Ordering::Acquire) > 0 && self.open.load(Ordering::Acquire) == 0
    }

    /// Wraps a socket for monitoring, and returns whether it is the channel's first.
    pub(crate) fn watch<S>(self: &Arc<Self>, socket: S) -> (MonitoredSocket<S>, bool) {
        self.open.fetch_add(1, Ordering::AcqRel);
        let first = self.opened.fetch_add(1, Ordering::AcqRel) == 0;
        (MonitoredSocket { socket, state: self.clone(), answered: false }, first)
    }
}

/// An append that is in flight on a connection.
#[derive(Debug)]
pub(crate) struct AppendGuard<'a>(&'a AtomicUsize);

impl Drop for AppendGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A socket that reports received data and its own closing.
#[derive(Debug)]
pub(crate) struct MonitoredSocket<S> {
    socket: S,
    state: Arc<ConnectionState>,
    answered: bool,
}

impl<S> Drop for MonitoredSocket<S> {
    fn drop(&mut self) {
        self.state.open.fetch_sub(1, Ordering::AcqRel);
        self.state.first_event.cancel();
        if self.answered {
            self.state.tracker.connection_closed(&self.state.address);
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MonitoredSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = Pin::new(&mut self.socket).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            self.state.last_heard.mark_received();
            self.state.node.mark_received();
            self.state.download.count(buffer.filled().len() - before);
            if !self.answered {
                self.state.first_event.cancel();
                if self.state.trusted.load(Ordering::Relaxed) {
                    self.answered = true;
                    self.state.tracker.connection_opened(&self.state.address);
                }
            }
        }
        result
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MonitoredSocket<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    async fn next_event(events: &mut super::super::event::Events) -> String {
        format!("{:?}", events.next().await.unwrap()).split(' ').next().unwrap().to_owned()
    }

    #[tokio::test]
    async fn connection_is_reported_from_first_response_until_close() {
        let sender = EventSender::new();
        let mut events = sender.subscribe();
        let tracker = Arc::new(ConnectionTracker::new(sender));
        let state = ConnectionState::new(NodeAddress::new("a", 1), tracker, false);
        assert!(!state.is_broken(), "nothing was there that could break");
        let (mut far, near) = tokio::io::duplex(64);
        let (mut near, first) = state.watch(near);
        assert!(first && !state.is_broken());
        far.write_all(b"hello").await.unwrap();
        near.read_u8().await.unwrap();
        near.read_u8().await.unwrap();
        drop(near);
        assert!(state.is_broken());
        assert_eq!(next_event(&mut events).await, "Connected");
        assert_eq!(next_event(&mut events).await, "Disconnected");
        let (silent, first) = state.watch(tokio::io::duplex(64).0);
        assert!(!first && !state.is_broken());
        drop((silent, state));
        assert!(events.next().await.is_none(), "what never answered is not told");
    }

    #[tokio::test]
    async fn tls_handshake_bytes_do_not_count_as_a_response() {
        let sender = EventSender::new();
        let mut events = sender.subscribe();
        let state =
            ConnectionState::new(NodeAddress::new("a", 1), Arc::new(ConnectionTracker::new(sender)), true);
        let (mut far, near) = tokio::io::duplex(64);
        let (mut near, _) = state.watch(near);
        far.write_all(b"hello").await.unwrap();
        near.read_u8().await.unwrap();
        drop((near, state));
        assert!(events.next().await.is_none());
    }
}
