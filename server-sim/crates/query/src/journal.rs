//! A query's write-ahead journal, stored in a dedicated shard.
//!
//! An entry holds changes to the [state table](super::state_table) and the results that they produce. It is durable
//! before it takes effect. An entry larger than a batch is split into pieces. Replay ignores an entry whose last piece
//! is missing.

use crate::engine::cause::Cause;
use crate::engine::store_room::JOURNAL_ZSTD_LEVEL;
use crate::failure::Failure;
use crate::lanes::Lane;
use crate::memory::{Holder, wait_for_buffer};
use crate::space::{appender, room};
use crate::status::{QueryStats, Retry};
use bytes::Bytes;
use hstream_store::condition::Priority;
use hstream_store::{
    FIRST_LSN, GapKind, LogStore, Lsn, NewBatch, ProducerStamp, ReadLimits, ShardId, StampError, StoreError,
};
use hstreamdb_proto::api::CompressionType;
use hstreamdb_proto::compression::{compress, decompress, stated_len};
use prost::Message as _;
use std::collections::VecDeque;
use std::sync::Arc;

/// Entries above this size are compressed.
const MAX_UNCOMPRESSED_BYTES: usize = 4096;
/// Maximum size of an entry's content.
const MAX_ENTRY_BYTES: usize = 1 << 30;
/// Entries below this size may be merged with their successor.
const MAX_MERGED_BYTES: usize = 64 << 10;
/// Encoding overhead of one piece.
const PIECE_OVERHEAD_BYTES: usize = 64;
/// Limits of one read during replay.
const READ_LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 4 << 20 };

/// One journal entry. Earlier releases ignore unknown fields, so a new field must not be required for correctness.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Entry {
    /// Marks the start of a run, which fences earlier runs.
    #[prost(bool, tag = "1")]
    pub opening: bool,
    /// Table parts whose content is replaced entirely by `changes`.
    #[prost(uint32, repeated, tag = "2")]
    pub parts: Vec<u32>,
    #[prost(message, repeated, tag = "3")]
    pub changes: Vec<Change>,
    /// Shards whose pending results are replaced by those in `results`.
    #[prost(uint64, repeated, tag = "4")]
    pub renumbered: Vec<u64>,
    #[prost(message, repeated, tag = "5")]
    pub results: Vec<ResultBatch>,
}

impl Entry {
    pub fn is_small(&self) -> bool {
        self.encoded_len() < MAX_MERGED_BYTES
    }

    /// Returns the size that the entry would have in the journal.
    pub fn stored_len(&self) -> Result<usize, Failure> {
        Ok(pack(self)?.0.len())
    }
}

/// A change to one table entry.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Change {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// `None` deletes the entry.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub value: Option<Bytes>,
}

/// A batch of results for one shard.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ResultBatch {
    #[prost(uint64, tag = "1")]
    pub shard: ShardId,
    #[prost(uint32, tag = "2")]
    pub epoch: u32,
    #[prost(uint64, tag = "3")]
    pub sequence: u64,
    #[prost(uint32, tag = "4")]
    pub records: u32,
    /// The batch in its stored form.
    #[prost(bytes = "bytes", tag = "5")]
    pub batch: Bytes,
    /// Whether it must be stored after all earlier results of every shard, and before all later ones.
    #[prost(bool, tag = "6")]
    pub is_barrier: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Piece {
    #[prost(uint32, tag = "1")]
    index: u32,
    /// Total number of pieces.
    #[prost(uint32, tag = "2")]
    of: u32,
    /// Whether the entry as a whole is compressed.
    #[prost(bool, tag = "3")]
    compressed: bool,
    #[prost(bytes = "bytes", tag = "4")]
    content: Bytes,
}

/// An entry as it is stored. It can be many times larger when it is unpacked.
#[derive(Debug)]
pub(crate) struct PackedEntry {
    /// The LSN of its first piece.
    pub lsn: Lsn,
    /// That of its last piece.
    pub last: Lsn,
    pieces: Vec<Bytes>,
    compressed: bool,
}

/// The progress of a replay.
#[derive(Debug)]
pub(crate) struct Replay {
    next: Lsn,
    up_to: Lsn,
    /// The pieces of an incomplete entry, and the LSN of the first.
    pieces: Vec<Bytes>,
    begun: Lsn,
    was_trimmed: bool,
}

impl Replay {
    pub fn is_complete(&self) -> bool {
        self.next > self.up_to
    }

    /// Omits the entries that begin before an LSN. Call it before the first read.
    pub fn skip_to(&mut self, lsn: Lsn) {
        self.next = self.next.max(lsn);
    }

    /// The first LSN that has not been read.
    pub fn next(&self) -> Lsn {
        self.next
    }

    /// Whether a run has trimmed entries before the replay reached them.
    pub fn was_trimmed(&self) -> bool {
        self.was_trimmed
    }
}

/// One run's handle to the journal.
#[derive(Debug)]
pub(crate) struct Journal {
    log: Arc<dyn LogStore>,
    pub shard: ShardId,
    /// The query id and run number. The store rejects appends from earlier runs.
    stamp: ProducerStamp,
    /// Maximum batch size in bytes.
    max_bytes: usize,
    stats: QueryStats,
    /// LSN and size of each untrimmed batch.
    lengths: VecDeque<(Lsn, usize)>,
    len: usize,
    /// LSN and number of changes of each untrimmed entry.
    entries: VecDeque<(Lsn, usize)>,
    changes: usize,
    /// The priority of the next appends.
    pub priority: Priority,
}

impl Journal {
    /// Creates the handle for one run of a query.
    pub fn new(
        log: Arc<dyn LogStore>,
        shard: ShardId,
        query: u128,
        run: u32,
        max_bytes: usize,
        stats: QueryStats,
    ) -> Journal {
        let stamp = ProducerStamp { id: query, epoch: run, sequence: 0 };
        let max_bytes = max_bytes.saturating_sub(PIECE_OVERHEAD_BYTES).max(PIECE_OVERHEAD_BYTES);
        Journal {
            log,
            shard,
            stamp,
            max_bytes,
            stats,
            lengths: VecDeque::new(),
            len: 0,
            entries: VecDeque::new(),
            changes: 0,
            priority: Priority::Normal,
        }
    }

    /// Creates a handle that only replays.
    pub fn read_only(log: Arc<dyn LogStore>, shard: ShardId) -> Journal {
        Journal::new(log, shard, 0, 0, 0, QueryStats::default())
    }

    /// Returns such a handle for this journal.
    pub fn reader(&self) -> Journal {
        Journal::read_only(self.log.clone(), self.shard)
    }

    /// Size of the journal in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns the LSN and the size of each batch, in order.
    pub fn lengths(&self) -> impl Iterator<Item = (Lsn, usize)> {
        self.lengths.iter().copied()
    }

    /// Returns the bytes that the store can still take.
    pub fn room(&self, priority: Priority) -> usize {
        room(&*self.log, self.shard, priority)
    }

    /// Number of changes in the journal. Recovery time grows with this number, regardless of compression.
    pub fn changes(&self) -> usize {
        self.changes
    }

    fn count(&mut self, begun: Lsn, entry: &Entry) {
        self.entries.push_back((begun, entry.changes.len()));
        self.changes += entry.changes.len();
    }

    /// LSN of the last batch.
    pub fn last(&self) -> Lsn {
        self.lengths.back().map_or(FIRST_LSN, |(lsn, _)| *lsn)
    }

    /// Appends an entry and returns its first LSN once it is durable.
    ///
    /// # Errors
    /// [`Failure::Lost`] if a newer run has started, or a store error. The entry may have been written in either case.
    /// [`Failure::Engine`] if the entry is too large for the journal or for the node's memory.
    pub async fn append(&mut self, entry: &Entry) -> Result<Lsn, Failure> {
        // The entry is encoded, and then compressed into a buffer of the same size.
        let encoded_len = entry.encoded_len();
        wait_for_buffer(Holder::Query, 2 * encoded_len.min(MAX_ENTRY_BYTES)).await?;
        let (content, compressed) = pack(entry)?;
        let of = content.len().div_ceil(self.max_bytes).max(1) as u32;
        let mut first = None;
        for index in 0..of {
            let start = index as usize * self.max_bytes;
            let piece = content.slice(start..content.len().min(start + self.max_bytes));
            let piece = Piece { index, of, compressed, content: piece };
            let bytes = Bytes::from(piece.encode_to_vec());
            let len = bytes.len();
            let batch = NewBatch { bytes, records: 1, producer: Some(self.stamp) };
            self.stamp.sequence += 1;
            let lsn = self.append_piece(batch).await?;
            self.lengths.push_back((lsn, len));
            self.len += len;
            first.get_or_insert(lsn);
        }
        let begun = first.unwrap_or(FIRST_LSN);
        self.count(begun, entry);
        self.stats.note_entry(begun, unpack_bytes(content.len(), encoded_len));
        Ok(begun)
    }

    async fn append_piece(&self, batch: NewBatch) -> Result<Lsn, Failure> {
        let mut tries = Retry::new(&self.stats);
        loop {
            let appended = appender(&*self.log, self.shard, self.priority)(batch.clone());
            match appended.await {
                Ok(appended) => return Ok(appended.lsn),
                Err(StoreError::Stamp(StampError::Fenced { .. })) => return Err(Failure::Lost),
                Err(StoreError::ShardNotFound(_)) => return Err(Failure::NoJournal),
                // The retry uses the same stamp, so the store deduplicates it.
                Err(StoreError::Unreachable(why) | StoreError::DiskFull(why)) => {
                    tries.again(format!("its journal cannot be written: {why}")).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Returns whether the entry `opening` is the first after those of an earlier run. No run came between them then.
    ///
    /// # Errors
    /// The store failed.
    pub async fn directly_follows(&mut self, earlier: &Journal, opening: Lsn) -> Result<bool, Failure> {
        if earlier.shard != self.shard {
            return Ok(false);
        }
        let limits = ReadLimits { max_batches: 1, ..READ_LIMITS };
        let chunk = self.log.read(self.shard, earlier.last() + 1, limits).await?;
        Ok(chunk.gap.is_none() && chunk.batches.first().is_some_and(|batch| batch.lsn == opening))
    }

    /// Takes over the sizes of an earlier run's entries, which a replay would count.
    pub fn continue_after(&mut self, mut earlier: Journal) {
        earlier.lengths.append(&mut self.lengths);
        earlier.entries.append(&mut self.entries);
        self.lengths = earlier.lengths;
        self.entries = earlier.entries;
        self.len += earlier.len;
        self.changes += earlier.changes;
        self.stats.inherit_entries(&earlier.stats);
    }

    /// Starts a replay at the trim point.
    pub fn begin_replay(&mut self, up_to: Lsn) -> Result<Replay, Failure> {
        let next = self.log.trim_point(self.shard)?;
        (self.lengths, self.len) = (VecDeque::new(), 0);
        (self.entries, self.changes) = (VecDeque::new(), 0);
        Ok(Replay { next, up_to, pieces: Vec::new(), begun: next, was_trimmed: false })
    }

    /// Returns the entries that one read from the store completes. The caller must [`Journal::unpack`] each of them, in
    /// order.
    ///
    /// # Errors
    /// [`Failure::Damaged`] if part of the journal is lost.
    pub async fn continue_replay(
        &mut self,
        Replay { next, up_to, pieces, begun, was_trimmed }: &mut Replay,
    ) -> Result<Vec<PackedEntry>, Failure> {
        let chunk = self.log.read(self.shard, *next, READ_LIMITS).await?;
        if chunk.gap.is_some_and(|gap| gap.kind == GapKind::DataLoss) {
            return Err(Failure::Damaged("a part of it is lost".to_owned()));
        }
        *was_trimmed |= chunk.gap.is_some();
        if chunk.next <= *next {
            return Err(Failure::Damaged("it ends before its last entry".to_owned()));
        }
        *next = chunk.next;
        let mut entries = Vec::new();
        for batch in chunk.batches.into_iter().filter(|batch| batch.lsn <= *up_to) {
            self.lengths.push_back((batch.lsn, batch.bytes.len()));
            self.len += batch.bytes.len();
            let Piece { index, of, compressed, content } = Piece::decode(batch.bytes).map_err(damaged)?;
            if index == 0 {
                pieces.clear();
                *begun = batch.lsn;
            }
            // The beginning of an entry may have been trimmed.
            if index as usize != pieces.len() {
                continue;
            }
            pieces.push(content);
            if index + 1 == of {
                entries.push(PackedEntry {
                    lsn: *begun,
                    last: batch.lsn,
                    pieces: std::mem::take(pieces),
                    compressed,
                });
            }
        }
        Ok(entries)
    }

    /// Decodes the next entry of a replay.
    ///
    /// # Errors
    /// [`Failure::Damaged`]; [`Failure::Engine`] if the node has too little memory, as after a run on a larger node.
    pub async fn unpack(
        &mut self,
        PackedEntry { lsn, pieces, compressed, .. }: PackedEntry,
    ) -> Result<Entry, Failure> {
        let stated =
            pieces.first().filter(|_| compressed).and_then(|first| stated_len(CompressionType::Zstd, first));
        let stored: usize = pieces.iter().map(Bytes::len).sum();
        let bytes = unpack_bytes(stored, stated.unwrap_or(stored));
        self.stats.note_entry(lsn, bytes);
        wait_for_buffer(Holder::Recovery, bytes).await?;
        let entry = match Lane::Long.unless_small(stated.unwrap_or(stored)) {
            Lane::Short => unpack(pieces, compressed)?,
            lane => lane.run(move || Ok(unpack(pieces, compressed))).await??,
        };
        self.count(lsn, &entry);
        Ok(entry)
    }

    /// Removes everything before this LSN.
    ///
    /// # Errors
    /// The store failed.
    pub async fn trim(&mut self, before: Lsn) -> Result<(), Failure> {
        if self.lengths.front().is_some_and(|(first, _)| *first >= before) {
            return Ok(());
        }
        self.log.trim(self.shard, before.saturating_sub(1)).await?;
        self.stats.forget_entries_before(before);
        self.len -= take_before(&mut self.lengths, before);
        self.changes -= take_before(&mut self.entries, before);
        Ok(())
    }
}

/// Removes the amounts before an LSN and returns their sum.
fn take_before(amounts: &mut VecDeque<(Lsn, usize)>, before: Lsn) -> usize {
    let count = amounts.partition_point(|(lsn, _)| *lsn < before);
    amounts.drain(..count).map(|(_, amount)| amount).sum()
}

fn pack(entry: &Entry) -> Result<(Bytes, bool), Failure> {
    let content = Bytes::from(entry.encode_to_vec());
    if content.len() <= MAX_UNCOMPRESSED_BYTES {
        return Ok((content, false));
    }
    // Replay would refuse the entry.
    if content.len() > MAX_ENTRY_BYTES {
        let bytes = content.len();
        let text = format!("one step produced {bytes} bytes; the limit is {MAX_ENTRY_BYTES}");
        return Err(Cause::Limit.error(text).into());
    }
    Ok((compress(CompressionType::Zstd, Some(JOURNAL_ZSTD_LEVEL), content).map_err(damaged)?, true))
}

/// Returns the memory for unpacking an entry. The buffer doubles while it is filled, and the decoded changes take about
/// as much again.
fn unpack_bytes(stored_len: usize, encoded_len: usize) -> usize {
    stored_len + 3 * encoded_len.min(MAX_ENTRY_BYTES)
}

fn unpack(pieces: Vec<Bytes>, compressed: bool) -> Result<Entry, Failure> {
    let content = match &pieces[..] {
        [whole] => whole.clone(),
        _ => pieces.concat().into(),
    };
    let content = match compressed {
        true => decompress(CompressionType::Zstd, &content, MAX_ENTRY_BYTES).map_err(damaged)?,
        false => content,
    };
    Entry::decode(content).map_err(damaged)
}

fn damaged(error: impl ToString) -> Failure {
    Failure::Damaged(error.to_string())
}
