//! Rule 5: when the faults stop, no handler stays idle for more than a few seconds while a record is eligible for it.
//!
//! The check uses hindsight: a record waited from when it became eligible until it started, and the worker that
//! started it owned its shard. A record that never starts is a matter for rule 1.

use super::{
    IDLE_LIMIT, LEASE, RECOVERY, Rule, Violation,
    timeline::{NEVER, Period, Run, Timeline},
};
use crate::{
    history::Outcome,
    plan::{Ordering, ms},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const SAMPLE_INTERVAL: Duration = ms(100);

/// The time before a run.
struct Wait<'a> {
    run: &'a Run,
    eligible: Duration,
}

pub fn check(timeline: &Timeline<'_>, found: &mut Vec<Violation>) {
    let recovered = timeline.faults_ended + RECOVERY;
    let late = timeline.starts().filter(|(run, _)| run.start > recovered);
    let waits: Vec<Wait<'_>> =
        late.map(|(run, before)| Wait { run, eligible: eligible(timeline, run, before) }).collect();
    let live: Vec<usize> =
        (0..timeline.workers.len()).filter(|at| timeline.workers[*at].left == NEVER).collect();
    let limit = if timeline.plan.real_time { 2 * IDLE_LIMIT } else { IDLE_LIMIT };
    let mut idle_since: BTreeMap<usize, Duration> = BTreeMap::new();
    let mut at = recovered;
    while at < timeline.finished {
        at += SAMPLE_INTERVAL;
        let waiting: Vec<&Run> = waits
            .iter()
            .filter(|wait| wait.eligible + timeline.transit <= at && at < wait.run.start)
            .map(|wait| wait.run)
            .collect();
        if waiting.is_empty() {
            idle_since.clear();
            continue;
        }
        // Include the runs between two samples, so that short handlers are not missed.
        let sample = Period(at - SAMPLE_INTERVAL, at);
        let running: Vec<&Run> =
            timeline.runs.iter().filter(|run| Period(run.start, run.end).overlaps(sample)).collect();
        let is_limited = may_be_limited(timeline, at, &running, &waiting);
        for &worker in &live {
            let missed = missed_record(timeline, at, worker, live.len(), &running, &waiting);
            let Some(run) = missed.filter(|_| !is_limited) else {
                idle_since.remove(&worker);
                continue;
            };
            let since = *idle_since.entry(worker).or_insert(at);
            if at - since >= limit {
                let kind = match (running.is_empty(), running.iter().any(|run| run.worker == worker)) {
                    (true, _) => "all workers are idle",
                    (false, false) => "a worker is idle",
                    (false, true) => "concurrency is unused",
                };
                let detail = format!(
                    "w{worker} has an idle handler since {since:.3?}; r{} waits until w{} starts it at {:.3?}",
                    run.record, run.worker, run.start
                );
                found.push(Violation { rule: Rule::Idleness, kind, at, record: Some(run.record), detail });
                idle_since.remove(&worker);
            }
        }
    }
}

/// Returns when the record of `run` became eligible at the latest.
fn eligible(timeline: &Timeline<'_>, run: &Run, before: &[Run]) -> Duration {
    let record = &timeline.records[run.record];
    let holds_back = |other: usize| {
        timeline.plan.subscription.strict_order
            && other < run.record
            && timeline.records[other].key == record.key
    };
    let mut last_runs = BTreeMap::new();
    for other in before.iter().filter(|other| other.record == run.record || holds_back(other.record)) {
        last_runs.insert(other.record, other);
    }
    last_runs.values().map(|other| released(timeline, other)).fold(record.appended, Duration::max)
}

/// Returns when a run no longer holds back its record or its key.
fn released(timeline: &Timeline<'_>, run: &Run) -> Duration {
    let subscription = &timeline.plan.subscription;
    let backoff = subscription.backoff.map_or(Duration::ZERO, |(_, max)| max.mul_f64(1.25));
    let delay = if let Outcome::Nacked(Some(delay)) = run.outcome { delay } else { Duration::ZERO };
    if !waits_for_timeout(timeline, run) {
        return match run.outcome {
            Outcome::Nacked(Some(delay)) => run.end + delay,
            Outcome::Nacked(None) => run.end + backoff,
            _ => run.end,
        };
    }
    let returns_with_lease = subscription.redeliver_on_disconnect
        && timeline.workers[run.worker].has_crashed
        && run.outcome == Outcome::Dropped;
    let timeout = if returns_with_lease { LEASE } else { subscription.ack_timeout };
    // A new owner, or a worker that reconnects, may start the timeout again.
    run.end.max(timeline.faults_ended + LEASE) + timeout.max(delay) + backoff
}

/// Returns whether the server may lack the outcome of a run.
fn waits_for_timeout(timeline: &Timeline<'_>, run: &Run) -> bool {
    matches!(run.outcome, Outcome::Failed | Outcome::Dropped)
        || !timeline.is_reported(run)
        || timeline.server_crashed_in(Period(run.start, run.end + LEASE))
}

/// Returns whether a small window, or the last attempt of a suspect, may keep handlers idle.
fn may_be_limited(timeline: &Timeline<'_>, at: Duration, running: &[&Run], waiting: &[&Run]) -> bool {
    let subscription = &timeline.plan.subscription;
    let is_last_attempt =
        |run: &&Run| subscription.max_deliveries.is_some_and(|max| run.delivery_count >= max);
    let awaits_timeout = |record| {
        let last = timeline.runs_of(record).rfind(|run| run.start <= at);
        last.is_some_and(|run| {
            // An acknowledgement that was lost shows as another run.
            let is_settled =
                run.outcome == Outcome::Acked && timeline.runs_of(record).all(|run| run.start <= at);
            !is_settled && waits_for_timeout(timeline, run) && at < released(timeline, run)
        })
    };
    let has_small_window = (subscription.window as usize) < timeline.records.len();
    (!running.is_empty() && (has_small_window || running.iter().chain(waiting).any(is_last_attempt)))
        || (has_small_window && (0..timeline.records.len()).any(awaits_timeout))
}

/// Returns a waiting run that an idle handler of the worker could have taken.
fn missed_record<'a>(
    timeline: &Timeline<'_>,
    at: Duration,
    worker: usize,
    live_workers: usize,
    running: &[&Run],
    waiting: &[&'a Run],
) -> Option<&'a Run> {
    let (plan, shared) = (&timeline.plan.workers[worker], timeline.plan.subscription.shared);
    let own = running.iter().filter(|run| run.worker == worker);
    let calls: BTreeSet<usize> = own.clone().filter(|run| run.end > at).map(|run| run.call).collect();
    // A short buffer may be full of records that the ordering holds back.
    let may_be_blocked = plan.ordering != Ordering::None && plan.prefetch_batches < timeline.records.len();
    if calls.len() >= plan.concurrency || (may_be_blocked && own.count() > 0) {
        return None;
    }
    let shard = |run: &Run| timeline.records[run.record].id.shard_id;
    let conflicts = |run: &Run, other: &Run| match plan.ordering {
        Ordering::None => false,
        Ordering::Shard => !shared && other.worker == worker && shard(run) == shard(other),
        Ordering::Key => {
            other.worker == worker && timeline.records[run.record].key == timeline.records[other.record].key
        }
    };
    let free: Vec<&Run> =
        waiting.iter().copied().filter(|run| !running.iter().any(|other| conflicts(run, other))).collect();
    // The worker owns its share of the shards, so it owns one of these if the other workers cannot own them all.
    let shards = timeline.plan.shards as usize;
    let with_work: BTreeSet<u64> = free.iter().map(|run| shard(run)).collect();
    let owns_any = shared || with_work.len() > shards - shards / live_workers;
    free.iter().find(|run| run.worker == worker).or(free.first().filter(|_| owns_any)).copied()
}
