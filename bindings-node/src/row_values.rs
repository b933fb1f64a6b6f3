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

/// Serialises the rows of a query.
pub fn batches_text(batches: &[ReceivedBatch]) -> hstreamdb::Result<String> {
    Ok(text_of(&rows_json(batches)?, typed_rows_of(batches)?))
}

/// Serialises the payload of a record as a list of one row.
#[napi]
pub fn payload_row(payload: Buffer, is_hrecord: bool) -> Result<String> {
    let kind = if is_hrecord { PayloadKind::HRecord } else { PayloadKind::Raw };
    let plain = plain_json(kind, &payload).map_err(|error| to_napi(&error))?;
    let typed = typed_payload(kind, &payload).map_err(|error| to_napi(&error))?;
    Ok(text_of(&format!("[{plain}]"), vec![typed]))
}

fn text_of(plain: &str, typed: Vec<TypedRow>) -> String {
    let mut finder = Finder { path: Vec::new(), found: Vec::new() };
    finder.visit(&SqlValue::Array(typed.into_iter().map(SqlValue::Object).collect()));
    format!(r#"{{"rows":{plain},"replacements":{}}}"#, Json::from(finder.found))
}

/// Collects `[path, kind, content]` for each value to replace.
struct Finder {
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
            SqlValue::Decimal(digits) => ("string", digits.as_str().into()),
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

fn is_safe(number: i64) -> bool {
    number.unsigned_abs() <= MAX_SAFE_INTEGER
}
