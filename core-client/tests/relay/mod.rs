//! A TCP relay that injects network faults and inspects HTTP/2 frames.
#![allow(dead_code)]

use hstream_testkit::{Port, eventually};
use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinHandle,
};

/// Maximum wait for the port to be released.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The network condition, for both new and existing connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Network {
    /// Forwards all data.
    Well,
    /// Accepts connections but forwards no data.
    Silent,
    /// Like `Silent`, but closes the server's side of each connection.
    Dead,
    /// Forwards requests but not responses.
    HalfOpen,
    /// Closes each connection as soon as the client sends data.
    Resetting,
}

/// A TCP proxy that injects network faults.
#[derive(Debug)]
pub struct Relay {
    address: SocketAddr,
    target: SocketAddr,
    network: watch::Sender<Network>,
    cuts: watch::Sender<u64>,
    burials: watch::Sender<u64>,
    frames: Arc<Frames>,
    accepting: Mutex<Option<JoinHandle<()>>>,
    /// Stays reserved while the relay is down.
    _port: Port,
}

/// Counters of client traffic.
#[derive(Debug, Default)]
pub struct Frames {
    /// Connections accepted.
    pub connections: AtomicU64,
    /// HTTP/2 pings, excluding acknowledgements.
    pub pings: AtomicU64,
}

impl Relay {
    pub async fn to(target: SocketAddr) -> Relay {
        let port = Port::keep();
        let address = SocketAddr::from(([127, 0, 0, 1], port.number()));
        let relay = Relay {
            address,
            target,
            network: watch::channel(Network::Well).0,
            cuts: watch::channel(0).0,
            burials: watch::channel(0).0,
            frames: Arc::default(),
            accepting: Mutex::default(),
            _port: port,
        };
        relay.come_back().await;
        relay
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn frames(&self) -> &Frames {
        &self.frames
    }

    pub fn set(&self, network: Network) {
        self.network.send_replace(network);
    }

    /// Ends every connection that is open now.
    pub fn cut(&self) {
        self.cuts.send_modify(|cuts| *cuts += 1);
    }

    /// Stops forwarding on existing connections without closing them. New connections work.
    pub fn bury(&self) {
        self.burials.send_modify(|burials| *burials += 1);
    }

    /// Ends every connection and refuses new ones.
    pub async fn go_down(&self) {
        let accepting = self.accepting.lock().unwrap().take();
        if let Some(accepting) = accepting {
            accepting.abort();
            // The listener is closed when the task is gone.
            let _ = accepting.await;
        }
        self.cut();
    }

    /// Listens on the same address again.
    pub async fn come_back(&self) {
        // A child process of another test holds a copy of the old listener until it calls `exec`.
        let listener = eventually("listening again", WAIT_TIMEOUT, || async {
            TcpListener::bind(self.address).await.ok()
        });
        self.accept_from(listener.await);
    }

    fn accept_from(&self, listener: TcpListener) {
        let (target, network, cuts) = (self.target, self.network.subscribe(), self.cuts.subscribe());
        let (frames, burials) = (self.frames.clone(), self.burials.subscribe());
        let task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                frames.connections.fetch_add(1, Ordering::SeqCst);
                let (network, mut cuts, frames) = (network.clone(), cuts.clone(), frames.clone());
                cuts.mark_unchanged();
                let mut burials = burials.clone();
                burials.mark_unchanged();
                tokio::spawn(async move {
                    let mut forwarding = Box::pin(forward(client, target, network, frames));
                    tokio::select! {
                        () = &mut forwarding => return,
                        _ = cuts.changed() => return,
                        _ = burials.changed() => {}
                    }
                    // The forwarding future is no longer polled, but keeps its sockets open.
                    let _ = cuts.changed().await;
                });
            }
        });
        *self.accepting.lock().unwrap() = Some(task);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if let Some(accepting) = self.accepting.lock().unwrap().take() {
            accepting.abort();
        }
        self.cut();
    }
}

async fn forward(
    mut client: TcpStream,
    target: SocketAddr,
    network: watch::Receiver<Network>,
    frames: Arc<Frames>,
) {
    let mut death = network.clone();
    tokio::select! {
        () = carry(&mut client, target, network, frames) => return,
        _ = death.wait_for(|network| *network == Network::Dead) => {}
    }
    // The server's side is closed, and the client's stays open.
    std::future::pending::<()>().await;
}

async fn carry(
    client: &mut TcpStream,
    target: SocketAddr,
    network: watch::Receiver<Network>,
    frames: Arc<Frames>,
) {
    let Ok(server) = TcpStream::connect(target).await else { return };
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.into_split();
    let mut out = network.clone();
    let requests = async move {
        let mut reading = FrameReader::default();
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(length @ 1..) = from_client.read(&mut buffer).await {
            let bytes = &buffer[..length];
            reading.read(bytes, &frames);
            let now = *out.borrow();
            match now {
                Network::Resetting => return,
                Network::Silent => {
                    let _ = out.wait_for(|network| *network != Network::Silent).await;
                }
                Network::Well | Network::HalfOpen | Network::Dead => {}
            }
            if to_server.write_all(bytes).await.is_err() {
                return;
            }
        }
    };
    let mut back = network;
    let replies = async move {
        let mut buffer = vec![0; 64 * 1024];
        while let Ok(length @ 1..) = from_server.read(&mut buffer).await {
            let holds = |network: &Network| matches!(network, Network::Silent | Network::HalfOpen);
            if back.wait_for(|network| !holds(network)).await.is_err()
                || to_client.write_all(&buffer[..length]).await.is_err()
            {
                return;
            }
        }
    };
    tokio::select! {
        () = requests => {}
        () = replies => {}
    }
}

/// Parses HTTP/2 frames from a client's plaintext traffic.
#[derive(Default)]
struct FrameReader {
    pending: Vec<u8>,
    greeted: bool,
}

/// Length of the HTTP/2 connection preface.
const PREFACE: usize = 24;
const HEADER: usize = 9;
const PING: u8 = 6;
const ACK: u8 = 1;

impl FrameReader {
    fn read(&mut self, bytes: &[u8], frames: &Frames) {
        self.pending.extend_from_slice(bytes);
        if !self.greeted {
            if self.pending.len() < PREFACE {
                return;
            }
            self.pending.drain(..PREFACE);
            self.greeted = true;
        }
        while let [a, b, c, kind, flags, ..] = self.pending[..] {
            let length = u32::from_be_bytes([0, a, b, c]) as usize;
            if self.pending.len() < HEADER + length {
                return;
            }
            if kind == PING && flags & ACK == 0 {
                frames.pings.fetch_add(1, Ordering::SeqCst);
            }
            self.pending.drain(..HEADER + length);
        }
    }
}
