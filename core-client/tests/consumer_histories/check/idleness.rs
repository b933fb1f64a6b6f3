//! Rule 5: apart from faults, no handler stays idle for more than a few seconds while a record is eligible for it.
//!
//! A handler may wait for a link that is in use. Rule 7 limits what that link carries. Up to `concurrency` overdue
//! calls occupy no handler.

use super::{
    IDLE_LIMIT, LEASE, Rule, Violation,
    timeline::{Period, Run, Timeline},
    waits::{SAMPLE_INTERVAL, Wait, moving_time, released, waits_for_timeout},
};
use crate::consumer_histories::{history::Outcome, plan::Ordering};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A window or a buffer below this size is too small to be divided among workers, shards and keys.
const MIN_DIVISIBLE: usize = 16;

pub fn check(timeline: &Timeline<'_>, waits: &[Wait<'_>], found: &mut Vec<Violation>) {
    let mut limit = if timeline.plan.real_time { 2 * IDLE_LIMIT } else { IDLE_LIMIT };
    if timeline.plan.subscription.shared {
        limit += moving_time(timeline);
    }
    let filling =
        |run: &Run| timeline.plan.workers[run.worker].batch.map_or(Duration::ZERO, |batch| batch.wait);
    let mut idle_since: BTreeMap<usize, Duration> = BTreeMap::new();
    let mut at = Duration::ZERO;
    while at < timeline.finished {
        at += SAMPLE_INTERVAL;
        let waiting = Vec::from_iter(
            waits
                .iter()
                .filter(|wait| wait.includes(at) && wait.since + filling(wait.run) <= at)
                .map(|wait| wait.run),
        );
        if waiting.is_empty() {
            idle_since.clear();
            continue;
        }
        // Include the runs between two samples, so that short handlers are not missed.
        let sample = Period(at - SAMPLE_INTERVAL, at);
        let running: Vec<&Run> =
            timeline.runs.iter().filter(|run| Period(run.start, run.end).overlaps(sample)).collect();
        let is_limited = may_be_limited(timeline, at, &running, &waiting) || is_link_busy(timeline, sample);
        let is_live = |worker: &usize| {
            (timeline.workers[*worker].joined()..timeline.workers[*worker].left).contains(&at)
        };
        let live = Vec::from_iter((0..timeline.workers.len()).filter(is_live));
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

/// Returns whether the workers received at least half of what one link carries.
fn is_link_busy(timeline: &Timeline<'_>, period: Period) -> bool {
    let reads = timeline.workers.iter().flat_map(|worker| {
        let position = |at| worker.reads.partition_point(|read| read.0 < at);
        &worker.reads[position(period.0)..position(period.1)]
    });
    let received = reads.map(|read| read.1).sum::<usize>() as f64 / (period.1 - period.0).as_secs_f64();
    timeline.plan.rate.is_some_and(|rate| 2.0 * received >= rate.bytes_per_second as f64)
}

/// Returns whether a small window, or the last attempt of a suspect, may keep handlers idle.
fn may_be_limited(timeline: &Timeline<'_>, at: Duration, running: &[&Run], waiting: &[&Run]) -> bool {
    let subscription = &timeline.plan.subscription;
    let is_last_attempt =
        |run: &&Run| subscription.max_deliveries.is_some_and(|max| run.delivery_count >= max);
    let awaits_timeout = |&record: &usize| {
        let last = timeline.runs_of(record).rfind(|run| run.start <= at);
        last.is_some_and(|run| {
            // An acknowledgement that was lost shows as another run.
            let is_settled =
                run.outcome == Outcome::Acked && timeline.runs_of(record).all(|run| run.start <= at);
            // The records of an expired lease leave the window.
            let worker = &timeline.workers[run.worker];
            let has_expired = worker.has_crashed && worker.left + LEASE < at;
            run.end <= at
                && !is_settled
                && !has_expired
                && waits_for_timeout(timeline, run)
                && at < released(timeline, run)
        })
    };
    let window = subscription.window as usize;
    let may_fill_window = || {
        let held = running.len() + (0..timeline.records.len()).filter(awaits_timeout).count();
        // Each worker is guaranteed half of an equal share.
        held > 0 && (window < MIN_DIVISIBLE || held >= window / (2 * timeline.workers.len()))
    };
    (!running.is_empty() && running.iter().chain(waiting).any(is_last_attempt))
        || (window < timeline.records.len() && may_fill_window())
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
    let calls =
        BTreeSet::from_iter(own.clone().filter(|run| run.end > at).map(|run| (run.call, run.overdue < at)));
    let replaced = calls.iter().filter(|(_, is_overdue)| *is_overdue).count().min(plan.concurrency);
    // A short buffer may be full of records that the ordering holds back.
    let may_be_blocked = plan.ordering != Ordering::None
        && plan.prefetch_batches.is_some_and(|batches| batches < MIN_DIVISIBLE);
    let has_busy_lane = own.count() > 0;
    if calls.len() - replaced >= plan.concurrency || (may_be_blocked && has_busy_lane) {
        return None;
    }
    let shard = |run: &Run| timeline.records[run.record].id.shard_id;
    let lane = |run: &Run| timeline.lane(worker, run.record);
    let conflicts =
        |run: &Run, other: &Run| other.worker == worker && lane(run).is_some() && lane(run) == lane(other);
    let free: Vec<&Run> =
        waiting.iter().copied().filter(|run| !running.iter().any(|other| conflicts(run, other))).collect();
    // The worker owns its share of the shards, so it owns one of these if the other workers cannot own them all.
    let shards = timeline.plan.shards as usize;
    let with_work: BTreeSet<u64> = free.iter().map(|run| shard(run)).collect();
    let owns_any = shared || with_work.len() > shards - shards / live_workers;
    free.iter().find(|run| run.worker == worker).or(free.first().filter(|_| owns_any)).copied()
}
