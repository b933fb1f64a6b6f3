//! The server of a round, which can be killed and restarted.

use super::plan::ServerKind;
use hstream_server::{
    node::{Node, NodeConfig},
    store::disk::FaultDisk,
};
use hstream_testkit::ServerProcess;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::{process::Command, sync::Arc, time::Duration};
use tokio::runtime::Runtime;

/// The environment variable that passes the data directory to the server process.
pub const DIRECTORY: &str = "HSTREAM_HISTORY_SERVER";

pub enum Server {
    Disk { disk: FaultDisk, running: Option<Box<Running>>, random: Box<StdRng> },
    Process { directory: tempfile::TempDir, running: Option<ServerProcess> },
}

/// A node on its own runtime, so that it can be stopped without cleanup.
pub struct Running {
    node: Option<Node>,
    runtime: Option<Runtime>,
}

impl Drop for Running {
    fn drop(&mut self) {
        // Stop the tasks first, so that none of them sees the node shut down.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Server {
    pub fn new(kind: ServerKind, seed: u64) -> Server {
        match kind {
            ServerKind::Disk => Server::Disk {
                disk: FaultDisk::new(),
                running: None,
                random: Box::new(StdRng::seed_from_u64(seed)),
            },
            ServerKind::Process => Server::Process { directory: tempfile::tempdir().unwrap(), running: None },
        }
    }

    /// Starts the server on the existing data and returns its port.
    pub async fn start(&mut self) -> u16 {
        match self {
            Server::Disk { disk, running, .. } => {
                let runtime = tokio::runtime::Builder::new_multi_thread()
                    .worker_threads(1)
                    .enable_all()
                    .build()
                    .unwrap();
                let disk = disk.clone();
                let config = NodeConfig { port: 0, ..NodeConfig::default() };
                let node = runtime.spawn(Node::start_on(config, move |_| Ok(Arc::new(disk))));
                let node = node.await.unwrap().unwrap();
                let port = node.address().port();
                *running = Some(Box::new(Running { node: Some(node), runtime: Some(runtime) }));
                port
            }
            Server::Process { directory, running } => {
                let mut command = Command::new(std::env::current_exe().unwrap());
                command
                    .args(["histories::helper::serve_until_killed", "--exact", "--ignored", "--nocapture"])
                    .env(DIRECTORY, directory.path().join("data"));
                let process =
                    tokio::task::spawn_blocking(move || ServerProcess::start_command(command)).await;
                let process = process.unwrap().unwrap();
                let port = process.port();
                *running = Some(process);
                port
            }
        }
    }

    /// Simulates a power loss, or sends SIGKILL.
    pub async fn kill(&mut self) {
        match self {
            Server::Disk { disk, running, random } => {
                // Any part of the unsynced data may have reached the disk.
                let after = disk.crash_keeping(|_, length| Some(random.random_range(0..=length)));
                *disk = after;
                *running = None;
            }
            Server::Process { running, .. } => {
                let process = running.take();
                tokio::task::spawn_blocking(move || process.map(ServerProcess::kill)).await.unwrap();
            }
        }
    }

    /// Stops the server, gracefully if its kind supports that.
    pub async fn stop(&mut self) {
        match self {
            Server::Disk { running, .. } => {
                if let Some(mut running) = running.take()
                    && let (Some(node), Some(runtime)) = (running.node.take(), running.runtime.as_ref())
                {
                    runtime.spawn(node.shutdown(Duration::from_millis(500))).await.unwrap();
                }
            }
            Server::Process { .. } => self.kill().await,
        }
    }

    /// Returns the fault-injecting disk, if the server has one.
    pub fn disk(&self) -> Option<&FaultDisk> {
        match self {
            Server::Disk { disk, .. } => Some(disk),
            Server::Process { .. } => None,
        }
    }
}
