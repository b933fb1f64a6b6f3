//! Joins, subqueries, windows and views in finite queries.

use super::*;
use hstream_query::engine::Source;

fn orders() -> Stream {
    stream([
        r#"{"id":1,"buyer":"ann","price":10,"tags":["a","b"]}"#,
        r#"{"id":2,"buyer":"bob","price":25}"#,
        r#"{"id":3,"buyer":"ann","price":5,"tags":["b"]}"#,
        r#"{"id":4,"price":7}"#,
        r#"{"id":5,"buyer":"eve","price":40}"#,
    ])
}

fn buyers() -> Stream {
    stream([
        r#"{"name":"ann","city":"Ulm"}"#,
        r#"{"name":"cy","city":"Rome"}"#,
        r#"{"name":"bob","city":"Ulm"}"#,
    ])
}

/// Asserts the results of queries over `orders` and `buyers`, and reports all that differ.
fn assert_results(cases: &[(&str, &str)]) {
    let streams = [("orders", &orders()), ("buyers", &buyers())];
    let results = cases.iter().map(|(text, expected)| (text, values(text, &streams).join(", "), expected));
    let wrong: Vec<_> = results.filter(|(_, found, expected)| found != *expected).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn groups_and_windows_emit_once() {
    assert_results(&[
        (
            "SELECT buyer, SUM(price) FROM orders GROUP BY buyer ORDER BY 2 DESC",
            "eve 40, bob 25, ann 15, NULL 7",
        ),
        ("SELECT buyer FROM orders GROUP BY buyer HAVING MIN(id) < 3 ORDER BY COUNT(*)", "bob, ann"),
        ("SELECT COUNT(*), MAX(price) FROM orders WHERE id > 9", "0 NULL"),
        ("SELECT buyer, COUNT(*) FROM orders WHERE id > 9 GROUP BY buyer", ""),
        ("SELECT DISTINCT COUNT(*) AS n FROM orders GROUP BY buyer ORDER BY n", "1, 2"),
        ("SELECT DISTINCT buyer FROM orders ORDER BY buyer NULLS FIRST", "NULL, ann, bob, eve"),
        (
            "SELECT window_start, SUM(price) FROM TUMBLE(orders, INTERVAL 2 SECONDS) ORDER BY window_start",
            "2023-11-14T22:13:20Z 35, 2023-11-14T22:13:22Z 12, 2023-11-14T22:13:24Z 40",
        ),
        (
            "SELECT s FROM (SELECT COUNT(*) AS s FROM SESSION(orders, INTERVAL 3 SECONDS) GROUP BY buyer) t ORDER BY s",
            "1, 1, 1, 2",
        ),
    ]);
}

#[test]
fn joins_need_no_interval() {
    assert_results(&[
        (
            "SELECT id, city FROM orders JOIN buyers ON orders.buyer = buyers.name ORDER BY id",
            "1 Ulm, 2 Ulm, 3 Ulm",
        ),
        (
            "SELECT o.id, b.name FROM orders o FULL JOIN buyers b ON o.buyer = b.name ORDER BY o.id",
            "1 ann, 2 bob, 3 ann, 4 NULL, 5 NULL, NULL cy",
        ),
        (
            "SELECT b.city, COUNT(o.id) FROM buyers b LEFT JOIN orders o ON o.buyer = b.name GROUP BY b.city ORDER BY 1",
            "Rome 0, Ulm 3",
        ),
        ("SELECT COUNT(*) FROM orders a JOIN orders b ON a.price < b.price", "10"),
        ("SELECT COUNT(*) FROM orders a CROSS JOIN orders b CROSS JOIN orders c CROSS JOIN buyers d", "375"),
        (
            "SELECT o.id FROM orders o JOIN buyers b ON o.buyer = b.name WITHIN (INTERVAL 1 SECOND) ORDER BY 1",
            "1, 2",
        ),
        ("SELECT name FROM buyers b WHERE NOT EXISTS (SELECT 1 FROM orders o WHERE o.buyer = b.name)", "cy"),
        ("SELECT id FROM orders WHERE buyer IN (SELECT name FROM buyers) ORDER BY id", "1, 2, 3"),
        ("SELECT id FROM orders WHERE price > (SELECT AVG(price) FROM orders) ORDER BY id", "2, 5"),
    ]);
}

#[test]
fn subqueries_compose() {
    assert_results(&[
        (
            "WITH t AS (SELECT buyer, SUM(price) AS s FROM orders GROUP BY buyer) SELECT MAX(s), COUNT(*) FROM t",
            "40 4",
        ),
        ("SELECT buyer FROM orders UNION SELECT name FROM buyers ORDER BY 1", "ann, bob, cy, eve, NULL"),
        ("SELECT COUNT(*) FROM (SELECT id FROM orders UNION ALL SELECT 9 FROM buyers) t", "8"),
        ("SELECT o.id, t.tag FROM orders o CROSS JOIN UNNEST(o.tags) t(tag)", "1 a, 1 b, 3 b"),
        (
            "SELECT t.id, b.city FROM (SELECT * FROM orders ORDER BY price LIMIT 2) t LEFT JOIN buyers b ON t.buyer = b.name ORDER BY 1",
            "3 Ulm, 4 NULL",
        ),
    ]);
}

#[test]
fn window_functions_see_whole_partitions() {
    assert_results(&[
        (
            "SELECT id FROM orders QUALIFY ROW_NUMBER() OVER (PARTITION BY buyer ORDER BY price) = 1 ORDER BY id",
            "2, 3, 4, 5",
        ),
        ("SELECT id, LEAD(id) OVER (ORDER BY price) FROM orders ORDER BY id", "1 2, 2 5, 3 4, 4 1, 5 NULL"),
        ("SELECT LAG(price) OVER (ORDER BY @time) FROM orders ORDER BY id", "NULL, 10, 25, 5, 7"),
        ("SELECT SUM(price) OVER (PARTITION BY buyer) FROM orders ORDER BY id", "15, 25, 15, 7, 40"),
        (
            "SELECT buyer, RANK() OVER (ORDER BY COUNT(*) DESC) AS r FROM orders GROUP BY buyer ORDER BY r, buyer LIMIT 2",
            "ann 1, bob 2",
        ),
    ]);
}

#[test]
fn the_rows_of_a_view_join_a_stream() {
    let mut context = Context::new(Dialect::STANDARD);
    let view = Source::ViewRows { index: 1, columns: vec!["name".into(), "city".into()] };
    context.sources = vec![Source::Stream { index: 0, start: Vec::new() }, view];
    let text = "SELECT o.id, v.* FROM orders o JOIN v ON o.buyer = v.name WHERE o.price > 5 ORDER BY o.id";
    let run = Run::with(text, &context, 1 << 20).read(&[("orders", &orders()), ("v", &buyers())], 2).unwrap();
    assert_eq!(run.values(), ["1 ann Ulm", "2 bob Ulm"]);
    assert_eq!(run.query.columns(), ["id", "name", "city"]);
}

#[test]
fn a_join_with_an_interval_needs_little_memory() {
    let s = stream((0..2000).map(|n| format!(r#"{{"n":{n}}}"#)));
    let text = "SELECT a.n FROM s a JOIN s b ON a.n = b.n WITHIN (INTERVAL 5 SECONDS)";
    let run = Run::new(text).read(&[("s", &s)], 10).unwrap();
    assert!(run.rows.len() == 2000 && run.peak_bytes < 40_000, "{} bytes", run.peak_bytes);
}

#[test]
fn records_that_wait_for_a_busy_pipeline_precede_the_end_of_their_source() {
    let records: Vec<_> = orders().into_iter().flat_map(|(_, records)| records).collect();
    // A pipeline is busy until its first step.
    let mut run = Run::new("SELECT SUM(price) FROM orders");
    run.query.push(&[crate::testing::batch(&records)], 0).unwrap();
    run.query.end_source(0);
    run.drain().unwrap();
    assert_eq!((run.values(), run.query.is_finished()), (vec!["87".to_owned()], true));
}

#[test]
fn repeated_items_keep_their_positions_in_a_union_and_under_a_column_list() {
    let s = stream([r#"{"a":1,"b":2}"#]);
    let union = "SELECT a, b FROM s UNION ALL SELECT 0, 0 UNION ALL SELECT b, b FROM s ORDER BY a";
    assert_eq!(values(union, &[("s", &s)]), ["0 0", "1 2", "2 2"]);
    assert_eq!(values("SELECT q, r FROM (SELECT a, a, b FROM s) AS t(p, q, r)", &[("s", &s)]), ["1 2"]);
    assert_eq!(values("SELECT * FROM (SELECT a, a, b FROM s)", &[("s", &s)]), ["1 2"]);
}

/// Single batches are too small for a second thread.
#[test]
fn groups_are_the_same_on_one_thread_and_on_several() {
    let row = |n: u32| match n % 97 {
        0 => "no object".to_owned(),
        1 => format!(r#"{{"k":{},"v":"text"}}"#, n % 13),
        _ => format!(r#"{{"k":{},"v":{}}}"#, n * n % 211, f64::from(n) * 0.1),
    };
    let rows = stream((0..5000).map(|n| if n % 2 == 0 { row(n / 2) } else { format!(r#"{{"k":{n}}}"#) }));
    let text = "SELECT k, SUM(v), FIRST(v), LAST(v), ARRAY_AGG(v), COUNT(DISTINCT v) FROM s WHERE k < 300 GROUP BY k";
    let [single, parallel] =
        [1, usize::MAX].map(|per_push| Run::new(text).read(&[("s", &rows)], per_push).unwrap());
    assert_eq!(parallel.values(), single.values());
    assert_eq!(parallel.query.failures(), single.query.failures());
    let counts: Vec<u64> = single.query.failures().iter().map(|(_, rows, _)| *rows).collect();
    assert_eq!(counts, [26, 26]);
}
