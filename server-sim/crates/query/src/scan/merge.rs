//! Reads the spans of several shards in order of append time.

use super::span::ShardSpan;
use crate::engine::cause::Cause;
use crate::failure::Failure;
use crate::input::unreadable;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hstream_store::append_time::is_ahead;
use hstream_store::{Gap, LogStore, Lsn, ReadLimits, ShardId, StoredBatch, now_ms};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;

/// Size of the first read from a shard. It is small, because a query with `LIMIT` may need no more.
const MIN_READ_BYTES: usize = 32 * 1024;
const MAX_READ_BYTES: usize = 1 << 20;
const MAX_READ_BATCHES: usize = 4096;
/// The shards of a merge share this much memory, but each holds at least one batch.
const BUFFER_BYTES: usize = 8 << 20;
/// Maximum concurrent reads at the start of a merge.
const MAX_CONCURRENT_READS: usize = 16;

/// Reads one span.
#[derive(Debug)]
struct SpanReader {
    span: Arc<ShardSpan>,
    next: Lsn,
    read_bytes: usize,
    batches: VecDeque<StoredBatch>,
    gaps: Vec<Gap>,
}

impl SpanReader {
    /// Reads until there is a batch or the span has ended. Returns the size of the batches.
    async fn fill(&mut self, log: &dyn LogStore, max_bytes: usize) -> Result<usize, Failure> {
        let last = self.span.last;
        while self.batches.is_empty() && self.next <= last {
            let limits = ReadLimits { max_batches: MAX_READ_BATCHES, max_bytes: self.read_bytes };
            let chunk = log.read(self.span.shard.id, self.next, limits).await.map_err(unreadable)?;
            self.read_bytes = (2 * self.read_bytes).min(max_bytes);
            let gap = chunk.gap.filter(|gap| gap.from <= last).map(|gap| Gap { to: gap.to.min(last), ..gap });
            self.gaps.extend(gap.filter(|gap| !self.span.is_expired(gap)));
            // The span ends at or before the tail, so a read that finds nothing has passed its last batch.
            self.next = if chunk.next > self.next { chunk.next } else { last + 1 };
            self.batches.extend(chunk.batches.into_iter().filter(|batch| batch.lsn <= last));
        }
        Ok(self.batches.iter().map(|batch| batch.bytes.len()).sum())
    }
}

/// An item of a [`Merge`].
#[derive(Debug)]
pub(super) enum Merged {
    /// A batch. No later batch of the merge was appended before `watermark_ms`.
    Batch { span: Arc<ShardSpan>, batch: StoredBatch, watermark_ms: u64 },
    /// Batches that were trimmed or lost before they were read.
    Gap(ShardId, Gap),
    /// The end of a span.
    End { source: usize },
}

/// Merges spans by append time. Batches of the same millisecond come in the order of the spans.
#[derive(Debug)]
pub(super) struct Merge {
    log: Arc<dyn LogStore>,
    readers: Vec<SpanReader>,
    /// The time of each reader's next batch, and the index of the reader.
    heads: BinaryHeap<Reverse<(u64, usize)>>,
    /// The reader whose last buffered batch was taken.
    drained: Option<usize>,
    /// Gaps and ends, which precede the next batch.
    notices: VecDeque<Merged>,
    max_read_bytes: usize,
    buffered_bytes: usize,
    max_bytes: usize,
    started_ms: u64,
    watermark_ms: u64,
}

impl Merge {
    /// Reads the first batches of each span.
    ///
    /// # Errors
    /// As [`Merge::next`].
    pub async fn open(
        log: Arc<dyn LogStore>,
        spans: Vec<ShardSpan>,
        max_bytes: usize,
    ) -> Result<Merge, Failure> {
        let max_read_bytes = (BUFFER_BYTES / spans.len().max(1)).clamp(1, MAX_READ_BYTES);
        let mut merge = Merge {
            log: log.clone(),
            readers: Vec::with_capacity(spans.len()),
            heads: BinaryHeap::new(),
            drained: None,
            notices: VecDeque::new(),
            max_read_bytes,
            buffered_bytes: 0,
            max_bytes,
            started_ms: now_ms(),
            watermark_ms: 0,
        };
        let open = |span: ShardSpan| {
            let log = log.clone();
            let next = span.first;
            let read_bytes = MIN_READ_BYTES.min(max_read_bytes);
            async move {
                let span = Arc::new(span);
                let batches = VecDeque::new();
                let gaps = Vec::new();
                let mut reader = SpanReader { span, next, read_bytes, batches, gaps };
                reader.fill(&*log, max_read_bytes).await.map(|bytes| (reader, bytes))
            }
        };
        let mut opened = stream::iter(spans).map(open).buffered(MAX_CONCURRENT_READS);
        while let Some((reader, bytes)) = opened.try_next().await? {
            merge.readers.push(reader);
            merge.filled(merge.readers.len() - 1, bytes)?;
        }
        Ok(merge)
    }

    /// Returns the size of the batches that were read but not taken.
    pub fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Returns whether [`Merge::next`] has to read from the store.
    pub fn needs_read(&self) -> bool {
        self.drained.is_some()
    }

    /// Returns the next item, or `None` after the end of the last span.
    ///
    /// # Errors
    /// [`Failure::NoSource`] or a store error. [`Failure::Engine`] if one batch of each span exceeds the memory limit.
    pub async fn next(&mut self) -> Result<Option<Merged>, Failure> {
        if let Some(index) = self.drained.take()
            && let Some(reader) = self.readers.get_mut(index)
        {
            let bytes = reader.fill(&*self.log, self.max_read_bytes).await?;
            self.filled(index, bytes)?;
        }
        Ok(self.notices.pop_front().or_else(|| self.take()))
    }

    fn take(&mut self) -> Option<Merged> {
        let Reverse((time_ms, index)) = self.heads.pop()?;
        let reader = self.readers.get_mut(index)?;
        let span = reader.span.clone();
        let batch = reader.batches.pop_front()?;
        if !self.queue_head(index) {
            self.drained = Some(index);
        }
        self.buffered_bytes -= batch.bytes.len();
        self.watermark_ms = self.watermark_ms.max(time_ms);
        Some(Merged::Batch { span, batch, watermark_ms: self.watermark_ms })
    }

    /// Queues the next batch of a reader. Returns `false` if it has none.
    fn queue_head(&mut self, index: usize) -> bool {
        let Some(batch) = self.readers.get(index).and_then(|reader| reader.batches.front()) else {
            return false;
        };
        // A time from a clock that was ahead would delay the rest of its shard, and make all of it late.
        let time_ms = if is_ahead(batch.time_ms, self.started_ms) { 0 } else { batch.time_ms };
        self.heads.push(Reverse((time_ms, index)));
        true
    }

    /// Accounts for the `bytes` that a reader has read.
    fn filled(&mut self, index: usize, bytes: usize) -> Result<(), Failure> {
        let has_batch = self.queue_head(index);
        if let Some(SpanReader { span, gaps, .. }) = self.readers.get_mut(index) {
            self.notices.extend(gaps.drain(..).map(|gap| Merged::Gap(span.shard.id, gap)));
            self.notices.extend((!has_batch).then_some(Merged::End { source: span.shard.source }));
        }
        self.buffered_bytes += bytes;
        if self.buffered_bytes > self.max_bytes.max(2 * BUFFER_BYTES) {
            let text = format!(
                "reading {} shards in order of append time exceeds the memory limit of {} MiB; read fewer streams, or restrict @time",
                self.readers.len(),
                self.max_bytes >> 20
            );
            return Err(Cause::Limit.error(text).into());
        }
        Ok(())
    }
}
