//! Collects rows for a stream in batches by shard, and appends them. The shards are not written atomically.

use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::{Access, no_shard};
use crate::operations::append::{append, append_rows};
use crate::query::invalid_sql;
use crate::records::encoder::{Batch, added_len};
use crate::store::{Lsn, ShardId};
use crate::stream::Stream;
use futures::StreamExt as _;
use hstream_query::engine::check_space;
use hstream_store::condition::Priority;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::sql_value::struct_codec::{nested, text};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of shards with an append in progress.
const MAX_CONCURRENT_SHARDS: usize = 32;
/// A store with less than this multiple of the rows' size can become full while they are appended.
const CONTESTED_FACTOR: usize = 64;

/// A batch, and the position in the statement of each of its rows.
#[derive(Default)]
struct RowBatch {
    batch: Batch,
    positions: Vec<usize>,
}

/// Rows that are not stored yet.
pub(crate) struct RowBatches {
    stream: Arc<Stream>,
    max_bytes: usize,
    by_shard: BTreeMap<ShardId, Vec<RowBatch>>,
    rows: usize,
    bytes: usize,
    /// A buffer for one record.
    record: Vec<u8>,
    /// The share of the store's reserve that the rows may use.
    pub(super) priority: Priority,
}

impl RowBatches {
    pub(crate) fn new(node: &Access, stream: Arc<Stream>) -> RowBatches {
        let (by_shard, rows, bytes, record, priority) = Default::default();
        RowBatches {
            stream,
            max_bytes: node.config.max_record_size as usize,
            by_shard,
            rows,
            bytes,
            record,
            priority,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds an encoded record.
    ///
    /// # Errors
    /// [`Class::InvalidRecordSize`].
    pub(super) fn push(&mut self, key: &str, record: &[u8]) -> Result<()> {
        let bytes = added_len(&record);
        let shard = self.stream.shard_of_key(key).ok_or_else(|| no_shard(0))?;
        if Batch::len_alone(bytes) > self.max_bytes {
            return Err(ServerError::new(Class::InvalidRecordSize, Batch::len_alone(bytes)));
        }
        let batches = self.by_shard.entry(shard.id).or_default();
        let mut last = batches.pop_if(|last| last.batch.has_room(bytes, self.max_bytes)).unwrap_or_default();
        last.batch.push(&record);
        last.positions.push(self.rows);
        batches.push(last);
        self.rows += 1;
        self.bytes += bytes + size_of::<usize>();
        Ok(())
    }

    /// Like [`RowBatches::push`], for a record with the JSON flag and the fields of this encoded `Struct`.
    pub(crate) fn push_fields(&mut self, key: &str, fields: &[u8]) -> Result<()> {
        let mut record = std::mem::take(&mut self.record);
        record.clear();
        write_record(&mut record, key, fields);
        let pushed = self.push(key, &record);
        self.record = record;
        pushed
    }

    /// Returns the bytes that the stream can still take, if the store has a known limit.
    pub(super) fn room(&self, node: &Access) -> Option<usize> {
        node.as_server().log.room(*self.by_shard.keys().next()?, self.priority)?.try_into().ok()
    }

    pub(crate) async fn append(self, node: &Access) -> StoredRows {
        let mut priority = self.priority;
        if self.by_shard.values().flatten().nth(1).is_some()
            && let Some(room) = self.room(node)
        {
            if let Err(error) = check_space(self.bytes, room) {
                return StoredRows { batches: Vec::new(), rows: self.rows, error: Some(invalid_sql(&error)) };
            }
            // Neither producers nor the queries that read the first batches should take the room of the last.
            if room / CONTESTED_FACTOR < self.bytes.max(self.max_bytes) {
                priority = priority.max(Priority::Progress);
            }
        }
        let appends = Vec::from_iter(
            self.by_shard.into_iter().map(|(shard, batches)| append_all(node, shard, batches, priority)),
        );
        let outcomes: Vec<_> = futures::stream::iter(appends).buffered(MAX_CONCURRENT_SHARDS).collect().await;
        let (stored, errors): (Vec<_>, Vec<_>) = outcomes.into_iter().unzip();
        // An error without a class may have been applied, so it takes precedence.
        let error = errors
            .into_iter()
            .flatten()
            .min_by_key(|error| (error.class().is_some(), error.code() != Code::Unavailable));
        StoredRows { batches: stored.into_iter().flatten().collect(), rows: self.rows, error }
    }
}

/// The field numbers are those of `HStreamRecord` and its header.
fn write_record(out: &mut Vec<u8>, key: &str, fields: &[u8]) {
    nested(out, 1, |header| (!key.is_empty()).then(|| text(header, 3, key)));
    prost::encoding::encode_key(2, prost::encoding::WireType::LengthDelimited, out);
    prost::encoding::encode_varint(fields.len() as u64, out);
    out.extend_from_slice(fields);
}

struct StoredBatch {
    shard: ShardId,
    lsn: Lsn,
    positions: Vec<usize>,
}

/// The outcome of [`RowBatches::append`].
pub(crate) struct StoredRows {
    batches: Vec<StoredBatch>,
    rows: usize,
    pub error: Option<ServerError>,
}

impl StoredRows {
    pub(crate) fn count(&self) -> usize {
        self.batches.iter().map(|batch| batch.positions.len()).sum()
    }

    /// The number of rows before the first one that is not known to be stored.
    pub(crate) fn leading(&self) -> usize {
        self.ids().keys().zip(0..).take_while(|(position, expected)| *position == expected).count()
    }

    /// The record id of each stored row, by its position.
    pub(super) fn ids(&self) -> BTreeMap<usize, RecordId> {
        let ids = self.batches.iter().flat_map(|StoredBatch { shard, lsn, positions }| {
            let id = move |batch_index| RecordId { shard_id: *shard, batch_id: *lsn, batch_index };
            positions.iter().copied().zip((0..).map(id))
        });
        ids.collect()
    }

    /// Fails unless all rows were stored.
    pub(super) fn complete(mut self) -> Result<StoredRows> {
        match (self.error.take(), self.count()) {
            (None, _) => Ok(self),
            (Some(error), 0) => Err(error),
            // No JSON body, because a body tells clients that nothing was applied.
            (Some(error), count) => Err(ServerError::plain(
                Code::Unavailable,
                format!(
                    "{count} of {} rows were stored, and an append of the others failed: {error}",
                    self.rows
                ),
            )),
        }
    }
}

/// Appends the batches of one shard in order, up to the first failure.
async fn append_all(
    node: &Access,
    shard: ShardId,
    batches: Vec<RowBatch>,
    priority: Priority,
) -> (Vec<StoredBatch>, Option<ServerError>) {
    let mut stored = Vec::new();
    for RowBatch { batch, positions } in batches {
        let appended = match priority {
            Priority::Normal => append(node, shard, Some(batch.finish().bytes), Ok(None)).await,
            _ => Box::pin(append_rows(node, shard, batch.finish().bytes, priority)).await,
        };
        match appended {
            Ok(appended) => stored.push(StoredBatch { shard, lsn: appended.lsn, positions }),
            Err(error) => return (stored, Some(error)),
        }
    }
    (stored, None)
}
