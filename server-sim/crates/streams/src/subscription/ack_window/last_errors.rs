//! The error of each open record's last failed attempt. The errors are not stored.
//!
//! They are no part of a record's state, which is copied and compared to merge parts.

use crate::subscription::part::Part;
use hstream_store::Lsn;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// The approximate memory use of an entry, without its text.
const ENTRY_BYTES: usize = 96;

#[derive(Debug, Default)]
pub(in crate::subscription) struct LastErrors {
    /// The index after the last of some consecutive records, and their error, by the first record.
    errors: BTreeMap<Part, (u32, Arc<str>)>,
    bytes: usize,
}

impl LastErrors {
    /// Returns an upper bound of the memory use. Entries can share their text.
    pub(in crate::subscription) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(in crate::subscription) fn get(&self, record: Part) -> Option<&str> {
        let first = self.last_among(record.lsn, &record.indexes())?;
        self.errors.get(&first).map(|(_, error)| &**error)
    }

    /// Sets the error of records that have none.
    pub(in crate::subscription) fn insert(&mut self, lsn: Lsn, indexes: Range<u32>, error: Arc<str>) {
        if !indexes.is_empty() {
            self.bytes += ENTRY_BYTES + error.len();
            self.errors.insert(Part { lsn, first: indexes.start }, (indexes.end, error));
        }
    }

    pub(in crate::subscription) fn remove(&mut self, lsn: Lsn, indexes: &Range<u32>) {
        while let Some(first) = self.last_among(lsn, indexes)
            && let Some((end, error)) = self.errors.remove(&first)
        {
            self.bytes -= ENTRY_BYTES + error.len();
            self.insert(lsn, first.first..indexes.start, error.clone());
            self.insert(lsn, indexes.end..end, error);
        }
    }

    /// Returns the key of the last entry that has one of these records.
    fn last_among(&self, lsn: Lsn, indexes: &Range<u32>) -> Option<Part> {
        let (first, (end, _)) = self.errors.range(..Part { lsn, first: indexes.end }).next_back()?;
        (first.lsn == lsn && *end > indexes.start && !indexes.is_empty()).then_some(*first)
    }
}
