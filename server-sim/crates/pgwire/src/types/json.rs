//! Reads and writes the text of `jsonb`, which has no type labels.

use super::buffer::{escape, put};
use super::input::{Refusal, utf8};
use super::{Base, DateForm, Format, PgType, Style, datetime, number, output};
use crate::error::{Error, Result, code};
use bytes::{BufMut as _, BytesMut};
use hstreamdb_proto::sql_value::{Value, json, pg_input};
use std::borrow::Cow;

/// Precedes the text in the binary form of `jsonb`.
pub(super) const VERSION: u8 = 1;

pub(super) fn read(pg_type: PgType, format: Format, bytes: &[u8]) -> Result<Value<'static>> {
    let malformed = || Refusal::Malformed.error(pg_type, format, bytes);
    let text = match (pg_type.base, format) {
        (Base::Jsonb, Format::Binary) => bytes.strip_prefix(&[VERSION]).ok_or_else(malformed)?,
        _ => bytes,
    };
    let exact = pg_input::json(utf8(text)?).map_err(|why| Error::new(code::FEATURE_NOT_SUPPORTED, why))?;
    Value::of_any_json(&exact).ok_or_else(malformed)
}

/// Returns `None` if the value is damaged.
pub(super) fn write(value: &Value<'_>, style: &Style, out: &mut BytesMut) -> Option<()> {
    match value {
        Value::Null => put(out, "null"),
        Value::Boolean(value) => put(out, if *value { "true" } else { "false" }),
        Value::Text(text) => write_string(text, out)?,
        _ if value.is_number() || value.oversized_decimal().is_some() => {
            number::write_numeric(value, Format::Text, out)?;
        }
        Value::Json(text) if text.starts_with('[') => {
            put(out, "[");
            for (index, element) in json::elements(text).enumerate() {
                put(out, if index == 0 { "" } else { ", " });
                write(&Value::of_json(element)?, style, out)?;
            }
            put(out, "]");
        }
        Value::Json(text) => match number::non_finite(value) {
            Some((name, ..)) => write_string(name, out)?,
            None => write_object(json::fields(text).collect(), style, out)?,
        },
        _ => {
            let start = out.len();
            match value {
                Value::Timestamp(time) => datetime::write_json_instant(*time, &style.zone, out),
                _ => output::write_as_text(value, &Style { dates: DateForm::Iso, ..*style }, out)?,
            }
            escape(out, start, b"\"", |byte| matches!(byte, b'\\' | b'"').then_some([b'\\', byte]));
        }
    }
    Some(())
}

fn write_object(mut fields: Vec<(Cow<'_, str>, &str)>, style: &Style, out: &mut BytesMut) -> Option<()> {
    // They are in the order of their names, and `jsonb` puts shorter names first.
    fields.sort_by_key(|(name, _)| name.len());
    put(out, "{");
    for (index, (name, value)) in fields.iter().enumerate() {
        put(out, if index == 0 { "" } else { ", " });
        write_string(name, out)?;
        put(out, ": ");
        write(&Value::of_json(value)?, style, out)?;
    }
    put(out, "}");
    Some(())
}

fn write_string(text: &str, out: &mut BytesMut) -> Option<()> {
    serde_json::to_writer(out.writer(), text).ok()
}
