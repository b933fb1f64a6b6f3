//! Rule 1: every record ends acknowledged, dead-lettered, trimmed or skipped by a seek, unless it is not due yet.
//!
//! After a seek back, a record needs a new acknowledgement. The server must agree, with a lag of 0.

use super::{
    Rule, Violation,
    timeline::{NEVER, Timeline},
};
use crate::consumer_histories::history::Outcome;

pub fn check(timeline: &Timeline<'_>, found: &mut Vec<Violation>) {
    let mut violated = |kind, record, detail| {
        found.push(Violation { rule: Rule::Settlement, kind, at: timeline.finished, record, detail })
    };
    let mut are_all_settled = true;
    for (number, record) in
        timeline.records.iter().enumerate().filter(|(_, record)| record.due.0 <= timeline.finished)
    {
        let seek = timeline.last_seek(number, NEVER);
        let since = seek.map(|(seek, _)| seek.period.0).unwrap_or_default();
        let is_acked = timeline.runs_of(number).any(|run| run.outcome == Outcome::Acked && run.end >= since);
        let is_skipped = seek.is_some_and(|(_, skips)| skips);
        if !(is_acked || is_skipped || record.is_dead_letter || record.trimmed != NEVER) {
            are_all_settled = false;
            let kind = if timeline.lag == 0 { "a record is lost" } else { "a record is stuck" };
            violated(kind, Some(number), format!("r{number} is open, and the lag is {}", timeline.lag));
        }
        if record.is_dead_letter && timeline.runs_of(number).next().is_none() {
            violated("a dead letter without an attempt", Some(number), format!("r{number} never started"));
        }
    }
    if are_all_settled && timeline.lag > 0 {
        violated(
            "the lag stays above 0",
            None,
            format!("all records are settled, but the lag is {}", timeline.lag),
        );
    }
}
