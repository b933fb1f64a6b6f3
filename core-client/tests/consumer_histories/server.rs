//! The server of a round: a node on simulated time, or a process. One of two nodes runs at a time.

use crate::consumer_histories::{
    network::{Machine, Network},
    plan::{Exit, Plan},
};
use crate::simulation::{self, SimulatedNode};
use hstream_server::node::{NodeConfig, Stores};
use hstream_testkit::{ServerOptions, ServerProcess, Store, free_port};
use std::time::Duration;
use tokio::task::spawn_blocking;

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Server {
    pub ports: [u16; 2],
    /// The index of the current node in `ports`.
    current: usize,
    machine: Machine,
    backend: Backend,
}

enum Backend {
    Simulated { stores: Stores, exclusive: bool, running: Option<SimulatedNode> },
    Process { store: Store, directory: tempfile::TempDir, running: Option<ServerProcess> },
}

impl Server {
    pub fn simulated(plan: &Plan) -> Server {
        let stores = simulation::stores(plan.store_latency);
        let backend = Backend::Simulated { stores, exclusive: plan.exclusive_store, running: None };
        Server { ports: [1, 2], current: 0, machine: Machine::new(Duration::ZERO), backend }
    }

    pub fn process(store: Store) -> Server {
        let backend = Backend::Process { store, directory: tempfile::tempdir().unwrap(), running: None };
        Server {
            ports: [free_port(), free_port()],
            current: 0,
            machine: Machine::new(Duration::ZERO),
            backend,
        }
    }

    /// Starts the same node again or, with `new_owner`, the other one.
    pub async fn start(&mut self, network: &Network, new_owner: bool) {
        // After a power loss, the peers learn only now that their connections are gone.
        network.close(self.ports[self.current]);
        std::mem::replace(&mut self.machine, Machine::new(Duration::ZERO)).cut();
        self.current ^= usize::from(new_owner);
        let (port, server_id) = (self.ports[self.current], self.current as u32 + 1);
        match &mut self.backend {
            Backend::Simulated { stores, exclusive, running } => {
                let config = NodeConfig { port, server_id, ..NodeConfig::default() };
                *running = Some(SimulatedNode::start(config, stores, *exclusive).await);
            }
            Backend::Process { store, directory, running } => {
                let flags = vec!["--server-id".into(), server_id.to_string()];
                let defaults = ServerOptions::new(directory.path().join("data"));
                let options = ServerOptions { store: store.clone(), port, flags, ..defaults };
                *running =
                    Some(spawn_blocking(move || ServerProcess::start(&options)).await.unwrap().unwrap());
            }
        }
        network.open(port, self.machine.clone());
    }

    pub async fn exit(&mut self, network: &Network, exit: Exit) {
        if exit == Exit::PowerLoss {
            self.machine.destroy();
        } else {
            network.close(self.ports[self.current]);
        }
        if exit == Exit::Crash {
            self.machine.cut();
        }
        match &mut self.backend {
            Backend::Simulated { running, .. } => {
                let node = running.take().unwrap();
                if exit == Exit::Orderly {
                    node.shutdown(SHUTDOWN_TIMEOUT).await;
                }
            }
            Backend::Process { running, .. } => {
                let process = running.take().unwrap();
                let end = move || if exit == Exit::Orderly { process.stop() } else { process.kill() };
                spawn_blocking(end).await.unwrap().unwrap();
            }
        }
        if exit == Exit::Orderly {
            // Let the last responses arrive.
            tokio::time::sleep(Duration::from_millis(20)).await;
            self.machine.cut();
        }
    }
}
