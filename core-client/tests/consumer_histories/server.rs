//! The server of a round: a node on simulated time, or a process. One of two nodes runs at a time.

use crate::{
    memory_log::MemoryLog,
    memory_meta::MemoryMeta,
    network::{Link, Network},
    plan::{Exit, Plan},
};
use hstream_server::{
    node::{Node, NodeConfig, Stores},
    store::FaultLink,
};
use hstream_testkit::{ServerOptions, ServerProcess, Store, free_port};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::{io::copy_bidirectional, net::TcpStream, task::spawn_blocking};

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Server {
    pub ports: [u16; 2],
    /// The index of the current node in `ports`.
    current: usize,
    link: Link,
    backend: Backend,
}

enum Backend {
    Simulated { stores: Stores, exclusive: bool, running: Option<(Arc<Mutex<Option<Node>>>, FaultLink)> },
    Process { store: Store, directory: tempfile::TempDir, running: Option<ServerProcess> },
}

impl Server {
    pub fn simulated(plan: &Plan) -> Server {
        let stores = Stores {
            log: Arc::new(MemoryLog::default()),
            meta: Arc::new(MemoryMeta::new(plan.store_latency)),
        };
        let backend = Backend::Simulated { stores, exclusive: plan.exclusive_store, running: None };
        Server { ports: [1, 2], current: 0, link: Link::default(), backend }
    }

    pub fn process(store: Store) -> Server {
        let backend = Backend::Process { store, directory: tempfile::tempdir().unwrap(), running: None };
        Server { ports: [free_port(), free_port()], current: 0, link: Link::default(), backend }
    }

    /// Starts the same node again or, with `new_owner`, the other one.
    pub async fn start(&mut self, network: &Network, new_owner: bool) {
        // After a power loss, the peers learn only now that their connections are gone.
        network.close(self.ports[self.current]);
        std::mem::take(&mut self.link).cut(false);
        self.current ^= usize::from(new_owner);
        let (port, server_id) = (self.ports[self.current], self.current as u32 + 1);
        match &mut self.backend {
            Backend::Simulated { stores, exclusive, running } => {
                let store_link = FaultLink::new(stores.log.clone(), stores.meta.clone(), None);
                let stores = Stores { log: store_link.log(), meta: store_link.meta() };
                let config = NodeConfig { port, server_id, ..NodeConfig::default() };
                let node = Node::start_in_memory(config, stores, *exclusive).await.unwrap();
                let node = Arc::new(Mutex::new(Some(node)));
                *running = Some((node.clone(), store_link));
                network.listen(port, self.link.clone(), move |stream| {
                    if let Some(node) = &*node.lock() {
                        node.accept_in_memory(stream);
                    }
                });
            }
            Backend::Process { store, directory, running } => {
                let flags = vec!["--server-id".into(), server_id.to_string()];
                let defaults = ServerOptions::new(directory.path().join("data"));
                let options = ServerOptions { store: store.clone(), port, flags, ..defaults };
                *running =
                    Some(spawn_blocking(move || ServerProcess::start(&options)).await.unwrap().unwrap());
                network.listen(port, self.link.clone(), move |mut stream| {
                    tokio::spawn(async move {
                        let mut socket = TcpStream::connect(("127.0.0.1", port)).await?;
                        socket.set_nodelay(true)?;
                        copy_bidirectional(&mut stream, &mut socket).await
                    });
                });
            }
        }
    }

    pub async fn exit(&mut self, network: &Network, exit: Exit) {
        if exit == Exit::PowerLoss {
            self.link.destroy();
        } else {
            network.close(self.ports[self.current]);
        }
        if exit == Exit::Crash {
            self.link.cut(false);
        }
        match &mut self.backend {
            Backend::Simulated { running, .. } => {
                let (node, store_link) = running.take().unwrap();
                let node = node.lock().take().unwrap();
                if exit == Exit::Orderly {
                    node.shutdown(SHUTDOWN_TIMEOUT).await;
                }
                // The node's remaining tasks share the runtime with the test, so isolate them from the store.
                store_link.cut();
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
            self.link.cut(false);
        }
    }
}
