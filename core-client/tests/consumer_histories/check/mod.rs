//! Checks a history against the rules for consumers. Each rule has a module, which states its tolerances.

mod batches;
mod blame;
mod exclusion;
mod fairness;
mod idleness;
mod lanes;
mod order;
mod outcomes;
mod pauses;
mod schedule;
mod settlement;
mod status;
mod timeline;
mod transfers;
mod waits;

use crate::consumer_histories::{
    history::{Entry, Event},
    plan::Plan,
};
use std::{fmt, time::Duration};
use timeline::{Run, Timeline};

/// The lease of a session.
pub const LEASE: Duration = Duration::from_secs(5);
/// Time after a fault until the rules for waits apply: the longest reconnect back-off, a lease and one second.
pub const RECOVERY: Duration = Duration::from_secs(11);
/// How long a handler may be idle while a record is eligible for it.
pub const IDLE_LIMIT: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// The round ends without a panic, without a failure of a call that must succeed, and within its target.
    Completion,
    Settlement,
    Order,
    Outcomes,
    Exclusion,
    Idleness,
    Fairness,
    Transfers,
    Batches,
    Status,
    Lanes,
    Schedule,
    Blame,
    Pauses,
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Rule::Completion => "rule 0, the round completes",
            Rule::Settlement => "rule 1, every record is settled",
            Rule::Order => "rule 2, a key stays in order",
            Rule::Outcomes => "rule 3, outcomes are kept",
            Rule::Exclusion => "rule 4, no double or skipped run",
            Rule::Idleness => "rule 5, no idle handler",
            Rule::Fairness => "rule 6, no record starves",
            Rule::Transfers => "rule 7, bytes are sent about once",
            Rule::Batches => "rule 8, batches follow their limits",
            Rule::Status => "rule 9, the status explains a wait",
            Rule::Lanes => "rule 10, a worker keeps its order",
            Rule::Schedule => "rule 11, a scheduled record is on time",
            Rule::Blame => "rule 12, only the cause of a failure pays for it",
            Rule::Pauses => "rule 13, a pause starts no record",
        })
    }
}

pub struct Violation {
    pub rule: Rule,
    pub kind: &'static str,
    pub at: Duration,
    pub record: Option<usize>,
    pub detail: String,
}

impl Violation {
    /// A violation by the start of `run`.
    fn of_start(rule: Rule, kind: &'static str, run: &Run, reason: String) -> Violation {
        let detail = format!("w{} starts r{} {reason}", run.worker, run.record);
        Violation { rule, kind, at: run.start, record: Some(run.record), detail }
    }
}

pub fn violations(plan: &Plan, entries: &[Entry]) -> Vec<Violation> {
    let mut found = Vec::new();
    for entry in entries {
        if let Event::Unexpected(detail) = &entry.event {
            let (kind, detail) = ("unexpected error", detail.clone());
            found.push(Violation { rule: Rule::Completion, kind, at: entry.at, record: None, detail });
        }
    }
    // The rules need the dead letters and the ids of all records.
    if let Some(timeline) = Timeline::of_finished(plan, entries) {
        for check in [
            settlement::check,
            order::check,
            outcomes::check,
            exclusion::check,
            transfers::check,
            pauses::check,
            check_target,
        ] {
            check(&timeline, &mut found);
        }
        let waits = waits::of(&timeline);
        for check in [
            idleness::check,
            fairness::check,
            batches::check,
            status::check,
            lanes::check,
            schedule::check,
            blame::check,
        ] {
            check(&timeline, &waits, &mut found);
        }
    }
    found
}

fn check_target(timeline: &Timeline<'_>, found: &mut Vec<Violation>) {
    let Some((target, at)) = timeline.plan.target.zip(timeline.runs.iter().map(|run| run.end).max()) else {
        return;
    };
    let taken = at - timeline.workers[0].joined();
    if taken > target {
        let detail = format!("the work takes {taken:.3?} instead of {target:.3?}");
        found.push(Violation { rule: Rule::Completion, kind: "too slow", at, record: None, detail });
    }
}
