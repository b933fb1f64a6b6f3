//! An entry of a commit log, and its stored form.

use crate::decoder::Unpacked;
use crate::encoder::Batch;
use bytes::Bytes;
use hstream_store::{Lsn, NewBatch, Result, ShardId, StoreError, StoredBatch};
use hstreamdb_proto::api::CompressionType;
use hstreamdb_proto::change::{Position, TableState};
use prost::Message;

/// Larger entries are compressed.
const MAX_PLAIN_BYTES: usize = 4 << 10;

/// A point in a source's output up to which all records are durable. It does not depend on earlier entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Commit {
    /// Its place in the log, which is set when it is read. Unlike the number, it is not reused after a restore.
    pub lsn: Lsn,
    /// Counts the entries from 1.
    pub number: u64,
    /// The server's time in Unix milliseconds. It strictly increases.
    pub time_ms: u64,
    /// The entry covers exactly the source's records up to this position.
    pub position: Position,
    /// The database's commit time of the last covered transaction in Unix microseconds, or 0.
    pub commit_time_us: i64,
    /// Whether the entry ends inside a transaction. Inside a snapshot, only the state of that table says so.
    pub is_partial: bool,
    /// All tables of the source.
    pub tables: Vec<TableCommit>,
    /// Changes after [`SourceLog::uncaptured`](super::SourceLog::uncaptured) has. It is 0 if there are none.
    pub uncaptured_hash: u64,
    /// The data from which the source's next run continues. Readers ignore it.
    pub writer_state: Bytes,
}

/// One table at a [`Commit`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableCommit {
    /// Its name in the source, such as `public.orders`.
    pub table: String,
    /// The name of its stream.
    pub stream: String,
    /// The id of that stream, which changes if the stream is deleted and created again.
    pub stream_id: u64,
    /// The last covered LSN of each shard. It is below the first LSN if the shard has no batch.
    pub ends: Vec<(ShardId, Lsn)>,
    /// The state of a copy that has applied exactly the covered records.
    pub state: TableState,
    /// Explains any state but `InSync`.
    pub reason: String,
    /// Whether the source no longer has or captures the table. Its state is then `Failed`.
    pub is_dropped: bool,
    /// The newest [`TableSchema::version`](super::TableSchema::version). Its link was stored before this entry.
    pub schema_version: u32,
    /// For each of `ends`, the last LSN before the newest complete snapshot. Empty if that is the first, or unknown.
    pub superseded: Vec<Lsn>,
}

impl TableCommit {
    /// Returns the last covered LSN of a shard of this table.
    pub fn end(&self, shard: ShardId) -> Option<Lsn> {
        self.ends.iter().find(|(known, _)| *known == shard).map(|(_, end)| *end)
    }
}

impl Commit {
    /// Returns the table whose stream has this id.
    pub fn table(&self, stream_id: u64) -> Option<&TableCommit> {
        self.tables.iter().find(|table| table.stream_id == stream_id)
    }

    /// Encodes the entry as a batch without a stamp.
    ///
    /// # Errors
    /// Compression fails.
    pub fn encode(&self) -> Result<NewBatch> {
        let table = |table: &TableCommit| StoredTable {
            table: table.table.clone(),
            stream: table.stream.clone(),
            stream_id: table.stream_id,
            shards: table.ends.iter().map(|(shard, _)| *shard).collect(),
            ends: table.ends.iter().map(|(_, end)| *end).collect(),
            state: table.state as u32,
            reason: table.reason.clone(),
            is_dropped: table.is_dropped,
            schema_version: table.schema_version,
            superseded: table.superseded.clone(),
        };
        let stored = StoredCommit {
            number: self.number,
            time_ms: self.time_ms,
            epoch: self.position.epoch,
            transaction: self.position.transaction,
            ordinal: self.position.ordinal,
            commit_time_us: self.commit_time_us,
            is_partial: self.is_partial,
            tables: self.tables.iter().map(table).collect(),
            uncaptured_hash: self.uncaptured_hash,
            writer_state: self.writer_state.clone(),
        };
        let mut batch = Batch::default();
        batch.push(&stored.encode_to_vec().as_slice());
        let kind =
            if batch.content_len() > MAX_PLAIN_BYTES { CompressionType::Zstd } else { CompressionType::None };
        batch.compressed(kind).map_err(StoreError::Io)
    }

    /// Decodes a batch of a commit log.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] if the batch is not an entry.
    pub fn decode(batch: &StoredBatch) -> Result<Commit> {
        let corrupt = |why: String| {
            StoreError::Corrupt(format!("entry {} of a commit log cannot be read: {why}", batch.lsn))
        };
        let record = Unpacked::open(batch).map_err(corrupt)?.records().first().cloned();
        let record = record.ok_or_else(|| corrupt("it is empty".to_owned()))?;
        let stored = StoredCommit::decode(record).map_err(|error| corrupt(error.to_string()))?;
        let table = |table: StoredTable| TableCommit {
            table: table.table,
            stream: table.stream,
            stream_id: table.stream_id,
            ends: table.shards.into_iter().zip(table.ends).collect(),
            // A state of a later release must not pass as healthy.
            state: TableState::ALL.get(table.state as usize).copied().unwrap_or(TableState::Stale),
            reason: table.reason,
            is_dropped: table.is_dropped,
            schema_version: table.schema_version,
            superseded: table.superseded,
        };
        Ok(Commit {
            lsn: batch.lsn,
            number: stored.number,
            time_ms: stored.time_ms,
            position: Position {
                epoch: stored.epoch,
                transaction: stored.transaction,
                ordinal: stored.ordinal,
            },
            commit_time_us: stored.commit_time_us,
            is_partial: stored.is_partial,
            tables: stored.tables.into_iter().map(table).collect(),
            uncaptured_hash: stored.uncaptured_hash,
            writer_state: stored.writer_state,
        })
    }
}

#[derive(Message)]
struct StoredCommit {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(uint64, tag = "2")]
    time_ms: u64,
    #[prost(uint32, tag = "3")]
    epoch: u32,
    #[prost(uint64, tag = "4")]
    transaction: u64,
    #[prost(uint64, tag = "5")]
    ordinal: u64,
    #[prost(int64, tag = "6")]
    commit_time_us: i64,
    #[prost(bool, tag = "7")]
    is_partial: bool,
    #[prost(message, repeated, tag = "8")]
    tables: Vec<StoredTable>,
    #[prost(bytes = "bytes", tag = "9")]
    writer_state: Bytes,
    #[prost(fixed64, tag = "10")]
    uncaptured_hash: u64,
}

#[derive(Message)]
struct StoredTable {
    #[prost(string, tag = "1")]
    table: String,
    #[prost(string, tag = "2")]
    stream: String,
    #[prost(uint64, tag = "3")]
    stream_id: u64,
    #[prost(fixed64, repeated, tag = "4")]
    shards: Vec<u64>,
    #[prost(fixed64, repeated, tag = "5")]
    ends: Vec<u64>,
    #[prost(uint32, tag = "6")]
    state: u32,
    #[prost(string, tag = "7")]
    reason: String,
    #[prost(bool, tag = "8")]
    is_dropped: bool,
    #[prost(uint32, tag = "9")]
    schema_version: u32,
    #[prost(uint64, repeated, tag = "10")]
    superseded: Vec<u64>,
}
