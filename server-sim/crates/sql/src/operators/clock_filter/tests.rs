//! Compares the operator with its condition, evaluated anew at each instant.

use super::{ClockFilter, can_follow_clock};
use crate::binding::{self, Purpose};
use crate::expressions::Expression;
use crate::operators::flow::{Flow, Output};
use crate::operators::group_by::pipeline_node::tests::harness::{push, query};
use crate::operators::node::{Node, Outcome};
use crate::testing::States;
use crate::values::Value;
use crate::values::record::Column;
use bytes::Bytes;
use chrono::DateTime;
use hstream_query::PARTS;
use hstream_query::engine::{Context, Dialect};
use std::collections::BTreeSet;

/// 2026-03-26 00:00 UTC. The end of a month and a change to summer time follow.
const START: i64 = 1_774_483_200_000;
const HOUR: i64 = 3_600_000;

fn bound(condition: &str) -> (Vec<Column>, (Expression, String)) {
    let query = query(&format!("SELECT 1 FROM s WHERE {condition}"), false);
    let select = binding::select(&query, &Context::new(Dialect::STANDARD), Purpose::Stream);
    let select = select.unwrap_or_else(|error| panic!("{condition}: {error}"));
    (select.columns, select.filter.unwrap())
}

fn text(time: i64) -> String {
    DateTime::from_timestamp_millis(time).unwrap().to_rfc3339()
}

struct Filter {
    condition: &'static str,
    node: ClockFilter,
    states: States,
    shown: BTreeSet<Bytes>,
    steps: usize,
}

impl Filter {
    fn new(condition: &'static str, has_updating_input: bool) -> Filter {
        let (columns, filter) = bound(condition);
        let node = ClockFilter::new(&columns, filter, has_updating_input).unwrap();
        Filter { condition, node, states: States::new(), shown: BTreeSet::new(), steps: 0 }
    }

    fn run(&mut self, input: Output, now: i64) {
        let mut input = input.finish();
        loop {
            let mut outcome = Outcome::default();
            self.node.step(&[input.input(&input.batches(), now)], &mut outcome).unwrap();
            let Flow { ids, deleted, .. } = outcome.rows.finish();
            assert_eq!(ids.iter().chain(&deleted).collect::<BTreeSet<_>>().len(), ids.len() + deleted.len());
            self.shown.retain(|id| !deleted.contains(id));
            self.shown.extend(ids);
            let step = outcome.errors.into_step(outcome.changes.finish());
            assert_eq!(step.dropped, [], "{}", self.condition);
            crate::testing::change(&mut self.states, step);
            (input, self.steps) = (Flow::default(), self.steps + 1);
            if !self.node.is_busy() {
                return;
            }
        }
    }

    fn restart(&mut self) {
        let mut parts = States::new();
        for part in 0..PARTS {
            self.node
                .part(part, &mut |key, state| drop(parts.insert(key.to_vec().into(), state.to_vec().into())));
        }
        assert_eq!(parts, self.states);
        self.node = Filter::new(self.condition, self.node.has_updating_input).node;
        self.states.iter().for_each(|(key, state)| assert!(self.node.restore(key, state).unwrap()));
    }
}

#[test]
fn rows_enter_and_leave_when_the_condition_changes() {
    for condition in [
        "at > NOW() - INTERVAL 5 HOUR",
        "at >= NOW() - INTERVAL 5 HOUR",
        "at + INTERVAL 2 DAY < NOW()",
        "at BETWEEN NOW() - INTERVAL 1 DAY AND NOW()",
        "NOW() NOT BETWEEN at AND at + INTERVAL 7 HOUR",
        "NOW() - at < INTERVAL 30 HOUR",
        "at >= DATE_TRUNC('day', NOW())",
        "at >= DATE_TRUNC('day', NOW(), 'Europe/Berlin')",
        "CAST(at AS DATE) IN (CURRENT_DATE, CURRENT_DATE - 2)",
        "CAST(at AS DATE) = CAST(NOW() AT TIME ZONE 'Europe/Berlin' AS DATE)",
        "at > NOW() - INTERVAL 1 MONTH",
        "at < NOW() - INTERVAL 3 DAY OR at > NOW() + INTERVAL 1 DAY",
        "(UNIX_TIMESTAMP() - UNIX_TIMESTAMP(at)) / 3600 < 9",
        "TIMESTAMPDIFF(HOUR, at, NOW()) = 11",
        "DATE_DIFF('day', at, NOW()) <= 1",
        "AGE(NOW(), at) < INTERVAL 20 HOUR",
        "CASE WHEN HOUR(at) < 12 THEN NOW() ELSE NOW() - INTERVAL 1 DAY END > at",
        "DAYOFWEEK(at) = DAYOFWEEK(NOW())",
        "EXTRACT(HOUR FROM NOW()) = HOUR(at)",
        "CURRENT_TIME > CAST(CAST(at AS TIMESTAMP) AS TIME)",
    ] {
        let around = |start: i64| (0..8).map(move |row| start + row * 17 * HOUR + row % 3);
        let times: Vec<i64> = around(START).chain(around(START - 28 * 24 * HOUR)).collect();
        let (mut filter, mut input) = (Filter::new(condition, true), Output::default());
        for (id, time) in (0..).zip(&times) {
            push(&mut input, Some(&[id]), START, &format!(r#"{{"at": "{}"}}"#, text(*time)));
        }
        filter.run(input, START);
        let (expression, mut results) = (bound(condition).1.0, BTreeSet::new());
        for (index, now) in
            (0..8 * 24).flat_map(|hour| [0, 1].map(|more| START + hour * HOUR + more)).enumerate()
        {
            if index % 97 == 96 {
                filter.restart();
            }
            if filter.node.clock_due_ms().is_some_and(|due| due as i64 <= now) {
                filter.run(Output::default(), now);
            }
            let current = expression.clone().at(DateTime::from_timestamp_millis(now).unwrap());
            let holds = |id: &u8| current.holds(&[Value::text(text(times[usize::from(*id)]))]).unwrap();
            let expected: Vec<u8> = (0..times.len() as u8).filter(holds).collect();
            assert_eq!(
                filter.shown.iter().map(|id| id[0]).collect::<Vec<_>>(),
                expected,
                "{condition} at {}",
                text(now)
            );
            results.insert(expected);
        }
        assert!(results.len() > 3, "{condition} hardly changes");
    }
}

#[test]
fn conditions_that_can_change_at_any_time_are_recognised() {
    for condition in [
        "UNIX_TIMESTAMP() % 2 = 0",
        "CAST(NOW() AS TEXT) LIKE at",
        "ABS(EPOCH(NOW() - at)) < 5",
        "COALESCE(at, NOW()) > NOW() - INTERVAL 1 HOUR",
        "at > NOW() - RANDOM() * INTERVAL 1 HOUR",
        "at > '2026-01-01'",
    ] {
        assert!(!can_follow_clock(&bound(condition).1.0), "{condition}");
    }
}

#[test]
fn many_rows_expire_in_several_steps_and_leave_no_state() {
    let (mut filter, mut input) = (Filter::new("@time > NOW() - INTERVAL 1 HOUR", false), Output::default());
    (0..1000).for_each(|_| push(&mut input, None, START, "{}"));
    push(&mut input, None, START - 2 * HOUR, "{}");
    filter.run(input, START);
    assert_eq!((filter.shown.len(), filter.states.len()), (1000, 1001));
    assert_eq!(filter.node.clock_due_ms(), Some((START + HOUR) as u64));
    assert!(filter.node.held_bytes() > 1000 * 40);

    filter.restart();
    filter.steps = 0;
    filter.run(Output::default(), START + HOUR + 1);
    assert!(filter.steps > 10);
    assert_eq!((filter.shown.len(), filter.states.len(), filter.node.held_bytes()), (0, 1, 0));
    assert_eq!(filter.node.clock_due_ms(), None);
}

#[test]
fn an_update_moves_the_timer_and_a_deletion_stops_it() {
    let mut filter = Filter::new("at < NOW()", true);
    let change = |filter: &mut Filter, at: Option<i64>| {
        let mut input = Output::default();
        match at {
            Some(at) => push(&mut input, Some(b"a"), START, &format!(r#"{{"at": "{}"}}"#, text(at))),
            None => input.delete(b"a"),
        }
        filter.run(input, START);
        (filter.shown.len(), filter.states.len(), filter.node.clock_due_ms().map(|due| due as i64 - START))
    };
    assert_eq!(change(&mut filter, Some(START + 5)), (0, 1, Some(5)));
    assert_eq!(change(&mut filter, Some(START - 5)), (1, 0, None));
    assert_eq!(change(&mut filter, Some(START + 9)), (0, 1, Some(9)));
    assert_eq!(change(&mut filter, None), (0, 0, None));
}

#[test]
fn damaged_state_is_refused() {
    let mut node = Filter::new("at < NOW()", true).node;
    for (key, state) in
        [(&[0_u8][..], &[1_u8][..]), (&[1, 7], &[1, 0]), (&[1, 7], &[1, 0, 0, 0, 0, 0, 9]), (&[2], &[])]
    {
        assert!(node.restore(key, state).is_err(), "{key:?} {state:?}");
    }
}
