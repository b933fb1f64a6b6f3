//! Tests of queries that follow the change log of a table, through the engine's interface.

mod differential;
mod harness;
mod indexes;

use crate::Sql;
use crate::testing::object;
use crate::values::Value;
use bytes::Bytes;
use harness::{Fields, INITIAL, Plan, Running, change};
use hstream_query::Engine as _;

fn running(text: &str) -> Running {
    Running::new(Plan::new(text, true, None))
}

fn view(select: &str) -> Running {
    running(&format!("CREATE VIEW v AS {select}"))
}

/// Parses a row such as `g=1 s="a"`. An empty text is no row.
fn row(id: i64, text: &str) -> Option<Fields> {
    let fields = text.split(' ').filter_map(|field| field.split_once('='));
    let fields = fields.map(|(name, json)| (name.to_owned(), Value::of_json(json).unwrap().into_owned()));
    (!text.is_empty()).then(|| [("id".to_owned(), Value::Integer(id))].into_iter().chain(fields).collect())
}

fn changed(id: i64, old: &str, new: &str) -> Bytes {
    change(id, row(id, old).as_ref(), row(id, new).as_ref())
}

/// Commits changes of `t`, and returns the results.
fn commit(query: &mut Running, changes: &[(i64, &str, &str)]) -> String {
    query.commit(0, &changes.iter().map(|(id, old, new)| changed(*id, old, new)).collect::<Vec<_>>());
    std::mem::take(&mut query.results).join("; ")
}

#[test]
fn only_a_join_has_state_that_grows_with_the_table() {
    let rows: Vec<Bytes> =
        (0..1000).map(|id| changed(id, "", &format!("g={} n={id} f=0.1", id % 3))).collect();
    for (mut query, max_entries, max_bytes) in [
        (view("SELECT g, COUNT(*), SUM(n), AVG(f), MAX(f) FROM t GROUP BY g"), 6, 4000),
        (view("SELECT DISTINCT i FROM t"), 2, 4000),
        (view("SELECT * FROM t WHERE n = 5"), 1, 20_000),
        (running("SELECT * FROM t EMIT CHANGES WITH (CHANGE_COLUMN = op)"), 0, 0),
        (view("SELECT SUM(t.n) FROM t JOIN u ON u.id = t.g"), 80, 90_000),
    ] {
        query.commit(INITIAL, &rows);
        let (entries, bytes) = (query.states.len(), query.operator.held_bytes());
        assert!(entries <= max_entries && bytes <= max_bytes, "{}: {entries}, {bytes}", query.plan.0.text);
    }
}

#[test]
fn a_step_has_the_net_changes_of_the_columns_that_the_query_reads() {
    let mut query = running("SELECT id, n FROM t EMIT CHANGES WITH (CHANGE_COLUMN = op)");
    assert_eq!(
        commit(&mut query, &[(1, "", "n=1"), (2, "", "n=5"), (1, "n=1", "g=1 n=2"), (2, "n=5", "")]),
        "1 2 insert"
    );
    assert_eq!(commit(&mut query, &[(1, "g=1 n=2", "g=2 n=2")]), "");
    // `ALTER TABLE` has dropped a column, added one and widened another.
    assert_eq!(commit(&mut query, &[(1, "n=2 added=0", "n=5000000000 added=0")]), "1 5000000000 update");
    assert_eq!(
        Sql.copied_columns(&query.plan.0, &query.plan.1),
        [("t".to_owned(), Some(vec!["id".into(), "n".into()]))]
    );
    let mut plain = running("SELECT id FROM t EMIT CHANGES");
    assert_eq!(commit(&mut plain, &[(1, "g=1", "g=2")]), "1");
}

#[test]
fn a_deleted_float_leaves_no_rounding_error() {
    let mut sum = view("SELECT SUM(f) FROM t");
    commit(&mut sum, &[(1, "", "f=0.1"), (2, "", "f=1.7e308"), (3, "", "f=1.7e308")]);
    assert_eq!(sum.failures(), [("left out of an aggregate".to_owned(), 1)]);
    sum.restart();
    commit(&mut sum, &[(2, "f=1.7e308", ""), (3, "f=1.7e308", "")]);
    assert_eq!((sum.rows(), sum.failures()), (vec!["0.1".to_owned()], vec![]));
}

#[test]
fn a_failure_is_current_until_its_row_changes() {
    let mut sum = view("SELECT SUM(CAST(s AS INT) / n) FROM t");
    commit(&mut sum, &[(1, "", r#"n=0 s="1""#), (2, "", r#"n=1 s="x""#), (3, "", r#"n=1 s="1""#)]);
    sum.restart();
    commit(&mut sum, &[(2, r#"n=1 s="x""#, "")]);
    let failures = sum.operator.current_failures().unwrap();
    assert!(matches!(&failures[..], [(_, 1, why)] if why.contains("division by zero")), "{failures:?}");
    commit(&mut sum, &[(1, r#"n=0 s="1""#, r#"n=1 s="1""#)]);
    assert_eq!((sum.failures(), sum.states.len()), (vec![], 1));
}

#[test]
fn a_lookup_waits_for_the_rest_of_a_commit() {
    let counts = "SELECT a.g, COUNT(*) AS n FROM t a JOIN t b ON a.g = b.g GROUP BY a.g";
    let mut query = running(&format!("SELECT q.n FROM clicks c JOIN ({counts}) q ON q.g = c.g EMIT CHANGES"));
    query.step(0, &(0..20).map(|id| changed(id, "", "g=1")).collect::<Vec<_>>(), false);
    query.step(2, &[object(r#"{"g": 1}"#)], false);
    assert!(query.operator.is_busy());
    query.restart();
    assert_eq!((commit(&mut query, &[]), query.operator.leading_sources()), ("400".to_owned(), vec![0]));
}

#[test]
fn a_change_key_deletes_its_old_value_and_brings_back_a_hidden_row() {
    let mut query = running("SELECT s, id FROM t EMIT CHANGES WITH (CHANGE_COLUMN = op, CHANGE_KEY = ['s'])");
    assert_eq!(commit(&mut query, &[(1, "", "s=7"), (2, "", "s=8")]), "7 1 insert; 8 2 insert");
    assert_eq!(commit(&mut query, &[(2, "s=8", r#"s="7""#)]), "8 2 delete; 7 2 insert");
    query.restart();
    assert_eq!(commit(&mut query, &[(2, r#"s="7""#, "")]), "7 2 delete; 7 1 update");
    assert_eq!(commit(&mut query, &[(1, "s=7", "")]), "7 1 delete");
    assert!(query.states.is_empty());
}

#[test]
fn a_new_ttl_needs_new_state() {
    let [without, short, long] = ["", "WITH (TTL = INTERVAL 1 HOUR)", "WITH (TTL = INTERVAL 2 HOUR)"]
        .map(|option| view(&format!("SELECT g, COUNT(*) FROM t GROUP BY g {option}")).plan);
    assert_eq!(
        [without, long].map(|new| Sql.keeps_groups((&short.0, &short.1), (&new.0, &new.1))),
        [false, true]
    );
}
