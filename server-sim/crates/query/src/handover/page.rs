//! Compressed lists of results. A page has the same bytes in memory and in the journal.

use crate::engine::cause::Cause;
use crate::engine::store_room::JOURNAL_ZSTD_LEVEL;
use crate::engine::{Output, SqlError};
use bytes::Bytes;
use hstream_store::memory::scaled;
use hstreamdb_proto::api::CompressionType;
use hstreamdb_proto::compression::{compress, decompress};
use prost::Message as _;
use std::fmt::Display;

/// A page with records of this size takes no further one.
pub(super) const PAGE_BYTES: usize = if cfg!(test) { 64 } else { 2 << 20 };
/// No page is this large, even with the largest record.
const MAX_PAGE_BYTES: usize = 1 << 30;

#[derive(prost::Message)]
struct Page {
    #[prost(string, repeated, tag = "1")]
    keys: Vec<String>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    records: Vec<Bytes>,
}

pub(super) fn pack(results: Vec<Output>) -> Result<Vec<Bytes>, SqlError> {
    let mut pages = Vec::new();
    let mut page = Page::default();
    let mut bytes = 0;
    let mut results = results.into_iter().peekable();
    let max_bytes = scaled(PAGE_BYTES);
    while let Some(Output { key, record }) = results.next() {
        bytes += record.len();
        page.keys.push(key);
        page.records.push(record);
        if bytes >= max_bytes || results.peek().is_none() {
            let content = Bytes::from(std::mem::take(&mut page).encode_to_vec());
            let packed =
                compress(CompressionType::Zstd, Some(JOURNAL_ZSTD_LEVEL), content).map_err(damaged)?;
            // The buffer has the size of the uncompressed page.
            pages.push(Bytes::copy_from_slice(&packed));
            bytes = 0;
        }
    }
    Ok(pages)
}

pub(super) fn unpack(page: &Bytes) -> Result<Vec<Output>, SqlError> {
    let content = decompress(CompressionType::Zstd, page, MAX_PAGE_BYTES).map_err(damaged)?;
    let Page { keys, records } = Page::decode(content).map_err(damaged)?;
    Ok(keys.into_iter().zip(records).map(|(key, record)| Output { key, record }).collect())
}

pub(super) fn damaged(error: impl Display) -> SqlError {
    Cause::State.error(format!("the stored results of a replaced statement are damaged: {error}"))
}
