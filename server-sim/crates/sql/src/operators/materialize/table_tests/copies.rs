//! The copies of tables and views in other queries.

use super::Running;
use crate::Sql;
use crate::testing::{assert_parts_match, object};
use hstream_query::Engine as _;
use hstream_testkit::sample::{seeded, some_or_all};
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// Applies one kind of statement to the model, and returns its text.
fn change(model: &mut BTreeMap<u8, (i64, i64)>, (kind, id, x): (u8, u8, i64)) -> String {
    match kind {
        0 => {
            model.insert(id, (x, 0));
            format!("INSERT INTO t VALUES ({id}, {x}, 0)")
        }
        1 => {
            model.entry(id).and_modify(|(a, _)| *a += x).or_insert((x, 1));
            format!("INSERT INTO t VALUES ({id}, {x}, 1) ON CONFLICT (id) DO UPDATE SET a = t.a + EXCLUDED.a")
        }
        2 => {
            model
                .iter_mut()
                .filter(|(key, _)| [id, id + 1].contains(key))
                .for_each(|(_, row)| *row = (row.1 + x, row.0));
            format!("UPDATE t SET a = b + {x}, b = a WHERE id IN ({id}, {id} + 1)")
        }
        3 => {
            model.retain(|key, (a, _)| *key != id || *a <= x);
            format!("DELETE FROM t WHERE id = {id} AND a > {x}")
        }
        _ => {
            model.remove(&id);
            format!("DELETE FROM t WHERE id = {id}")
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: some_or_all(24, 1024), ..seeded() })]

    #[test]
    fn a_table_and_its_copy_follow_a_model_through_restarts(
        steps in vec((vec((0..5u8, 0..6u8, 0..9i64), 1..10), any::<bool>()), 2..8),
    ) {
        let mut table = Running::new("CREATE TABLE t (id INT PRIMARY KEY, a BIGINT, b BIGINT)");
        let (mut model, mut reader) = (BTreeMap::new(), None::<Running>);
        for (changes, restarts) in steps {
            let records: Vec<_> = changes.into_iter().flat_map(|one| table.records(&change(&mut model, one), "")).collect();
            for running in reader.iter_mut().chain([&mut table]) {
                prop_assert!(running.feed(&records).is_empty());
                assert_parts_match(&*running.operator, &running.states);
                if restarts {
                    running.restart();
                }
            }
            let reader = reader.get_or_insert_with(|| table.reader("SELECT COUNT(*) AS n, COALESCE(SUM(a), 0) AS a FROM t"));
            let rows: Vec<String> = model.iter().map(|(id, (a, b))| format!("{id} {a} {b}")).collect();
            prop_assert_eq!(table.rows(), rows.join("; "));
            prop_assert_eq!(reader.rows(), format!("{} {}", model.len(), model.values().map(|(a, _)| a).sum::<i64>()));
        }
    }
}

#[test]
fn a_copy_keeps_only_the_columns_that_its_query_reads() {
    let rank = "ROW_NUMBER() OVER (PARTITION BY id ORDER BY @time DESC)";
    let row =
        |id: usize, n: usize| object(&format!(r#"{{"id": {id}, "n": {n}, "note": "{}"}}"#, "x".repeat(2000)));
    for (statement, columns) in [
        ("CREATE TABLE t (id INT PRIMARY KEY, n INT, note TEXT) FROM s".to_owned(), "id n"),
        (format!("CREATE VIEW t AS SELECT id, n, note FROM s QUALIFY {rank} = 1"), "n"),
        (format!("CREATE VIEW t AS SELECT * FROM s QUALIFY {rank} = 1"), "n"),
        (
            format!(
                "CREATE VIEW t AS SELECT id, n, note FROM (SELECT id, n, note, {rank} AS r FROM s) WHERE r = 1"
            ),
            "n",
        ),
    ] {
        let mut view = Running::new(&statement);
        view.feed(&(0..100).map(|id| row(id, 1)).collect::<Vec<_>>());
        let mut reader = view.reader("SELECT COUNT(*) AS ids, SUM(n) AS total FROM t");
        let copied = Sql.copied_columns(&reader.query, &reader.context);
        assert_eq!(copied[0].1.as_ref().unwrap().join(" "), columns, "{statement}");
        assert!(Sql.bind(&reader.query, &reader.context).unwrap().second_plan_feature.is_some());
        reader.feed(&(50..110).map(|id| row(id, 2)).collect::<Vec<_>>());
        for _ in 0..2 {
            assert_eq!(reader.rows(), "110 170", "{statement}");
            assert!(reader.operator.held_bytes() < view.operator.held_bytes() / 3, "{statement}");
            reader.restart();
        }
    }
}

#[test]
fn the_first_plan_keeps_all_columns() {
    let mut view = Running::new(
        "CREATE VIEW t AS SELECT * FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY id ORDER BY @time DESC) = 1",
    );
    view.append(&[&format!(r#"{{"id": 1, "n": 5, "note": "{}"}}"#, "x".repeat(50_000))]);
    let mut reader = view.reader("SELECT SUM(n) AS total FROM t");
    reader.context.needs_first_plan = true;
    reader.restart();
    assert_eq!(Sql.copied_columns(&reader.query, &reader.context), [("t".to_owned(), None)]);
    assert_eq!((reader.rows().as_str(), reader.operator.held_bytes() > 100_000), ("5", true));
}
