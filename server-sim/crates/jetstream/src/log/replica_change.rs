//! The direction of a change of replica counts, and its outcome for the operator.

use crate::failure::NOTHING_CHANGED;
use hstream_store::{Result, StoreError};
use std::collections::BTreeMap;

/// Whether replicas are added or removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Up,
    Down,
}

impl Direction {
    /// Whether `count` is at or beyond `wanted`.
    pub fn has_reached(self, count: u64, wanted: u32) -> bool {
        match self {
            Direction::Up => count >= wanted.into(),
            Direction::Down => count <= wanted.into(),
        }
    }
}

/// The effect of a change on one NATS stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    Changed,
    /// NATS has the new count, and the metadata may still have the old one.
    Unrecorded,
    Unknown,
    Unchanged,
}

/// A change of one NATS stream that did not complete.
#[derive(Debug)]
pub struct Failure {
    pub effect: Effect,
    pub cause: StoreError,
}

/// Combines the outcomes of the streams. The error says what happened to each of them, and has the first cause.
pub fn summarize(direction: Direction, outcomes: Vec<(&str, Result<(), Failure>)>) -> Result<()> {
    let mut streams = BTreeMap::<Effect, Vec<&str>>::new();
    let mut first = None;
    for (stream, outcome) in outcomes {
        let effect = outcome.as_ref().map_or_else(|failure| failure.effect, |()| Effect::Changed);
        streams.entry(effect).or_default().push(stream);
        first = first.or(outcome.err());
    }
    let Some(Failure { cause, .. }) = first else { return Ok(()) };
    let changed = match direction {
        Direction::Up => "added to",
        Direction::Down => "removed from",
    };
    let clauses = streams.iter().map(|(effect, streams)| {
        let streams = streams.join(", ");
        match effect {
            Effect::Changed => format!("replicas were {changed} {streams}"),
            Effect::Unrecorded => {
                format!("replicas were {changed} {streams}, but the new count may not be recorded")
            }
            Effect::Unknown => format!("replicas may have been {changed} {streams}"),
            Effect::Unchanged => format!("no replicas were {changed} {streams}"),
        }
    });
    let effects = clauses.collect::<Vec<_>>().join("; ");
    // A cause speaks only for its own request.
    let text = |cause: &str| {
        let cause = cause.strip_suffix(NOTHING_CHANGED).unwrap_or(cause).trim_end_matches("; ");
        format!("{cause}; {effects}; repeat the call to complete it")
    };
    Err(match cause {
        StoreError::Unreachable(cause) => StoreError::Unreachable(text(&cause)),
        cause => StoreError::Io(text(&cause.to_string())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_reports_the_outcome_for_each_stream() {
        let failed = |effect| {
            Err(Failure { effect, cause: StoreError::Unreachable(format!("no answer; {NOTHING_CHANGED}")) })
        };
        assert_eq!(summarize(Direction::Up, vec![("a", Ok(()))]), Ok(()));
        let outcomes = vec![
            ("a", failed(Effect::Unchanged)),
            ("b", Ok(())),
            ("c", failed(Effect::Unrecorded)),
            ("d", Ok(())),
            ("e", failed(Effect::Unknown)),
        ];
        assert_eq!(
            summarize(Direction::Up, outcomes).unwrap_err().to_string(),
            "the store cannot be reached: no answer; replicas were added to b, d; replicas were added to c, but the new count may \
             not be recorded; replicas may have been added to e; no replicas were added to a; repeat the call to complete it"
        );
    }

    #[test]
    fn a_full_account_after_a_change_is_not_reported_as_a_refusal() {
        let full = Failure { effect: Effect::Unrecorded, cause: StoreError::DiskFull("limit".to_owned()) };
        assert!(matches!(summarize(Direction::Up, vec![("a", Err(full))]), Err(StoreError::Io(_))));
    }
}
