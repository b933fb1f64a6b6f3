//! Gossip tests with several nodes in one process, each with its own socket and internal service.

mod dissemination;
mod handshake;
mod hostile;
mod isolation_probe;
mod joining;
mod releases;

use super::{Gossip, GossipError, GossipKey, GossipStart};
use crate::listener::{Address, Advertised};
use crate::net::{Datagrams, Listener, Net};
use crate::ownership::Session;
use crate::{GossipSettings, Member, MemberState, Members, NodeId, Phase, Seed};
use hstream_testkit::{HANG_TIMEOUT, Port, eventually};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tonic::transport::Server;

const STORE: u128 = 0x5107e;

/// Parameters of a test node.
#[derive(Debug, Clone)]
struct Spec {
    id: u32,
    generation: u64,
    bind: SocketAddr,
    seeds: Vec<SocketAddr>,
    cluster: &'static str,
    store: u128,
    key: Option<GossipKey>,
    settings: GossipSettings,
    session: Arc<Session>,
}

impl Spec {
    fn new(id: u32, seeds: &[SocketAddr]) -> Spec {
        Spec {
            id,
            generation: 1000,
            bind: SocketAddr::from(([127, 0, 0, 1], 0)),
            seeds: seeds.to_vec(),
            cluster: "tests",
            store: STORE,
            key: Some(key(1)),
            settings: GossipSettings::default(),
            session: Arc::new(Session::exclusive(NodeId(id))),
        }
    }
}

fn key(byte: u8) -> GossipKey {
    GossipKey::new(&[byte; 32]).unwrap()
}

/// A node that gossips and does nothing else.
#[derive(Debug)]
struct TestNode {
    gossip: Gossip,
    address: SocketAddr,
    net: Net,
    server: JoinHandle<()>,
}

impl TestNode {
    /// Starts a node and serves its internal port, without joining.
    fn start(spec: &Spec) -> TestNode {
        TestNode::start_at(spec, None)
    }

    /// Like [`TestNode::start`], but advertises `advertised_override` as the gossip address.
    fn start_at(spec: &Spec, advertised_override: Option<SocketAddr>) -> TestNode {
        let net = Net::new();
        let (calls, socket) = listen(&net, spec.bind);
        let address = calls.local_addr().unwrap();
        let me = Member {
            id: NodeId(spec.id),
            generation: spec.generation,
            internal: advertised_override.unwrap_or(address),
            state: MemberState::Alive,
            phase: Phase::Starting,
            advertised: Advertised {
                main: Address { host: format!("host{}", spec.id), port: 6570 },
                extra: vec![("public".into(), Address { host: "example.com".to_owned(), port: 7000 })],
            },
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: String::new(),
        };
        let gossip = Gossip::start(GossipStart {
            me,
            seeds: spec.seeds.iter().map(|seed| Seed::parse(&seed.to_string(), 1).unwrap()).collect(),
            settings: spec.settings.clone(),
            cluster_name: spec.cluster.to_owned(),
            store_id: spec.store,
            key: spec.key.clone(),
            net: net.clone(),
            socket,
            session: spec.session.clone(),
            seed: u64::from(spec.id),
        })
        .unwrap();
        let opened = futures::stream::unfold(calls, |calls| async {
            let (socket, _) = calls.accept().await;
            Some((Ok::<_, std::io::Error>(socket), calls))
        });
        let service = gossip.service().into_server();
        let server = tokio::spawn(async move {
            let server = Server::builder().add_service(service);
            server.serve_with_incoming(Box::pin(opened)).await.unwrap();
        });
        TestNode { gossip, address, net, server }
    }

    /// Starts a node and joins the cluster.
    async fn join(spec: &Spec) -> Result<TestNode, GossipError> {
        let node = TestNode::start(spec);
        node.gossip.join().await?;
        Ok(node)
    }

    fn members(&self) -> Members {
        self.gossip.members().borrow().clone()
    }

    /// Returns this node's view of another node's state.
    fn state_of(&self, id: u32) -> Option<MemberState> {
        self.members().get(NodeId(id)).map(|member| member.state)
    }

    /// Waits until the member list satisfies `wanted`.
    async fn until(&self, what: &str, wanted: impl Fn(&Members) -> bool) -> Members {
        let mut members = self.gossip.members();
        let outcome = tokio::time::timeout(HANG_TIMEOUT, members.wait_for(|members| wanted(members))).await;
        match outcome {
            Ok(seen) => seen.unwrap().clone(),
            Err(_) => panic!("not seen in time: {what}; node {:?} sees {:#?}", self.address, self.members()),
        }
    }

    async fn until_alive(&self, count: usize) -> Members {
        let all = |members: &Members| {
            members.nodes.values().filter(|member| member.state == MemberState::Alive).count() == count
        };
        self.until(&format!("{count} nodes alive"), all).await
    }

    async fn until_state(&self, id: u32, state: MemberState) {
        let is = |members: &Members| members.get(NodeId(id)).is_some_and(|member| member.state == state);
        self.until(&format!("node {id} {state:?}"), is).await;
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// Starts `count` nodes, with the first as seed, and waits until they know each other.
async fn cluster(count: u32) -> Vec<TestNode> {
    cluster_with(count, |_| {}).await
}

async fn cluster_with(count: u32, change: impl Fn(&mut Spec)) -> Vec<TestNode> {
    let mut nodes: Vec<TestNode> = Vec::new();
    for id in 1..=count {
        let seeds: Vec<SocketAddr> = nodes.first().map(|node| node.address).into_iter().collect();
        let mut spec = Spec::new(id, &seeds);
        change(&mut spec);
        nodes.push(TestNode::join(&spec).await.unwrap());
    }
    for node in &nodes {
        node.until_alive(count as usize).await;
    }
    nodes
}

/// Binds a port, with retries. A child process of another test briefly inherits every socket, including dropped ones.
fn listen(net: &Net, bind: SocketAddr) -> (Listener, Datagrams) {
    let end = std::time::Instant::now() + HANG_TIMEOUT;
    loop {
        match net.listen_both(bind) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && std::time::Instant::now() < end => {
                std::thread::sleep(Duration::from_millis(1));
            }
            outcome => return outcome.unwrap(),
        }
    }
}

/// Returns the loopback address of a port.
fn at(port: &Port) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port.number()))
}
