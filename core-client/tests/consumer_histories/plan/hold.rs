//! Plans whose workers keep the place of a failed record in its key.

use super::{Api, Incident, Ordering, Plan, RecordPlan, WorkerPlan, ms, pick, workload};
use crate::consumer_histories::history::Outcome;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::time::Duration;

/// The workers' `hold_key_ms`. It exceeds the time for which a handler may be idle.
pub const HOLD_LIMIT: Duration = ms(10_000);
/// With the default back-off, a record has fewer tries than this within a hold.
const MANY_FAILURES: usize = 11;

/// Adds failing records to a plan with many faults or with a demanding workload, or has an outage meet a deploy.
pub fn plan(seed: u64) -> Plan {
    let random = &mut StdRng::seed_from_u64(seed);
    let ordering = pick(random, &[Ordering::Key, Ordering::Key, Ordering::Shard]);
    let mut plan = match seed % 3 {
        0 => Plan::with_faults(seed),
        1 => workload::plan(seed),
        _ => outage(seed, random),
    };
    for record in &mut plan.records {
        if random.random_ratio(1, 12) {
            record.failure = Outcome::Failed;
            record.failures = pick(random, &[1, 1, 3, 6, MANY_FAILURES]);
        }
    }
    for worker in &mut plan.workers {
        worker.ordering = ordering;
    }
    plan.with_holds()
}

fn outage(seed: u64, random: &mut StdRng) -> Plan {
    let mut plan = Plan { shards: pick(random, &[1, 4]), ..Plan::empty(seed) };
    plan.incident = Some(Incident::Outage { until: ms(pick(random, &[1500, 6000, 16_000])) });
    plan.subscription.window = pick(random, &[40, 10_000]);
    plan.subscription.backoff = Some((ms(1000), ms(2000)));
    let keys = pick(random, &[3, 30, 100]);
    plan.add_records(200, |_| RecordPlan::new(random.random_range(0..keys), ms(random.random_range(1..20))));
    plan.append_backlog(160, pick(random, &[1, 20, 160]));
    plan.appends = vec![(ms(300), 1); 40];
    let worker = WorkerPlan::new(Api::RunRecords, pick(random, &[1, 2, 8]), Ordering::Key);
    plan.add_worker(ms(0), worker);
    workload::disturb(&mut plan, worker, random);
    plan
}

impl Plan {
    /// Gives all workers a record handler that holds keys, on a subscription to which that applies.
    pub fn with_holds(mut self) -> Plan {
        self.subscription.shared = false;
        self.subscription.strict_order = false;
        self.has_holds = true;
        for worker in &mut self.workers {
            worker.api = Api::RunRecords;
            worker.batch = None;
            worker.nack_on_error = true;
        }
        self
    }
}
