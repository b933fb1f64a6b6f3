//! Rule 4: a consumer never runs one record twice at once, and starts no skipped record once it has learned of a seek.
//!
//! A consumer has learned of a seek when it reconnects or reports `SubscriptionReplaced` after losing its session to
//! the seek, and at the latest when its lease has lapsed. A pulled record may return after a seek while the
//! application still holds it, also if the seek moved other shards only: it ends every delivery of the subscription.

use super::{
    LEASE, Rule, Violation,
    timeline::{Period, Seek, Timeline},
};
use crate::consumer_histories::plan::Api;
use std::time::Duration;

pub fn check(timeline: &Timeline<'_>, found: &mut Vec<Violation>) {
    for (run, before) in timeline.starts() {
        let is_pulled = timeline.plan.workers[run.worker].api == Api::Pull;
        let running = before.iter().find(|other| {
            (other.worker, other.record) == (run.worker, run.record)
                && other.end > run.start
                && !(is_pulled && timeline.has_seek_in(Period(other.session, run.start)))
        });
        if let Some(running) = running {
            let reason = format!("while its call {} still runs it", running.call);
            found.push(Violation::of_start(Rule::Exclusion, "a record runs twice at once", run, reason));
        }
        if let Some((seek, true)) = timeline.last_seek(run.record, run.start) {
            let learned = learned(timeline, run.worker, seek);
            if learned < run.start {
                let reason = format!("although it learned of the seek by {learned:.3?}");
                found.push(Violation::of_start(Rule::Exclusion, "a skipped record starts", run, reason));
            }
        }
    }
}

fn learned(timeline: &Timeline<'_>, worker: usize, seek: &Seek) -> Duration {
    let (worker, Period(began, ended)) = (&timeline.workers[worker], seek.period);
    let lapsed = ended + LEASE + timeline.transit;
    let Some(gap) = worker.gaps.iter().find(|gap| gap.0 >= began && gap.1 >= ended) else { return lapsed };
    let replaced = worker.replacements.iter().copied().filter(|at| *at >= gap.0.max(ended));
    replaced.fold(lapsed.min(gap.1), Duration::min)
}
