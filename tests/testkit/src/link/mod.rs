//! A TCP proxy that injects network faults.
//!
//! It works on bytes and does not parse the protocol. Put an [`RpcProxy`](crate::RpcProxy) behind it to inject faults into calls
//! as well:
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

use crate::eventually;
use anyhow::Result;
use conditions::Conditions;
use connection::Accepted;
use stats::Counters;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::{
    net::{TcpListener, TcpSocket},
    sync::watch,
    task::{JoinHandle, JoinSet},
};

/// The listen backlog.
const BACKLOG: u32 = 128;
/// Maximum wait for the listener to close or open.
const LISTENER_TIMEOUT: Duration = Duration::from_secs(10);

/// A running link. Dropping it closes its connections. Per connection and direction, it buffers 512 KiB plus the
/// bandwidth-delay product.
#[derive(Debug)]
pub struct Link {
    address: SocketAddr,
    conditions: watch::Sender<Conditions>,
    counters: Arc<Counters>,
    task: JoinHandle<()>,
    /// Bound but never listening. Reserves the port while the link refuses connections.
    _keeper: TcpSocket,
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

    fn open(target: SocketAddr, seed: u64) -> Result<Link> {
        let keeper = bind(local(0))?;
        let address = keeper.local_addr()?;
        let listener = bind(address)?.listen(BACKLOG)?;
        let conditions = watch::Sender::new(Conditions {
            to_server: Flow::default(),
            to_client: Flow::default(),
            frozen: false,
            refusing: false,
            cuts: 0,
            cut: Ending::Reset,
            target,
        });
        let counters = Arc::new(Counters { is_listening: true.into(), ..Counters::default() });
        let task = tokio::spawn(accept(address, listener, conditions.subscribe(), counters.clone(), seed));
        Ok(Link { address, conditions, counters, task, _keeper: keeper })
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
        eventually("the change of the link's port", LISTENER_TIMEOUT, is_done).await;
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
        self.task.abort();
    }
}

fn local(port: u16) -> SocketAddr {
    ([127, 0, 0, 1], port).into()
}

/// The sockets of a link share its port, so that one can listen while another reserves it.
fn bind(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Accepts connections until the link is dropped, which also closes them.
async fn accept(
    address: SocketAddr,
    listener: TcpListener,
    mut conditions: watch::Receiver<Conditions>,
    counters: Arc<Counters>,
    seed: u64,
) {
    let mut listener = Some(listener);
    let mut connections = JoinSet::new();
    let bottlenecks = Arc::new(bottleneck::Bottlenecks::default());
    loop {
        let refusing = conditions.borrow_and_update().refusing;
        if refusing {
            listener = None;
        } else if listener.is_none() {
            listener = bind(address).and_then(|socket| socket.listen(BACKLOG)).ok();
        }
        counters.is_listening.store(listener.is_some(), Ordering::Release);
        tokio::select! {
            Some(accepted) = incoming(&listener) => if let Ok((client, _)) = accepted {
                let number = counters.accepted.fetch_add(1, Ordering::Relaxed);
                let seed = seed.wrapping_add(number.wrapping_mul(2));
                let (cuts, bottlenecks) = (conditions.borrow().cuts, bottlenecks.clone());
                let accepted = Accepted { client, number, cuts, seed, bottlenecks };
                connections.spawn(connection::carry(accepted, conditions.clone(), counters.clone()));
            },
            changed = conditions.changed() => if changed.is_err() {
                return;
            },
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
        }
    }
}

async fn incoming(
    listener: &Option<TcpListener>,
) -> Option<std::io::Result<(tokio::net::TcpStream, SocketAddr)>> {
    match listener {
        Some(listener) => Some(listener.accept().await),
        None => None,
    }
}

#[cfg(test)]
mod tests;
