//! A seeded checker of one client among names, balancers, another cluster and a token provider that fails.
//!
//! Each round gives the nodes, the resolver and the provider new conditions. The rules are:
//!
//! 1. The client changes its cluster only if every configured address answers as the new one.
//! 2. Once a sound node is reachable, appends, deliveries, reads and calls resume within [`Round::resume_limit`].
//! 3. No append fails, and no consumer or reader ends.
//! 4. A new client connects if a node is sound, and chooses the cluster that most addresses belong to.
//!
//! `HSTREAM_HOST_SEEDS` sets the number of seeds.

mod network;
mod round;
mod workload;
mod world;

use crate::{node_under_test::soon, simulation};
use hstream_testkit::{sample, simulated_test};
use hstreamdb::{ClientEvent, ErrorKind};
use rand::{SeedableRng as _, rngs::StdRng};
use round::{Condition, Provider, Round};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use workload::Workload;
use world::{Layout, World};

const ROUNDS: usize = 8;
/// A round outlasts the cluster's failover, and the lifetime of a token.
const ROUND_TIME: Duration = Duration::from_secs(25);
const APPEND_INTERVAL: Duration = Duration::from_secs(3);

async fn run(layout: Layout, rounds: &[Round]) {
    let world = World::start(layout).await;
    let mut workload = Workload::start(&world).await;
    for (number, round) in rounds.iter().enumerate() {
        let context = format!("{layout:?}, after the rounds {:?}", &rounds[..=number]);
        let end = Instant::now() + ROUND_TIME;
        world.begin(round).await;
        while Instant::now() < end {
            workload.append().await;
            if round.allows_work() {
                workload.check_resumes(round.resume_limit(layout), &context).await;
            }
            sleep(APPEND_INTERVAL).await;
        }
        world.check_new_client(round, &context).await;
        assert_eq!(world.stray_records().await, 0, "another cluster has stored records: {context}");
    }
}

#[test]
fn the_client_keeps_its_cluster_and_resumes_under_seeded_faults() {
    let seeds = std::env::var("HSTREAM_HOST_SEEDS");
    let seeds = seeds.map_or(sample::some_or_all(12, 400), |seeds| seeds.parse().unwrap());
    for seed in (sample::seed()..).take(seeds) {
        let layout = Layout::ALL[seed as usize % Layout::ALL.len()];
        println!("seed {seed}");
        let rounds = Round::series(&mut StdRng::seed_from_u64(seed), layout, ROUNDS);
        simulation::run_seed(seed, move || async move {
            if let Ok(filter) = std::env::var("RUST_LOG") {
                simulation::start_tracing(&filter);
            }
            run(layout, &rounds).await;
        });
    }
}

#[simulated_test]
async fn a_client_that_reaches_only_a_stray_server_waits_for_its_cluster() {
    let cut_off = Round::of([Condition::Frozen, Condition::Down, Condition::Stray]);
    let healed = Round::of([Condition::Sound, Condition::Sound, Condition::Stray]);
    for layout in [Layout::List, Layout::OneName] {
        run(layout, &[cut_off, healed]).await;
    }
}

#[simulated_test]
async fn a_client_leaves_a_node_without_a_store_behind_a_shared_address() {
    let rounds = [0, 1, 2].map(|node| {
        let mut nodes = [Condition::Sound; 3];
        nodes[node] = Condition::WithoutStore;
        Round::of(nodes)
    });
    for layout in [Layout::Balancer, Layout::SharedName] {
        run(layout, &rounds).await;
    }
}

#[simulated_test]
async fn consumers_and_readers_attach_with_a_slow_resolver() {
    run(Layout::List, &[Round { is_resolver_slow: true, ..Round::of([Condition::Moved; 3]) }]).await;
}

#[simulated_test]
async fn a_name_whose_first_address_is_frozen_works_like_a_list() {
    run(Layout::OneName, &[Round::of([Condition::Frozen, Condition::Sound, Condition::Sound])]).await;
}

#[simulated_test]
async fn a_failing_token_provider_fails_no_append_and_ends_no_consumer() {
    let moved = Round::of([Condition::Moved; 3]);
    let rounds =
        [Provider::Unsteady, Provider::Failing, Provider::Sound].map(|provider| Round { provider, ..moved });
    run(Layout::List, &rounds).await;
}

#[simulated_test]
async fn a_client_follows_all_its_addresses_to_another_cluster() {
    for layout in Layout::ALL {
        let world = World::start(layout).await;
        let client = world.client().connect().await.unwrap();
        world.begin(&Round::of([Condition::Stray; 3])).await;
        client.append(world::STREAM, hstreamdb::Record::raw("moved")).await.unwrap();
        assert_eq!(world.stray_records().await, 1, "{layout:?}");
    }
}

#[simulated_test]
async fn a_stray_server_that_the_client_has_met_never_replaces_its_cluster() {
    let world = World::start(Layout::OneName).await;
    world.begin(&Round::of([Condition::Stray, Condition::Sound, Condition::Sound])).await;
    let client = world.client().connect().await.unwrap();
    sleep(Duration::from_secs(1)).await;
    world.begin(&Round::of([Condition::Stray; 3])).await;
    let error = client.append(world::STREAM, hstreamdb::Record::raw("kept")).await.unwrap_err();
    assert_eq!((error.kind(), world.stray_records().await), (ErrorKind::Unavailable, 0));
}

#[simulated_test]
async fn a_new_client_waits_for_slow_lookups_before_it_takes_a_stray_server() {
    let world = World::start(Layout::List).await;
    let round = Round::of([Condition::Stray, Condition::Sound, Condition::Sound]);
    world.begin(&Round { is_resolver_slow: true, ..round }).await;
    // The stray server's IP address needs no lookup.
    let client = world.client().url("hstream://10.0.0.1").connect().await.unwrap();
    assert_eq!(client.nodes().len(), 3);
}

#[simulated_test]
async fn a_new_client_reports_the_address_of_another_cluster() {
    let world = World::start(Layout::List).await;
    world.begin(&Round::of([Condition::Stray, Condition::Sound, Condition::Sound])).await;
    let client = world.client().lazy_connect(true).connect().await.unwrap();
    let mut events = client.events();
    client.refresh_nodes().await.unwrap();
    loop {
        if let ClientEvent::NodeSuspect { address, error } = soon(events.next()).await.unwrap() {
            assert_eq!((address.host(), error.kind()), ("node-0", ErrorKind::Unavailable));
            assert!(error.message().contains("another cluster"), "{error}");
            return;
        }
    }
}
