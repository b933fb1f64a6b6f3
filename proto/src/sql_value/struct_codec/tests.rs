//! Tests of the Struct encoding against the one that clients use.

use super::decode::{read_within, write_object};
use super::*;
use crate::parse::json_fields;
use crate::sql_value::Value;
use crate::structure::{MAX_DEPTH, Object};
use proptest::prelude::*;
use prost::Message as _;
use prost_types::Struct;
use serde_json::{Map, Value as Json, value::RawValue};
use std::collections::BTreeMap;

fn written(json: &str) -> Vec<u8> {
    let mut out = Vec::new();
    write_object_of_text(&mut out, json.as_bytes()).unwrap();
    out
}

fn as_json(fields: &[u8]) -> String {
    let mut text = String::new();
    write_object(fields, 0, &mut text).unwrap();
    text
}

#[test]
fn objects_come_back_in_canonical_form() {
    let text = r#"{ "b": [1.0, {"z": null, "a": 2.5}, []], "a": {"$numberLong": "7"}, "long": "LONG", "n": 9007199254740993 }"#;
    let text = text.replace("LONG", &"ü".repeat(200));
    let canonical = r#"{"a":7,"b":[1,{"a":2.5,"z":null},[]],"long":"LONG","n":9007199254740993}"#;
    assert_eq!(as_json(&written(&text)), canonical.replace("LONG", &"ü".repeat(200)));
    let mut read = Vec::new();
    write_wanted(&mut read, text.as_bytes(), &|name| name != b"long").unwrap();
    assert_eq!(as_json(&read), canonical.replace(r#""long":"LONG","#, ""));
}

#[test]
fn struct_encoding_is_compatible_with_clients() {
    let text = r#"{"a":null,"b":true,"c":[1,[],{"d":"ü\n"},-2.5],"e":{},"g":9007199254740991}"#;
    assert_eq!(as_json(&struct_of(text).unwrap().encode_to_vec()), text);
    let ours = Struct::decode(written(r#"{"a":7,"b":[2.5]}"#).as_slice()).unwrap();
    assert_eq!(
        serde_json::to_string(&Object(&ours)).unwrap(),
        r#"{"a":{"$numberLong":"7"},"b":[{"$numberDouble":"2.5"}]}"#
    );
}

#[test]
fn excessive_nesting_is_refused() {
    let nested = |levels: usize| format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels));
    let deepest = written(&nested(MAX_DEPTH));
    assert!(Struct::decode(deepest.as_slice()).is_ok());
    assert_eq!(as_json(&deepest), nested(MAX_DEPTH));
    let mut out = Vec::new();
    assert!(write_object_of_text(&mut out, nested(MAX_DEPTH + 1).as_bytes()).is_err());
    assert!(write_field(&mut out, "a", &Value::Json(nested(MAX_DEPTH - 1).into())).is_ok());
    assert_eq!(as_json(&out), nested(MAX_DEPTH));
    assert!(write_field(&mut out, "a", &Value::Json(nested(MAX_DEPTH).into())).is_err());
}

#[test]
fn long_fields_have_the_right_length() {
    for length in [0, 127, 128, 129, 16_383, 16_384, 3 << 20] {
        let content: Vec<u8> = (0..length).map(|index| index as u8).collect();
        let (mut ours, mut theirs) = (vec![7], vec![7]);
        nested(&mut ours, 1, |out| out.extend_from_slice(&content));
        prost::encoding::bytes::encode(1, &content, &mut theirs);
        assert!(ours == theirs, "{length}");
    }
}

#[test]
fn a_number_of_a_record_keeps_its_digits_or_is_refused() {
    let stored = |number: &str| {
        let fields = struct_of(&format!(r#"{{"a":[{{"id":{number}}}]}}"#)).map_err(|why| why.to_string())?;
        Ok::<_, String>(serde_json::to_value(Object(&fields)).unwrap()["a"][0]["id"].to_string())
    };
    for (number, expected) in [
        ("9007199254740991", "9007199254740991"),
        ("-0", "-0.0"),
        ("0.30000000000000004", "0.30000000000000004"),
        ("12.5000000000000000000", "12.5"),
        ("0.00000000000000000001", "1e-20"),
        ("0e999", "0"),
        ("9007199254740992", r#"{"$numberLong":"9007199254740992"}"#),
        ("-1234567890123456789", r#"{"$numberLong":"-1234567890123456789"}"#),
        ("18446744073709551616", r#"{"$numberDecimal":"18446744073709551616"}"#),
        ("1234567890.123456789", r#"{"$numberDecimal":"1234567890.123456789"}"#),
        ("1.234567890123456789e3", r#"{"$numberDecimal":"1234.567890123456789"}"#),
    ] {
        assert_eq!(stored(number).unwrap(), expected);
    }
    for number in ["1e400", "1e-400", &"9".repeat(39), &format!("0.{}", "3".repeat(900_000))] {
        let refusal = stored(number).unwrap_err();
        assert!(refusal.contains(r#" in "id" has more than 38 digits"#) && refusal.len() < 200, "{refusal}");
    }
}

fn as_doubles(json: Json) -> Json {
    match json {
        Json::Number(number) => number.as_f64().into(),
        Json::Array(items) => items.into_iter().map(as_doubles).collect(),
        Json::Object(fields) => fields.into_iter().map(|(name, value)| (name, as_doubles(value))).collect(),
        other => other,
    }
}

/// The text of a JSON object. Some of its scalars are malformed.
fn any_object() -> impl Strategy<Value = String> {
    let scalar = prop_oneof![
        "null|true|false|-?(0|[1-9][0-9]{0,20})(\\.[0-9]{1,20})?([eE][-+]?[0-9]{1,3})?",
        r#""[a-zü€ !#\]]{0,20}""#,
        r#""[a-z]{0,9}\\(n|"|\\|u00fc|ud800)ü?"|-?[0-9]{0,3}\.?"#,
    ];
    let object = |value: BoxedStrategy<String>| {
        let field = (r#" ?"([a-c]|näme_of_a_field|\\u0061)" ?:[ \n]?"#, value);
        let fields = prop::collection::vec(field.prop_map(|(name, value)| name + &value), 0..4);
        fields.prop_map(|fields| format!("{{{}}} ", fields.join(",")))
    };
    object(Strategy::boxed(scalar.prop_recursive(3, 12, 3, move |inner| {
        let array =
            prop::collection::vec(inner.clone(), 0..3).prop_map(|all| format!("[{}]", all.join(" ,")));
        prop_oneof![array, object(inner)]
    })))
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn the_scanner_agrees_with_the_full_parser(json in any_object(), changes: [(usize, u8); 8]) {
        let mut texts = vec![json.clone().into_bytes()];
        for (index, byte) in changes {
            let (index, json) = (index % json.len(), json.as_bytes());
            let (before, after) = (&json[..index], &json[index + 1..]);
            let syntax = b"\"\\,:{}[]0.-e \t\x1f\xff"[usize::from(byte % 16)];
            texts.extend([&[byte][..], &[syntax], &[]].map(|middle| [before, middle, after].concat()));
        }
        for text in texts {
            let parsed = serde_json::from_slice::<Map<String, Json>>(&text);
            let mut out = vec![7];
            match (write_record_of_doubles(&mut out, &text), &parsed) {
                (Ok(()), Ok(fields)) => {
                    let read = serde_json::to_value(Object(&Struct::decode(&out[1..]).unwrap())).unwrap();
                    prop_assert_eq!(as_doubles(read), as_doubles(fields.clone().into()));
                }
                (written, _) => prop_assert!(written.is_err() && parsed.is_err() && out == [7]),
            }
            let text = String::from_utf8_lossy(&text);
            let mut found = BTreeMap::new();
            let scanned = json_fields::members(&text, |name, value| _ = found.insert(name.into_owned(), value));
            let raw = serde_json::from_str::<BTreeMap<String, &RawValue>>(&text).ok();
            let expected = raw.map(|raw| raw.into_iter().map(|(name, value)| (name, value.get())).collect());
            prop_assert_eq!(scanned.ok().map(|()| found), expected);
        }
    }

    #[test]
    fn timestamps_are_written_as_their_text(micros in -(1_i64 << 58)..1 << 58, unit in 0..3_u32) {
        let time = chrono::DateTime::from_timestamp_micros(micros - micros % 1000_i64.pow(unit)).unwrap();
        let (value, mut out) = (Value::Timestamp(time), Vec::new());
        write_field(&mut out, "a", &value).unwrap();
        prop_assert_eq!(out, written(&format!(r#"{{"a":{}}}"#, value.to_json())));
    }

    #[test]
    fn labelled_integers_are_read_alike_on_both_paths(number in "[-+]?[0-9]{0,21}[x.]?") {
        let fields = written(&format!(r#"{{"a":{{"$numberLong":"{number}"}}}}"#));
        let (_, value) = members(&fields).next().unwrap().unwrap();
        prop_assert_eq!(read(value), read_within(value, 0));
    }

    #[test]
    fn fast_paths_match_the_general_paths(name: Vec<u8>, number: f64, index: usize, byte: u8, is_damaged: bool, words: Option<String>) {
        let mut value = Vec::new();
        match words {
            Some(words) => text(&mut value, 3, &words),
            None => value = [&[0x11][..], &number.to_le_bytes()].concat(),
        }
        let mut found = Vec::new();
        nested(&mut found, 1, |out| out.extend_from_slice(&name));
        nested(&mut found, 2, |out| out.extend_from_slice(&value));
        if is_damaged {
            let index = index % found.len();
            found[index] = byte;
        }
        if let Some((_, value)) = entry(&found) {
            prop_assert_eq!(read(value), read_within(value, 0));
        }
    }

    #[test]
    fn integers_of_every_length_are_written_as_clients_write_their_label(number: i64, shift in 0..64) {
        let mut out = Vec::new();
        write_field(&mut out, "a", &Value::Integer(number >> shift)).unwrap();
        let theirs = struct_of(&format!(r#"{{"a":{{"$numberLong":"{}"}}}}"#, number >> shift)).unwrap();
        prop_assert_eq!(out, theirs.encode_to_vec());
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
        let _ = read(&bytes);
        members(&bytes).for_each(drop);
        let _ = write_object(&bytes, 0, &mut String::new());
    }
}

#[test]
fn a_copied_member_has_the_encoding_of_a_nested_one() {
    for length in [0, 1, 120, 127, 128, 16_383, 16_384, 70_000] {
        let (value, mut copied, mut nested) = (vec![7; length], Vec::new(), Vec::new());
        super::copy_member(&mut copied, "name", &value);
        super::nested(&mut nested, 1, |out| {
            super::text(out, 1, "name");
            super::nested(out, 2, |out| out.extend_from_slice(&value));
        });
        assert_eq!(copied, nested, "{length}");
    }
}

#[test]
fn labels_match_the_shared_vectors() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/conformance/vectors/labels.json");
    let vectors: serde_json::Value = serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap();
    for case in vectors["cases"].as_array().unwrap() {
        let stored = case["stored"].to_string();
        let encoded = struct_of(&format!(r#"{{"a":{stored}}}"#)).unwrap().encode_to_vec();
        let (_, value) = entries(&encoded).next().unwrap().unwrap();
        let value = read(value).unwrap();
        assert_eq!(Value::of_any_json(&stored).as_ref(), Some(&value));
        let expected = case["except"].get("sql").unwrap_or(&case["type"]);
        match value {
            Value::Json(json) => {
                assert_eq!(expected, "OBJECT", "{stored}");
                assert!(json == stored || json == case["plain"].as_str().unwrap(), "{stored} became {json}");
            }
            scalar => assert_eq!(expected, scalar.kind().name(), "{stored}"),
        }
    }
}
