//! The cancelled records of one shard that its checkpoint has not passed, and their stored form.
//!
//! They are stored in small pages, so a cancellation is one small write wherever its record is. The pages are below the
//! key of the shard's acknowledgements. Release 0.8 skips them there, and removes them with their incarnation.

use super::definition::{ACKNOWLEDGED, Definition};
use super::part::Part;
use super::schedule::DueTally;
use super::snapshot::{OpenRecords, Snapshot};
use bytes::Bytes;
use hstream_store::{Lsn, ShardId, Versioned, now_ms};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Maximum number of records in a page. They take about 40 bytes each.
const PAGE_RECORDS: usize = 256;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Page {
    /// The batch, the index and the due time or 0 of each record.
    cancelled: Vec<(Lsn, u32, u64)>,
}

/// A page that has to be stored.
#[derive(Debug)]
pub(super) struct UnsavedPage {
    pub(super) shard: ShardId,
    number: usize,
    page: Page,
}

impl UnsavedPage {
    pub(super) fn encode(&self, incarnation: u64) -> (String, Bytes) {
        let value = serde_json::to_vec(&self.page).expect("numbers are valid JSON");
        (format!("{}{}", Cancellations::prefix(incarnation, self.shard), self.number), value.into())
    }
}

#[derive(Debug, Default)]
pub(super) struct Cancellations {
    /// The page and the due time of each record.
    records: BTreeMap<Part, (usize, u64)>,
    pages: BTreeMap<usize, Page>,
    unsaved: BTreeSet<usize>,
}

impl Cancellations {
    /// Prefix of the pages of a shard.
    pub(super) fn prefix(incarnation: u64, shard: ShardId) -> String {
        format!("{ACKNOWLEDGED}{incarnation}/{shard}/")
    }

    /// Decodes the pages among metadata entries, by incarnation and shard.
    pub(super) fn decode_all(entries: &[(String, Versioned)]) -> BTreeMap<(u64, ShardId), Self> {
        let decode = |(key, found): &(String, Versioned)| {
            let number: usize = key.split('/').nth(3)?.parse().ok()?;
            Some((
                Definition::parse_checkpoint(key)?,
                number,
                serde_json::from_slice::<Page>(&found.value).ok()?,
            ))
        };
        let mut all = BTreeMap::<_, Self>::new();
        for (of_shard, number, page) in entries.iter().filter_map(decode) {
            let Cancellations { records, pages, .. } = all.entry(of_shard).or_default();
            records.extend(
                page.cancelled.iter().map(|&(lsn, first, due_ms)| (Part { lsn, first }, (number, due_ms))),
            );
            pages.insert(number, page);
        }
        all
    }

    pub(super) fn count(&self) -> usize {
        self.records.len()
    }

    pub(super) fn contains(&self, record: Part) -> bool {
        self.records.contains_key(&record)
    }

    pub(super) fn records(&self) -> impl DoubleEndedIterator<Item = Part> {
        self.records.keys().copied()
    }

    /// Returns the cancelled ones of some records of a batch.
    pub(super) fn among(&self, lsn: Lsn, indexes: &Range<u32>) -> impl Iterator<Item = Part> {
        let later = self.records.range(Part { lsn, first: indexes.start }..).map(|(record, _)| *record);
        later.take_while(move |record| *record < Part { lsn, first: indexes.end })
    }

    /// Returns a snapshot without the cancelled records. It has those that a consumer held when it was taken.
    pub(super) fn applied_to(&self, snapshot: &Snapshot) -> Snapshot {
        let mut open = Vec::new();
        for records in &snapshot.open {
            let mut start = records.indexes.start;
            let cancelled = self.among(records.lsn, &records.indexes);
            for end in cancelled.map(|record| record.first).chain([records.indexes.end]) {
                open.extend((start < end).then(|| OpenRecords { indexes: start..end, ..records.clone() }));
                start = end.saturating_add(1);
            }
        }
        Snapshot { open, end: snapshot.end, schedule: snapshot.schedule }
    }

    /// Counts the records from `first` on.
    pub(super) fn tally_from(&self, first: Part) -> DueTally {
        let records = self.records.range(first..);
        let now_ms = now_ms();
        records.fold(DueTally::default(), |sum, (_, (_, due_ms))| sum + DueTally::of(1, *due_ms, now_ms))
    }

    pub(super) fn insert(&mut self, record: Part, due_ms: u64) {
        if self.contains(record) {
            return;
        }
        let is_full =
            |number: &usize| self.pages.get(number).is_some_and(|page| page.cancelled.len() >= PAGE_RECORDS);
        let number = (0..self.pages.len()).take_while(is_full).count();
        self.pages.entry(number).or_default().cancelled.push((record.lsn, record.first, due_ms));
        self.records.insert(record, (number, due_ms));
        self.unsaved.insert(number);
    }

    /// Forgets the records up to a durable checkpoint. Their page is rewritten only if it becomes empty.
    pub(super) fn forget(&mut self, checkpoint: Lsn) {
        let passed = self.records.extract_if(..Part::start_of(checkpoint.saturating_add(1)), |_, _| true);
        for number in passed.map(|(_, (number, _))| number).collect::<BTreeSet<_>>() {
            let page = self.pages.entry(number).or_default();
            page.cancelled.retain(|(lsn, ..)| *lsn > checkpoint);
            if page.cancelled.is_empty() {
                *page = Page::default();
                self.unsaved.insert(number);
            }
        }
    }

    pub(super) fn unsaved(&self, shard: ShardId) -> impl Iterator<Item = UnsavedPage> {
        self.unsaved.iter().filter_map(move |&number| {
            Some(UnsavedPage { shard, number, page: self.pages.get(&number)?.clone() })
        })
    }

    /// Records that a page is durable.
    pub(super) fn saved(&mut self, stored: &UnsavedPage) {
        if self.pages.get(&stored.number) == Some(&stored.page) {
            self.unsaved.remove(&stored.number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores the changed pages, and returns their numbers and sizes.
    fn save(cancelled: &mut Cancellations) -> Vec<(usize, usize)> {
        let pages: Vec<_> = cancelled.unsaved(1).collect();
        pages.iter().for_each(|page| cancelled.saved(page));
        pages.iter().map(|stored| (stored.number, stored.page.cancelled.len())).collect()
    }

    #[test]
    fn a_cancellation_changes_one_page_and_passed_pages_are_reused() {
        let mut cancelled = Cancellations::default();
        (1..=600).for_each(|lsn| cancelled.insert(Part::start_of(lsn), 0));
        let in_flight: Vec<_> = cancelled.unsaved(1).collect();
        cancelled.insert(Part::start_of(601), 0);
        in_flight.iter().for_each(|page| cancelled.saved(page));
        assert_eq!(save(&mut cancelled), [(2, 89)]);
        cancelled.forget(300);
        assert_eq!((save(&mut cancelled), cancelled.count()), (vec![(0, 0)], 301));
        cancelled.insert(Part::start_of(602), 0);
        assert_eq!(save(&mut cancelled), [(0, 1)]);
    }
}
