//! The machines of a round, each behind its own link. They work on simulated and on real time.

use crate::consumer_histories::{
    plan::{LinkFault, LinkRate},
    tap::Tap,
};
use hstream_testkit::{
    Ending, Flow, Link, Way,
    net::{Stream, local},
};
use hstreamdb::{Client, ClientBuilder};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    future::pending,
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::{io::DuplexStream, sync::watch, time::sleep};

/// The current faults of a machine's link.
#[derive(Clone, Copy, Default)]
struct Faults {
    delay: Duration,
    is_frozen: bool,
    loses_input: bool,
    is_destroyed: bool,
}

#[derive(Clone)]
pub struct Machine {
    link: Arc<Link>,
    /// One-way latency of the healthy link.
    latency: Duration,
    faults: watch::Sender<Faults>,
    /// A further link on the path, which limits the rate. Machines may share it.
    bottleneck: Option<Arc<Link>>,
    tap: Option<Tap>,
}

impl Machine {
    pub fn new(latency: Duration) -> Machine {
        let machine = Machine {
            link: Arc::new(Link::unbound()),
            latency,
            faults: watch::Sender::default(),
            bottleneck: None,
            tap: None,
        };
        machine.heal();
        machine
    }

    /// Applies a fault and heals it after `lasting`. The end of a fault also ends overlapping ones.
    pub async fn disturb(&self, fault: LinkFault, lasting: Duration) {
        match fault {
            LinkFault::Cut => return self.cut(),
            LinkFault::Delay(delay) => self.change(|faults| faults.delay = delay),
            LinkFault::Stall | LinkFault::BlackHole { both_ways: true, .. } => {
                self.change(|faults| faults.is_frozen = true)
            }
            LinkFault::BlackHole { .. } => self.change(|faults| faults.loses_input = true),
        }
        sleep(lasting).await;
        if let LinkFault::BlackHole { half_open, .. } = fault {
            self.link.cut(if half_open { Ending::Orphan } else { Ending::Close });
        }
        self.heal();
    }

    /// Blocks the link permanently.
    pub fn destroy(&self) {
        self.change(|faults| (faults.is_frozen, faults.is_destroyed) = (true, true));
    }

    /// Ends the current connections and discards their data in transit.
    pub fn cut(&self) {
        self.link.cut(Ending::Close);
    }

    fn heal(&self) {
        if !self.faults().is_destroyed {
            self.link.resume();
            self.change(|faults| *faults = Faults::default());
        }
    }

    fn faults(&self) -> Faults {
        *self.faults.borrow()
    }

    fn change(&self, change: impl FnOnce(&mut Faults)) {
        self.faults.send_modify(change);
        let faults = self.faults();
        let flow = Flow { latency: self.latency + faults.delay, ..Flow::default() };
        self.link.set(Way::ToServer, flow);
        self.link.set(Way::ToClient, Flow { swallow: faults.loses_input, ..flow });
        if faults.is_frozen {
            self.link.freeze();
        }
    }
}

#[derive(Clone)]
pub struct Network {
    /// The ports that clients are given.
    ports: [u16; 2],
    servers: Arc<Mutex<BTreeMap<u16, Machine>>>,
    shared_bottleneck: Arc<OnceLock<Arc<Link>>>,
}

impl Network {
    pub fn new(ports: [u16; 2]) -> Network {
        Network { ports, servers: Arc::default(), shared_bottleneck: Arc::default() }
    }

    pub fn worker_machine(&self, latency: Duration, rate: Option<LinkRate>, tap: Option<Tap>) -> Machine {
        let bottleneck = rate.map(|LinkRate { bytes_per_second, is_shared }| {
            let new = || Arc::new(Link::unbound());
            let link = if is_shared { self.shared_bottleneck.get_or_init(new).clone() } else { new() };
            for way in [Way::ToServer, Way::ToClient] {
                link.set(way, Flow { bytes_per_second: Some(bytes_per_second), ..Flow::default() });
            }
            link
        });
        Machine { bottleneck, tap, ..Machine::new(latency) }
    }

    /// Routes new connections to a port through the link of `server`.
    pub fn open(&self, port: u16, server: Machine) {
        self.servers.lock().insert(port, server);
    }

    /// Refuses new connections to a port.
    pub fn close(&self, port: u16) {
        self.servers.lock().remove(&port);
    }

    /// Returns a builder for a client with default options on `machine`.
    pub fn client(&self, machine: &Machine) -> ClientBuilder {
        let (network, machine, [first, second]) = (self.clone(), machine.clone(), self.ports);
        Client::builder()
            .url(format!("hstream://127.0.0.1:{first},127.0.0.1:{second}"))
            .in_memory_connector(move |port| network.clone().connect(machine.clone(), port))
    }

    /// Simulates the TCP handshake, and connects through the links of both machines.
    async fn connect(self, client: Machine, port: u16) -> io::Result<DuplexStream> {
        sleep(2 * (client.latency + client.faults().delay)).await;
        let _ = client.faults.subscribe().wait_for(|faults| !faults.is_frozen && !faults.loses_input).await;
        let server = self.servers.lock().get(&port).cloned().ok_or(io::ErrorKind::ConnectionRefused)?;
        if server.faults().is_destroyed {
            pending::<()>().await;
        }
        let mut stream = server.link.attach(Stream::connect(local(port)).await?);
        for link in client.bottleneck.iter().chain([&client.link]) {
            stream = link.attach(Stream::Memory(stream));
        }
        Ok(match client.tap {
            Some(tap) => tap.attach(stream),
            None => stream,
        })
    }
}
