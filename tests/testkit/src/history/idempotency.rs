//! Checks the idempotency keys of a history, which must be shorter than the stream's window.

use super::event::{Event, Id, Outcome};
use super::violation::Violation;
use std::collections::{BTreeMap, HashMap, HashSet};

/// Returns the violations, given the records that are stored at the end.
pub(super) fn check(events: &[Event], kept: &BTreeMap<Id, u64>) -> Vec<Violation> {
    let stored: HashSet<u64> = kept.values().copied().collect();
    let (mut keys, mut originals, mut violations) = (HashMap::new(), HashMap::new(), Vec::new());
    for event in events {
        match *event {
            Event::Keyed { record, key } => {
                keys.insert(record, key);
                if stored.contains(&record)
                    && let Some(first) = originals.insert(key, record)
                {
                    violations.push(Violation::KeyStoredTwice { first, second: record });
                }
            }
            Event::Resolved { record, outcome: Outcome::Duplicate } => {
                // Only the appends that have begun so far can be its original.
                let original = keys.get(&record).and_then(|key| originals.get(key));
                if original.is_none() || stored.contains(&record) {
                    violations.push(Violation::FalseDuplicate { record });
                }
            }
            _ => {}
        }
    }
    violations
}
