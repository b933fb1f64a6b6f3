//! Rule 9: the status gives a reason while a record has waited for more than a few seconds, eligible or not.
//!
//! Workers report their state with a delay, so one status without a reason is tolerated.

use super::{IDLE_LIMIT, Rule, Violation, timeline::Timeline, waits::Wait};

pub fn check(timeline: &Timeline<'_>, waits: &[Wait<'_>], found: &mut Vec<Violation>) {
    for (first, second) in timeline.statuses.iter().zip(timeline.statuses.iter().skip(1)) {
        if first.1.iter().chain(&second.1).any(|reason| reason != "scheduled") {
            continue;
        }
        let unexplained = waits.iter().find(|wait| {
            let due = timeline.records[wait.run.record].due.1;
            let since = wait.previous.map_or(due, |previous| previous.end).max(wait.calm);
            since + IDLE_LIMIT <= first.0 && second.0 + timeline.transit < wait.run.start
        });
        if let Some(Wait { run, .. }) = unexplained {
            let detail =
                format!("r{} waits until w{} starts it at {:.3?}", run.record, run.worker, run.start);
            let kind = "the status has no reason";
            found.push(Violation {
                rule: Rule::Status,
                kind,
                at: second.0,
                record: Some(run.record),
                detail,
            });
        }
    }
}
