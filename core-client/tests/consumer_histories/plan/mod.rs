//! The settings, workload and faults of a round, derived from its seed.

mod focus;

use crate::history::Outcome;
use focus::Focus;
use hstreamdb::{FailureAction, OrderBy, RunOptions, StartFrom, SubscriptionOptions};
use rand::{Rng as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use std::{fmt, time::Duration};

pub const STREAM: &str = "jobs";
pub const DEAD_LETTERS: &str = "dead";
pub const SUBSCRIPTION: &str = "work";

pub const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub struct Plan {
    pub seed: u64,
    focus: Focus,
    /// Whether the round runs on real time, where the checker allows for a busy machine.
    pub real_time: bool,
    /// Whether simulated nodes use the store like the embedded one, without a node lease.
    pub exclusive_store: bool,
    pub store_latency: Duration,
    /// One-way latency of a healthy link.
    pub latency: Duration,
    pub shards: u32,
    pub keys: usize,
    pub subscription: SubscriptionPlan,
    /// All workers, in the order in which they join.
    pub workers: Vec<WorkerPlan>,
    pub records: Vec<RecordPlan>,
    /// The pause before each append during the faults, and its number of records.
    pub appends: Vec<(Duration, usize)>,
    /// The batch size for the remaining records, which are appended after the recovery from the faults.
    pub last_batch_size: usize,
    /// The pause before each step, and the step.
    pub steps: Vec<(Duration, Step)>,
}

#[derive(Debug)]
pub struct SubscriptionPlan {
    pub strict_order: bool,
    pub shared: bool,
    pub window: u32,
    pub ack_timeout: Duration,
    /// The first and the longest back-off.
    pub backoff: Option<(Duration, Duration)>,
    pub max_deliveries: Option<u32>,
    pub redeliver_on_disconnect: bool,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Api {
    Run,
    RunRecords,
    Pull,
}

/// The records that a worker does not run concurrently. `check::idleness` has one match on it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Ordering {
    None,
    Shard,
    Key,
}

#[derive(Debug, Clone, Copy)]
pub struct WorkerPlan {
    pub api: Api,
    /// The number of handlers, or of loops that pull.
    pub concurrency: usize,
    pub ordering: Ordering,
    pub prefetch_batches: usize,
    /// Whether `on_error` is `nack` instead of `skip`.
    pub nack_on_error: bool,
    /// A factor on the handler times.
    pub slowness: u32,
}

#[derive(Debug, Clone)]
pub struct RecordPlan {
    pub key: usize,
    pub handler_time: Duration,
    /// The outcome of the first `failures` starts. Later starts are acknowledged.
    pub failure: Outcome,
    pub failures: usize,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum LinkFault {
    Cut,
    Delay(Duration),
    /// No data passes. The connections resume afterwards.
    Stall,
    /// Data is lost, in both directions or only towards the client. The connections are cut afterwards, with
    /// `half_open` only at the client's end.
    BlackHole {
        both_ways: bool,
        half_open: bool,
    },
}

impl LinkFault {
    /// Returns how long data may still be late after the fault has ended.
    pub fn aftermath(self) -> Duration {
        if let LinkFault::Delay(delay) = self { 2 * delay } else { Duration::ZERO }
    }
}

/// The end of a server's run.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Exit {
    Orderly,
    Crash,
    /// A crash that leaves the connections open and silent until the next start.
    PowerLoss,
}

/// A position in the stream. `Record` is a percentage of the records appended so far.
#[derive(Debug, Clone, Copy)]
pub enum Position {
    Earliest,
    Latest,
    Record(usize),
}

#[derive(Debug, Clone, Copy)]
pub enum Step {
    /// Appends records as one batch, so that the next fault meets work in progress.
    Append(usize),
    Join(usize),
    Stop(usize),
    /// With `silent`, the worker's connections stay open.
    Crash {
        worker: usize,
        silent: bool,
    },
    Link {
        worker: usize,
        fault: LinkFault,
        lasting: Duration,
    },
    /// With `new_owner`, a node with another id and address takes over the store.
    Restart {
        exit: Exit,
        down: Duration,
        new_owner: bool,
    },
    Seek(Position),
    Trim(Position),
}

fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(random).unwrap()
}

impl SubscriptionPlan {
    fn new(random: &mut StdRng) -> Self {
        SubscriptionPlan {
            strict_order: random.random(),
            shared: pick(random, &[false, false, true]),
            window: pick(random, &[3, 12, 10_000, 10_000, 10_000]),
            ack_timeout: ms(pick(random, &[2000, 5000, 30_000, 30_000])),
            backoff: pick(random, &[None, None, Some((ms(100), ms(400))), Some((ms(1000), ms(2000)))]),
            max_deliveries: pick(random, &[None, None, Some(2), Some(4)]),
            redeliver_on_disconnect: random.random_ratio(1, 3),
        }
    }

    pub fn options(&self) -> SubscriptionOptions {
        let mut options = SubscriptionOptions::new()
            .offset(StartFrom::Earliest)
            .strict_order(self.strict_order)
            .shared(self.shared)
            .max_unacked_records(self.window)
            .ack_timeout_secs(self.ack_timeout.as_secs() as u32)
            .redeliver_on_disconnect(self.redeliver_on_disconnect);
        if let Some((base, max)) = self.backoff {
            options = options.backoff_base_ms(base.as_millis() as u32).backoff_max_ms(max.as_millis() as u32);
        }
        if let Some(max_deliveries) = self.max_deliveries {
            options = options.dead_letter(DEAD_LETTERS, max_deliveries);
        }
        options
    }
}

impl WorkerPlan {
    fn new(random: &mut StdRng) -> Self {
        let api = pick(random, &[Api::Run, Api::RunRecords, Api::RunRecords, Api::Pull]);
        let orderings: &[Ordering] = match api {
            Api::Run => &[Ordering::Shard, Ordering::None],
            Api::RunRecords => &[Ordering::Shard, Ordering::None, Ordering::Key],
            Api::Pull => &[Ordering::None],
        };
        WorkerPlan {
            api,
            concurrency: pick(random, &[1, 2, 8]),
            ordering: pick(random, orderings),
            prefetch_batches: pick(random, &[1, 4, 100, 100, 100]),
            nack_on_error: random.random::<bool>() && api != Api::Pull,
            slowness: pick(random, &[1, 1, 3]),
        }
    }

    pub fn options(&self) -> RunOptions {
        let on_error = if self.nack_on_error { FailureAction::Nack(None) } else { FailureAction::Skip };
        let options =
            RunOptions::new().concurrency(self.concurrency).on_error(on_error).report_failures(|_, _| {});
        match self.ordering {
            Ordering::None => options.ordered(false),
            Ordering::Shard => options.ordered(true),
            Ordering::Key => options.order_by(OrderBy::Key),
        }
    }
}

impl Plan {
    pub fn new(seed: u64) -> Plan {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut plan = Plan {
            seed,
            focus: Focus::new(random),
            real_time: false,
            exclusive_store: random.random(),
            store_latency: ms(pick(random, &[0, 2, 20])),
            latency: ms(pick(random, &[1, 1, 10])),
            shards: pick(random, &[1, 1, 2, 4]),
            keys: pick(random, &[1, 3, 8, 30]),
            subscription: SubscriptionPlan::new(random),
            workers: Vec::new(),
            records: Vec::new(),
            appends: Vec::new(),
            last_batch_size: pick(random, &[4, 100]),
            steps: Vec::new(),
        };
        plan.add_steps(random);
        plan.add_records(random);
        plan.focus.apply(&mut plan, random);
        plan
    }

    /// Like `new`, with short waits and at least one restart.
    pub fn for_processes(seed: u64) -> Plan {
        let mut plan = Plan { real_time: true, ..Plan::new(seed) };
        plan.subscription.ack_timeout = plan.subscription.ack_timeout.min(ms(5000));
        for record in &mut plan.records {
            record.handler_time = record.handler_time.min(ms(200));
            if let Outcome::Nacked(Some(delay)) = &mut record.failure {
                *delay = ms(3000).min(*delay);
            }
        }
        let exit = if seed.is_multiple_of(2) { Exit::Orderly } else { Exit::Crash };
        plan.steps.insert(1, (ms(1000), Step::Restart { exit, down: ms(0), new_owner: seed % 4 < 2 }));
        plan
    }

    /// Returns a time that exceeds every handler, nack delay and back-off.
    pub fn longest_wait(&self) -> Duration {
        ms(if self.focus == Focus::Window && !self.real_time { 45_000 } else { 15_000 })
    }

    fn add_records(&mut self, random: &mut StdRng) {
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
            self.records.push(RecordPlan { key, handler_time: ms(time), failure, failures });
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
        self.steps.push((ms(random.random_range(0..longest_pause)), Step::Join(self.workers.len())));
        self.workers.push(WorkerPlan::new(random));
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Plan { shards, keys, latency, store_latency, exclusive_store, last_batch_size, appends, .. } =
            self;
        writeln!(f, "  {} records, {keys} keys, {shards} shards, latency {latency:?}", self.records.len())?;
        if !self.real_time {
            writeln!(f, "  store: exclusive {exclusive_store}, latency {store_latency:?}")?;
        }
        writeln!(f, "  focus {:?}, {:?}", self.focus, self.subscription)?;
        writeln!(f, "  appends: {appends:?}, then batches of {last_batch_size}")?;
        for (number, worker) in self.workers.iter().enumerate() {
            writeln!(f, "  w{number}: {worker:?}")?;
        }
        self.steps.iter().try_for_each(|(pause, step)| writeln!(f, "  after {pause:?}: {step:?}"))
    }
}
