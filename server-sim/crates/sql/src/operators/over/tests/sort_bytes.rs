//! Tests of the encoding of sort keys.

use crate::expressions::sort_key::Direction;
use crate::operators::over::sort_bytes::write;
use crate::values::Value;

/// Values of each type, in ascending order.
const VALUES: [&str; 44] = [
    "false",
    "true",
    "-1e300",
    r#"{"$numberDecimal":"-79228162514264337593543950335"}"#,
    "-9223372036854775808",
    "-9007199254740993",
    r#"{"$numberDecimal":"-0.1000000000000000000000000001"}"#,
    "-0.1",
    "0",
    r#"{"$numberDecimal":"0.0999999999999999999999999999"}"#,
    "0.1",
    r#"{"$numberDecimal":"0.100"}"#,
    r#"{"$numberDecimal":"0.1000000000000000000000000001"}"#,
    "7",
    r#"{"$numberDouble":"7"}"#,
    "9007199254740992",
    "9007199254740993",
    "9223372036854775806",
    "9223372036854775807",
    "18446744073709551615",
    r#"{"$numberDecimal":"79228162514264337593543950335"}"#,
    "1e300",
    r#"{"$timestamp":"1923-01-02T12:13:14.000001Z"}"#,
    r#"{"$date":"2024-01-02"}"#,
    r#"{"$timestamp":"2024-01-02T00:00:00Z"}"#,
    r#"{"$time":"08:00:00"}"#,
    r#"{"$time":"23:59:60.500"}"#,
    r#"{"$interval":"P-1D"}"#,
    r#"{"$interval":"PT25H"}"#,
    r#""""#,
    r#""a""#,
    r#""a\u0000""#,
    r#""a\u0000b""#,
    r#""a\u0001""#,
    r#""ü""#,
    r#"{"$binary":{"base64":"AA==","subType":"00"}}"#,
    r#"{"$binary":{"base64":"/wA=","subType":"00"}}"#,
    "[]",
    "[2]",
    "[2,null]",
    "[10]",
    "[[]]",
    r#"{"a":1}"#,
    "null",
];

fn encoded(json: &str, direction: Direction) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut out, &Value::of_json(json).unwrap(), direction);
    out
}

#[test]
fn bytes_compare_as_their_values_do() {
    for (is_descending, nulls_first) in [(false, false), (false, true), (true, false), (true, true)] {
        let direction = Direction { is_descending, nulls_first };
        for (left, right) in VALUES.iter().flat_map(|left| VALUES.map(|right| (*left, right))) {
            let expected = direction.compare(&Value::of_json(left).unwrap(), &Value::of_json(right).unwrap());
            let (one, other) = (encoded(left, direction), encoded(right, direction));
            assert_eq!(one.cmp(&other), expected, "{left} and {right}");
            assert!(expected.is_eq() || !one.starts_with(&other), "{left} and {right}");
        }
    }
}

#[test]
fn the_encoding_does_not_change() {
    let all: Vec<u8> = VALUES.iter().flat_map(|json| encoded(json, Direction::default())).collect();
    assert_eq!(encoded("7", Direction::default()), [2, 0xc0, 0x1c, 0, 0, 0, 0, 0, 0, 1]);
    assert_eq!(encoded(r#""a\u0000""#, Direction::default()), [6, b'a', 0, 1, 0, 0]);
    assert_eq!((all.len(), xxhash_rust::xxh3::xxh3_64(&all)), (730, 8_450_021_206_599_546_345));
}

#[test]
fn digits_beyond_28_places_decide_before_later_keys() {
    let thirds = "0.3333333333333333333333333333";
    let mut numbers =
        ["", "00", "01", "0100000001", "3", "9999999999"].map(|more| format!("{thirds}{more}")).to_vec();
    numbers.extend(
        ["0.3333333333333333333333333334", "1e-76", "1.0000000000000000000000000001e-40"].map(String::from),
    );
    numbers.extend([format!("0.{}", "9".repeat(38)), "1".into(), "9".repeat(38)]);
    let labelled =
        |sign| numbers.iter().map(move |digits| format!(r#"{{"$numberDecimal":"{sign}{digits}"}}"#));
    let values: Vec<String> = labelled("").chain(labelled("-")).collect();
    for is_descending in [false, true] {
        let direction = Direction { is_descending, nulls_first: false };
        let row = |json: &str, next: u8| [encoded(json, direction), vec![next; 20]].concat();
        for (left, right) in values.iter().flat_map(|left| values.iter().map(move |right| (left, right))) {
            let expected = direction.compare(&Value::of_json(left).unwrap(), &Value::of_json(right).unwrap());
            for (one, other) in [(0, 0xff), (0xff, 0)] {
                let found = row(left, one).cmp(&row(right, other));
                assert_eq!(found, expected.then(one.cmp(&other)), "{left} and {right}");
            }
        }
    }
}
