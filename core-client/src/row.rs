//! Query result rows and connector offsets as JSON objects.

use prost_types::{Struct, Value as Wire, value::Kind};
use serde_json::{Map, Number, Value as Json};

/// A row of a query result, or an offset of a connector: a JSON object with its fields in alphabetical order.
///
/// The rows of [`Client::query`](crate::Client::query) are plain JSON. In those of other calls, SQL numbers, times and
/// bytes have type labels. [`plain_row`](crate::bindings::plain_row) removes them.
///
/// ```
/// use hstreamdb::{Row, bindings::plain_row};
/// let row: Row = serde_json::from_str(r#"{"n":{"$numberLong":"22"},"city":"Ulm"}"#)?;
/// assert_eq!(serde_json::to_string(&plain_row(row))?, r#"{"city":"Ulm","n":22}"#);
/// # Ok::<(), serde_json::Error>(())
/// ```
pub type Row = Map<String, Json>;

/// A double represents every integer up to this value exactly.
const MAX_EXACT: f64 = 9_007_199_254_740_992.0;

/// Converts a protobuf row. Non-finite numbers become the strings `NaN`, `Infinity` and `-Infinity`.
pub(crate) fn from_wire(fields: Struct) -> Row {
    fields.fields.into_iter().map(|(name, value)| (name, value_from_wire(value))).collect()
}

// The protobuf decoder limits nesting to 100 levels, which bounds this recursion.
fn value_from_wire(value: Wire) -> Json {
    match value.kind {
        None | Some(Kind::NullValue(_)) => Json::Null,
        Some(Kind::BoolValue(value)) => Json::Bool(value),
        Some(Kind::NumberValue(number)) => number_from_wire(number),
        Some(Kind::StringValue(text)) => Json::String(text),
        Some(Kind::ListValue(list)) => Json::Array(list.values.into_iter().map(value_from_wire).collect()),
        Some(Kind::StructValue(fields)) => Json::Object(from_wire(fields)),
    }
}

/// Converts a double to JSON. Whole numbers become integers.
fn number_from_wire(number: f64) -> Json {
    let negative_zero = number == 0.0 && number.is_sign_negative();
    if number.fract() == 0.0 && number.abs() <= MAX_EXACT && !negative_zero {
        return Json::Number(Number::from(number as i64));
    }
    match Number::from_f64(number) {
        Some(number) => Json::Number(number),
        None if number.is_nan() => Json::String("NaN".to_owned()),
        None if number > 0.0 => Json::String("Infinity".to_owned()),
        None => Json::String("-Infinity".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost_types::ListValue;
    use serde_json::json;

    fn number(number: f64) -> Wire {
        Wire { kind: Some(Kind::NumberValue(number)) }
    }

    #[test]
    fn every_kind_of_value_has_a_json_form() {
        let wire = Struct {
            fields: [
                ("whole".to_owned(), number(3.0)),
                ("half".to_owned(), number(0.5)),
                ("large".to_owned(), number(1e300)),
                ("nan".to_owned(), number(f64::NAN)),
                ("low".to_owned(), number(f64::NEG_INFINITY)),
                ("none".to_owned(), Wire { kind: None }),
                (
                    "list".to_owned(),
                    Wire { kind: Some(Kind::ListValue(ListValue { values: vec![number(1.0)] })) },
                ),
            ]
            .into(),
        };
        let expected = json!({
            "whole": 3, "half": 0.5, "large": 1e300, "nan": "NaN", "low": "-Infinity", "none": null, "list": [1],
        });
        assert_eq!(Json::Object(from_wire(wire)), expected);
    }
}
