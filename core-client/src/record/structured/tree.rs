//! Reads payloads through a tree of values. This is slow, but handles every input and explains what is wrong.

use crate::error::{Error, ErrorKind, Result};
use bytes::Bytes;
use hstreamdb_proto::structure::{self, Object};
use prost::Message as _;
use prost_types::Struct;
use serde::de::DeserializeOwned;

pub(super) fn deserialize<T: DeserializeOwned>(payload: &[u8]) -> Result<T> {
    serde_json::to_value(Object(&decode(payload)?))
        .and_then(serde_json::from_value)
        .map_err(|error| codec(format!("the HRecord does not have the requested type: {error}")))
}

/// Validates a payload, and rewrites it with sorted, unique fields.
#[cold]
pub(super) fn canonical(payload: &[u8]) -> Result<Bytes> {
    decode(payload).map(encode)
}

pub(super) fn decode(payload: &[u8]) -> Result<Struct> {
    let fields = Struct::decode(payload)
        .map_err(|error| codec(format!("the payload is not a protobuf Struct: {error}")))?;
    if !structure::is_finite(&fields) {
        return Err(codec("a number in the payload is NaN or infinite, which JSON cannot represent".into()));
    }
    Ok(fields)
}

fn encode(fields: Struct) -> Bytes {
    Bytes::from(fields.encode_to_vec())
}

/// The error for a validated payload that the direct decoder cannot read.
pub(super) fn unknown_layout() -> Error {
    Error::new(ErrorKind::Internal, "decode hrecord").with_message("the payload has an unknown layout")
}

fn codec(message: String) -> Error {
    Error::new(ErrorKind::Codec, "decode hrecord").with_message(message)
}
