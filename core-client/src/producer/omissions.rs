//! The records that are left out of a batch, and their individual results.

use crate::{
    error::{Error, Result},
    record::RecordId,
};

/// The reason why a record is left out.
#[derive(Debug, Clone)]
pub(super) enum Omission {
    /// The shard has a record with the same idempotency key.
    Duplicate,
    /// The record at this earlier position has the same idempotency key.
    CopyOf(usize),
    /// The record was withdrawn or refused.
    Failed(Error),
}

/// The size of the last version that had a record, for a record that was never sent.
pub(super) const NEVER_SENT: usize = usize::MAX;

/// The omitted records of one batch. Each omission makes a smaller version of the batch, so its size identifies a
/// version.
#[derive(Debug, Default)]
pub(super) struct Omissions {
    /// By position, with the size of the last version that had the record. Empty while the batch is complete.
    reasons: Vec<Option<(Omission, usize)>>,
    records: usize,
    remaining: usize,
}

impl Omissions {
    pub fn new(records: usize) -> Self {
        Omissions { reasons: Vec::new(), records, remaining: records }
    }

    pub fn is_empty(&self) -> bool {
        self.remaining == self.records
    }

    /// The number of records that are not omitted.
    pub fn remaining(&self) -> usize {
        self.remaining
    }

    fn reason(&self, position: usize) -> Option<&Omission> {
        self.reasons.get(position)?.as_ref().map(|(reason, _)| reason)
    }

    /// Returns the positions of the records that are not omitted.
    pub fn kept(&self) -> Vec<usize> {
        (0..self.records).filter(|position| self.reason(*position).is_none()).collect()
    }

    /// Omits a record that was last sent in a version of `version_size` records. The first reason stands.
    pub fn add(&mut self, position: usize, reason: Omission, version_size: usize) {
        self.reasons.resize(self.records, None);
        if let Some(slot @ None) = self.reasons.get_mut(position) {
            *slot = Some((reason, version_size));
            self.remaining -= 1;
        }
    }

    /// Returns to the version of this size, which the server has stored from a delayed request.
    pub fn revert_to(&mut self, version_size: usize) {
        for slot in &mut self.reasons {
            self.remaining += usize::from(slot.take_if(|(_, size)| *size <= version_size).is_some());
        }
    }

    /// Changes the errors of the records that were sent before they were refused.
    pub fn map_refusals(&mut self, change: impl Fn(Error) -> Error) {
        for slot in &mut self.reasons {
            if let Some((Omission::Failed(error), ..NEVER_SENT)) = slot {
                *error = change(error.clone());
            }
        }
    }

    /// Counts the omitted records that end as duplicates, given whether the remaining ones are stored.
    pub fn duplicates(&self, is_stored: bool) -> usize {
        let is_duplicate = |reason: &Omission| match reason {
            Omission::Duplicate => true,
            Omission::CopyOf(original) => {
                self.reason(*original).map_or(is_stored, |reason| !matches!(reason, Omission::Failed(_)))
            }
            Omission::Failed(_) => false,
        };
        self.reasons.iter().flatten().filter(|(reason, _)| is_duplicate(reason)).count()
    }

    /// Returns the result of every record. `remaining` is the result of those that are not omitted, with one id for
    /// each.
    pub fn results(&self, shard_id: u64, remaining: Result<&[RecordId], &Error>) -> Vec<Result<RecordId>> {
        let duplicate = RecordId::duplicate(shard_id);
        let mut ids = remaining.unwrap_or_default().iter().copied();
        let mut results: Vec<Result<RecordId>> = Vec::with_capacity(self.records);
        for position in 0..self.records {
            results.push(match self.reason(position) {
                None => remaining.map(|_| ids.next().unwrap_or_default()).map_err(Error::clone),
                Some(Omission::Duplicate) => Ok(duplicate),
                Some(Omission::CopyOf(original)) => match results.get(*original) {
                    Some(Err(error)) => Err(error.clone()),
                    _ => Ok(duplicate),
                },
                Some(Omission::Failed(error)) => Err(error.clone()),
            });
        }
        results
    }
}

/// Groups results into runs that have ids or one error. Yields the length and the result of each run.
pub(super) fn runs(results: &[Result<RecordId>]) -> impl Iterator<Item = (usize, Result<Vec<RecordId>>)> {
    let runs = results.chunk_by(|one, next| match (one, next) {
        (Err(one), Err(next)) => one.kind() == next.kind() && one.message() == next.message(),
        _ => one.is_ok() && next.is_ok(),
    });
    runs.map(|run| (run.len(), run.iter().cloned().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    #[test]
    fn a_copy_shares_the_fate_of_its_original_and_a_delayed_version_keeps_its_records() {
        let error = |kind| Error::new(kind, "append");
        let mut omissions = Omissions::new(4);
        omissions.add(0, Omission::Failed(error(ErrorKind::Cancelled)), NEVER_SENT);
        omissions.add(2, Omission::CopyOf(1), 3);
        omissions.add(3, Omission::Duplicate, 2);
        let batches = |results: Vec<Result<RecordId>>| -> Vec<_> {
            results.into_iter().map(|result| result.ok().map(|id| id.batch_id)).collect()
        };
        let id = RecordId { shard_id: 1, batch_id: 9, batch_index: 0 };
        assert_eq!(
            batches(omissions.results(1, Err(&error(ErrorKind::Timeout)))),
            [None, None, None, Some(0)]
        );
        assert_eq!(batches(omissions.results(1, Ok(&[id]))), [None, Some(9), Some(0), Some(0)]);
        assert_eq!((omissions.duplicates(false), omissions.duplicates(true)), (1, 2));
        omissions.revert_to(2);
        assert_eq!(batches(omissions.results(1, Ok(&[id, id]))), [None, Some(9), Some(0), Some(9)]);
    }
}
