//! A real node on the simulated network.

use super::{memory_log::MemoryLog, memory_meta::MemoryMeta};
use hstream_server::{
    node::{Node, NodeConfig, Stores},
    store::{FaultLink, now_ms},
};
use hstream_testkit::net::{Listener, Stream};
use std::{sync::Arc, time::Duration};
use tokio::{sync::oneshot, task::JoinHandle};

/// Returns empty stores that confirm a metadata write after `latency`.
pub fn stores(latency: Duration) -> Stores {
    Stores { log: Arc::new(MemoryLog::new(now_ms)), meta: Arc::new(MemoryMeta::new(latency)) }
}

/// A running node. Dropping it simulates a crash.
pub struct SimulatedNode {
    /// Takes the timeout of an orderly shutdown.
    shutdown: Option<oneshot::Sender<Duration>>,
    task: JoinHandle<()>,
    store_link: FaultLink,
}

impl SimulatedNode {
    /// Starts a node on `config.port`. With `exclusive`, it uses the stores like the embedded one, and holds no lease.
    pub async fn start(config: NodeConfig, stores: &Stores, exclusive: bool) -> SimulatedNode {
        let (port, store_link) = (config.port, FaultLink::new(stores.log.clone(), stores.meta.clone(), None));
        let stores = Stores { log: store_link.log(), meta: store_link.meta() };
        let node = Node::start_in_memory(config, stores, exclusive).await.unwrap();
        let (shutdown, timeout) = oneshot::channel();
        let task = tokio::spawn(serve(node, Listener::bind(port).unwrap(), timeout));
        SimulatedNode { shutdown: Some(shutdown), task, store_link }
    }

    pub async fn shutdown(mut self, timeout: Duration) {
        self.shutdown.take().unwrap().send(timeout).unwrap();
        (&mut self.task).await.unwrap();
    }
}

impl Drop for SimulatedNode {
    fn drop(&mut self) {
        // The node's remaining tasks share the runtime with the test, so isolate them from the store.
        self.store_link.cut();
    }
}

async fn serve(node: Node, mut listener: Listener, mut shutdown: oneshot::Receiver<Duration>) {
    let timeout = loop {
        tokio::select! {
            biased;
            timeout = &mut shutdown => break timeout,
            Ok(Stream::Memory(stream)) = listener.accept() => node.accept_in_memory(stream),
        }
        // The node closes connections that overflow its accept queue.
        tokio::task::yield_now().await;
    };
    drop(listener);
    if let Ok(timeout) = timeout {
        node.shutdown(timeout).await;
    }
}
