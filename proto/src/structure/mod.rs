//! Reads `google.protobuf.Struct`, the payload of a record with the JSON flag.

#[doc(hidden)]
pub mod wire;

use prost_types::{Struct, Value, value::Kind};
use serde::{Serialize, Serializer};
use std::ops::Range;

/// Maximum nesting depth. Each level takes three levels of protobuf messages, and decoders accept 100.
pub const MAX_DEPTH: usize = 30;

/// The ranges in which a whole double fits a 64-bit integer.
const I64: Range<f64> = -9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0;
const U64: Range<f64> = 0.0..18_446_744_073_709_551_616.0;

/// Returns whether all numbers in a `Struct` are finite, as JSON requires.
pub fn is_finite(fields: &Struct) -> bool {
    fields.fields.values().all(has_finite_numbers)
}

fn has_finite_numbers(value: &Value) -> bool {
    match &value.kind {
        Some(Kind::NumberValue(number)) => number.is_finite(),
        Some(Kind::ListValue(list)) => list.values.iter().all(has_finite_numbers),
        Some(Kind::StructValue(fields)) => is_finite(fields),
        Some(Kind::NullValue(_) | Kind::BoolValue(_) | Kind::StringValue(_)) | None => true,
    }
}

/// Serialises a `Struct` as a JSON object, with fields in alphabetical order, whole numbers without a fraction, and
/// null for non-finite numbers.
#[derive(Debug, Clone, Copy)]
pub struct Object<'a>(pub &'a Struct);

struct FieldValue<'a>(&'a Value);

impl Serialize for Object<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.fields.iter().map(|(name, value)| (name, FieldValue(value))))
    }
}

impl Serialize for FieldValue<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0.kind {
            None | Some(Kind::NullValue(_)) => serializer.serialize_unit(),
            Some(Kind::BoolValue(value)) => serializer.serialize_bool(*value),
            Some(Kind::NumberValue(number)) => {
                // Write whole numbers as digits. Other programs would not read the shorter exponent form as an
                // integer.
                let is_whole = number.fract() == 0.0 && !(*number == 0.0 && number.is_sign_negative());
                match *number {
                    number if is_whole && I64.contains(&number) => serializer.serialize_i64(number as i64),
                    number if is_whole && U64.contains(&number) => serializer.serialize_u64(number as u64),
                    number => serializer.serialize_f64(number),
                }
            }
            Some(Kind::StringValue(text)) => serializer.serialize_str(text),
            Some(Kind::ListValue(list)) => serializer.collect_seq(list.values.iter().map(FieldValue)),
            Some(Kind::StructValue(fields)) => Object(fields).serialize(serializer),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql_value::struct_codec::struct_of;
    use prost_types::ListValue;

    #[test]
    fn objects_come_back_as_they_were() {
        for text in [
            "{}",
            r#"{"a":null,"b":true,"c":[1,[],{"d":"ü\n"},-2.5],"e":{},"f":-0.0}"#,
            r#"{"big":9007199254740991,"small":-9007199254740991,"tiny":1e-300}"#,
        ] {
            let fields = struct_of(text).unwrap();
            assert!(is_finite(&fields));
            assert_eq!(serde_json::to_string(&Object(&fields)).unwrap(), text);
        }
    }

    #[test]
    fn non_finite_numbers_are_detected_and_written_as_null() {
        let value = |kind| Value { kind: Some(kind) };
        let list = value(Kind::ListValue(ListValue { values: vec![value(Kind::NumberValue(f64::NAN))] }));
        let inner = Struct { fields: [("a".to_owned(), list)].into() };
        let fields = Struct { fields: [("b".to_owned(), value(Kind::StructValue(inner)))].into() };
        assert!(!is_finite(&fields));
        assert_eq!(serde_json::to_string(&Object(&fields)).unwrap(), r#"{"b":{"a":[null]}}"#);
    }
}
