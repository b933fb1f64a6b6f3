//! Decodes a payload as a row of plain or typed values.

use super::PayloadKind;
use crate::error::{Error, ErrorKind, Result};
use hstreamdb_proto::label::{self, SqlValue, TypedRow};
use serde_json::{Map, Value as Json};

/// Decodes an HRecord, or raw bytes that are a JSON object, into plain JSON without type labels.
///
/// # Errors
/// `Codec` if the payload is neither.
pub fn plain_payload(kind: PayloadKind, payload: &[u8]) -> Result<Map<String, Json>> {
    match kind {
        PayloadKind::HRecord => label::json_row(payload).map_err(|error| codec(error.to_string())),
        PayloadKind::Raw => json_object(payload).map(label::plain_row),
    }
}

/// Like [`plain_payload`], with typed values. The fields of an HRecord are in stored order.
///
/// # Errors
/// As [`plain_payload`].
pub fn typed_payload(kind: PayloadKind, payload: &[u8]) -> Result<TypedRow> {
    match kind {
        PayloadKind::HRecord => label::typed_row(payload).map_err(|error| codec(error.to_string())),
        PayloadKind::Raw => {
            Ok(json_object(payload)?.into_iter().map(|(name, value)| (name, SqlValue::from(value))).collect())
        }
    }
}

pub(super) fn json_object(payload: &[u8]) -> Result<Map<String, Json>> {
    // The parser's message can quote the payload.
    serde_json::from_slice(payload).map_err(|error| {
        codec(format!(
            "the raw payload is not a JSON object (line {}, column {})",
            error.line(),
            error.column()
        ))
    })
}

fn codec(message: String) -> Error {
    Error::new(ErrorKind::Codec, "read row").with_message(message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{HRecord, Record};

    #[test]
    fn hrecords_and_json_text_give_the_same_row() {
        let text = r#"{"n":{"$numberLong":"7"},"price":{"$numberDecimal":"12.50"}}"#;
        for record in [Record::hrecord(&HRecord::from_labelled_json(text).unwrap()), Record::raw(text)] {
            let plain = plain_payload(record.kind, &record.payload).unwrap();
            assert_eq!(Json::Object(plain).to_string(), r#"{"n":7,"price":12.5}"#);
            let expected = [("n".into(), 7.into()), ("price".into(), SqlValue::Decimal("12.50".into()))];
            assert_eq!(typed_payload(record.kind, &record.payload).unwrap(), expected);
        }
        for kind in [PayloadKind::HRecord, PayloadKind::Raw] {
            assert_eq!(plain_payload(kind, b"[1]").unwrap_err().kind(), ErrorKind::Codec);
        }
    }
}
