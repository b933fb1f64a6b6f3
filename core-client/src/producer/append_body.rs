//! Encodes an append request without copying the batch payload.

use crate::cluster::ZeroCopyBody;
use bytes::Bytes;
use hstreamdb_proto::{
    annotations::{AnnotatedBatch, BatchAnnotations},
    api::{AppendRequest, BatchedRecord},
    extension::ShardBatch,
};
use prost::{
    Message as _,
    encoding::{WireType, encode_key, encode_varint},
};

// Field numbers in `AppendRequest`, `BatchedRecord`, `AppendAnnotatedRequest`, `AnnotatedBatch` and `ShardBatch`.
const RECORDS: u32 = 3;
const PAYLOAD: u32 = 4;
const BATCHES: u32 = 1;
const BATCH: u32 = 1;
const SHARD_RECORDS: u32 = 2;

/// An encoded message that ends with the uncopied batch payload.
struct SplitMessage {
    head: Vec<u8>,
    payload: Bytes,
}

impl SplitMessage {
    fn of_batch(mut records: BatchedRecord, annotations: &BatchAnnotations) -> Self {
        let payload = std::mem::take(&mut records.payload);
        let mut fields = records.encode_to_vec();
        annotations.encode_raw(&mut fields);
        SplitMessage { head: Vec::new(), payload }.nested(PAYLOAD, fields)
    }

    /// Makes this the last field of a message whose other fields are `head`.
    fn nested(self, number: u32, mut head: Vec<u8>) -> Self {
        encode_key(number, WireType::LengthDelimited, &mut head);
        encode_varint((self.head.len() + self.payload.len()) as u64, &mut head);
        head.extend_from_slice(&self.head);
        SplitMessage { head, payload: self.payload }
    }

    fn into_body(self) -> ZeroCopyBody {
        ZeroCopyBody::new(&self.head, self.payload)
    }
}

/// Encodes the request of `Append`.
pub(super) fn append_body(mut request: AppendRequest) -> ZeroCopyBody {
    let records = request.records.take();
    let head = request.encode_to_vec();
    match records {
        Some(records) => {
            SplitMessage::of_batch(records, &BatchAnnotations::default()).nested(RECORDS, head).into_body()
        }
        None => ZeroCopyBody::new(&head, Bytes::new()),
    }
}

/// Encodes the request of `AppendAnnotated` for one batch. `target` has its shard and its stamp.
pub(super) fn annotated_body(
    target: &ShardBatch,
    skipped_sequences: u32,
    records: BatchedRecord,
    annotations: &BatchAnnotations,
) -> ZeroCopyBody {
    SplitMessage::of_batch(records, annotations)
        .nested(SHARD_RECORDS, target.encode_to_vec())
        .nested(BATCH, AnnotatedBatch { batch: None, skipped_sequences }.encode_to_vec())
        .nested(BATCHES, Vec::new())
        .into_body()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt as _;
    use http_body::Body as _;
    use std::pin::pin;

    async fn sent(request: AppendRequest) -> AppendRequest {
        let mut body = pin!(append_body(request));
        assert_eq!(body.size_hint().exact(), None, "it would become a header that other calls do not have");
        let frames = futures::stream::poll_fn(|cx| body.as_mut().poll_frame(cx));
        let bytes: Vec<u8> =
            frames.map(|frame| frame.unwrap().into_data().unwrap()).collect::<Vec<_>>().await.concat();
        let (prefix, message) = bytes.split_at(5);
        assert_eq!(prefix, [&[0][..], &(message.len() as u32).to_be_bytes()].concat());
        AppendRequest::decode(message).unwrap()
    }

    #[tokio::test]
    async fn body_decodes_to_the_original_request() {
        for (compression_type, batch_size, length) in [(0, 1, 1), (2, 5000, 400_000), (1, 0, 0)] {
            let payload = vec![7; length].into();
            let records = Some(BatchedRecord { compression_type, publish_time: None, batch_size, payload });
            let request = AppendRequest { stream_name: "s".into(), shard_id: u64::MAX, records };
            assert_eq!(sent(request.clone()).await, request);
        }
        let none = AppendRequest { stream_name: String::new(), shard_id: 0, records: None };
        assert_eq!(sent(none.clone()).await, none);
    }
}
