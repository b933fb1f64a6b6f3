//! Derives from a history how long each record waited although it was eligible.
//!
//! This uses hindsight: a record waited from when it became eligible until it started, and the worker that started it
//! owned its shard. A wait therefore counts only from the last reassignment of shards, and from the recovery after the
//! last fault. A record that never starts is a matter for rule 1.

use super::{
    LEASE, RECOVERY,
    timeline::{Period, Run, Timeline},
};
use crate::consumer_histories::{history::Outcome, plan::ms};
use std::{collections::BTreeMap, time::Duration};

/// The resolution of the rules for waits.
pub const SAMPLE_INTERVAL: Duration = ms(100);
/// The default of `max_overdue_ms` for records without order.
const MAX_OVERDUE_TIME: Duration = ms(30_000);

/// The time before a run.
pub struct Wait<'a> {
    pub run: &'a Run,
    /// The record's run before this one.
    pub previous: Option<&'a Run>,
    /// When the record became eligible at the latest.
    pub eligible: Duration,
    /// Since when no fault and no reassignment explains the wait.
    pub calm: Duration,
    /// Since when a worker could have had the record. It can be later than the start.
    pub since: Duration,
}

impl Wait<'_> {
    pub fn includes(&self, at: Duration) -> bool {
        self.since <= at && at < self.run.start
    }
}

/// Returns the wait of each run, in the order of the runs.
pub fn of<'a>(timeline: &'a Timeline<'_>) -> Vec<Wait<'a>> {
    let faults = timeline.disruptions().into_iter().map(|fault| Period(fault.0, fault.1 + RECOVERY));
    let unsettled = Vec::from_iter(faults.chain(timeline.reassignments().map(|at| Period(at, at))));
    // The last run of each record with the time of its release, by key.
    let mut last_runs = vec![BTreeMap::<usize, (&Run, Duration)>::new(); timeline.plan.keys];
    let wait = |run: &'a Run| {
        let record = &timeline.records[run.record];
        let of_key = &mut last_runs[record.key];
        let holders = if timeline.is_ordered(run.record) { 0..=usize::MAX } else { run.record..=run.record };
        let eligible = of_key
            .range(holders)
            .map(|(number, (other, released))| {
                // A later record of the key holds back the earlier ones only while its worker has it.
                let has_left = timeline.precedes(run.record, *number) && !waits_for_timeout(timeline, other);
                if has_left { other.end } else { *released }
            })
            .fold(record.due.1, Duration::max);
        let previous =
            of_key.insert(run.record, (run, released(timeline, run))).map(|(previous, _)| previous);
        let begun = unsettled.iter().filter(|period| period.0 <= run.start + timeline.transit);
        let calm = begun.map(|period| period.1).max().unwrap_or_default();
        Wait { run, previous, eligible, calm, since: calm.max(eligible + timeline.transit) }
    };
    timeline.runs.iter().map(wait).collect()
}

/// Returns what slow links and the filling of batches add to the time until a record has moved to another worker.
///
/// A record moves when it has waited for three lead times and a margin. It then needs one more.
pub fn moving_time(timeline: &Timeline<'_>) -> Duration {
    let mut batches = BTreeMap::<_, usize>::new();
    for (record, plan) in timeline.records.iter().zip(&timeline.plan.records) {
        *batches.entry((record.id.shard_id, record.id.batch_id)).or_default() += plan.bytes;
    }
    let filling = timeline.plan.workers.iter().filter_map(|worker| Some(worker.batch?.wait)).max();
    5 * (timeline.plan.transfer_time(batches.into_values().max().unwrap_or(0)) + filling.unwrap_or_default())
}

/// Returns the delay of a record that reaches its worker again at `at`, while an abandoned call runs it.
pub fn barred_time(run: &Run, at: Duration) -> Duration {
    at.saturating_sub(run.overdue + MAX_OVERDUE_TIME).min(ms(60_000))
}

/// Returns when a run no longer holds back its record or its key.
pub fn released(timeline: &Timeline<'_>, run: &Run) -> Duration {
    let subscription = &timeline.plan.subscription;
    let longest_backoff = if run.outcome == Outcome::Nacked(None) {
        subscription.nack_backoff(run.delivery_count).1
    } else {
        subscription.backoff.unwrap_or_default().1
    };
    let backoff = longest_backoff.mul_f64(1.25);
    let delay = if let Outcome::Nacked(Some(delay)) | Outcome::Postponed(delay) = run.outcome {
        delay
    } else {
        Duration::ZERO
    };
    if !waits_for_timeout(timeline, run) {
        return match run.outcome {
            Outcome::Nacked(Some(delay)) | Outcome::Postponed(delay) => run.end + delay,
            Outcome::Nacked(None) if timeline.is_ordered(run.record) => run.end + backoff,
            Outcome::Nacked(None) => run.end + backoff + barred_time(run, run.end),
            _ => run.end,
        };
    }
    let returns_with_lease = subscription.redeliver_on_disconnect
        && timeline.workers[run.worker].has_crashed
        && run.outcome == Outcome::Dropped;
    let timeout = if returns_with_lease { LEASE } else { subscription.ack_timeout };
    // A new owner, or a worker that reconnects, may start the timeout again.
    run.end.max(timeline.faults_ended + LEASE) + timeout.max(delay).max(barred_time(run, run.end)) + backoff
}

/// Returns whether the server may lack the outcome of a run.
pub fn waits_for_timeout(timeline: &Timeline<'_>, run: &Run) -> bool {
    matches!(run.outcome, Outcome::Failed | Outcome::Dropped)
        || !timeline.is_reported(run)
        || timeline.server_crashed_in(Period(run.start, run.end + LEASE))
}
