//! Tests of cluster initialisation and joining.

use super::decision::Role;
use super::*;
use crate::ownership::{Session, SessionStart};
use crate::{Member, MemberState, Members, Seed};
use bytes::Bytes;
use hstream_store::Expect;
use hstream_store::disk::LocalDisk;
use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
use hstream_testkit::HANG_TIMEOUT;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use tokio::time::Instant;

/// The store that all nodes of the cluster share.
struct World {
    store: EmbeddedStore,
    _dir: tempfile::TempDir,
}

fn at(id: u32) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 7000 + u16::try_from(id).unwrap()))
}

fn member(id: u32) -> Member {
    Member::alive(NodeId(id), at(id), Phase::Starting)
}

fn members(me: u32, others: &[u32]) -> Members {
    let ids = std::iter::once(&me).chain(others);
    let nodes: BTreeMap<_, _> = ids.map(|&id| (NodeId(id), member(id))).collect();
    Members { me: NodeId(me), nodes: Arc::new(nodes) }
}

impl World {
    async fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let disk = Arc::new(LocalDisk::open(dir.path()).unwrap());
        let store = EmbeddedStore::open(disk, EmbeddedOptions::default()).await.unwrap();
        World { store, _dir: dir }
    }

    async fn lease(&self, id: u32) {
        self.store.meta().put(&format!("lease/{id}"), Bytes::from_static(b"{}"), Expect::Any).await.unwrap();
    }

    /// Starts a node with seeds 1 to `seeds`. Its member list holds only itself.
    async fn node(&self, me: u32, seeds: u32) -> (Bootstrap, watch::Sender<Members>) {
        self.try_node(me, seeds, |_| {}).await.unwrap()
    }

    async fn try_node(
        &self,
        me: u32,
        seeds: u32,
        change: impl FnOnce(&mut BootstrapStart),
    ) -> Result<(Bootstrap, watch::Sender<Members>), BootstrapError> {
        let seeds: Vec<_> = (1..=seeds).map(|id| Seed::parse(&at(id).to_string(), 0).unwrap()).collect();
        let (sender, receiver) = watch::channel(members(me, &[]));
        let mut start = BootstrapStart {
            me: NodeId(me),
            cluster_name: "hstream".into(),
            place: NodeAddress { internal: at(me), bind: at(me).ip() },
            seeds,
            auto_init: false,
            delay: Duration::ZERO,
            lapse: HANG_TIMEOUT * 1000,
            meta: self.store.meta(),
            members: receiver,
        };
        change(&mut start);
        let node = Bootstrap::begin(start).await?;
        node.answers_clients();
        Ok((node, sender))
    }
}

async fn ready(node: &Bootstrap) {
    tokio::time::timeout(HANG_TIMEOUT, node.ready()).await.expect("the node becomes ready");
    assert!(node.is_ready());
}

/// Asserts that the node does not become ready.
async fn not_ready(node: &Bootstrap) {
    assert!(tokio::time::timeout(Duration::from_millis(100), node.ready()).await.is_err());
}

#[tokio::test]
async fn standalone_node_is_ready_once_it_answers_clients() {
    let node = Bootstrap::single(NodeId(1), Duration::ZERO);
    assert!(!node.is_ready() && node.is_founded());
    node.answers_clients();
    assert!(node.is_ready());
    node.init().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn start_delay_postpones_readiness() {
    let began = Instant::now();
    let node = Bootstrap::single(NodeId(1), Duration::from_millis(700));
    node.answers_clients();
    assert!(!node.is_ready());
    node.ready().await;
    assert!(node.is_ready());
    assert_eq!(began.elapsed(), Duration::from_millis(700));
}

#[tokio::test]
async fn one_seed_alone_founds_its_cluster_and_is_ready() {
    let world = World::new().await;
    let (node, _members) = world.node(1, 1).await;
    ready(&node).await;
    assert!(node.is_founded());
    assert!(world.store.meta().get(record::KEY).await.unwrap().is_some());
}

#[tokio::test]
async fn init_on_any_seed_founds_the_cluster_and_is_idempotent() {
    let world = World::new().await;
    let (one, members_of_one) = world.node(1, 3).await;
    let (two, members_of_two) = world.node(2, 3).await;
    members_of_one.send_replace(members(1, &[2, 3]));
    members_of_two.send_replace(members(2, &[1, 3]));
    not_ready(&one).await;
    assert_eq!(one.up_time(), Duration::ZERO);
    two.init().await.unwrap();
    ready(&two).await;
    ready(&one).await;
    let stored = world.store.meta().get(record::KEY).await.unwrap();
    one.init().await.unwrap();
    two.init().await.unwrap();
    assert_eq!(world.store.meta().get(record::KEY).await.unwrap(), stored, "init twice is init once");
}

#[tokio::test]
async fn concurrent_inits_found_one_cluster() {
    let world = World::new().await;
    let (one, _members_of_one) = world.node(1, 2).await;
    let (two, _members_of_two) = world.node(2, 2).await;
    let (a, b) = tokio::join!(one.init(), two.init());
    a.unwrap();
    b.unwrap();
    assert_eq!(one.progress.record.get(), two.progress.record.get());
    ready(&one).await;
    ready(&two).await;
}

#[tokio::test]
async fn auto_init_founds_the_cluster_once_all_seeds_are_up() {
    let world = World::new().await;
    let (one, members_of_one) = world.try_node(1, 3, |start| start.auto_init = true).await.unwrap();
    members_of_one.send_replace(members(1, &[2]));
    not_ready(&one).await;
    // A node that is not a seed does not count as the third seed.
    members_of_one.send_replace(members(1, &[2, 9]));
    not_ready(&one).await;
    members_of_one.send_replace(members(1, &[2, 3]));
    ready(&one).await;
}

#[tokio::test]
async fn auto_init_does_not_count_a_suspect_seed() {
    let world = World::new().await;
    let (one, members_of_one) = world.try_node(1, 2, |start| start.auto_init = true).await.unwrap();
    let mut seen = members(1, &[2]);
    Arc::make_mut(&mut seen.nodes).get_mut(&NodeId(2)).unwrap().state = MemberState::Suspect;
    members_of_one.send_replace(seen);
    not_ready(&one).await;
}

#[tokio::test]
async fn a_node_that_joins_later_needs_one_live_node() {
    let world = World::new().await;
    let (one, _members_of_one) = world.node(1, 1).await;
    ready(&one).await;
    let (late, members_of_late) = world.node(7, 1).await;
    assert!(late.is_founded());
    not_ready(&late).await;
    members_of_late.send_replace(members(7, &[1]));
    ready(&late).await;
}

#[tokio::test]
async fn restart_after_a_full_shutdown_needs_no_second_init() {
    let world = World::new().await;
    {
        let (one, _members) = world.node(1, 3).await;
        one.init().await.unwrap();
        ready(&one).await;
    }
    // The first node to restart finds no live node and no lease.
    let (two, _members) = world.node(2, 3).await;
    ready(&two).await;
}

#[tokio::test]
async fn restarted_node_is_ready_once_it_sees_the_lease_holders() {
    let world = World::new().await;
    let (one, members_of_one) = world.node(1, 3).await;
    one.init().await.unwrap();
    ready(&one).await;
    world.lease(1).await;
    world.lease(2).await;
    drop((one, members_of_one));
    let (one, members_of_one) = world.node(1, 3).await;
    not_ready(&one).await;
    members_of_one.send_replace(members(1, &[2]));
    ready(&one).await;
}

#[tokio::test]
async fn released_lease_does_not_delay_startup() {
    let world = World::new().await;
    record::found(&*world.store.meta(), "hstream").await.unwrap();
    let (meta, address) = (world.store.meta(), at(9).to_string());
    let start = SessionStart { meta, node: NodeId(9), address, lease: HANG_TIMEOUT * 1000 };
    let gone = Session::begin(start).await.unwrap();
    let (one, _members) = world.node(1, 3).await;
    not_ready(&one).await;
    gone.release().await;
    let (two, _members) = world.node(2, 3).await;
    ready(&two).await;
}

#[tokio::test]
async fn unrenewed_lease_delays_startup_only_until_it_expires() {
    let world = World::new().await;
    record::found(&*world.store.meta(), "hstream").await.unwrap();
    world.lease(2).await;
    let (one, _members) =
        world.try_node(1, 3, |start| start.lapse = Duration::from_millis(300)).await.unwrap();
    assert!(!one.is_ready());
    ready(&one).await;
}

#[tokio::test]
async fn a_store_of_another_cluster_is_refused_with_both_names() {
    let world = World::new().await;
    record::found(&*world.store.meta(), "blue").await.unwrap();
    let error = world.try_node(1, 1, |_| {}).await.unwrap_err();
    let expected = BootstrapError::OtherCluster { ours: "hstream".into(), theirs: "blue".into() };
    assert_eq!(error, expected);
    assert!(error.to_string().contains("--cluster-name blue"), "{error}");
}

#[tokio::test]
async fn a_node_that_waits_does_not_serve_a_cluster_founded_under_another_name() {
    let world = World::new().await;
    let (one, _members) = world.node(1, 3).await;
    record::found(&*world.store.meta(), "blue").await.unwrap();
    not_ready(&one).await;
    assert!(matches!(one.init().await, Err(BootstrapError::OtherCluster { .. })));
}

#[tokio::test]
async fn a_damaged_record_is_an_error_and_not_a_new_cluster() {
    let world = World::new().await;
    let meta = world.store.meta();
    meta.put(record::KEY, Bytes::from_static(b"no json"), Expect::Any).await.unwrap();
    assert!(matches!(world.try_node(1, 1, |_| {}).await, Err(BootstrapError::Corrupt(_))));
}

#[tokio::test]
async fn a_node_that_drains_is_not_ready_and_never_becomes_ready() {
    let world = World::new().await;
    let (one, _members) = world.node(1, 2).await;
    one.drain();
    one.init().await.unwrap();
    one.ready().await;
    not_running(&one).await;
}

async fn not_running(node: &Bootstrap) {
    let mut phase = node.phase();
    let running = phase.wait_for(|phase| *phase == Phase::Running);
    assert!(tokio::time::timeout(Duration::from_millis(100), running).await.is_err());
}

#[tokio::test]
async fn role_follows_from_seed_and_bind_addresses() {
    let seeds =
        |texts: &[&str]| texts.iter().map(|text| Seed::parse(text, 6571).unwrap()).collect::<Vec<_>>();
    let any: IpAddr = "0.0.0.0".parse().unwrap();
    let mine: SocketAddr = "10.0.0.1:6571".parse().unwrap();
    for (texts, bind, expected) in [
        (&["10.0.0.1"][..], any, Role::Alone),
        (&["127.0.0.1"], any, Role::Alone),
        (&["127.0.0.1"], mine.ip(), Role::Joiner),
        (&["10.0.0.1", "10.0.0.2"], any, Role::Seed),
        (&["10.0.0.1:6572", "10.0.0.2"], any, Role::Joiner),
        (&["10.0.0.2"], any, Role::Joiner),
        (&[], any, Role::Alone),
    ] {
        let place = NodeAddress { internal: mine, bind };
        assert_eq!(place.role(&seeds(texts)).await, (expected, expected != Role::Joiner), "{texts:?}");
    }
    let place = NodeAddress { internal: mine, bind: any };
    let unknown = place.role(&seeds(&["nowhere.invalid"])).await;
    assert_eq!(unknown, (Role::Joiner, false), "its name may lead here in a moment");
}

/// Debian's `/etc/hosts` maps the host name to a loopback address.
#[tokio::test]
async fn own_seed_that_resolves_to_loopback_counts_as_up() {
    let world = World::new().await;
    let place = NodeAddress { internal: at(1), bind: "0.0.0.0".parse().unwrap() };
    let own = SocketAddr::new("127.0.1.1".parse().unwrap(), at(1).port());
    let (node, members_of) = world
        .try_node(1, 2, |start| {
            start.auto_init = true;
            start.place = place;
            start.seeds[0] = Seed::parse(&own.to_string(), 0).unwrap();
        })
        .await
        .unwrap();
    not_ready(&node).await;
    members_of.send_replace(members(1, &[2]));
    ready(&node).await;
}
