//! Consumer histories: real consumers and a real server run under seeded faults, and `check` compares the recorded
//! history with the rules of `docs/reference/clients/delivery.md`. `CONTRIBUTING.md` describes the variables.

mod check;
mod history;
mod memory_log;
mod memory_meta;
mod network;
mod plan;
mod repeatable;
mod report;
mod round;
mod seeds;
mod server;
mod worker;

use hstream_testkit::{Store, nats::Nats, sample};
use plan::Plan;
use server::Server;

#[test]
fn simulated_histories_hold() {
    // The sample includes the seeds that have found a fault.
    let sampled =
        (0..2700).filter(|seed| seed % sample::some_or_all(45, 1) == 0 || [1696, 2576].contains(seed));
    seeds::simulate(seeds::selected().unwrap_or_else(|| sampled.collect()));
}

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
    let seeds = seeds::selected().unwrap_or_else(|| (0..sample::some_or_all(2, 6)).collect());
    let rounds = seeds.into_iter().map(|seed| {
        let (plan, server) = (Plan::for_processes(seed), Server::process(store(seed)));
        async move { (seed, report::describe(&plan, &round::run(&plan, server).await)) }
    });
    report::conclude(futures::future::join_all(rounds).await);
}
