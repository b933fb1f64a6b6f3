//! A TCP proxy that is a bad network on purpose, byte by byte.
//!
//! It knows nothing of the protocol. Put an [`RpcProxy`](crate::RpcProxy) behind it and calls can go wrong as well as
//! connections:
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

mod conditions;
mod connection;
mod stats;

pub use conditions::{Ending, Flow, Way};
pub use stats::LinkStats;

use anyhow::Result;
use conditions::Conditions;
use stats::Counters;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::{
    net::{TcpListener, TcpSocket},
    sync::watch,
    task::{JoinHandle, JoinSet},
};

/// Connections that wait to be accepted.
const BACKLOG: u32 = 128;

/// A running link, stopped on drop together with its connections. Buffers at most about 1 MiB a connection.
#[derive(Debug)]
pub struct Link {
    address: SocketAddr,
    conditions: watch::Sender<Conditions>,
    counters: Arc<Counters>,
    task: JoinHandle<()>,
    /// Bound and never listening: keeps the port while the link refuses connections.
    _keeper: TcpSocket,
}

impl Link {
    /// A link on a free port of the loopback interface to `target_port` of it. `seed` is that of its jitter.
    ///
    /// # Errors
    /// When no port can be opened.
    pub async fn start(target_port: u16, seed: u64) -> Result<Link> {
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
            target: local(target_port),
        });
        let counters = Arc::<Counters>::default();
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

    /// What `way` is like from now on.
    pub fn set(&self, way: Way, flow: Flow) {
        self.conditions.send_modify(|now| match way {
            Way::ToServer => now.to_server = flow,
            Way::ToClient => now.to_client = flow,
        });
    }

    /// Black hole: open connections stand still without an end, new ones are accepted and nothing comes of them.
    pub fn freeze(&self) {
        self.conditions.send_modify(|now| now.frozen = true);
    }

    /// Refuses new connections; open ones stay.
    pub fn refuse(&self) {
        self.conditions.send_modify(|now| now.refusing = true);
    }

    /// Ends every connection that is open now; new ones work.
    pub fn cut(&self, ending: Ending) {
        self.conditions.send_modify(|now| {
            now.cuts += 1;
            now.cut = ending;
        });
    }

    /// A good network again. What stood still goes on; what has lost bytes is reset.
    pub fn resume(&self) {
        self.conditions.send_modify(|now| {
            (now.to_server, now.to_client) = (Flow::default(), Flow::default());
            (now.frozen, now.refusing) = (false, false);
        });
    }

    /// Leads new connections to another port from now on, as after a restart of the server.
    pub fn point_at(&self, target_port: u16) {
        self.conditions.send_modify(|now| now.target = local(target_port));
    }

    /// What it has done so far.
    pub fn stats(&self) -> LinkStats {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        LinkStats {
            accepted: get(&self.counters.accepted),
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

/// Sockets of one link share its port, so that one can listen while another keeps it.
fn bind(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Serves until the link is dropped; its connections go with it.
async fn accept(
    address: SocketAddr,
    listener: TcpListener,
    mut conditions: watch::Receiver<Conditions>,
    counters: Arc<Counters>,
    seed: u64,
) {
    let mut listener = Some(listener);
    let mut connections = JoinSet::new();
    loop {
        let refusing = conditions.borrow_and_update().refusing;
        if refusing {
            listener = None;
        } else if listener.is_none() {
            listener = bind(address).and_then(|socket| socket.listen(BACKLOG)).ok();
        }
        tokio::select! {
            Some(accepted) = incoming(&listener) => if let Ok((client, _)) = accepted {
                let number = counters.accepted.fetch_add(1, Ordering::Relaxed);
                let seed = seed.wrapping_add(number.wrapping_mul(2));
                connections.spawn(connection::carry(client, conditions.clone(), counters.clone(), seed));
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
