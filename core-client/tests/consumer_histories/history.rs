//! Records the events of a round, as the application sees them.

use crate::consumer_histories::plan::{Exit, LinkFault};
use hstreamdb::RecordId;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Range,
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

/// The end of one run of a record.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Outcome {
    Acked,
    Nacked(Option<Duration>),
    Postponed(Duration),
    Rejected,
    /// The handler returned an error, or the application left a pulled record unacknowledged.
    Failed,
    /// The handler was cancelled, or its worker crashed.
    Dropped,
}

#[derive(Debug, Clone, PartialEq)]
pub enum WorkerEvent {
    Joined,
    Connected(String),
    SessionLost(String),
    SubscriptionReplaced,
    /// Another consumer event, for the reader only.
    Other(String),
    LinkFault {
        fault: LinkFault,
        lasting: Duration,
    },
    Stopping,
    Stopped {
        clean: bool,
    },
    Crashed,
    /// Bytes have reached the worker over a link with a limited rate.
    Received(usize),
    /// The last byte of a record has reached the worker's machine.
    Arrived {
        record: usize,
    },
    /// The records of one handler call or pulled batch share `call`.
    Started {
        record: usize,
        call: usize,
        delivery_count: u32,
    },
    /// A call has exceeded its time limit, and runs on.
    Overdue {
        call: usize,
    },
    Ended {
        record: usize,
        call: usize,
        outcome: Outcome,
    },
}

/// Records are numbered in the order of their appends.
#[derive(Debug, Clone)]
pub enum Event {
    Appended {
        record: usize,
        id: RecordId,
        began: Duration,
    },
    Worker(usize, WorkerEvent),
    ServerExits(Exit),
    ServerStarted,
    /// A finished seek, with the new positions of the shards that it moved.
    Sought {
        began: Duration,
        positions: Vec<RecordId>,
    },
    Trimmed {
        began: Duration,
        records: Vec<usize>,
    },
    /// A pause has ended. It was in effect for all of `period`.
    Resumed {
        period: Range<Duration>,
    },
    FaultsEnded,
    Status {
        reasons: Vec<String>,
        summary: String,
    },
    /// The record was in the dead-letter stream at the end of the round.
    DeadLetter {
        record: usize,
        has_reason: bool,
    },
    Finished {
        lag: u64,
    },
    /// A call failed that must succeed.
    Unexpected(String),
}

#[derive(Debug, Clone)]
pub struct Entry {
    pub at: Duration,
    pub event: Event,
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:8.3} ", self.at.as_secs_f64())?;
        match &self.event {
            Event::Appended { record, id, .. } => write!(f, "r{record} appended as {id}"),
            Event::Worker(worker, WorkerEvent::Started { record, call, delivery_count }) => {
                write!(f, "w{worker} starts r{record} (call {call}, delivery {delivery_count})")
            }
            Event::Worker(worker, WorkerEvent::Ended { record, outcome, .. }) => {
                write!(f, "w{worker} ends r{record}: {outcome:?}")
            }
            Event::Status { reasons, summary } => write!(f, "status {reasons:?}: {summary}"),
            Event::Worker(worker, event) => write!(f, "w{worker} {event:?}"),
            event => write!(f, "{event:?}"),
        }
    }
}

#[derive(Clone)]
pub struct History {
    began: Instant,
    log: Arc<Mutex<EventLog>>,
}

#[derive(Default)]
struct EventLog {
    entries: Vec<Entry>,
    crashed: BTreeSet<usize>,
    starts: BTreeMap<usize, usize>,
    calls: usize,
}

impl History {
    pub fn new() -> History {
        History { began: Instant::now(), log: Arc::default() }
    }

    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Adds an event, unless it comes from the remaining tasks of a crashed worker.
    pub fn note(&self, event: Event) {
        let mut log = self.log.lock();
        match &event {
            Event::Worker(worker, _) if log.crashed.contains(worker) => return,
            Event::Worker(worker, WorkerEvent::Crashed) => _ = log.crashed.insert(*worker),
            Event::Worker(_, WorkerEvent::Started { record, .. }) => {
                *log.starts.entry(*record).or_default() += 1
            }
            _ => {}
        }
        let entry = Entry { at: self.now(), event };
        tracing::info!(target: "history", "{entry}");
        log.entries.push(entry);
    }

    pub fn next_call(&self) -> usize {
        let mut log = self.log.lock();
        log.calls += 1;
        log.calls
    }

    /// Returns how often a record has started.
    pub fn starts(&self, record: usize) -> usize {
        self.log.lock().starts.get(&record).copied().unwrap_or(0)
    }

    /// Returns when a handler last started or ended.
    pub fn last_progress(&self) -> Duration {
        let is_progress = |entry: &&Entry| {
            matches!(entry.event, Event::Worker(_, WorkerEvent::Started { .. } | WorkerEvent::Ended { .. }))
        };
        self.log.lock().entries.iter().rfind(is_progress).map_or(Duration::ZERO, |entry| entry.at)
    }

    pub fn entries(&self) -> Vec<Entry> {
        self.log.lock().entries.clone()
    }
}
