//! Compares the direct conversions with those through a tree, and guards their allocations.

use super::*;
use crate::allocations;
use hstreamdb_proto::sql_value::struct_codec::{struct_of, write_plain_record};
use proptest::prelude::*;
use prost::Message as _;
use serde::Deserialize;
use serde_json::{Value as Json, json, value::RawValue};
use std::collections::BTreeMap;

fn messages<T>(result: Result<T>) -> Result<T, String> {
    result.map_err(|error| error.to_string())
}

fn from_json(text: &str) -> Result<Bytes> {
    super::from_json(text, write_plain_record)
}

fn through_tree(text: &str) -> Option<Bytes> {
    struct_of(text).ok().map(|fields| fields.encode_to_vec().into())
}

fn tree_json(payload: &[u8]) -> Result<String> {
    Ok(serde_json::to_string(&hstreamdb_proto::structure::Object(&tree::decode(payload)?)).unwrap())
}

/// JSON text with unsorted and repeated names, and lengths around the limits of a varint.
fn texts() -> impl Strategy<Value = String> {
    let text = || {
        prop_oneof![
            4 => "(a|b|long name |ü|\u{0}){0,3}",
            1 => prop_oneof![110..135_usize, 16_370..16_390_usize].prop_map(|length| "x".repeat(length)),
        ]
        .prop_map(|text| json!(text).to_string())
    };
    let object = move |value| {
        prop::collection::vec((text(), value), 0..6).prop_map(|fields: Vec<(String, String)>| {
            let fields: Vec<String> = fields.iter().map(|(name, value)| format!("{name}:{value}")).collect();
            format!("{{{}}}", fields.join(","))
        })
    };
    let scalar = prop_oneof![
        20 => text(),
        20 => "null|true|false|0|-0|7|-7\\.0|1\\.5",
        10 => (-1e9..1e9_f64).prop_map(|number| number.to_string()),
        1 => "9007199254740992|9007199254740993|18446744073709549568|1e300|1e400",
    ];
    let value = scalar.prop_recursive(4, 24, 4, move |inner| {
        let list =
            prop::collection::vec(inner.clone(), 0..4).prop_map(|items| format!("[{}]", items.join(",")));
        prop_oneof![list, object(inner)]
    });
    object(value.boxed())
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn direct_conversions_equal_those_through_a_tree(text in texts()) {
        prop_assert_eq!(from_json(&text).ok(), through_tree(&text));
        if let Ok(json) = serde_json::from_str::<Json>(&text) {
            prop_assert_eq!(from_serialize(&json).ok(), through_tree(&json.to_string()));
        }
        if let Ok(payload) = from_json(&text) {
            prop_assert_eq!(to_json(&payload, false).unwrap(), tree_json(&payload).unwrap());
            let direct = read(&payload, deserializer::deserialize::<Json>).unwrap();
            prop_assert_eq!(direct, Some(tree::deserialize(&payload).unwrap()));
        }
    }

    #[test]
    fn joined_and_damaged_payloads_are_read_as_by_the_tree(
        texts in [texts(), texts()],
        damage in prop::option::of((any::<prop::sample::Index>(), any::<u8>())),
    ) {
        let mut payload: Vec<u8> = texts.iter().flat_map(|text| from_json(text).unwrap_or_default()).collect();
        if let Some((index, byte)) = damage.filter(|_| !payload.is_empty()) {
            *index.get_mut(&mut payload) = byte;
        }
        prop_assert_eq!(messages(to_json(&payload, false)), messages(tree_json(&payload)));
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Status {
    Open,
    Paid(u8),
    Split(i8, char),
    Returned { reason: Option<String> },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Id(u64);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: Id,
    weight: f32,
    history: Vec<Status>,
    position: (i128, ()),
}

fn order() -> Order {
    let history =
        vec![Status::Open, Status::Paid(1), Status::Split(-1, 'ü'), Status::Returned { reason: None }];
    Order { id: Id(1 << 63), weight: 0.1, history, position: (-7, ()) }
}

#[track_caller]
fn assert_direct<T: Serialize + ?Sized>(value: &T) {
    assert_eq!(
        from_serialize(value).ok(),
        serde_json::to_value(value).ok().and_then(|json| through_tree(&json.to_string()))
    );
}

#[test]
fn every_kind_of_serde_type_is_converted_directly() {
    assert_direct(&order());
    assert_direct(&Status::Split(1, 'a'));
    assert_direct(&BTreeMap::from([(u64::MAX, -1.0), (3, 0.5)]));
    assert_direct(&BTreeMap::from([(true, std::ffi::CString::new("ab").unwrap())]));
    let raw = |text: &str| RawValue::from_string(text.to_owned()).unwrap();
    assert_direct(&raw(r#"{"b":[1],"a":2}"#));
    assert_direct(&BTreeMap::from([("a", raw("1.5")), ("b", raw("-3")), ("c", raw(r#""x""#))]));
    let payload = from_serialize(&order()).unwrap();
    assert_eq!(read(&payload, deserializer::deserialize).unwrap(), Some(order()));
}

#[test]
fn values_that_cannot_be_stored_are_refused_directly() {
    assert_direct(&7);
    assert_direct(&[7]);
    assert_direct(&Status::Open);
    assert_direct(&BTreeMap::from([((), 1)]));
    for levels in 28..32 {
        let nested = (0..levels).fold(json!(1), |inner, _| json!([inner]));
        assert_direct(&json!({ "a": nested }));
    }
}

#[test]
fn a_type_that_ignores_an_error_gets_its_other_values() {
    #[derive(Debug, PartialEq)]
    struct Lenient(Option<Vec<u8>>);

    impl<'de> Deserialize<'de> for Lenient {
        fn deserialize<D: serde::Deserializer<'de>>(value: D) -> Result<Self, D::Error> {
            Ok(Lenient(Vec::deserialize(value).ok()))
        }
    }

    let payload = from_json(r#"{"7":[["x",[1]],[2]]}"#).unwrap();
    let expected = [Lenient(None), Lenient(Some(vec![2]))];
    assert_eq!(deserialize::<BTreeMap<String, Vec<Lenient>>>(&payload).unwrap()["7"], expected);
    assert_eq!(deserialize::<BTreeMap<u8, Vec<Lenient>>>(&payload).unwrap()[&7], expected);
}

#[test]
fn a_conversion_allocates_only_its_result() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Reading {
        sensor: u32,
        celsius: f64,
        position: [i32; 2],
    }

    let reading = Reading { sensor: 7, celsius: 21.5, position: [1, -2] };
    let payload = from_serialize(&reading).unwrap();
    let text = to_json(&payload, false).unwrap();
    // The first call of each kind allocates the thread's buffers.
    from_json(&text).unwrap();
    assert_eq!(allocations::count(|| from_serialize(&reading).unwrap()), (payload.clone(), 1));
    assert_eq!(allocations::count(|| from_json(&text).unwrap()), (payload.clone(), 1));
    assert_eq!(allocations::count(|| to_json(&payload, false).unwrap()), (text, 1));
    assert_eq!(allocations::count(|| deserialize(&payload).unwrap()), (reading, 0));
}
