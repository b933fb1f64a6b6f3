//! [`HRecord`]: a record payload that is a JSON object.

use super::structured::{self, Token};
use crate::error::{Error, Result};
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use std::{fmt, str::FromStr};

/// A JSON object stored as a protobuf `Struct`, which every HStreamDB client can read.
///
/// Numbers are stored as IEEE doubles. An integer that a double cannot represent exactly (most above 2^53) gets a
/// type label from [`from_serialize`](Self::from_serialize), and is rejected in JSON text. The order of the fields is
/// not preserved.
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
    /// `InvalidArgument` if the text is not a JSON object, is nested deeper than 30 levels, or has an integer that a
    /// double cannot represent exactly.
    pub fn from_json(text: &str) -> Result<Self> {
        structured::from_json(text).map(|payload| HRecord { payload })
    }

    /// Converts a value that serialises to a JSON object, such as a struct or a map with string keys. NaN and
    /// infinities become null. An integer that a double cannot represent exactly gets a type label, which
    /// [`deserialize`](Self::deserialize) reads back.
    ///
    /// # Errors
    /// `InvalidArgument` if the value is not a JSON object, or is nested deeper than 30 levels.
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
    fn integers_come_back_with_all_digits_or_are_refused() {
        let exact = r#"{"a":9007199254740992,"b":73314510714175488,"c":-9223372036854775808}"#;
        assert_eq!(round_trip(exact), exact);
        let refused = HRecord::from_json(r#"{"ids":[1,9007199254740993]}"#).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::InvalidArgument);
        assert!(refused.message().contains(r#"9007199254740993 in "ids""#), "{refused}");
        assert!(refused.message().starts_with(r#"field "ids[1]": "#), "{refused}");
        // As JavaScript writes 2^60.
        let double = structured::from_json_of_doubles(r#"{"n":1152921504606847000}"#).unwrap();
        assert_eq!(HRecord::decode(&double).unwrap().to_json(), r#"{"n":1152921504606846976}"#);
    }

    #[test]
    fn integers_that_a_double_would_round_get_a_label_and_come_back() {
        use std::collections::BTreeMap;
        let ids = BTreeMap::from([("ids".to_owned(), (1_u64 << 60, (1_i64 << 53) + 1, u64::MAX, u128::MAX))]);
        let hrecord = HRecord::from_serialize(&ids).unwrap();
        let expected = serde_json::json!({"ids": [
            1_u64 << 60,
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
        assert_eq!(
            HRecord::from_serialize(
                &[("x", f64::NAN)].into_iter().collect::<std::collections::HashMap<_, _>>()
            )
            .unwrap()
            .to_json(),
            r#"{"x":null}"#
        );
    }

    #[test]
    fn debug_does_not_show_contents() {
        let hrecord: HRecord = r#"{"password":"secret"}"#.parse().unwrap();
        assert_eq!(format!("{hrecord:?}"), "HRecord { members: 1, .. }");
        assert_eq!(hrecord.to_string(), r#"{"password":"secret"}"#);
        assert_eq!(format!("{hrecord:#}"), "{\n  \"password\": \"secret\"\n}");
    }
}
