//! A proxy that injects network faults, on TCP or on the [simulated network](crate::net).
//!
//! It works on bytes and does not parse the protocol. Put an [`RpcProxy`](crate::RpcProxy) behind it to inject faults
//! into calls as well:
//!
//! ```no_run
//! # async fn example() -> anyhow::Result<()> {
//! use hstream_testkit::{Fault, Flow, Link, RpcProxy, Way};
//! use std::time::Duration;
//!
//! let proxy = RpcProxy::start(6570).await?;
//! let link = Link::start(proxy.port(), 42).await?;
//! // A client of link.url() with `host_mapping` from the proxy's address to the link's.
//! link.set(Way::ToClient, Flow { latency: Duration::from_millis(80), ..Flow::default() });
//! proxy.set(Fault::LoseReplies(1));
//! link.freeze();
//! link.resume();
//! # Ok(())
//! # }
//! ```

mod bottleneck;
mod conditions;
mod connection;
mod stats;

pub use conditions::{Ending, Flow, Way};
pub use stats::LinkStats;

use crate::net::{self, Listener, Stream, local};
use crate::{HANG_TIMEOUT, eventually};
use anyhow::Result;
use conditions::Conditions;
use connection::Accepted;
use stats::Counters;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::{
    io::{DuplexStream, duplex},
    net::TcpSocket,
    sync::watch,
    task::{JoinHandle, JoinSet},
};

/// A running link. Dropping it closes its connections. Per connection and direction, it buffers 512 KiB plus the
/// bandwidth-delay product.
#[derive(Debug)]
pub struct Link {
    address: SocketAddr,
    conditions: watch::Sender<Conditions>,
    counters: Arc<Counters>,
    forwarder: Forwarder,
    /// Accepts the connections to the port.
    task: Option<JoinHandle<()>>,
    /// Bound but never listening. Reserves a TCP port while the link refuses connections.
    _keeper: Option<TcpSocket>,
}

impl Link {
    /// Starts a link from a free loopback port to the loopback port `target_port`. `seed` seeds the jitter.
    ///
    /// # Errors
    /// When no port can be opened.
    pub async fn start(target_port: u16, seed: u64) -> Result<Link> {
        Link::open(local(target_port), seed)
    }

    /// Starts a link from a free loopback port to `target`.
    ///
    /// # Panics
    /// When no port can be opened, or outside a runtime.
    pub fn to(target: SocketAddr) -> Link {
        Link::open(target, 0).expect("a free port for the link")
    }

    /// Creates a link without a port, for [`Link::attach`].
    pub fn unbound() -> Link {
        Link::new(local(0), 0)
    }

    fn open(target: SocketAddr, seed: u64) -> Result<Link> {
        let (mut link, listener) = (Link::new(target, seed), Listener::bind(0)?);
        link.address = listener.address();
        link._keeper = (!net::is_simulated()).then(|| net::shared_socket(link.port())).transpose()?;
        link.counters.is_listening.store(true, Ordering::Release);
        link.task = Some(tokio::spawn(accept(listener, link.forwarder.clone())));
        Ok(link)
    }

    fn new(target: SocketAddr, seed: u64) -> Link {
        let conditions = watch::Sender::new(Conditions {
            to_server: Flow::default(),
            to_client: Flow::default(),
            frozen: false,
            refusing: false,
            cuts: 0,
            cut: Ending::Reset,
            target,
        });
        let counters = Arc::<Counters>::default();
        let forwarder = Forwarder {
            conditions: conditions.subscribe(),
            counters: counters.clone(),
            bottlenecks: Arc::default(),
            seed,
        };
        Link { address: local(0), conditions, counters, forwarder, task: None, _keeper: None }
    }

    /// Extends an open connection to a server through this link, and returns the client's end.
    pub fn attach(&self, server: Stream) -> DuplexStream {
        let (client, near) = duplex(net::BUFFER_BYTES);
        tokio::spawn(self.forwarder.forward(Stream::Memory(near), Some(server)));
        client
    }

    /// Port clients connect to.
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// Address clients connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// URL for clients.
    pub fn url(&self) -> String {
        format!("hstream://{}", self.address)
    }

    /// Sets the conditions in one direction.
    pub fn set(&self, way: Way, flow: Flow) {
        self.conditions.send_modify(|now| match way {
            Way::ToServer => now.to_server = flow,
            Way::ToClient => now.to_client = flow,
        });
    }

    /// Stalls all traffic. Open connections stay open, and new ones are accepted but not forwarded.
    pub fn freeze(&self) {
        self.conditions.send_modify(|now| now.frozen = true);
    }

    /// Refuses new connections. Open ones are not affected.
    pub fn refuse(&self) {
        self.conditions.send_modify(|now| now.refusing = true);
    }

    /// Ends all open connections. New ones are not affected.
    pub fn cut(&self, ending: Ending) {
        self.conditions.send_modify(|now| {
            now.cuts += 1;
            now.cut = ending;
        });
    }

    /// Closes the port and all connections, like a process that exits. The port refuses connections when this returns.
    pub async fn go_down(&self) {
        self.refuse();
        self.wait_for_listener(false).await;
        self.cut(Ending::Close);
    }

    /// Like [`Link::resume`], but the port accepts connections when this returns.
    pub async fn come_back(&self) {
        self.resume();
        self.wait_for_listener(true).await;
    }

    async fn wait_for_listener(&self, is_open: bool) {
        let is_done = async || self.counters.is_listening.load(Ordering::Acquire) == is_open;
        eventually("the change of the link's port", HANG_TIMEOUT, is_done).await;
    }

    /// Restores a healthy network. Frozen connections continue, and those that lost bytes are reset.
    pub fn resume(&self) {
        self.conditions.send_modify(|now| {
            (now.to_server, now.to_client) = (Flow::default(), Flow::default());
            (now.frozen, now.refusing) = (false, false);
        });
    }

    /// Forwards new connections to another port, for example after a server restart.
    pub fn point_at(&self, target_port: u16) {
        self.conditions.send_modify(|now| now.target = local(target_port));
    }

    /// Keeps all bytes that clients send from now on, without a limit.
    pub fn record(&self) {
        self.counters.recording.lock().get_or_insert_default();
    }

    /// Returns the bytes that were sent on each connection since [`Link::record`], oldest connection first.
    pub fn recorded(&self) -> Vec<Vec<u8>> {
        self.counters.recording.lock().iter().flat_map(|recording| recording.values().cloned()).collect()
    }

    /// Returns the link's counters.
    pub fn stats(&self) -> LinkStats {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        LinkStats {
            accepted: get(&self.counters.accepted),
            open: get(&self.counters.open),
            broken: get(&self.counters.broken),
            to_server: get(&self.counters.to_server),
            to_client: get(&self.counters.to_client),
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.iter().for_each(JoinHandle::abort);
    }
}

/// The state that the connections of a link share.
#[derive(Debug, Clone)]
struct Forwarder {
    conditions: watch::Receiver<Conditions>,
    counters: Arc<Counters>,
    bottlenecks: Arc<bottleneck::Bottlenecks>,
    seed: u64,
}

impl Forwarder {
    /// Counts a new connection, and returns the task that forwards it.
    fn forward(&self, client: Stream, server: Option<Stream>) -> impl Future<Output = ()> + use<> {
        let number = self.counters.accepted.fetch_add(1, Ordering::Relaxed);
        let seed = self.seed.wrapping_add(number.wrapping_mul(2));
        let (cuts, bottlenecks) = (self.conditions.borrow().cuts, self.bottlenecks.clone());
        let accepted = Accepted { client, server, number, cuts, seed, bottlenecks };
        connection::carry(accepted, self.conditions.clone(), self.counters.clone())
    }
}

/// Accepts connections until the link is dropped, which also closes them.
async fn accept(listener: Listener, forwarder: Forwarder) {
    let (port, mut conditions) = (listener.address().port(), forwarder.conditions.clone());
    let mut listener = Some(listener);
    let mut connections = JoinSet::new();
    loop {
        let refusing = conditions.borrow_and_update().refusing;
        if refusing {
            listener = None;
        } else if listener.is_none() {
            listener = Listener::bind(port).ok();
        }
        forwarder.counters.is_listening.store(listener.is_some(), Ordering::Release);
        tokio::select! {
            Some(accepted) = incoming(&mut listener) => if let Ok(client) = accepted {
                connections.spawn(forwarder.forward(client, None));
            },
            changed = conditions.changed() => if changed.is_err() {
                return;
            },
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
        }
    }
}

async fn incoming(listener: &mut Option<Listener>) -> Option<std::io::Result<Stream>> {
    match listener {
        Some(listener) => Some(listener.accept().await),
        None => None,
    }
}

#[cfg(test)]
mod tests;
