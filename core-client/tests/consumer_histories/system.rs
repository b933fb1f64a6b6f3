//! Histories in real time, with failover between two server processes.

use crate::consumer_histories::{
    plan::{FIRST_SCHEDULE_SEED, Plan},
    report, round, seeds,
    server::Server,
};
use hstream_testkit::{Store, nats::Nats, sample};

#[tokio::test]
async fn process_histories_hold_on_the_embedded_store() {
    run_with_processes(|_| Store::Embedded).await;
}

#[tokio::test]
async fn process_histories_hold_on_nats() {
    let nats = Nats::shared().unwrap();
    run_with_processes(|seed| Store::At(nats.store_url(&format!("consumer-histories-{seed}")))).await;
}

/// Runs the rounds concurrently, because they mostly wait.
async fn run_with_processes(store: impl Fn(u64) -> Store) {
    report::start_tracing();
    let with_schedules = (1..sample::some_or_all(2, 5)).map(|seed| FIRST_SCHEDULE_SEED + seed);
    let seeds =
        seeds::selected().unwrap_or_else(|| (0..sample::some_or_all(2, 6)).chain(with_schedules).collect());
    let rounds = seeds.into_iter().map(|seed| {
        let (plan, server) = (Plan::for_processes(seed), Server::process(store(seed)));
        async move { (seed, report::describe(&plan, &round::run(&plan, server).await)) }
    });
    report::conclude(futures::future::join_all(rounds).await);
}
