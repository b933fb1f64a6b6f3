//! Plans that threaten the order of keys on a subscription with the default settings.

use super::{Api, Incident, Ordering, Plan, RecordPlan, WorkerPlan, ms, pick, workload};
use crate::consumer_histories::history::Outcome;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};

/// Adds failing records to a plan with many faults or with a demanding workload, or has an outage meet a deploy.
pub fn plan(seed: u64) -> Plan {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut plan = match seed % 3 {
        0 => Plan::with_faults(seed),
        1 => workload::plan(seed),
        _ => outage(seed, random),
    };
    let is_pulled = plan.workers.iter().any(|worker| worker.api == Api::Pull);
    let error = if is_pulled { Outcome::Nacked(None) } else { Outcome::Failed };
    for record in &mut plan.records {
        if random.random_ratio(1, 12) {
            record.failure = pick(random, &[error, error, Outcome::Nacked(Some(ms(200)))]);
            record.failures = pick(random, &[1, 1, 2, 3]);
        }
    }
    for worker in &mut plan.workers {
        worker.ordering = Ordering::Key;
        worker.nack_on_error = worker.api != Api::Pull;
        worker.settles_backwards = random.random();
    }
    plan.subscription.shared = false;
    plan.subscription.strict_order = false;
    plan.subscription.backoff.get_or_insert((ms(200), ms(1000)));
    plan.empty_key = pick(random, &[None, None, Some(0)]);
    plan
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
    let api = pick(random, &[Api::RunRecords, Api::RunRecords, Api::Run]);
    let worker = WorkerPlan::new(api, pick(random, &[1, 2, 8]), Ordering::Key);
    plan.add_worker(ms(0), worker);
    workload::disturb(&mut plan, worker, random);
    plan
}
