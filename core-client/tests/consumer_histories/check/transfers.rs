//! Rule 7: the server sends a record about once per run, and moves it only to a worker that starts it sooner.
//!
//! A transfer is unused if the record arrives again before it starts. That is expected at a fault, when its worker
//! stops or loses the shard, and once for a record that an ordered worker returns to make room for other keys. Any
//! other unused transfer is a move. The server cannot know when a job will end, so one job and a tenth of the bytes may
//! move in vain.
//!
//! A worker also returns the records behind a failed one of their key. Those transfers grow no faster than the runs.
//!
//! A worker postpones the record of a call that it has abandoned, with growing delays, until an idle worker takes it.
//! It also postpones a crashing record while it runs another.

use super::{
    RECOVERY, Rule, Violation,
    timeline::{Arrival, Period, Timeline},
    waits::barred_time,
};
use crate::consumer_histories::{history::Outcome, plan::Ordering};
use std::collections::{BTreeMap, BTreeSet};

/// About what a record takes on the wire apart from its padding.
const OVERHEAD_BYTES: usize = 30;

/// The server sends this many records of a key when its failed record is settled.
const SENT_AFTER_FAILURE: usize = 16;

pub fn check(timeline: &Timeline<'_>, found: &mut Vec<Violation>) {
    let plan = timeline.plan;
    let faults = timeline.disruptions().into_iter().map(|fault| Period(fault.0, fault.1 + RECOVERY));
    let reassignments =
        timeline.reassignments().map(|at| Period(at, at + plan.transfer_time(1 << 20) + timeline.transit));
    let excuses = Vec::from_iter(faults.chain(reassignments));
    let bytes = |record: usize| plan.records[record].bytes + OVERHEAD_BYTES;
    let mut vain = Vec::new();
    let mut returned = Vec::new();
    // The sizes of those records, by the worker and the time of their unused arrival.
    let mut jobs = BTreeMap::<_, Vec<usize>>::new();
    for (record, arrivals) in timeline.arrivals.iter().enumerate() {
        let (mut moves, mut has_made_room) = (0, BTreeSet::new());
        for (first, next) in arrivals.iter().zip(arrivals.iter().skip(1)) {
            let between = Period(first.at, next.at);
            if timeline.runs_of(record).any(|run| (first.at..next.at).contains(&run.start)) {
                moves = 0;
                continue;
            }
            if timeline.workers[first.worker].left <= next.at
                || is_postponed(timeline, record, *first, *next)
                || is_kept_apart(timeline, record, *first)
                || excuses.iter().any(|excuse| excuse.overlaps(between))
            {
                continue;
            }
            if follows_failure(timeline, record, *first, *next) {
                returned.push((next.at, record));
                continue;
            }
            if timeline.lane(first.worker, record).is_some() && has_made_room.insert(first.worker) {
                continue;
            }
            moves += 1;
            if !is_occupied(timeline, record, *first, *next) {
                vain.push((next.at, record));
                jobs.entry((first.worker, first.at)).or_default().push(bytes(record));
            }
            // Each worker may have begun a long job just before the record's turn.
            if moves == plan.workers.len() + 2 {
                let (kind, detail) =
                    ("a record is passed around", format!("r{record} has moved {moves} times"));
                found.push(Violation {
                    rule: Rule::Transfers,
                    kind,
                    at: next.at,
                    record: Some(record),
                    detail,
                });
            }
        }
    }
    let failures = timeline.runs.iter().filter(|run| run.outcome != Outcome::Acked).count();
    let allowed = timeline.records.len() + timeline.runs.len() + SENT_AFTER_FAILURE * failures;
    if let Some(&(at, record)) = returned.get(allowed) {
        let kind = "failures send their keys again and again";
        let detail = format!("{} records have returned for {failures} failures", returned.len());
        found.push(Violation { rule: Rule::Transfers, kind, at, record: Some(record), detail });
    }
    let needed = timeline.runs.iter().map(|run| bytes(run.record));
    let batches = jobs.iter().filter_map(|((worker, _), sizes)| {
        let limits = plan.workers[*worker].batch?;
        Some(sizes.iter().take(limits.records).sum::<usize>().min(limits.bytes))
    });
    let (largest, needed) = (needed.clone().chain(batches).max().unwrap_or(0), needed.sum::<usize>());
    let wasted: usize = vain.iter().map(|(_, record)| bytes(*record)).sum();
    if let Some(&(at, record)) = vain.iter().min().filter(|_| wasted > largest + needed / 10) {
        let detail = format!("{} moves of {wasted} bytes gain nothing; the runs need {needed}", vain.len());
        let kind = "records move in vain";
        found.push(Violation { rule: Rule::Transfers, kind, at, record: Some(record), detail });
    }
}

/// Returns whether another record of the same key has failed at the first worker while this one was on its way or
/// there.
fn follows_failure(timeline: &Timeline<'_>, record: usize, first: Arrival, next: Arrival) -> bool {
    let sent = first.at.saturating_sub(2 * timeline.transit + timeline.plan.transfer_time(1 << 20));
    timeline.runs.iter().any(|run| {
        run.worker == first.worker
            && run.outcome != Outcome::Acked
            && timeline.records[run.record].key == timeline.records[record].key
            && Period(run.start, run.end).overlaps(Period(sent, next.at))
    })
}

/// Returns whether a record was rightly postponed, because an abandoned call of the first worker still had it.
fn is_postponed(timeline: &Timeline<'_>, record: usize, first: Arrival, next: Arrival) -> bool {
    let is_idle = |worker: usize| {
        (timeline.workers[worker].joined()..timeline.workers[worker].left).contains(&first.at)
            && !timeline.runs.iter().any(|run| {
                run.worker == worker && Period(run.start, run.end).overlaps(Period(first.at, next.at))
            })
    };
    let mut running = timeline
        .runs_of(record)
        .filter(|run| run.worker == first.worker && (run.overdue..run.end).contains(&first.at));
    running.any(|run| next.at - first.at + timeline.transit >= barred_time(run, first.at))
        && !(timeline.plan.subscription.shared
            && next.worker == first.worker
            && (0..timeline.workers.len()).any(is_idle))
}

/// Returns whether the first worker could not have started a record before it arrived at another one: its handlers or
/// the record's key were still busy with work that came earlier.
fn is_occupied(timeline: &Timeline<'_>, record: usize, first: Arrival, next: Arrival) -> bool {
    let plan = &timeline.plan.workers[first.worker];
    let mut running = timeline.runs.iter().filter(|run| {
        run.worker == first.worker
            && (run.start..run.end).contains(&next.at)
            && (timeline.precedes(run.record, record)
                || timeline.arrivals[run.record].iter().any(|arrival| arrival.at <= first.at))
    });
    let key = |record: usize| timeline.records[record].key;
    first.worker != next.worker
        && (BTreeSet::from_iter(running.clone().map(|run| run.call)).len() >= plan.concurrency
            || (plan.ordering == Ordering::Key && running.any(|run| key(run.record) == key(record))))
}

/// Returns whether a record that was lost with two workers has arrived beside another such record.
fn is_kept_apart(timeline: &Timeline<'_>, record: usize, arrival: Arrival) -> bool {
    let is_crashing = |record| timeline.lost_runs(record, arrival.at).count() >= 2;
    let period = Period(arrival.at, arrival.at + timeline.transit);
    is_crashing(record)
        && timeline.runs.iter().any(|run| {
            run.worker == arrival.worker
                && Period(run.start, run.end).overlaps(period)
                && is_crashing(run.record)
        })
}
