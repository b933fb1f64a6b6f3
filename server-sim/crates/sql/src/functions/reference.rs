//! The SQL function reference. Its tests evaluate every example and regenerate `docs/sql-functions.md`.

use crate::aggregates;
use crate::parser::constant;
use crate::testing::{batch, object, operator, values};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

/// Signature, description, example, and the result of the example as JSON.
type Entry = (&'static str, &'static str, &'static str, &'static str);

/// The scalar functions, by section of the page.
const SCALARS: [(&str, &[Entry]); 7] = [
    ("Numbers", NUMBERS),
    ("Trigonometry", TRIGONOMETRY),
    ("Strings", STRINGS),
    ("Dates and times", TIMES),
    ("Arrays", ARRAYS),
    ("NULL handling", NULLS),
    ("Type checks", TYPE_CHECKS),
];

const NUMBERS: &[Entry] = &[
    ("ABS(x)", "Absolute value.", "ABS(-2.5)", "2.5"),
    ("CEIL(x)", "Rounds up to an INTEGER.", "CEIL(2.1)", "3"),
    ("EXP(x)", "Raises e to the power of `x`.", "EXP(0)", "1"),
    ("FLOOR(x)", "Rounds down to an INTEGER.", "FLOOR(-2.1)", "-3"),
    ("LOG(x)", "Natural logarithm of a positive number.", "LOG(1)", "0"),
    ("LOG2(x)", "Base-2 logarithm of a positive number.", "LOG2(8)", "3"),
    ("LOG10(x)", "Base-10 logarithm of a positive number.", "LOG10(100)", "2"),
    ("ROUND(x)", "Rounds to the nearest INTEGER, with ties going to the even one.", "ROUND(2.5)", "2"),
    ("SIGN(x)", "Returns -1, 0 or 1 for a negative, zero or positive number.", "SIGN(-0.5)", "-1"),
    ("SQRT(x)", "Square root of a non-negative number.", "SQRT(6.25)", "2.5"),
];

const TRIGONOMETRY: &[Entry] = &[
    ("SIN(x)", "Sine of an angle in radians.", "SIN(0)", "0"),
    ("COS(x)", "Cosine of an angle in radians.", "COS(0)", "1"),
    ("TAN(x)", "Tangent of an angle in radians.", "TAN(0)", "0"),
    ("ASIN(x)", "Inverse sine in radians, for `x` from -1 to 1.", "ASIN(0)", "0"),
    ("ACOS(x)", "Inverse cosine in radians, for `x` from -1 to 1.", "ACOS(1)", "0"),
    ("ATAN(x)", "Inverse tangent in radians.", "ATAN(0)", "0"),
    ("SINH(x)", "Hyperbolic sine.", "SINH(0)", "0"),
    ("COSH(x)", "Hyperbolic cosine.", "COSH(0)", "1"),
    ("TANH(x)", "Hyperbolic tangent.", "TANH(0)", "0"),
    ("ASINH(x)", "Inverse hyperbolic sine.", "ASINH(0)", "0"),
    ("ACOSH(x)", "Inverse hyperbolic cosine, for `x` of at least 1.", "ACOSH(1)", "0"),
    ("ATANH(x)", "Inverse hyperbolic tangent, for `x` strictly between -1 and 1.", "ATANH(0)", "0"),
];

const STRINGS: &[Entry] = &[
    (
        "CHUNKSOF(n, string)",
        "Splits a string into an array of chunks of up to `n` characters.",
        "CHUNKSOF(2, 'abcde')",
        r#"["ab","cd","e"]"#,
    ),
    ("DROP(n, string)", "Removes the first `n` characters.", "DROP(2, 'stream')", r#""ream""#),
    ("DROPEND(n, string)", "Removes the last `n` characters.", "DROPEND(2, 'stream')", r#""stre""#),
    ("LEFT_TRIM(string)", "Removes leading whitespace.", "LEFT_TRIM(' a ')", r#""a ""#),
    ("REVERSE(string)", "Reverses the order of the characters.", "REVERSE('abc')", r#""cba""#),
    ("RIGHT_TRIM(string)", "Removes trailing whitespace.", "RIGHT_TRIM(' a ')", r#"" a""#),
    (
        "SPLIT(separator, string)",
        "Splits a string into an array at a non-empty separator.",
        "SPLIT('/', 'a/b')",
        r#"["a","b"]"#,
    ),
    ("STRLEN(string)", "Length in characters (Unicode code points).", "STRLEN('Zürich')", "6"),
    ("TAKE(n, string)", "Returns the first `n` characters.", "TAKE(2, 'stream')", r#""st""#),
    ("TAKEEND(n, string)", "Returns the last `n` characters.", "TAKEEND(2, 'stream')", r#""am""#),
    ("TO_LOWER(string)", "Converts to lower case.", "TO_LOWER('Zürich')", r#""zürich""#),
    ("TO_STR(value)", "Converts a value of any type to a string.", "TO_STR(7.5)", r#""7.5""#),
    ("TO_UPPER(string)", "Converts to upper case.", "TO_UPPER('Zürich')", r#""ZÜRICH""#),
    ("TRIM(string)", "Removes leading and trailing whitespace.", "TRIM(' a ')", r#""a""#),
];

const TIMES: &[Entry] = &[
    (
        "DATETOSTRING(time, format)",
        "Formats a DATE, a TIMESTAMP or seconds since the Unix epoch in UTC, using a `strftime` format.",
        "DATETOSTRING(86400, '%Y-%m-%d %H:%M')",
        r#""1970-01-02 00:00""#,
    ),
    (
        "STRINGTODATE(string, format)",
        "Parses a date and an optional time with a `strftime` format into seconds since the Unix epoch, assuming UTC by default.",
        "STRINGTODATE('1970-01-02', '%Y-%m-%d')",
        "86400",
    ),
];

const ARRAYS: &[Entry] = &[
    (
        "ARRAY_CONTAIN(array, value)",
        "Whether the array contains the value (alias: `ARRAY_CONTAINS`).",
        "ARRAY_CONTAIN([1, 2], 2)",
        "true",
    ),
    (
        "ARRAY_DISTINCT(array)",
        "Removes duplicates, keeping the first occurrence.",
        "ARRAY_DISTINCT([2, 1, 2])",
        "[2,1]",
    ),
    (
        "ARRAY_EXCEPT(a, b)",
        "Distinct elements of `a` that are not in `b`.",
        "ARRAY_EXCEPT([1, 2, 3], [2])",
        "[1,3]",
    ),
    (
        "ARRAY_INTERSECT(a, b)",
        "Distinct elements of `a` that are also in `b`.",
        "ARRAY_INTERSECT([1, 2], [2, 3])",
        "[2]",
    ),
    (
        "ARRAY_JOIN(array [, separator])",
        "Joins the elements into a string, separated by commas by default.",
        "ARRAY_JOIN([1, 2], '-')",
        r#""1-2""#,
    ),
    ("ARRAY_LENGTH(array)", "Number of elements.", "ARRAY_LENGTH([4, 5, 6])", "3"),
    (
        "ARRAY_MAX(array)",
        "Largest element of a non-empty array, or NULL if any element is NULL.",
        "ARRAY_MAX([1, 3, 2])",
        "3",
    ),
    (
        "ARRAY_MIN(array)",
        "Smallest element of a non-empty array, or NULL if any element is NULL.",
        "ARRAY_MIN([1, 3, 2])",
        "1",
    ),
    (
        "ARRAY_REMOVE(array, value)",
        "Removes every occurrence of the value.",
        "ARRAY_REMOVE([1, 2, 1], 1)",
        "[2]",
    ),
    (
        "ARRAY_SORT(array)",
        "Sorts elements of one type in ascending order, with NULLs last.",
        "ARRAY_SORT([3, NULL, 1])",
        "[1,3,null]",
    ),
    (
        "ARRAY_UNION(a, b)",
        "Distinct elements of both arrays, in order of first occurrence.",
        "ARRAY_UNION([1, 2], [2, 3])",
        "[1,2,3]",
    ),
];

const NULLS: &[Entry] = &[
    ("IFNULL(a, b)", "Returns `b` if `a` is NULL, and `a` otherwise.", "IFNULL(NULL, 0)", "0"),
    ("NULLIF(a, b)", "Returns NULL if `a` equals `b`, and `a` otherwise.", "NULLIF(0, 0)", "null"),
];

const TYPE_CHECKS: &[Entry] = &[
    ("IS_ARRAY(value)", "Whether the value is an array.", "IS_ARRAY([1])", "true"),
    ("IS_BOOL(value)", "Whether the value is a BOOLEAN.", "IS_BOOL(FALSE)", "true"),
    ("IS_DATE(value)", "Whether the value is a DATE.", "IS_DATE(DATE '2023-01-02')", "true"),
    ("IS_FLOAT(value)", "Whether the value is a number that `IS_INT` rejects.", "IS_FLOAT(7.5)", "true"),
    ("IS_INT(value)", "Whether the value is a whole number that fits in 64 bits.", "IS_INT(7.0)", "true"),
    ("IS_NUM(value)", "Whether the value is a number.", "IS_NUM('7')", "false"),
    ("IS_STR(value)", "Whether the value is a STRING.", "IS_STR('7')", "true"),
    ("IS_TIME(value)", "Whether the value is a TIME.", "IS_TIME(TIME '12:13:14')", "true"),
];

/// The values of column `x` in the rows that the aggregate examples read.
const AGGREGATE_INPUT: [&str; 5] = ["1", "4", "4", "null", "2"];

const AGGREGATES: &[Entry] = &[
    ("AVG(x)", "Arithmetic mean.", "AVG(x)", "2.75"),
    ("COUNT(*)", "Number of rows.", "COUNT(*)", "5"),
    ("COUNT(x)", "Number of values that are not NULL.", "COUNT(x)", "4"),
    ("COUNT(DISTINCT x)", "Number of distinct values, up to 10,000 per group.", "COUNT(DISTINCT x)", "3"),
    ("MAX(x)", "Largest value, for any type except JSONB.", "MAX(x)", "4"),
    ("MIN(x)", "Smallest value, for any type except JSONB.", "MIN(x)", "1"),
    (
        "SUM(x)",
        "Sum, which becomes a FLOAT if a value has a fraction or the total exceeds 64 bits.",
        "SUM(x)",
        "11",
    ),
    (
        "TOPK(x, k)",
        "Array of the `k` largest values in descending order, for a constant `k` from 1 to 1000.",
        "TOPK(x, 2)",
        "[4,4]",
    ),
    ("TOPKDISTINCT(x, k)", "Like `TOPK`, but without duplicates.", "TOPKDISTINCT(x, 2)", "[4,2]"),
];

const INTRODUCTION: &str = "\
<!-- Generated from server-sim/crates/sql/src/functions/reference.rs by `cargo test -p hstream-sql functions`. Do not edit. -->

# SQL functions

This page lists every scalar function and aggregate. See [SQL](sql.md) for statements, operators and casts.

- Function names are case-insensitive.
- A scalar function returns NULL if any argument is NULL. The exceptions are `IFNULL` and `NULLIF`.
- An argument of the wrong type or outside the function's domain is an error for that row only. The query continues.
- Results are shown as plain JSON.
";

fn scalars() -> impl Iterator<Item = &'static Entry> {
    SCALARS.into_iter().flat_map(|(_, entries)| entries)
}

fn name(call: &str) -> &str {
    call.split_once('(').unwrap().0
}

fn table(entries: &[Entry]) -> String {
    let mut table = "| Function | Description | Example | Result |\n| --- | --- | --- | --- |\n".to_owned();
    for (signature, description, example, result) in entries {
        writeln!(table, "| `{signature}` | {description} | `{example}` | `{result}` |").unwrap();
    }
    table
}

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for (title, entries) in SCALARS {
        write!(page, "\n## {title}\n\n{}", table(entries)).unwrap();
    }
    format!(
        "{page}\n## Aggregates\n\n\
         Aggregates ignore NULL values. If a group has no other value, `COUNT` returns 0 and the other aggregates return NULL.\n\
         The examples read one group of rows in which `x` is `{}`.\n\n{}",
        AGGREGATE_INPUT.join("`, `"),
        table(AGGREGATES)
    )
}

#[test]
fn every_function_has_an_entry() {
    let documented: BTreeSet<_> = scalars().map(|entry| name(entry.0)).collect();
    assert_eq!(documented, super::all().map(|function| function.name).collect());
    let documented: BTreeSet<_> = AGGREGATES.iter().map(|entry| name(entry.0)).collect();
    assert_eq!(documented, aggregates::NAMES.iter().map(|(name, _)| *name).collect());
    for (signature, _, example, _) in scalars().chain(AGGREGATES) {
        assert_eq!(name(example), name(signature), "the example must call the function that it documents");
    }
}

#[test]
fn scalar_examples_give_the_documented_results() {
    for (_, _, example, result) in scalars() {
        let actual = constant(example).unwrap().evaluate(&[]).map(|value| value.to_json());
        assert_eq!(actual.as_deref(), Ok(*result), "{example}");
    }
}

#[test]
fn aggregate_examples_give_the_documented_results() {
    let records = AGGREGATE_INPUT.map(|x| object(&format!(r#"{{"x": {x}}}"#)));
    for (_, _, example, result) in AGGREGATES {
        let step = operator(&format!("SELECT {example} AS y FROM s")).step(&[batch(&records)], 0).unwrap();
        let actual: String = step.results.iter().map(values).collect();
        assert_eq!(actual.trim_start(), *result, "{example}");
    }
}

#[test]
fn the_page_is_up_to_date() {
    let (path, page) = (Path::new("../../../docs/sql-functions.md"), page());
    if std::fs::read_to_string(path).unwrap_or_default() != page {
        std::fs::write(path, page).unwrap();
        panic!("docs/sql-functions.md was outdated and has been regenerated: commit it");
    }
}
