//! `INSERT … VALUES`: appends the rows with one batch per shard.

use super::outcome::Reply;
use crate::auth::Right;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::{Access, no_shard};
use crate::operations::append::append;
use crate::operations::query::queries;
use crate::records::encoder::{Batch, added_len};
use crate::store::ShardId;
use futures::StreamExt as _;
use hstream_query::engine::{Context, Output};
use hstream_query::internal::SchemaKind;
use hstreamdb_proto::api::RecordId;
use std::collections::BTreeMap;

/// Maximum number of shards with an append in progress.
const MAX_CONCURRENT_SHARDS: usize = 32;

/// A batch, and the position in the statement of each of its rows.
#[derive(Default)]
struct RowBatch {
    batch: Batch,
    positions: Vec<usize>,
}

/// Appends the rows, and returns their record ids in statement order. The shards are not written atomically.
pub(super) async fn insert(node: &Access, name: &str, rows: &[Output], context: &Context) -> Result<Reply> {
    let streams = &node.stream(Right::Write, name)?.streams;
    let Some(stream) = streams.find(name).await? else {
        return Err(ServerError::new(Class::StreamNotFound, name));
    };
    // The first dialect knows no columns, so the engine has not checked the values.
    if !context.rules().knows_columns
        && let Some(schema) = streams.schema(&stream).filter(|schema| schema.kind == SchemaKind::Stream)
    {
        let engine = queries(node)?.context().engine()?;
        let checked = rows.iter().try_for_each(|row| engine.check_record(&schema, &row.record));
        checked.map_err(|why| ServerError::new(Class::InvalidQuerySql, why))?;
    }
    queries(node)?.check_copies_can_apply(node.caller(), name, rows)?;
    let max_bytes = node.config.max_record_size as usize;
    let mut by_shard: BTreeMap<ShardId, Vec<RowBatch>> = BTreeMap::new();
    for (position, Output { key, record }) in rows.iter().enumerate() {
        let (record, shard) = (record.as_ref(), stream.shard_of_key(key).ok_or_else(|| no_shard(0))?);
        let bytes = added_len(&record);
        // Refuse the statement before any of its rows is stored.
        if Batch::len_alone(bytes) > max_bytes {
            return Err(ServerError::new(Class::InvalidRecordSize, Batch::len_alone(bytes)));
        }
        let batches = by_shard.entry(shard.id).or_default();
        let mut last = batches.pop_if(|last| last.batch.has_room(bytes, max_bytes)).unwrap_or_default();
        last.batch.push(&record);
        last.positions.push(position);
        batches.push(last);
    }
    let appends = by_shard.into_iter().map(|(shard, batches)| append_all(node, shard, batches));
    let outcomes: Vec<_> =
        futures::stream::iter(appends.collect::<Vec<_>>()).buffered(MAX_CONCURRENT_SHARDS).collect().await;
    let (stored, errors): (Vec<_>, Vec<_>) = outcomes.into_iter().unzip();
    let stored: BTreeMap<usize, RecordId> = stored.into_iter().flatten().collect();
    // An error without a class may have been applied, so it takes precedence.
    match errors.into_iter().flatten().min_by_key(|error| error.class().is_some()) {
        None => Ok(Reply::rows("record_id", stored.values().map(RecordId::to_string))
            .with_warnings(queries(node)?.unapplied_warning(name))),
        Some(error) if stored.is_empty() => Err(error),
        Some(error) => {
            // No JSON body, because a body tells clients that nothing was applied.
            let text = format!(
                "{} of {} rows were stored, and an append of the others failed: {error}",
                stored.len(),
                rows.len()
            );
            Err(ServerError::plain(Code::Unavailable, text))
        }
    }
}

/// Appends the batches of one shard in order, up to the first failure.
async fn append_all(
    node: &Access,
    shard: ShardId,
    batches: Vec<RowBatch>,
) -> (Vec<(usize, RecordId)>, Option<ServerError>) {
    let mut stored = Vec::new();
    for RowBatch { batch, positions } in batches {
        match append(node, shard, Some(batch.finish().bytes), Ok(None)).await {
            Ok(appended) => {
                let id = |batch_index| RecordId { shard_id: shard, batch_id: appended.lsn, batch_index };
                stored.extend(positions.into_iter().zip((0..).map(id)));
            }
            Err(error) => return (stored, Some(error)),
        }
    }
    (stored, None)
}
