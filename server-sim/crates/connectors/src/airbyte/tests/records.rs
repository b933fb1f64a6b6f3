//! Tests that the data of a record keeps its original text.

use super::*;
use proptest::prelude::*;

fn record(line: &str) -> Record {
    match parse(line) {
        Some(Message::Record(record)) => record,
        other => panic!("{line} is {other:?}"),
    }
}

#[test]
fn record_message_is_parsed() {
    let line = r#"{"type":"RECORD","record":{"stream":"users","namespace":"s","data":{"id":1},"emitted_at":1700000000000,"meta":{"changes":[{"field":"f","change":"NULLED","reason":"SOURCE_SERIALIZATION_ERROR"}]},"file_reference":{"file_size_bytes":1}}}"#;
    let record = record(line);
    assert_eq!(record.stream(), stream(Some("s"), "users"));
    assert_eq!(record.text(), r#"{"id":1}"#);
    assert_eq!(record.emitted_at, Some(1_700_000_000_000));
    let meta = r#"{"changes":[{"field":"f","change":"NULLED","reason":"SOURCE_SERIALIZATION_ERROR"}]}"#;
    assert_eq!(record.meta.as_deref(), Some(meta.as_bytes()));
    assert!(record.has_file);
}

#[test]
fn record_parsing_tolerates_field_order_and_unknown_fields() {
    for (line, namespace, emitted_at) in [
        (
            r#"{"record":{"data":{"id":1},"stream":"users","file_reference":null},"type":"RECORD"}"#,
            None,
            None,
        ),
        (
            r#" { "type" : "RECORD" , "new":[{}], "record" : {"x":{"y":[]},"stream":"users","namespace":null,"data":{"id":1},"emitted_at":1.5e3,"meta":null} } "#,
            None,
            Some(1500),
        ),
        (
            r#"{"type":"RECORD","state":null,"log":null,"record":{"stream":"us\u0065rs","namespace":"","data":{"id":1},"emitted_at":1700000000000.75}}"#,
            Some(""),
            Some(1_700_000_000_000),
        ),
        (
            r#"{"type":"RECORD","record":{"stream":"users","data":{"id":1},"emitted_at":"yesterday"}}"#,
            None,
            None,
        ),
        (
            r#"{"type":"RECORD","record":{"stream":"a","stream":"users","data":{"id":1},"emitted_at":null}}"#,
            None,
            None,
        ),
    ] {
        let record = record(line);
        assert!(!record.has_file, "{line}");
        let found = (record.stream().to_owned(), record.text(), record.emitted_at, record.meta.clone());
        assert_eq!(found, (stream(namespace, "users"), r#"{"id":1}"#, emitted_at, None), "{line}");
    }
}

#[test]
fn data_may_be_any_value() {
    for data in ["null", "7", r#""text""#, "[1, 2]", "{}", "false"] {
        let record = record(&format!(r#"{{"type":"RECORD","record":{{"stream":"a","data":{data}}}}}"#));
        assert_eq!(record.text(), data);
    }
}

#[test]
fn malformed_record_is_reported_as_damaged() {
    for (line, why) in [
        (r#"{"type":"RECORD","record":{"data":{}}}"#, "it names no stream"),
        (r#"{"type":"RECORD","record":null}"#, "it names no stream"),
        (
            r#"{"record":{"stream":7},"type":"RECORD"}"#,
            "invalid type: integer `7`, expected a string at line 1 column 21",
        ),
        (r#"{"type":"RECORD"}"#, "it names no stream"),
        (r#"{"type":"RECORD","record":{"stream":"users"}}"#, "a record of stream users has no data"),
        (
            r#"{"type":"RECORD","record":{"stream":"users","data":{"a":NaN}}}"#,
            "expected value at line 1 column 57",
        ),
        (
            r#"{"record":{"stream":"users","data":{"a":+1}},"type":"RECORD"}"#,
            "expected value at line 1 column 41",
        ),
        (
            r#"{"type":"RECORD","record":{"stream":"a","data":{}}}{"type":"LOG"}"#,
            "trailing characters at line 1 column 52",
        ),
    ] {
        assert_eq!(parse(line), Some(Message::Damaged(Damaged::new("RECORD", why))), "{line}");
    }
    let latin = b"{\"type\":\"RECORD\",\"record\":{\"stream\":\"a\",\"data\":{\"name\":\"Ren\xe9\"}}}";
    assert!(matches!(parse(latin), Some(Message::Damaged(Damaged { kind: "RECORD", .. }))));
}

#[test]
fn truncated_record_line_yields_no_message() {
    let line = r#"{"type":"RECORD","record":{"stream":"users","data":{"name":"é\n","n":12}}}"#;
    assert!(matches!(parse(line), Some(Message::Record(_))));
    for end in 0..line.len() {
        assert_eq!(parse(&line.as_bytes()[..end]), None, "{end}");
    }
}

#[test]
fn prefix_of_an_oversized_line_identifies_its_type_and_stream() {
    let cut = |start: &str| Cut::of(start.as_bytes());
    let users = Some(stream(Some("s"), "users"));
    assert_eq!(
        cut(r#"{"type":"RECORD","record":{"stream":"users","namespace":"s","data":{"a":"xxx"#),
        Some(Cut { kind: "RECORD", stream: users })
    );
    assert_eq!(cut(r#"{"record":{"data":{"a":"xxx"#), Some(Cut { kind: "RECORD", stream: None }));
    assert_eq!(
        cut(r#"{"type":"CATALOG","catalog":{"streams":[{"#),
        Some(Cut { kind: "CATALOG", stream: None })
    );
    for other in ["", "xxx", r#"{"a":"xxx"#, r#"{"type":"LOG","log":{"message":"xxx"#, r#"{"type":"REC"#] {
        assert_eq!(cut(other), None, "{other}");
    }
}

/// Generates JSON with varied whitespace, digits, escapes and duplicate fields.
fn json() -> impl Strategy<Value = String> {
    let space = || prop::sample::select(vec!["", "", " ", "\t", "  "]);
    let text = || {
        let part = prop::sample::select(vec![
            "a",
            "é",
            "\u{1f600}",
            r#"\""#,
            r"\\",
            r"\/",
            r"\u00e9",
            r"\ud83d\ude00",
            r"\ud800",
            r"\n",
            "{",
            "]",
            ",",
            "\u{2028}",
        ]);
        prop::collection::vec(part, 0..6).prop_map(|parts| format!("\"{}\"", parts.concat()))
    };
    let number = prop::sample::select(vec![
        "1.2500",
        "9007199254740993",
        "1.8e308",
        "5e-324",
        "-0",
        "-0.0",
        "1E+2",
        "123456789012345678901234567890",
        "0.10",
    ]);
    let leaf = prop_oneof![
        number.prop_map(str::to_owned),
        text(),
        prop::sample::select(vec!["null", "true", "false"]).prop_map(str::to_owned),
    ];
    leaf.prop_recursive(4, 24, 5, move |inner| {
        let member = (space(), text(), space(), inner.clone(), space())
            .prop_map(|(a, name, b, value, c)| format!("{a}{name}{b}:{value}{c}"));
        prop_oneof![
            prop::collection::vec(member, 0..5).prop_map(|members| format!("{{{}}}", members.join(","))),
            prop::collection::vec(inner, 0..5).prop_map(|elements| format!("[{}]", elements.join(" , "))),
        ]
    })
}

proptest! {
    #[test]
    fn record_data_is_preserved_verbatim_without_copying(
        data in json(),
        other in json(),
        name in ".{0,9}",
        shuffled in Just([0, 1, 2, 3, 4].to_vec()).prop_shuffle(),
        type_is_first: bool,
    ) {
        let members = [
            format!("\"stream\":{}", serde_json::json!(name)),
            format!("\"data\": {data} "),
            "\"emitted_at\":1700000000000.5".to_owned(),
            format!("\"meta\":{other}"),
            format!("\"unknown\":{other}"),
        ];
        let members: Vec<&str> = shuffled.iter().map(|position: &usize| members[*position].as_str()).collect();
        let record = format!("\"record\":{{{}}}", members.join(","));
        let line = Bytes::from(if type_is_first {
            format!("{{\"type\":\"RECORD\",{record}}}")
        } else {
            format!("{{{record},\"type\":\"RECORD\"}}")
        });
        let Some(Message::Record(record)) = Message::parse(&line) else {
            return Err(TestCaseError::fail(format!("{line:?}")));
        };
        prop_assert_eq!(record.text(), &data);
        prop_assert!(line.as_ptr_range().contains(&record.data.as_ptr()), "the data were copied");
        prop_assert_eq!(record.stream(), StreamName::new(name));
        prop_assert_eq!(record.emitted_at, Some(1_700_000_000_000));
        prop_assert_eq!(record.meta.as_deref(), (other != "null").then_some(other.as_bytes()));
    }

    #[test]
    fn parser_never_panics_on_corrupted_input(
        kind in prop::sample::select(vec!["RECORD", "STATE", "TRACE", "CONTROL", "LOG", "SPEC", "CONNECTION_STATUS", "CATALOG", "STREAM"]),
        value in json(),
        changed in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
    ) {
        let names = ["record", "state", "trace", "control", "log", "spec", "connectionStatus", "catalog", "stream"];
        let members: Vec<String> = names.iter().map(|name| format!("\"{name}\":{value}")).collect();
        let mut line = format!("{{\"type\":\"{kind}\",{}}}", members.join(",")).into_bytes();
        parse(&line);
        for (position, byte) in changed {
            let position = position.index(line.len());
            line[position] = byte;
        }
        parse(&line);
        Cut::of(&line);
    }
}
