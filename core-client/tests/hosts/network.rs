//! Names, IP addresses and a balancer on the simulated network.

use hstream_testkit::net;
use hstreamdb::{Client, ClientBuilder};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{io::DuplexStream, time::sleep};

#[derive(Clone, Default)]
pub struct Network(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    names: HashMap<String, Vec<IpAddr>>,
    lookup_time: Duration,
    /// The ports of the simulated network that serve an IP address. A balancer has several, and uses them in turn.
    hosts: HashMap<IpAddr, Vec<u16>>,
}

impl Network {
    pub fn set_name(&self, name: &str, addresses: &[IpAddr]) {
        self.0.lock().names.insert(name.to_owned(), addresses.to_vec());
    }

    pub fn set_lookup_time(&self, time: Duration) {
        self.0.lock().lookup_time = time;
    }

    /// A host without ports refuses connections.
    pub fn set_host(&self, address: IpAddr, ports: &[u16]) {
        self.0.lock().hosts.insert(address, ports.to_vec());
    }

    /// Makes an address drop all packets of new connections.
    pub fn remove_host(&self, address: IpAddr) {
        self.0.lock().hosts.remove(&address);
    }

    /// Returns a builder for a client with default options on this network.
    pub fn client(&self) -> ClientBuilder {
        let resolving = self.clone();
        let connecting = self.clone();
        Client::builder()
            .name_resolver(move |name| resolving.clone().resolve(name))
            .in_memory_network(move |address| connecting.clone().connect(address))
    }

    async fn resolve(self, name: String) -> io::Result<Vec<IpAddr>> {
        let time = self.0.lock().lookup_time;
        sleep(time).await;
        self.0.lock().names.get(&name).cloned().ok_or(io::ErrorKind::NotFound.into())
    }

    async fn connect(self, address: SocketAddr) -> io::Result<DuplexStream> {
        let ports = self.0.lock().hosts.get_mut(&address.ip()).map(|ports| {
            let in_turn = ports.clone();
            ports.rotate_left(in_turn.len().min(1));
            in_turn
        });
        let Some(ports) = ports else { return std::future::pending().await };
        let accepted = ports.into_iter().find_map(|port| net::connect_in_memory(port).ok());
        accepted.ok_or(io::ErrorKind::ConnectionRefused.into())
    }
}
