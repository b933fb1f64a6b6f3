//! Reads and decompresses stored batches ahead of a scan.

use super::key_placement::{KeyPlacement, has_only};
use super::merge::{Merge, Merged};
use super::span::ShardSpan;
use super::threads::run_in_pool;
use crate::engine::Rows;
use crate::failure::{Failure, engine_failure};
use bytes::Bytes;
use hstream_records::decoder::Unpacked;
use hstream_store::{GapKind, LogStore, Lsn, ShardId, StoredBatch, background};
use hstreamdb_proto::api::{HStreamRecord, HStreamRecordHeader};
use prost::Message as _;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Target size of the input of one step, before and after decompression. It may be exceeded by one batch.
const INPUT_BYTES: usize = 1 << 20;
/// Size of the first input, which then doubles. A query with `LIMIT` may need no more.
const FIRST_INPUT_BYTES: usize = 16 * 1024;
/// Maximum shards that are merged if the query does not need an order. Each buffers at least one batch.
const MAX_MERGED_SHARDS: usize = 64;

/// The input of one step of a [`Scan`](super::Scan). The default is no input.
#[derive(Debug, Default)]
pub struct ScanInput {
    pub(super) batches: Vec<Batch>,
    /// See [`Scan::has_late_trim`](super::Scan::has_late_trim).
    pub(super) has_late_trim: bool,
    pub(super) watermark_ms: u64,
    /// The source that ends after these batches.
    pub(super) ended: Option<usize>,
    /// Records that cannot be read, as the reason, their number and a message.
    pub(super) skipped: Vec<(&'static str, u64, String)>,
    stored_records: u64,
    stored_bytes: u64,
    /// The size after decompression.
    bytes: usize,
}

impl ScanInput {
    /// Converts rows of a view to records. Each row is an encoded `Struct`. With `is_last`, the source ends after them.
    pub fn of_view(source: usize, rows: Vec<Bytes>, is_last: bool) -> ScanInput {
        let record = |payload| {
            HStreamRecord { header: Some(HStreamRecordHeader::default()), payload }.encode_to_vec().into()
        };
        let records = Records::View(rows.into_iter().map(record).collect());
        let batches = vec![Batch { source, shard: 0, lsn: 0, time_ms: 0, records }];
        ScanInput { batches, ended: is_last.then_some(source), ..ScanInput::default() }
    }

    /// Returns the number of records that were read from the store, and their stored size in bytes.
    pub fn stored(&self) -> (u64, u64) {
        (self.stored_records, self.stored_bytes)
    }
}

#[derive(Debug)]
pub(super) struct Batch {
    source: usize,
    shard: ShardId,
    lsn: Lsn,
    time_ms: u64,
    records: Records,
}

#[derive(Debug)]
enum Records {
    Stored(Unpacked),
    View(Vec<Bytes>),
}

impl Batch {
    pub fn rows(&self) -> Rows<'_> {
        let records = match &self.records {
            Records::Stored(unpacked) => unpacked.records(),
            Records::View(records) => records,
        };
        Rows {
            source: self.source,
            shard: self.shard,
            lsn: self.lsn,
            time_ms: self.time_ms,
            first: 0,
            records,
        }
    }
}

/// The stored input of a scan. Dropping it stops the reads.
#[derive(Debug)]
pub struct ReadAhead {
    inputs: mpsc::Receiver<Result<ScanInput, Failure>>,
    /// The number of sources that have not ended.
    open_sources: usize,
    buffered_bytes: Arc<AtomicUsize>,
    /// The size of the largest input so far.
    max_input_bytes: usize,
    tasks: [JoinHandle<()>; 2],
}

/// Items for the decompression stage. Here, [`Merged::End`] is the end of a whole source.
type Chunk = Result<VecDeque<Merged>, Failure>;

impl ReadAhead {
    /// The memory of the queues. Each of the three stages works on one input, and each queue holds one.
    pub const MIN_BYTES: usize = 6 * INPUT_BYTES;

    /// Starts to read `sources`, each given as its index and its spans.
    ///
    /// The `ordered` sources come last, merged by append time. The others come one after the other, the smallest first.
    /// The read fails if its buffers exceed `max_bytes`.
    pub fn start(
        log: Arc<dyn LogStore>,
        placement: Arc<KeyPlacement>,
        sources: Vec<(usize, Vec<ShardSpan>)>,
        ordered: &[usize],
        max_bytes: usize,
    ) -> ReadAhead {
        let open_sources = sources.len();
        let buffered_bytes = Arc::new(AtomicUsize::new(0));
        let (chunks, stored) = mpsc::channel(1);
        let (unpacked, inputs) = mpsc::channel(1);
        let spans_left = sources.iter().map(|(source, spans)| (*source, spans.len())).collect();
        let reader = Reader { log, chunks, spans_left, max_bytes, buffered_bytes: buffered_bytes.clone() };
        let unpacker =
            Unpacker { placement, misplaced: HashSet::new(), items: VecDeque::new(), has_read: false };
        let tasks = [
            background::spawn(reader.run(groups(sources, ordered))),
            background::spawn(unpacker.run(stored, unpacked)),
        ];
        ReadAhead { inputs, open_sources, buffered_bytes, max_input_bytes: 0, tasks }
    }

    /// Returns the next input, or `None` after the end of the last source.
    ///
    /// # Errors
    /// [`Failure::NoSource`], [`Failure::Engine`] at the memory limit, or a store error.
    pub async fn next(&mut self) -> Result<Option<ScanInput>, Failure> {
        if self.open_sources == 0 {
            return Ok(None);
        }
        let stopped = || engine_failure("the read of the stored records has stopped".to_owned());
        let input = self.inputs.recv().await.ok_or_else(stopped)??;
        self.open_sources -= usize::from(input.ended.is_some());
        self.max_input_bytes = self.max_input_bytes.max(input.bytes);
        Ok(Some(input))
    }

    /// Returns the approximate memory of the buffers, in bytes.
    pub fn held_bytes(&self) -> usize {
        self.buffered_bytes.load(Ordering::Relaxed) + Self::MIN_BYTES.max(3 * self.max_input_bytes)
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

/// Spans that are merged.
struct Group {
    spans: Vec<ShardSpan>,
    /// Whether the query gets the watermark of this merge.
    is_ordered: bool,
}

fn groups(mut sources: Vec<(usize, Vec<ShardSpan>)>, ordered: &[usize]) -> Vec<Group> {
    let rank = |source: &usize| ordered.iter().position(|one| one == source);
    sources.sort_by_key(|(source, spans)| (rank(source), spans.iter().map(ShardSpan::records).sum::<u64>()));
    let mut groups = Vec::new();
    let mut merged = Vec::new();
    for (source, spans) in sources {
        match rank(&source) {
            Some(_) => merged.extend(spans),
            None => groups.extend(
                spans
                    .chunks(MAX_MERGED_SHARDS)
                    .map(|spans| Group { spans: spans.to_vec(), is_ordered: false }),
            ),
        }
    }
    groups.push(Group { spans: merged, is_ordered: true });
    groups
}

/// The stage that reads from the store.
struct Reader {
    log: Arc<dyn LogStore>,
    chunks: mpsc::Sender<Chunk>,
    /// The number of unfinished spans of each source.
    spans_left: HashMap<usize, usize>,
    max_bytes: usize,
    buffered_bytes: Arc<AtomicUsize>,
}

impl Reader {
    async fn run(mut self, groups: Vec<Group>) {
        if let Err(failure) = self.read(groups).await {
            self.send(Err(failure)).await;
        }
    }

    async fn send(&self, chunk: Chunk) {
        // If the receiver is gone, this task is about to be aborted.
        let _ = self.chunks.send(chunk).await;
    }

    async fn read(&mut self, groups: Vec<Group>) -> Result<(), Failure> {
        let empty = self.spans_left.iter().filter(|(_, spans)| **spans == 0);
        let mut chunk: VecDeque<Merged> = empty.map(|(source, _)| Merged::End { source: *source }).collect();
        let mut bytes = 0;
        let mut target = FIRST_INPUT_BYTES;
        for Group { spans, is_ordered } in groups {
            let mut merge = Merge::open(self.log.clone(), spans, self.max_bytes).await?;
            while let Some(mut item) = merge.next().await? {
                match &mut item {
                    Merged::Batch { batch, watermark_ms, .. } => {
                        bytes += batch.bytes.len() + size_of::<Merged>();
                        *watermark_ms = if is_ordered { *watermark_ms } else { 0 };
                    }
                    Merged::End { source } if !self.ends_source(*source) => continue,
                    Merged::End { .. } | Merged::Gap(..) => {}
                }
                chunk.push_back(item);
                // A chunk that is nearly full does not wait for the store.
                if bytes >= target || (merge.needs_read() && bytes >= target / 2) {
                    self.buffered_bytes.store(merge.buffered_bytes(), Ordering::Relaxed);
                    self.send(Ok(std::mem::take(&mut chunk))).await;
                    (bytes, target) = (0, (2 * target).min(INPUT_BYTES));
                }
            }
        }
        self.send(Ok(chunk)).await;
        Ok(())
    }

    /// Notes the end of a span. Returns whether it was the last one of its source.
    fn ends_source(&mut self, source: usize) -> bool {
        self.spans_left.get_mut(&source).is_some_and(|spans| {
            *spans -= 1;
            *spans == 0
        })
    }
}

/// The stage that decompresses batches, and drops those that cannot have the query's keys.
struct Unpacker {
    placement: Arc<KeyPlacement>,
    /// The shards in which this scan has found a key of another shard.
    misplaced: HashSet<ShardId>,
    items: VecDeque<Merged>,
    has_read: bool,
}

impl Unpacker {
    async fn run(self, chunks: mpsc::Receiver<Chunk>, inputs: mpsc::Sender<Result<ScanInput, Failure>>) {
        // If the receiver is gone, this task is about to be aborted.
        if let Err(failure) = self.unpack(chunks, &inputs).await {
            let _ = inputs.send(Err(failure)).await;
        }
    }

    async fn unpack(
        mut self,
        mut chunks: mpsc::Receiver<Chunk>,
        inputs: &mpsc::Sender<Result<ScanInput, Failure>>,
    ) -> Result<(), Failure> {
        while let Some(chunk) = chunks.recv().await {
            self.items = chunk?;
            while !self.items.is_empty() {
                let input;
                (input, self) = run_in_pool(move || (self.take(), self)).await?;
                let _ = inputs.send(Ok(input)).await;
            }
        }
        Ok(())
    }

    /// Decompresses the input of one step.
    fn take(&mut self) -> ScanInput {
        let mut input = ScanInput::default();
        // The records of an uncompressed chunk need somewhat more memory than the chunk.
        while input.bytes < 2 * INPUT_BYTES
            && input.ended.is_none()
            && let Some(item) = self.items.pop_front()
        {
            match item {
                Merged::Batch { span, batch, watermark_ms } => {
                    self.has_read = true;
                    input.watermark_ms = watermark_ms;
                    input.bytes += self.add(&mut input, &span, &batch);
                }
                Merged::Gap(shard, gap) => {
                    let (reason, fate) = match gap.kind {
                        GapKind::Trimmed if !self.has_read => ("gone", "were trimmed before the read began"),
                        GapKind::Trimmed => ("gone", "were trimmed before they were read"),
                        GapKind::DataLoss => ("lost", "are lost"),
                    };
                    let why = format!("the batches {} to {} of shard {shard} {fate}", gap.from, gap.to);
                    input.has_late_trim |= self.has_read && gap.kind == GapKind::Trimmed;
                    input.skipped.push((reason, 0, why));
                }
                Merged::End { source } => input.ended = Some(source),
            }
        }
        input
    }

    /// Adds a batch to the input, and returns its decompressed size.
    fn add(&mut self, input: &mut ScanInput, span: &ShardSpan, batch: &StoredBatch) -> usize {
        let source = span.shard.source;
        let shard = span.shard.id;
        let lsn = batch.lsn;
        let time_ms = batch.time_ms;
        input.stored_records += u64::from(batch.records);
        input.stored_bytes += batch.bytes.len() as u64;
        let unpacked = match Unpacked::open(batch) {
            Ok(unpacked) => unpacked,
            Err(why) => {
                self.misplaced.insert(shard);
                let why = format!("batch {lsn} of shard {shard}: {why}");
                input.skipped.push(("unreadable", batch.records.into(), why));
                // The attempt may have decompressed many megabytes.
                return INPUT_BYTES;
            }
        };
        let bytes = unpacked.bytes();
        if let Some(hashes) = &span.shard.other_keys {
            if has_only(unpacked.records(), hashes) {
                if !self.misplaced.contains(&shard) {
                    self.placement.confirm(shard, span.first, lsn);
                }
                return bytes;
            }
            self.misplaced.insert(shard);
        }
        input.batches.push(Batch { source, shard, lsn, time_ms, records: Records::Stored(unpacked) });
        bytes
    }
}
