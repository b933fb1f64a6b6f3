//! `DISTINCT`, `ORDER BY`, `LIMIT`, column names, failures and memory.

use super::*;
use proptest::prelude::*;
use std::collections::HashSet;

fn numbers(count: usize) -> Stream {
    stream((0..count).map(|n| format!(r#"{{"n":{n},"k":{}}}"#, n % 7)))
}

#[test]
fn a_limit_ends_the_query_before_its_source() {
    let s = numbers(100);
    for (text, expected, pushed) in [
        ("SELECT n FROM s LIMIT 2 OFFSET 3", &["3", "4"][..], 5),
        ("SELECT n FROM s ORDER BY n LIMIT 0", &[], 0),
        ("SELECT DISTINCT k FROM s WHERE k > 4 LIMIT 2", &["5", "6"], 7),
        ("SELECT COUNT(*) FROM (SELECT * FROM s LIMIT 10) t", &["10"], 10),
        ("SELECT n FROM s LIMIT 5 OFFSET 99", &["99"], 100),
    ] {
        let run = Run::new(text).read(&[("s", &s)], 1).unwrap();
        assert_eq!(
            (run.values(), run.pushed),
            (expected.iter().map(ToString::to_string).collect(), pushed),
            "{text}"
        );
    }
}

#[test]
fn distinct_ignores_the_order_and_the_form_of_fields() {
    let s = stream([
        r#"{"b":2,"a":1}"#,
        r#"{"a":{"$numberLong":"1"},"b":2,"c":null}"#,
        r#"{"a":7,"b":2.0,"a":1}"#,
        r#"{"a":2,"b":1}"#,
        r#"{"c":1}"#,
        "{}",
        r#"{"c":null}"#,
    ]);
    let run = Run::new("SELECT DISTINCT * FROM s").read(&[("s", &s)], 2).unwrap();
    assert_eq!(run.fields(), ["b=2 a=1", "a=2 b=1", "c=1", ""]);
}

#[test]
fn sorted_rows_keep_their_metadata_and_lose_their_sort_keys() {
    let s = numbers(3);
    let run = Run::new("SELECT * FROM s ORDER BY @time DESC LIMIT 1").read(&[("s", &s)], 1).unwrap();
    assert_eq!(run.fields(), ["n=2 k=2"]);
    let text = "SELECT n, @time, @key FROM (SELECT n FROM s ORDER BY n DESC LIMIT 2) t";
    assert_eq!(values(text, &[("s", &s)]), ["2 2023-11-14T22:13:22Z k", "1 2023-11-14T22:13:21Z k"]);
}

#[test]
fn sorted_results_have_the_same_type_labels_as_others() {
    let s = stream([r#"{"a":1,"b":2.5}"#, r#"{"a":2,"b":[3]}"#]);
    let rows = |text: &str| Run::new(text).read(&[("s", &s)], 1).unwrap().rows;
    for select in ["SELECT * FROM s", "SELECT b, missing, a * 1e0 AS f FROM s"] {
        assert_eq!(rows(&format!("{select} ORDER BY a")), rows(select));
    }
}

#[test]
fn star_stands_for_the_fields_in_order_of_first_appearance() {
    let s = stream([r#"{"z":1,"a":2}"#, r#"{"a":3,"m":4,"y":5}"#]);
    for (text, columns) in [
        ("SELECT * FROM s", "z a m y"),
        ("SELECT a + 1 AS x, *, a AS y FROM s", "x z a y m"),
        ("SELECT a AS x, t.*, a AS y FROM s t", "x z a y m"),
        ("SELECT a AS x, *, a AS y FROM s WHERE a > 9", "x y"),
        ("SELECT z, q, a FROM s WHERE a > 9 ORDER BY m", "z q a"),
    ] {
        let run = Run::new(text).read(&[("s", &s)], 1).unwrap();
        assert_eq!(run.query.columns().join(" "), columns, "{text}");
    }
}

#[test]
fn a_row_counts_once_for_each_kind_of_failure() {
    let mut s = stream([r#"{"a":0,"b":1}"#, r#"{"a":1,"b":"x"}"#, r#"{"a":0,"b":2}"#]);
    s.push((START_MS + 9000, vec![record(RAW, "", b"text")]));
    let run = Run::new("SELECT 1 / a AS x, 2 / a AS y FROM s WHERE b > 0").read(&[("s", &s)], 9).unwrap();
    assert_eq!(run.values(), ["NULL NULL", "NULL NULL"]);
    let counts: Vec<_> = run.query.failures().into_iter().map(|(reason, count, _)| (reason, count)).collect();
    assert_eq!(counts, [("no JSON object", 1), ("WHERE failed", 1), ("NULL for a value that failed", 2)]);
}

#[test]
fn memory_limit_error_gives_advice() {
    let (s, wide) = (numbers(3000), stream((0..3000).map(|n| format!(r#"{{"field {n}":1}}"#))));
    let run = |text| {
        Run::with(text, &Context::new(Dialect::STANDARD), 40_000).read(&[("s", &s), ("wide", &wide)], 50)
    };
    for (text, advice) in [
        ("SELECT n FROM s ORDER BY k", "ORDER BY holds the rows, so add a LIMIT"),
        ("SELECT n FROM s ORDER BY k LIMIT 2500", "lower the LIMIT"),
        ("SELECT DISTINCT n FROM s", "DISTINCT holds each distinct row"),
        ("SELECT n, COUNT(*) FROM s GROUP BY n", "group"),
        ("SELECT * FROM wide", "list the columns instead of *"),
    ] {
        let error = run(text).err().unwrap().text;
        assert!(
            error.starts_with("this SELECT needs more than 40000 bytes of memory: ")
                && error.contains(advice),
            "{error}"
        );
    }
    for (text, rows) in [
        ("SELECT * FROM s", 3000),
        ("SELECT n FROM s ORDER BY n DESC LIMIT 10", 10),
        ("SELECT DISTINCT ON (k) k, n FROM s ORDER BY k, n DESC", 7),
        ("SELECT DISTINCT ON (n) k, n FROM s ORDER BY n DESC LIMIT 3", 3),
    ] {
        assert_eq!(run(text).unwrap().rows.len(), rows, "{text}");
    }
}

#[test]
fn now_is_one_instant() {
    let s = numbers(200);
    let text = "SELECT COUNT(DISTINCT t), COUNT(*), MAX(t) = NOW() FROM (SELECT NOW() AS t FROM s) a WHERE t = CURRENT_TIMESTAMP";
    assert_eq!(values(text, &[("s", &s)]), ["1 200 TRUE"]);
}

#[test]
fn a_select_without_a_source_can_have_several_operators() {
    let evaluate = |text: &str| {
        let context = Context::new(Dialect::STANDARD);
        let mut rows = Sql.evaluate(&select(text, &context), &context).map_err(|error| error.text)?;
        let values: Vec<_> = rows.next_page(usize::MAX).iter().map(|row| field_values(row)).collect();
        Ok::<_, String>(format!("{}:{}", rows.columns().join(" "), values.join(",")))
    };
    assert_eq!(evaluate("SELECT 1 AS a UNION ALL SELECT 2").unwrap(), "a: 1, 2");
    assert_eq!(
        evaluate("SELECT * FROM (VALUES (1, 'x'), (2, 'y')) t(b, a) ORDER BY b DESC").unwrap(),
        "b a: 2 y, 1 x"
    );
    assert_eq!(evaluate("SELECT SUM(x) AS s FROM UNNEST([1, 2, 3]) t(x)").unwrap(), "s: 6");
    assert!(evaluate("SELECT 1 / x FROM UNNEST([1, 0]) t(x)").unwrap_err().contains("zero"));
    let list = "(VALUES (1), (2), (3), (4), (5), (6), (7), (8), (9))";
    let tables: Vec<_> = (0..12).map(|table| format!("{list} t{table}(x)")).collect();
    let error = evaluate(&format!("SELECT COUNT(*) FROM {}", tables.join(" CROSS JOIN "))).unwrap_err();
    assert!(error.contains("too many rows"), "{error}");
}

proptest! {
    #![proptest_config(hstream_testkit::sample::seeded())]

    #[test]
    fn sorting_agrees_with_a_stable_sort(
        rows in prop::collection::vec((0..40_i32, 0..9_i32), 0..600),
        kind in 0..3,
        offset in 0..5_usize,
        limit in prop::option::of(0..60_usize),
    ) {
        let s = stream((0..).zip(&rows).map(|(n, (a, b))| format!(r#"{{"a":{a},"b":{b},"n":{n}}}"#)));
        let mut sorted: Vec<_> = rows.into_iter().zip(0..).collect();
        sorted.sort_by_key(|((a, b), _)| (-a, *b));
        let mut seen = HashSet::new();
        sorted.retain(|((a, b), n)| seen.insert([(*n, 0), (*a, *b), (*a, 0)][kind as usize]));
        let expected = sorted.iter().skip(offset).take(limit.unwrap_or(usize::MAX));
        let expected = expected.map(|((a, b), n)| if kind == 1 { format!("{a} {b}") } else { format!("{a} {b} {n}") });
        let list = ["a, b, n", "DISTINCT a, b", "DISTINCT ON (a) a, b, n"][kind as usize];
        let limit = limit.map(|limit| format!("LIMIT {limit}")).unwrap_or_default();
        let run = Run::new(&format!("SELECT {list} FROM s ORDER BY a DESC, b {limit} OFFSET {offset}"));
        prop_assert_eq!(run.read(&[("s", &s)], 100).unwrap().values(), expected.collect::<Vec<_>>());
    }
}
