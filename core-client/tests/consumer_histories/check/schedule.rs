//! Rule 11: no record starts before its due time. Between faults, it starts within a second if all workers are free.
//!
//! Rule 5 covers busy workers, small windows, slow links and the filling of batches.

use super::{
    Rule, Violation,
    timeline::{Period, Timeline},
    waits::Wait,
};
use crate::consumer_histories::plan::ms;

pub fn check(timeline: &Timeline<'_>, waits: &[Wait<'_>], found: &mut Vec<Violation>) {
    let plan = timeline.plan;
    let is_unlimited =
        !plan.real_time && plan.rate.is_none() && plan.subscription.window as usize >= plan.records.len();
    for wait in waits.iter().filter(|wait| !plan.records[wait.run.record].delay.is_zero()) {
        let (run, Period(earliest, due)) = (wait.run, timeline.records[wait.run.record].due);
        let mut violated = |kind, due| {
            found.push(Violation::of_start(Rule::Schedule, kind, run, format!("but it is due at {due:.3?}")))
        };
        if run.start < earliest {
            violated("a record starts early", earliest);
        }
        let (second, worker) = (Period(due, due + ms(1000)), &timeline.workers[run.worker]);
        if is_unlimited
            && run.start > second.1
            && wait.eligible.max(wait.calm).max(worker.joined()) <= due
            && plan.workers[run.worker].batch.is_none()
            && !timeline.runs.iter().any(|other| Period(other.start, other.end).overlaps(second))
        {
            violated("a record starts late", due);
        }
    }
}
