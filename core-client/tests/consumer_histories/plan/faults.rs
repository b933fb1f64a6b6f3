//! Plans with a few small jobs and many faults. A further random choice would change the plans of the kept seeds.

use super::{
    Api, Exit, Focus, LinkFault, Ordering, Plan, Position, RecordPlan, Step, SubscriptionPlan, WorkerPlan,
    ms, pick,
};
use crate::consumer_histories::history::Outcome;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};

/// A new session receives a record of this size in pieces.
const LARGE_RECORD_BYTES: usize = 140_000;

impl SubscriptionPlan {
    fn random(random: &mut StdRng) -> Self {
        SubscriptionPlan {
            strict_order: random.random(),
            unordered: false,
            shared: pick(random, &[false, false, true]),
            window: pick(random, &[3, 12, 10_000, 10_000, 10_000]),
            ack_timeout: ms(pick(random, &[2000, 5000, 30_000, 30_000])),
            backoff: pick(random, &[None, None, Some((ms(100), ms(400))), Some((ms(1000), ms(2000)))]),
            max_deliveries: pick(random, &[None, None, Some(2), Some(4)]),
            redeliver_on_disconnect: random.random_ratio(1, 3),
        }
    }
}

impl WorkerPlan {
    fn random(random: &mut StdRng) -> Self {
        let api = pick(random, &[Api::Run, Api::RunRecords, Api::RunRecords, Api::Pull]);
        let orderings: &[Ordering] = match api {
            Api::Run => &[Ordering::Shard, Ordering::None],
            Api::RunRecords => &[Ordering::Shard, Ordering::None, Ordering::Key],
            Api::Pull => &[Ordering::None],
        };
        let worker = WorkerPlan::new(api, pick(random, &[1, 2, 8]), pick(random, orderings));
        WorkerPlan {
            prefetch_batches: Some(pick(random, &[1, 4, 100, 100, 100])),
            nack_on_error: random.random::<bool>() && api != Api::Pull,
            slowness: pick(random, &[1, 1, 3]),
            ..worker
        }
    }
}

impl Plan {
    pub(super) fn with_faults(seed: u64) -> Plan {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut plan = Plan {
            focus: Focus::new(random),
            is_observed: false,
            exclusive_store: random.random(),
            store_latency: ms(pick(random, &[0, 2, 20])),
            latency: ms(pick(random, &[1, 1, 10])),
            shards: pick(random, &[1, 1, 2, 4]),
            keys: pick(random, &[1, 3, 8, 30]),
            subscription: SubscriptionPlan::random(random),
            last_batch_size: pick(random, &[4, 100]),
            ..Plan::empty(seed)
        };
        plan.add_steps(random);
        plan.add_small_jobs(random);
        plan.focus.apply(&mut plan, random);
        if seed.is_multiple_of(4) {
            plan.records.iter_mut().step_by(25).for_each(|record| record.bytes = LARGE_RECORD_BYTES);
        }
        if seed % 5 == 3 {
            let last_append = plan.steps.iter().rposition(|(_, step)| matches!(step, Step::Append(_)));
            plan.steps.insert(last_append.map_or(0, |at| at + 1), (ms(100), Step::Pause(ms(3000))));
        }
        for worker in plan.workers.iter_mut().step_by(2) {
            // The default is at least 100, and grows with the worker's pace.
            worker.prefetch_batches.take_if(|batches| *batches == 100);
        }
        plan
    }

    fn add_small_jobs(&mut self, random: &mut StdRng) {
        let (early, batch_size) = (random.random_range(4..16), pick(random, &[1, 4, 16]));
        let mut left = early;
        while left > 0 {
            let size = random.random_range(1..=batch_size).min(left);
            self.appends.push((ms(random.random_range(0..200 * size as u64)), size));
            left -= size;
        }
        let (longest, failing_percent) = (pick(random, &[20, 400, 1000, 1000]), pick(random, &[0, 10, 25]));
        let has_dead_letters = self.subscription.max_deliveries.is_some();
        // Each failure can cost an ack timeout, which makes a round long.
        let mut errors_left = 2;
        let in_steps =
            self.steps.iter().map(|(_, step)| if let Step::Append(size) = step { *size } else { 0 });
        for _ in 0..early + in_steps.sum::<usize>() + pick(random, &[2, 12]) {
            let failure = match random.random_range(0..6) {
                0 | 1 if errors_left > 0 => Outcome::Failed,
                2 if has_dead_letters => Outcome::Rejected,
                3 | 4 => Outcome::Nacked(Some(ms(pick(random, &[200, 3000, 8000, 14_000])))),
                _ => Outcome::Nacked(None),
            };
            let most = if has_dead_letters && failure == Outcome::Nacked(None) { usize::MAX } else { 2 };
            let failures =
                if random.random_ratio(failing_percent, 100) { pick(random, &[1, 1, most]) } else { 0 };
            errors_left -= u32::from(failures > 0 && failure == Outcome::Failed);
            // A few handlers outlast the shortest ack timeout.
            let time = if random.random_ratio(1, 60) { 2500 } else { random.random_range(0..=longest) };
            let key = random.random_range(0..self.keys);
            self.records.push(RecordPlan { failure, failures, ..RecordPlan::new(key, ms(time)) });
        }
    }

    fn add_steps(&mut self, random: &mut StdRng) {
        let mut live = Vec::new();
        for _ in 0..random.random_range(1..=3) {
            self.join(random, &mut live, 300);
        }
        for _ in 0..random.random_range(1..=4) {
            let worker = pick(random, &live);
            let record = Position::Record(random.random_range(0..100));
            let step = match random.random_range(0..16) {
                0..=4 => {
                    let hole =
                        LinkFault::BlackHole { both_ways: random.random(), half_open: random.random() };
                    let delay = LinkFault::Delay(ms(pick(random, &[100, 700, 3000])));
                    let fault = pick(random, &[LinkFault::Cut, LinkFault::Stall, delay, hole, hole]);
                    let lasting = if fault == LinkFault::Cut { 0 } else { pick(random, &[300, 2000, 8000]) };
                    Step::Link { worker, fault, lasting: ms(lasting) }
                }
                5..=8 => Step::Restart {
                    exit: pick(random, &[Exit::Orderly, Exit::Orderly, Exit::Crash, Exit::PowerLoss]),
                    down: ms(pick(random, &[0, 500, 4000])),
                    new_owner: random.random_ratio(1, 3),
                },
                9 | 10 => Step::Crash { worker, silent: random.random() },
                11 => Step::Stop(worker),
                12 | 13 => Step::Seek(pick(random, &[Position::Earliest, Position::Latest, record])),
                14 => Step::Trim(pick(random, &[Position::Latest, record])),
                _ => {
                    self.join(random, &mut live, 2000);
                    continue;
                }
            };
            let append = Step::Append(random.random_range(2..12));
            let (pause, longest_pause) = (ms(random.random_range(0..1500)), pick(random, &[30, 1000, 2000]));
            self.steps.extend(if matches!(step, Step::Link { fault, .. } if fault != LinkFault::Cut) {
                // These records are in transit during the fault.
                [(pause, step), (ms(0), append)]
            } else {
                [(pause, append), (ms(random.random_range(0..longest_pause)), step)]
            });
            if matches!(step, Step::Crash { .. } | Step::Stop(_)) {
                live.retain(|other| *other != worker);
                if live.is_empty() || random.random() {
                    self.join(random, &mut live, 2000);
                }
            }
        }
    }

    fn join(&mut self, random: &mut StdRng, live: &mut Vec<usize>, longest_pause: u64) {
        live.push(self.workers.len());
        self.add_worker(ms(random.random_range(0..longest_pause)), WorkerPlan::random(random));
    }
}
