//! Whole queries with grouped subqueries.

use super::harness::{SHARD, sorted};
use crate::Sql;
use crate::testing::{self, States, batch_at, change, object, plain, plain_members};
use hstream_query::Engine;
use hstream_query::engine::{Action, Operator, Query, QueryCreation};
use hstream_testkit::sample::{seeded, some_or_all};
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::BTreeMap;

struct Running {
    query: Query,
    operator: Box<dyn Operator>,
    states: States,
}

fn query_of(statement: &str) -> Query {
    match testing::parsed(statement).unwrap_or_else(|error| panic!("{statement}: {error}")) {
        Action::Select { query, .. } | Action::CreateQuery(QueryCreation { query, .. }) => query,
        other => panic!("{other:?}"),
    }
}

impl Running {
    fn new(statement: &str) -> Running {
        let query = query_of(statement);
        Running { operator: testing::planned(&query).unwrap(), query, states: States::new() }
    }

    /// Appends rows, and returns the results up to when the query is no longer busy.
    fn append(&mut self, now: u64, rows: &[impl AsRef<str>]) -> Vec<String> {
        let records: Vec<_> = rows.iter().map(|row| object(row.as_ref())).collect();
        let (mut results, mut batches) = (Vec::new(), vec![batch_at(now, &records)]);
        while !batches.is_empty() || self.operator.is_busy() {
            self.operator.observe_shards(&[SHARD]);
            let step = self.operator.step(&std::mem::take(&mut batches), now).unwrap();
            assert_eq!(step.dropped, []);
            results.extend(step.results.iter().map(plain));
            change(&mut self.states, step);
        }
        results
    }

    fn restart(&mut self) {
        self.operator = testing::planned(&self.query).unwrap();
        self.states.iter().for_each(|(key, state)| assert!(self.operator.restore(key, state).unwrap()));
    }

    /// Continues with the state under another statement, and deletes the obsolete entries.
    fn replace(&mut self, statement: &str) {
        let mut states = std::mem::take(&mut self.states);
        *self = Running::new(statement);
        states.retain(|key, state| self.operator.restore(key, state).unwrap());
        self.states = states;
    }

    fn read(&self, text: &str) -> Vec<String> {
        let context = hstream_query::engine::Context::new(Sql.dialect());
        let mut rows = self.operator.snapshot(&query_of(text), &context, usize::MAX).unwrap();
        sorted(rows.next_page(usize::MAX).iter().map(|row| plain_members(row)))
    }
}

#[test]
fn a_change_column_shows_that_having_stopped_holding() {
    let mut query = Running::new(
        "SELECT k, SUM(x) AS x FROM s GROUP BY k HAVING SUM(x) > 0 EMIT CHANGES WITH (CHANGE_COLUMN = op)",
    );
    let mut results = Vec::new();
    for x in [-1, 3, 0, 1, -5, -1, 9] {
        results.extend(query.append(1_000, &[format!(r#"{{"k": "a", "x": {x}}}"#)]));
        query.restart();
    }
    assert_eq!(
        results,
        ["a: k=a x=2 op=insert", "a: k=a x=3 op=update", "a: k=a x=3 op=delete", "a: k=a x=6 op=insert"]
    );
}

#[test]
fn a_change_column_shows_merged_sessions_and_forgets_closed_ones() {
    let mut query = Running::new(
        "SELECT COUNT(*) AS n, SECOND(window_start) AS s, SECOND(window_end) AS e FROM SESSION(s, at, INTERVAL 1 SECOND) EMIT CHANGES WITH (CHANGE_COLUMN = op)",
    );
    query.append(4_000, &[r#"{"at": 2000}"#, r#"{"at": 4000}"#]);
    query.restart();
    let results = query.append(4_000, &[r#"{"at": 3000}"#]);
    let changes: Vec<_> = results.iter().map(|row| (&row[2..5], row.rsplit('=').next().unwrap())).collect();
    assert_eq!(changes, [("n=1", "delete"), ("n=3", "update")]);
    assert_eq!(query.append(100_000, &super::NONE), super::NONE);
    // The schema and the time entry remain.
    assert_eq!(query.states.len(), 2);
}

#[test]
fn windows_can_be_rolled_up_into_longer_ones() {
    let mut query = Running::new(
        "WITH seconds AS (SELECT COUNT(*) AS n FROM TUMBLE(s, INTERVAL 1 SECOND))
         SELECT SUM(n) AS n, MAX(n) AS peak FROM TUMBLE(seconds, window_start, INTERVAL 3 SECOND)
         EMIT FINAL WITH (GRACE = INTERVAL 0 SECOND)",
    );
    let mut results = Vec::new();
    for second in 3..9 {
        results.extend(query.append(1_000 * second + 500, &vec!["{}"; second as usize]));
        query.restart();
    }
    results.extend(query.append(60_000, &super::NONE));
    let results: Vec<_> = results.iter().map(|row| row.split(" window_start").next().unwrap()).collect();
    assert_eq!(results, [": n=12 peak=5", ": n=21 peak=8"]);
}

#[test]
fn a_view_can_filter_the_groups_of_a_subquery() {
    let mut view = Running::new(
        "CREATE VIEW v AS SELECT * FROM (SELECT k, COUNT(*) AS n FROM s GROUP BY k) WHERE n % 2 = 1",
    );
    assert_eq!(view.read("SELECT k FROM v"), super::NONE);
    view.append(1_000, &[r#"{"k": 1}"#, r#"{"k": 2}"#]);
    view.restart();
    view.append(2_000, &[r#"{"k": 1}"#, r#"{"k": 3}"#]);
    assert_eq!(view.read("SELECT * FROM v"), [" k=2 n=1", " k=3 n=1"]);
}

#[test]
fn a_replacement_can_add_and_remove_a_ttl() {
    let text = "CREATE VIEW v AS SELECT n, COUNT(*) AS keys FROM (SELECT k, COUNT(*) AS n FROM s GROUP BY k) GROUP BY n";
    let with_ttl = format!("{text} WITH (TTL = INTERVAL 64 SECOND)");
    let mut view = Running::new(text);
    view.append(1_000, &[r#"{"k": 1}"#, r#"{"k": 2}"#, r#"{"k": 2}"#]);
    // The TTL of the stored groups starts with the replacement.
    view.replace(&with_ttl);
    view.append(100_000, &super::NONE);
    view.append(163_000, &[r#"{"k": 3}"#]);
    assert_eq!(view.read("SELECT * FROM v"), [" n=1 keys=2", " n=2 keys=1"]);
    view.append(164_000, &super::NONE);
    assert_eq!(view.read("SELECT * FROM v"), [" n=1 keys=1"]);
    view.replace(text);
    view.append(900_000, &[r#"{"k": 4}"#]);
    view.restart();
    assert_eq!(view.read("SELECT * FROM v"), [" n=1 keys=2"]);
}

#[test]
fn a_replacement_can_change_grace_and_keep() {
    let text = |grace: u32, keep: u32| {
        format!(
            "CREATE VIEW v AS SELECT n FROM (SELECT COUNT(*) AS n FROM TUMBLE(s, INTERVAL 1 SECOND))
             WITH (GRACE = INTERVAL {grace} SECOND, KEEP = INTERVAL {keep} SECOND)"
        )
    };
    let mut view = Running::new(&text(0, 900));
    view.append(1_500, &["{}"]);
    view.append(2_500, &["{}", "{}"]);
    view.replace(&text(10, 20));
    view.append(12_999, &super::NONE);
    assert_eq!(view.read("SELECT * FROM v"), [" n=1"]);
    view.append(13_000, &super::NONE);
    assert_eq!(view.read("SELECT * FROM v"), [" n=1", " n=2"]);
    // Tests have no wall clock, so KEEP follows the watermark of the subquery, which lags by the grace period.
    view.append(32_500, &super::NONE);
    assert_eq!(view.read("SELECT * FROM v"), [" n=2"]);
}

#[test]
fn the_examples_of_the_manual_are_valid() {
    let manual = include_str!("../../../../../../../../docs/reference/sql/windows.md");
    for example in manual.split("```sql\n").skip(1).filter_map(|rest| rest.split("```").next()) {
        let query = query_of(example);
        assert!(testing::planned(&query).is_ok(), "{example}: {:?}", testing::plan_text(&query));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: some_or_all(24, 1024), ..seeded() })]

    #[test]
    fn a_view_aggregates_aggregates(steps in vec((vec((0..90i64, 0..1000i64), 0..60), any::<bool>()), 1..10)) {
        let mut view = Running::new(
            "CREATE VIEW v AS SELECT k % 3 AS c, SUM(top) AS sum, MIN(top) AS low FROM (SELECT k, MAX(x) AS top FROM s GROUP BY k) GROUP BY c",
        );
        let mut tops = BTreeMap::new();
        for (rows, restarts) in steps {
            view.append(1_000, &rows.iter().map(|(k, x)| format!(r#"{{"k": {k}, "x": {x}}}"#)).collect::<Vec<_>>());
            for (k, x) in rows {
                tops.entry(k).and_modify(|top| *top = x.max(*top)).or_insert(x);
            }
            if restarts {
                view.restart();
            }
            let expected = (0..3).filter_map(|c| {
                let tops = || tops.iter().filter(|(k, _)| **k % 3 == c).map(|(_, top)| *top);
                Some(format!(" c={c} sum={} low={}", tops().sum::<i64>(), tops().min()?))
            });
            prop_assert_eq!(view.read("SELECT * FROM v"), expected.collect::<Vec<_>>());
        }
    }

    #[test]
    fn the_highest_count_of_each_window_is_emitted_once(
        steps in vec((0..900u64, vec(0..150i64, 0..200), any::<bool>()), 1..10),
    ) {
        let mut query = Running::new(
            "SELECT MAX(n) AS top, COUNT(*) AS keys FROM (SELECT k, COUNT(*) AS n FROM TUMBLE(s, INTERVAL 1 SECOND) GROUP BY k)
             GROUP BY window_end EMIT CHANGES WITH (GRACE = INTERVAL 0 SECOND)",
        );
        let (mut now, mut results) = (5_000, Vec::new());
        let mut counts = BTreeMap::<u64, BTreeMap<i64, u32>>::new();
        for (pause, keys, restarts) in steps.into_iter().chain([(1_000, Vec::new(), false)]) {
            now += pause;
            results.extend(query.append(now, &keys.iter().map(|k| format!(r#"{{"k": {k}}}"#)).collect::<Vec<_>>()));
            keys.into_iter().for_each(|k| *counts.entry(now / 1000).or_default().entry(k).or_default() += 1);
            if restarts {
                query.restart();
            }
        }
        let expected = counts.values().map(|keys| format!("top={} keys={}", keys.values().max().unwrap(), keys.len()));
        let found = results.iter().map(|row| row.split_once(": ").unwrap().1);
        prop_assert_eq!(found.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    }
}
