//! Writes and reads `google.protobuf.Struct`, the payload of an HRecord, without a tree of values.
//!
//! The direct readers handle valid payloads in their usual form. All others go through [`tree`], which defines the
//! results and the error messages.

mod decoder;
mod deserializer;
mod encoder;
mod findings;
mod json;
mod labels;
mod lenient;
mod output;
mod refused;
mod serializer;
mod survey;
#[cfg(test)]
mod tests;
mod tree;

pub use decoder::{StructDecoder, Token};
pub use encoder::StructEncoder;
pub(crate) use labels::LABEL_TYPE;
pub use labels::{label_refusal, split_label};
pub(crate) use lenient::{duration_of, exceeds_decimal};
pub(crate) use output::{EXACT_DECIMAL, EXACT_SOME, EXACT_TYPE, Style};
pub(crate) use refused::Refused;

use super::{PayloadKind, row::json_object};
use crate::error::{Error, ErrorKind, Result};
use bytes::Bytes;
use findings::Findings;
use hstreamdb_proto::label::has_label;
use output::Output;
use serde::{Serialize, de::DeserializeOwned};
use std::{cell::Cell, hint::black_box};
use survey::Survey;

/// A thread keeps the buffers of a payload up to this size for the next one.
const MAX_REUSED_BYTES: usize = 64 << 10;

thread_local! {
    static ENCODER: Cell<Option<Box<Output>>> = const { Cell::new(None) };
    static DECODER: Cell<StructDecoder> = const { Cell::new(StructDecoder::new()) };
}

/// Encodes the text of a JSON object.
pub(super) fn from_json(text: &str, convert: json::Convert) -> Result<Bytes> {
    let write =
        |encoder: &mut Output| json::convert(text, convert, |mut tokens| json::copy(&mut tokens, encoder));
    try_encode(write).map_err(invalid)
}

pub(super) fn from_serialize<T: Serialize + ?Sized>(value: &T) -> Result<Bytes> {
    try_encode(|encoder| serializer::serialize(value, encoder)).map_err(invalid)
}

fn invalid(refused: Refused) -> Error {
    Error::new(ErrorKind::InvalidArgument, "encode hrecord").with_message(refused.to_string())
}

/// Encodes a typed record: values that JSON lacks get a type label. Also returns the value's [shape](Output::shape).
pub(crate) fn encode_labelled<T: Serialize + ?Sized>(
    value: &T,
    style: Style,
) -> Result<(Bytes, u64), Refused> {
    let mut shape = 0;
    let payload = try_encode(|output| {
        (output.style, output.shape) = (style, 0);
        serializer::serialize_labelled(value, output).map(|()| shape = output.shape)
    })?;
    Ok((payload, shape))
}

/// Returns whether a value passes its fields to the serialiser unchanged, under the names that `read` has found.
///
/// This function and the next need their own stack frames: see [`Survey::new`].
#[inline(never)]
pub(crate) fn serializes_plainly<T: Serialize>(value: &T, read: &Findings) -> bool {
    let boundary = 0;
    surveyed(value, Survey::new(black_box(&boundary))).is_some_and(|survey| survey.is_plain(read))
}

#[inline(never)]
fn surveyed<T: Serialize>(value: &T, survey: Survey) -> Option<Survey> {
    let mut output = Output { survey: Some(survey), ..Output::default() };
    serializer::serialize_labelled(value, &mut output).ok().and(output.survey)
}

/// Decodes a typed record from a `Struct`, or from the text of a JSON object.
pub(crate) fn decode_labelled<T: DeserializeOwned>(
    kind: PayloadKind,
    payload: &[u8],
    examines_types: bool,
) -> Result<(T, Findings), Refused> {
    let deserialize = |tokens: &[Token<'_>]| deserializer::deserialize_labelled(tokens, examines_types);
    if kind == PayloadKind::HRecord {
        return read(payload, deserialize).map_err(|error| Refused::new(error.message()))?;
    }
    let object: serde_json::Value =
        json_object(payload).map_err(|error| Refused::new(error.message()))?.into();
    let mut tokens = Vec::new();
    json::push_tokens(&object, &mut tokens);
    deserialize(&tokens)
}

/// Validates a payload, and returns it as the encoder would write it.
pub(super) fn canonical(payload: &[u8]) -> Result<Bytes> {
    match with_decoder(payload, |decoder| decoder.is_canonical(payload)) {
        true => Ok(Bytes::copy_from_slice(payload)),
        false => tree::canonical(payload),
    }
}

pub(super) fn to_json(payload: &[u8], is_pretty: bool) -> Result<String> {
    read(payload, |tokens| json::text(tokens, is_pretty, payload.len()))?
}

pub(crate) fn deserialize<T: DeserializeOwned>(payload: &[u8]) -> Result<T> {
    read(payload, deserializer::deserialize)?.map_or_else(|| tree::deserialize(payload), Ok).or_else(
        |error| {
            // The label of a large integer may be in a tagged enum, or beside a map with integer keys.
            let labelled =
                has_label(payload).then(|| decode_labelled(PayloadKind::HRecord, payload, false).ok());
            labelled
                .flatten()
                .filter(|(_, findings)| !findings.has_long_decimal)
                .map(|(value, _)| value)
                .ok_or(error)
        },
    )
}

/// Compares the values of two payloads, for which zero equals negative zero.
pub(super) fn are_equal(one: &[u8], other: &[u8]) -> bool {
    one == other || tree::decode(one).is_ok_and(|one| tree::decode(other).is_ok_and(|other| one == other))
}

/// Passes the tokens of a payload to `take`.
pub(super) fn read<R>(payload: &[u8], take: impl FnOnce(&[Token<'_>]) -> R) -> Result<R> {
    with_decoder(payload, |decoder| decoder.read(payload, take))
}

/// Takes the encoder from the thread while it is in use, because `write` may run code that encodes another record.
fn try_encode<E>(write: impl FnOnce(&mut Output) -> Result<(), E>) -> Result<Bytes, E> {
    let mut encoder = ENCODER.try_with(Cell::take).ok().flatten().unwrap_or_default();
    write(&mut encoder)?;
    let payload = Bytes::copy_from_slice(encoder.finish());
    if payload.len() <= MAX_REUSED_BYTES {
        // This fails only while the thread ends.
        let _ = ENCODER.try_with(|slot| slot.set(Some(encoder)));
    }
    Ok(payload)
}

fn with_decoder<R>(payload: &[u8], work: impl FnOnce(&mut StructDecoder) -> R) -> R {
    let mut decoder = DECODER.try_with(Cell::take).unwrap_or_default();
    let result = work(&mut decoder);
    if payload.len() <= MAX_REUSED_BYTES {
        // This fails only while the thread ends.
        let _ = DECODER.try_with(|slot| slot.set(decoder));
    }
    result
}
