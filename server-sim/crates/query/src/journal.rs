//! What has happened in a query, in a shard of its own.
//!
//! An entry is durable before anything of it is done. It holds changes of the query's [table](super::state_table) and the results that follow
//! from them. An entry that is longer than a batch comes in pieces, and one without its last piece never
//! happened.

use crate::failure::Failure;
use crate::status::{QueryStats, Retry};
use bytes::Bytes;
use hstream_store::{
    FIRST_LSN, GapKind, LogStore, Lsn, NewBatch, ProducerStamp, ReadLimits, ShardId, StampError, StoreError,
};
use hstreamdb_proto::api::CompressionType;
use hstreamdb_proto::compression::{compress, decompress};
use prost::Message as _;
use std::collections::VecDeque;
use std::sync::Arc;

/// Entries above this size are compressed.
const MAX_UNCOMPRESSED_BYTES: usize = 4096;
/// Most bytes that the content of an entry may have.
const MAX_ENTRY_BYTES: usize = 1 << 30;
/// What a piece needs besides its bytes.
const PIECE_OVERHEAD_BYTES: usize = 64;
/// How much is read at a time.
const READ_LIMITS: ReadLimits = ReadLimits { max_batches: 256, max_bytes: 4 << 20 };

/// Something that has happened. Fields that an earlier release does not know are passed over by it, so a new one must not be needed.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Entry {
    /// A run has begun, and shuts earlier ones out.
    #[prost(bool, tag = "1")]
    pub opening: bool,
    /// Parts of the table that have nothing but what `changes` says.
    #[prost(uint32, repeated, tag = "2")]
    pub parts: Vec<u32>,
    #[prost(message, repeated, tag = "3")]
    pub changes: Vec<Change>,
    /// Shards whose open results are replaced by those in `results`.
    #[prost(uint64, repeated, tag = "4")]
    pub renumbered: Vec<u64>,
    #[prost(message, repeated, tag = "5")]
    pub results: Vec<ResultBatch>,
}

/// A value of the table.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Change {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// None if it is gone.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub value: Option<Bytes>,
}

/// Results on their way into a shard.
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
    /// As it is stored.
    #[prost(bytes = "bytes", tag = "5")]
    pub batch: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Piece {
    #[prost(uint32, tag = "1")]
    index: u32,
    /// How many there are.
    #[prost(uint32, tag = "2")]
    of: u32,
    /// Of the whole entry.
    #[prost(bool, tag = "3")]
    compressed: bool,
    #[prost(bytes = "bytes", tag = "4")]
    content: Bytes,
}

/// The journal as one run writes it.
#[derive(Debug)]
pub(crate) struct Journal {
    log: Arc<dyn LogStore>,
    shard: ShardId,
    /// The query's id and the number of the run: the journal takes nothing from runs before.
    stamp: ProducerStamp,
    /// Most bytes of a batch.
    most: usize,
    stats: QueryStats,
    /// What stands in it and was not trimmed: where, and how long it is.
    lengths: VecDeque<(Lsn, usize)>,
    len: usize,
    /// The same for entries and their changes.
    entries: VecDeque<(Lsn, usize)>,
    changes: usize,
}

impl Journal {
    /// The journal in this shard, for a run of the query with this id.
    pub fn new(
        log: Arc<dyn LogStore>,
        shard: ShardId,
        query: u128,
        run: u32,
        most: usize,
        stats: QueryStats,
    ) -> Journal {
        let (stamp, most) = (
            ProducerStamp { id: query, epoch: run, sequence: 0 },
            most.saturating_sub(PIECE_OVERHEAD_BYTES).max(PIECE_OVERHEAD_BYTES),
        );
        Journal {
            log,
            shard,
            stamp,
            most,
            stats,
            lengths: VecDeque::new(),
            len: 0,
            entries: VecDeque::new(),
            changes: 0,
        }
    }

    /// Bytes that stand in it.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Changes that stand in it. The time that a later run takes to begin grows with them, however well they are compressed.
    pub fn changes(&self) -> usize {
        self.changes
    }

    fn count(&mut self, begun: Lsn, entry: &Entry) {
        self.entries.push_back((begun, entry.changes.len()));
        self.changes += entry.changes.len();
    }

    /// Where it ends.
    pub fn last(&self) -> Lsn {
        self.lengths.back().map_or(FIRST_LSN, |(lsn, _)| *lsn)
    }

    /// Writes an entry and returns once it is durable, with the place where it begins.
    ///
    /// # Errors
    /// [`Failure::Lost`] if a later run has begun; what the store reports. Whether the entry stands there is not known then.
    pub async fn append(&mut self, entry: &Entry) -> Result<Lsn, Failure> {
        let (content, compressed) = pack(entry)?;
        let of = content.len().div_ceil(self.most).max(1) as u32;
        let mut first = None;
        for index in 0..of {
            let start = index as usize * self.most;
            let piece = content.slice(start..content.len().min(start + self.most));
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
        Ok(begun)
    }

    async fn append_piece(&self, batch: NewBatch) -> Result<Lsn, Failure> {
        let mut tries = Retry::new(&self.stats);
        loop {
            match self.log.append(self.shard, batch.clone()).await {
                Ok(appended) => return Ok(appended.lsn),
                Err(StoreError::Stamp(StampError::Fenced { .. })) => return Err(Failure::Lost),
                Err(StoreError::ShardNotFound(_)) => return Err(Failure::NoJournal),
                // The same stamp goes again, so it is written once.
                Err(StoreError::Unreachable(why) | StoreError::DiskFull(why)) => {
                    tries.again(format!("its journal cannot be written: {why}")).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Everything that has happened up to this place, from the first entry that is left on.
    ///
    /// # Errors
    /// [`Failure::Damaged`] if something of it is lost.
    pub async fn replay(&mut self, up_to: Lsn, mut each: impl FnMut(Lsn, Entry)) -> Result<(), Failure> {
        let mut next = self.log.trim_point(self.shard)?;
        let mut pieces: Vec<Bytes> = Vec::new();
        let mut begun = next;
        (self.lengths, self.len) = (VecDeque::new(), 0);
        (self.entries, self.changes) = (VecDeque::new(), 0);
        while next <= up_to {
            let chunk = self.log.read(self.shard, next, READ_LIMITS).await?;
            if chunk.gap.is_some_and(|gap| gap.kind == GapKind::DataLoss) {
                return Err(Failure::Damaged("a part of it is lost".to_owned()));
            }
            if chunk.next <= next {
                return Err(Failure::Damaged("it ends before its last entry".to_owned()));
            }
            next = chunk.next;
            for batch in chunk.batches.into_iter().filter(|batch| batch.lsn <= up_to) {
                self.lengths.push_back((batch.lsn, batch.bytes.len()));
                self.len += batch.bytes.len();
                let Piece { index, of, compressed, content } = Piece::decode(batch.bytes).map_err(damaged)?;
                if index == 0 {
                    pieces.clear();
                    begun = batch.lsn;
                }
                // The beginning of an entry may have been trimmed.
                if index as usize != pieces.len() {
                    continue;
                }
                pieces.push(content);
                if index + 1 == of {
                    let entry = unpack(std::mem::take(&mut pieces), compressed)?;
                    self.count(begun, &entry);
                    each(begun, entry);
                }
            }
        }
        Ok(())
    }

    /// Removes what stands before this place.
    ///
    /// # Errors
    /// What the store reports.
    pub async fn trim(&mut self, before: Lsn) -> Result<(), Failure> {
        self.log.trim(self.shard, before.saturating_sub(1)).await?;
        self.len -= take_before(&mut self.lengths, before);
        self.changes -= take_before(&mut self.entries, before);
        Ok(())
    }
}

/// Removes the amounts before a place, and gives their sum.
fn take_before(amounts: &mut VecDeque<(Lsn, usize)>, before: Lsn) -> usize {
    let count = amounts.partition_point(|(lsn, _)| *lsn < before);
    amounts.drain(..count).map(|(_, amount)| amount).sum()
}

fn pack(entry: &Entry) -> Result<(Bytes, bool), Failure> {
    let content = Bytes::from(entry.encode_to_vec());
    if content.len() <= MAX_UNCOMPRESSED_BYTES {
        return Ok((content, false));
    }
    Ok((compress(CompressionType::Zstd, None, content).map_err(damaged)?, true))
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
