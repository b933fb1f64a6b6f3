//! Converts payloads through a tree of values. This is slow, but handles every input and explains what is wrong.

use crate::error::{Error, ErrorKind, Result};
use crate::field_path::FieldPath;
use bytes::Bytes;
use hstreamdb_proto::parse::number::Rounded;
use hstreamdb_proto::structure::{self, Object, Refused};
use prost::Message as _;
use prost_types::Struct;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value as Json;

/// The start of the names with which `serde_json` marks raw values and numbers of arbitrary precision.
pub(super) const SERDE_JSON_PREFIX: &str = "$serde_json::";

pub(super) fn from_json(text: &str) -> Result<Bytes> {
    structure::parse(text)
        .map(encode)
        .map_err(|refused| with_path(&refused, || serde_json::from_str(text).ok()))
}

pub(super) fn from_json_of_doubles(text: &str) -> Result<Bytes> {
    structure::parse_rounding(text).map(encode).map_err(|refused| invalid(refused.to_string()))
}

pub(super) fn from_serialize<T: Serialize + ?Sized>(value: &T) -> Result<Bytes> {
    let json = serde_json::to_value(value)
        .map_err(|error| invalid(format!("the value has no JSON form: {error}")))?;
    let fields = match json {
        Json::Object(entries) => structure::of_exact(entries),
        _ => Err(Refused::NotObject),
    };
    fields.map(encode).map_err(|refused| with_path(&refused, || serde_json::to_value(value).ok()))
}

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

fn invalid(message: String) -> Error {
    Error::new(ErrorKind::InvalidArgument, "encode hrecord").with_message(message)
}

/// Builds the error for a rejected object, with the full path of a nested number.
fn with_path(refused: &Refused, object: impl FnOnce() -> Option<Json>) -> Error {
    let path = match refused {
        Refused::Rounded(rounded) => object()
            .and_then(|object| path_of(rounded, "", &object))
            .filter(|path| path.to_string() != rounded.member),
        _ => None,
    };
    invalid(path.unwrap_or_default().describe(&refused.to_string()))
}

/// Returns the path of the first occurrence of `rounded` in `value`, which is the value of the field `member`.
fn path_of(rounded: &Rounded, member: &str, value: &Json) -> Option<FieldPath> {
    match value {
        Json::Number(number) if member == rounded.member => {
            (rounded.number.parse().as_ref().ok() == Some(number)).then(FieldPath::default)
        }
        Json::Array(items) => items
            .iter()
            .enumerate()
            .find_map(|(index, item)| Some(path_of(rounded, member, item)?.in_item(index))),
        Json::Object(entries) => {
            entries.iter().find_map(|(name, value)| Some(path_of(rounded, name, value)?.in_field(name)))
        }
        _ => None,
    }
}

fn codec(message: String) -> Error {
    Error::new(ErrorKind::Codec, "decode hrecord").with_message(message)
}
