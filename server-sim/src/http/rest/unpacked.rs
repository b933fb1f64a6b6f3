//! Decompresses received batches and splits them into records, within the memory budget.

use crate::http::memory::ResponseMemory;
use crate::http::problem::Problem;
use crate::limits::Charge;
use crate::records::MAX_CONTENT_BYTES;
use bytes::Bytes;
use hstreamdb_proto::api::{BatchedRecord, CompressionType, ReceivedRecord, RecordId};
use hstreamdb_proto::batch::split_exactly;
use hstreamdb_proto::compression::{CompressionError, decompress, stated_len};
use prost_types::Timestamp;
use std::collections::VecDeque;
use std::sync::Arc;

/// Content up to this size is unpacked inline and is not charged to the memory budget.
const MAX_UNCHARGED_BYTES: usize = 256 * 1024;
/// A growing buffer takes up to twice its length.
const GROWTH: usize = 2;

/// The records of a batch.
#[derive(Debug)]
pub(super) struct Unpacked {
    pub(super) time: Option<Timestamp>,
    /// The encoded records with their ids.
    pub(super) records: VecDeque<(RecordId, Bytes)>,
    /// The memory charge of large content. It must be held as long as any of the records.
    pub(super) charge: Option<Arc<Charge>>,
}

/// The reason why a batch was not unpacked.
#[derive(Debug)]
pub(super) enum UnpackError {
    /// The batch is damaged. Contains the reason, as a clause.
    Damaged(String),
    /// No memory is available now.
    NoRoom(Problem),
}

impl Unpacked {
    /// Unpacks a batch.
    ///
    /// # Errors
    /// See [`UnpackError`].
    pub(super) async fn open(
        received: ReceivedRecord,
        memory: &ResponseMemory,
    ) -> Result<Unpacked, UnpackError> {
        let BatchedRecord { compression_type, publish_time: time, payload, .. } =
            received.record.unwrap_or_default();
        let kind = CompressionType::try_from(compression_type).map_err(damaged)?;
        let ids = received.record_ids;
        let count = ids.len();
        let split = move |content: &Bytes| split_exactly(content, count).map_err(damaged);
        let (records, charge) = match decompress(kind, &payload, MAX_UNCHARGED_BYTES) {
            Ok(content) => (split(&content)?, None),
            // Uncompressed content is already in memory.
            Err(CompressionError::TooLarge { .. }) if kind == CompressionType::None => {
                (split(&payload)?, None)
            }
            Err(CompressionError::TooLarge { .. }) => {
                let stated = stated_len(kind, &payload)
                    .filter(|len| (MAX_UNCHARGED_BYTES..=MAX_CONTENT_BYTES).contains(len));
                let mut max_bytes = stated.unwrap_or(MAX_CONTENT_BYTES);
                loop {
                    let charge = memory.content(GROWTH * max_bytes).await.map_err(UnpackError::NoRoom)?;
                    let packed = payload.clone();
                    let unpack = move || match decompress(kind, &packed, max_bytes) {
                        // The batch is larger than its declared size.
                        Err(CompressionError::TooLarge { .. }) if max_bytes < MAX_CONTENT_BYTES => Ok(None),
                        content => split(&content.map_err(damaged)?).map(Some),
                    };
                    match tokio::task::spawn_blocking(unpack).await.map_err(damaged)?? {
                        Some(records) => break (records, Some(charge)),
                        None => max_bytes = MAX_CONTENT_BYTES,
                    }
                }
            }
            Err(error) => return Err(damaged(error)),
        };
        Ok(Unpacked { time, records: ids.into_iter().zip(records).collect(), charge })
    }
}

impl Unpacked {
    /// Returns whether the records are small enough to encode immediately.
    pub(super) fn is_small(&self) -> bool {
        self.records.iter().map(|(_, stored)| stored.len()).sum::<usize>() <= MAX_UNCHARGED_BYTES
    }
}

fn damaged(error: impl ToString) -> UnpackError {
    UnpackError::Damaged(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Limits;
    use hstreamdb_proto::api::{BatchHStreamRecords, HStreamRecord};
    use hstreamdb_proto::compression::compress;
    use prost::Message as _;

    fn packed(kind: CompressionType, bytes: usize) -> ReceivedRecord {
        let records = vec![HStreamRecord { header: None, payload: vec![0; bytes].into() }];
        let content = BatchHStreamRecords { records }.encode_to_vec().into();
        let payload = compress(kind, None, content).unwrap();
        let record =
            BatchedRecord { compression_type: kind as i32, batch_size: 1, payload, ..Default::default() };
        ReceivedRecord { record_ids: vec![RecordId::default()], record: Some(record) }
    }

    #[tokio::test]
    async fn large_batch_is_charged_to_the_budget_before_decompression() {
        let memory = ResponseMemory::new(&Limits { response_memory: 10 << 20, ..Limits::default() });
        for kind in [CompressionType::Gzip, CompressionType::Zstd] {
            assert!(
                Unpacked::open(packed(kind, MAX_UNCHARGED_BYTES / 2), &memory)
                    .await
                    .unwrap()
                    .charge
                    .is_none()
            );
            let large = Unpacked::open(packed(kind, 2 << 20), &memory).await.unwrap();
            assert_eq!(large.charge.as_ref().unwrap().bytes() >> 20, 4, "{kind:?}");
            assert_eq!(large.records.len(), 1);
        }
        // A gzip file ends with its uncompressed length, and this one understates it.
        let mut liar = packed(CompressionType::Gzip, 2 << 20);
        let record = liar.record.as_mut().unwrap();
        let expected_text = record.payload.len() - 4;
        record.payload = [&record.payload[..expected_text], &(1_u32 << 20).to_le_bytes()].concat().into();
        assert!(matches!(Unpacked::open(liar, &memory).await, Err(UnpackError::Damaged(_))));
        let mut two = packed(CompressionType::Gzip, 2 << 20);
        let record = two.record.as_mut().unwrap();
        let empty = compress(CompressionType::Gzip, None, Bytes::new()).unwrap();
        record.payload = [record.payload.clone(), empty].concat().into();
        let open = Unpacked::open(two, &memory).await.unwrap();
        assert_eq!(open.charge.unwrap().bytes(), 10 << 20, "all there is, as its length is not known");
    }
}
