//! Compares a view read with the same `SELECT` over stored records that have the rows of the view.

use super::{Run, Stream, select};
use crate::testing::{JSON, batch, object, parsed, plain_members, planned, record};
use bytes::Bytes;
use hstream_query::engine::{Action, Context, Dialect, QueryCreation};

const VIEW: &str =
    "CREATE VIEW v AS SELECT id, LAST(k) AS k, SUM(a) AS a, AVG(b) AS b, LAST(o) AS o FROM s GROUP BY id";
const ROWS: [&str; 6] = [
    r#"{"id": 1, "k": "p", "a": 3, "b": 7, "o": {"x": [1]}}"#,
    r#"{"id": 2, "k": "q", "b": 1.5, "o": {"$numberDecimal": "1.50"}}"#,
    r#"{"id": 3, "k": "p", "a": 1, "b": 7, "o": {"$date": "2024-01-02"}}"#,
    r#"{"id": 4, "k": "r", "a": 3, "b": 2.5, "o": {"x": [1]}}"#,
    r#"{"id": 5, "k": "q", "a": 0, "o": 1.5}"#,
    r#"{"id": 6, "a": 0, "b": 1.5}"#,
];

/// The encoded rows of a result, and the number of rows with each warning.
type Answer = (Vec<Bytes>, Vec<(&'static str, u64)>);

/// Returns the answers of the view read and of the stored read.
fn answers(text: &str) -> [Answer; 2] {
    let Action::CreateQuery(QueryCreation { query, .. }) = parsed(VIEW).unwrap() else { panic!("{VIEW}") };
    let (mut view, context) = (planned(&query).unwrap(), Context::new(Dialect::STANDARD));
    view.step(&[batch(&ROWS.map(object))], 0).unwrap();
    let read = |text| view.snapshot(&select(text, &context), &context, 1 << 20).unwrap();
    let rows = read("SELECT * FROM v").next_page(usize::MAX);
    let stream: Stream = vec![(1, rows.iter().map(|row| record(JSON, "", row)).collect())];
    let (mut snapshot, stored) = (read(text), Run::new(text).read(&[("v", &stream)], 1).unwrap());
    assert_eq!(snapshot.columns(), stored.query.columns(), "{text}");
    let both =
        [(snapshot.next_page(usize::MAX), snapshot.failures()), (stored.rows, stored.query.failures())];
    both.map(|(rows, failures)| {
        let mut counts: Vec<_> = failures.into_iter().map(|(reason, count, _)| (reason, count)).collect();
        counts.sort_unstable();
        (rows, counts)
    })
}

#[test]
fn both_reads_return_the_same_rows_and_warnings() {
    let differences = [
        "SELECT * FROM v",
        "SELECT *, a + 1 AS c FROM v WHERE id = 3",
        "SELECT k, 1 / a AS x, 2 / a AS y FROM v WHERE b > 1",
        "SELECT id FROM v WHERE k > 1",
        "SELECT DISTINCT k FROM v ORDER BY k DESC NULLS LAST LIMIT 2 OFFSET 1",
        "SELECT DISTINCT ON (k) k, o FROM v ORDER BY k, id DESC",
        "SELECT COUNT(*) AS n, SUM(a) AS s, MEDIAN(b) AS m, ARRAY_AGG(o) AS os FROM v",
        "SELECT COUNT(*) AS n, SUM(a) AS s FROM v WHERE id = 9",
        "SELECT k, COUNT(*) AS n FROM v WHERE id > 9 GROUP BY k",
        "SELECT k, COUNT(DISTINCT a) AS n, MAX(b) AS top FROM v GROUP BY k",
        "SELECT k, a, COUNT(*) AS n FROM v GROUP BY 1, 2 LIMIT 3 OFFSET 1",
        "SELECT k, SUM(a) AS s FROM v GROUP BY k HAVING COUNT(*) > 1 ORDER BY MAX(id) DESC",
        "SELECT COUNT(*) AS n FROM v GROUP BY o",
        "SELECT DISTINCT COUNT(*) AS n FROM v GROUP BY k",
        "SELECT COUNT(*) AS n FROM v GROUP BY 3 / a",
        "SELECT k, 1 / SUM(a) AS x FROM v GROUP BY k",
        "SELECT k FROM v GROUP BY k HAVING 1 / SUM(a) > 0",
        "SELECT SUM(k) AS s FROM v",
        "SELECT SUM(k) AS s, AVG(k) AS m FROM v",
    ]
    .into_iter()
    .map(|text| (text, answers(text)))
    .filter(|(_, [view, stored])| view != stored);
    assert_eq!(differences.collect::<Vec<_>>(), []);
}

/// A view read therefore cannot pass its rows to the pipeline, whose groups keep only their keys.
#[test]
fn only_a_view_read_keeps_the_type_of_a_group_by_value() {
    let shown = |(rows, _): Answer| rows.iter().map(|row| plain_members(row)).collect::<String>();
    let [(view, _), (stored, _)] = answers("SELECT CAST(id AS FLOAT) AS x FROM v WHERE id = 1 GROUP BY 1");
    let has_label = |row: &Bytes, label| String::from_utf8_lossy(row).contains(label);
    assert!(has_label(&view[0], "$numberDouble") && has_label(&stored[0], "$numberLong"));
    let both = answers("SELECT o FROM v WHERE k = 'q' GROUP BY o").map(shown);
    assert_eq!(both, [" o=1.50", " o=1.5"]);
}
