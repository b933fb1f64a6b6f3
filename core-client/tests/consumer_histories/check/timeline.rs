//! Arranges a history as records, runs and periods, for the rules.

use super::LEASE;
use crate::consumer_histories::{
    history::{Entry, Event, Outcome, WorkerEvent},
    plan::{Exit, Ordering, Plan, RecordPlan, ms},
};
use hstreamdb::RecordId;
use std::time::Duration;

/// The end of a period that does not end.
pub const NEVER: Duration = Duration::from_secs(1 << 30);

/// A period that includes both ends.
#[derive(Debug, Clone, Copy)]
pub struct Period(pub Duration, pub Duration);

impl Period {
    pub fn overlaps(self, other: Period) -> bool {
        self.0 <= other.1 && other.0 <= self.1
    }
}

pub struct Record {
    pub id: RecordId,
    pub key: usize,
    /// The period of its append, moved by its delay.
    pub due: Period,
    /// When the trim that removed it began.
    pub trimmed: Duration,
    pub is_dead_letter: bool,
    /// Whether its dead letter has a reason.
    pub has_reason: bool,
}

/// One transfer of a record to a worker.
#[derive(Clone, Copy)]
pub struct Arrival {
    pub worker: usize,
    pub at: Duration,
}

/// One record in one handler call.
pub struct Run {
    pub record: usize,
    pub worker: usize,
    pub call: usize,
    pub delivery_count: u32,
    /// When the worker's latest session began.
    pub session: Duration,
    pub start: Duration,
    pub overdue: Duration,
    pub end: Duration,
    /// A failure under `on_error` = `nack` appears as a nack.
    pub outcome: Outcome,
}

pub struct Seek {
    pub period: Period,
    positions: Vec<RecordId>,
}

impl Seek {
    /// Returns whether the seek skipped a record, or `None` if it did not move the record's shard.
    pub fn skips(&self, record: &Record) -> Option<bool> {
        let (id, position) = (record.id, self.positions.iter().find(|at| at.shard_id == record.id.shard_id)?);
        Some((id.batch_id, id.batch_index) < (position.batch_id, position.batch_index))
    }
}

#[derive(Clone)]
pub struct WorkerTimeline {
    /// When it began to stop, or crashed.
    pub left: Duration,
    pub has_crashed: bool,
    /// Link faults, and the time after a crash or from the beginning of an unclean stop.
    pub faults: Vec<Period>,
    /// The periods without a session.
    pub gaps: Vec<Period>,
    /// The times of `SubscriptionReplaced`.
    pub replacements: Vec<Duration>,
    /// The times and sizes of its reads from a link with a limited rate.
    pub reads: Vec<(Duration, usize)>,
}

impl WorkerTimeline {
    /// Returns when its first session began.
    pub fn joined(&self) -> Duration {
        self.gaps.first().map_or(NEVER, |gap| gap.1)
    }
}

pub struct Timeline<'a> {
    pub plan: &'a Plan,
    pub records: Vec<Record>,
    /// In the order of their starts.
    pub runs: Vec<Run>,
    /// The positions in `runs`, by record.
    runs_by_record: Vec<Vec<usize>>,
    /// By record.
    pub arrivals: Vec<Vec<Arrival>>,
    /// The times and reasons of the statuses.
    pub statuses: Vec<(Duration, Vec<String>)>,
    pub workers: Vec<WorkerTimeline>,
    pub seeks: Vec<Seek>,
    pub pauses: Vec<Period>,
    /// From the beginning of a server's exit until the next server is ready.
    pub outages: Vec<(Exit, Period)>,
    pub faults_ended: Duration,
    pub finished: Duration,
    pub lag: u64,
    /// Time in which a report reaches the server over a healthy link.
    pub transit: Duration,
}

impl<'a> Timeline<'a> {
    /// Returns `None` if the round did not finish.
    pub fn of_finished(plan: &'a Plan, entries: &[Entry]) -> Option<Self> {
        let worker = WorkerTimeline {
            left: NEVER,
            has_crashed: false,
            faults: Vec::new(),
            gaps: Vec::new(),
            replacements: Vec::new(),
            reads: Vec::new(),
        };
        let mut timeline = Timeline {
            plan,
            records: Vec::new(),
            runs: Vec::new(),
            runs_by_record: vec![Vec::new(); plan.records.len()],
            arrivals: vec![Vec::new(); plan.records.len()],
            statuses: Vec::new(),
            workers: vec![worker; plan.workers.len()],
            seeks: Vec::new(),
            pauses: Vec::new(),
            outages: Vec::new(),
            faults_ended: NEVER,
            finished: NEVER,
            lag: 0,
            transit: ms(if plan.real_time { 1500 } else { 250 }),
        };
        entries.iter().for_each(|entry| timeline.add(entry.at, &entry.event));
        (timeline.finished != NEVER).then_some(timeline)
    }

    fn add(&mut self, at: Duration, event: &Event) {
        match event {
            Event::Appended { record, id, began } => {
                let RecordPlan { key, delay, .. } = self.plan.records[*record];
                self.records.push(Record {
                    id: *id,
                    key,
                    due: Period(*began + delay, at + delay),
                    trimmed: NEVER,
                    is_dead_letter: false,
                    has_reason: false,
                });
            }
            Event::Worker(worker, event) => self.add_of_worker(at, *worker, event),
            Event::ServerExits(exit) => self.outages.push((*exit, Period(at, NEVER))),
            Event::ServerStarted => self.outages.last_mut().unwrap().1.1 = at,
            Event::Sought { began, positions } => {
                self.seeks.push(Seek { period: Period(*began, at), positions: positions.clone() })
            }
            Event::Trimmed { began, records } => {
                for record in records {
                    self.records[*record].trimmed = self.records[*record].trimmed.min(*began);
                }
            }
            Event::Status { reasons, .. } => self.statuses.push((at, reasons.clone())),
            Event::Resumed { period } => self.pauses.push(Period(period.start, period.end)),
            Event::FaultsEnded => self.faults_ended = at,
            Event::DeadLetter { record, has_reason } => {
                let record = &mut self.records[*record];
                (record.is_dead_letter, record.has_reason) = (true, *has_reason);
            }
            Event::Finished { lag } => (self.finished, self.lag) = (at, *lag),
            Event::Unexpected(_) => {}
        }
    }

    fn add_of_worker(&mut self, at: Duration, number: usize, event: &WorkerEvent) {
        let worker = &mut self.workers[number];
        let is_connected = worker.gaps.last().is_none_or(|gap| gap.1 != NEVER);
        match *event {
            WorkerEvent::Joined | WorkerEvent::SessionLost(_) if is_connected => {
                worker.gaps.push(Period(at, NEVER))
            }
            WorkerEvent::Connected(_) if is_connected => worker.gaps.push(Period(at, at)),
            WorkerEvent::Connected(_) => worker.gaps.last_mut().unwrap().1 = at,
            WorkerEvent::SubscriptionReplaced => worker.replacements.push(at),
            WorkerEvent::LinkFault { fault, lasting } => {
                worker.faults.push(Period(at, at + lasting + fault.aftermath()))
            }
            WorkerEvent::Received(bytes) => worker.reads.push((at, bytes)),
            WorkerEvent::Arrived { record } => self.arrivals[record].push(Arrival { worker: number, at }),
            WorkerEvent::Stopping => worker.left = at,
            WorkerEvent::Stopped { clean: false } => worker.faults.push(Period(worker.left.min(at), NEVER)),
            WorkerEvent::Crashed => {
                (worker.left, worker.has_crashed) = (at, true);
                worker.faults.push(Period(at, NEVER));
                self.runs
                    .iter_mut()
                    .filter(|run| run.worker == number)
                    .for_each(|run| run.end = run.end.min(at));
            }
            WorkerEvent::Started { record, call, delivery_count } => {
                let session =
                    worker.gaps.iter().rfind(|gap| gap.1 != NEVER).map_or(Duration::ZERO, |gap| gap.1);
                let (start, end, outcome) = (at, NEVER, Outcome::Dropped);
                self.runs_by_record[record].push(self.runs.len());
                self.runs.push(Run {
                    record,
                    worker: number,
                    call,
                    delivery_count,
                    session,
                    start,
                    overdue: NEVER,
                    end,
                    outcome,
                });
            }
            WorkerEvent::Overdue { call } => {
                self.runs.iter_mut().filter(|run| run.call == call).for_each(|run| run.overdue = at)
            }
            WorkerEvent::Ended { record, call, outcome } => {
                let is_nack = outcome == Outcome::Failed && self.plan.workers[number].nack_on_error;
                let run = self.runs.iter_mut().rfind(|run| (run.record, run.call) == (record, call)).unwrap();
                (run.end, run.outcome) = (at, if is_nack { Outcome::Nacked(None) } else { outcome });
            }
            _ => {}
        }
    }

    pub fn runs_of(&self, record: usize) -> impl DoubleEndedIterator<Item = &Run> {
        self.runs_by_record[record].iter().map(|index| &self.runs[*index])
    }

    /// Returns the runs of a record that a crash of their worker has ended before `at`.
    pub fn lost_runs(&self, record: usize, at: Duration) -> impl Iterator<Item = &Run> {
        self.runs_of(record).filter(move |run| {
            run.outcome == Outcome::Dropped && self.workers[run.worker].has_crashed && run.end < at
        })
    }

    /// Returns whether a record certainly comes before another of its shard. A scheduled one counts from its due time.
    pub fn precedes(&self, one: usize, other: usize) -> bool {
        (one < other && self.plan.records[one].delay <= self.plan.records[other].delay)
            || self.records[one].due.1 + ms(2) < self.records[other].due.0
    }

    /// Returns the shard or the key of a record, if the worker runs one call at a time for it.
    pub fn lane(&self, worker: usize, record: usize) -> Option<u64> {
        match self.plan.workers[worker].ordering {
            Ordering::None => None,
            Ordering::Shard => (!self.plan.subscription.shared).then_some(self.records[record].id.shard_id),
            Ordering::Key => Some(self.records[record].key as u64),
        }
    }

    /// Returns whether a record waits for the earlier ones of its key.
    pub fn is_ordered(&self, record: usize) -> bool {
        self.plan.orders(self.records[record].key)
    }

    /// Returns whether a run began beside an earlier record of its key that the server then did not see settled.
    pub fn has_overtaken(&self, run: &Run) -> bool {
        let key = self.records[run.record].key;
        let is_earlier = |other: &usize| self.records[*other].key == key && self.precedes(*other, run.record);
        let stays_open = |other: usize| {
            let latest = self.runs_of(other).rfind(|latest| latest.call <= run.call);
            latest.is_some_and(|latest| {
                let is_settled = matches!(latest.outcome, Outcome::Acked | Outcome::Rejected);
                let is_beside = latest.end >= run.start || latest.outcome == Outcome::Failed;
                latest.worker == run.worker
                    && is_beside
                    && !(is_settled && self.is_reported_or_resent(latest))
            })
        };
        self.is_ordered(run.record) && (0..self.records.len()).filter(is_earlier).any(stays_open)
    }

    /// Returns the periods of all faults, seeks, trims and pauses. An orderly stop of a worker is no fault.
    pub fn disruptions(&self) -> Vec<Period> {
        let of_workers = self.workers.iter().flat_map(|worker| {
            let end = if worker.has_crashed { worker.left } else { self.faults_ended };
            worker
                .faults
                .iter()
                .map(move |fault| if fault.1 == NEVER { Period(fault.0, end) } else { *fault })
        });
        let trims = self.records.iter().map(|record| Period(record.trimmed, record.trimmed));
        of_workers
            .chain(self.outages.iter().map(|(_, outage)| *outage))
            .chain(self.seeks.iter().map(|seek| seek.period))
            .chain(self.pauses.iter().copied())
            .chain(trims.filter(|trim| trim.0 != NEVER))
            .collect()
    }

    /// Returns the times at which shards may move, because a worker joins or leaves.
    pub fn reassignments(&self) -> impl Iterator<Item = Duration> {
        let changes = self.workers.iter().flat_map(|worker| [worker.joined(), worker.left]);
        changes.filter(|at| *at != NEVER && !self.plan.subscription.shared)
    }

    /// Returns each run with the runs that started before it.
    pub fn starts(&self) -> impl Iterator<Item = (&Run, &[Run])> {
        self.runs.iter().enumerate().map(|(index, run)| (run, &self.runs[..index]))
    }

    pub fn server_crashed_in(&self, period: Period) -> bool {
        self.outages
            .iter()
            .any(|(exit, outage)| *exit != Exit::Orderly && period.overlaps(Period(outage.0, outage.0)))
    }

    /// Returns whether a seek moved any shard in this period.
    pub fn has_seek_in(&self, period: Period) -> bool {
        self.seeks.iter().any(|seek| seek.period.overlaps(period))
    }

    /// Returns whether a seek moved the record's shard in this period.
    pub fn sought_in(&self, record: usize, period: Period) -> bool {
        self.seeks
            .iter()
            .any(|seek| seek.period.overlaps(period) && seek.skips(&self.records[record]).is_some())
    }

    /// Returns the last seek that moved the record's shard and began by `at`, and whether it skipped the record.
    pub fn last_seek(&self, record: usize, at: Duration) -> Option<(&Seek, bool)> {
        let mut begun = self.seeks.iter().rev().filter(|seek| seek.period.0 <= at);
        begun.find_map(|seek| Some((seek, seek.skips(&self.records[record])?)))
    }

    /// Returns whether the server certainly received the outcome of a run, in the session that delivered it.
    pub fn is_reported(&self, run: &Run) -> bool {
        let (worker, period) = (&self.workers[run.worker], Period(run.start, run.end + self.transit));
        // A session can be dead before its worker notices, so an outage since its beginning counts.
        let session = Period(run.session, period.1);
        self.is_undisturbed(run, period)
            && !worker.gaps.iter().any(|gap| gap.1 > run.start && gap.0 <= period.1)
            && !self.outages.iter().any(|(_, outage)| session.overlaps(Period(outage.0, outage.0)))
    }

    /// Like `is_reported`, but allows one orderly restart if the worker reconnects while the new owner waits for it.
    pub fn is_reported_or_resent(&self, run: &Run) -> bool {
        let is_resent = |(exit, outage): &(Exit, Period)| {
            let gaps = &self.workers[run.worker].gaps;
            let Some(gap) = gaps.iter().find(|gap| gap.1 > outage.0) else { return false };
            let period = Period(run.start, run.end.max(gap.1) + self.transit);
            *exit == Exit::Orderly
                && Period(run.session, run.end + self.transit).overlaps(Period(outage.0, outage.0))
                && gap.0 >= outage.0
                && gap.1 + ms(1000) <= outage.1 + LEASE
                && self.is_undisturbed(run, period)
                && gaps.iter().filter(|gap| gap.1 > run.start && gap.0 <= period.1).count() == 1
                && self.outages.iter().filter(|other| other.1.overlaps(period)).count() <= 1
        };
        self.is_reported(run) || self.outages.iter().any(is_resent)
    }

    fn is_undisturbed(&self, run: &Run, period: Period) -> bool {
        let with_delivery = Period(period.0.saturating_sub(self.transit), period.1);
        !self.workers[run.worker].faults.iter().any(|fault| fault.overlaps(with_delivery))
            && !self.seeks.iter().any(|seek| seek.period.overlaps(Period(run.session, period.1)))
    }
}
