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
mod system;
mod tap;
mod worker;

use hstream_testkit::sample;
use plan::{FIRST_SCHEDULE_SEED, FIRST_WORKLOAD_SEED, INCIDENT_SEEDS, ORDER_SEEDS};
use std::collections::BTreeSet;

/// Seeds that have found a fault.
const KEPT_SEEDS: &[u64] = &[
    1696, 2576, 10_022, 10_039, 10_062, 10_121, 10_228, 10_241, 10_311, 10_360, 10_506, 10_559, 10_566,
    50_017, 60_049, 60_070, 60_129, 60_153, 60_195, 110_005, 110_059, 110_071, 110_081,
];

// The steps of the samples are prime, because the remainders of a seed select parts of its plan.

#[test]
fn simulated_histories_hold() {
    let sampled = BTreeSet::from_iter(sample::every(179, 0..2700).chain(KEPT_SEEDS.iter().copied()));
    seeds::simulate(&seeds::selected().unwrap_or_else(|| Vec::from_iter(sampled)));
}

#[test]
fn simulated_workloads_hold() {
    let workloads = sample::every(127, FIRST_WORKLOAD_SEED..FIRST_WORKLOAD_SEED + 500);
    let schedules =
        sample::every(127, 0..500).chain(sample::every(101, FIRST_WORKLOAD_SEED..FIRST_WORKLOAD_SEED + 100));
    let schedules = schedules.map(|seed| FIRST_SCHEDULE_SEED + seed);
    let incidents = sample::every(53, INCIDENT_SEEDS.start..INCIDENT_SEEDS.start + 150);
    let orders = sample::every(53, ORDER_SEEDS.start..ORDER_SEEDS.start + 300);
    seeds::simulate(&Vec::from_iter(workloads.chain(schedules).chain(incidents).chain(orders)));
}

#[cfg(target_os = "linux")]
#[test]
fn a_simulated_seed_gives_the_same_history_twice() {
    for seed in [sample::seed() % FIRST_WORKLOAD_SEED, sample::seed().saturating_add(FIRST_WORKLOAD_SEED)] {
        let [(_, first), (_, second)] = [seed; 2].map(|seed| seeds::run_child(&seed.to_string()));
        assert!(first.contains("Finished"), "{first}");
        assert_eq!(first, second);
    }
}
