//! Rule 10: a worker keeps to its `concurrency` and its order, also while the server limits a hot shard or key.
//!
//! A lane is a shard or a key, whichever the worker orders by. It runs one call at a time, apart from overdue ones.
//! Between faults, its first deliveries start in order, unless workers share it, or strict order or a failed record
//! holds some back.
//! When a worker stops, the next owner of a shard waits for its busy lanes. For pulls, those are whole shards.

use super::{
    RECOVERY, Rule, Violation,
    timeline::{Period, Run, Timeline},
    waits::Wait,
};
use crate::consumer_histories::plan::Ordering;
use std::collections::BTreeSet;

pub fn check(timeline: &Timeline<'_>, waits: &[Wait<'_>], found: &mut Vec<Violation>) {
    let (subscription, workers) = (&timeline.plan.subscription, &timeline.plan.workers);
    for (index, wait) in waits.iter().enumerate() {
        let (run, worker) = (wait.run, &workers[wait.run.worker]);
        let mut violated = |kind, reason| found.push(Violation::of_start(Rule::Lanes, kind, run, reason));
        let mut before =
            waits[..index].iter().map(|other| other.run).filter(|other| other.worker == run.worker);
        let running = Vec::from_iter(
            before.clone().filter(|other| other.end.min(other.overdue) > run.start && other.call != run.call),
        );
        let calls = BTreeSet::from_iter(running.iter().map(|other| other.call));
        if calls.len() >= worker.concurrency {
            violated("too many calls", format!("beside the calls {calls:?}"));
        }
        if let Some(other) = timeline.runs[..index].iter().find(|other| is_awaited(timeline, other, run)) {
            violated("a stop breaks the order", format!("while w{} runs r{}", other.worker, other.record));
        }
        let Some(lane) = timeline.lane(run.worker, run.record) else { continue };
        let is_in_lane = |record| timeline.lane(run.worker, record) == Some(lane);
        if let Some(other) = running.iter().find(|other| is_in_lane(other.record)) {
            violated("a lane runs twice at once", format!("while it runs r{}", other.record));
        }
        let may_reorder = (subscription.shared && workers.len() > 1)
            || ((subscription.strict_order || timeline.plan.has_holds) && worker.ordering == Ordering::Shard);
        if wait.previous.is_none()
            && !may_reorder
            && let Some(later) = before.find(|other| {
                timeline.precedes(run.record, other.record)
                    && other.start > wait.calm
                    && is_in_lane(other.record)
            })
        {
            violated("a lane is out of order", format!("after r{} at {:.3?}", later.record, later.start));
        }
    }
}

/// Returns whether `run` had to wait for the call of a stopping worker. A fault or a join may have moved the shard
/// first.
fn is_awaited(timeline: &Timeline<'_>, holder: &Run, run: &Run) -> bool {
    let may_have_moved = || {
        let before_stop = Period(
            holder.start.saturating_sub(timeline.transit),
            timeline.workers[holder.worker].left + timeline.transit,
        );
        let mut others = timeline.workers.iter().enumerate().filter(|(number, _)| *number != holder.worker);
        others.any(|(_, other)| before_stop.overlaps(Period(other.joined(), other.joined())))
            || timeline
                .disruptions()
                .iter()
                .any(|fault| fault.0 <= run.start && holder.start <= fault.1 + RECOVERY)
    };
    holder.end.min(holder.overdue) > run.start
        && timeline.holds_through_stop(holder, run)
        && !may_have_moved()
}
