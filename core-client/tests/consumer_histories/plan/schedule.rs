//! Gives delays to the records of another plan.

use super::{FIRST_SCHEDULE_SEED, Plan, ms, pick};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::time::Duration;

/// A delay that outlasts every round. Its record keeps the checkpoint from advancing, and must not count as lag.
pub const DISTANT: Duration = Duration::from_secs(3600);

pub fn plan(seed: u64) -> Plan {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut plan = Plan { seed, ..Plan::new(seed % FIRST_SCHEDULE_SEED) };
    let (percent, step, steps) =
        (pick(random, &[10, 50, 100]), pick(random, &[100, 1000]), pick(random, &[2, 20]));
    for record in &mut plan.records {
        if random.random_ratio(percent, 100) {
            record.delay = ms(step * random.random_range(1..=steps));
        }
    }
    if random.random() {
        plan.records[0].delay = DISTANT;
    }
    plan
}
