//! Tracks the failed appends whose errors the application has not received, so that none is lost silently.
//!
//! The application receives an error from a receipt, a completion, `on_batch` or a flush. Successful appends cost
//! nothing here.

use crate::{
    error::{Error, ErrorKind, UnseenRecords},
    lock::Mutex,
};
use std::{
    collections::HashMap,
    io::{self, Write as _},
    ops::Range,
    sync::Arc,
};
use tracing::subscriber::NoSubscriber;

/// Minimum number of entries between two compactions.
const MIN_COMPACTION_INTERVAL: usize = 64;

/// The failures of one producer that the application has not seen. Clones share them.
///
/// When the last clone is dropped, the remaining failures are logged.
#[derive(Debug, Clone, Default)]
pub struct UnseenFailures(Arc<Mutex<FailureList>>);

#[derive(Debug, Default)]
struct FailureList {
    /// Oldest first. Compaction leaves one entry per shard, and those whose receipts the application still holds.
    entries: Vec<UnseenFailure>,
    compact_at: usize,
    is_disabled: bool,
}

#[derive(Debug)]
struct UnseenFailure {
    records: UnseenRecords,
    shard_id: Option<u64>,
    error: Error,
}

impl UnseenFailures {
    /// Registers `records` failed records, and returns the error for their receipts. Each receipt stands for
    /// `per_receipt` of them.
    pub(super) fn add(
        &self,
        error: &Error,
        shard_id: Option<u64>,
        records: usize,
        per_receipt: usize,
    ) -> Error {
        let mut list = self.0.lock();
        // The application knows the records that it has cancelled.
        if list.is_disabled || error.kind() == ErrorKind::Cancelled {
            return error.clone();
        }
        if list.entries.len() >= list.compact_at {
            list.compact();
        }
        let records = UnseenRecords::new(records as u64);
        list.entries.push(UnseenFailure { records: records.clone(), shard_id, error: error.clone() });
        error.clone().counted_in(records, per_receipt as u64)
    }

    /// Stops tracking, for a producer whose callers always wait for their outcome.
    pub(super) fn disable(&self) {
        self.0.lock().is_disabled = true;
    }

    /// Forgets the failures of one shard or of all shards, after a flush has failed.
    pub(super) fn flushed(&self, shard_id: Option<u64>) {
        self.0.lock().entries.retain(|entry| shard_id.is_some() && entry.shard_id != shard_id);
    }

    /// Removes all failures. Returns the first error, with the number of records in its message.
    pub fn take(&self) -> Option<Error> {
        summary(self.0.lock().entries.drain(..))
    }

    /// Removes and logs the failures whose receipts have been dropped.
    pub(super) fn log_unreachable(&self) {
        let lost = summary(self.0.lock().entries.extract_if(.., |entry| !entry.records.is_reachable()));
        log(lost);
    }
}

impl FailureList {
    /// Removes seen failures, and merges the unreachable ones of each shard.
    fn compact(&mut self) {
        let mut merged_at = HashMap::new();
        for entry in std::mem::take(&mut self.entries) {
            let is_reachable = entry.records.is_reachable();
            if entry.records.get() == 0 {
                continue;
            }
            let end = self.entries.len();
            let at = if is_reachable { end } else { *merged_at.entry(entry.shard_id).or_insert(end) };
            match self.entries.get_mut(at) {
                Some(first) => first.absorb(&entry),
                None => self.entries.push(entry),
            }
        }
        self.compact_at = 2 * self.entries.len() + MIN_COMPACTION_INTERVAL;
    }
}

impl Drop for FailureList {
    fn drop(&mut self) {
        log(summary(self.entries.drain(..)));
    }
}

impl UnseenFailure {
    fn absorb(&mut self, later: &UnseenFailure) {
        self.records = UnseenRecords::new(self.records.get() + later.records.get());
        if later.error.may_have_been_applied() && !self.error.may_have_been_applied() {
            self.error = self.error.clone().with_may_have_been_applied(true);
        }
    }
}

fn summary(entries: impl Iterator<Item = UnseenFailure>) -> Option<Error> {
    let all = entries.filter(|entry| entry.records.get() > 0).reduce(|mut first, later| {
        first.absorb(&later);
        first
    })?;
    let cause = all.error.message();
    let message = match all.records.get() {
        1 => format!("1 record failed and its result was not checked: {cause}"),
        records => format!("{records} records failed and their results were not checked; the first: {cause}"),
    };
    Some(all.error.with_message(message))
}

fn log(error: Option<Error>) {
    let Some(error) = error else { return };
    if tracing::dispatcher::get_default(tracing::Dispatch::is::<NoSubscriber>) {
        // Unlike `eprintln`, this does not panic if stderr is closed.
        let _ = writeln!(io::stderr(), "hstreamdb: {error}");
    } else {
        tracing::error!("{error}");
    }
}

/// The failures of one call, for a binding that may learn before or after the completion that the application has
/// seen them.
#[derive(Debug, Default)]
pub struct CallFailures(Mutex<(bool, Vec<Error>)>);

impl CallFailures {
    /// Keeps the errors of the call's [outcome](crate::AppendOutcome::errors).
    pub fn note(&self, errors: &[(Range<usize>, Error)]) {
        for (_, error) in errors {
            match &mut *self.0.lock() {
                (true, _) => error.mark_seen(),
                (false, noted) => noted.push(error.clone()),
            }
        }
    }

    /// Marks the errors as seen, including those that are noted later.
    pub fn mark_seen(&self) {
        let (_, noted) = std::mem::replace(&mut *self.0.lock(), (true, Vec::new()));
        noted.iter().for_each(Error::mark_seen);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(message: &str) -> Error {
        Error::new(ErrorKind::Timeout, "append").with_message(message)
    }

    #[test]
    fn the_summary_counts_unseen_records_and_has_the_first_of_their_errors() {
        let unseen = UnseenFailures::default();
        unseen.add(&error("seen"), Some(1), 5, 5).mark_seen();
        unseen.add(&error("partly seen"), Some(1), 3, 1).mark_seen();
        unseen.add(&error("flushed"), Some(2), 7, 7);
        unseen.add(&error("unclear").with_may_have_been_applied(true), None, 1, 1);
        unseen.add(&Error::new(ErrorKind::Cancelled, "append"), None, 9, 9);
        unseen.flushed(Some(2));
        let first = unseen.take().unwrap();
        assert_eq!(
            first.message(),
            "3 records failed and their results were not checked; the first: partly seen"
        );
        assert_eq!((first.kind(), first.may_have_been_applied()), (ErrorKind::Timeout, true));
        assert!(unseen.take().is_none());
    }

    #[test]
    fn memory_is_bounded_and_the_count_stays_exact() {
        let unseen = UnseenFailures::default();
        let held = unseen.add(&error("held"), Some(0), 1, 1);
        for number in 0..10_000 {
            unseen.add(&error("dropped"), Some(number % 3), 2, 2);
        }
        assert!(unseen.0.lock().entries.len() <= 2 * MIN_COMPACTION_INTERVAL);
        held.mark_seen();
        assert!(unseen.take().unwrap().message().starts_with("20000 records failed"));
    }

    #[test]
    fn a_call_can_be_seen_before_or_after_its_completion() {
        let (unseen, early, late) =
            (UnseenFailures::default(), CallFailures::default(), CallFailures::default());
        early.mark_seen();
        for call in [&early, &late] {
            call.note(&[(0..2, unseen.add(&error("refused"), None, 2, 2))]);
        }
        late.mark_seen();
        assert!(unseen.take().is_none());
    }
}
