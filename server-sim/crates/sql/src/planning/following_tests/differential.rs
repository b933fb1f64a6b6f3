//! Compares queries that follow changing tables with plans that copy the current rows once.

use super::harness::{INITIAL, Plan, Running, Tables};
use crate::Sql;
use crate::testing::assert_parts_match;
use bytes::Bytes;
use hstream_query::Engine as _;
use hstream_testkit::sample;
use rand::Rng as _;
use rand::rngs::StdRng;
use std::collections::{BTreeMap, BTreeSet};

/// The first column, `k`, identifies a row. The row of a join also shows its partner: a change of the partner is a
/// deletion and an insertion, which would look like half a commit if both had the same values.
const SELECTS: &str = "
    SELECT id AS k, 6 / n AS x, s FROM t WHERE 4 / g < 3
    SELECT 1 AS k, COUNT(*) AS x, COUNT(n), SUM(g / n), AVG(n), MIN(s), MAX(f) FROM t
    SELECT g AS k, SUM(n) AS x, SUM(f), AVG(f), SUM(d), AVG(d), SUM(i), AVG(i), MIN(d), MAX(d), MAX(i) FROM t GROUP BY g
    SELECT g AS k, COUNT(DISTINCT d) AS x, SUM(DISTINCT f), MAX(id) FILTER (WHERE n > 1), COUNT_IF(n > 2) FROM t GROUP BY g
    SELECT g AS k, 60 / SUM(n) AS x FROM t WHERE f < 1 GROUP BY g HAVING 6 / MIN(n) < 6
    SELECT c AS k, COUNT(*) AS x FROM (SELECT g, COUNT(*) AS c FROM t GROUP BY g) q GROUP BY c
    SELECT DISTINCT g AS k, g / 2 AS x FROM t WHERE n > 2
    SELECT g AS k, MEDIAN(6 / n) AS x, 6 / SUM(n) FROM t GROUP BY g
    SELECT t.id AS k, u.n AS x, t.s, u.d, t.g FROM t JOIN u ON u.id = t.g
    SELECT u.g AS k, SUM(t.n) AS x, MAX(t.s) FROM t LEFT JOIN u ON u.id = 5 / t.g AND t.n / u.n < 2 GROUP BY u.g
    SELECT u.id AS k, SUM(t.n) AS x, u.s, u.f, u.d FROM t JOIN u ON u.id = t.g GROUP BY u.id
    SELECT CONCAT(t.id, '-', u.id) AS k, t.n + u.n AS x, u.s FROM t FULL JOIN u ON u.g = t.g
    SELECT a.n AS k, COUNT(*) AS x FROM t a JOIN t b ON a.g = b.id JOIN u ON u.g = b.g GROUP BY a.n
    SELECT id AS k, n AS x FROM t WHERE EXISTS (SELECT 1 FROM u WHERE u.g = t.g) AND NOT EXISTS (SELECT 1 FROM u WHERE u.n = t.n)
    SELECT id AS k, n AS x FROM t WHERE n > (SELECT AVG(n) FROM u)
    SELECT g AS k, SUM(n) AS x FROM (SELECT g, n FROM t UNION ALL SELECT n, g FROM u UNION ALL SELECT 1, 2) q GROUP BY g
    SELECT g AS k, 1 AS x FROM t EXCEPT SELECT g, 1 FROM u
    SELECT r AS k, SUM(6 / n) AS x FROM (SELECT n, ROW_NUMBER() OVER (PARTITION BY g ORDER BY id) AS r FROM t) q GROUP BY r
    SELECT g AS k, COUNT(*) AS x FROM (SELECT g, RANDOM() AS r FROM t) q WHERE r < 2 GROUP BY g";

const OUTER: &str = "CREATE VIEW w AS SELECT x, COUNT(*) FROM v GROUP BY x";
const CHANGES: &str = "EMIT CHANGES WITH (CHANGE_COLUMN = op)";

/// Passes records in steps of random size, and restarts the query at random. The commit stays open unless it `ends`.
fn feed(query: &mut Running, (source, mut records): (usize, &[Bytes]), ends: bool, random: &mut StdRng) {
    loop {
        let count = if random.random() { records.len() } else { random.random_range(0..=records.len()) };
        let now = records.split_off(..count).unwrap();
        let is_last = records.is_empty() && random.random_range(0..4) > 0;
        query.step(source, now, !(ends && is_last));
        if random.random_range(0..8) == 0 {
            query.restart();
        }
        query.settle(!(ends && is_last));
        if is_last {
            return;
        }
    }
}

/// Applies the results of a commit. Each must belong to the state before it or after it.
fn apply(table: &mut BTreeMap<String, String>, query: &mut Running, expected: &[String], case: &str) {
    let mut deleted = Vec::new();
    for result in query.results.drain(..) {
        let (row, change) = result.rsplit_once(' ').unwrap();
        let key = row.split(' ').next().unwrap().to_owned();
        if change == "delete" {
            assert_eq!(table.remove(&key).as_deref(), Some(row), "{case}");
            deleted.push(row.to_owned());
        } else {
            assert!(expected.iter().any(|known| known == row), "half a commit in {result}: {case}");
            assert_eq!(table.insert(key, row.to_owned()).is_some(), change == "update", "{result}: {case}");
        }
    }
    assert!(deleted.iter().all(|row| !expected.contains(row)), "half a commit in {deleted:?}: {case}");
    assert_eq!(table.values().cloned().collect::<Vec<_>>(), expected, "{case}");
}

fn check(select: &str, seed: u64) {
    let (mut tables, create) = (Tables::new(seed), format!("CREATE VIEW v AS {select}"));
    let mut view = Running::new(Plan::new(&create, true, None));
    let mut query = Running::new(Plan::new(&format!("{select} {CHANGES}"), true, None));
    for running in [&mut view, &mut query] {
        running.settle(true);
        feed(running, (INITIAL + 1, &tables.snapshot(1)), false, &mut tables.random);
    }
    // One copy begins in the middle of the build, with work left, and the other after it.
    let first = tables.snapshot(0);
    let (early, late) = first.split_at(first.len() - 2);
    view.step(INITIAL, early, true);
    let mut outer = view.reader(OUTER);
    for (running, rows) in [(&mut view, late), (&mut outer, late), (&mut query, &first[..])] {
        running.settle(true);
        feed(running, (INITIAL, rows), true, &mut tables.random);
    }
    let mut sink = view.reader(&format!("SELECT * FROM v {CHANGES}"));
    sink.settle(false);

    let (reference, mut received) = (Plan::new(&create, false, None), [BTreeMap::new(), BTreeMap::new()]);
    for round in 0..7 {
        let (case, table) = (format!("{select}, seed {seed}, round {round}"), usize::from(round % 3 == 2));
        let records = match (round, tables.random.random_range(0..10)) {
            (0, _) => Vec::new(),
            (_, 0) => tables.truncate(table),
            (_, size) => tables.commit(table, size * size / 2 + 1),
        };
        for running in [&mut view, &mut outer, &mut query, &mut sink] {
            feed(running, (table, &records), true, &mut tables.random);
        }
        let expected = reference.evaluate(&tables).rows();
        assert_eq!(view.rows(), expected, "{case}");
        received
            .iter_mut()
            .zip([&mut query, &mut sink])
            .for_each(|(rows, query)| apply(rows, query, &expected, &case));
    }
    assert_eq!(
        outer.rows(),
        Plan::new(OUTER, false, Some(&reference)).evaluate(&tables).rows(),
        "{select}, seed {seed}"
    );
    let mut rebuilt = Running::new(view.plan.clone());
    (0..2).for_each(|table| rebuilt.commit(INITIAL + table, &tables.snapshot(table)));
    assert_eq!(view.failures(), rebuilt.failures(), "{select}, seed {seed}");
    [view, query].iter().for_each(|running| assert_parts_match(&*running.operator, &running.states));
}

/// Stops a query within a commit. Its withdrawal must have the key of each result that it has written, and no other.
fn check_withdrawal(mut query: Running, tables: &mut Tables) {
    let records = tables.commit(1, 4);
    query.step(1, &records, true);
    let (plan, mut written) = (query.plan.clone(), BTreeSet::new());
    let key = |result: &String| result.split(' ').next().unwrap().to_owned();
    for result in &query.results {
        let _ = if result.ends_with(" delete") {
            written.remove(&key(result))
        } else {
            written.insert(key(result))
        };
    }
    let withdrawal = Sql.withdrawal(&plan.0, &plan.1).unwrap();
    (query.operator, query.results) = (withdrawal.operator, Vec::new());
    query.states.iter().for_each(|(key, state)| assert!(query.operator.restore(key, state).unwrap()));
    query.settle(false);
    for source in withdrawal.needed_tables {
        query.step(source, &tables.snapshot(source - INITIAL), false);
    }
    assert!(query.results.iter().all(|result| result.ends_with(" delete")));
    let mut withdrawn = Vec::from_iter(query.results.iter().map(key));
    withdrawn.sort();
    assert_eq!(withdrawn, Vec::from_iter(written), "{}", plan.0.text);
}

#[test]
fn a_withdrawal_has_the_current_results_of_a_changelog() {
    let union =
        "SELECT id AS k FROM t UNION ALL SELECT -1 UNION ALL SELECT t.id + 50 FROM t JOIN u ON u.id = t.g";
    let cases = SELECTS.trim().lines().chain([union]).flat_map(|select| [select; 3]);
    for (select, seed) in cases.zip(100 * sample::seed()..) {
        let (mut tables, form) = (Tables::new(seed), seed % 3);
        let text = match form {
            0 => format!("CREATE VIEW v AS {select}"),
            1 => format!("{select} EMIT CHANGES WITH (CHANGE_COLUMN = op, CHANGE_KEY = k)"),
            _ => format!("{select} {CHANGES}"),
        };
        let mut query = Running::new(Plan::new(&text, true, None));
        (0..2).for_each(|table| query.commit(INITIAL + table, &tables.snapshot(table)));
        if form == 0 {
            query = query.reader(&format!("SELECT * FROM v {CHANGES}"));
            query.settle(false);
        }
        check_withdrawal(query, &mut tables);
    }
}

#[test]
fn views_copies_and_changelogs_equal_their_select_after_each_commit() {
    let selects: Vec<&str> = SELECTS.trim().lines().map(str::trim).collect();
    // The step has no common divisor with the number of statements.
    for case in sample::every(79, 0..20 * selects.len()) {
        check(selects[case % selects.len()], case as u64 + 1000 * sample::seed());
    }
}
