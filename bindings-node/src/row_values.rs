//! Serialises rows for `ts/row-values.ts`: plain JSON, and a list of the values that JSON cannot hold.

use hstreamdb::{
    PayloadKind, ReceivedBatch, SqlValue, TypedRow,
    bindings::{chrono::NaiveTime, plain_json, rows_json, typed_payload, typed_rows_of},
};
use napi::bindgen_prelude::{Buffer, Result};
use napi_derive::napi;
use serde_json::{Value as Json, json};

use crate::errors::to_napi;

/// JavaScript's `Number.MAX_SAFE_INTEGER`.
const MAX_SAFE_INTEGER: u64 = (1 << 53) - 1;
/// Its number of digits.
const MAX_SAFE_DIGITS: usize = 16;

/// Serialises the rows of a query.
pub fn batches_text(batches: &[ReceivedBatch], native: bool) -> hstreamdb::Result<String> {
    text_of(&rows_json(batches)?, || typed_rows_of(batches), native)
}

/// Serialises the payload of a record as a list of one row.
#[napi]
pub fn payload_row(payload: Buffer, is_hrecord: bool, native: bool) -> Result<String> {
    let kind = if is_hrecord { PayloadKind::HRecord } else { PayloadKind::Raw };
    let typed = || typed_payload(kind, &payload).map(|row| vec![row]);
    let text = plain_json(kind, &payload).and_then(|row| text_of(&format!("[{row}]"), typed, native));
    text.map_err(|error| to_napi(&error))
}

fn text_of(
    plain: &str,
    typed: impl FnOnce() -> hstreamdb::Result<Vec<TypedRow>>,
    native: bool,
) -> hstreamdb::Result<String> {
    let mut finder = Finder { native, path: Vec::new(), found: Vec::new() };
    // Plain rows need a second pass only for a bigint.
    if native || plain.split(|letter: char| !letter.is_ascii_digit()).any(|run| run.len() >= MAX_SAFE_DIGITS)
    {
        finder.visit(&SqlValue::Array(typed()?.into_iter().map(SqlValue::Object).collect()));
    }
    Ok(format!(r#"{{"rows":{plain},"replacements":{}}}"#, Json::from(finder.found)))
}

/// Collects `[path, kind, content]` for each value to replace.
struct Finder {
    native: bool,
    path: Vec<Json>,
    found: Vec<Json>,
}

impl Finder {
    fn visit(&mut self, value: &SqlValue) {
        let (kind, content): (_, Json) = match value {
            SqlValue::Array(items) => {
                return items.iter().enumerate().for_each(|(index, item)| self.enter(index.into(), item));
            }
            SqlValue::Object(fields) => {
                return fields.iter().for_each(|(name, field)| self.enter(name.as_str().into(), field));
            }
            SqlValue::Integer(number) if !is_safe(*number) => ("bigint", number.to_string().into()),
            SqlValue::Decimal(digits) if self.native => ("string", digits.as_str().into()),
            SqlValue::Decimal(digits) if is_bigint(digits) => ("bigint", digits.as_str().into()),
            _ if !self.native => return,
            SqlValue::Float(number) if !number.is_finite() => ("number", value.to_plain()),
            SqlValue::Bytes(_) => ("bytes", value.to_plain()),
            SqlValue::Timestamp(time) => ("date", time.timestamp_millis().into()),
            SqlValue::Date(date) => {
                ("date", date.and_time(NaiveTime::MIN).and_utc().timestamp_millis().into())
            }
            _ => return,
        };
        self.found.push(json!([self.path, kind, content]));
    }

    fn enter(&mut self, step: Json, value: &SqlValue) {
        self.path.push(step);
        self.visit(value);
        self.path.pop();
    }
}

/// Whether a plain row has this decimal as a 64-bit integer that a JavaScript number cannot hold.
fn is_bigint(digits: &str) -> bool {
    digits.parse().map_or_else(|_| digits.parse::<u64>().is_ok(), |number| !is_safe(number))
}

fn is_safe(number: i64) -> bool {
    number.unsigned_abs() <= MAX_SAFE_INTEGER
}
