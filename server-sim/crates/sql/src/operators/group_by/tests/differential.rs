//! Differential tests with generated queries and rows. For any division into steps, each group's last result must match
//! SQLite.

use crate::testing::*;
use crate::values::Value;
use bytes::Bytes;
use chrono::DateTime;
use hstream_testkit::sample;
use proptest::prelude::*;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, params_from_iter};
use std::collections::BTreeMap;

/// Values of the columns `k`, `a` and `b`, and a time in seconds.
type Row = ([Value<'static>; 3], i64);

const COLUMNS: [&str; 3] = ["k", "a", "b"];

fn row() -> impl Strategy<Value = Row> {
    let number = prop_oneof![
        // Sums of these values are exact in any order.
        4 => (-5..5_i64).prop_map(Value::Integer),
        2 => (-9..9_i32).prop_map(|half| Value::of_number(f64::from(half) / 2.0)),
        1 => Just(Value::Integer(1 << 40)),
        1 => Just(Value::Null),
    ];
    let text = prop::sample::select(vec![Value::text("x"), Value::text("y"), Value::text("ü"), Value::Null]);
    (-2..2_i64, number, text, 0..90_i64)
        .prop_map(|(key, number, text, time)| ([Value::Integer(key), number, text], time))
}

/// A query in both dialects.
#[derive(Debug, Clone)]
struct Query {
    ours: String,
    theirs: String,
}

const AGGREGATES: [&str; 14] = [
    "COUNT(*)",
    "COUNT(a)",
    "COUNT(b)",
    "SUM(a)",
    "AVG(a)",
    "MIN(a)",
    "MAX(a)",
    "MIN(b)",
    "MAX(b)",
    "COUNT(DISTINCT a)",
    "COUNT(DISTINCT b)",
    "SUM(a + k)",
    "MAX(a) - MIN(a)",
    "SUM(a) + COUNT(*) * 2",
];
const FILTERS: [&str; 6] = ["a > 0", "a IS NOT NULL", "b <> 'x'", "k IN (0, 1)", "a > 0 OR b = 'x'", "1 = 1"];

fn aggregates() -> impl Strategy<Value = String> {
    prop::sample::subsequence(AGGREGATES.to_vec(), 1..5).prop_map(|aggregates| aggregates.join(", "))
}

fn plain_query() -> impl Strategy<Value = Query> {
    let by = prop::sample::select(vec!["k", "b", "a", "k, b", "k + 1", "ABS(k), b"]);
    (aggregates(), prop::sample::select(FILTERS.to_vec()), by).prop_map(|(aggregates, filter, by)| {
        let text = format!("SELECT {by}, {aggregates} FROM s WHERE {filter} GROUP BY {by}");
        Query { ours: text.clone(), theirs: text }
    })
}

/// Generates a query with windows by append time or by a column.
fn windowed_query(time: &'static str) -> impl Strategy<Value = Query> {
    let condition = prop::sample::select(vec!["COUNT(*) > 1", "MAX(a) > 0", "1 = 1"]);
    let filter = prop::sample::select(FILTERS.to_vec());
    (aggregates(), filter, condition, 0..3, 1..30_i64, 1..4_i64).prop_map(
        move |(aggregates, filter, condition, kind, length, steps)| {
            let shown = |time: &str| format!("strftime('%Y-%m-%dT%H:%M:%SZ', {time}, 'unixepoch')");
            let (from, theirs) = if kind == 2 {
                let marked = format!(
                    "SELECT *, COALESCE(t - LAG(t) OVER (PARTITION BY k ORDER BY t) > {length}, 1) AS is_new FROM s WHERE {filter}"
                );
                let numbered = "SELECT *, SUM(is_new) OVER (PARTITION BY k ORDER BY t ROWS UNBOUNDED PRECEDING) AS n FROM marked";
                let (first, last) = (shown("MIN(t)"), shown("MAX(t)"));
                (
                    format!("SESSION(s, {time}INTERVAL {length} SECONDS)"),
                    format!(
                        "WITH marked AS ({marked}), numbered AS ({numbered}) SELECT k, {aggregates}, {first}, {last} FROM numbered GROUP BY k, n HAVING {condition}"
                    ),
                )
            } else {
                let steps = if kind == 0 { 1 } else { steps };
                // Some window sizes are not a multiple of the step.
                let size = length * steps + if kind == 0 { 0 } else { length / 2 };
                let start = format!("(t / {length} - back) * {length}");
                let (first, last) = (shown(&start), shown(&format!("{start} + {size}")));
                let from = match kind {
                    0 => format!("TUMBLE(s, {time}INTERVAL {size} SECONDS)"),
                    _ => format!("HOP(s, {time}INTERVAL {size} SECONDS, INTERVAL {length} SECONDS)"),
                };
                let backs = "WITH backs(back) AS (VALUES (0), (1), (2), (3))";
                let theirs = format!(
                    "{backs} SELECT k, {aggregates}, {first}, {last} FROM s, backs WHERE ({filter}) AND {start} + {size} > t GROUP BY k, {start} HAVING {condition}"
                );
                (from, theirs)
            };
            let ours =
                format!("SELECT k, {aggregates} FROM {from} WHERE {filter} GROUP BY k HAVING {condition} EMIT FINAL");
            Query { ours, theirs }
        },
    )
}

/// SQLite's result for the rows, formatted like [`values`].
fn answers(rows: &[Row], text: &str) -> Vec<String> {
    let database = Connection::open_in_memory().unwrap();
    database.execute_batch("CREATE TABLE s (k, a, b, t)").unwrap();
    for (row, time) in rows {
        let values = row.iter().map(|value| match value {
            Value::Integer(number) => (*number).into(),
            Value::Float(number) => (*number).into(),
            Value::Text(text) => text.to_string().into(),
            _ => rusqlite::types::Value::Null,
        });
        let values = values.chain([(*time).into()]);
        database.execute("INSERT INTO s VALUES (?, ?, ?, ?)", params_from_iter(values)).unwrap();
    }
    let mut statement = database.prepare(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    let columns = statement.column_count();
    let mut rows = statement.query([]).unwrap();
    let mut answers = Vec::new();
    while let Some(row) = rows.next().unwrap() {
        let values = (0..columns).map(|column| match row.get_ref_unwrap(column) {
            ValueRef::Integer(number) => Value::Integer(number),
            ValueRef::Real(number) => Value::Float(number),
            ValueRef::Text(text) => Value::text(str::from_utf8(text).unwrap()),
            _ => Value::Null,
        });
        answers.push(values.map(|value| format!(" {}", value.to_text())).collect());
    }
    answers.sort();
    answers
}

fn encoded((row, time): &Row) -> Bytes {
    let time = Value::Timestamp(DateTime::from_timestamp(*time, 0).unwrap()).to_json();
    let members = COLUMNS.iter().copied().zip(row.iter().map(Value::to_json));
    object(&Value::object(members.chain([("t", time)])).to_text())
}

/// The last result for each key and window after steps of these sizes. The query restarts from stored state before some
/// steps.
fn last_results(text: &str, rows: &[Row], cuts: &[usize]) -> Vec<String> {
    let (mut last, mut rest, mut watermark) = (BTreeMap::new(), rows, 0);
    let (mut operator, mut states) = (operator(text), BTreeMap::new());
    for size in cuts.iter().copied().chain([usize::MAX, 0]) {
        let (now, later) = rest.split_at(size.min(rest.len()));
        rest = later;
        let records: Vec<[Bytes; 1]> = now.iter().map(|row| [encoded(row)]).collect();
        let batches: Vec<_> = records
            .iter()
            .zip(now)
            .map(|(record, (_, time))| batch_at(*time as u64 * 1000, record))
            .collect();
        watermark = batches.iter().map(|batch| batch.time_ms).max().unwrap_or(watermark).max(watermark);
        if size % 3 == 0 {
            operator = restarted(crate::testing::operator(text), &*operator, &states);
        }
        // The final step closes all windows.
        let time = if size == 0 { 1_000_000_000 } else { watermark };
        let step = operator.step(&batches, time).unwrap();
        assert_eq!(step.dropped, []);
        for result in &step.results {
            let values = values(result);
            let window = values.split(' ').rev().take(2).filter(|value| value.ends_with('Z'));
            last.insert((result.key.clone(), window.collect::<String>()), values.clone());
        }
        change(&mut states, step);
    }
    let mut last: Vec<String> = last.into_values().collect();
    last.sort();
    last
}

proptest! {
    #![proptest_config(ProptestConfig { cases: sample::some_or_all(32, 4096), ..sample::seeded() })]

    #[test]
    fn the_last_result_of_each_group_is_that_of_all_rows(
        rows in prop::collection::vec(row(), 1..40),
        query in plain_query(),
        cuts in prop::collection::vec(1..12_usize, 20),
    ) {
        let last = last_results(&query.ours, &rows, &cuts);
        prop_assert_eq!(last, answers(&rows, &query.theirs), "{}", &query.ours);
    }

    #[test]
    fn windows_by_append_time_have_the_rows_of_their_time(
        mut rows in prop::collection::vec(row(), 1..40),
        query in windowed_query(""),
        cuts in prop::collection::vec(1..12_usize, 20),
    ) {
        rows.sort_by_key(|(_, time)| *time);
        let last = last_results(&query.ours, &rows, &cuts);
        prop_assert_eq!(last, answers(&rows, &query.theirs), "{}", &query.ours);
    }

    #[test]
    fn windows_by_a_column_take_rows_in_any_order(
        rows in prop::collection::vec(row(), 1..40),
        query in windowed_query("t, "),
        cuts in prop::collection::vec(1..12_usize, 20),
    ) {
        // No row is more than 90 seconds late.
        let ours = format!("{} WITH (GRACE = INTERVAL 90 SECONDS)", query.ours);
        let last = last_results(&ours, &rows, &cuts);
        prop_assert_eq!(last, answers(&rows, &query.theirs), "{}", &ours);
    }
}
