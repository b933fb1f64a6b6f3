//! [`HRecord`]: a record payload that is a JSON object.

use super::structured::{self, Token};
use crate::error::{Error, Result};
use bytes::Bytes;
use hstreamdb_proto::sql_value::struct_codec::{write_plain_record, write_record};
use serde::{Serialize, de::DeserializeOwned};
use std::{fmt, str::FromStr};

/// A JSON object stored as a protobuf `Struct`, which every HStreamDB client can read.
///
/// Numbers are stored as IEEE doubles. An integer from 2^53 on gets a type label instead, and so does a number in JSON
/// text that has more than 17 digits. The order of the fields is not preserved.
///
/// ```
/// # fn main() -> hstreamdb::Result<()> {
/// use hstreamdb::{HRecord, Record};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize, PartialEq, Debug)]
/// struct Reading { sensor: String, celsius: Option<f64> }
///
/// let reading = Reading { sensor: "roof".into(), celsius: Some(21.5) };
/// let hrecord = HRecord::from_serialize(&reading)?;
/// assert_eq!(hrecord.to_json(), r#"{"celsius":21.5,"sensor":"roof"}"#);
/// assert_eq!(hrecord.deserialize::<Reading>()?, reading);
/// let record = Record::hrecord(&hrecord).with_key("roof");
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct HRecord {
    /// A valid `Struct` with sorted, unique fields and finite numbers.
    payload: Bytes,
}

impl HRecord {
    /// Parses the text of a JSON object.
    ///
    /// # Errors
    /// `InvalidArgument` if the text is not a JSON object, is nested deeper than 30 levels, has a number with more than
    /// 38 digits, or has an object in the form of a type label. [`Record::raw`](crate::Record::raw) keeps any text.
    pub fn from_json(text: &str) -> Result<Self> {
        structured::from_json(text, write_plain_record).map(|payload| HRecord { payload })
    }

    /// Like [`from_json`](Self::from_json), but a type label stands for its value, as in the text of
    /// [`to_json`](Self::to_json).
    ///
    /// # Errors
    /// As [`from_json`](Self::from_json).
    pub fn from_labelled_json(text: &str) -> Result<Self> {
        structured::from_json(text, write_record).map(|payload| HRecord { payload })
    }

    /// Converts a value that serialises to a JSON object, such as a struct or a map with string keys.
    /// [`deserialize`](Self::deserialize) reads it back.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is not a JSON object, is nested deeper than 30 levels, or has NaN, an infinity or
    /// an object in the form of a type label.
    pub fn from_serialize<T: Serialize + ?Sized>(value: &T) -> Result<Self> {
        structured::from_serialize(value).map(|payload| HRecord { payload })
    }

    /// Returns the object as JSON text, with fields in alphabetical order and whole numbers without a fraction.
    pub fn to_json(&self) -> String {
        self.to_string()
    }

    /// Deserialises the object into `T`.
    ///
    /// # Errors
    /// `Codec` if the object does not match `T`.
    pub fn deserialize<T: DeserializeOwned>(&self) -> Result<T> {
        structured::deserialize(&self.payload)
    }

    /// Decodes a record's payload.
    pub(super) fn decode(payload: &Bytes) -> Result<Self> {
        structured::canonical(payload).map(|payload| HRecord { payload })
    }

    /// Encodes the object as a record's payload.
    pub(super) fn encode(&self) -> Bytes {
        self.payload.clone()
    }
}

impl PartialEq for HRecord {
    fn eq(&self, other: &Self) -> bool {
        structured::are_equal(&self.payload, &other.payload)
    }
}

impl FromStr for HRecord {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        HRecord::from_json(text)
    }
}

/// Formats the object as JSON. `{:#}` pretty-prints it.
impl fmt::Display for HRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&structured::to_json(&self.payload, f.alternate()).map_err(|_| fmt::Error)?)
    }
}

/// Omits the contents, to keep user data out of logs.
impl fmt::Debug for HRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = structured::read(&self.payload, |tokens| match tokens.first() {
            Some(Token::Object(count)) => *count,
            _ => 0,
        });
        f.debug_struct("HRecord").field("members", &count.unwrap_or_default()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;
    use hstreamdb_proto::structure::MAX_DEPTH;
    use prost::Message as _;
    use prost_types::{Struct, Value, value::Kind};

    fn round_trip(text: &str) -> String {
        HRecord::decode(&HRecord::from_json(text).unwrap().encode()).unwrap().to_json()
    }

    #[test]
    fn objects_survive_a_round_trip() {
        for text in [
            "{}",
            r#"{"a":null,"b":true,"c":[1,[],{"d":"ü"},-2.5],"e":{}}"#,
            r#"{"big":9007199254740991,"small":-9007199254740991,"tiny":1e-300}"#,
        ] {
            assert_eq!(round_trip(text), text);
        }
    }

    #[test]
    fn floats_keep_their_last_digit() {
        let text = r#"{"a":99.40044598122083,"b":9.720826520702119}"#;
        assert_eq!(round_trip(text), text);
    }

    #[test]
    fn non_object_json_is_refused() {
        for text in ["", "1", "[]", "null", "{", r#"{"a":}"#] {
            assert_eq!(HRecord::from_json(text).unwrap_err().kind(), ErrorKind::InvalidArgument, "{text}");
        }
    }

    #[test]
    fn the_deepest_object_that_is_written_can_be_read() {
        let nested = |levels: usize| format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels));
        assert_eq!(round_trip(&nested(MAX_DEPTH)), nested(MAX_DEPTH));
        assert_eq!(
            HRecord::from_json(&nested(MAX_DEPTH + 1)).unwrap_err().kind(),
            ErrorKind::InvalidArgument
        );
    }

    #[test]
    fn invalid_struct_payloads_are_codec_errors() {
        let not_finite =
            Struct { fields: [("x".to_owned(), Value { kind: Some(Kind::NumberValue(f64::NAN)) })].into() };
        for payload in [Bytes::from_static(b"{\"a\":1}"), Bytes::from(not_finite.encode_to_vec())] {
            assert_eq!(HRecord::decode(&payload).unwrap_err().kind(), ErrorKind::Codec);
        }
    }

    #[test]
    fn an_object_in_the_form_of_a_label_is_refused_unless_labels_are_asked_for() {
        let text = r#"{"ids":[1,{"$numberLong":"9007199254740993"}]}"#;
        let labelled = HRecord::from_labelled_json(text).unwrap();
        assert_eq!(labelled, HRecord::from_json(r#"{"ids":[1,9007199254740993]}"#).unwrap());
        assert_eq!(labelled.to_json(), text);
        let json: serde_json::Value = serde_json::from_str(text).unwrap();
        for refused in [HRecord::from_json(text), HRecord::from_serialize(&json)] {
            let refused = refused.unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::InvalidArgument);
            assert!(
                ["\"ids", "$numberLong", "JSON text"].iter().all(|part| refused.message().contains(part))
            );
        }
        for text in [r#"{"$date":"2026-01-31"}"#, r#"{"a":{"$time":"noon"}}"#] {
            assert_eq!(round_trip(text), text);
        }
    }

    #[test]
    fn integers_that_a_double_would_round_get_a_label_and_come_back() {
        use std::collections::BTreeMap;
        let ids = BTreeMap::from([("ids".to_owned(), (1_u64 << 60, (1_i64 << 53) + 1, u64::MAX, u128::MAX))]);
        let hrecord = HRecord::from_serialize(&ids).unwrap();
        let expected = serde_json::json!({"ids": [
            {"$numberLong": "1152921504606846976"},
            {"$numberLong": "9007199254740993"},
            {"$numberDecimal": u64::MAX.to_string()},
            {"$numberDecimal": u128::MAX.to_string()},
        ]});
        assert_eq!(hrecord.deserialize::<serde_json::Value>().unwrap(), expected);
        assert_eq!(hrecord.deserialize::<BTreeMap<_, _>>().unwrap(), ids);
        let by_number = BTreeMap::from([(7_u8, i64::MAX)]);
        assert_eq!(
            HRecord::from_serialize(&by_number).unwrap().deserialize::<BTreeMap<_, _>>().unwrap(),
            by_number
        );
    }

    #[test]
    fn types_of_the_application_come_back_as_they_were() {
        #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
        struct Order {
            id: u32,
            note: Option<String>,
            lines: Vec<(String, f64)>,
        }
        let order = Order { id: 7, note: None, lines: vec![("ü".into(), -0.5), (String::new(), 3.0)] };
        let hrecord = HRecord::from_serialize(&order).unwrap();
        assert_eq!(hrecord.deserialize::<Order>().unwrap(), order);
        assert_eq!(hrecord.deserialize::<Vec<u8>>().unwrap_err().kind(), ErrorKind::Codec);
        assert_eq!(HRecord::from_serialize(&[1, 2]).unwrap_err().kind(), ErrorKind::InvalidArgument);
        let keys = std::collections::HashMap::from([((1, 2), 3)]);
        assert_eq!(HRecord::from_serialize(&keys).unwrap_err().kind(), ErrorKind::InvalidArgument);
        let not_finite = HRecord::from_serialize(&std::collections::HashMap::from([("x", f64::NAN)]));
        assert!(not_finite.unwrap_err().message().starts_with(r#"field "x": NaN cannot be stored"#));
    }

    #[test]
    fn debug_does_not_show_contents() {
        let hrecord: HRecord = r#"{"password":"secret"}"#.parse().unwrap();
        assert_eq!(format!("{hrecord:?}"), "HRecord { members: 1, .. }");
        assert_eq!(hrecord.to_string(), r#"{"password":"secret"}"#);
        assert_eq!(format!("{hrecord:#}"), "{\n  \"password\": \"secret\"\n}");
    }
}
