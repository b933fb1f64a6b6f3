//! Groups over rows that change.

use super::harness::sorted;
use super::*;
use crate::operators::flow::{END, Output};
use hstream_testkit::sample::{seeded, some_or_all};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

fn updating(text: &str, role: Role) -> Harness {
    grouped(text, GroupSettings { has_updating_input: true, ..settings(role) })
}

/// Every kind of aggregate. Those whose rounding depends on the order of rows are rounded.
const QUERIES: [&str; 7] = [
    "SELECT k, COUNT(*), COUNT(x), SUM(x), AVG(x), MIN(x), MAX(x), COUNT(DISTINCT x) FROM s WHERE y <> 3 GROUP BY k",
    "SELECT k, SUM(CAST(y AS DECIMAL)), SUM(DISTINCT y), TOPK(x, 3), TOPKDISTINCT(y, 2), BIT_XOR(y), BOOL_AND(y > 0) FROM s GROUP BY k",
    "SELECT k, FIRST(x), LAST(x), LATEST_BY_OFFSET(x), MIN_BY(x, y), MAX_BY(x, y), LAST(x ORDER BY y), ARRAY_AGG(x), STRING_AGG(y, '-' ORDER BY y), JSON_OBJECT_AGG(y, x), ARRAY_AGG(y) FROM s GROUP BY k",
    "SELECT k, MEDIAN(x), MODE(y), APPROX_PERCENTILE(x, 0.9), APPROX_COUNT_DISTINCT(x), ROUND(STDDEV_POP(x) + 1e-8, 5), ROUND(COVAR_POP(x, y) + 1e-8, 5) FROM s GROUP BY k",
    "SELECT COUNT(*) FILTER (WHERE y > 2), COUNT(DISTINCT x) FILTER (WHERE y > 2), SUM(y) FROM s WHERE k = 0",
    "SELECT y, x, COUNT(*) FROM s GROUP BY y, x HAVING COUNT(*) % 2 = 1",
    "SELECT DISTINCT k, x FROM s",
];

/// The changes of one step by id. `None` deletes the row.
type RowChanges = std::collections::BTreeMap<u8, Option<(u8, i8, u8)>>;

fn changes() -> impl Strategy<Value = Vec<(RowChanges, bool)>> {
    let step = |kept: f64| {
        btree_map(0..120u8, proptest::option::weighted(kept, (0..2u8, -20..20i8, 0..6u8)), 0..100)
    };
    vec((prop_oneof![3 => step(0.9), 1 => step(0.05)], any::<bool>()), 1..10)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: some_or_all(64, 1024), ..seeded() })]

    #[test]
    fn results_equal_those_of_a_finite_query_over_the_current_rows(
        text in proptest::sample::select(&QUERIES[..]),
        role in proptest::sample::select(&[Role::Subquery, Role::ViewCopy][..]),
        steps in changes(),
    ) {
        let mut groups = updating(text, role);
        if role == Role::ViewCopy {
            groups.emit_current();
        }
        // In order of their last change.
        let mut rows: Vec<(u8, String)> = Vec::new();
        for (changes, restarts) in steps {
            let json = |(k, x, y): (u8, i8, u8)| {
                let x = if x % 7 == 0 { "null".to_owned() } else { (f64::from(x) / 4.0).to_string() };
                format!(r#"{{"k": {k}, "x": {x}, "y": {y}}}"#)
            };
            let changes: Vec<_> = changes.into_iter().map(|(id, row)| (id, row.map(json).unwrap_or_default())).collect();
            groups.update(1_000, &changes);
            for change in changes {
                if !rows.contains(&change) {
                    rows.retain(|(id, _)| *id != change.0);
                    rows.extend((!change.1.is_empty()).then_some(change));
                }
            }
            let mut model = finite(text);
            model.append(1_000, &rows.iter().map(|(_, row)| row).collect::<Vec<_>>());
            model.run(Output::default(), END);
            let expected = sorted(model.take());
            prop_assert_eq!(&groups.current(), &expected);
            if restarts && role == Role::ViewCopy {
                groups.restore(groups.states.clone());
                prop_assert_eq!(&groups.read("SELECT * FROM s"), &expected);
                groups.emit_current();
                prop_assert_eq!(&groups.current(), &expected);
            } else if restarts {
                groups.take();
                groups.restart();
                prop_assert_eq!(groups.take(), NONE);
            }
        }
        prop_assert_eq!(groups.errors, []);
    }

    #[test]
    fn a_sum_of_floats_depends_only_on_the_current_rows(steps in changes()) {
        let text = "SELECT k, SUM(x), AVG(x), STDDEV_POP(x) FROM s GROUP BY k";
        let (mut groups, mut rows) = (updating(text, Role::Results), std::collections::BTreeMap::new());
        for (changes, restarts) in steps {
            let json = |(k, x, y): (u8, i8, u8)| format!(r#"{{"k": {k}, "x": {x}.1e{}}}"#, 3 * i32::from(y) - 6);
            let changes: Vec<_> = changes.into_iter().map(|(id, row)| (id, row.map(json).unwrap_or_default())).collect();
            groups.update(1_000, &changes);
            rows.extend(changes);
            if restarts {
                groups.restart();
            }
        }
        let mut fresh = updating(text, Role::Results);
        fresh.update(1_000, &rows.into_iter().rev().collect::<Vec<_>>());
        prop_assert_eq!(groups.current(), fresh.current());
    }
}

#[test]
fn the_state_and_the_memory_of_deleted_rows_are_released() {
    let mut groups = updating("SELECT k, SUM(x) AS x FROM s GROUP BY k", Role::Results);
    let mut held = Vec::new();
    for round in 0..6 {
        let ids = || round * 1000..round * 1000 + 1000;
        groups.update(
            1,
            &ids().map(|id| (id, format!(r#"{{"k": {}, "x": 1}}"#, id / 500))).collect::<Vec<_>>(),
        );
        groups.update(1, &ids().map(|id| (id, "")).collect::<Vec<_>>());
        assert_eq!((groups.current().len(), groups.states.len()), (0, 1));
        held.push(groups.node.held_bytes());
    }
    assert!(held[5] < 2 * held[0], "{held:?}");
}

#[test]
fn a_group_expires_with_its_rows() {
    let mut groups =
        updating("SELECT k, SUM(x) AS x FROM s GROUP BY k WITH (TTL = INTERVAL 64 SECOND)", Role::Results);
    groups.update(1_000, &[("a", r#"{"k": 1, "x": 1}"#), ("b", r#"{"k": 2, "x": 2}"#)]);
    groups.update(9_000, &[("c", r#"{"k": 2, "x": 4}"#)]);
    groups.update(10_000, &[("c", "")]);
    groups.restart();
    assert_eq!(groups.node.wait_ms(), Some(55_000));
    groups.append(65_000, &NONE);
    assert_eq!(groups.current(), [" k=2 x=2"]);
    groups.update(66_000, &[("a", ""), ("d", r#"{"k": 1, "x": 8}"#)]);
    groups.restart();
    groups.append(73_000, &NONE);
    assert_eq!(groups.current(), [" k=1 x=8"]);
    groups.append(130_000, &NONE);
    assert_eq!((groups.current().len(), groups.states.len(), groups.node.wait_ms()), (0, 1, None));
}

#[test]
fn a_value_that_an_aggregate_leaves_out_is_reported_once() {
    let mut groups = updating("SELECT SUM(x) AS x FROM s", Role::Results);
    groups.update(1, &[("a", r#"{"x": "late"}"#), ("b", r#"{"x": 2}"#)]);
    groups.restart();
    groups.update(2, &[("b", r#"{"x": 3}"#)]);
    assert_eq!(groups.take(), [" x=2", " x=3"]);
    assert_eq!(
        groups.errors,
        [("left out of an aggregate", "SUM(x): late (STRING) is not a number".to_owned())]
    );
}

#[test]
fn a_window_over_changing_rows_is_refused() {
    let select = bound("SELECT COUNT(*) FROM TUMBLE(s, INTERVAL 1 SECOND)", Role::Results, Dialect::STANDARD);
    let settings = GroupSettings { has_updating_input: true, ..settings(Role::Results) };
    let error =
        crate::operators::group_by::pipeline_node::node(select, settings, Mode::Continuous).err().unwrap();
    assert!(error.text.starts_with("TUMBLE, HOP and SESSION cannot read rows that change"), "{error}");
}

#[test]
fn the_stored_format_is_fixed() {
    let text = "SELECT k, SUM(x) AS x, COUNT(*) AS n FROM s GROUP BY k WITH (TTL = INTERVAL 1 HOUR)";
    let mut groups = updating(text, Role::View);
    groups.update(1_000, &[("a", r#"{"k": "u", "x": 5}"#), ("b", r#"{"k": "u"}"#)]);
    assert_eq!(
        groups.stored(),
        [
            "00 020107225c226b5c222203010853554d2822782229020c434f554e54283d7472756529",
            "030161 01030501750102030a020102",
            "030162 0203050175010100020102",
            "0401050175 d00f"
        ]
    );
    groups.restore(groups.states.clone());
    assert_eq!(groups.read("SELECT * FROM s WHERE k = 'u'"), [" k=u x=5 n=2"]);
    assert!(groups.node.restore(&[3, 1, b'c'], &[3, 3, 5, 1, b'u', 1, 1, 99]).is_err());
}
