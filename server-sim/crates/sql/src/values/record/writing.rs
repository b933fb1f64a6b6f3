//! Encodes results as records.

use super::header::take_apart;
use crate::values::{Value, struct_codec};
use hstream_query::engine::Output;

/// A value as the key of a record.
pub(crate) fn key_of(value: &Value<'_>) -> String {
    match value {
        Value::Null => String::new(),
        value => value.to_text().into_owned(),
    }
}

/// Writes a record with the JSON flag. `write` adds the fields.
pub(crate) fn write<R>(out: &mut Vec<u8>, key: &str, write: impl FnOnce(&mut Vec<u8>) -> R) -> R {
    struct_codec::nested(out, 1, |out| {
        if !key.is_empty() {
            struct_codec::text(out, 3, key);
        }
    });
    struct_codec::nested(out, 2, write)
}

/// Writes a copy of a record with another key.
pub(crate) fn write_with_key(out: &mut Vec<u8>, record: &[u8], key: &str) {
    let (mut header, payload) = take_apart(record).unwrap_or_default();
    struct_codec::nested(out, 1, |out| {
        let mut rest = header;
        while let Some((number, _)) = struct_codec::field(&mut rest) {
            if number != 3 {
                out.extend_from_slice(&header[..header.len() - rest.len()]);
            }
            header = rest;
        }
        struct_codec::text(out, 3, key);
    });
    struct_codec::nested(out, 2, |out| out.extend_from_slice(payload));
}

/// Builds a record with the JSON flag from fields.
///
/// # Errors
/// A value is nested too deep.
pub(crate) fn of_fields(key: &str, fields: &[(String, Value<'_>)]) -> Result<Output, struct_codec::Refused> {
    let mut record = Vec::new();
    write(&mut record, key, |out| {
        fields.iter().try_for_each(|(name, value)| struct_codec::write_field(out, name, value))
    })?;
    Ok(Output { key: key.to_owned(), record: record.into() })
}

/// Builds a record with the JSON flag from a JSON object.
///
/// # Errors
/// It is nested too deep.
pub(crate) fn of_object(json: &str) -> Result<Output, struct_codec::Refused> {
    let mut record = Vec::new();
    write(&mut record, "", |out| struct_codec::write_object_of_text(out, json.as_bytes()))?;
    Ok(Output { key: String::new(), record: record.into() })
}

/// Builds a record with the RAW flag.
pub(crate) fn raw(payload: &[u8]) -> Output {
    let mut record = Vec::new();
    struct_codec::nested(&mut record, 1, |out| out.extend_from_slice(&[1 << 3, 1]));
    struct_codec::nested(&mut record, 2, |out| out.extend_from_slice(payload));
    Output { key: String::new(), record: record.into() }
}
