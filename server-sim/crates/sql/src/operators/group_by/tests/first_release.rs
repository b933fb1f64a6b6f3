//! Tests of queries that chose the first dialect. The expected results are those of release 0.6 Views.

use crate::Sql;
use crate::testing::*;
use bytes::Bytes;
use hstream_query::engine::{Action, Context, Dialect, Operator, Query, QueryCreation, Rows, Step};
use hstream_query::{Engine, WithDefaultDialect};
use std::sync::Arc;

const MINUTE: i64 = 60_000;
/// The start of a minute.
const NOW: i64 = 1_800_000_000_000;
const FINAL: &str =
    "CREATE STREAM r AS SELECT COUNT(*) AS n, window_start FROM TUMBLE(s, at, INTERVAL 1 MINUTE) EMIT FINAL;";
const VIEW: &str = "CREATE VIEW v AS SELECT COUNT(*) AS n FROM TUMBLE(s, at, INTERVAL 1 MINUTE);";

fn query(text: &str) -> Query {
    match Sql.parse(text, &Context::new(Dialect::FIRST)).unwrap() {
        Action::CreateQuery(QueryCreation { query, .. }) => query,
        other => panic!("{other:?}"),
    }
}

/// Plans a stored query that has not chosen its dialect, on a node with or without `--sql-dialect 1`.
fn stored(text: &str, has_flag: bool) -> Box<dyn Operator> {
    let engine: Arc<dyn Engine> = Arc::new(Sql);
    let engine = if has_flag { WithDefaultDialect::wrap(engine, Dialect::FIRST) } else { engine };
    engine.plan(&query(text), &Context::new(Dialect::FIRST)).unwrap()
}

fn chosen(text: &str) -> Box<dyn Operator> {
    let mut context = Context::new(Dialect::FIRST);
    context.chose_first_dialect = true;
    Sql.plan(&query(text), &context).unwrap()
}

/// Appends one row at [`NOW`].
fn append(operator: &mut dyn Operator, shard: u64, json: &str) -> Step {
    let records = [object(json)];
    operator.step(&[Rows { shard, ..batch_at(NOW as u64, &records) }], NOW as u64).unwrap()
}

fn row(minute: i64) -> String {
    format!(r#"{{"at": {}}}"#, NOW + minute * MINUTE)
}

/// Returns each result as its window and the seconds until it is emitted, both from [`NOW`], and its count.
fn emitted(step: &Step, now: u64) -> Vec<(i64, i64, i64)> {
    let parse = |text: String| {
        let words: Vec<&str> = text.split_whitespace().collect();
        let start = chrono::DateTime::parse_from_rfc3339(words[1]).unwrap().timestamp_millis();
        ((start - NOW) / MINUTE, (now as i64 - NOW) / 1000, words[0].parse().unwrap())
    };
    step.results.iter().map(values).map(parse).collect()
}

/// Runs the steps that are due without further rows.
fn wait(operator: &mut dyn Operator) -> Vec<(i64, i64, i64)> {
    let next = || {
        let now = operator.due_ms()?.max(NOW as u64);
        Some(emitted(&operator.step(&[], now).unwrap(), now))
    };
    std::iter::from_fn(next).take(10).flatten().collect()
}

#[test]
fn the_newest_row_sets_a_clock_that_keeps_running() {
    for (minutes, expected) in [
        (&[-50, -40, -30][..], &[(-50, 0, 1), (-40, 0, 1), (-30, 120, 1)][..]),
        (&[-5000, -4000, -10], &[(-5000, 0, 1), (-4000, 0, 1), (-10, 120, 1)]),
        (&[-10, -2, -10], &[(-10, 0, 1), (-2, 120, 1)]),
        (&[-30, -29], &[(-30, 60, 1), (-29, 120, 1)]),
        (&[-10, 5], &[(-10, 0, 1), (5, 420, 1)]),
    ] {
        for mut operator in [chosen(FINAL), stored(FINAL, true)] {
            let steps = minutes.iter().map(|minute| append(&mut *operator, 7, &row(*minute)));
            let mut results: Vec<_> = steps.flat_map(|step| emitted(&step, NOW as u64)).collect();
            results.extend(wait(&mut *operator));
            assert_eq!(results, expected, "{minutes:?}");
        }
    }
}

#[test]
fn the_slowest_shard_sets_the_clock() {
    let mut operator = chosen(FINAL);
    append(&mut *operator, 1, &row(-50));
    assert!(append(&mut *operator, 2, &row(-10)).results.is_empty());
    assert_eq!(wait(&mut *operator), [(-50, 120, 1), (-10, 2520, 1)]);
}

#[test]
fn the_flag_of_the_node_that_continues_a_stored_query_applies() {
    for (had_flag, has_flag) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut before, mut states) = (stored(FINAL, had_flag), States::new());
        change(&mut states, append(&mut *before, 7, &row(-30)));
        let mut after = restarted(stored(FINAL, has_flag), &*before, &states);
        assert_eq!(wait(&mut *after), Vec::from_iter(has_flag.then_some((-30, 120, 1))), "{had_flag}");
    }
}

#[test]
fn a_view_has_the_default_grace_period_and_keeps_its_groups_when_the_flag_changes() {
    let read = parsed("SELECT n FROM v ORDER BY window_start").unwrap();
    let Action::Select { query: read, .. } = read else { panic!("{read:?}") };
    for (had_flag, has_flag, expected) in
        [(true, true, " 1 2"), (false, true, " 1 2"), (true, false, " 1 2"), (false, false, " 2 2")]
    {
        let (mut before, mut states) = (stored(VIEW, had_flag), States::new());
        for minute in [-10, -2] {
            change(&mut states, append(&mut *before, 7, &row(minute)));
        }
        let mut after = restarted(stored(VIEW, has_flag), &*before, &states);
        for minute in [-2, -10] {
            append(&mut *after, 7, &row(minute));
        }
        let counts: String = after.select(&read).unwrap().iter().map(|row| field_values(row)).collect();
        assert_eq!(counts, expected, "{had_flag} {has_flag}");
    }
}

#[test]
fn numbers_that_look_like_dates_are_milliseconds() {
    for json in [r#"{"at": 20260105}"#, r#"{"at": 46027}"#] {
        assert_eq!(dropped(&append(&mut *chosen(FINAL), 7, json)), []);
        assert_eq!(dropped(&append(&mut *stored(FINAL, false), 7, json))[0].0, "no time");
    }
    assert_eq!(dropped(&append(&mut *chosen(FINAL), 7, r#"{"at": 1700000000}"#))[0].0, "no time");
}

#[test]
fn decimal_keys_are_exact_and_stored_as_labelled_objects() {
    let text = "CREATE STREAM r AS SELECT p, COUNT(*) AS n FROM s GROUP BY p;";
    let mut operator = chosen(text);
    for digits in ["12345678901234567890.12", "12345678901234567890.13", "12.50", "12"] {
        let label = format!(r#"{{"$numberDecimal":"{digits}"}}"#);
        let step = append(&mut *operator, 7, &format!(r#"{{"p": {label}}}"#));
        let result = shown(&step.results[0]);
        assert!(
            result.contains(&format!(r#""p":{label}"#)) && result.contains(r#"{"$numberLong":"1"}"#),
            "{result}"
        );
        let key = Bytes::from([&[6, label.len() as u8], label.as_bytes()].concat());
        assert!(step.changes.iter().any(|(stored, _)| stored.ends_with(&key)), "{digits}");
    }
    // Release 0.6 Joins has stored such groups under a FLOAT.
    let step = append(&mut *stored(text, false), 7, r#"{"p": {"$numberDecimal": "12.50"}}"#);
    assert_eq!(plain(&step.results[0]), "12.5: p=12.5 n=1");
}
