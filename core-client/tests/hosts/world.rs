//! A cluster of three members, the servers of another cluster, and the ways to reach them.

use super::network::Network;
use super::round::{Condition, Provider, Round, SLOW_LOOKUP};
use super::workload::check_call;
use crate::members::{Member, Script};
use crate::node_under_test::{TestNode, connect_to};
use hstream_testkit::{Ending, Link};
use hstreamdb::{
    AuthToken, Client, ClientBuilder, Error, ErrorKind, Offset, StreamOptions, SubscriptionOptions,
};
use hstreamdb_proto::{DEFAULT_PORT, api::NodeState};
use parking_lot::Mutex;
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

pub const STREAM: &str = "orders";
pub const SUBSCRIPTION: &str = "workers";
/// Only the client's cluster has it.
const OWN_STREAM: &str = "own";

/// The time after which the cluster has noticed the failure of a node, and the balancer too.
const DETECTION_TIME: Duration = Duration::from_secs(5);
const TOKEN_LIFETIME: Duration = Duration::from_secs(20);
/// An unsteady provider fails for this long.
const PROVIDER_OUTAGE: Duration = Duration::from_millis(1500);

const BALANCER: [u8; 4] = [10, 9, 9, 9];

/// The configured and the advertised addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// Each node advertises its own name, and the client lists them all.
    List,
    /// Each node advertises its own name. The client has a name with the addresses of all.
    OneName,
    /// The nodes advertise that name too.
    SharedName,
    /// The client and the nodes use the name of a balancer that checks their health.
    Balancer,
}

impl Layout {
    pub const ALL: [Layout; 4] = [Layout::List, Layout::OneName, Layout::SharedName, Layout::Balancer];

    fn url(self) -> &'static str {
        match self {
            Layout::List => "hstream://node-0,node-1,node-2",
            Layout::OneName | Layout::SharedName => "hstream://nodes",
            Layout::Balancer => "hstream://balancer",
        }
    }

    fn advertised(self, node: usize) -> String {
        match self {
            Layout::List | Layout::OneName => format!("node-{node}"),
            Layout::SharedName => "nodes".to_owned(),
            Layout::Balancer => "balancer".to_owned(),
        }
    }
}

struct State {
    round: Round,
    addresses: [IpAddr; 3],
    moves: u8,
    /// The start of the unsteady provider's current failure.
    failing_since: Option<Instant>,
}

#[derive(Clone)]
pub struct World(Arc<Parts>);

struct Parts {
    layout: Layout,
    network: Network,
    script: Script,
    members: Vec<Member>,
    /// The links to the other cluster, one for the place of each member.
    strays: Vec<Link>,
    stray_client: Client,
    _stray_node: TestNode,
    state: Mutex<State>,
}

impl World {
    pub async fn start(layout: Layout) -> World {
        let script = Script::default();
        script.has_one_store();
        let mut members = vec![Member::start(1, &script).await];
        for id in [2, 3] {
            members.push(members[0].another(id, &script, None).await);
        }
        for (index, member) in members.iter_mut().enumerate() {
            member.advertised = Some((layout.advertised(index), DEFAULT_PORT));
        }
        let own_client = connect_to(&format!("hstream://{}", members[0].node_address())).await.unwrap();
        own_client.create_stream(OWN_STREAM, StreamOptions::new()).await.unwrap();
        let stray_node = TestNode::start().await;
        let stray_client = stray_node.client().await;
        for client in [&own_client, &stray_client] {
            client.create_stream(STREAM, StreamOptions::new()).await.unwrap();
            client.create_subscription(SUBSCRIPTION, STREAM, SubscriptionOptions::new()).await.unwrap();
        }
        let round = Round::of([Condition::Sound; 3]);
        let addresses = [0, 1, 2].map(|node| [10, node, 0, 1].into());
        let world = World(Arc::new(Parts {
            layout,
            network: Network::default(),
            script,
            strays: members.iter().map(|_| Link::to(stray_node.address())).collect(),
            members,
            stray_client,
            _stray_node: stray_node,
            state: Mutex::new(State { round, addresses, moves: 0, failing_since: None }),
        }));
        world.0.network.set_name("balancer", &[BALANCER.into()]);
        world.begin(&round).await;
        world.detect(&round);
        world
    }

    pub fn client(&self) -> ClientBuilder {
        let world = self.clone();
        let builder = self.0.network.client().url(self.0.layout.url());
        builder.token_provider(move || std::future::ready(world.token()))
    }

    fn token(&self) -> Result<AuthToken, Error> {
        let mut state = self.0.state.lock();
        let fails = match state.round.provider {
            Provider::Sound => false,
            Provider::Unsteady => {
                state.failing_since.get_or_insert_with(Instant::now).elapsed() < PROVIDER_OUTAGE
            }
            Provider::Failing => true,
        };
        if fails {
            // The bindings report an exception of the provider with this kind.
            return Err(Error::new(ErrorKind::Unauthenticated, "ask for a token"));
        }
        state.failing_since = None;
        Ok(AuthToken::new("token").valid_for(TOKEN_LIFETIME))
    }

    /// Applies the conditions of a round. The cluster and the balancer notice them later.
    pub async fn begin(&self, round: &Round) {
        let Parts { network, members, strays, state, .. } = &*self.0;
        let before = std::mem::replace(&mut state.lock().round, *round);
        network.set_lookup_time(if round.is_resolver_slow { SLOW_LOOKUP } else { Duration::ZERO });
        for (node, (member, stray)) in members.iter().zip(strays).enumerate() {
            let condition = round.nodes[node];
            member.set_store(condition != Condition::WithoutStore);
            match condition {
                Condition::Sound | Condition::WithoutStore => member.link.come_back().await,
                Condition::Moved => {
                    member.link.cut(Ending::Reset);
                    member.link.come_back().await;
                    self.change_address(node);
                }
                Condition::Frozen => {
                    member.link.come_back().await;
                    member.link.freeze();
                }
                Condition::Down | Condition::Stray => member.link.go_down().await,
            }
            if before.nodes[node] == Condition::Stray && condition != Condition::Stray {
                stray.cut(Ending::Reset);
            }
            let address = state.lock().addresses[node];
            network.set_host(address, &[self.port(round, node)]);
            network.set_name(&format!("node-{node}"), &[address]);
        }
        network.set_name("nodes", &state.lock().addresses);
        self.balance(round, |_| true);
        let world = self.clone();
        let round = *round;
        tokio::spawn(async move {
            sleep(DETECTION_TIME).await;
            if world.0.state.lock().round.nodes == round.nodes {
                world.detect(&round);
            }
        });
    }

    fn change_address(&self, node: usize) {
        let mut state = self.0.state.lock();
        state.moves += 1;
        self.0.network.remove_host(state.addresses[node]);
        state.addresses[node] = [10, node as u8, state.moves, 1].into();
    }

    fn port(&self, round: &Round, node: usize) -> u16 {
        if round.nodes[node] == Condition::Stray {
            self.0.strays[node].port()
        } else {
            self.0.members[node].link.port()
        }
    }

    fn balance(&self, round: &Round, is_in_use: impl Fn(Condition) -> bool) {
        let nodes = (0..round.nodes.len()).filter(|node| is_in_use(round.nodes[*node]));
        self.0.network.set_host(BALANCER.into(), &Vec::from_iter(nodes.map(|node| self.port(round, node))));
    }

    /// Lets the cluster and the balancer act on the conditions of the nodes.
    fn detect(&self, round: &Round) {
        self.balance(round, |condition| condition.is_sound() || condition == Condition::Stray);
        let members = || self.0.members.iter().zip(round.nodes);
        let Some((owner, _)) = members().find(|(_, condition)| condition.is_sound()) else { return };
        self.0.script.owner(owner);
        let state_of =
            |condition: Condition| if condition.is_sound() { NodeState::Running } else { NodeState::Dead };
        self.0
            .script
            .nodes(&Vec::from_iter(members().map(|(member, condition)| (member, state_of(condition)))));
    }

    /// Checks that a new client finds the cluster, unless as many addresses lead to the other one.
    pub async fn check_new_client(&self, round: &Round, context: &str) {
        if round.sound_nodes() <= round.count(Condition::Stray) || round.hides_stray(self.0.layout) {
            return;
        }
        let client = self.0.network.client().url(self.0.layout.url()).connect().await;
        let client = client.unwrap_or_else(|error| panic!("a new client: {error}; {context}"));
        check_call(
            Instant::now() + round.resume_limit(self.0.layout),
            || client.get_stream(OWN_STREAM),
            context,
        )
        .await;
    }

    /// Returns the number of records in the other cluster.
    pub async fn stray_records(&self) -> usize {
        let reader = self.0.stray_client.stream_reader(STREAM).until(Offset::Latest).open().await.unwrap();
        let mut records = 0;
        while let Some(batch) = reader.next_batch().await.unwrap() {
            records += batch.len();
        }
        records
    }
}
