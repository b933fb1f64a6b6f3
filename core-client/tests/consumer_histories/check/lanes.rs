//! Rule 10: a worker keeps to its `concurrency` and its order, also while the server limits a hot shard or key.
//!
//! A lane is a shard or a key, whichever the worker orders by. It runs one call at a time, apart from overdue ones.
//! Between faults, its first deliveries start in order, except for those of a shard whose keys wait for a failed
//! record, for another worker or under strict order.

use super::{Rule, Violation, timeline::Timeline, waits::Wait};
use crate::consumer_histories::{history::Outcome, plan::Ordering};
use std::collections::BTreeSet;

pub fn check(timeline: &Timeline<'_>, waits: &[Wait<'_>], found: &mut Vec<Violation>) {
    let workers = &timeline.plan.workers;
    let has_failures = timeline.runs.iter().any(|run| run.outcome != Outcome::Acked);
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
        let Some(lane) = timeline.lane(run.worker, run.record) else { continue };
        let is_in_lane = |record| timeline.lane(run.worker, record) == Some(lane);
        if let Some(other) = running.iter().find(|other| is_in_lane(other.record)) {
            violated("a lane runs twice at once", format!("while it runs r{}", other.record));
        }
        let may_hold_keys = has_failures || workers.len() > 1 || timeline.plan.subscription.strict_order;
        let may_reorder =
            may_hold_keys && (worker.ordering == Ordering::Shard || !timeline.is_ordered(run.record));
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
