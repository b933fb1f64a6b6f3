//! The settings, workload and faults of a round, derived from its seed.

mod faults;
mod focus;
mod incident;
mod order;
mod schedule;
mod workload;

pub use incident::Incident;
pub use schedule::DISTANT;

use crate::consumer_histories::history::Outcome;
use focus::Focus;
use hstreamdb::{FailureAction, Order, RunOptions, StartFrom, SubscriptionOptions};
use rand::{rngs::StdRng, seq::IndexedRandom as _};
use std::{fmt, ops::Range, time::Duration};

pub const STREAM: &str = "jobs";
pub const DEAD_LETTERS: &str = "dead";
pub const SUBSCRIPTION: &str = "work";
/// Lower seeds combine many faults with a few small jobs. The others combine demanding workloads with one fault.
pub const FIRST_WORKLOAD_SEED: u64 = 10_000;
/// Each of these seeds has an [`Incident`].
pub const INCIDENT_SEEDS: Range<u64> = 50_000..60_000;
/// With these seeds, many records fail on a subscription with the default order.
pub const ORDER_SEEDS: Range<u64> = 60_000..70_000;
/// From here on, the plans repeat with scheduled records.
pub const FIRST_SCHEDULE_SEED: u64 = 100_000;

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
    pub rate: Option<LinkRate>,
    /// Whether the history includes the traffic and the status.
    pub is_observed: bool,
    /// The longest time from the first worker's connection to the end of the last run.
    pub target: Option<Duration>,
    pub incident: Option<Incident>,
    pub shards: u32,
    pub keys: usize,
    /// The number of the key that stands for records without a key.
    pub empty_key: Option<usize>,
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

/// The rate of the workers' links.
#[derive(Debug, Clone, Copy)]
pub struct LinkRate {
    pub bytes_per_second: u64,
    /// Whether all workers are behind one link.
    pub is_shared: bool,
}

#[derive(Debug)]
pub struct SubscriptionPlan {
    pub strict_order: bool,
    /// Whether `order` is `none`.
    pub unordered: bool,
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

/// The records that a worker does not run concurrently.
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
    /// What the application needs. [`Plan::with_derived_order`] replaces it with what the subscription gives.
    pub ordering: Ordering,
    /// Whether it gives the records of a batch their outcomes from the last to the first.
    pub settles_backwards: bool,
    pub prefetch_batches: Option<usize>,
    pub prefetch_bytes: Option<usize>,
    pub batch: Option<BatchLimits>,
    /// The time after which a call is overdue.
    pub time_limit: Option<Duration>,
    /// Whether a handler gives up when it is signalled. Otherwise it runs on, even if it is overdue.
    pub heeds_signal: bool,
    /// Whether `on_error` is `nack` instead of `skip`.
    pub nack_on_error: bool,
    /// A factor on the handler times.
    pub slowness: u32,
}

#[derive(Debug, Clone, Copy)]
pub struct BatchLimits {
    pub records: usize,
    pub bytes: usize,
    pub wait: Duration,
}

#[derive(Debug, Clone, Copy)]
pub struct RecordPlan {
    pub key: usize,
    /// The size of the payload, apart from the record's number.
    pub bytes: usize,
    /// The delay that its append asks for.
    pub delay: Duration,
    pub handler_time: Duration,
    /// The handler time of the first run, if it differs.
    pub first_time: Option<Duration>,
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
    /// Replaces each killed worker with the next one of the plan, until there is no lag.
    Supervise,
    Seek(Position),
    Trim(Position),
    /// Pauses the subscription for this time.
    Pause(Duration),
}

fn pick<T: Copy>(random: &mut StdRng, choices: &[T]) -> T {
    *choices.choose(random).unwrap()
}

impl SubscriptionPlan {
    /// Returns the shortest and the longest back-off after a nack of this delivery, without jitter.
    pub fn nack_backoff(&self, delivery_count: u32) -> (Duration, Duration) {
        let doublings = delivery_count.saturating_sub(1).min(6);
        let of_consumer = ms(1000 << doublings).min(ms(60_000));
        self.backoff.unwrap_or((ms(1000), of_consumer))
    }

    pub fn options(&self) -> SubscriptionOptions {
        let mut options = SubscriptionOptions::new()
            .offset(StartFrom::Earliest)
            .strict_order(self.strict_order)
            .shared(self.shared)
            .max_unacked_records(self.window)
            .ack_timeout_secs(self.ack_timeout.as_secs() as u32)
            .redeliver_on_disconnect(self.redeliver_on_disconnect);
        if self.unordered {
            options = options.order(Order::None);
        }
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
    /// Returns a worker with the default limits.
    pub fn new(api: Api, concurrency: usize, ordering: Ordering) -> Self {
        WorkerPlan {
            api,
            concurrency,
            ordering,
            settles_backwards: false,
            prefetch_batches: None,
            prefetch_bytes: None,
            batch: None,
            time_limit: None,
            heeds_signal: false,
            nack_on_error: api != Api::Pull,
            slowness: 1,
        }
    }

    pub fn outlasts_time_limit(&self) -> bool {
        self.time_limit.is_some() && !self.heeds_signal
    }

    pub fn options(&self) -> RunOptions {
        let on_error = if self.nack_on_error { FailureAction::Nack(None) } else { FailureAction::Skip };
        let options =
            RunOptions::new().concurrency(self.concurrency).on_error(on_error).report_failures(|_, _| {});
        let options = self.time_limit.into_iter().fold(options, RunOptions::max_ack_extension);
        options.set("max_overdue_handlers", self.concurrency as i64).unwrap()
    }
}

impl RecordPlan {
    /// Returns a small record that succeeds.
    pub fn new(key: usize, handler_time: Duration) -> Self {
        RecordPlan {
            key,
            bytes: 0,
            delay: ms(0),
            handler_time,
            first_time: None,
            failure: Outcome::Acked,
            failures: 0,
        }
    }
}

impl Plan {
    pub fn new(seed: u64) -> Plan {
        let plan = match seed {
            _ if INCIDENT_SEEDS.contains(&seed) => incident::plan(seed),
            _ if ORDER_SEEDS.contains(&seed) => order::plan(seed),
            ..FIRST_WORKLOAD_SEED => Plan::with_faults(seed),
            FIRST_WORKLOAD_SEED..FIRST_SCHEDULE_SEED => workload::plan(seed),
            _ => schedule::plan(seed),
        };
        plan.with_derived_order()
    }

    /// Turns the subscription's order off if the first handlers need none, and gives each worker its lanes.
    pub fn with_derived_order(mut self) -> Plan {
        let needs_none = |worker: &WorkerPlan| worker.api != Api::Pull && worker.ordering == Ordering::None;
        let subscription = &mut self.subscription;
        subscription.unordered = !subscription.strict_order && self.workers.first().is_some_and(needs_none);
        for worker in &mut self.workers {
            worker.ordering = match worker.api {
                _ if subscription.shared || subscription.unordered => Ordering::None,
                Api::Pull => Ordering::None,
                Api::RunRecords if worker.concurrency > 1 => Ordering::Key,
                Api::RunRecords | Api::Run => Ordering::Shard,
            };
        }
        self
    }

    /// Returns whether the records of a key must take effect in order.
    pub fn orders(&self, key: usize) -> bool {
        let subscription = &self.subscription;
        let has_order = !subscription.shared && !subscription.unordered;
        subscription.strict_order || (has_order && self.empty_key != Some(key))
    }

    /// Returns a plan without records, workers and steps.
    pub fn empty(seed: u64) -> Plan {
        Plan {
            seed,
            focus: Focus::None,
            real_time: false,
            exclusive_store: true,
            store_latency: ms(2),
            latency: ms(1),
            rate: None,
            is_observed: true,
            target: None,
            incident: None,
            shards: 1,
            keys: 1,
            empty_key: None,
            subscription: SubscriptionPlan {
                strict_order: false,
                unordered: false,
                shared: false,
                window: 10_000,
                ack_timeout: ms(30_000),
                backoff: None,
                max_deliveries: None,
                redeliver_on_disconnect: false,
            },
            workers: Vec::new(),
            records: Vec::new(),
            appends: Vec::new(),
            last_batch_size: 100,
            steps: Vec::new(),
        }
    }

    /// Like `new`, with short waits and at least one restart.
    pub fn for_processes(seed: u64) -> Plan {
        let mut plan = Plan { real_time: true, ..Plan::new(seed) };
        plan.subscription.ack_timeout = plan.subscription.ack_timeout.min(ms(5000));
        for record in &mut plan.records {
            record.handler_time = record.handler_time.min(ms(200));
            if (ms(1)..DISTANT).contains(&record.delay) {
                record.delay = record.delay.clamp(ms(1500), ms(3000));
            }
            if let Outcome::Nacked(Some(delay)) = &mut record.failure {
                *delay = ms(3000).min(*delay);
            }
        }
        let exit = if seed.is_multiple_of(2) { Exit::Orderly } else { Exit::Crash };
        plan.steps.insert(1, (ms(1000), Step::Restart { exit, down: ms(0), new_owner: seed % 4 < 2 }));
        plan
    }

    /// Returns a time that exceeds every handler, transfer, nack delay and back-off.
    pub fn longest_wait(&self) -> Duration {
        let long_job = self.records.iter().filter_map(|record| record.first_time).max().unwrap_or_default();
        long_job
            + self.transfer_time(1 << 20)
            + ms(if self.focus == Focus::Window && !self.real_time { 45_000 } else { 15_000 })
    }

    /// Returns the time that a worker's link needs for `bytes` while all workers receive.
    pub fn transfer_time(&self, bytes: usize) -> Duration {
        self.rate.map_or(Duration::ZERO, |rate| {
            let sharers = if rate.is_shared { self.workers.len() } else { 1 };
            ms((1000 * bytes * sharers) as u64 / rate.bytes_per_second)
        })
    }

    /// Adds the record that `record` returns for each of the next `count` record numbers.
    pub fn add_records(&mut self, count: usize, record: impl FnMut(usize) -> RecordPlan) {
        self.records.extend((self.records.len()..).take(count).map(record));
        self.keys = self.records.iter().map(|record| record.key + 1).max().unwrap_or(1);
    }

    /// Adds steps that append `count` records without a pause.
    pub fn append_backlog(&mut self, count: usize, batch_size: usize) {
        let sizes = (0..count).step_by(batch_size).map(|done| batch_size.min(count - done));
        self.steps.extend(sizes.map(|size| (ms(0), Step::Append(size))));
    }

    /// Adds the step with which a worker joins.
    pub fn add_worker(&mut self, pause: Duration, worker: WorkerPlan) {
        self.steps.push((pause, Step::Join(self.workers.len())));
        self.workers.push(worker);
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
        writeln!(f, "  focus {:?}, incident {:?}, {:?}", self.focus, self.incident, self.subscription)?;
        writeln!(f, "  empty key: {:?}", self.empty_key)?;
        writeln!(f, "  appends: {}, then batches of {last_batch_size}", counted(appends).join(", "))?;
        let bytes = self.records.iter().map(|record| record.bytes).max().unwrap_or(0);
        writeln!(f, "  records of up to {bytes} bytes, rate {:?}", self.rate)?;
        for (number, worker) in self.workers.iter().enumerate() {
            writeln!(f, "  w{number}: {worker:?}")?;
        }
        counted(&self.steps).iter().try_for_each(|step| writeln!(f, "  {step}"))
    }
}

/// Describes each series of equal items once.
fn counted<T: fmt::Debug>(items: &[(Duration, T)]) -> Vec<String> {
    let texts = Vec::from_iter(items.iter().map(|(pause, item)| format!("after {pause:?}: {item:?}")));
    let describe = |series: &[String]| match series {
        [text] => text.clone(),
        _ => format!("{} ({} times)", series[0], series.len()),
    };
    texts.chunk_by(String::eq).map(describe).collect()
}
