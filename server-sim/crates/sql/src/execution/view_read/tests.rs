//! Tests of finite results.

use super::run;
use crate::binding::{self, Purpose};
use crate::operators::view_rows::{Key, RowVisitor, Source};
use crate::testing::plain_members;
use crate::values::decimal::Decimal;
use crate::values::struct_codec;
use crate::values::{Types, Value};
use hstream_query::engine::{Context, Dialect, Query, RowSet, SqlError};
use proptest::prelude::*;
use std::cell::Cell;

/// A source with the columns `k`, `a` and `b`. It skips rows that differ from a constant, as a lookup by key does.
struct Table<F> {
    rows: usize,
    row: F,
    visited: Cell<usize>,
}

fn table<F: Fn(usize) -> [Value<'static>; 3]>(rows: usize, row: F) -> Table<F> {
    Table { rows, row, visited: Cell::new(0) }
}

impl<F: Fn(usize) -> [Value<'static>; 3]> Source for Table<F> {
    fn columns(&self) -> Vec<&str> {
        vec!["k", "a", "b"]
    }

    fn key(&self) -> Option<Key> {
        Some(Key { columns: vec![(0, Types::ANY)], max_lookups: usize::MAX })
    }

    fn scan(
        &self,
        needed: &[bool],
        equal: &[Option<&Value<'static>>],
        each: &mut RowVisitor<'_>,
    ) -> Result<(), SqlError> {
        let rows = (0..self.rows).map(&self.row).filter(|row| equal[0].is_none_or(|key| *key == row[0]));
        let _ = rows.into_iter().try_for_each(|mut row| {
            self.visited.set(self.visited.get() + 1);
            row.iter_mut()
                .zip(needed)
                .filter(|(_, needed)| !**needed)
                .for_each(|(value, _)| *value = Value::Null);
            each(&row)
        });
        Ok(())
    }
}

fn small() -> impl Source {
    table(5, |row| {
        let a = [Value::Integer(3), Value::Null, Value::Integer(1), Value::Integer(3), Value::Integer(0)];
        [Value::text(["p", "q", "p", "r", "q"][row]), a[row].clone(), Value::Float(row as f64 + 0.5)]
    })
}

fn select(text: &str, source: Option<&dyn Source>, max_bytes: usize) -> Result<Box<dyn RowSet>, String> {
    let sources = source.iter().map(|_| "v".to_owned()).collect();
    let query = Query { text: text.to_owned(), sources, is_grouped: false, is_view: false };
    let select = binding::select(&query, &Context::new(Dialect::STANDARD), Purpose::Read);
    select.and_then(|select| run(select, source, max_bytes)).map_err(|error| error.text)
}

fn drain(rows: &mut dyn RowSet) -> String {
    let pages = std::iter::repeat_with(|| rows.next_page(100)).take_while(|page| !page.is_empty());
    pages.flatten().map(|row| plain_members(&row).trim().to_owned()).collect::<Vec<_>>().join("; ")
}

fn answer(text: &str, source: &dyn Source) -> String {
    drain(&mut *select(text, Some(source), 1 << 20).unwrap_or_else(|error| panic!("{text}: {error}")))
}

#[test]
fn clauses_work_as_in_standard_sql() {
    for (text, expected) in [
        ("SELECT b, k FROM v WHERE a > 1", "b=0.5 k=p; b=3.5 k=r"),
        ("SELECT b AS a FROM v WHERE a IS NULL", "a=1.5"),
        ("SELECT b AS a FROM v WHERE a = 1.5", ""),
        ("SELECT b * 2 AS d FROM v WHERE d > 7", "d=9"),
        ("SELECT a + 1 AS a, * FROM v WHERE k = 'r'", "a=4 k=r b=3.5"),
        ("SELECT a FROM v ORDER BY a", "a=0; a=1; a=3; a=3; a=NULL"),
        ("SELECT k FROM v ORDER BY a DESC, b DESC LIMIT 3", "k=q; k=r; k=p"),
        ("SELECT a AS n FROM v ORDER BY n NULLS FIRST LIMIT 2 OFFSET 1", "n=0; n=1"),
        ("SELECT * FROM v ORDER BY 3 DESC LIMIT 1", "k=q a=0 b=4.5"),
        ("SELECT k FROM v LIMIT 2 OFFSET 2", "k=p; k=r"),
        ("SELECT k FROM v OFFSET 4", "k=q"),
        ("SELECT k FROM v ORDER BY k LIMIT 0", ""),
        ("SELECT DISTINCT k FROM v", "k=p; k=q; k=r"),
        (
            "SELECT DISTINCT ON (k) k, b FROM v ORDER BY k DESC, b DESC LIMIT 2 OFFSET 1",
            "k=q b=4.5; k=p b=2.5",
        ),
        ("SELECT DISTINCT ON (a) k FROM v", "k=q; k=p; k=p; k=q"),
        ("SELECT DISTINCT a FROM v ORDER BY a DESC NULLS LAST LIMIT 2", "a=3; a=1"),
        ("SELECT COUNT(*) AS n, SUM(a) AS s, MEDIAN(b) AS m FROM v", "n=5 s=7 m=2.5"),
        ("SELECT COUNT(*) AS n, SUM(a) AS s FROM v WHERE b > 9", "n=0 s=NULL"),
        ("SELECT k, COUNT(*) AS n FROM v WHERE b > 9 GROUP BY k", ""),
        (
            "SELECT k, SUM(a) AS s FROM v GROUP BY k HAVING COUNT(*) > 1 ORDER BY MAX(b) DESC",
            "k=q s=0; k=p s=4",
        ),
        (
            "SELECT a, ARRAY_AGG(k ORDER BY b DESC) AS ks FROM v GROUP BY 1 LIMIT 2",
            r#"a=3 ks=["r","p"]; a=NULL ks=["q"]"#,
        ),
        ("SELECT DISTINCT COUNT(*) AS n FROM v GROUP BY k", "n=2; n=1"),
        ("SELECT COUNT(DISTINCT NOW()) AS n FROM v", "n=1"),
    ] {
        assert_eq!(answer(text, &small()), expected, "{text}");
    }
}

#[test]
fn values_keep_their_type() {
    let decimal = Value::Decimal(Decimal::new(150, 2).unwrap());
    let source = table(1, |_| [Value::Float(7.0), decimal.clone(), Value::Integer(7)]);
    let mut expected = Vec::new();
    for (name, value) in ["k", "a", "b"].iter().zip((source.row)(0)) {
        struct_codec::write_field(&mut expected, name, &value).unwrap();
    }
    for text in
        ["SELECT * FROM v", "SELECT DISTINCT * FROM v ORDER BY k", "SELECT k, a, b FROM v GROUP BY k, a, b"]
    {
        let mut rows = select(text, Some(&source), 1 << 20).unwrap();
        assert_eq!(rows.columns(), ["k", "a", "b"]);
        assert_eq!(rows.next_page(0), [expected.clone()], "{text}");
    }
}

#[test]
fn a_parameter_uses_the_lookup_unless_the_key_has_another_type() {
    let with = |source: &dyn Source, parameters: &str| {
        let text = "SELECT a FROM v WHERE k = $1".to_owned();
        let query = Query { text, sources: vec!["v".to_owned()], is_grouped: false, is_view: false };
        let context = Context::new(Dialect::STANDARD).with_parameters(parameters);
        drain(
            &mut *run(binding::select(&query, &context, Purpose::Read).unwrap(), Some(source), 1 << 20)
                .unwrap(),
        )
    };
    let digits = table(100, |row| {
        [Value::text(format!("90071992547410{row:02}")), Value::Integer(row as i64), Value::Null]
    });
    assert_eq!((with(&digits, r#"["9007199254741007"]"#), digits.visited.get()), ("a=7".to_owned(), 1));
    assert_eq!(with(&digits, "[9007199254741007]"), "a=7");
    let bytes =
        table(100, |row| [Value::Bytes(vec![0, row as u8].into()), Value::Integer(row as i64), Value::Null]);
    assert_eq!(with(&bytes, r#"["AAE="]"#), "a=1");
}

#[test]
fn failures_are_counted_once_per_row() {
    let failures = |text| select(text, Some(&small()), 1 << 20).unwrap().failures();
    let counts =
        |text| failures(text).into_iter().map(|(reason, count, _)| (reason, count)).collect::<Vec<_>>();
    assert_eq!(
        failures("SELECT 1 / a, 2 / a FROM v"),
        [("NULL for a value that failed", 1, "division by zero".into())]
    );
    assert_eq!(counts("SELECT k FROM v WHERE k = 1"), [("WHERE failed", 5)]);
    assert_eq!(counts("SELECT k FROM v WHERE k = 'z'"), []);
    assert_eq!(counts("SELECT SUM(k), AVG(k) FROM v"), [("left out of an aggregate", 5)]);
    assert_eq!(counts("SELECT k FROM v GROUP BY k HAVING 1 / SUM(a) > 0"), [("HAVING failed", 1)]);
}

#[test]
fn a_select_without_a_source_has_one_row_or_fails() {
    let constant = |text| select(text, None, 1 << 20).map(|mut rows| drain(&mut *rows));
    assert_eq!(constant("SELECT 1 + 1 AS two, COUNT(*) AS n").as_deref(), Ok("two=2 n=1"));
    assert_eq!(constant("SELECT 1 AS one WHERE FALSE").as_deref(), Ok(""));
    assert!(constant("SELECT 1 / (COUNT(*) - 1)").unwrap_err().contains("division by zero"));
    assert!(constant("SELECT a").is_err() && constant("SELECT *").is_err());
}

#[test]
fn unknown_columns_and_positions_are_refused() {
    let error = |text| select(text, Some(&small()), 1 << 20).unwrap_err();
    assert!(error("SELECT total FROM v").starts_with("the view v has no column total: it has k, a, b"));
    assert_eq!(
        error("SELECT * FROM v ORDER BY 4"),
        "ORDER BY 4 is not a position in the select list: use 1 to 3"
    );
}

fn user(row: usize) -> [Value<'static>; 3] {
    [Value::text(format!("user-{row}")), Value::Integer(row as i64), Value::Float(row as f64 / 7.0)]
}

#[test]
fn limits_bound_the_scan_and_the_memory() {
    let source = table(20_000, user);
    assert_eq!(answer("SELECT a FROM v WHERE a > 5 LIMIT 1 OFFSET 1", &source), "a=7");
    assert_eq!(source.visited.take(), 8);
    assert_eq!(answer("SELECT a FROM v WHERE a > 5 AND k = 'user-9'", &source), "a=9");
    assert_eq!(source.visited.take(), 1);
    let mut top = select("SELECT a FROM v ORDER BY b DESC LIMIT 2", Some(&source), 1000).unwrap();
    assert_eq!(drain(&mut *top), "a=19999; a=19998");
    for text in [
        "SELECT * FROM v",
        "SELECT * FROM v ORDER BY a",
        "SELECT DISTINCT k FROM v",
        "SELECT k FROM v GROUP BY k",
    ] {
        source.visited.take();
        let error = select(text, Some(&source), 10_000).unwrap_err();
        assert!(
            error.starts_with("this SELECT needs more than 10000 bytes of memory: add a WHERE"),
            "{error}"
        );
        assert!(source.visited.get() < 1000, "{text}");
    }
}

#[test]
fn a_large_snapshot_is_compact_and_shrinks_as_it_is_read() {
    const ROWS: usize = 50_000;
    let mut rows =
        select("SELECT * FROM v", Some(&table(ROWS, |row| user(row + 950_000))), 28 * ROWS).unwrap();
    let (held, mut count) = (rows.held_bytes(), 0);
    println!("{} bytes per row", held as f64 / ROWS as f64);
    while let page @ [_, ..] = &rows.next_page(100_000)[..] {
        assert!(page.iter().map(|row| row.len()).sum::<usize>() < 100_200);
        count += page.len();
        assert!(rows.held_bytes() < held - held * count / ROWS + 70_000);
    }
    assert_eq!((count, rows.held_bytes()), (ROWS, 0));
}

fn sort_value() -> impl Strategy<Value = Value<'static>> {
    prop_oneof![
        Just(Value::Null),
        (-3i64..3).prop_map(Value::Integer),
        (-3i64..3).prop_map(|offset| Value::Integer((1 << 60) + offset)),
        (-9i32..9).prop_map(|halves| Value::Float(f64::from(halves) / 2.0)),
        (-30i64..30).prop_map(|tenths| Value::Decimal(Decimal::new(tenths.into(), 1).unwrap())),
        (-9i64..9)
            .prop_map(|micros| Value::Timestamp(chrono::DateTime::from_timestamp_micros(micros).unwrap())),
        "(abcdefg)?[ab\\x00ü]{0,2}".prop_map(Value::text),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 40, ..hstream_testkit::sample::seeded() })]

    #[test]
    fn order_and_limit_equal_a_stable_sort(
        keys in prop::collection::vec(sort_value(), 0..900),
        is_descending: bool,
        limit in prop_oneof![1usize..20, 200usize..1000],
        offset in 0usize..5,
    ) {
        let source = table(keys.len(), |row| [keys[row].clone(), Value::Integer(row as i64), Value::Null]);
        let mut rows: Vec<usize> = (0..keys.len()).collect();
        // `total_order` puts NULL last, which is the default of an ascending key.
        rows.sort_by(|left, right| {
            let order = keys[*left].total_order(&keys[*right]);
            if is_descending { order.reverse() } else { order }
        });
        let expected: Vec<_> = rows.iter().skip(offset).take(limit).map(|row| format!("a={row}")).collect();
        let direction = if is_descending { "DESC" } else { "ASC" };
        let text = format!("SELECT a FROM v ORDER BY k {direction} LIMIT {limit} OFFSET {offset}");
        prop_assert_eq!(answer(&text, &source), expected.join("; "));
    }
}
