//! The rows that one operator of a pipeline passes to the next.
//!
//! A flow is append-only or updating. An updating flow gives each row an id: a later row with the same id replaces it, and a
//! deletion withdraws it. An id appears at most once in a step, so the order of its changes does not matter.

use crate::values::record::{self, RecordPosition};
use bytes::Bytes;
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
    /// The origin of a row that no single record caused.
    pub(crate) fn at(time_ms: i64) -> Origin {
        Origin { position: (0, 0, 0), time_ms: time_ms.try_into().unwrap_or(0) }
    }
}

/// The input of an operator in one step.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Input<'a> {
    /// The new or replaced rows. Unless they come directly from a stream, each is a valid object in the Struct encoding.
    pub(crate) batches: &'a [Rows<'a>],
    /// The id of each row. Empty if the flow is append-only.
    pub(crate) ids: &'a [Bytes],
    /// The ids of withdrawn rows. The receiver may never have seen some of them.
    pub(crate) deleted: &'a [Bytes],
    /// The ids of rows that stay as they are for good, so the receiver can forget them. They may also be in `ids`.
    pub(crate) settled: &'a [Bytes],
    /// All rows with an earlier [`Origin::time_ms`] have arrived, counting these. It is [`END`] after the last row.
    pub(crate) watermark: i64,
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
}

impl Output {
    /// Continues a step in which the operator has produced this many bytes.
    pub(crate) fn after(earlier_bytes: usize) -> Output {
        Output { earlier_bytes, ..Output::default() }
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
        self.earlier_bytes + self.bytes.len() + self.rows.len() * size_of::<Rows<'_>>()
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
        Input { batches, ids: &self.ids, deleted: &self.deleted, settled: &self.settled, watermark }
    }
}
