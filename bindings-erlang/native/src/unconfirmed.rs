//! The sequence numbers that a named producer was given and may not have stored.

use hstreamdb::{AppendOutcome, Completion, Error, ErrorKind};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};

/// The numbers by call. Pending calls are bounded by the producer's buffer, and the first failure stops it.
#[derive(Clone, Default)]
pub struct Unconfirmed(Arc<Mutex<BTreeMap<u64, Vec<u64>>>>);

impl Unconfirmed {
    /// Keeps the numbers of a call until `done` learns that its records are stored.
    pub fn track(&self, sequences: Vec<u64>, done: Completion) -> Completion {
        let call = {
            let mut calls = self.0.lock();
            let call = calls.last_key_value().map_or(0, |(last, _)| last + 1);
            calls.insert(call, sequences);
            call
        };
        let calls = self.0.clone();
        Box::new(move |outcome: AppendOutcome| {
            {
                let mut calls = calls.lock();
                let missing = missing(&calls.remove(&call).unwrap_or_default(), &outcome);
                if !missing.is_empty() {
                    calls.insert(call, missing);
                }
            }
            done(outcome);
        })
    }

    pub fn numbers(&self) -> Vec<u64> {
        self.0.lock().values().flatten().copied().collect()
    }
}

fn missing(sequences: &[u64], outcome: &AppendOutcome) -> Vec<u64> {
    let failed = outcome.errors.iter().filter(|(_, error)| can_be_repeated(error));
    failed.filter_map(|(positions, _)| sequences.get(positions.clone())).flatten().copied().collect()
}

/// A record that is too large or has a wrong number would fail again.
fn can_be_repeated(error: &Error) -> bool {
    error.kind() != ErrorKind::InvalidArgument || error.may_have_been_applied()
}
