//! Converts between JSON objects and `google.protobuf.Struct`, the payload of a record with the JSON flag.

#[doc(hidden)]
pub mod wire;

use crate::parse::number::{self, Rounded};
use prost_types::{ListValue, Struct, Value, value::Kind};
use serde::{Serialize, Serializer};
use serde_json::{Map, Value as Json};
use std::fmt;
use std::ops::Range;

/// Maximum nesting depth. Each level takes three levels of protobuf messages, and decoders accept 100.
pub const MAX_DEPTH: usize = 30;

/// The ranges in which a whole double fits a 64-bit integer.
const I64: Range<f64> = -9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0;
const U64: Range<f64> = 0.0..18_446_744_073_709_551_616.0;

/// The reason why JSON cannot be converted to a `Struct`.
#[derive(Debug)]
pub enum Refused {
    /// The text is not JSON, or has a number that overflows a double.
    NotJson(serde_json::Error),
    /// A number overflows a double. `serde_json` rejects such numbers itself, unless `arbitrary_precision` is
    /// enabled.
    OutOfRange(Rounded),
    /// The JSON is not an object.
    NotObject,
    /// The object is nested deeper than [`MAX_DEPTH`].
    TooDeep,
    /// A double cannot represent one of the integers exactly.
    Rounded(Rounded),
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refused::NotJson(error) => write!(f, "the text is not JSON: {error}"),
            Refused::OutOfRange(number) => {
                write!(f, "number out of range: an HRecord does not hold {number}")
            }
            Refused::NotObject => f.write_str("an HRecord must be a JSON object"),
            Refused::TooDeep => write!(f, "the object is nested deeper than {MAX_DEPTH} levels"),
            Refused::Rounded(number) => {
                write!(f, "an HRecord holds numbers as doubles and would change {number}; write it as text")
            }
        }
    }
}

impl std::error::Error for Refused {}

/// Parses the text of a JSON object into a `Struct`.
///
/// # Errors
/// [`Refused`] if the text cannot be converted, or an integer would be rounded.
pub fn parse(text: &str) -> Result<Struct, Refused> {
    match number::rounded(text) {
        // Report a syntax error first, because the scan for numbers assumes valid JSON.
        Some(rounded) => parse_rounding(text).and(Err(Refused::Rounded(rounded))),
        None => parse_rounding(text),
    }
}

/// Like [`parse`], but allows rounding. For programs whose numbers are already doubles, which print integers above
/// 2^53 with inexact trailing digits.
///
/// # Errors
/// [`Refused`] if the text cannot be converted.
pub fn parse_rounding(text: &str) -> Result<Struct, Refused> {
    match serde_json::from_str(text) {
        Ok(Json::Object(entries)) => to_struct(entries),
        Ok(_) => Err(Refused::NotObject),
        // `serde_json` has its own, higher depth limit, and reports it only in the message.
        Err(error) if error.to_string().starts_with("recursion limit") => Err(Refused::TooDeep),
        Err(error) => Err(Refused::NotJson(error)),
    }
}

/// Converts a JSON object to a `Struct`.
///
/// # Errors
/// [`Refused`] if the object cannot be converted, or an integer would be rounded.
pub fn of_exact(entries: Map<String, Json>) -> Result<Struct, Refused> {
    match entries.iter().find_map(|(name, value)| changed(name, value)) {
        Some(rounded) => Err(Refused::Rounded(rounded)),
        None => to_struct(entries),
    }
}

/// Finds an integer in `value` that a double cannot represent exactly.
fn changed(member: &str, value: &Json) -> Option<Rounded> {
    match value {
        Json::Number(number) if !number.is_f64() => {
            let number = number.to_string();
            (!number::is_exact(&number)).then(|| Rounded { member: member.to_owned(), number })
        }
        Json::Array(values) => values.iter().find_map(|value| changed(member, value)),
        Json::Object(entries) => entries.iter().find_map(|(name, value)| changed(name, value)),
        _ => None,
    }
}

/// Converts a JSON object to a `Struct`, rounding its numbers to doubles.
fn to_struct(entries: Map<String, Json>) -> Result<Struct, Refused> {
    of_fields(entries, MAX_DEPTH)
}

fn of_fields(entries: Map<String, Json>, depth: usize) -> Result<Struct, Refused> {
    let depth = depth.checked_sub(1).ok_or(Refused::TooDeep)?;
    let fields = entries.into_iter().map(|(name, value)| {
        let value = of_value(value, depth).map_err(|refused| match refused {
            Refused::OutOfRange(number) if number.member.is_empty() => {
                Refused::OutOfRange(Rounded { member: name.clone(), ..number })
            }
            refused => refused,
        })?;
        Ok((name, value))
    });
    Ok(Struct { fields: fields.collect::<Result<_, Refused>>()? })
}

fn of_value(json: Json, depth: usize) -> Result<Value, Refused> {
    let kind = match json {
        Json::Null => Kind::NullValue(0),
        Json::Bool(value) => Kind::BoolValue(value),
        Json::Number(number) => match number.as_f64().filter(|double| double.is_finite()) {
            Some(double) => Kind::NumberValue(double),
            None => {
                let number = Rounded { member: String::new(), number: number.to_string() };
                return Err(Refused::OutOfRange(number));
            }
        },
        Json::String(text) => Kind::StringValue(text),
        Json::Array(values) => {
            let depth = depth.checked_sub(1).ok_or(Refused::TooDeep)?;
            let values = values.into_iter().map(|value| of_value(value, depth));
            Kind::ListValue(ListValue { values: values.collect::<Result<_, Refused>>()? })
        }
        Json::Object(entries) => Kind::StructValue(of_fields(entries, depth)?),
    };
    Ok(Value { kind: Some(kind) })
}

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

    fn of(text: &str) -> Option<Struct> {
        to_struct(serde_json::from_str(text).unwrap()).ok()
    }

    #[test]
    fn objects_come_back_as_they_were() {
        for text in [
            "{}",
            r#"{"a":null,"b":true,"c":[1,[],{"d":"ü\n"},-2.5],"e":{},"f":-0.0}"#,
            r#"{"big":9007199254740991,"small":-9007199254740991,"tiny":1e-300}"#,
            r#"{"a":73314510714175488,"b":9007199254740994,"c":-9223372036854775808,"d":18446744073709549568}"#,
        ] {
            let fields = parse(text).unwrap();
            assert_eq!(Some(&fields), of(text).as_ref());
            assert!(is_finite(&fields));
            assert_eq!(serde_json::to_string(&Object(&fields)).unwrap(), text);
        }
    }

    #[test]
    fn json_beyond_the_depth_limit_is_refused() {
        let nested = |levels: usize| format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels));
        assert!(of(&nested(MAX_DEPTH)).is_some());
        assert!(of(&nested(MAX_DEPTH + 1)).is_none());
        let lists = |levels: usize| format!(r#"{{"a":{}{}}}"#, "[".repeat(levels), "]".repeat(levels));
        assert!(of(&lists(MAX_DEPTH - 1)).is_some());
        assert!(of(&lists(MAX_DEPTH)).is_none());
    }

    #[test]
    fn a_text_with_numbers_that_would_change_is_refused() {
        let text = r#"{"a":[{"id":9007199254740993}],"b":1}"#;
        let Json::Object(entries) = serde_json::from_str(text).unwrap() else { panic!("{text}") };
        for refused in [parse(text).unwrap_err(), of_exact(entries).unwrap_err()] {
            let said = refused.to_string();
            assert!(said.contains(r#"change the number 9007199254740993 in "id""#), "{said}");
        }
        assert_eq!(parse_rounding(text).unwrap(), of(text).unwrap());
        assert!(matches!(parse(r#"{"id":9007199254740993"#), Err(Refused::NotJson(_))));
        assert!(matches!(parse("[9007199254740993]"), Err(Refused::NotObject)));
        let large = parse(r#"{"a":1e400}"#).unwrap_err().to_string();
        assert!(large.contains("out of range"), "{large}");
        let nested = format!("{}1{}", r#"{"a":"#.repeat(500), "}".repeat(500));
        assert!(matches!(parse(&nested), Err(Refused::TooDeep)));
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
