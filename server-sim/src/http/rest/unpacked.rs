//! Batches as they come over the wire, taken apart.

use crate::http::memory::ResponseMemory;
use crate::http::problem::Problem;
use crate::limits::Charge;
use crate::records::MAX_CONTENT;
use bytes::Bytes;
use hstreamdb_proto::api::{BatchedRecord, CompressionType, ReceivedRecord, RecordId};
use hstreamdb_proto::batch::split_exactly;
use hstreamdb_proto::compression::{CompressionError, decompress, stated_len};
use prost_types::Timestamp;
use std::collections::VecDeque;
use std::sync::Arc;

/// Content up to this size is not charged, and is unpacked at once.
const MAX_UNCHARGED_BYTES: usize = 256 * 1024;
/// A buffer that grows takes twice what it holds.
const GROWTH: usize = 2;

/// The records of a batch.
#[derive(Debug)]
pub(super) struct Unpacked {
    pub(super) time: Option<Timestamp>,
    /// Each as it was stored.
    pub(super) records: VecDeque<(RecordId, Bytes)>,
    /// Of a large content. It is needed for as long as any of its records.
    pub(super) charge: Option<Arc<Charge>>,
}

/// Why a batch was not taken apart.
#[derive(Debug)]
pub(super) enum UnpackError {
    /// That is not possible, as a clause.
    Damaged(String),
    /// There is no memory for it now.
    NoRoom(Problem),
}

impl Unpacked {
    /// Takes a batch apart.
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
            // It is in memory as it is.
            Err(CompressionError::TooLarge { .. }) if kind == CompressionType::None => {
                (split(&payload)?, None)
            }
            Err(CompressionError::TooLarge { .. }) => {
                let stated = stated_len(kind, &payload)
                    .filter(|len| (MAX_UNCHARGED_BYTES..=MAX_CONTENT).contains(len));
                let mut max_bytes = stated.unwrap_or(MAX_CONTENT);
                loop {
                    let charge = memory.content(GROWTH * max_bytes).await.map_err(UnpackError::NoRoom)?;
                    let packed = payload.clone();
                    let unpack = move || match decompress(kind, &packed, max_bytes) {
                        // It holds more than it says.
                        Err(CompressionError::TooLarge { .. }) if max_bytes < MAX_CONTENT => Ok(None),
                        content => split(&content.map_err(damaged)?).map(Some),
                    };
                    match tokio::task::spawn_blocking(unpack).await.map_err(damaged)?? {
                        Some(records) => break (records, Some(charge)),
                        None => max_bytes = MAX_CONTENT,
                    }
                }
            }
            Err(error) => return Err(damaged(error)),
        };
        Ok(Unpacked { time, records: ids.into_iter().zip(records).collect(), charge })
    }
}

impl Unpacked {
    /// Whether its records may be written at once.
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
    async fn large_content_is_charged_before_it_is_unpacked_and_until_its_records_are_gone() {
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
        // A gzip file ends with its length, and this one says less than it has.
        let mut liar = packed(CompressionType::Gzip, 2 << 20);
        let record = liar.record.as_mut().unwrap();
        let said = record.payload.len() - 4;
        record.payload = [&record.payload[..said], &(1_u32 << 20).to_le_bytes()].concat().into();
        assert!(matches!(Unpacked::open(liar, &memory).await, Err(UnpackError::Damaged(_))));
        let mut two = packed(CompressionType::Gzip, 2 << 20);
        let record = two.record.as_mut().unwrap();
        let empty = compress(CompressionType::Gzip, None, Bytes::new()).unwrap();
        record.payload = [record.payload.clone(), empty].concat().into();
        let open = Unpacked::open(two, &memory).await.unwrap();
        assert_eq!(open.charge.unwrap().bytes(), 10 << 20, "all there is, as its length is not known");
    }
}
