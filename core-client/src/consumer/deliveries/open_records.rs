//! The records of one job that have no outcome yet. With batch limits, they can be from several stored batches.

use super::pending_acks::{ids_of, runs_of};
use super::ranges::Ranges;
use crate::record::RecordId;
use hstreamdb_proto::id_runs::Run;
use std::borrow::Cow;

/// The ids of a shard and of a stored batch.
pub(super) type BatchKey = (u64, u64);

pub(super) fn batch_of(id: &RecordId) -> BatchKey {
    (id.shard_id, id.batch_id)
}

/// A job's records in one stored batch.
#[derive(Debug, Clone, Default)]
struct OfBatch {
    batch: BatchKey,
    open: Ranges,
    /// The lowest and the highest index that the job began with.
    span: (u32, u32),
    /// The indexes that it began with, if they have gaps. The records between them can arrive later.
    scattered: Option<Box<Ranges>>,
}

impl OfBatch {
    fn new(ids: &[RecordId]) -> Self {
        if let [id] = ids {
            let index = id.batch_index;
            return OfBatch {
                batch: batch_of(id),
                open: Ranges::of(index),
                span: (index, index),
                scattered: None,
            };
        }
        let mut open = Ranges::default();
        runs_of(ids).into_iter().for_each(|run| _ = open.insert(run.first, run.last));
        let span = open.iter().reduce(|(first, _), (_, last)| (first, last)).unwrap_or_default();
        let scattered = (open.count() > 1).then(|| Box::new(open.clone()));
        OfBatch { batch: ids.first().map(batch_of).unwrap_or_default(), open, span, scattered }
    }

    fn run(&self, (first, last): (u32, u32)) -> Run {
        Run { shard_id: self.batch.0, batch_id: self.batch.1, first, last }
    }
}

#[derive(Debug, Clone)]
pub(super) struct OpenRecords {
    first: OfBatch,
    /// In the order of their keys.
    further: Box<[OfBatch]>,
    total: u64,
}

impl OpenRecords {
    /// Takes ids that are ordered by shard.
    pub fn new(ids: &[RecordId]) -> Self {
        if ids.len() == 1 {
            return OpenRecords { first: OfBatch::new(ids), further: Box::default(), total: 1 };
        }
        // Scheduled records are not in id order. The job's key names the first batch, so that stays first.
        let named = ids.first().map(batch_of);
        let mut ids = Cow::Borrowed(ids);
        if !ids.is_sorted_by_key(batch_of) {
            ids.to_mut().sort_unstable_by_key(|id| (Some(batch_of(id)) != named, *id));
        }
        let mut batches = ids.chunk_by(|one, next| batch_of(one) == batch_of(next)).map(OfBatch::new);
        let first = batches.next().unwrap_or_default();
        let further: Box<[_]> = batches.collect();
        let total = further.iter().fold(first.open.total(), |total, part| total + part.open.total());
        OpenRecords { first, further, total }
    }

    fn parts(&self) -> impl Iterator<Item = &OfBatch> + Clone {
        std::iter::once(&self.first).chain(&self.further)
    }

    fn find_further(&self, batch: BatchKey) -> Option<usize> {
        self.further.binary_search_by_key(&batch, |part| part.batch).ok()
    }

    fn part(&self, batch: BatchKey) -> Option<&OfBatch> {
        if self.first.batch == batch {
            Some(&self.first)
        } else {
            self.further.get(self.find_further(batch)?)
        }
    }

    pub fn is_empty(&self) -> bool {
        self.total == 0
    }

    /// Returns the number of records.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the number of runs.
    pub fn count(&self) -> usize {
        self.parts().map(|part| part.open.count()).sum()
    }

    pub fn runs(&self) -> impl Iterator<Item = Run> + Clone {
        self.parts().flat_map(|part| part.open.iter().map(|range| part.run(range)))
    }

    pub fn ids(&self) -> impl Iterator<Item = RecordId> {
        self.runs().flat_map(ids_of)
    }

    pub fn contains(&self, id: &RecordId) -> bool {
        self.part(batch_of(id)).is_some_and(|part| part.open.contains(id.batch_index))
    }

    /// Whether a record is one of those that the job began with.
    pub fn spans(&self, id: &RecordId) -> bool {
        self.part(batch_of(id)).is_some_and(|part| match &part.scattered {
            Some(indexes) => indexes.contains(id.batch_index),
            None => (part.span.0..=part.span.1).contains(&id.batch_index),
        })
    }

    /// Whether the job began with records of this batch.
    pub fn has_batch(&self, batch: BatchKey) -> bool {
        self.part(batch).is_some()
    }

    /// Returns the batches that the job's key does not name.
    pub fn further_batches(&self) -> impl Iterator<Item = BatchKey> {
        self.further.iter().map(|part| part.batch)
    }

    pub fn shards(&self) -> Vec<u64> {
        let mut shards: Vec<u64> = self.parts().map(|part| part.batch.0).collect();
        shards.dedup();
        shards
    }

    pub fn remove(&mut self, run: Run) {
        let batch = (run.shard_id, run.batch_id);
        let part = match self.find_further(batch) {
            Some(index) => self.further.get_mut(index),
            None => Some(&mut self.first).filter(|first| first.batch == batch),
        };
        self.total -= part.map_or(0, |part| part.open.remove_range(run.first, run.last));
    }

    pub fn clear(&mut self) {
        std::iter::once(&mut self.first).chain(&mut self.further).for_each(|part| part.open.clear());
        self.total = 0;
    }
}
