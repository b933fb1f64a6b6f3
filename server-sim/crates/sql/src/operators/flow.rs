//! The rows that one operator of a pipeline passes to the next.
//!
//! A flow is append-only or updating. An updating flow gives each row an id: a later row with the same id replaces it,
//! and a deletion withdraws it. An id appears at most once in a step, so the order of its changes does not matter.
//!
//! In a query that follows a table, an updating flow can also have old rows: the previous version of each row that a
//! step replaces or withdraws, exactly as it was emitted. The receiver then need not keep the rows.

use crate::values::record::{self, RecordPosition};
use bytes::Bytes;
use hashbrown::HashMap;
use hstream_query::engine::Rows;
use std::ops::Range;

/// The watermark of an input that has ended.
pub(crate) const END: i64 = i64::MAX;

/// The stored record that caused a row, and the row's time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Origin {
    /// Shard 0, which does not exist, if no single record caused the row.
    pub(crate) position: RecordPosition,
    /// `@time`, in milliseconds: an append time, or the end of the window for a windowed result.
    pub(crate) time_ms: u64,
}

impl Origin {
    /// The origin of the first row of a batch.
    pub(crate) fn of(batch: &Rows<'_>) -> Origin {
        Origin { position: (batch.shard, batch.lsn, batch.first), time_ms: batch.time_ms }
    }

    /// The origin of a row that no single record caused.
    pub(crate) fn at(time_ms: i64) -> Origin {
        Origin { position: (0, 0, 0), time_ms: time_ms.try_into().unwrap_or(0) }
    }
}

/// The input of an operator in one step.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Input<'a> {
    /// The new or replaced rows. Unless they come directly from a stream, each is a valid object in the Struct
    /// encoding.
    pub(crate) batches: &'a [Rows<'a>],
    /// The id of each row. Empty if the flow is append-only.
    pub(crate) ids: &'a [Bytes],
    /// The ids of withdrawn rows. The receiver may never have seen some of them.
    pub(crate) deleted: &'a [Bytes],
    /// The ids of rows that stay as they are for good, so the receiver can forget them. They may also be in `ids`.
    pub(crate) settled: &'a [Bytes],
    /// All rows with an earlier [`Origin::time_ms`] have arrived, counting these. It is [`END`] after the last row.
    pub(crate) watermark: i64,
    /// The old rows and their ids, if the flow has them. They have no origin.
    pub(crate) old: Option<&'a Flow>,
}

impl<'a> Input<'a> {
    /// The records of the old rows, by id.
    pub(crate) fn old_records(&self) -> HashMap<&'a [u8], &'a [u8]> {
        let rows = self.old.into_iter().flat_map(|old| old.ids.iter().zip(&old.records));
        rows.map(|(id, record)| (&id[..], &record[..])).collect()
    }
}

/// Collects the output of an operator in one step.
#[derive(Debug, Default)]
pub(crate) struct Output {
    /// The concatenated records and ids.
    bytes: Vec<u8>,
    rows: Vec<(Range<usize>, Origin)>,
    ids: Vec<Range<usize>>,
    deleted: Vec<Range<usize>>,
    settled: Vec<Range<usize>>,
    /// The size of the rows that earlier passes of this step have produced.
    earlier_bytes: usize,
    /// `None` if the flow has no old rows.
    old: Option<Box<Output>>,
}

impl Output {
    /// Continues a step in which the operator has produced this many bytes.
    pub(crate) fn after(earlier_bytes: usize) -> Output {
        Output { earlier_bytes, ..Output::default() }
    }

    /// Makes this a flow with old rows.
    pub(crate) fn keep_old_rows(&mut self) {
        self.old.get_or_insert_default();
    }

    pub(crate) fn has_old_rows(&self) -> bool {
        self.old.is_some()
    }

    /// Adds the previous version of a row, if the flow has old rows.
    pub(crate) fn push_old(&mut self, id: &[u8], key: &str, write: impl FnOnce(&mut Vec<u8>)) {
        if let Some(old) = &mut self.old {
            old.push(Some(id), Origin::at(0), key, write);
        }
    }

    /// Takes the rows of another output as the old rows, if the flow has them.
    pub(crate) fn set_old(&mut self, rows: Output) {
        if let Some(old) = &mut self.old {
            **old = Output { deleted: Vec::new(), ..rows };
        }
    }

    /// Drops the changes of the other ids from an updating flow.
    pub(crate) fn retain(&mut self, is_kept: &dyn Fn(&[u8]) -> bool) {
        let has_kept_id = |id: &Range<usize>| is_kept(&self.bytes[id.clone()]);
        let mut ids = self.ids.iter();
        self.rows.retain(|_| ids.next().is_some_and(has_kept_id));
        self.ids.retain(has_kept_id);
        self.deleted.retain(has_kept_id);
        self.old.iter_mut().for_each(|old| old.retain(is_kept));
    }

    /// Adds a row. `write` adds its fields. `id` is `None` in an append-only flow.
    pub(crate) fn push(
        &mut self,
        id: Option<&[u8]>,
        origin: Origin,
        key: &str,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let _ = self.try_push(id, origin, key, |out| {
            write(out);
            Ok::<(), ()>(())
        });
    }

    /// Like [`Output::push`]. Nothing is added if `write` fails.
    pub(crate) fn try_push<E>(
        &mut self,
        id: Option<&[u8]>,
        origin: Origin,
        key: &str,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        let start = self.bytes.len();
        record::write(&mut self.bytes, key, write).inspect_err(|_| self.bytes.truncate(start))?;
        self.rows.push((start..self.bytes.len(), origin));
        if let Some(id) = id {
            let id = self.copy(id);
            self.ids.push(id);
        }
        Ok(())
    }

    /// Withdraws a row.
    pub(crate) fn delete(&mut self, id: &[u8]) {
        let id = self.copy(id);
        self.deleted.push(id);
    }

    /// Declares that a row will not change again.
    pub(crate) fn settle(&mut self, id: &[u8]) {
        let id = self.copy(id);
        self.settled.push(id);
    }

    fn copy(&mut self, id: &[u8]) -> Range<usize> {
        self.bytes.extend_from_slice(id);
        self.bytes.len() - id.len()..self.bytes.len()
    }

    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes);
    }

    /// The size of the rows so far.
    pub(crate) fn bytes(&self) -> usize {
        let old = self.old.as_ref().map_or(0, |old| old.bytes.len());
        self.earlier_bytes + old + self.bytes.len() + self.rows.len() * size_of::<Rows<'_>>()
    }

    pub(crate) fn finish(self) -> Flow {
        let bytes = Bytes::from(self.bytes);
        let slices = |ranges: Vec<Range<usize>>| ranges.into_iter().map(|range| bytes.slice(range)).collect();
        let (records, origins) =
            self.rows.into_iter().map(|(range, origin)| (bytes.slice(range), origin)).unzip();
        Flow {
            records,
            origins,
            ids: slices(self.ids),
            deleted: slices(self.deleted),
            settled: slices(self.settled),
            old: self.old.map(|old| Box::new(old.finish())),
        }
    }
}

/// The output of an operator in one step. See [`Input`] for the fields.
#[derive(Debug, Default)]
pub(crate) struct Flow {
    pub(crate) records: Vec<Bytes>,
    pub(crate) origins: Vec<Origin>,
    pub(crate) ids: Vec<Bytes>,
    pub(crate) deleted: Vec<Bytes>,
    pub(crate) settled: Vec<Bytes>,
    pub(crate) old: Option<Box<Flow>>,
}

impl Flow {
    /// Presents each row as a batch, so that operators read flows as they read streams.
    pub(crate) fn batches(&self) -> Vec<Rows<'_>> {
        let batches = self.records.chunks(1).zip(&self.origins).map(|(records, origin)| {
            let Origin { position: (shard, lsn, first), time_ms } = *origin;
            Rows { source: 0, shard, lsn, time_ms, first, records }
        });
        batches.collect()
    }

    /// `batches` must come from [`Flow::batches`].
    pub(crate) fn input<'a>(&'a self, batches: &'a [Rows<'a>], watermark: i64) -> Input<'a> {
        let old = self.old.as_deref();
        Input { batches, ids: &self.ids, deleted: &self.deleted, settled: &self.settled, watermark, old }
    }

    /// In a flow with old rows, drops the deletions of rows that were never emitted. With `skips_repeats`, it also
    /// drops the rows that equal their previous versions.
    pub(crate) fn drop_needless(&mut self, skips_repeats: bool) {
        let Some(old) = &mut self.old else { return };
        let indexes: HashMap<&Bytes, usize> = old.ids.iter().zip(0..).collect();
        self.deleted.retain(|id| indexes.contains_key(id));
        if !skips_repeats || indexes.is_empty() {
            return;
        }
        let mut is_repeated = vec![false; old.ids.len()];
        let repeats = self.ids.iter().zip(&self.records).map(|(id, record)| {
            let same = indexes.get(id).filter(|index| old.records[**index] == *record);
            same.inspect(|index| is_repeated[**index] = true).is_some()
        });
        let is_repeat: Vec<bool> = repeats.collect();
        drop(indexes);
        old.drop_rows(&is_repeated);
        self.drop_rows(&is_repeat);
    }

    fn drop_rows(&mut self, is_dropped: &[bool]) {
        fn drop_from<T>(items: &mut Vec<T>, is_dropped: &[bool]) {
            let mut is_dropped = is_dropped.iter();
            items.retain(|_| is_dropped.next() == Some(&false));
        }
        drop_from(&mut self.records, is_dropped);
        drop_from(&mut self.origins, is_dropped);
        drop_from(&mut self.ids, is_dropped);
    }
}
