//! In-memory connections with latency and faults. They work on simulated and on real time.

use crate::plan::LinkFault;
use hstreamdb::{Client, ClientBuilder};
use parking_lot::Mutex;
use std::{collections::BTreeMap, future::pending, io, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex, split},
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until},
};

const BUFFER_BYTES: usize = 64 * 1024;

#[derive(Clone, Copy, Default)]
struct Conditions {
    delay: Duration,
    blocks_sending: bool,
    blocks_receiving: bool,
    /// The number of cuts so far. A connection ends when it changes.
    cuts: u64,
    /// Whether the last cut left the peer's end open.
    half_open: bool,
    is_destroyed: bool,
}

/// The link of one machine to the network.
#[derive(Clone, Default)]
pub struct Link(watch::Sender<Conditions>);

impl Link {
    /// Applies a fault and heals it after `lasting`. The end of a fault also ends overlapping ones.
    pub async fn disturb(&self, fault: LinkFault, lasting: Duration) {
        match fault {
            LinkFault::Cut => return self.cut(false),
            LinkFault::Delay(delay) => self.0.send_modify(|link| link.delay = delay),
            LinkFault::Stall | LinkFault::BlackHole { both_ways: true, .. } => self.block(),
            LinkFault::BlackHole { .. } => self.0.send_modify(|link| link.blocks_receiving = true),
        }
        sleep(lasting).await;
        if let LinkFault::BlackHole { half_open, .. } = fault {
            self.cut(half_open);
        }
        self.0.send_modify(|link| {
            if !link.is_destroyed {
                (link.delay, link.blocks_sending, link.blocks_receiving) = (Duration::ZERO, false, false);
            }
        });
    }

    /// Blocks the link permanently.
    pub fn destroy(&self) {
        self.block();
        self.0.send_modify(|link| link.is_destroyed = true);
    }

    fn block(&self) {
        self.0.send_modify(|link| (link.blocks_sending, link.blocks_receiving) = (true, true));
    }

    /// Ends the current connections and discards their data in transit.
    pub fn cut(&self, half_open: bool) {
        self.0.send_modify(|link| (link.cuts, link.half_open) = (link.cuts + 1, half_open));
    }

    fn get(&self) -> Conditions {
        *self.0.borrow()
    }

    async fn wait_for(&self, condition: impl FnMut(&Conditions) -> bool) {
        let _ = self.0.subscribe().wait_for(condition).await;
    }
}

#[derive(Clone)]
struct Listener {
    link: Link,
    accept: Arc<dyn Fn(DuplexStream) + Send + Sync>,
}

#[derive(Clone)]
pub struct Network {
    latency: Duration,
    /// The ports that clients are given.
    ports: [u16; 2],
    listeners: Arc<Mutex<BTreeMap<u16, Listener>>>,
}

impl Network {
    pub fn new(latency: Duration, ports: [u16; 2]) -> Network {
        Network { latency, ports, listeners: Arc::default() }
    }

    pub fn listen(&self, port: u16, link: Link, accept: impl Fn(DuplexStream) + Send + Sync + 'static) {
        self.listeners.lock().insert(port, Listener { link, accept: Arc::new(accept) });
    }

    /// Refuses new connections to a port.
    pub fn close(&self, port: u16) {
        self.listeners.lock().remove(&port);
    }

    /// Returns a builder for a client with default options on the machine behind `link`.
    pub fn client(&self, link: &Link) -> ClientBuilder {
        let (network, link, [first, second]) = (self.clone(), link.clone(), self.ports);
        Client::builder()
            .url(format!("hstream://127.0.0.1:{first},127.0.0.1:{second}"))
            .in_memory_connector(move |port| network.clone().connect(link.clone(), port))
    }

    async fn connect(self, client: Link, port: u16) -> io::Result<DuplexStream> {
        sleep(2 * (self.latency + client.get().delay)).await;
        client.wait_for(|link| !link.blocks_receiving).await;
        let listener = self.listeners.lock().get(&port).cloned().ok_or(io::ErrorKind::ConnectionRefused)?;
        let server = listener.link;
        if server.get().blocks_receiving {
            pending::<()>().await;
        }
        let ((client_end, near), (far, server_end)) = (duplex(BUFFER_BYTES), duplex(BUFFER_BYTES));
        (listener.accept)(server_end);
        let (client_cuts, server_cuts) = (client.get().cuts, server.get().cuts);
        tokio::spawn(async move {
            let ((mut near_in, mut near_out), (mut far_in, mut far_out)) = (split(near), split(far));
            let up = self.carry(&mut near_in, &mut far_out, &client, &server);
            let down = self.carry(&mut far_in, &mut near_out, &server, &client);
            tokio::select! {
                biased;
                () = client.wait_for(|link| link.cuts != client_cuts) => {}
                () = server.wait_for(|link| link.cuts != server_cuts) => return,
                _ = futures::future::join(up, down) => return,
            }
            drop((near_in, near_out));
            if client.get().half_open {
                let _ = tokio::io::copy(&mut far_in, &mut tokio::io::sink()).await;
            }
        });
        Ok(client_end)
    }

    /// Carries one direction of a connection, including its end.
    async fn carry(
        &self,
        input: &mut ReadHalf<DuplexStream>,
        output: &mut WriteHalf<DuplexStream>,
        from: &Link,
        to: &Link,
    ) {
        let (sender, mut in_transit) = mpsc::unbounded_channel();
        let reading = async move {
            let mut buffer = vec![0; 8192];
            loop {
                let length = input.read(&mut buffer).await.unwrap_or(0);
                let due = Instant::now() + self.latency + from.get().delay + to.get().delay;
                if sender.send((due, buffer[..length].to_vec())).is_err() || length == 0 {
                    return;
                }
            }
        };
        let writing = async move {
            while let Some((due, bytes)) = in_transit.recv().await {
                sleep_until(due).await;
                while from.get().blocks_sending || to.get().blocks_receiving {
                    from.wait_for(|link| !link.blocks_sending).await;
                    to.wait_for(|link| !link.blocks_receiving).await;
                }
                if bytes.is_empty() || output.write_all(&bytes).await.is_err() {
                    break;
                }
            }
            let _ = output.shutdown().await;
        };
        futures::future::join(reading, writing).await;
    }
}
