//! The batches of a change log.
//!
//! A batch is an uncompressed `BatchedRecord` with its [`Header`] as a further field. A batch that exceeds the size
//! limit, because of a large row or many input shards, is stored as several pieces.

use super::change::ChangeBuffer;
use crate::capture::Uncommitted;
use crate::engine::SqlError;
use crate::engine::cause::Cause;
use crate::notice::Notice;
use bytes::{Bytes, BytesMut};
use hstream_records::encoder::{Batch, added_len};
use hstream_store::{Lsn, NewBatch, ShardId, StoredBatch};
use prost::Message as _;

/// The size of a batch without its records and input positions, including the marker of a result.
const OVERHEAD_BYTES: usize = 128;

/// The facts about one batch. Readers ignore unknown fields.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Header {
    /// The append time of the input that caused the changes, or the time of the statements or of the source's entry. It
    /// never decreases within a log.
    #[prost(uint64, tag = "1")]
    pub time_ms: u64,
    /// Whether the batch is the last of a commit.
    #[prost(bool, tag = "2")]
    pub ends_commit: bool,
    /// At the end of a commit, the position of the table in each of its input shards.
    #[prost(message, repeated, tag = "3")]
    pub inputs: Vec<InputPosition>,
    /// The number of pieces, if the batch is one of them. A [`Joiner`] returns no such batch.
    #[prost(uint32, tag = "4")]
    pub pieces: u32,
    /// The index of that piece.
    #[prost(uint32, tag = "5")]
    pub piece: u32,
    /// Whether the batch has no changes. It has one empty record then, because stores take no batch without records.
    #[prost(bool, tag = "6")]
    pub is_empty: bool,
    /// The shard of the commit log whose entries the table applies, or 0.
    #[prost(uint64, tag = "7")]
    pub source: ShardId,
    /// At the end of a commit, the reasons why the rows may be wrong. A commit ends wherever they change.
    #[prost(message, repeated, tag = "8")]
    pub notices: Vec<Notice>,
    /// At the end of a commit, the batches that wait for their entry, if it is late.
    #[prost(message, optional, tag = "9")]
    pub uncommitted: Option<Uncommitted>,
}

/// The position of a table in one input shard.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct InputPosition {
    /// The shard.
    #[prost(uint64, tag = "1")]
    pub shard: ShardId,
    /// The first batch that is not completely applied.
    #[prost(uint64, tag = "2")]
    pub next: Lsn,
}

/// The fields that a batch has beyond those of a `BatchedRecord`.
#[derive(Clone, PartialEq, prost::Message)]
struct Extension {
    #[prost(message, optional, tag = "100")]
    header: Option<Header>,
    /// The content of a piece.
    #[prost(bytes = "bytes", tag = "101")]
    content: Bytes,
}

impl Header {
    /// Reads the header without visiting the records.
    ///
    /// # Errors
    /// The batch is malformed.
    pub fn of(batch: &StoredBatch) -> Result<Header, SqlError> {
        extension(batch).map(|(header, _)| header)
    }

    /// Returns the header for the end of a commit, without its time.
    pub fn commit(inputs: Vec<InputPosition>) -> Header {
        Header { ends_commit: true, inputs, ..Header::default() }
    }
}

fn malformed() -> SqlError {
    Cause::State.error("the change log of a table is malformed")
}

fn extension(batch: &StoredBatch) -> Result<(Header, Bytes), SqlError> {
    let Extension { header, content } = Extension::decode(batch.bytes.clone()).map_err(|_| malformed())?;
    Ok((header.ok_or_else(malformed)?, content))
}

/// Encodes changes as one or more batches of at most `max_bytes`. `time_ms` is the time of the log's last batch, before
/// and after the call. `last` is the header of the last batch, whose time can rise.
pub fn encode_batches(
    changes: &ChangeBuffer,
    time_ms: &mut u64,
    last: Header,
    max_bytes: usize,
) -> Vec<NewBatch> {
    let room = max_bytes.saturating_sub(OVERHEAD_BYTES).max(OVERHEAD_BYTES);
    let mut batches = Vec::new();
    let mut batch = Batch::default();
    let source = last.source;
    let end_ms = last.time_ms;
    let within_commit = |time_ms| Header { time_ms, source, ..Header::default() };
    for (changed_ms, record) in changes.records() {
        if batch.records() > 0 && (changed_ms > *time_ms || !batch.has_room(added_len(&record), room)) {
            add(&mut batches, std::mem::take(&mut batch), within_commit(*time_ms), room);
        }
        *time_ms = changed_ms.max(*time_ms);
        batch.push(&record);
    }
    let last = Header { time_ms: end_ms.max(*time_ms), ..last };
    // Only a batch with one record may become pieces.
    let is_too_large = batch.records() > 1 && batch.len_with(last.encoded_len()) > room;
    if is_too_large || (batch.records() > 0 && last.time_ms > *time_ms) {
        add(&mut batches, std::mem::take(&mut batch), within_commit(*time_ms), room);
    }
    *time_ms = last.time_ms;
    add(&mut batches, batch, last, room);
    batches
}

fn add(batches: &mut Vec<NewBatch>, batch: Batch, header: Header, room: usize) {
    let time_ms = header.time_ms;
    let whole = finish(batch, header, Bytes::new());
    if whole.bytes.len() <= room + OVERHEAD_BYTES / 2 {
        return batches.push(whole);
    }
    let pieces = whole.bytes.len().div_ceil(room) as u32;
    batches.extend(whole.bytes.chunks(room).zip(0..).map(|(content, piece)| {
        let header = Header { time_ms, pieces, piece, ..Header::default() };
        finish(Batch::default(), header, whole.bytes.slice_ref(content))
    }));
}

fn finish(mut batch: Batch, mut header: Header, content: Bytes) -> NewBatch {
    header.is_empty = batch.records() == 0;
    if header.is_empty {
        batch.push(&[0_u8; 0].as_slice());
    }
    let batch = batch.finish();
    let mut bytes = BytesMut::from(batch.bytes);
    bytes.extend_from_slice(&Extension { header: Some(header), content }.encode_to_vec());
    NewBatch { bytes: bytes.freeze(), ..batch }
}

/// Joins the pieces of large batches. Every batch of a log must pass it, in order.
#[derive(Debug, Default)]
pub struct Joiner {
    pieces: Vec<Bytes>,
}

impl Joiner {
    /// Returns the batch with its header, or `None` if further pieces follow.
    ///
    /// A joined batch has the LSN of its last piece, and one record. To read it again, begin at its first piece.
    ///
    /// # Errors
    /// The batch is malformed, or an earlier piece is missing.
    pub fn push(&mut self, mut batch: StoredBatch) -> Result<Option<(Header, StoredBatch)>, SqlError> {
        let (header, content) = extension(&batch)?;
        if header.piece == 0 {
            self.pieces.clear();
        }
        if header.pieces == 0 {
            return Ok(Some((header, batch)));
        } else if header.piece as usize != self.pieces.len() {
            return Err(malformed());
        }
        self.pieces.push(content);
        if self.pieces.len() < header.pieces as usize {
            return Ok(None);
        }
        batch.bytes = std::mem::take(&mut self.pieces).concat().into();
        Ok(Some((Header::of(&batch)?, batch)))
    }
}
