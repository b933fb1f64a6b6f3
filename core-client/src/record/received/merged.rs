//! Merges records of several received batches into one, without copying them.

use super::{BatchContent, Inner, ReceivedBatch, ReceivedRecord, RecordId};
use crate::error::Result;
use crate::record::RecordView;
use crate::record::codec::{BatchEncoder, RecordLayout};
use hstreamdb_proto::api;
use std::ops::Range;
use std::sync::Arc;

/// Consecutive records that a merged batch has from another batch.
pub(super) struct MergedPart {
    pub batch: ReceivedBatch,
    positions: Range<usize>,
    /// The position of the first one in the merged batch.
    start: usize,
}

pub(super) fn content_of(parts: &[MergedPart]) -> Result<BatchContent> {
    let contents = parts.iter().map(|part| Ok((part.batch.content()?, part.positions.clone())));
    Ok(BatchContent::merge(&contents.collect::<Result<Vec<_>>>()?))
}

impl ReceivedBatch {
    /// Merges records of decoded batches in the order of their ids. Returns `None` if there are none.
    ///
    /// The batches must have the same delivery count and warning, and fit a [`BatchSpace`](crate::record::BatchSpace).
    pub(crate) fn merge(mut sources: Vec<(ReceivedBatch, Range<usize>)>) -> Option<Self> {
        sources.sort_by_key(|(batch, positions)| batch.ids().get(positions.start).copied());
        Self::merge_as_delivered(sources)
    }

    /// Like [`ReceivedBatch::merge`], but keeps the order of each shard's sources.
    pub(crate) fn merge_as_delivered(mut sources: Vec<(ReceivedBatch, Range<usize>)>) -> Option<Self> {
        sources.retain(|(_, positions)| !positions.is_empty());
        sources.sort_by_key(|(batch, _)| batch.shard_id());
        let mut merged = Inner { encoded_bytes: 0, ..sources.first()?.0.derive() };
        merged.ids.reserve(sources.iter().map(|(_, positions)| positions.len()).sum());
        merged.parts.reserve(sources.len());
        for (batch, positions) in sources {
            let start = merged.ids.len();
            merged.ids.extend_from_slice(batch.ids().get(positions.clone())?);
            merged.encoded_bytes += batch.encoded_bytes().saturating_mul(positions.len()) / batch.len();
            merged.redelivered |= batch.is_redelivered();
            merged.parts.push(MergedPart { batch, positions, start });
        }
        Some(ReceivedBatch(Arc::new(merged)))
    }

    /// Creates a batch of these records, for the unit tests of handlers.
    #[doc(hidden)]
    pub fn from_records(records: &[ReceivedRecord], delivery_count: Option<u32>) -> Result<Self> {
        let empty = api::ReceivedRecord { record_ids: Vec::new(), record: Some(Default::default()) };
        let empty = Self::from_wire(empty, u32::MAX as usize)?;
        let redelivered = delivery_count.is_some_and(|count| count > 1);
        let mut merged = Inner { delivery_count, redelivered, ..empty.derive() };
        if let Some(first) = records.first() {
            (merged.shard_id, merged.publish_time_ms) = (first.id.shard_id, first.publish_time_ms);
        }
        for appended in records.chunk_by(|one, next| one.publish_time_ms == next.publish_time_ms) {
            let mut part = empty.derive();
            let mut encoder = BatchEncoder::default();
            for ReceivedRecord { id, key, attributes, publish_time_ms, kind, payload } in appended {
                let view = RecordView { key, payload, kind: *kind, attributes };
                encoder.push(&view, RecordLayout::of(&view));
                part.ids.push(*id);
                part.publish_time_ms = *publish_time_ms;
            }
            part.encoded = encoder.finish(api::CompressionType::None, None)?;
            merged.encoded_bytes += part.encoded.payload.len();
            let start = merged.ids.len();
            merged.ids.extend_from_slice(&part.ids);
            let batch = ReceivedBatch(Arc::new(part));
            merged.parts.push(MergedPart { batch, positions: 0..appended.len(), start });
        }
        Ok(ReceivedBatch(Arc::new(merged)))
    }

    /// Returns the time of the append of the record at `position`, in milliseconds since the Unix epoch.
    #[doc(hidden)]
    #[inline]
    pub fn publish_time_ms_at(&self, position: usize) -> i64 {
        let next = self.0.parts.partition_point(|part| part.start <= position);
        let part = next.checked_sub(1).and_then(|index| self.0.parts.get(index));
        part.map_or(self, |part| &part.batch).publish_time_ms()
    }

    /// Creates owned records, each with the time of its own append.
    pub(super) fn to_records(&self, content: &BatchContent) -> Vec<ReceivedRecord> {
        let mut records = content.to_records(self.ids(), self.publish_time_ms());
        for part in &self.0.parts {
            let of_part = records.iter_mut().skip(part.start).take(part.positions.len());
            of_part.for_each(|record| record.publish_time_ms = part.batch.publish_time_ms());
        }
        records
    }

    /// Returns whether the records are from several stored batches.
    #[doc(hidden)]
    pub fn is_merged(&self) -> bool {
        self.0.parts.len() > 1
    }

    /// Returns the last id of each shard.
    pub(crate) fn last_ids(&self) -> impl Iterator<Item = RecordId> {
        let ids =
            if self.is_merged() { self.ids() } else { self.ids().rchunks(1).next().unwrap_or_default() };
        ids.chunk_by(|one, next| one.shard_id == next.shard_id).filter_map(|ids| ids.last().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::samples::batch_of;

    #[test]
    fn merged_records_keep_their_fields_and_their_buffers() {
        let (first, second, third) = (batch_of(1, 5, "abc"), batch_of(1, 6, "d"), batch_of(2, 1, "ef"));
        let parts = [(first, 1..3), (second, 0..1), (third, 0..1)];
        let merged = ReceivedBatch::merge(parts.iter().rev().cloned().collect()).unwrap();
        let expected: Vec<_> =
            parts.iter().flat_map(|(batch, part)| batch.decoded().unwrap()[part.clone()].to_vec()).collect();
        assert_eq!(merged.records().unwrap(), expected);
        assert_eq!(merged.last_ids().collect::<Vec<_>>(), [expected[2].id, expected[3].id]);
        let content = merged.content().unwrap();
        for (location, record) in content.records().iter().zip(&expected) {
            assert_eq!(content.payload_of(location).as_ptr(), record.payload.as_ptr());
            assert_eq!(content.bytes()[location.payload()], record.payload);
        }
    }
}
