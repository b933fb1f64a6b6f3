//! The functions and operators of the first dialect, and the size limits of results.

use super::value;
use crate::expressions::function_entry::{MAX_BYTES, TOO_LONG};
use crate::expressions::functions::{ARRAY, BY_NAME};
use crate::values::Value;

#[test]
fn function_results_match_the_reference() {
    for (text, expected) in [
        ("SIN(0)", "0"),
        ("acos(1)", "0"),
        ("ACOS(2)", "error: ACOS: there is no result for 2"),
        ("LOG(0)", "error: LOG: there is no result for 0"),
        ("LOG2(8)", "3"),
        ("SQRT(6.25)", "2.5"),
        ("ABS(-3)", "3"),
        ("ABS(-2.5)", "2.5"),
        ("CEIL(2.1)", "3"),
        ("FLOOR(-2.1)", "-3"),
        ("ROUND(2.5)", "2"),
        ("ROUND(3.5)", "4"),
        ("SIGN(-0.5)", "-1"),
        ("IS_INT(7)", "true"),
        ("IS_FLOAT(7.5)", "true"),
        ("IS_NUM('7')", "false"),
        ("IS_STR('7')", "true"),
        ("IS_BOOL(TRUE)", "true"),
        ("IS_ARRAY({1})", "true"),
        ("IS_DATE(DATE '2023-01-02')", "true"),
        ("IS_TIME(TIME '12:13:14')", "true"),
        ("IS_INT(NULL)", "null"),
        ("TO_STR(7.5)", r#""7.5""#),
        ("TO_LOWER('Ü')", r#""ü""#),
        ("TO_UPPER('a')", r#""A""#),
        ("TRIM('  a ')", r#""a""#),
        ("LEFT_TRIM('  a ')", r#""a ""#),
        ("RIGHT_TRIM('  a ')", r#""  a""#),
        ("REVERSE('aü')", r#""üa""#),
        ("STRLEN('aü')", "2"),
        ("TAKE(2, 'üabc')", r#""üa""#),
        ("TAKEEND(2, 'abü')", r#""bü""#),
        ("DROP(2, 'üabc')", r#""bc""#),
        ("DROPEND(2, 'abü')", r#""a""#),
        ("TAKE(9, 'ab')", r#""ab""#),
        ("TAKEEND(0, 'ab')", r#""""#),
        ("DROPEND(9, 'ab')", r#""""#),
        ("SPLIT(', ', 'a, b')", r#"["a","b"]"#),
        ("SPLIT('', 'a')", "error: SPLIT: the separator is empty"),
        ("CHUNKSOF(2, 'abc')", r#"["ab","c"]"#),
        ("CHUNKSOF(0, 'abc')", "[]"),
        ("IFNULL(NULL, 7)", "7"),
        ("IFNULL('a', 7)", r#""a""#),
        ("NULLIF(7, 7.0)", "null"),
        ("NULLIF(7, NULL)", "7"),
        ("DATETOSTRING(0, '%Y-%m-%d %H:%M:%S')", r#""1970-01-01 00:00:00""#),
        ("DATETOSTRING(0, '%Q')", "error: DATETOSTRING: %Q (STRING) is not a time format"),
        ("STRINGTODATE('1970-01-02', '%Y-%m-%d')", "86400"),
        ("STRINGTODATE('1970-01-01 01:00:00 +0100', '%Y-%m-%d %H:%M:%S %z')", "0"),
        ("ARRAY_CONTAIN({1, 2}, 2)", "true"),
        ("ARRAY_CONTAINS([1, 2], 3)", "false"),
        ("ARRAY_DISTINCT({1, 2, 1})", "[1,2]"),
        ("ARRAY_EXCEPT({1, 2, 3}, {2})", "[1,3]"),
        ("ARRAY_INTERSECT({1, 2, 3}, {3, 2})", "[2,3]"),
        ("ARRAY_LENGTH({})", "0"),
        ("ARRAY_REMOVE({1, 2, 1}, 1)", "[2]"),
        ("ARRAY_UNION({1, 2}, {2, 3})", "[1,2,3]"),
        ("ARRAY_JOIN({1, 'a', TRUE})", r#""1,a,TRUE""#),
        ("ARRAY_JOIN({1, 2}, '-')", r#""1-2""#),
        ("ARRAY_MAX({1, 2.5, -3})", "2.5"),
        ("ARRAY_MIN({1, 2.5, -3})", "-3"),
        ("ARRAY_MAX({1, NULL})", "null"),
        ("ARRAY_MIN({1, NULL})", "null"),
        ("ARRAY_MAX({})", "error: ARRAY_MAX: the array is empty"),
        ("ARRAY_SORT({'b', NULL, 'a'})", r#"["a","b",null]"#),
        ("ARRAY_SORT({'b', 1})", "error: ARRAY_SORT: 1 (INTEGER) is not STRING, and cannot be compared"),
    ] {
        assert_eq!(value(text), expected, "{text}");
    }
}

#[test]
fn operator_and_cast_results_match_the_reference() {
    for (text, expected) in [
        ("1 + 2 * 3", "7"),
        ("(1 + 2) * 3", "9"),
        ("1 - 2.5", "-1.5"),
        ("7 / 2", "3.5"),
        ("7 % 4", "3"),
        ("1 / 0", "error: division by zero"),
        ("9223372036854775806 + 1.0", "9223372036854775807"),
        ("9223372036854775807 * 2", "1.8446744073709552e19"),
        ("1e300 * 1e300", "error: the result is too large"),
        ("7 % 0", "error: division by zero"),
        ("-9223372036854775808", "-9223372036854775808"),
        ("1 + 'a'", "error: a (STRING) is not a number"),
        ("1 + NULL", "null"),
        ("NULL = NULL", "null"),
        ("NULL IS NULL", "true"),
        ("1 IS NOT NULL", "true"),
        ("FALSE AND NULL", "false"),
        ("TRUE OR NULL", "true"),
        ("TRUE AND NULL", "null"),
        ("FALSE AND 1 / 0 = 1", "false"),
        ("1 AND TRUE", "error: 1 (INTEGER) is not a BOOLEAN"),
        ("NOT 1 = 2", "true"),
        ("1 = 1.0", "true"),
        ("1 <> 2", "true"),
        ("'a' < 'b'", "true"),
        ("2 BETWEEN 1 AND 3", "true"),
        ("2 BETWEEN 3 AND 1", "false"),
        ("2 BETWEEN SYMMETRIC 3 AND 1", "true"),
        ("2 NOT BETWEEN 1 AND 3", "false"),
        ("4 NOT BETWEEN SYMMETRIC 3 AND 1", "true"),
        ("NOT 2 BETWEEN 1 AND 3", "false"),
        ("2 IN (1, 2)", "true"),
        ("2 NOT IN (1, NULL)", "null"),
        ("{1, 'a', NULL}", r#"[1,"a",null]"#),
        ("{1, 2, 3}[1]", "2"),
        ("{1, 2, 3}[7]", "null"),
        ("{1, 2, 3}[1:]", "[2,3]"),
        ("{1, 2, 3}[:1]", "[1,2]"),
        ("{1, 2, 3}[1:2]", "[2,3]"),
        ("{1, 2, 3}[2:1]", "[]"),
        (r#"'{"a": {"b": [7, 8]}}' :: JSONB -> 'a'"#, r#"{"b":[7,8]}"#),
        (r#"('{"a": 7}' :: JSONB)->'a' + 1"#, "8"),
        (r#"('{"a": 7}' :: JSONB)->>'a'"#, r#""7""#),
        (r#"('{"a": 7}' :: JSONB)->'b'"#, "null"),
        (r#"('{"a": {"b": [7, 8]}}' :: JSONB) #> {'a', 'b', 1}"#, "8"),
        (r#"('{"a": {"b": [7, 8]}}' :: JSONB) #>> {'a', 'b'}"#, r#""[7,8]""#),
        ("CAST(2.7 AS INTEGER)", "2"),
        ("CAST(-2.7 AS INTEGER)", "-3"),
        ("CAST(TRUE AS INTEGER)", "1"),
        ("'12' :: INTEGER", "12"),
        ("'x' :: INTEGER", "error: x (STRING) is not what a cast to INTEGER takes"),
        ("'2.5' :: FLOAT", "2.5"),
        ("'2.5' :: NUMERIC", "2.5"),
        ("0 :: BOOLEAN", "false"),
        ("'T' :: BOOLEAN", "true"),
        ("TRUE :: STRING", r#""TRUE""#),
        ("NULL :: STRING", "null"),
        ("{1.5, 2}::INTEGER[]", "[1,2]"),
        ("'2023-01-02' :: DATE", r#"{"$date":"2023-01-02"}"#),
        ("TIMESTAMP '2023-01-02T12:13:14+08:00' :: DATE", r#"{"$date":"2023-01-02"}"#),
        ("90 :: INTERVAL", r#"{"$interval":"PT1M30S"}"#),
        ("TIMESTAMP '2023-01-31T00:00:00Z' + INTERVAL 1 MONTH", r#"{"$timestamp":"2023-02-28T00:00:00Z"}"#),
        ("DATE '2023-01-02' - INTERVAL 1 DAY", r#"{"$timestamp":"2023-01-01T00:00:00Z"}"#),
        ("DATE '2023-01-02' > '2023-01-01'", "true"),
        (r#"'1, "b": 2' :: JSONB"#, r#"error: 1, "b": 2 (STRING) is not JSON"#),
        ("'ab' :: BYTEA", r#"{"$binary":{"base64":"YWI=","subType":"00"}}"#),
    ] {
        assert_eq!(value(text), expected, "{text}");
    }
}

#[test]
fn oversized_results_are_refused() {
    let elements = Value::array(vec!["1"; 4000]);
    let separator = Value::text("x".repeat(2000));
    let join = BY_NAME["ARRAY_JOIN"];
    assert_eq!(join.run(&[elements, separator]), Err(TOO_LONG.into()));
    let long = Value::text("x".repeat(MAX_BYTES / 2));
    assert_eq!(ARRAY.run(&[long.clone(), long.clone(), long]), Err(TOO_LONG.into()));
    // Each level escapes the quotes of the level inside it.
    let quoted = format!("{}'\"'{}", "TO_STR(SPLIT('@', ".repeat(40), "))".repeat(40));
    assert!(value(&quoted).ends_with(TOO_LONG));
    for text in [
        "REPEAT('ab', 9223372036854775807)",
        "LPAD('a', 9223372036854775807)",
        "REPLACE(REPEAT('a', 100000), 'a', REPEAT('b', 100000))",
        r"REGEXP_REPLACE(REPEAT('a', 100000), '.*', REPEAT('\&', 100000))",
        "GENERATE_SERIES(1, 9223372036854775807)",
    ] {
        assert!(value(text).ends_with(TOO_LONG), "{text}");
    }
}
