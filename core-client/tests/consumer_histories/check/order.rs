//! Rule 2: under strict order, no record of a key starts after a later one has started, unless a seek or a crash of
//! the server lost its acknowledgement. A key always ends on its newest record.
//!
//! No record starts while a handler still runs its key, if that handler's worker has kept its session or has
//! reconnected within a lease of a new owner's start.
//!
//! Order is judged by starts. A trimmed record may start late, because a consumer may have buffered it. So may a
//! record of a session that predates a seek.
//!
//! With holds, no later record of a key starts from a failure until that record has an outcome or the limit has passed.
//! That is also so across a stop or a move of its shard, but not across a fault. The hold does end then. Rule 5 checks
//! that no handler idles beside another key's record meanwhile.

use super::{
    LEASE, RECOVERY, Rule, Violation,
    timeline::{NEVER, Period, Run, Timeline},
};
use crate::consumer_histories::{
    history::Outcome,
    plan::{Api, HOLD_LIMIT, ms},
};

pub fn check(timeline: &Timeline<'_>, found: &mut Vec<Violation>) {
    if timeline.plan.has_holds {
        check_holds(timeline, found);
    }
    if !timeline.plan.subscription.strict_order {
        return;
    }
    for (run, before) in timeline.starts() {
        if let Some(later) = later_start(timeline, run, before) {
            let reason = format!("after w{} started r{} at {:.3?}", later.worker, later.record, later.start);
            found.push(Violation::of_start(Rule::Order, "a record starts after a later one", run, reason));
        }
        if let Some(other) = before.iter().find(|other| holds_key(timeline, other, run)) {
            let reason = format!("while w{} runs r{} until {:.3?}", other.worker, other.record, other.end);
            found.push(Violation::of_start(Rule::Order, "a key runs twice at once", run, reason));
        }
        if let Some(open) = open_predecessor(timeline, run, before) {
            let reason = format!("before r{open} is settled");
            found.push(Violation::of_start(Rule::Order, "a record overtakes an open one", run, reason));
        }
    }
    for key in 0..timeline.plan.keys {
        let Some(last) = timeline.runs.iter().rfind(|run| timeline.records[run.record].key == key) else {
            continue;
        };
        let due = timeline
            .records
            .iter()
            .enumerate()
            .filter(|(_, record)| record.key == key && record.due.0 <= timeline.finished);
        let Some((newest, _)) = due.max_by_key(|(_, record)| record.due.1) else { continue };
        let is_excused = is_removed(timeline, newest, NEVER)
            || timeline.records[last.record].trimmed <= last.start
            || timeline.sought_in(last.record, Period(last.session, last.start));
        // A newest record that never started is a matter for rule 1.
        if timeline.precedes(last.record, newest) && !is_excused && timeline.runs_of(newest).next().is_some()
        {
            let reason = format!("last, but the newest record is r{newest}");
            found.push(Violation::of_start(Rule::Order, "a key ends on an old record", last, reason));
        }
    }
}

fn check_holds(timeline: &Timeline<'_>, found: &mut Vec<Violation>) {
    let faults = timeline.disruptions();
    for (index, failed) in timeline.runs.iter().enumerate().filter(|(_, run)| run.has_failed) {
        let key = timeline.records[failed.record].key;
        let is_of_key = |run: &&Run| timeline.records[run.record].key == key;
        let before = Vec::from_iter(timeline.runs[..index].iter().filter(is_of_key));
        if !begins_hold(timeline, failed, &before) {
            continue;
        }
        let limit = failed.end + HOLD_LIMIT;
        let is_calm =
            |run: &&Run| !faults.iter().any(|fault| fault.0 <= run.end && failed.start <= fault.1 + RECOVERY);
        let is_over = |run: &Run| !run.has_failed && run.outcome != Outcome::Dropped;
        for run in timeline.runs[index + 1..].iter().filter(is_of_key).take_while(is_calm) {
            if run.record != failed.record {
                let is_later = timeline.precedes(failed.record, run.record);
                if is_later && run.start < limit && !outlasts_handover(timeline, failed.record, run) {
                    let reason = format!("although r{} has failed at {:.3?}", failed.record, failed.end);
                    found.push(Violation::of_start(
                        Rule::Order,
                        "a record overtakes a held one",
                        run,
                        reason,
                    ));
                    break;
                }
            } else if is_over(run) || run.overdue != NEVER {
                break;
            } else if run.start >= limit {
                // The time starts again when the record moves.
                let has_moved =
                    timeline.reassignments().any(|at| failed.start <= at + LEASE && at <= run.end);
                if matches!(run.outcome, Outcome::Held(_)) && !has_moved {
                    let reason = format!("and holds it again, although it has failed at {:.3?}", failed.end);
                    found.push(Violation::of_start(Rule::Order, "a hold outlasts its limit", run, reason));
                }
                break;
            }
        }
    }
}

/// Returns whether a failed run must keep its place, given the earlier runs of its key.
fn begins_hold(timeline: &Timeline<'_>, failed: &Run, before: &[&Run]) -> bool {
    let is_first = !before.iter().any(|run| run.record == failed.record);
    let is_overtaken = before.iter().any(|run| timeline.precedes(failed.record, run.record));
    // After a hold has expired, the failures of its key are nacked until one of its records succeeds.
    let of_worker = before.iter().rev().filter(|run| run.worker == failed.worker);
    let mut since_success = of_worker.take_while(|run| run.outcome != Outcome::Acked);
    let has_expired = since_success.any(|run| run.has_failed && run.outcome == Outcome::Nacked(None));
    is_first && !is_overtaken && !has_expired && failed.overdue == NEVER
}

/// Returns whether a call of `record` ran on for so long after a worker had joined that its shard moved without it.
fn outlasts_handover(timeline: &Timeline<'_>, record: usize, later: &Run) -> bool {
    let mut moves = timeline.reassignments().filter(|at| *at <= later.start);
    moves.any(|at| {
        let mut staying = timeline.runs_of(record).filter(|run| timeline.workers[run.worker].left != at);
        staying.any(|run| run.start <= at + timeline.transit && run.end > at + ms(750))
    })
}

/// Returns whether `holder` should have kept `run` from starting.
fn holds_key(timeline: &Timeline<'_>, holder: &Run, run: &Run) -> bool {
    let (worker, period) = (&timeline.workers[holder.worker], Period(holder.session, run.start));
    let reconnects = |outage: Period| {
        worker.gaps.iter().any(|gap| outage.0 < gap.1 && gap.1 + timeline.transit <= outage.1 + LEASE)
    };
    holder.end > run.start
        && timeline.records[holder.record].key == timeline.records[run.record].key
        && timeline.plan.workers[holder.worker].api != Api::Pull
        && timeline.records[holder.record.min(run.record)].trimmed > run.start
        && !timeline.has_seek_in(Period(holder.session.min(run.session), run.start))
        && !worker.faults.iter().any(|fault| fault.overlaps(period))
        && timeline.outages.iter().all(|(_, outage)| !outage.overlaps(period) || reconnects(*outage))
}

/// Returns a start of a later record of the key since the previous start of this one, if nothing excuses it.
fn later_start<'a>(timeline: &Timeline<'_>, run: &Run, before: &'a [Run]) -> Option<&'a Run> {
    let record = &timeline.records[run.record];
    let mut since_previous = before.iter().rev().take_while(|other| other.record != run.record);
    since_previous.find(|other| {
        timeline.precedes(run.record, other.record)
            && timeline.records[other.record].key == record.key
            && record.trimmed > run.start
            && !timeline.server_crashed_in(Period(other.session, run.start))
            && !timeline
                .seeks
                .iter()
                .any(|seek| seek.period.overlaps(Period(other.session.min(run.session), run.start)))
    })
}

/// Returns an earlier record of the key that was never acknowledged or removed.
fn open_predecessor(timeline: &Timeline<'_>, run: &Run, before: &[Run]) -> Option<usize> {
    (0..timeline.records.len()).filter(|other| timeline.precedes(*other, run.record)).find(|&earlier| {
        let is_ack = |other: &Run| {
            other.record == earlier && other.outcome == Outcome::Acked && other.end <= run.start
        };
        timeline.records[earlier].key == timeline.records[run.record].key
            && !before.iter().any(is_ack)
            && !is_removed(timeline, earlier, run.start)
    })
}

/// Returns whether a record was trimmed or skipped by `at`, or is a dead letter.
fn is_removed(timeline: &Timeline<'_>, record: usize, at: std::time::Duration) -> bool {
    let record = &timeline.records[record];
    record.is_dead_letter
        || (record.trimmed != NEVER && record.trimmed <= at)
        || timeline.seeks.iter().any(|seek| seek.period.0 <= at && seek.skips(record) == Some(true))
}
