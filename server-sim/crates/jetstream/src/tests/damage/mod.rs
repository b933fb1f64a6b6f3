//! A seeded checker of a store whose minority of peers has damaged files.
//!
//! Each round writes through three nodes, damages peers, and checks these rules against a ledger:
//!
//! 1. Running nodes, new nodes and a restored backup show exactly the ledger, and all writes succeed.
//! 2. The scrub names the damaged peers and no others, also while records are trimmed, deleted and expire.
//! 3. After the named peers are replaced, the scrub finds nothing and the ledger is still complete.
//!
//! `HSTREAM_DAMAGE_ROUNDS` sets the number of seeded rounds.

mod cluster;
mod ledger;

use cluster::{Cluster, Fault, Harm, Target};
use hstream_testkit::nats::BlockDamage;
use hstream_testkit::sample;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

/// Tombstones expire after ten minutes. In an older cluster, a truncation can bring back a deleted key, which the scrub
/// reports as a divergence.
const ROUNDS_PER_CLUSTER: usize = 4;
const TARGETS: [Target; 6] = [
    Target::NewestBatch,
    Target::OldestBatch,
    Target::MiddleBatch,
    Target::Key,
    Target::Directory,
    Target::Stamps,
];
const DAMAGES: [BlockDamage; 3] = [BlockDamage::Flip, BlockDamage::Truncate, BlockDamage::Remove];

fn random_fault(random: &mut StdRng) -> Fault {
    let harm = match random.random_range(0..12) {
        0 => Harm::OldVolume,
        1 => Harm::EmptyDisk,
        2 => Harm::RaftSnapshots,
        _ => Harm::Block(*TARGETS.choose(random).unwrap(), *DAMAGES.choose(random).unwrap()),
    };
    Fault {
        harm,
        leads: random.random_bool(0.7),
        is_killed: random.random_bool(0.25),
        writes_first: random.random_bool(0.5),
    }
}

async fn run_seeded(peers: usize, default_rounds: usize) {
    let rounds =
        std::env::var("HSTREAM_DAMAGE_ROUNDS").map_or(default_rounds, |rounds| rounds.parse().unwrap());
    let mut random = StdRng::seed_from_u64(sample::seed());
    let faults: Vec<Fault> = (0..rounds).map(|_| random_fault(&mut random)).collect();
    for (seed, faults) in (sample::seed()..).zip(faults.chunks(ROUNDS_PER_CLUSTER)) {
        let mut cluster = Cluster::start(peers, seed).await;
        for fault in faults {
            cluster.round(*fault).await;
        }
    }
}

/// Runs a fault that NATS does not repair by itself.
async fn run(fault: Fault) {
    let mut cluster = Cluster::start(3, sample::seed()).await;
    assert!(cluster.round(fault).await, "no peer was damaged");
}

/// Damage to a peer that stops in an orderly way, and then leads.
fn at_leader(target: Target, damage: BlockDamage) -> Fault {
    Fault { harm: Harm::Block(target, damage), leads: true, is_killed: false, writes_first: false }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_append_erases_nothing_when_the_leader_denies_the_last_frame() {
    run(Fault { writes_first: true, ..at_leader(Target::NewestBatch, BlockDamage::Flip) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncated_lane_shortens_no_read_or_backup() {
    run(at_leader(Target::NewestBatch, BlockDamage::Truncate)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_the_leader_denies_keeps_its_value_and_can_be_written() {
    run(Fault { writes_first: true, ..at_leader(Target::Key, BlockDamage::Flip) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn truncated_metadata_hides_no_key_or_shard() {
    run(at_leader(Target::Directory, BlockDamage::Truncate)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_start_and_answer_with_one_peer_damaged_and_another_down() {
    let mut cluster = Cluster::start(3, sample::seed()).await;
    cluster.start_beside_one_sound_peer(at_leader(Target::NewestBatch, BlockDamage::Truncate)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_that_catches_up_does_not_copy_the_damage_of_a_leader() {
    let mut cluster = Cluster::start(3, sample::seed()).await;
    cluster.restart_beside_damaged_leader(at_leader(Target::MiddleBatch, BlockDamage::Truncate)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_nats_has_stopped_delays_no_reader() {
    Cluster::start(3, sample::seed()).await.follow_beside_stopped_replica().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_loss_without_a_second_replica_is_reported_until_it_is_trimmed() {
    for is_node_running in [true, false] {
        Cluster::start(1, sample::seed()).await.lose_the_end_of_a_single_replica(is_node_running).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_peers_survive_seeded_damage_to_one() {
    run_seeded(3, sample::some_or_all(2, 20)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_peers_survive_seeded_damage_to_two() {
    run_seeded(5, sample::some_or_all(1, 10)).await;
}
