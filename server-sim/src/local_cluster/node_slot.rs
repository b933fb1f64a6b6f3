//! One node of a test cluster, across its restarts.

use super::error::TestClusterError;
use super::machine::{KilledMachine, Machine};
use super::ports::ReservedPorts;
use super::status::NodeStatus;
use super::store::SharedStore;
use crate::cluster::Members;
use crate::node::NodeConfig;
use crate::postgres::PostgresListen;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Timeout and retry interval for binding the ports of a restarted node.
const REBIND_TIMEOUT: Duration = Duration::from_secs(10);
const REBIND_INTERVAL: Duration = Duration::from_millis(2);

/// A node's persistent settings and faults, and its current run.
#[derive(Debug)]
pub(super) struct NodeSlot {
    id: u32,
    /// The configuration of the next run. It has the ports bound earlier, so that a restart reuses them.
    config: Mutex<NodeConfig>,
    pub(super) client: SocketAddr,
    pub(super) internal: SocketAddr,
    pub(super) postgres: Option<PostgresListen>,
    /// Whether the store link is cut, in this and later runs.
    cut: AtomicBool,
    /// The nodes that this node is partitioned from.
    partitioned: Mutex<BTreeSet<u32>>,
    state: tokio::sync::Mutex<State>,
    _ports: ReservedPorts,
}

#[derive(Debug)]
enum State {
    Running(Machine),
    Paused(Machine),
    Stopped(ReservedPorts),
    Killed(KilledMachine),
}

impl State {
    fn status(&self) -> NodeStatus {
        match self {
            State::Running(_) => NodeStatus::Running,
            State::Paused(_) => NodeStatus::Paused,
            State::Stopped(_) => NodeStatus::Stopped,
            State::Killed(_) => NodeStatus::Killed,
        }
    }

    fn machine(&self) -> Option<&Machine> {
        match self {
            State::Running(machine) | State::Paused(machine) => Some(machine),
            State::Stopped(_) | State::Killed(_) => None,
        }
    }

    fn take(&mut self) -> State {
        std::mem::replace(self, State::Stopped(ReservedPorts::default()))
    }
}

/// Like [`Machine::boot`], but retries while the node's previous ports are in use. A child process that is
/// being spawned holds a copy of every socket until it calls `exec`.
async fn boot_again(
    config: &mut NodeConfig,
    postgres: Option<PostgresListen>,
    store: &SharedStore,
) -> Result<Machine, TestClusterError> {
    let deadline = Instant::now() + REBIND_TIMEOUT;
    loop {
        match Machine::boot(config, postgres, store).await {
            Err(TestClusterError::Start { source, .. })
                if source.is_port_taken() && Instant::now() < deadline =>
            {
                tokio::time::sleep(REBIND_INTERVAL).await;
            }
            booted => return booted,
        }
    }
}

impl NodeSlot {
    pub(super) fn new(config: NodeConfig, machine: Machine, ports: ReservedPorts) -> NodeSlot {
        NodeSlot {
            id: config.server_id,
            config: Mutex::new(config),
            client: machine.client,
            internal: machine.internal,
            postgres: machine.postgres,
            cut: AtomicBool::new(false),
            partitioned: Mutex::default(),
            state: tokio::sync::Mutex::new(State::Running(machine)),
            _ports: ports,
        }
    }

    pub(super) fn id(&self) -> u32 {
        self.id
    }

    /// Changes the configuration of the next run, except for the id and the ports.
    pub(super) fn reconfigure(&self, change: impl FnOnce(&mut NodeConfig)) {
        let mut config = self.config.lock();
        let port = config.port;
        let internal_port = config.internal_port;
        change(&mut config);
        (config.server_id, config.port, config.internal_port) = (self.id, port, internal_port);
    }

    /// Returns the HTTP address.
    pub(super) fn http_address(&self) -> Option<SocketAddr> {
        self.config.lock().http.map(|http| http.address)
    }

    /// Returns the addresses at which other nodes reach this node.
    pub(super) fn addresses(&self) -> [SocketAddr; 2] {
        [self.client, self.internal]
    }

    fn cannot(&self, what: &'static str, state: &State) -> TestClusterError {
        TestClusterError::Status { what, node: self.id(), status: state.status() }
    }

    pub(super) async fn status(&self) -> NodeStatus {
        self.state.lock().await.status()
    }

    /// Returns the node's member list and readiness, or `None` unless it is running.
    pub(super) async fn view(&self) -> Option<(Members, bool)> {
        match &*self.state.lock().await {
            State::Running(machine) => machine.node().map(|node| (node.members(), node.is_ready())),
            _ => None,
        }
    }

    pub(super) async fn stop(&self, grace: Duration) -> Result<(), TestClusterError> {
        let mut state = self.state.lock().await;
        match state.take() {
            State::Running(machine) => {
                let stopped = machine.stop(grace).await;
                *state = State::Stopped(ReservedPorts::of(&self.config.lock()));
                stopped
            }
            other => {
                let error = self.cannot("stop", &other);
                *state = other;
                Err(error)
            }
        }
    }

    pub(super) async fn kill(&self) -> Result<(), TestClusterError> {
        let mut state = self.state.lock().await;
        match state.take() {
            State::Running(machine) | State::Paused(machine) => {
                *state = State::Killed(machine.kill());
                Ok(())
            }
            other => {
                let error = self.cannot("kill", &other);
                *state = other;
                Err(error)
            }
        }
    }

    pub(super) async fn pause(&self) -> Result<(), TestClusterError> {
        let mut state = self.state.lock().await;
        match state.take() {
            State::Running(machine) => {
                let held = machine.hold().await;
                *state = if held.is_ok() { State::Paused(machine) } else { State::Running(machine) };
                held
            }
            other => {
                let error = self.cannot("pause", &other);
                *state = other;
                Err(error)
            }
        }
    }

    pub(super) async fn resume(&self) -> Result<(), TestClusterError> {
        let mut state = self.state.lock().await;
        match state.take() {
            State::Paused(machine) => {
                machine.release();
                *state = State::Running(machine);
                Ok(())
            }
            other => {
                let error = self.cannot("resume", &other);
                *state = other;
                Err(error)
            }
        }
    }

    /// Restarts the node on its ports. A running node is stopped first.
    pub(super) async fn restart(
        &self,
        store: &SharedStore,
        others: &[NodeSlot],
        grace: Duration,
    ) -> Result<(), TestClusterError> {
        let mut state = self.state.lock().await;
        match state.take() {
            State::Running(machine) => machine.stop(grace).await?,
            State::Killed(remains) => remains.clear().await,
            State::Stopped(ports) => drop(ports),
            paused @ State::Paused(_) => {
                let error = self.cannot("restart", &paused);
                *state = paused;
                return Err(error);
            }
        }
        let mut config = self.config.lock().clone();
        let mut machine = boot_again(&mut config, self.postgres, store).await?;
        *self.config.lock() = config.clone();
        // Apply the existing faults before the node starts.
        machine.net.block(self.partitioned_addresses(others));
        if self.cut.load(Ordering::SeqCst) {
            machine.link.cut();
        }
        machine.start(config).await?;
        *state = State::Running(machine);
        Ok(())
    }

    fn partitioned_addresses(&self, others: &[NodeSlot]) -> Vec<SocketAddr> {
        let partitioned = self.partitioned.lock();
        others
            .iter()
            .filter(|other| partitioned.contains(&other.id()))
            .flat_map(NodeSlot::addresses)
            .collect()
    }

    /// Starts dropping packets to and from these nodes.
    pub(super) async fn partition_from(&self, others: &[&NodeSlot]) {
        self.partitioned.lock().extend(others.iter().map(|other| other.id()));
        if let Some(machine) = self.state.lock().await.machine() {
            machine.net.block(others.iter().flat_map(|other| other.addresses()));
        }
    }

    /// Ends all partitions of this node.
    pub(super) async fn rejoin(&self, others: &[NodeSlot]) {
        let partitioned = self.partitioned_addresses(others);
        self.partitioned.lock().clear();
        if let Some(machine) = self.state.lock().await.machine() {
            machine.net.unblock(partitioned);
        }
    }

    /// Cuts or heals the store link.
    pub(super) async fn set_store(&self, open: bool) -> Result<(), TestClusterError> {
        self.cut.store(!open, Ordering::SeqCst);
        if let Some(machine) = self.state.lock().await.machine() {
            if open { machine.link.heal() } else { machine.link.cut() }
        }
        Ok(())
    }

    /// Kills the node, if it is running, and waits for its threads to end.
    pub(super) async fn end(&self) {
        let state = self.state.lock().await.take();
        let remains = match state {
            State::Running(machine) | State::Paused(machine) => machine.kill(),
            State::Killed(remains) => remains,
            State::Stopped(_) => return,
        };
        remains.clear().await;
    }
}
