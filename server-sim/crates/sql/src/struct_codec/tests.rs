//! Tests of the Struct encoding against the one that clients use.

use super::decode::{read_within, write_object};
use super::wire::{any_entry, entry};
use super::*;
use crate::value::Value;
use hstreamdb_proto::structure::{MAX_DEPTH, Object, parse as struct_of};
use proptest::prelude::*;
use prost::Message as _;
use prost_types::Struct;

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
    write_wanted(&mut read, text.as_bytes(), &|name| name != "long").unwrap();
    assert_eq!(as_json(&read), canonical.replace(r#""long":"LONG","#, ""));
}

#[test]
fn what_clients_write_is_read_and_what_is_written_clients_read() {
    let text = r#"{"a":null,"b":true,"c":[1,[],{"d":"ü\n"},-2.5],"e":{},"g":9007199254740991}"#;
    assert_eq!(as_json(&struct_of(text).unwrap().encode_to_vec()), text);
    let ours = Struct::decode(written(r#"{"a":7,"b":[2.5]}"#).as_slice()).unwrap();
    assert_eq!(
        serde_json::to_string(&Object(&ours)).unwrap(),
        r#"{"a":{"$numberLong":"7"},"b":[{"$numberDouble":"2.5"}]}"#
    );
}

#[test]
fn what_is_nested_too_deep_is_refused() {
    let nested = |levels: usize| format!("{}1{}", r#"{"a":"#.repeat(levels), "}".repeat(levels));
    let deepest = written(&nested(MAX_DEPTH));
    assert!(Struct::decode(deepest.as_slice()).is_ok());
    assert_eq!(as_json(&deepest), nested(MAX_DEPTH));
    let mut out = Vec::new();
    assert!(write_object_of_text(&mut out, nested(MAX_DEPTH + 1).as_bytes()).is_err());
    assert!(write_member(&mut out, "a", &Value::Json(nested(MAX_DEPTH - 1).into())).is_ok());
    assert_eq!(as_json(&out), nested(MAX_DEPTH));
    assert!(write_member(&mut out, "a", &Value::Json(nested(MAX_DEPTH).into())).is_err());
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn short_ways_give_what_the_long_ones_give(name: Vec<u8>, number: f64, index: usize, byte: u8, is_damaged: bool, words: Option<String>) {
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
        prop_assert_eq!(entry(&found), any_entry(&found));
        if let Some((_, value)) = entry(&found) {
            prop_assert_eq!(read(value), read_within(value, 0));
        }
    }

    #[test]
    fn integers_of_every_length_are_written_as_clients_write_their_label(number: i64, shift in 0..64) {
        let mut out = Vec::new();
        write_member(&mut out, "a", &Value::Integer(number >> shift)).unwrap();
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
