//! Converts JSON objects to records.

use super::record_mapping::Key;
use hstreamdb::{HRecord, Record};
use hstreamdb_proto::parse::number;
use serde_json::Value;

const TWO_TO_THE_63: f64 = (1_u64 << 63) as f64;

/// Builds a record from a parsed object. If `is_raw`, the payload is the original text.
///
/// # Errors
/// The value is not usable. The message completes a sentence that starts with the line number.
pub(super) fn record(object: &Value, text: &str, is_raw: bool, key: &Key) -> Result<Record, String> {
    if !object.is_object() {
        return Err("is not a JSON object".to_owned());
    }
    let key = match key {
        Key::Same(key) => key.clone(),
        Key::Field(name) => field(object, name, "key")?,
        Key::Before(_) => String::new(),
    };
    let record = match is_raw {
        true => Record::raw(text.to_owned()),
        false => Record::hrecord(&hrecord(text)?),
    };
    Ok(record.with_key(key))
}

/// # Errors
/// An HRecord cannot represent the object. Valid type labels stand for their values, because exports have them.
pub(super) fn hrecord(text: &str) -> Result<HRecord, String> {
    HRecord::from_labelled_json(text)
        .map_err(|error| format!("cannot be stored as an HRecord: {}; --raw keeps the text", error.message()))
}

/// Finds a field. `a.b` selects a nested field, unless a field has exactly that name.
pub(super) fn find<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    object.get(name).or_else(|| name.split('.').try_fold(object, |inside, name| inside.get(name)))
}

/// Returns a field's value as a key. Errors call it `noun`.
pub(super) fn field(object: &Value, name: &str, noun: &str) -> Result<String, String> {
    match find(object, name) {
        Some(Value::String(text)) => Ok(text.clone()),
        // The parser has rounded an integer beyond 64 bits, so two of them could give the same key.
        Some(Value::Number(number))
            if number.is_f64() && number.as_f64().map(f64::abs) >= Some(TWO_TO_THE_63) =>
        {
            Err(format!("has a number in {name:?} that is too large to be the {noun}; write it as a string"))
        }
        Some(Value::Number(number)) => Ok(number::key(&number.to_string()).into_owned()),
        Some(Value::Bool(value)) => Ok(value.to_string()),
        Some(Value::Null) | None => Err(format!("has no {name:?} to take the {noun} from")),
        Some(_) => Err(format!("has no text or number in {name:?} to take the {noun} from")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn keys_come_from_fields_at_any_depth() {
        let object = json!({"id": 7, "user": {"name": "Ann", "tags": []}, "a.b": "dot", "none": null, "x": 1e3, "long": 1e20});
        for (name, key) in [("id", "7"), ("user.name", "Ann"), ("a.b", "dot"), ("x", "1000")] {
            assert_eq!(record(&object, "{}", false, &Key::Field(name.into())).unwrap().key, key);
        }
        for name in ["none", "missing", "user.age", "user", "user.tags", "id.x", "long"] {
            let reason = record(&object, "", false, &Key::Field(name.into())).unwrap_err();
            assert!(reason.contains(name), "{reason}");
        }
    }
}
