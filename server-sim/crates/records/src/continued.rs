//! Marks the batches of a view's feed after which the same commit continues. A sink must not commit there.

use bytes::BytesMut;
use hstream_store::{NewBatch, StoredBatch};
use prost::Message as _;

/// A field beyond those of a `BatchedRecord`.
#[derive(Clone, PartialEq, prost::Message)]
struct Extension {
    #[prost(bool, tag = "110")]
    is_continued: bool,
}

/// Adds the mark, which takes 3 bytes.
pub fn mark_continued(batch: &mut NewBatch) {
    let mut bytes = BytesMut::from(std::mem::take(&mut batch.bytes));
    bytes.extend_from_slice(&Extension { is_continued: true }.encode_to_vec());
    batch.bytes = bytes.freeze();
}

/// Returns whether a later batch has further results of the same commit. It does not visit the records.
pub fn is_continued(batch: &StoredBatch) -> bool {
    Extension::decode(&batch.bytes[..]).is_ok_and(|extension| extension.is_continued)
}
