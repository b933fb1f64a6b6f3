//! Encodes an append request without copying the batch payload.

use crate::cluster::ZeroCopyBody;
use bytes::Bytes;
use hstreamdb_proto::api::{AppendRequest, BatchedRecord};
use prost::{
    Message as _,
    encoding::{WireType, encode_key, encode_varint},
};

// Field numbers in `AppendRequest` and `BatchedRecord`. Each is the last field of its message.
const RECORDS: u32 = 3;
const PAYLOAD: u32 = 4;

/// Encodes `request` as a small head followed by the uncopied batch payload.
pub(super) fn append_body(request: AppendRequest) -> ZeroCopyBody {
    let AppendRequest { stream_name, shard_id, records } = request;
    let mut head = AppendRequest { stream_name, shard_id, records: None }.encode_to_vec();
    let Some(BatchedRecord { compression_type, publish_time, batch_size, payload }) = records else {
        return ZeroCopyBody::new(&head, Bytes::new());
    };
    let mut batch =
        BatchedRecord { compression_type, publish_time, batch_size, payload: Bytes::new() }.encode_to_vec();
    encode_key(PAYLOAD, WireType::LengthDelimited, &mut batch);
    encode_varint(payload.len() as u64, &mut batch);
    encode_key(RECORDS, WireType::LengthDelimited, &mut head);
    encode_varint((batch.len() + payload.len()) as u64, &mut head);
    head.extend_from_slice(&batch);
    ZeroCopyBody::new(&head, payload)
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
