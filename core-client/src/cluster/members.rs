//! The client's list of nodes: bootstrap addresses, cluster members and suspects.

use super::address::{HostMapping, NodeAddress};
use crate::lock::Mutex;
use crate::named_enum::named_enum;
use crate::value::{described, words};
use hstreamdb_proto::api::{DescribeClusterResponse, NodeState as WireState, ServerNode};
use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};
use tokio::{sync::watch, time::Instant};

/// Maximum number of nodes taken from a description, which bounds the client's memory use.
const MAX_NODES: usize = 1024;
/// Time for which a suspicion counts as recent. A cluster detects a dead node in about five seconds.
const RECENT_SUSPICION_PERIOD: Duration = Duration::from_secs(10);

named_enum! {
    /// The state of a node, as reported by the cluster.
    #[non_exhaustive]
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub enum NodeState {
        /// The node is starting.
        Starting = "starting",
        /// The node is serving requests.
        Running = "running",
        /// The node does not respond to the other nodes.
        Unavailable = "unavailable",
        /// The node has failed or left the cluster.
        Dead = "dead",
    }
}

impl NodeState {
    pub(crate) fn from_wire(state: i32) -> Self {
        match WireState::try_from(state) {
            Ok(WireState::Starting) => NodeState::Starting,
            Ok(WireState::Running) => NodeState::Running,
            Ok(WireState::Dead) => NodeState::Dead,
            // Do not send calls to a node in an unknown state.
            Ok(WireState::Unavailable) | Err(_) => NodeState::Unavailable,
        }
    }
}

words! {
    NodeState: NodeState::NAMES;
}

described! {
    /// A node of the cluster.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Node {
        /// Node id, unique in the cluster.
        pub id: u32,
        /// The `host:port` that this client connects to, after `host_mapping` is applied.
        pub address: NodeAddress,
        /// State of the node, as reported by the cluster.
        pub state: NodeState,
        /// Server version, or empty if the node does not report it.
        pub version: String,
        /// Commit that the server was built from, or empty if the node does not report it.
        pub commit: String,
    }
}

/// Extracts the nodes from a cluster description, skipping those without a valid address.
pub(crate) fn nodes_of(response: &DescribeClusterResponse, mapping: &HostMapping) -> Vec<Node> {
    let node = |node: &ServerNode, state| {
        Some(Node {
            id: node.id,
            address: mapping.node(node)?,
            state,
            version: node.version.as_ref().map(|version| version.version.clone()).unwrap_or_default(),
            commit: node.version.as_ref().map(|version| version.commit.clone()).unwrap_or_default(),
        })
    };
    let mut nodes: Vec<Node> = response
        .server_nodes_status
        .iter()
        .filter_map(|status| node(status.node.as_ref()?, NodeState::from_wire(status.state)))
        .take(MAX_NODES)
        .collect();
    for running in response.server_nodes.iter().take(MAX_NODES) {
        if !nodes.iter().any(|known| known.id == running.id)
            && let Some(running) = node(running, NodeState::Running)
        {
            nodes.push(running);
        }
    }
    nodes
}

/// The differences between two node lists.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    pub added: Vec<Node>,
    pub removed: Vec<Node>,
    /// Nodes whose state changed, with their previous state.
    pub changed: Vec<(Node, NodeState)>,
}

/// The nodes of one client.
#[derive(Debug)]
pub(crate) struct Members {
    bootstrap: Vec<NodeAddress>,
    state: Mutex<State>,
    /// Notified whenever a node's state or suspicion changes.
    status_changes: watch::Sender<()>,
}

/// Marks a node that failed and has not responded since.
#[derive(Debug, Clone, Copy)]
struct Suspicion {
    since: Instant,
    number: u64,
}

impl Suspicion {
    fn is_new(&self) -> bool {
        self.since.elapsed() < RECENT_SUSPICION_PERIOD
    }
}

#[derive(Debug, Default)]
struct State {
    nodes: Vec<Node>,
    suspects: HashMap<NodeAddress, Suspicion>,
    /// Number of suspicions so far.
    suspicions: u64,
    preferred: Option<NodeAddress>,
    /// Addresses that have responded to this client.
    responded: HashSet<NodeAddress>,
}

impl State {
    /// Records a response, and returns whether the node was suspect.
    fn record_response(&mut self, address: &NodeAddress) -> bool {
        if !self.responded.contains(address) {
            self.responded.insert(address.clone());
        }
        !self.suspects.is_empty() && self.suspects.remove(address).is_some()
    }
}

impl Members {
    pub(crate) fn new(bootstrap: Vec<NodeAddress>) -> Self {
        Members { bootstrap, state: Mutex::default(), status_changes: watch::Sender::new(()) }
    }

    /// Returns the most recent node list.
    pub(crate) fn nodes(&self) -> Vec<Node> {
        self.state.lock().nodes.clone()
    }

    /// Whether this is the cluster's only node.
    pub(crate) fn is_alone(&self, address: &NodeAddress) -> bool {
        matches!(self.state.lock().nodes.as_slice(), [node] if node.address == *address)
    }

    /// Whether several nodes have this address, such as that of a balancer.
    pub(crate) fn is_shared(&self, address: &NodeAddress) -> bool {
        self.state.lock().nodes.iter().filter(|node| node.address == *address).count() > 1
    }

    /// Replaces the node list. A suspect stays suspect while it is listed as running or unavailable, because
    /// the cluster may detect failures later than this client. Other suspicions are dropped, except those of
    /// bootstrap addresses.
    pub(crate) fn replace(&self, nodes: Vec<Node>) -> Changes {
        let running = |list: &[Node], node: &Node| serves(list, &node.address);
        let mut state = self.state.lock();
        let mut changes = Changes::default();
        for node in nodes.iter().filter(|node| node.state == NodeState::Running) {
            if !running(&state.nodes, node) {
                changes.added.push(node.clone());
            }
        }
        for node in state.nodes.iter().filter(|node| node.state == NodeState::Running) {
            if !running(&nodes, node) {
                changes.removed.push(node.clone());
            }
        }
        for node in &nodes {
            if let Some(before) = state.nodes.iter().find(|before| before.address == node.address)
                && before.state != node.state
            {
                changes.changed.push((node.clone(), before.state));
            }
        }
        let suspects = state.suspects.len();
        state.suspects.retain(|address, _| self.bootstrap.contains(address) || is_open(&nodes, address));
        let is_known = |address: &NodeAddress| nodes.iter().any(|node| node.address == *address);
        state.responded.retain(|address| self.bootstrap.contains(address) || is_known(address));
        let changed = nodes != state.nodes || suspects != state.suspects.len();
        // Stop preferring a node that is no longer running.
        let is_down = |address: &NodeAddress| {
            nodes.iter().any(|node| node.address == *address) && !serves(&nodes, address)
        };
        if state.preferred.as_ref().is_some_and(is_down) {
            state.preferred = None;
        }
        state.nodes = nodes;
        drop(state);
        if changed {
            self.status_changes.send_replace(());
        }
        changes
    }

    /// Subscribes to changes of any node's state or suspicion.
    pub(crate) fn status_changes(&self) -> watch::Receiver<()> {
        self.status_changes.subscribe()
    }

    /// Returns whether the node is suspect, and its last reported state.
    pub(crate) fn node_status(&self, address: &NodeAddress) -> (bool, Option<NodeState>) {
        let state = self.state.lock();
        let named = state.nodes.iter().find(|node| node.address == *address).map(|node| node.state);
        (state.suspects.contains_key(address), named)
    }

    /// Whether the node is listed but not running.
    pub(crate) fn is_down(&self, address: &NodeAddress) -> bool {
        self.node_status(address).1.is_some_and(|state| state != NodeState::Running)
    }

    /// Whether another node is running and not suspect.
    pub(crate) fn has_other(&self, address: &NodeAddress) -> bool {
        let state = self.state.lock();
        let is_good = |other: &NodeAddress| other != address && !state.suspects.contains_key(other);
        let mut running = state.nodes.iter().filter(|node| node.state == NodeState::Running).peekable();
        // Bootstrap addresses may be aliases of listed nodes, so use them only without a list.
        if running.peek().is_some() {
            running.any(|node| is_good(&node.address))
        } else {
            self.bootstrap.iter().any(is_good)
        }
    }

    pub(crate) fn is_newly_suspect(&self, address: &NodeAddress) -> bool {
        self.state.lock().suspects.get(address).is_some_and(Suspicion::is_new)
    }

    /// Whether a recently suspected node is still listed as running or unavailable, so that its failover is
    /// pending.
    pub(crate) fn is_failover_pending(&self) -> bool {
        let state = self.state.lock();
        let suspects = state.suspects.iter().filter(|(_, suspicion)| suspicion.is_new());
        suspects.into_iter().any(|(address, _)| is_open(&state.nodes, address))
    }

    /// Announces the end of a suspicion. Call it outside the lock.
    fn ended(&self, was_suspect: bool) -> bool {
        if was_suspect {
            self.status_changes.send_replace(());
        }
        was_suspect
    }

    /// Prefers this node for calls that any node can serve, so that they share a connection. Returns whether
    /// it was suspect.
    pub(crate) fn prefer(&self, address: &NodeAddress) -> bool {
        self.state.lock().preferred = Some(address.clone());
        self.trust(address)
    }

    /// Like [`prefer`](Self::prefer), but keeps an existing preference.
    pub(crate) fn prefer_if_free(&self, address: &NodeAddress) -> bool {
        let mut state = self.state.lock();
        if state.preferred.is_none() {
            state.preferred = Some(address.clone());
        }
        let was_suspect = state.record_response(address);
        drop(state);
        self.ended(was_suspect)
    }

    /// Stops preferring a node that is alive but rejects calls that others may accept.
    pub(crate) fn leave(&self, address: &NodeAddress) {
        let mut state = self.state.lock();
        if state.preferred.as_ref() == Some(address) {
            state.preferred = None;
        }
    }

    /// Records a response from the node. Returns whether it was suspect.
    pub(crate) fn trust(&self, address: &NodeAddress) -> bool {
        let mut state = self.state.lock();
        let was_suspect = state.record_response(address);
        drop(state);
        self.ended(was_suspect)
    }

    /// Marks the node as suspect, so that it is tried last. Returns the suspicion's number only if it is new,
    /// because one failure affects every call in progress.
    pub(crate) fn suspect(&self, address: &NodeAddress) -> Option<u64> {
        let mut state = self.state.lock();
        if state.preferred.as_ref() == Some(address) {
            state.preferred = None;
        }
        if state.suspects.contains_key(address) {
            return None;
        }
        state.suspicions += 1;
        let number = state.suspicions;
        state.suspects.insert(address.clone(), Suspicion { since: Instant::now(), number });
        drop(state);
        self.status_changes.send_replace(());
        Some(number)
    }

    /// Returns the current suspicions with their numbers.
    pub(crate) fn suspicions(&self) -> Vec<(NodeAddress, u64)> {
        let state = self.state.lock();
        state.suspects.iter().map(|(address, suspicion)| (address.clone(), suspicion.number)).collect()
    }

    /// Whether the suspicion with this number is still active.
    pub(crate) fn is_suspicion_active(&self, address: &NodeAddress, number: u64) -> bool {
        self.state.lock().suspects.get(address).is_some_and(|suspicion| suspicion.number == number)
    }

    pub(crate) fn is_suspect(&self, address: &NodeAddress) -> bool {
        self.state.lock().suspects.contains_key(address)
    }

    /// Picks a random running node. Returns `None` if there are fewer than two, or if the pick is already
    /// preferred.
    pub(crate) fn random_other_node(&self, chance: usize) -> Option<NodeAddress> {
        let state = self.state.lock();
        let running: Vec<_> = state.nodes.iter().filter(|node| node.state == NodeState::Running).collect();
        if running.len() < 2 {
            return None;
        }
        let candidate = &running.get(chance % running.len())?.address;
        (state.preferred.as_ref() != Some(candidate)).then(|| candidate.clone())
    }

    /// Returns all addresses in order of preference: the preferred node, running nodes rotated by `shift`,
    /// bootstrap addresses, nodes that are not running, and finally suspects.
    pub(crate) fn candidates(&self, shift: usize) -> Vec<NodeAddress> {
        let state = self.state.lock();
        let suspect = |address: &NodeAddress| state.suspects.contains_key(address);
        let running: Vec<_> = state
            .nodes
            .iter()
            .filter(|node| node.state == NodeState::Running)
            .map(|node| &node.address)
            .collect();
        let (first, second) = running.split_at(if running.is_empty() { 0 } else { shift % running.len() });
        let others =
            state.nodes.iter().filter(|node| node.state != NodeState::Running).map(|node| &node.address);
        let all = (state.preferred.iter())
            .chain(second.iter().copied())
            .chain(first.iter().copied())
            .chain(self.bootstrap.iter())
            .chain(others);
        let mut good: Vec<NodeAddress> = Vec::new();
        let mut bad: Vec<NodeAddress> = Vec::new();
        for address in all {
            let list = if suspect(address) { &mut bad } else { &mut good };
            if !list.contains(address) {
                list.push(address.clone());
            }
        }
        // Oldest suspicion first.
        bad.sort_by_key(|address| state.suspects.get(address).map(|suspicion| suspicion.since));
        good.append(&mut bad);
        good
    }

    /// Returns a node that can forward calls to `address`, if that node is running but unreachable for this
    /// client. It is unreachable if it has never responded, or has been suspect for longer than the cluster
    /// needs to detect a failure.
    pub(crate) fn forwarding_node(&self, address: &NodeAddress) -> Option<NodeAddress> {
        if !self.is_suspect(address) {
            return None;
        }
        let candidates = self.candidates(0);
        let state = self.state.lock();
        let suspicion = state.suspects.get(address)?;
        let is_out_of_reach = !suspicion.is_new() || !state.responded.contains(address);
        if !is_out_of_reach || !serves(&state.nodes, address) {
            return None;
        }
        candidates
            .into_iter()
            .find(|other| state.responded.contains(other) && !state.suspects.contains_key(other))
    }

    /// Returns the bootstrap addresses, which are never dropped.
    pub(crate) fn bootstrap(&self) -> &[NodeAddress] {
        &self.bootstrap
    }
}

/// Whether the node is listed as running or unavailable.
fn is_open(nodes: &[Node], address: &NodeAddress) -> bool {
    let open = |state| matches!(state, NodeState::Running | NodeState::Unavailable);
    nodes.iter().any(|node| node.address == *address && open(node.state))
}

fn serves(nodes: &[Node], address: &NodeAddress) -> bool {
    nodes.iter().any(|node| node.address == *address && node.state == NodeState::Running)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::api::ServerNodeStatus;

    fn address(name: &str) -> NodeAddress {
        NodeAddress::new(name, 1)
    }

    fn node(id: u32, name: &str, state: NodeState) -> Node {
        Node { id, address: address(name), state, version: String::new(), commit: String::new() }
    }

    fn names(members: &Members, shift: usize) -> Vec<String> {
        members.candidates(shift).iter().map(|address| address.host().to_owned()).collect()
    }

    #[test]
    fn failed_nodes_are_asked_last_until_they_answer() {
        let members = Members::new(vec![address("boot")]);
        members.replace(vec![node(1, "a", NodeState::Running), node(2, "b", NodeState::Running)]);
        assert_eq!(names(&members, 0), ["a", "b", "boot"]);
        assert_eq!(names(&members, 1), ["b", "a", "boot"]);
        assert!(!members.prefer(&address("b")));
        assert!(!members.prefer_if_free(&address("a")));
        assert_eq!(names(&members, 0), ["b", "a", "boot"]);
        members.leave(&address("a"));
        assert_eq!(names(&members, 0), ["b", "a", "boot"]);
        members.leave(&address("b"));
        members.prefer_if_free(&address("boot"));
        assert_eq!(names(&members, 0), ["boot", "a", "b"]);
        members.prefer(&address("b"));
        let number = members.suspect(&address("b")).unwrap();
        assert_eq!(members.suspect(&address("b")), None);
        assert_eq!(names(&members, 0), ["a", "boot", "b"]);
        assert!(members.is_suspicion_active(&address("b"), number));
        assert!(members.trust(&address("b")) && !members.trust(&address("b")));
        assert!(!members.is_suspect(&address("b")));
        let again = members.suspect(&address("b")).unwrap();
        assert!(
            !members.is_suspicion_active(&address("b"), number)
                && members.is_suspicion_active(&address("b"), again)
        );
    }

    #[test]
    fn suspicion_ends_when_the_cluster_declares_the_node_dead() {
        let members = Members::new(vec![address("boot")]);
        let running = |name| node(1, name, NodeState::Running);
        members.replace(vec![running("a"), running("b")]);
        for name in ["a", "b", "boot"] {
            members.suspect(&address(name));
        }
        members.replace(vec![running("a"), node(2, "b", NodeState::Dead)]);
        assert!(members.is_suspect(&address("a")), "the cluster may be slower to notice");
        assert!(!members.is_suspect(&address("b")), "nothing is left to find out");
        assert!(members.is_suspect(&address("boot")), "it is kept for ever, so whether it is back matters");
    }

    #[test]
    fn unavailable_node_loses_its_preference() {
        let members = Members::new(vec![address("boot")]);
        members.replace(vec![node(1, "a", NodeState::Running), node(2, "b", NodeState::Running)]);
        members.prefer(&address("a"));
        members.replace(vec![node(1, "a", NodeState::Unavailable), node(2, "b", NodeState::Running)]);
        assert_eq!(names(&members, 0), ["b", "boot", "a"]);
        members.prefer(&address("boot"));
        members.replace(vec![node(1, "a", NodeState::Running), node(2, "b", NodeState::Running)]);
        assert_eq!(
            names(&members, 0),
            ["boot", "a", "b"],
            "what the cluster does not name is not judged by it"
        );
    }

    #[test]
    fn has_other_counts_only_running_unsuspected_nodes() {
        let members = Members::new(vec![address("boot")]);
        assert!(members.has_other(&address("a")) && !members.has_other(&address("boot")));
        members.replace(vec![node(1, "a", NodeState::Running)]);
        assert!(!members.has_other(&address("a")), "what the user gave may be another name of it");
        members.replace(vec![node(1, "a", NodeState::Running), node(2, "b", NodeState::Running)]);
        assert!(members.has_other(&address("a")));
        members.suspect(&address("b"));
        assert!(!members.has_other(&address("a")) && members.has_other(&address("b")));
    }

    #[test]
    fn state_changes_include_the_previous_state() {
        let members = Members::new(Vec::new());
        members.replace(vec![node(1, "a", NodeState::Starting)]);
        let changes = members.replace(vec![node(1, "a", NodeState::Running)]);
        assert_eq!(changes.changed, [(node(1, "a", NodeState::Running), NodeState::Starting)]);
        assert_eq!((changes.added.len(), changes.removed.len()), (1, 0));
        let changes = members.replace(vec![node(1, "a", NodeState::Unavailable)]);
        assert_eq!(changes.changed, [(node(1, "a", NodeState::Unavailable), NodeState::Running)]);
        assert_eq!(changes.removed.len(), 1);
    }

    #[test]
    fn random_other_node_requires_several_running_nodes() {
        let members = Members::new(vec![address("boot")]);
        members.replace(vec![node(1, "a", NodeState::Running), node(2, "b", NodeState::Dead)]);
        assert_eq!(members.random_other_node(0), None);
        members.replace(vec![node(1, "a", NodeState::Running), node(2, "b", NodeState::Running)]);
        assert_eq!(members.random_other_node(0), Some(address("a")));
        assert_eq!(members.random_other_node(1), Some(address("b")));
        members.prefer(&address("a"));
        assert_eq!(members.random_other_node(2), None);
    }

    #[test]
    fn bootstrap_addresses_are_kept_when_the_cluster_names_others() {
        let members = Members::new(vec![address("boot")]);
        let changes = members.replace(vec![node(1, "a", NodeState::Running)]);
        assert_eq!(changes.added.len(), 1);
        let changes = members.replace(vec![node(1, "a", NodeState::Dead)]);
        assert_eq!(changes.removed.len(), 1);
        assert_eq!(names(&members, 0), ["boot", "a"]);
    }

    #[tokio::test(start_paused = true)]
    async fn unreachable_running_node_gets_a_forwarding_node() {
        let members = Members::new(vec![address("given")]);
        members.replace(vec![node(1, "a", NodeState::Running), node(2, "b", NodeState::Running)]);
        members.prefer(&address("given"));
        assert_eq!(members.forwarding_node(&address("a")), None, "nothing is wrong with it");
        members.suspect(&address("a"));
        assert_eq!(members.forwarding_node(&address("a")), Some(address("given")));
        members.trust(&address("a"));
        members.suspect(&address("a"));
        assert_eq!(
            members.forwarding_node(&address("a")),
            None,
            "it was there: the cluster may be about to notice"
        );
        tokio::time::advance(RECENT_SUSPICION_PERIOD).await;
        assert_eq!(members.forwarding_node(&address("a")), Some(address("given")));
        members.replace(vec![node(1, "a", NodeState::Unavailable), node(2, "b", NodeState::Running)]);
        assert_eq!(members.forwarding_node(&address("a")), None, "others do not reach it, either");
    }

    #[test]
    fn nodes_without_a_usable_address_are_left_out() {
        let wire = |id, host: &str, port| ServerNode { id, host: host.into(), port, version: None };
        let response = DescribeClusterResponse {
            server_nodes: vec![wire(1, "a", 6570), wire(2, "", 6570), wire(3, "c", 0), wire(4, "d", 70_000)],
            server_nodes_status: vec![
                ServerNodeStatus { node: Some(wire(1, "a", 6570)), state: 1 },
                ServerNodeStatus { node: Some(wire(5, "e", 6570)), state: 3 },
                ServerNodeStatus { node: Some(wire(6, "f", 6570)), state: 99 },
                ServerNodeStatus { node: None, state: 1 },
            ],
            ..Default::default()
        };
        let nodes = nodes_of(&response, &HostMapping::default());
        let shown: Vec<_> = nodes.iter().map(|node| (node.id, node.state)).collect();
        assert_eq!(shown, [(1, NodeState::Running), (5, NodeState::Dead), (6, NodeState::Unavailable)]);
    }
}
