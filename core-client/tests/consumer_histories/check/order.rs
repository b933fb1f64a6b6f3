//! Rule 2: a record of an ordered key starts only when the earlier ones are settled, or ahead of it in the same batch
//! or loop. If an earlier one runs again, so do the later ones, so a key always ends on its newest record.
//!
//! On a shared subscription, no record starts after a later one of its key, unless a seek or a crash of the server lost
//! its acknowledgement.
//!
//! No record starts while another call still runs its key, if that call's worker has kept its session or has
//! reconnected within a lease of a new owner's start.
//!
//! Order is judged by starts. A trimmed record may start late, because a consumer may have buffered it. So may a
//! record of a session that predates a seek. Rule 5 checks that no other record waits for a failed one.

use super::{
    LEASE, Rule, Violation,
    timeline::{NEVER, Period, Run, Timeline},
};
use crate::consumer_histories::{history::Outcome, plan::Api};

pub fn check(timeline: &Timeline<'_>, found: &mut Vec<Violation>) {
    let mut violated =
        |kind, run: &Run, reason| found.push(Violation::of_start(Rule::Order, kind, run, reason));
    for (run, before) in timeline.starts().filter(|(run, _)| timeline.is_ordered(run.record)) {
        if timeline.plan.subscription.shared
            && let Some(later) = later_start(timeline, run, before)
        {
            let reason = format!("after w{} started r{} at {:.3?}", later.worker, later.record, later.start);
            violated("a record starts after a later one", run, reason);
        }
        if let Some(other) = before.iter().find(|other| holds_key(timeline, other, run)) {
            let reason = format!("while w{} runs r{} until {:.3?}", other.worker, other.record, other.end);
            violated("a key runs twice at once", run, reason);
        }
        if let Some(open) = open_predecessor(timeline, run, before) {
            violated("a record overtakes an open one", run, format!("before r{open} is settled"));
        }
        let is_last = timeline.runs_of(run.record).next_back().is_some_and(|last| std::ptr::eq(last, run));
        if is_last && let Some(later) = unrepeated_successor(timeline, run) {
            violated("a key ends on an old record", run, format!("after the last run of r{later}"));
        }
    }
}

/// Returns a later record of the key whose last run precedes `run`, which is the last one of its record.
fn unrepeated_successor(timeline: &Timeline<'_>, run: &Run) -> Option<usize> {
    let record = &timeline.records[run.record];
    let is_given_up = record.is_dead_letter && run.outcome != Outcome::Acked;
    if is_given_up
        || record.trimmed <= run.start
        || timeline.sought_in(run.record, Period(run.session, run.start))
    {
        return None;
    }
    (0..timeline.records.len()).find(|&later| {
        let is_successor = timeline.records[later].key == record.key && timeline.precedes(run.record, later);
        // A record that never started is a matter for rule 1.
        let ran_before = || timeline.runs_of(later).next_back().is_some_and(|last| last.call < run.call);
        is_successor && ran_before() && !is_removed(timeline, later, NEVER)
    })
}

/// Returns whether `holder` should have kept `run` from starting.
fn holds_key(timeline: &Timeline<'_>, holder: &Run, run: &Run) -> bool {
    let (worker, period) = (&timeline.workers[holder.worker], Period(holder.session, run.start));
    let reconnects = |outage: Period| {
        worker.gaps.iter().any(|gap| outage.0 < gap.1 && gap.1 + timeline.transit <= outage.1 + LEASE)
    };
    holder.end > run.start
        && holder.call != run.call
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

/// Returns an earlier record of the key that was never acknowledged or removed, and is not ahead in the same batch or
/// loop.
fn open_predecessor(timeline: &Timeline<'_>, run: &Run, before: &[Run]) -> Option<usize> {
    (0..timeline.records.len()).filter(|other| timeline.precedes(*other, run.record)).find(|&earlier| {
        let is_ack = |other: &Run| {
            other.record == earlier && other.outcome == Outcome::Acked && other.end <= run.start
        };
        let is_ahead = |other: &Run| {
            let is_in_loop = other.worker == run.worker
                && timeline.plan.workers[run.worker].api == Api::Pull
                && (other.end >= run.start || other.outcome == Outcome::Failed);
            let is_together = other.call == run.call || is_in_loop;
            other.record == earlier && is_together && !timeline.plan.subscription.shared
        };
        timeline.records[earlier].key == timeline.records[run.record].key
            && !before.iter().any(|other| is_ack(other) || is_ahead(other))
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
