//! Converts JSON text to the protobuf `Struct` of an HRECORD.

use hstreamdb_proto::structure::{self, MAX_DEPTH, Refused};
use prost_types::Struct;
use serde_json::value::RawValue;

/// Converts a JSON object to a `Struct`.
///
/// # Errors
/// A message that names the value a `Struct` cannot hold, and the remedy.
pub(super) fn structure(json: &RawValue) -> Result<Struct, String> {
    structure::parse(json.get()).map_err(|refused| match refused {
        Refused::Rounded(number) => {
            format!("an HRECORD would round {number}: write it as a string, or send the type RAW, which keeps the text")
        }
        Refused::OutOfRange(number) => {
            format!("number out of range: an HRECORD does not hold {number}; write it as a string, or send the type RAW, which keeps the text")
        }
        Refused::TooDeep => format!("an HRECORD is nested {MAX_DEPTH} levels deep at most; send the type RAW"),
        Refused::NotObject => "an HRECORD is an object; send the type RAW for anything else".to_owned(),
        // The text has already parsed as JSON, so the cause is a number too large for a double.
        Refused::NotJson(error) => format!("an HRECORD does not hold it: {error}; send the type RAW, which keeps the text"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb::HRecord;
    use prost::Message as _;

    fn of(text: &str) -> Result<Struct, String> {
        structure(&RawValue::from_string(text.to_owned()).unwrap())
    }

    #[test]
    fn objects_are_encoded_as_the_client_encodes_hrecords() {
        let text = r#"{"a":null,"b":[true,{"c":"ü\"1234567890123456789\\"},-2.5e3],"d":1152921504606846976}"#;
        let expected = hstreamdb::Record::hrecord(&HRecord::from_json(text).unwrap()).payload;
        assert_eq!(of(text).unwrap(), Struct::decode(expected).unwrap());
    }

    #[test]
    fn numbers_that_would_lose_precision_are_refused() {
        for number in ["9007199254740993", "-9007199254740993", "123456789012345678901234567890"] {
            let refused = of(&format!(r#"{{"a":[1,{{"id":{number}}}]}}"#)).unwrap_err();
            assert!(refused.contains(number), "{refused}");
        }
        let large = of(r#"{"a":1e400}"#).unwrap_err();
        assert!(large.contains("number out of range"), "{large}");
        for number in ["9007199254740992", "0.1234567890123456789", "1e300", "-0"] {
            assert!(of(&format!(r#"{{"id":{number}}}"#)).is_ok(), "{number}");
        }
    }

    #[test]
    fn non_objects_and_deeply_nested_objects_are_refused() {
        let nested = |levels: usize| format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels));
        assert!(of(&nested(MAX_DEPTH)).is_ok());
        for (text, expected_text) in
            [(nested(MAX_DEPTH + 1), "30 levels"), (nested(500), "30 levels"), ("[1]".to_owned(), "object")]
        {
            assert!(of(&text).unwrap_err().contains(expected_text));
        }
    }
}
