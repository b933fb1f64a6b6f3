//! Rule 13: while a shared subscription is paused, no record starts.
//!
//! A worker needs the time of a transit to learn of the pause, and a link that works.

use super::{
    Rule, Violation,
    timeline::{Period, Timeline},
};

pub fn check(timeline: &Timeline<'_>, found: &mut Vec<Violation>) {
    if !timeline.plan.subscription.shared {
        return;
    }
    for &Period(began, ended) in &timeline.pauses {
        let known = began + timeline.transit;
        for run in timeline.runs.iter().filter(|run| (known..ended).contains(&run.start)) {
            let faults = &timeline.workers[run.worker].faults;
            let is_cut_off = faults.iter().any(|fault| fault.overlaps(Period(began, run.start)));
            if !is_cut_off {
                let reason = format!("although the subscription is paused since {began:.3?}");
                found.push(Violation::of_start(Rule::Pauses, "a record starts in a pause", run, reason));
            }
        }
    }
}
