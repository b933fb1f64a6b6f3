//! The JSON form of each type.

use super::database::{Database, assert_mentions};
use serde_json::json;

/// A type, a literal, and its JSON text.
type Sample = (&'static str, &'static str, &'static str);

const VALUES: &[Sample] = &[
    ("bool", "t", "true"),
    ("int8", "-9223372036854775808", "-9223372036854775808"),
    ("numeric", "12345678901234567890.12345678901234567890", "12345678901234567890.12345678901234567890"),
    ("numeric", "NaN", r#""NaN""#),
    ("float8", "0.30000000000000004", "0.30000000000000004"),
    ("float8", "1e300", "1e+300"),
    ("float4", "-inf", r#""-Infinity""#),
    ("money", "-1234.5", "-1234.50"),
    ("text", "a\tb\n\\N \"é😀\u{1}", r#""a\tb\n\\N \"é😀\u0001""#),
    ("text", "", r#""""#),
    ("bytea", r"\x00ff5c", r#""AP9c""#),
    ("date", "2026-01-05", r#""2026-01-05""#),
    ("date", "0044-03-15 BC", r#""-0043-03-15""#),
    ("date", "12345-01-01", r#""+12345-01-01""#),
    ("timestamp", "2026-01-05 10:00:00.25", r#""2026-01-05T10:00:00.25""#),
    ("timestamp", "-infinity", r#""-Infinity""#),
    ("timestamptz", "2026-01-05 10:00+02", r#""2026-01-05T08:00:00Z""#),
    ("timestamptz", "0001-01-05 10:00+00 BC", r#""0000-01-05T10:00:00Z""#),
    ("time", "10:30", r#""10:30:00""#),
    ("timetz", "10:30+05:30", r#""10:30:00+05:30""#),
    ("interval", "1 year 2 days 03:00:00.5", r#""P1Y2DT3H0.5S""#),
    ("json", "{\"a\":\n[1.10, \"\\n\"]}", r#"{"a": [1.10, "\n"]}"#),
    ("jsonb", "7", "7"),
    ("uuid", "A0EEBC999C0B4EF8BB6D6BB9BD380A11", r#""a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11""#),
    ("int4range", "[1,3]", r#""[1,4)""#),
    ("mood", "so so", r#""so so""#),
    ("positive", "5", "5"),
    ("positive[]", "{5}", "[5]"),
    ("pair", "(1,x)", r#""(1,x)""#),
    ("int[]", "{{1,NULL},{3,4}}", "[[1,null],[3,4]]"),
    ("int[]", "[0:1]={1,2}", "[1,2]"),
    ("int[]", "{}", "[]"),
    ("int2vector", "1 2", r#""1 2""#),
    ("text[]", r#"{"NULL",NULL,"","a,\"b\\","{}"}"#, r#"["NULL",null,"","a,\"b\\","{}"]"#),
    ("mood[]", r#"{"so so"}"#, r#"["so so"]"#),
    ("box[]", "{(1,1),(0,0);(2,2),(0,0)}", r#"["(1,1),(0,0)","(2,2),(0,0)"]"#),
    ("bytea[]", r#"{"\\x00"}"#, r#"["AA=="]"#),
    ("timestamptz[]", r#"{"2026-01-05 10:00+02",infinity}"#, r#"["2026-01-05T08:00:00Z","Infinity"]"#),
    ("jsonb[]", r#"{"{\"a\": 1}"}"#, r#"[{"a": 1}]"#),
];

#[test]
fn snapshot_and_log_have_the_same_values_whatever_the_databases_settings() {
    let list = |item: &dyn Fn(usize, &Sample) -> String| -> String {
        VALUES.iter().enumerate().map(|(index, value)| item(index, value)).collect()
    };
    let columns = list(&|index, (kind, ..)| format!(", c{index} {kind}"));
    let literals = list(&|_, (_, literal, _)| format!(", '{literal}'"));
    let fields = list(&|index, (.., text)| format!(r#","c{index}":{text}"#));
    let database = Database::new(&format!(
        "CREATE TYPE mood AS ENUM ('so so'); CREATE DOMAIN positive AS int CHECK (VALUE > 0);
         CREATE TYPE pair AS (a int, b text);
         CREATE TABLE kinds (id int PRIMARY KEY{columns}); INSERT INTO kinds VALUES (1{literals})"
    ));
    for setting in [
        "DateStyle = 'German, DMY'",
        "IntervalStyle = sql_standard",
        "TimeZone = 'Asia/Kolkata'",
        "extra_float_digits = -5",
        "bytea_output = escape",
        "client_encoding = LATIN1",
        "standard_conforming_strings = off",
        "default_transaction_read_only = on",
    ] {
        database.run(&format!("ALTER DATABASE {} SET {setting}", database.name));
    }
    let mut connector = database.connector("kinds");
    let mut run = connector.start();
    let expected = format!(r#""data":{{"key":{{"id":1}},"value":{{"id":1{fields}}}}}}}}}"#);
    for _ in ["snapshot", "log"] {
        let line = std::iter::repeat_with(|| run.line()).find(|line| line.contains("RECORD")).unwrap();
        assert_eq!(line[line.find(r#""data""#).unwrap()..], expected);
        database.run("UPDATE kinds SET id = 1");
    }
}

#[test]
fn inexact_values_are_reported_across_restarts() {
    let database = Database::new(
        "CREATE TABLE t (id int PRIMARY KEY, a int[], j json, required jsonb NOT NULL);
         INSERT INTO t VALUES (1, '[0:0]={1}', '[null]', 'null')",
    );
    let mut connector = database.connector("t");
    for columns in [": t.a", ": t.a, t.j"] {
        connector.read_to_end().unwrap();
        let log = &connector.store.log;
        assert!(log.iter().any(|line| line.ends_with(columns)), "{log:?}");
        database.run("UPDATE t SET a = '{1}', j = ' null'");
    }
}

#[test]
fn other_encodings_become_utf8() {
    let database = Database::with_options(
        "ENCODING LATIN1",
        "CREATE TABLE größen (maß text PRIMARY KEY); INSERT INTO größen VALUES ('é')",
    );
    let mut connector = database.connector("größen");
    connector.read_to_end().unwrap();
    database.run("INSERT INTO größen VALUES ('ü')");
    connector.read_to_end().unwrap();
    assert_eq!(connector.store.rows("größen"), [json!({"maß": "é"}), json!({"maß": "ü"})]);
}

#[test]
fn text_without_a_utf8_form_is_an_error() {
    let database = Database::with_options(
        "ENCODING SQL_ASCII",
        r"CREATE TABLE raw (id text PRIMARY KEY); INSERT INTO raw VALUES (convert_from('\xff', 'SQL_ASCII'))",
    );
    let failed = database.connector("raw").read_to_end().unwrap_err();
    assert_eq!(failed.kind, "config_error");
    assert_mentions(&failed.message, &["public.raw", "no UTF-8 form"]);
}
