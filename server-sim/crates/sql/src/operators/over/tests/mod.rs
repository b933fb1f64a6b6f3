//! Tests of the cost, the errors and the stored formats of window functions.

mod model;
mod properties;
mod sort_bytes;
mod statements;

use super::frame::Rows;
use super::functions::Functions;
use super::node;
use super::reader::{Incoming, Reader, Timing};
use super::row::Stage;
use super::store::{Journal, PAGE, Store};
use super::updating::MAX_RECOMPUTED_ROWS;
use crate::logical::operator_plans::{Frame, TimeOptions};
use crate::operators::flow::{END, Output};
use crate::operators::group_by::pipeline_node::tests::harness::{Harness, push};
use crate::operators::node::{Mode, Outcome};
use model::{Function, Query, Row};

fn harness(query: &Query, mode: Mode) -> Harness {
    let query = query.clone();
    Harness::new(move || node(query.plan(), mode).unwrap().0)
}

fn input_of(rows: &[Row], time: impl Fn(&Row) -> i64) -> Output {
    let mut input = Output::default();
    rows.iter().for_each(|row| push(&mut input, None, time(row), &row.json()));
    input
}

/// Rows of one partition, with `t` and `x` equal to their number.
fn numbered(numbers: impl IntoIterator<Item = usize>) -> Vec<Row> {
    numbers.into_iter().map(|n| Row { k: 1, t: Some(n as i64), x: Some(n as i64), n }).collect()
}

fn of(functions: &[Function]) -> Query {
    Query { functions: functions.to_vec(), ..Query::default() }
}

fn top(limit: u64) -> Query {
    Query { top: Some(limit), is_descending: true, ..of(&[Function::RowNumber]) }
}

fn with_ids(rows: &[Row]) -> Vec<(usize, String)> {
    rows.iter().map(|row| (row.n, row.json())).collect()
}

/// Runs a step, and returns its numbers of rows, deletions and state changes.
fn counts(operator: &mut Harness, input: Output) -> Result<[usize; 3], String> {
    let (flow, mut outcome) = (input.finish(), Outcome::default());
    operator.node.step(&[flow.input(&flow.batches(), 0)], &mut outcome).map_err(|error| error.text)?;
    let flow = outcome.rows.finish();
    Ok([flow.records.len(), flow.deleted.len(), outcome.changes.len()])
}

#[test]
fn a_new_top_row_is_journalled_alone() {
    // The second change is the header.
    for (limit, is_rank_unused, expected) in
        [(10, false, [10, 0, 2]), (10, true, [1, 1, 2]), (1, true, [1, 0, 2])]
    {
        let mut operator = harness(&Query { is_rank_unused, ..top(limit) }, Mode::Continuous);
        operator.run(input_of(&numbered(5..30), |_| 0), 0);
        assert_eq!(counts(&mut operator, input_of(&numbered([30]), |_| 0)), Ok(expected));
        assert_eq!(counts(&mut operator, input_of(&numbered([1]), |_| 0)), Ok([0, 0, 0]));
    }
}

#[test]
fn a_finite_top_keeps_only_its_rows() {
    for function in [Function::RowNumber, Function::Rank, Function::DenseRank] {
        let mut operator = harness(&Query { functions: vec![function], ..top(3) }, Mode::Finite);
        operator.run(input_of(&numbered(0..2000), |_| 0), 0);
        assert!(operator.node.held_bytes() < 2000, "{}", operator.node.held_bytes());
    }
}

#[test]
fn long_frames_add_each_row_a_few_times() {
    let frames =
        [Frame::Rows(None, None), Frame::Range(None), Frame::Rows(Some(0), None), Frame::Range(Some(9000))];
    let query = of(&frames.map(|frame| Function::Aggregate("SUM", frame)));
    let plan = query.plan();
    let mut functions = Functions::new(&plan, true, true);
    let mut store = Store::<()>::new(Journal::Off, false);
    let (flow, mut outcome) = (input_of(&numbered(0..4000), |_| 0).finish(), Outcome::default());
    let (mut reader, mut slots) = (Reader::new(&plan, Timing::Required), Vec::new());
    let take = |row: &mut Incoming<'_>, _: &mut _| slots.push(store.add_row(Stage::Joined, &row.parts(), 0));
    reader.read(&flow.input(&flow.batches(), 0), &mut functions, &mut outcome.errors, take).unwrap();
    let rows = Rows { slab: &store.rows, slots: &slots.into(), first: 0, partition: 0 };
    functions.reset(0);
    (0..4000).for_each(|number| functions.write_values(&rows, number, &mut Vec::new(), &mut outcome.errors));
    assert!(functions.take_work() < 4000 * 20);
}

#[test]
fn a_float_sum_over_a_long_frame_does_not_depend_on_restarts() {
    let query = Query {
        is_arrival_order: true,
        ..of(&[Function::Aggregate("SUM", Frame::Rows(Some(-99), Some(0)))])
    };
    let [restarted, other] = [true, false].map(|restarts| {
        let mut operator = harness(&query, Mode::Continuous);
        for step in 0..20 {
            let row = |n: i32| format!(r#"{{"t": 1, "x": {}}}"#, 0.1 * 3_f64.powi((step * 13 + n) % 29));
            operator.append(1, &(0..13).map(row).collect::<Vec<_>>());
            restarts.then(|| operator.restart());
        }
        assert_eq!(operator.states.len(), 2 + 99);
        operator.take()
    });
    assert_eq!(restarted, other);
}

#[test]
fn a_running_distinct_count_stores_and_deletes_its_pages() {
    let options = TimeOptions { ttl: Some(10), ..TimeOptions::default() };
    let query = Query {
        is_arrival_order: true,
        options,
        ..of(&[Function::Aggregate("COUNT DISTINCT", Frame::Range(None))])
    };
    let mut operator = harness(&query, Mode::Continuous);
    for rows in [0..3000, 2000..3001] {
        operator.run(input_of(&numbered(rows), |_| 1), 1);
        operator.restart();
    }
    assert!(operator.take().last().unwrap().ends_with(" f0=3001"));
    assert!(operator.states.keys().any(|key| key[0] == PAGE));
    assert_eq!(operator.node.wait_ms(), Some(10));
    operator.run(Output::default(), 11);
    assert_eq!((operator.states.len(), operator.node.wait_ms()), (1, None));
}

#[test]
fn a_bounded_frame_updates_a_large_partition_and_a_rank_is_refused() {
    let rows = with_ids(&numbered(0..MAX_RECOMPUTED_ROWS));
    for (function, expected) in
        [(Function::Aggregate("SUM", Frame::Rows(Some(-9), Some(0))), Some(10)), (Function::Rank, None)]
    {
        let mut operator = harness(&Query { has_updating_input: true, ..of(&[function]) }, Mode::Continuous);
        operator.update(0, &rows);
        operator.restart();
        let mut input = Output::default();
        push(&mut input, Some(b"new"), 0, r#"{"k": 1, "t": 50.5, "x": 1000}"#);
        match counts(&mut operator, input) {
            Ok(counts) => assert_eq!(Some(counts), expected.map(|rows| [rows, 0, 2])),
            Err(text) => assert!(
                expected.is_none() && text.contains("has more than 1000 rows: limit a rank"),
                "{text}"
            ),
        }
    }
}

#[test]
fn a_top_drops_settled_rows_and_expires_over_updating_input() {
    let options = TimeOptions { ttl: Some(100), ..TimeOptions::default() };
    let mut operator = harness(&Query { has_updating_input: true, options, ..top(2) }, Mode::Continuous);
    for (id, json) in with_ids(&numbered(0..50)) {
        let mut input = Output::default();
        push(&mut input, Some(&[id as u8]), 200, &json);
        input.settle(&[id as u8]);
        operator.run(input, 200);
    }
    assert_eq!((operator.current().len(), operator.states.len()), (2, 4));
    operator.restart();
    assert_eq!(operator.node.wait_ms(), Some(100));
    operator.run(Output::default(), 300);
    assert_eq!((operator.current().len(), operator.states.len(), operator.node.held_bytes()), (0, 1, 0));
}

#[test]
fn rows_wait_for_the_watermark_and_bad_rows_are_reported() {
    let options = TimeOptions { grace: Some(10), idle_timeout: Some(1000), ttl: None };
    let query = Query { options, ..of(&[Function::Aggregate("SUM", Frame::Rows(Some(-1), Some(0)))]) };
    let mut operator = harness(&query, Mode::Continuous);
    let sums = |operator: &mut Harness| {
        operator.take().iter().map(|row| row.rsplit('=').next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    operator.append(
        100,
        &[r#"{"t": 60, "x": 2}"#, r#"{"t": 50, "x": 1}"#, r#"{"t": 90, "x": "a"}"#, r#"{"t": 95, "x": 8}"#],
    );
    assert_eq!(sums(&mut operator), ["1", "3"]);
    operator.append(100, &[r#"{"t": 60, "x": 9}"#, r#"{"x": 9}"#, r#"{"t": 85, "x": 4}"#]);
    operator.restart();
    let wait = operator.node.wait_ms().unwrap() as i64;
    operator.run(Output::default(), 100 + wait - 1);
    assert_eq!(sums(&mut operator), [""; 0]);
    operator.run(Output::default(), 100 + wait);
    assert_eq!(sums(&mut operator), ["6", "4", "8"]);
    let reasons: Vec<_> = operator.errors.iter().map(|(reason, _)| *reason).collect();
    assert_eq!(reasons, ["left out of an aggregate", "late", "no time"]);
    operator.run(Output::default(), END);
    assert_eq!(operator.watermark, END);
}

/// Continues with another `TTL`, as `CREATE OR REPLACE` does.
fn replaced(old: &Harness, query: &Query, ttl: Option<i64>, now: i64) -> Harness {
    let query = Query { options: TimeOptions { ttl, ..query.options }, ..query.clone() };
    let (mut new, mut states) = (harness(&query, Mode::Continuous), old.states.clone());
    states.retain(|key, state| new.node.restore(key, state).unwrap());
    new.states = states;
    new.run(Output::default(), now);
    new.restart();
    new
}

#[test]
fn a_new_ttl_starts_when_the_statement_is_replaced() {
    for query in [top(1), Query { is_arrival_order: true, is_descending: false, ..top(1) }] {
        let mut operator = harness(&query, Mode::Continuous);
        operator.run(input_of(&numbered([5]), |_| 5), 5);
        for (ttl, now) in [(Some(50), 1000), (None, 1010), (Some(100), 2000), (Some(200), 2000)] {
            operator = replaced(&operator, &query, ttl, now);
            assert_eq!(operator.node.wait_ms(), ttl.map(i64::unsigned_abs));
        }
        operator.run(input_of(&numbered([4]), |_| 2199), 2199);
        assert_eq!(operator.take().len(), 0);
        operator.run(input_of(&numbered([3]), |_| 2399), 2399);
        assert_eq!(operator.take().len(), 1);
    }
}

#[test]
fn a_shorter_grace_releases_the_restored_rows() {
    let query = of(&[Function::RowNumber]);
    let mut operator = harness(&query, Mode::Continuous);
    operator.run(input_of(&numbered([3, 1, 8, 9]), |_| 9), 9);
    assert_eq!(operator.take().len(), 0);
    let query = Query { options: TimeOptions { grace: Some(1), ..query.options }, ..query };
    assert_eq!(replaced(&operator, &query, Some(100), 9).take().len(), 2);
}

#[test]
fn stored_formats_do_not_change() {
    let options = TimeOptions { grace: Some(0), ttl: Some(1000), idle_timeout: None };
    let running = [Function::Rank, Function::Offset(1), Function::Aggregate("SUM", Frame::Range(None))];
    let queries = [
        ("first row", Query { is_arrival_order: true, is_descending: false, ..top(1) }),
        ("top", top(2)),
        ("top over updating input", Query { has_updating_input: true, options, ..top(1) }),
        ("event time", Query { options, ..of(&running) }),
        ("window", Query { is_per_window: true, ..top(1) }),
    ];
    let mut stored = String::new();
    for (name, query) in queries {
        let mut operator = harness(&query, Mode::Continuous);
        let mut input = Output::default();
        for n in 1..5 {
            push(&mut input, query.has_updating_input.then_some(&[n]), 9, &format!(r#"{{"t": {n}}}"#));
        }
        query.has_updating_input.then(|| input.settle(&[4]));
        operator.run(input, 9);
        stored += &format!("# {name}\n{}\n", operator.stored().join("\n"));
        operator.restart();
    }
    assert_eq!(stored, include_str!("format-1.txt"));
}
