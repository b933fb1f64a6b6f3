//! Plans in which the application fails: a dependency is down, a job kills its worker, or a call outlasts a stop.

use super::{Api, BatchLimits, Exit, Ordering, Plan, RecordPlan, Step, WorkerPlan, ms, pick};
use crate::consumer_histories::history::Outcome;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::time::Duration;

/// The workers that a supervisor may start beyond the delivery limit.
const SPARE_WORKERS: usize = 4;

/// With an incident, the started records of a lost worker move with its lease, as in a job queue.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Incident {
    /// Every call fails that begins before this time.
    Outage { until: Duration },
    /// A record crashes its worker after its handler time.
    Killer { record: usize, backs_off: bool },
    /// Calls cannot be ended, like threads, and a stop has this timeout.
    Deploy { timeout: Duration },
}

pub fn plan(seed: u64) -> Plan {
    let random = &mut StdRng::seed_from_u64(seed);
    let mut plan = Plan { latency: ms(pick(random, &[1, 10])), ..Plan::empty(seed) };
    (plan.subscription.shared, plan.shards) = pick(random, &[(true, 1), (true, 1), (false, 4)]);
    let workers = random.random_range(1..=3);
    match seed % 3 {
        0 => {
            let (until, limit) = (ms(random.random_range(500..4000)), pick(random, &[8, 25]));
            let mut plan = plan.with_outage(until, limit, pick(random, &[1, 20, 300]), workers);
            if random.random() {
                let bad = &mut plan.records[random.random_range(0..300)];
                (bad.failure, bad.failures) = (Outcome::Failed, usize::MAX);
            }
            plan
        }
        1 => {
            plan.subscription.strict_order = random.random_ratio(1, 3);
            let (healthy, fatal) = (pick(random, &[20, 3000, 45_000]), pick(random, &[0, 2000, 30_000]));
            let limit = random.random_range(2..=5);
            if seed.is_multiple_of(2) {
                plan = plan.with_ack_timeout(ms(1000 * (2 + seed % 5)));
            }
            let mut plan = plan.with_killer(ms(healthy), ms(fatal), limit, workers, random.random());
            if random.random_ratio(1, 4) {
                let exit = pick(random, &[Exit::Orderly, Exit::Crash]);
                let restart = Step::Restart { exit, down: ms(0), new_owner: random.random() };
                plan.steps.insert(plan.steps.len() - 1, (ms(random.random_range(0..20_000)), restart));
            }
            plan
        }
        _ if seed % 7 == 3 => {
            plan.subscription.strict_order = random.random();
            plan.subscription.ack_timeout = ms(pick(random, &[3000, 30_000]));
            plan.with_forced_deploys(ms(random.random_range(500..3500)), workers + 1)
        }
        _ => {
            plan.subscription.strict_order = random.random();
            plan.subscription.ack_timeout = ms(pick(random, &[5000, 30_000]));
            let mut plan = plan.with_deploy(ms(random.random_range(3000..40_000)), pick(random, &[1, 25]));
            if random.random_ratio(1, 3) {
                let restart = Step::Restart { exit: Exit::Orderly, down: ms(0), new_owner: random.random() };
                plan.steps.push((ms(random.random_range(0..8000)), restart));
            }
            plan
        }
    }
}

impl Plan {
    pub fn with_ack_timeout(mut self, timeout: Duration) -> Plan {
        self.subscription.ack_timeout = timeout;
        self
    }

    /// Bulk workers meet a backlog during an outage.
    pub fn with_outage(mut self, until: Duration, limit: u32, appended: usize, workers: usize) -> Plan {
        self.incident = Some(Incident::Outage { until });
        (self.subscription.max_deliveries, self.subscription.backoff) =
            (Some(limit), Some((ms(400), ms(800))));
        self.add_records(300, |key| RecordPlan::new(key, ms(50)));
        self.append_backlog(300, appended);
        let batch = Some(BatchLimits { records: 30, bytes: 1 << 20, wait: ms(0) });
        for _ in 0..workers {
            self.add_worker(ms(0), WorkerPlan { batch, ..WorkerPlan::new(Api::Run, 1, Ordering::None) });
        }
        self
    }

    /// The third of four jobs kills its supervised workers after the time `fatal`.
    pub fn with_killer(
        mut self,
        healthy: Duration,
        fatal: Duration,
        limit: u32,
        workers: usize,
        backs_off: bool,
    ) -> Plan {
        self.incident = Some(Incident::Killer { record: 2, backs_off });
        (self.subscription.max_deliveries, self.subscription.backoff) =
            (Some(limit), Some((ms(4000), ms(5000))));
        self.add_records(4, |key| RecordPlan::new(key, if key == 2 { fatal } else { healthy }));
        self.append_backlog(4, 1);
        let worker = WorkerPlan::new(Api::RunRecords, 4, Ordering::None);
        (0..workers).for_each(|_| self.add_worker(ms(0), worker));
        self.workers.resize(workers + limit as usize + SPARE_WORKERS, worker);
        self.steps.push((ms(0), Step::Supervise));
        self
    }

    /// A worker is replaced during the first of three jobs of one key.
    pub fn with_deploy(mut self, first_time: Duration, limit: u32) -> Plan {
        self.incident = Some(Incident::Deploy { timeout: ms(4000) });
        self.subscription.max_deliveries = Some(limit);
        self.add_records(3, |_| RecordPlan::new(0, ms(100)));
        self.records[0].first_time = Some(first_time);
        self.append_backlog(3, 1);
        let worker = WorkerPlan::new(Api::RunRecords, 2, Ordering::Key);
        self.add_worker(ms(0), worker);
        self.steps.push((ms(1000), Step::Stop(0)));
        self.add_worker(ms(500), worker);
        self
    }

    /// Eight long jobs move from worker to worker, because each is killed `grace` after it has begun to stop.
    pub fn with_forced_deploys(mut self, grace: Duration, deploys: usize) -> Plan {
        self.incident = Some(Incident::Deploy { timeout: ms(25_000) });
        self.subscription.max_deliveries = Some(25);
        self.add_records(8, |key| RecordPlan::new(key, ms(20_000)));
        self.append_backlog(8, 1);
        let worker = WorkerPlan::new(Api::RunRecords, 8, Ordering::None);
        self.add_worker(ms(0), worker);
        for old in 0..deploys {
            // The jobs reach a worker when the lease of the previous one has ended.
            self.steps.push((ms(if old == 0 { 1000 } else { 7000 }), Step::Stop(old)));
            self.steps.push((grace, Step::Crash { worker: old, silent: false }));
            self.add_worker(ms(0), worker);
        }
        self
    }
}
