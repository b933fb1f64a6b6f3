//! The pool of shared connections, opened lazily for each node.

use super::{
    address::NodeAddress,
    authorized::Authorized,
    background_runtime::BackgroundRuntime,
    connection_state::ConnectionState,
    dialer::{Connection, Dialer, Windows},
};
use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex;
use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use hstreamdb_proto::api::h_stream_api_client::HStreamApiClient;
use std::{collections::HashMap, sync::Arc, time::Duration};

/// The generated client, with this client's headers on every call. Cheap to clone.
pub(crate) type ApiClient = HStreamApiClient<Authorized>;

/// A gRPC client for one node, with the state of its connection.
#[derive(Clone)]
pub(crate) struct NodeClient {
    pub client: ApiClient,
    /// For calls outside the upstream protocol.
    pub channel: Authorized,
    pub state: Arc<ConnectionState>,
}

/// A connection attempt shared by all callers. It runs in its own task, so cancelling one caller does not
/// affect the others, and all see a failure at the same time.
type Opening = Shared<BoxFuture<'static, Result<Connection>>>;

/// Connections by address.
pub(crate) struct Pool {
    pub(super) dialer: Arc<Dialer>,
    background: Arc<BackgroundRuntime>,
    nodes: Arc<Mutex<HashMap<NodeAddress, Channels>>>,
}

/// The connections to one node, used round-robin.
#[derive(Default)]
struct Channels {
    slots: Vec<Slot>,
    next: usize,
    windows: Windows,
}

enum Slot {
    Empty,
    Opening(Opening),
    Open(Connection),
}

impl Pool {
    pub(crate) fn new(dialer: Dialer, background: Arc<BackgroundRuntime>) -> Self {
        Pool { dialer: Arc::new(dialer), background, nodes: Arc::default() }
    }

    /// Returns a client on one of the node's connections, connecting first if necessary.
    ///
    /// # Errors
    /// `Unavailable`, within the connect timeout. Nothing was sent.
    pub(crate) async fn client(&self, address: &NodeAddress, timeout: Duration) -> Result<NodeClient> {
        let opening = match self.pick(address) {
            Ok(connection) => return Ok(self.over(connection, Some(timeout))),
            Err(opening) => opening,
        };
        let result = opening.clone().await;
        self.settle(address, &opening, &result);
        Ok(self.over(result?, Some(timeout)))
    }

    /// Replaces the node's connections with one that is open already.
    pub(super) fn adopt(&self, address: &NodeAddress, connection: Connection, connect_time: Duration) {
        self.dialer.remember(address, &connection, connect_time);
        let channels = Channels { slots: vec![Slot::Open(connection)], ..Channels::default() };
        self.nodes.lock().insert(address.clone(), channels);
    }

    /// Whether the node has a working connection.
    pub(super) fn is_connected(&self, address: &NodeAddress) -> bool {
        let is_open = |slot: &Slot| matches!(slot, Slot::Open(connection) if !connection.state.is_broken());
        self.nodes.lock().get(address).is_some_and(|channels| channels.slots.iter().any(is_open))
    }

    /// Returns the next connection, or the attempt that is opening it.
    fn pick(&self, address: &NodeAddress) -> Result<Connection, Opening> {
        let mut nodes = self.nodes.lock();
        let channels = match nodes.get_mut(address) {
            Some(channels) => channels,
            None => nodes.entry(address.clone()).or_default(),
        };
        let count = self.dialer.settings.channels_per_node;
        if channels.slots.len() < count {
            channels.slots.resize_with(count, || Slot::Empty);
        }
        let index = channels.next % count;
        channels.next = channels.next.wrapping_add(1);
        let windows = channels.windows;
        let Some(slot) = channels.slots.get_mut(index) else { return Err(self.open(address, windows)) };
        match slot {
            // Replace a connection that broke while idle, before a call fails on it.
            Slot::Open(connection) if !connection.state.is_broken() => return Ok(connection.clone()),
            // A failed attempt stays in its slot if all its callers were cancelled.
            Slot::Opening(opening) if !matches!(opening.peek(), Some(Err(_))) => return Err(opening.clone()),
            _ => {}
        }
        let opening = self.open(address, windows);
        *slot = Slot::Opening(opening.clone());
        Err(opening)
    }

    /// Starts a connection attempt. Call it with `nodes` locked, so that a move to another runtime discards
    /// the attempt.
    fn open(&self, address: &NodeAddress, windows: Windows) -> Opening {
        let dialer = self.dialer.clone();
        let address = address.clone();
        let task = self.background.spawn(async move { dialer.connect(&address, windows).await });
        async move {
            task.await.unwrap_or_else(|_| {
                Err(Error::new(ErrorKind::Unavailable, "connect")
                    .with_message("the runtime is shutting down"))
            })
        }
        .boxed()
        .shared()
    }

    fn settle(&self, address: &NodeAddress, opening: &Opening, result: &Result<Connection>) {
        let mut nodes = self.nodes.lock();
        let Some(channels) = nodes.get_mut(address) else { return };
        for slot in &mut channels.slots {
            if matches!(slot, Slot::Opening(known) if known.ptr_eq(opening)) {
                *slot = match result {
                    Ok(connection) => Slot::Open(connection.clone()),
                    Err(_) => Slot::Empty,
                };
            }
        }
    }

    /// Returns a client on a new dedicated connection. `window` is the HTTP/2 stream window in bytes; default
    /// 2 MiB.
    ///
    /// # Errors
    /// As [`client`](Self::client).
    pub(crate) async fn dedicated(&self, address: &NodeAddress, window: Option<u32>) -> Result<NodeClient> {
        let windows = Windows { responses: window, large_for_requests: false };
        Ok(self.over(self.dialer.connect(address, windows).await?, None))
    }

    /// Returns a client without a deadline on one of the node's connections, if one has appends in flight.
    pub(super) fn client_with_appends(&self, address: &NodeAddress) -> Option<NodeClient> {
        let connection = self.nodes.lock().get(address)?.slots.iter().find_map(|slot| match slot {
            Slot::Open(connection) if connection.state.has_appends() => Some(connection.clone()),
            _ => None,
        });
        Some(self.over(connection?, None))
    }

    /// Makes new connections ask the node for a large window, unless they do already. The returned future replaces each
    /// current connection once its successor is open. Calls in progress keep theirs.
    pub(super) fn use_large_windows(
        &self,
        address: &NodeAddress,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let mut nodes = self.nodes.lock();
        let channels = nodes.get_mut(address).filter(|channels| !channels.windows.large_for_requests)?;
        channels.windows.large_for_requests = true;
        let openings: Vec<Opening> =
            channels.slots.iter().map(|_| self.open(address, channels.windows)).collect();
        let nodes = Arc::downgrade(&self.nodes);
        let address = address.clone();
        Some(async move {
            for (index, opening) in openings.into_iter().enumerate() {
                // After a failure, the current connection stays.
                if let Ok(connection) = opening.await
                    && let Some(nodes) = nodes.upgrade()
                    && let Some(channels) = nodes.lock().get_mut(&address)
                    && let Some(Slot::Open(current)) = channels.slots.get_mut(index)
                {
                    *current = connection;
                }
            }
        })
    }

    /// Drops the node's connections if they have a large window. Calls in progress keep theirs.
    pub(super) fn use_standard_windows(&self, address: &NodeAddress) {
        if let Some(channels) =
            self.nodes.lock().get_mut(address).filter(|channels| channels.windows.large_for_requests)
        {
            *channels = Channels::default();
        }
    }

    fn over(&self, connection: Connection, timeout: Option<Duration>) -> NodeClient {
        let channel = self.dialer.over(connection.channel, timeout);
        let client = HStreamApiClient::new(channel.clone())
            .max_decoding_message_size(self.dialer.settings.max_receive_bytes)
            .max_encoding_message_size(usize::MAX);
        NodeClient { client, channel, state: connection.state }
    }

    /// Returns the time of the client's fastest call, or zero if none has been answered.
    pub(super) fn round_trip(&self) -> Duration {
        self.dialer.tracker.round_trip()
    }

    /// Records a transport failure; see [`ConnectionTracker::mark_unconfirmed`].
    pub(crate) fn mark_unconfirmed(&self, address: &NodeAddress, lately: Duration) {
        self.dialer.tracker.mark_unconfirmed(address, lately);
    }

    /// Drops the node's connections that are at least `age` old. Calls in progress keep theirs. New ones prefer another
    /// IP address of the name.
    pub(crate) fn discard(&self, address: &NodeAddress, age: Duration) {
        self.dialer.avoid_last_target(address);
        let mut nodes = self.nodes.lock();
        let Some(channels) = nodes.get_mut(address) else { return };
        for slot in &mut channels.slots {
            if matches!(slot, Slot::Open(connection) if connection.made.elapsed() >= age) {
                *slot = Slot::Empty;
            }
        }
    }

    /// Drops the connections to all addresses that `keep` rejects.
    pub(crate) fn retain(&self, keep: impl Fn(&NodeAddress) -> bool) {
        self.nodes.lock().retain(|address, _| keep(address));
        self.dialer.retain(keep);
    }
}
