//! Cluster tests with random, overlapping faults.

use super::{alone, load::Load};
use hstream_server::local_cluster::{NodeStatus, TestCluster};
use hstream_testkit::HANG_TIMEOUT;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The environment variable that sets the duration of the faults, in seconds.
const LASTING: &str = "HSTREAM_CLUSTER_SECONDS";

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_records_survive_random_node_faults() {
    let _alone = alone().await;
    let seed = hstream_testkit::sample::seed();
    let mut random = StdRng::seed_from_u64(seed);
    let cluster = TestCluster::builder().nodes(3).seed(seed).start().await.unwrap();
    let load = Load::start(&cluster).await;
    load.goes_on().await;
    let end = Instant::now() + Duration::from_secs(number(LASTING).unwrap_or(15));
    while Instant::now() < end {
        load.note_fault();
        disturb(&cluster, &mut random).await;
        load.note_fault();
    }
    load.note_fault();
    calm(&cluster).await;
    load.note_fault();
    load.goes_on().await;
    println!("{:?}", load.end().await);
    cluster.shutdown().await;
}

/// Injects or heals a fault on a node. At most one node is down at a time, which preserves a majority. The others may
/// be partitioned from each other or from the store.
async fn disturb(cluster: &TestCluster, random: &mut StdRng) {
    let mut away = None;
    for node in cluster.nodes() {
        let status = cluster.status(node).await.unwrap();
        if status != NodeStatus::Running {
            away = Some((node, status));
        }
    }
    let node = random.random_range(1..=3);
    match (random.random_range(0..10), away) {
        (0..4, Some((node, NodeStatus::Paused))) => cluster.resume(node).await.unwrap(),
        (0..4, Some((node, _))) => {
            // The node may have been partitioned while it was down, and it cannot start without its store.
            cluster.heal_store(node).await.unwrap();
            cluster.restart(node).await.unwrap();
        }
        (0..2, None) => cluster.kill(node).await.unwrap(),
        (2, None) => cluster.pause(node).await.unwrap(),
        (3, None) => cluster.stop(node).await.unwrap(),
        (4, _) => cluster.partition(node).await.unwrap(),
        (5, _) => cluster.heal().await.unwrap(),
        (6, _) => cluster.cut_off_store(node).await.unwrap(),
        _ => {
            for node in cluster.nodes() {
                cluster.heal_store(node).await.unwrap();
            }
        }
    }
    sleep(Duration::from_millis(random.random_range(0..2_500))).await;
}

async fn calm(cluster: &TestCluster) {
    cluster.heal().await.unwrap();
    for node in cluster.nodes() {
        cluster.heal_store(node).await.unwrap();
        match cluster.status(node).await.unwrap() {
            NodeStatus::Running => {}
            NodeStatus::Paused => cluster.resume(node).await.unwrap(),
            _ => cluster.restart(node).await.unwrap(),
        }
    }
    cluster.await_ready(HANG_TIMEOUT).await.unwrap();
}
