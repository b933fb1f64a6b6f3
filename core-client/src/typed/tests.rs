//! Tests of the codecs, without a server.

use super::{Codec, Protobuf, Serde};
use crate::{
    allocations,
    record::{ReceivedRecord, Record},
};
use bytes::Bytes;
use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, Utc};
use proptest::prelude::*;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};
use std::{borrow::Cow, cell::RefCell, cmp::Reverse, collections::BTreeMap, fmt::Debug, rc::Rc, sync::Arc};
use uuid::Uuid;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct One<T> {
    v: T,
}

fn encode<T: Serialize + DeserializeOwned + 'static>(value: &T) -> Result<ReceivedRecord, String> {
    Serde::new().encode(value).map(Into::into).map_err(|error| error.to_string())
}

/// Returns the stored form of a field, after checking that it decodes to the same value.
#[track_caller]
fn stored<T: Serialize + DeserializeOwned + PartialEq + Debug + 'static>(v: T) -> Json {
    let value = One { v };
    let record = encode(&value).unwrap();
    assert_eq!(Serde::<One<T>>::new().decode(&record).unwrap(), value);
    serde_json::from_str::<One<Json>>(&record.to_json().unwrap()).unwrap().v
}

/// Decodes a field from a structured record and from JSON text, which must agree.
#[track_caller]
fn read<T: Serialize + DeserializeOwned + PartialEq + Debug + 'static>(v: Json) -> Result<T, String> {
    let text = serde_json::to_string(&One { v }).unwrap();
    let [structured, raw] =
        [Record::hrecord(&crate::HRecord::from_labelled_json(&text).unwrap()), Record::raw(text)].map(
            |record| {
                Serde::<One<T>>::new()
                    .decode(&record.into())
                    .map(|one| one.v)
                    .map_err(|error| error.to_string())
            },
        );
    assert_eq!(structured, raw);
    structured
}

fn parse<T: std::str::FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

#[test]
fn integers_get_a_label_only_beyond_2_to_the_53() {
    assert_eq!(stored((1_i64 << 53) - 1), json!(9_007_199_254_740_991_i64));
    assert_eq!(stored(1 - (1_i64 << 53)), json!(-9_007_199_254_740_991_i64));
    assert_eq!(stored(1_u64 << 53), json!({"$numberLong": "9007199254740992"}));
    assert_eq!(stored(i64::MIN), json!({"$numberLong": "-9223372036854775808"}));
    assert_eq!(stored(u64::MAX), json!({"$numberDecimal": "18446744073709551615"}));
    assert_eq!(stored(i128::MIN), json!({"$numberDecimal": i128::MIN.to_string()}));
    assert_eq!(stored(u128::MAX), json!({"$numberDecimal": u128::MAX.to_string()}));
}

#[test]
fn times_decimals_and_bytes_get_their_labels() {
    let (id, local) = ("67e55044-10b1-426f-9247-bb680e5fe0c8", "2026-01-31T13:00:00");
    assert_eq!(stored(parse::<Decimal>("12.50")), json!({"$numberDecimal": "12.50"}));
    let instant = json!({"$timestamp": "2026-01-31T13:00:00.123456789Z"});
    assert_eq!(stored(parse::<DateTime<Utc>>("2026-01-31T13:00:00.123456789Z")), instant);
    assert_eq!(stored(parse::<DateTime<FixedOffset>>("2026-01-31T14:00:00.123456789+01:00")), instant);
    assert_eq!(stored(parse::<NaiveDate>("2026-01-31")), json!({"$date": "2026-01-31"}));
    assert_eq!(stored(parse::<NaiveTime>("13:00:00.5")), json!({"$time": "13:00:00.500"}));
    assert_eq!(stored(Bytes::from_static(&[0, 1])), json!({"$binary": {"base64": "AAE=", "subType": "00"}}));
    assert_eq!(stored(parse::<NaiveDateTime>(local)), json!(local));
    assert_eq!(stored(parse::<Uuid>(id)), json!(id));
    assert_eq!(stored(String::from("12.50")), json!("12.50"));
}

#[test]
fn labels_reach_into_containers_pointers_and_enums() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Price(Decimal);
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Event {
        Paid {
            id: u64,
            bytes: Bytes,
            #[serde(flatten)]
            rest: One<Decimal>,
        },
    }

    let (price, label) = (parse::<Decimal>("0.10"), json!({"$numberDecimal": "0.10"}));
    assert_eq!(stored(vec![Some(price), None]), json!([label, null]));
    assert_eq!(stored((Box::new(price), Arc::new(price), Price(price))), json!([label, label, label]));
    assert_eq!(stored(BTreeMap::from([(u128::MAX, price)])), json!({u128::MAX.to_string(): label}));
    assert_eq!(stored(BTreeMap::from([(price, true)])), json!({"0.10": true}));
    let event = Event::Paid { id: u64::MAX, bytes: "ab".into(), rest: One { v: price } };
    assert_eq!(stored(event)["v"], label);
    // A map that looks like a label stays a map.
    stored(BTreeMap::from([("$date".to_owned(), "soon".to_owned())]));
}

#[test]
fn labels_reach_into_cells_and_through_structs_in_variants() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Price(Decimal);
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Amount {
        Exact(Price),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Payment {
        Card(One<Decimal>),
        Cash { v: Decimal },
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Order {
        #[serde(flatten)]
        payment: Payment,
    }

    let (v, label) = (parse::<Decimal>("0.10"), json!({"$numberDecimal": "0.10"}));
    assert_eq!(
        stored((Cow::<Decimal>::Owned(v), Rc::new(RefCell::new(v)), Reverse(v))),
        json!([label, label, label])
    );
    assert_eq!(
        stored(Cow::<DateTime<Utc>>::Owned(DateTime::UNIX_EPOCH)),
        json!({"$timestamp": "1970-01-01T00:00:00Z"})
    );
    assert_eq!(stored(Amount::Exact(Price(v))), label);
    assert_eq!(stored(Order { payment: Payment::Card(One { v }) }), json!({"Card": {"v": label}}));
    // Serde converts the fields of this variant to strings before the codec sees them.
    assert_eq!(stored(Order { payment: Payment::Cash { v } }), json!({"Cash": {"v": "0.10"}}));
}

#[test]
fn serialize_with_stores_a_decimal_in_a_cell_as_a_string() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Line {
        #[serde(serialize_with = "Serialize::serialize")]
        price: RefCell<Decimal>,
    }

    assert_eq!(stored(Line { price: Decimal::new(10, 2).into() }), json!({"price": "0.10"}));
}

#[test]
fn results_of_queries_and_untyped_records_are_converted_to_the_type_of_the_field() {
    assert_eq!(read(json!({"$numberLong": "7"})), Ok(7_u8));
    assert_eq!(read(json!({"$numberLong": "7"})), Ok(7.0));
    assert_eq!(read(json!({"$numberDouble": "7.0"})), Ok(7));
    assert_eq!(read(json!({"$numberDouble": "2.5"})), Ok(2.5));
    assert_eq!(read(json!({"$numberDecimal": "-7.00"})), Ok(-7));
    assert_eq!(read(json!({"$numberDecimal": "12.50"})), Ok(12.5));
    assert_eq!(read(json!({"$interval": "P1D"})), Ok("P1D".to_owned()));
    assert_eq!(read(json!({"$binary": {"base64": "AAE="}})), Ok(vec![0_u8, 1]));
    for plain in [json!(12.5), json!("12.5"), json!({"$numberDouble": "12.5"})] {
        assert_eq!(read(plain), Ok(parse::<Decimal>("12.5")));
    }
    assert_eq!(read(json!("2026-01-31T14:00:00+01:00")), Ok(parse::<DateTime<Utc>>("2026-01-31T13:00:00Z")));
}

#[test]
fn labels_match_the_shared_vectors() {
    let vectors: Json = parse(include_str!("../../../tests/conformance/vectors/labels.json"));
    for case in vectors["cases"].as_array().unwrap() {
        let (stored, plain) = (&case["stored"], parse::<Json>(case["plain"].as_str().unwrap()));
        let value = read::<Json>(stored.clone()).unwrap();
        match case["except"].get("serde").unwrap_or(&case["type"]).as_str().unwrap() {
            "OBJECT" => assert_eq!(value, plain),
            "DECIMAL" => assert_eq!(value, stored["$numberDecimal"]),
            "BYTEA" => assert_eq!(value, json!([0, 1])),
            // A `serde_json::Value` has no NaN.
            "FLOAT" if plain.is_string() => assert_eq!(value, Json::Null),
            _ => assert_eq!(value, plain, "{stored}"),
        }
    }
}

#[test]
fn the_type_of_a_field_decides_about_unusual_labels() {
    assert_eq!(read(json!({"$numberDecimal": "1.5E+3"})), Ok(1500.0));
    assert_eq!(read(json!({"$numberDecimal": "1.5e3"})), Ok(parse::<Decimal>("1500")));
    assert_eq!(read(json!({"$numberDecimal": "Infinity"})), Ok(f64::INFINITY));
    assert_eq!(read(json!({"$numberDecimal": "ten"})), Ok("ten".to_owned()));
    assert!(read::<Bytes>(json!({"$binary": {"base64": "no!"}})).is_err());
}

#[test]
fn a_mismatch_names_the_field() {
    let error = read::<Vec<One<u8>>>(json!([{"v": 1}, {"v": 256}])).unwrap_err();
    assert_eq!(error, r#"field "v[1].v": invalid value: integer `256`, expected u8"#);
    assert_eq!(read::<One<u8>>(json!({})).unwrap_err(), r#"field "v": missing field `v`"#);
    for lossy in [json!({"$numberDecimal": "7.5"}), json!({"$numberDouble": "7.5"}), json!(7.5), json!("7.5")]
    {
        assert!(read::<i64>(lossy).unwrap_err().starts_with(r#"field "v": invalid type"#));
    }
    let error = Serde::<Json>::new().decode(&Record::raw("secret").into()).unwrap_err();
    assert_eq!(error.to_string(), "the raw payload is not a JSON object (line 1, column 1)");
}

#[test]
fn a_value_that_cannot_be_stored_names_the_field() {
    let error = encode(&One { v: BTreeMap::from([("a".to_owned(), vec![1.0, f64::NAN])]) }).unwrap_err();
    assert_eq!(error, r#"field "v.a[1]": NaN cannot be stored; use an Option, or a string"#);
    for error in [encode(&u64::MAX), encode(&Decimal::ONE), encode(&vec![1]), encode(&Bytes::new())] {
        assert_eq!(error.unwrap_err(), "a structured record must be a struct or a map");
    }
    let nested = |levels| (0..levels).fold(json!(u64::MAX), |inner, _| json!({"a": inner}));
    assert_eq!(Serde::<Json>::new().decode(&encode(&nested(29)).unwrap()).unwrap(), nested(29));
    assert!(encode(&nested(30)).unwrap_err().ends_with("nested deeper than 30 levels"));
}

#[test]
fn a_type_that_ignores_an_error_does_not_shift_later_values() {
    #[derive(Debug, PartialEq, Serialize)]
    struct OrDefault(Vec<u8>);

    impl<'de> Deserialize<'de> for OrDefault {
        fn deserialize<D: serde::Deserializer<'de>>(value: D) -> Result<Self, D::Error> {
            Ok(OrDefault(Vec::deserialize(value).unwrap_or_default()))
        }
    }

    let values = read(json!([["x", [1], {"a": 2}], {"b": [3]}, [4]]));
    assert_eq!(values, Ok([vec![], vec![], vec![4]].map(OrDefault)));
}

#[test]
fn a_conversion_allocates_only_its_result() {
    let (codec, value) = (Serde::new(), One { v: (7, Decimal::TEN, Uuid::max()) });
    let record = codec.encode(&value).unwrap().into();
    codec.decode(&record).unwrap();
    assert_eq!(allocations::count(|| codec.encode(&value).unwrap()).1, 1);
    assert_eq!(allocations::count(|| codec.decode(&record).unwrap()), (value, 0));
}

#[test]
fn a_protobuf_message_is_a_raw_record() {
    let (codec, message) = (Protobuf::new(), prost_types::Duration { seconds: 3, nanos: 1 });
    let record = codec.encode(&message).unwrap();
    assert_eq!(record, Record::raw(vec![8, 3, 16, 1]));
    assert_eq!(codec.decode(&record.into()).unwrap(), message);
    assert!(codec.decode(&Record::raw(vec![8]).into()).is_err());
    assert!(codec.decode(&Record::hrecord_json("{}").unwrap().into()).is_err());
}

#[test]
fn test_record_attributes_are_sorted_and_deduplicated() {
    let record = Record::raw("x").with_key("k").with_attribute("b", "1").with_attribute("a", "2");
    let received = ReceivedRecord::from(record.with_attribute("b", "3"));
    let expected = Record::raw("x").with_key("k").with_attribute("a", "2").with_attribute("b", "3");
    assert_eq!(Record::from(received), expected);
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn values_survive_the_round_trip(
        integers in any::<(i64, u64, i128)>(),
        shift in 0..64,
        float in proptest::num::f64::NORMAL,
        (low, middle, high, is_negative) in any::<(u32, u32, u32, bool)>(),
        scale in 0_u32..=28,
        nanoseconds in any::<i64>(),
    ) {
        let decimal = Decimal::from_parts(low, middle, high, is_negative, scale);
        stored((integers, integers.0 >> shift, float, decimal, DateTime::from_timestamp_nanos(nanoseconds)));
    }
}
