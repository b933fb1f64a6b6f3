//! Chooses the records that a full table applies, of those that it reads beyond its durable positions.
//!
//! Nothing here is journalled. A deletion that has passed waiting changes applies again at its own position, where it
//! also removes any row that those changes have written. The final rows are therefore those of the stream's order.

use crate::engine::change_class::{ChangeClass, Classifier, ColumnSet};
use crate::input::{Content, Fetched, Slice};
use hstream_store::StoredBatch;
use std::sync::Arc;

/// The size of the filter of keys. With a million waiting keys, it takes about one other key in eighty for one of them.
const FILTER_BITS: usize = 1 << 24;

/// The changes that wait for room.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// A Bloom filter of their keys. It is empty while no change waits.
    keys: Vec<u8>,
    named_columns: ColumnSet,
}

/// The records of one step that apply now.
#[derive(Debug, PartialEq, Eq)]
enum Choice {
    /// All from this index on. No change waits after them.
    From(usize),
    /// Those with these indexes, ahead of their turn.
    Early(Vec<usize>),
}

impl Backlog {
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The columns that the expressions of waiting changes may name.
    pub fn named_columns(&self) -> ColumnSet {
        self.named_columns
    }

    /// Takes in the next records, and returns those to apply. If the backlog is empty then, the table has passed all.
    /// It blocks.
    pub fn admit(&mut self, mut slices: Vec<Slice>, classifier: &Classifier) -> Vec<Slice> {
        let classes = slices.iter().flat_map(|slice| {
            let mut classes = classifier(records_of(slice), slice.fetched.batch.time_ms);
            classes.resize(slice.records.len(), ChangeClass::Invalid);
            classes
        });
        match self.choose(&Vec::from_iter(classes)) {
            Choice::From(mut first) => {
                for slice in &mut slices {
                    let skipped = first.min(slice.records.len());
                    slice.records.start += skipped as u32;
                    first -= skipped;
                }
                slices
            }
            Choice::Early(indexes) => picked(&slices, indexes),
        }
    }

    fn choose(&mut self, classes: &[ChangeClass]) -> Choice {
        if let Some(last) = classes.iter().rposition(|class| *class == ChangeClass::Truncation) {
            *self = Backlog::default();
            return Choice::From(last);
        }
        if self.is_empty() && !classes.iter().any(|class| class.may_grow()) {
            return Choice::From(0);
        }
        self.keys.resize(FILTER_BITS / 8, 0);
        let passing = classes.iter().enumerate().filter(|(_, class)| self.passes(**class));
        Choice::Early(passing.map(|(index, _)| index).collect())
    }

    /// Returns whether a change may pass the waiting ones. Otherwise it joins them.
    fn passes(&mut self, class: ChangeClass) -> bool {
        let is_waiting =
            |key| bits(key).all(|(index, bit)| self.keys.get(index).is_some_and(|byte| byte & bit != 0));
        let (key, columns) = match class {
            ChangeClass::Deletion => return true,
            // Its condition must see the earlier changes of its row.
            ChangeClass::ConditionalDeletion(key, _) if !is_waiting(key) => return true,
            ChangeClass::ConditionalDeletion(key, columns) | ChangeClass::Update(key, columns) => {
                (key, columns)
            }
            ChangeClass::Row(key) => (key, ColumnSet::default()),
            ChangeClass::Truncation | ChangeClass::Invalid => return false,
        };
        bits(key).for_each(|(index, bit)| self.keys.get_mut(index).into_iter().for_each(|byte| *byte |= bit));
        self.named_columns.0 |= columns.0;
        false
    }
}

/// The byte and the bit of each place of a key in the filter.
fn bits(key: u64) -> impl Iterator<Item = (usize, u8)> {
    [key, key >> 32].into_iter().map(|half| half as usize % FILTER_BITS).map(|at| (at / 8, 1 << (at % 8)))
}

fn records_of(slice: &Slice) -> &[bytes::Bytes] {
    let all = slice.fetched.records().unwrap_or_default();
    all.get(slice.records.start as usize..slice.records.end as usize).unwrap_or_default()
}

/// Returns the records with these ascending indexes. They lose their time, which would advance that of the change log.
fn picked(slices: &[Slice], indexes: Vec<usize>) -> Vec<Slice> {
    let mut indexes = indexes.into_iter().peekable();
    let mut start = 0;
    let pick = |slice: &Slice| {
        let end = start + slice.records.len();
        let own = std::iter::from_fn(|| indexes.next_if(|index| *index < end));
        let records = Vec::from_iter(own.filter_map(|index| records_of(slice).get(index - start).cloned()));
        start = end;
        let count = records.len() as u32;
        let batch = StoredBatch { time_ms: 0, ..slice.fetched.batch.clone() };
        let fetched = Fetched::new(slice.fetched.shard, batch, Content::Initial(records));
        (count > 0).then(|| Slice { source: slice.source, fetched: Arc::new(fetched), records: 0..count })
    };
    slices.iter().filter_map(pick).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ChangeClass::{ConditionalDeletion, Deletion, Invalid, Row, Truncation, Update};

    #[test]
    fn deletions_pass_the_waiting_changes_unless_their_condition_needs_one() {
        let delete_if = |key| ConditionalDeletion(key, ColumnSet::of([0]));
        let mut backlog = Backlog::default();
        assert_eq!(backlog.choose(&[Deletion, Invalid, delete_if(1)]), Choice::From(0));
        assert_eq!(backlog.choose(&[Deletion, Row(1), Invalid, Deletion]), Choice::Early(vec![0, 3]));
        assert!(!backlog.is_empty());
        let conditional = [delete_if(1), delete_if(2), Update(2, ColumnSet::of([70])), delete_if(2)];
        assert_eq!(backlog.choose(&conditional), Choice::Early(vec![1]));
        assert_eq!(backlog.named_columns(), ColumnSet::of([0, 63]));
        assert_eq!(backlog.choose(&[Truncation, Row(1), Truncation, Row(2)]), Choice::From(2));
        assert!(backlog.is_empty());
    }
}
