//! The `Append` RPC.

use super::capabilities::with_capabilities;
use crate::error::{Class, Result, ServerError};
use crate::limits::{MAX_UNCHARGED_RESPONSE_BYTES, charge_response};
use crate::node_state::access::Access;
use crate::operations::append;
use crate::records::MAX_ID_BYTES;
use crate::store::ProducerStamp;
use bytes::Bytes;
use hstreamdb_proto::id_runs::{self, Run};
use hstreamdb_proto::{api as wire, metadata};
use prost::Message as _;
use std::str::FromStr;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Request, Response};

/// [`wire::AppendRequest`] with the batch left encoded. The log stores these bytes, so decoding and
/// re-encoding would only copy them.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct AppendRequest {
    #[prost(string, tag = "1")]
    stream_name: String,
    #[prost(uint64, tag = "2")]
    shard_id: u64,
    #[prost(bytes = "bytes", optional, tag = "3")]
    records: Option<Bytes>,
}

/// Handles a request that the generated service has already decoded. Requests on the client port bypass this
/// and go straight to [`append`].
pub(super) async fn append_decoded(
    node: &Access,
    request: Request<wire::AppendRequest>,
) -> Result<Response<wire::AppendResponse>> {
    let encode = |wire::AppendRequest { stream_name, shard_id, records }| {
        let records = records.map(|batch| batch.encode_to_vec().into());
        AppendRequest { stream_name, shard_id, records }
    };
    append(node, request.map(encode)).await
}

pub(super) async fn append(
    node: &Access,
    request: Request<AppendRequest>,
) -> Result<Response<wire::AppendResponse>> {
    let producer = stamp(request.metadata());
    let short_ids = request.metadata().get(metadata::ID_RUNS).is_some_and(|value| value == "1");
    let AppendRequest { stream_name, shard_id, records } = request.into_inner();
    let appended = append::append(node, shard_id, records, producer).await?;
    let mut record_ids = Vec::new();
    if let Some(last) = appended.records.checked_sub(1) {
        id_runs::push(&mut record_ids, Run { shard_id, batch_id: appended.lsn, first: 0, last });
    }
    let mut charge = None;
    if !short_ids {
        // A small request can claim many records, and the response has an id for each.
        let ids = appended.records as usize * MAX_ID_BYTES;
        if ids > MAX_UNCHARGED_RESPONSE_BYTES {
            charge = Some(node.responses.reserve(ids).await);
        }
        record_ids = id_runs::expanded(record_ids);
    }
    let mut response =
        with_capabilities(Response::new(wire::AppendResponse { stream_name, shard_id, record_ids }));
    if let Some(charge) = charge {
        charge_response(&mut response, charge);
    }
    if appended.repeat {
        response.metadata_mut().insert(metadata::PRODUCER_REPEAT, MetadataValue::from_static("1"));
    }
    Ok(response)
}

/// Reads the producer stamp from the metadata, which must have all three keys or none.
fn stamp(keys: &MetadataMap) -> Result<Option<ProducerStamp>> {
    let text = |key: &'static str| keys.get(key).map(|value| value.to_str().unwrap_or_default());
    let (id, epoch, sequence) = match (
        text(metadata::PRODUCER_ID),
        text(metadata::PRODUCER_EPOCH),
        text(metadata::PRODUCER_SEQUENCE),
    ) {
        (None, None, None) => return Ok(None),
        (Some(id), Some(epoch), Some(sequence)) => (id, epoch, sequence),
        _ => return Err(malformed("id, epoch and sequence must come together")),
    };
    let hexadecimal = id.len() == 32 && id.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    let id = u128::from_str_radix(id, 16).ok().filter(|id| hexadecimal && *id != 0);
    let id = id.ok_or_else(|| malformed("the id must be 32 lower-case hexadecimal digits, not all zero"))?;
    let epoch = decimal(epoch).ok_or_else(|| malformed("the epoch must be a decimal number below 2^32"))?;
    let sequence =
        decimal(sequence).ok_or_else(|| malformed("the sequence must be a decimal number below 2^64"))?;
    Ok(Some(ProducerStamp { id, epoch, sequence }))
}

fn decimal<T: FromStr>(text: &str) -> Option<T> {
    // `from_str` would accept a leading `+`.
    text.bytes().all(|b| b.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}

pub(super) fn malformed(reason: &str) -> ServerError {
    ServerError::new(Class::InvalidRequest, format!("the producer's metadata cannot be used: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(id: Option<&str>, epoch: Option<&str>, sequence: Option<&str>) -> Result<Option<ProducerStamp>> {
        let mut keys = MetadataMap::new();
        for (key, value) in [
            (metadata::PRODUCER_ID, id),
            (metadata::PRODUCER_EPOCH, epoch),
            (metadata::PRODUCER_SEQUENCE, sequence),
        ] {
            if let Some(value) = value {
                keys.insert(key, value.parse().unwrap());
            }
        }
        stamp(&keys)
    }

    const ID: &str = "0123456789abcdef0123456789abcdef";

    #[test]
    fn complete_stamp_is_parsed_and_missing_stamp_yields_no_error() {
        assert_eq!(parse(None, None, None), Ok(None));
        let expected = ProducerStamp { id: 0x0123456789abcdef0123456789abcdef, epoch: 2, sequence: 3 };
        assert_eq!(parse(Some(ID), Some("2"), Some("3")), Ok(Some(expected)));
    }

    #[test]
    fn half_or_malformed_stamps_are_refused() {
        let upper = ID.to_uppercase();
        let zero = "0".repeat(32);
        for (id, epoch, sequence) in [
            (Some(ID), None, None),
            (Some(ID), Some("1"), None),
            (None, Some("1"), Some("1")),
            (Some(&upper[..]), Some("1"), Some("1")),
            (Some(&zero[..]), Some("1"), Some("1")),
            (Some(&ID[1..]), Some("1"), Some("1")),
            (Some(ID), Some("+1"), Some("1")),
            (Some(ID), Some("4294967296"), Some("1")),
            (Some(ID), Some("1"), Some("18446744073709551616")),
            (Some(ID), Some("1"), Some("")),
        ] {
            let error = parse(id, epoch, sequence).unwrap_err();
            assert_eq!(error.class(), Some(Class::InvalidRequest), "{id:?} {epoch:?} {sequence:?}");
        }
    }
}
