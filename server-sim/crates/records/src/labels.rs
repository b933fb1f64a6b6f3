//! Replaces the type labels in JSON text, such as `{"$numberLong": "7"}`, with plain values. All other text is copied
//! unchanged.

use hstreamdb_proto::label::{self, SqlValue};
use serde_json::value::RawValue;
use serde_json::{Deserializer, Map, Number, Value};

/// Returns the value of a type label, or `None` for any other JSON text.
pub fn value_of(json: &str) -> Option<SqlValue> {
    SqlValue::from_label(&candidate(json)?)
}

/// Appends JSON text, with plain values instead of the labels at any depth.
pub fn write_plain(json: &str, out: &mut String) {
    let mut copied = 0;
    let mut at = 0;
    let mut in_string = false;
    let bytes = json.as_bytes();
    while let Some(byte) = bytes.get(at) {
        match byte {
            b'\\' => at += 1,
            b'"' => in_string = !in_string,
            b'{' if !in_string => {
                if let Some((length, plain)) = json.get(at..).and_then(leading_label) {
                    out.push_str(json.get(copied..at).unwrap_or_default());
                    out.push_str(&plain);
                    at += length;
                    copied = at;
                    continue;
                }
            }
            _ => {}
        }
        at += 1;
    }
    out.push_str(json.get(copied..).unwrap_or_default());
}

/// Returns whether the text starts with an object whose first name may start with a dollar sign.
fn may_start_with_label(json: &str) -> bool {
    let first = json.strip_prefix('{').unwrap_or_default().trim_ascii_start();
    first.starts_with("\"$") || first.starts_with(r#""\u0024"#)
}

fn candidate(json: &str) -> Option<Map<String, Value>> {
    may_start_with_label(json).then(|| serde_json::from_str(json).ok()).flatten()
}

/// Returns the length and the plain JSON text of the label at the start of the text.
fn leading_label(json: &str) -> Option<(usize, String)> {
    if !may_start_with_label(json) {
        return None;
    }
    // A label has at most two objects. This bound keeps the time linear for deeply nested text.
    let json = json.match_indices('{').nth(2).and_then(|(end, _)| json.get(..end)).unwrap_or(json);
    let text = Deserializer::from_str(json).into_iter::<&RawValue>().next()?.ok()?.get();
    let object = candidate(text)?;
    // Numbers keep their digits, so that a decimal stays exact and keeps its scale.
    let digits = match SqlValue::from_label(&object)? {
        SqlValue::Decimal(_) | SqlValue::Float(_) => object.values().next().and_then(Value::as_str),
        _ => None,
    };
    let plain = match digits.filter(|digits| digits.parse::<Number>().is_ok()) {
        Some(digits) => digits.to_owned(),
        None => label::plain(Value::Object(object)).to_string(),
    };
    Some((text.len(), plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(json: &str) -> String {
        let mut out = String::new();
        write_plain(json, &mut out);
        out
    }

    #[test]
    fn labels_become_plain_values_at_any_depth() {
        for (json, expected) in [
            (r#"{"$numberLong":"9007199254740993"}"#, "9007199254740993"),
            (r#"{ "\u0024numberLong" : "+7" }"#, "7"),
            (r#"{"$numberDecimal":"12345678901234567890.50"}"#, "12345678901234567890.50"),
            (r#"{"$numberDouble":"2.0"}"#, "2.0"),
            (r#"{"$numberDouble":"NaN"}"#, r#""NaN""#),
            (r#"{"$binary":{"base64":"AP8=","subType":"00"}}"#, r#""AP8=""#),
            (
                r#"{"ü\\": [1.50, {"$date":"2026-01-05"}], "$b":{}}"#,
                r#"{"ü\\": [1.50, "2026-01-05"], "$b":{}}"#,
            ),
            (r#"{"$a":{"$interval":"P1D"}}"#, r#"{"$a":"P1D"}"#),
        ] {
            assert_eq!(plain(json), expected);
        }
    }

    #[test]
    fn deep_and_unfinished_text_is_scanned_once() {
        let deep = r#"{"$a":"#.repeat(20_000);
        assert_eq!(plain(&format!(r#"{deep}{{"$numberLong":"1"}}, "\"#)), format!(r#"{deep}1, "\"#));
    }

    #[test]
    fn other_text_is_unchanged() {
        for json in [r#"{"$numberLong":7}"#, r#"{"$date":"x","a":1}"#, r#""\"{\"$date\":\"x\"}""#, "1e400"] {
            assert_eq!(plain(json), json);
            assert_eq!(value_of(json), None);
        }
    }
}
