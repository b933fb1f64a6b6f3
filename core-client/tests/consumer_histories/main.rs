//! Consumer histories: real consumers and a real server run under seeded faults, and `check` compares the recorded
//! history with the rules of `docs/reference/clients/delivery.md`. `docs/development/testing.md` describes the
//! variables.

mod cases;
mod check;
mod history;
mod network;
mod payload;
mod plan;
mod report;
mod round;
mod seeds;
mod server;
#[path = "../simulation/mod.rs"]
mod simulation;
mod system;
mod tap;
mod worker;

use hstream_testkit::sample;
use std::collections::BTreeSet;

/// Seeds that have found a fault.
const KEPT_SEEDS: [u64; 2] = [1696, 2576];

#[test]
fn simulated_histories_hold() {
    // The step is prime, because the remainders of a seed select parts of its plan.
    let sampled = BTreeSet::from_iter(sample::every(89, 0..2700).chain(KEPT_SEEDS));
    seeds::simulate(seeds::selected().unwrap_or_else(|| Vec::from_iter(sampled)));
}

#[cfg(target_os = "linux")]
#[test]
fn a_simulated_seed_gives_the_same_history_twice() {
    let [(_, first), (_, second)] = [sample::seed(); 2].map(|seed| seeds::run_child(&seed.to_string()));
    assert!(first.contains("Finished"), "{first}");
    assert_eq!(first, second);
}
