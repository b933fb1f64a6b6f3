//! Classifies appends. Only those to a stream that a table reads can leave a line, and only their records are examined.

use super::change::Change;
use super::entry::Entry;
use crate::error::{Class, ServerError};
use crate::node_state::access::Access;
use crate::records::MAX_CONTENT_BYTES;
use crate::store::ShardId;
use bytes::Bytes;
use hstreamdb_proto::api::BatchedRecord;
use hstreamdb_proto::batch::split_exactly;
use hstreamdb_proto::compression::decompress;
use hstreamdb_proto::sql_value::change::{Table, is_truncation};
use hstreamdb_proto::sql_value::declared::DeclaredColumn;
use hstreamdb_proto::sql_value::struct_codec;
use memchr::memmem::Finder;
use prost::Message as _;
use std::sync::LazyLock;
use tokio::sync::Semaphore;

/// A batch whose records have more bytes is examined on the blocking thread pool.
const MAX_INLINE_BYTES: usize = 1 << 20;

/// One large batch is examined at a time, because no memory budget covers its decompressed records.
static LARGE_BATCH: Semaphore = Semaphore::const_new(1);

/// Begins the entry of an admitted batch that a table reads. It leaves a line if the batch empties a table.
pub(crate) async fn begin(node: &Access, shard: ShardId, batch: &Bytes) -> Entry {
    let truncates = Box::pin(has_truncation(batch)).await == Some(true);
    Entry::begin(node, truncates.then(|| change(node, "truncate_table", shard)))
}

/// Logs an append that lacks the right. Its records stay unread, so that such a caller causes no work.
pub(crate) fn refused(node: &Access, shard: ShardId, error: &ServerError) {
    if error.class() == Some(Class::PermissionDenied) && is_table_shard(node, shard) {
        Entry::refuse(node, change(node, "append", shard), error);
    }
}

/// Like [`refused`], before a shard is chosen.
pub(crate) fn refused_by_name(node: &Access, stream: &str, error: &ServerError) {
    if let Some(shard) =
        node.as_server().streams.by_name(stream).and_then(|stream| Some(stream.shards.first()?.id))
    {
        refused(node, shard, error);
    }
}

pub(crate) fn is_table_shard(node: &Access, shard: ShardId) -> bool {
    node.as_server().queries.context().catalog.read().is_table_shard(shard)
}

fn change(node: &Access, operation: &'static str, shard: ShardId) -> Change {
    Change::new(
        operation,
        node.as_server().streams.by_shard(shard).as_ref().map_or("", |stream| &stream.name),
    )
}

/// Returns `None` for a malformed batch, which tables skip.
async fn has_truncation(batch: &Bytes) -> Option<bool> {
    let batch = BatchedRecord::decode(batch.clone()).ok()?;
    if let Some(found) = examine(&batch, MAX_INLINE_BYTES) {
        return Some(found);
    }
    let permit = LARGE_BATCH.acquire().await.ok()?;
    let examined = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        examine(&batch, MAX_CONTENT_BYTES)
    });
    examined.await.ok()?
}

/// Returns `None` if the records are malformed, or have more than `max_bytes`.
fn examine(batch: &BatchedRecord, max_bytes: usize) -> Option<bool> {
    let content = decompress(batch.compression_type.try_into().ok()?, &batch.payload, max_bytes).ok()?;
    if !may_truncate(&content) {
        return Some(false);
    }
    let records = split_exactly(&content, batch.batch_size as usize).ok()?;
    let mut payloads = records.iter().filter_map(|record| Some(struct_codec::entry(record)?.1));
    Some(payloads.any(|payload| may_truncate(payload) && is_truncate_record(payload)))
}

/// Looks for both words of the record, or for a JSON escape that can stand for one of their characters.
fn may_truncate(bytes: &[u8]) -> bool {
    static FINDERS: LazyLock<[Finder<'static>; 3]> =
        LazyLock::new(|| ["_hstream_change", "truncate", r"\u00"].map(Finder::new));
    let [name, value, escape] = &*FINDERS;
    (name.find(bytes).is_some() && value.find(bytes).is_some())
        || escape.find_iter(bytes).any(|at| matches!(bytes.get(at + 4), Some(b'5'..=b'7')))
}

/// A payload is a Struct or JSON text.
fn is_truncate_record(payload: &[u8]) -> bool {
    let mut fields = Vec::new();
    is_truncation(&AnyTable, payload)
        || (struct_codec::write_wanted(&mut fields, payload, &|_| true).is_ok()
            && is_truncation(&AnyTable, &fields))
}

/// Stands for all tables that read a stream. It has no column that could make the record an ordinary row.
struct AnyTable;

impl Table for AnyTable {
    fn columns(&self) -> impl Iterator<Item = &DeclaredColumn> {
        std::iter::empty()
    }

    fn primary_key(&self) -> &[String] {
        &[]
    }

    fn change_column(&self) -> Option<&str> {
        None
    }

    fn follows_stream(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::api::CompressionType;
    use hstreamdb_proto::compression::compress;

    const TRUNCATE: &[u8] = br#"{"_hstream_change":"truncate"}"#;

    fn batch(kind: CompressionType, payloads: &[&[u8]]) -> Bytes {
        let mut content = Vec::new();
        for payload in payloads {
            struct_codec::nested(&mut content, 1, |out| {
                struct_codec::nested(out, 2, |out| out.extend_from_slice(payload))
            });
        }
        let (payload, batch_size) = (compress(kind, None, content.into()).unwrap(), payloads.len() as u32);
        BatchedRecord { compression_type: kind as i32, batch_size, payload, ..Default::default() }
            .encode_to_vec()
            .into()
    }

    #[tokio::test]
    async fn truncate_record_is_found_in_each_encoding() {
        let mut encoded = Vec::new();
        struct_codec::write_object_of_text(&mut encoded, TRUNCATE).unwrap();
        for (payload, expected) in [
            (TRUNCATE, true),
            (&encoded, true),
            (br#" { "\u005Fhstream_change": "\u0074runcate" }"#, true),
            (br#"{"id":1,"_hstream_change":"truncate"}"#, false),
            (br#"{"_hstream_change":"delete"}"#, false),
        ] {
            for kind in [CompressionType::None, CompressionType::Gzip, CompressionType::Zstd] {
                assert_eq!(
                    has_truncation(&batch(kind, &[b"{}", payload])).await,
                    Some(expected),
                    "{payload:?}"
                );
            }
        }
    }

    #[tokio::test]
    async fn truncate_record_is_found_in_a_large_batch() {
        let large = batch(CompressionType::Zstd, &[&vec![b' '; MAX_INLINE_BYTES], TRUNCATE]);
        assert_eq!(has_truncation(&large).await, Some(true));
    }
}
