//! Plans in which a fleet of equal workers meets demanding workloads, and at most one fault or deploy.

use super::{
    Api, BatchLimits, Exit, LinkFault, LinkRate, Ordering, Plan, RecordPlan, Step, WorkerPlan, ms, pick,
};
use crate::consumer_histories::history::Outcome;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};

/// The server's limit of 1 MiB includes the record's header.
const MAX_RECORD_BYTES: usize = (1 << 20) - 1024;

type Workload = fn(&mut Plan, &mut WorkerPlan, &mut StdRng);

/// Each plan has the workload that its seed selects, and sometimes others too.
const WORKLOADS: [Workload; 5] = [hot_key, batches, slow_link, long_jobs, failing_records];

pub fn plan(seed: u64) -> Plan {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut plan = Plan {
        exclusive_store: random.random(),
        store_latency: ms(pick(random, &[0, 2, 20])),
        latency: ms(pick(random, &[1, 1, 10, 40])),
        shards: pick(random, &[1, 4]),
        ..Plan::empty(seed)
    };
    let subscription = &mut plan.subscription;
    (subscription.shared, subscription.strict_order) = (random.random_ratio(3, 5), random.random_ratio(1, 3));
    subscription.ack_timeout = ms(pick(random, &[5000, 30_000, 30_000]));
    subscription.redeliver_on_disconnect = random.random_ratio(1, 4);
    let (count, time) = pick(random, &[(200, 1), (200, 20), (160, 200), (160, 200), (80, 1000)]);
    let keys = pick(random, &[9, 200]);
    plan.add_records(count, |_| {
        RecordPlan::new(random.random_range(0..keys), ms(random.random_range(time..2 * time)))
    });
    let ordering = pick(random, &[Ordering::None, Ordering::Shard, Ordering::Key]);
    let mut worker = WorkerPlan::new(Api::RunRecords, pick(random, &[1, 2, 4, 8]), ordering);
    worker.heeds_signal = random.random_ratio(1, 3);
    for (index, workload) in WORKLOADS.into_iter().enumerate() {
        if random.random_ratio(1, 6) || seed as usize % WORKLOADS.len() == index {
            workload(&mut plan, &mut worker, random);
        }
    }
    // A backlog, and a steady flow for 12 s.
    let flow = pick(random, &[0, 40, 80]);
    plan.append_backlog(count - flow, pick(random, &[1, 20, 200]));
    plan.appends = vec![(ms(300), flow / 40); flow.min(40)];
    for _ in 0..random.random_range(1..=4) {
        plan.add_worker(ms(pick(random, &[0, 0, 300])), worker);
    }
    disturb(&mut plan, worker, random);
    plan
}

/// One key has more records than the window or the buffer holds, ahead of the other keys.
fn hot_key(plan: &mut Plan, worker: &mut WorkerPlan, random: &mut StdRng) {
    let hot = plan.records.len() * 3 / 4;
    for record in &mut plan.records[..hot] {
        *record =
            RecordPlan { bytes: 2000, ..RecordPlan::new(0, record.handler_time.clamp(ms(100), ms(400))) };
    }
    if random.random() {
        plan.subscription.window = 40;
    } else {
        worker.prefetch_bytes = Some(64 << 10);
    }
}

fn batches(plan: &mut Plan, worker: &mut WorkerPlan, random: &mut StdRng) {
    let (api, ordering) =
        pick(random, &[(Api::Run, Ordering::Shard), (Api::Run, Ordering::None), (Api::Pull, Ordering::None)]);
    (worker.api, worker.ordering, worker.nack_on_error) = (api, ordering, api == Api::Run);
    worker.concurrency = pick(random, &[1, 1, 2, 4]);
    worker.batch = Some(BatchLimits {
        records: pick(random, &[4, 10, 50]),
        bytes: pick(random, &[5000, 1 << 20, 1 << 20]),
        wait: ms(pick(random, &[0, 100, 500])),
    });
    plan.records.iter_mut().for_each(|record| record.bytes += random.random_range(0..1000));
}

/// The records take several seconds on one link. They have one size, or a few are much larger than the others.
fn slow_link(plan: &mut Plan, _: &mut WorkerPlan, random: &mut StdRng) {
    let (bytes_per_second, bytes, step) = pick(
        random,
        &[
            (32_000, 1000, 1),
            (250_000, 10_000, 1),
            (250_000, MAX_RECORD_BYTES, 70),
            (2_500_000, 60_000, 1),
            (2_500_000, MAX_RECORD_BYTES, 16),
        ],
    );
    plan.rate = Some(LinkRate { bytes_per_second, is_shared: random.random_ratio(2, 3) });
    plan.records.iter_mut().step_by(step).for_each(|record| record.bytes = bytes);
}

fn long_jobs(plan: &mut Plan, worker: &mut WorkerPlan, random: &mut StdRng) {
    for _ in 0..random.random_range(1..=3) {
        let record = random.random_range(0..plan.records.len() * 3 / 4);
        plan.records[record].first_time = Some(ms(pick(random, &[8000, 15_000, 15_000, 25_000, 130_000])));
    }
    worker.time_limit = (random.random_ratio(1, 3) && worker.api != Api::Pull).then_some(ms(4000));
}

fn failing_records(plan: &mut Plan, worker: &mut WorkerPlan, random: &mut StdRng) {
    let error = if worker.nack_on_error { Outcome::Failed } else { Outcome::Nacked(None) };
    let failure = pick(random, &[error, Outcome::Nacked(Some(ms(200))), Outcome::Postponed(ms(1000))]);
    let (time, failures) = (ms(pick(random, &[0, 200, 1000])), pick(random, &[3, 10]));
    plan.subscription.max_deliveries = pick(random, &[None, None, Some(6)]);
    for record in plan.records.iter_mut().step_by(pick(random, &[10, 20])) {
        *record = RecordPlan { failure, failures, handler_time: record.handler_time.max(time), ..*record };
    }
}

pub(super) fn disturb(plan: &mut Plan, worker: WorkerPlan, random: &mut StdRng) {
    let pause = ms(random.random_range(200..5000));
    match random.random_range(0..9) {
        0 | 1 => {
            // A rolling deploy, which starts each successor before or after the stop.
            let stops_first: bool = random.random();
            for old in 0..plan.workers.len() {
                plan.add_worker(pause / 2, worker);
                plan.steps.insert(plan.steps.len() - usize::from(stops_first), (pause / 2, Step::Stop(old)));
            }
        }
        2 => {
            plan.steps.push((pause, Step::Crash { worker: 0, silent: random.random() }));
            plan.add_worker(ms(1000), worker);
        }
        3 | 4 => {
            let exit = pick(random, &[Exit::Orderly, Exit::Crash, Exit::Crash, Exit::PowerLoss]);
            plan.steps.push((
                pause,
                Step::Restart { exit, down: ms(pick(random, &[0, 500])), new_owner: random.random() },
            ));
        }
        5 => plan.steps.push((pause, Step::Link { worker: 0, fault: LinkFault::Cut, lasting: ms(0) })),
        _ => {}
    }
}
