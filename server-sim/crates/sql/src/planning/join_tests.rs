//! The order of joins, the placement of conditions, and nested joins.

use super::tests::{Restarting, context, parse, refusal, results};
use crate::Sql;
use crate::testing::{RAW, field_values, plain_members, record};
use bytes::Bytes;
use hstream_query::Engine as _;
use hstream_query::engine::{Context, Rows, Schema, SchemaColumn, SchemaKind, SqlError};

/// Streams by name, each with its records as JSON.
pub(super) type Streams = Vec<(String, Vec<String>)>;

/// Builds streams from lines such as `x id k: 1 10, 2 null`.
pub(super) fn streams(lines: &[&str]) -> Streams {
    let stream = |line: &&str| {
        let (head, rows) = line.split_once(':').unwrap();
        let (name, columns) = head.split_once(' ').unwrap();
        let record = |row: &str| {
            let fields = columns
                .split(' ')
                .zip(row.split_whitespace())
                .map(|(name, value)| format!("{name:?}: {value}"));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
        };
        (name.to_owned(), rows.split(',').filter(|row| !row.trim().is_empty()).map(record).collect())
    };
    lines.iter().map(stream).collect()
}

/// Runs a `SELECT` once, within a memory limit. The key of each record is the name of its stream.
fn run(text: &str, streams: &Streams, max_bytes: usize) -> Result<Vec<Bytes>, SqlError> {
    run_in(&context(), text, streams, max_bytes)
}

fn run_in(
    context: &Context,
    text: &str,
    streams: &Streams,
    max_bytes: usize,
) -> Result<Vec<Bytes>, SqlError> {
    let select = parse(text)?;
    let (mut query, mut rows) = (Sql.plan_finite(&select, context, max_bytes)?, Vec::new());
    for source in 0..=select.sources.len() {
        while let Some(page) = query.next_page(1 << 20)? {
            rows.extend(page);
        }
        let Some(name) = select.sources.get(source) else { break };
        let (_, json) = streams.iter().find(|(known, _)| known == name).unwrap();
        let records: Vec<Bytes> = json.iter().map(|json| record(RAW, name, json.as_bytes())).collect();
        query.push(
            &[Rows { source, shard: source as u64 + 1, lsn: 1, time_ms: 1, first: 0, records: &records }],
            0,
        )?;
        query.end_source(source);
    }
    assert!(query.is_finished(), "{text}");
    assert_eq!(query.failures(), [], "{text}");
    Ok(rows)
}

/// The rows of a `SELECT` that runs once, in their order.
pub(super) fn listed(text: &str, streams: &Streams) -> Vec<String> {
    let rows = run(text, streams, 4 << 20).unwrap_or_else(|error| panic!("{text}: {error}"));
    rows.iter().map(|row| field_values(row).trim().to_owned()).collect()
}

/// Like [`listed`], but sorted and joined with commas.
pub(super) fn stored(text: &str, streams: &Streams) -> String {
    let mut rows = listed(text, streams);
    rows.sort();
    rows.join(", ")
}

pub(super) fn stored_refusal(text: &str) -> String {
    run(text, &Vec::new(), 1 << 20).expect_err(text).text
}

/// Asserts that a view equals its `SELECT` after each of some seeded updates and deletions, with a restart before each.
/// The `SELECT` reads the tables `x`, `y` and `z`, which have the columns `id`, `a` and `b`.
pub(super) fn assert_view_follows(select: &str) {
    let table = |name: &str| {
        format!(
            "{name} AS (SELECT id, NULLIF(LAST(a), 0) AS a, LAST(b) AS b FROM s WHERE t = '{name}' GROUP BY id HAVING LAST(b) > 0)"
        )
    };
    let select = format!("WITH {} {select}", ["x", "y", "z"].map(table).join(", "));
    let (mut view, mut records) = (Restarting::new(&format!("CREATE VIEW v AS {select}")), Vec::new());
    let (read, mut seed, mut largest) = (parse("SELECT * FROM v").unwrap(), 7_u64, 0);
    let mut random = |end: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) % end
    };
    for time in 1..=10 {
        let change = |table: &str| {
            format!(r#"{{"t": "{table}", "id": {}, "a": {}, "b": {}}}"#, random(4), random(3), random(3))
        };
        let changes = ["x", "y", "z", "x", "y", "x"].map(change);
        view.step(&[("s", time, &changes.each_ref().map(String::as_str))], time);
        records.extend(changes);
        let page = view.operator().snapshot(&read, &context(), 1 << 20).unwrap().next_page(1 << 20);
        let mut rows: Vec<String> = page.iter().map(|row| field_values(row).trim().to_owned()).collect();
        rows.sort();
        largest = largest.max(rows.len());
        assert_eq!(
            rows.join(", "),
            stored(&select, &vec![("s".to_owned(), records.clone())]),
            "step {time} of {select}"
        );
    }
    assert!(largest > 0 && view.errors.is_empty(), "{select}");
}

/// The lines of a stored plan that are joins, up to their condition.
fn joins(text: &str) -> Vec<String> {
    let plan = super::finite(&parse(text).unwrap(), &context()).unwrap().pipeline.describe();
    let joins = plan.lines().filter_map(|line| line.split_once(": ")?.1.split_once(" join of "));
    joins
        .map(|(kind, rest)| {
            format!("{kind} {}", rest.split(". ").next().unwrap().split(" on ").next().unwrap())
        })
        .collect()
}

/// The conditions that a stored plan applies directly to each source.
fn filtered(text: &str) -> Vec<String> {
    let query = parse(text).unwrap();
    let filters = super::finite(&query, &context()).unwrap().filters;
    let mut names: Vec<String> = filters
        .iter()
        .filter(|filter| filter.condition.is_some())
        .map(|filter| query.sources[filter.source].clone())
        .collect();
    names.sort();
    names
}

/// Streams whose records have the numbers below `count` in `id`, and in a field that is named like the stream.
fn numbers(names: &[&str], count: usize) -> Streams {
    let stream = |name: &&str| {
        ((*name).to_owned(), (0..count).map(|id| format!(r#"{{"id": {id}, "{name}n": {id}}}"#)).collect())
    };
    names.iter().map(stream).collect()
}

#[test]
fn no_written_order_makes_a_cross_product() {
    let streams = numbers(&["x", "y", "z"], 600);
    for from in ["x, y, z", "y, x, z", "z, y, x", "x CROSS JOIN y JOIN z ON TRUE"] {
        assert_eq!(
            stored(&format!("SELECT COUNT(*) FROM {from} WHERE x.id = z.id AND y.id = z.id"), &streams),
            "600"
        );
    }
    let branches = "(x.id = y.id AND x.id < 2 AND y.yn > 0) OR (y.id = x.id AND x.id = 7)";
    assert_eq!(
        stored(&format!("SELECT x.id FROM x, y, z WHERE ({branches}) AND z.id = y.id"), &streams),
        "1, 7"
    );
    assert_eq!(
        stored("SELECT xn, yn, zn FROM x, y, z WHERE xn = 1 AND yn BETWEEN 2 AND 3 AND 4 = zn", &streams),
        "1 2 4, 1 3 4"
    );
}

#[test]
fn the_order_follows_equalities_and_filters() {
    let chain = "x.a = z.a AND y.b = z.b";
    assert_eq!(joins(&format!("SELECT 1 FROM x, y, z WHERE {chain}")), ["Inner x and z", "Inner x, z and y"]);
    assert_eq!(
        joins(&format!("SELECT 1 FROM x, y, z WHERE {chain} AND y.c = 1")),
        ["Inner y and z", "Inner x and y, z"]
    );
    assert_eq!(
        joins(&format!("SELECT 1 FROM x, z, y WHERE {chain} AND y.c = 1")),
        ["Inner x and z", "Inner x, z and y"]
    );
    assert_eq!(
        joins("SELECT 1 FROM x JOIN y ON x.a = y.a WHERE x.b IN (SELECT z.b FROM z)"),
        ["Semi x and z", "Inner x, z and y"]
    );
    assert_eq!(
        joins("SELECT 1 FROM x CROSS JOIN y LEFT JOIN z ON x.a = z.a WHERE y.b = z.b"),
        ["Left x and z", "Inner x, z and y"]
    );
}

/// A context with declarations such as `x: id BIGINT, a DATE`. The first column of a table is its primary key.
fn declared(kind: SchemaKind, declarations: &[&str]) -> Context {
    let mut context = context();
    for (name, columns) in declarations.iter().filter_map(|declaration| declaration.split_once(": ")) {
        let column = |(name, data_type): (&str, &str)| SchemaColumn {
            name: name.to_owned(),
            data_type: data_type.to_owned(),
            not_null: false,
            is_quoted: false,
        };
        let columns: Vec<SchemaColumn> =
            columns.split(", ").filter_map(|one| one.split_once(' ')).map(column).collect();
        let primary_key = Vec::from_iter((kind == SchemaKind::Table).then(|| columns[0].name.clone()));
        context.schemas.insert(name.to_owned(), Schema { kind, columns, primary_key }.into());
    }
    context
}

#[test]
fn the_order_prefers_primary_keys() {
    let context = declared(
        SchemaKind::Table,
        &["x: id BIGINT, a BIGINT", "y: id BIGINT, a BIGINT", "z: id BIGINT, a BIGINT"],
    );
    let query =
        parse("SELECT 1 FROM x, y, z WHERE x.a = z.a AND y.id = z.a AND x.a = 1 AND z.id = 2").unwrap();
    let plan = super::finite(&query, &context).unwrap().pipeline.describe();
    let reads: Vec<&str> =
        plan.lines().filter_map(|line| Some(line.split_once("Reads each record of ")?.1)).collect();
    assert_eq!(reads, ["y.", "z.", "x."], "{plan}");
}

#[test]
fn keys_of_different_declared_types_match_by_value() {
    let context = declared(SchemaKind::Stream, &["x: n BIGINT, at DATE", "y: n DECIMAL(6,2), at TIMESTAMP"]);
    let streams = streams(&[
        r#"x n at: 1 "2026-01-05", 2 "2026-01-06", 3 "2026-01-07""#,
        r#"y n at: "1.00" "2026-01-05T00:00:00", 2.5 "2026-01-06T00:00:00", 3 "2026-01-07T00:00:01""#,
    ]);
    let rows = run_in(
        &context,
        "SELECT x.n, y.n AS m FROM x JOIN y ON x.n = y.n AND x.at = y.at",
        &streams,
        1 << 20,
    );
    assert_eq!(rows.unwrap().iter().map(|row| field_values(row)).collect::<String>(), " 1 1.00");
}

#[test]
fn reordered_joins_keep_the_fields_of_star_and_the_key() {
    let streams = streams(&["x id a: 1 5", "y id b: 2 6", "z id a b: 3 5 6"]);
    let text = "SELECT *, @key AS source FROM x, y, z WHERE x.a = z.a AND y.b = z.b AND y.id = 2";
    let rows = run(text, &streams, 1 << 20).unwrap();
    let fields = plain_members(&rows[0]);
    let mut fields: Vec<&str> = fields.split_whitespace().collect();
    fields.sort_unstable();
    assert_eq!(fields, ["a=5", "b=6", "id=1", "source=x", "y.id=2", "z.a=5", "z.b=6", "z.id=3"]);
}

#[test]
fn conditions_reach_the_sources() {
    for (text, expected) in [
        ("SELECT 1 FROM x JOIN y ON x.a = y.a WHERE x.a IN (1, 2)", &["x", "y"][..]),
        ("SELECT 1 FROM x LEFT JOIN y ON x.a = y.a WHERE x.a = 'k'", &["x", "y"]),
        ("SELECT 1 FROM x LEFT JOIN y ON x.a = y.a WHERE y.a IS NULL", &[]),
        ("SELECT 1 FROM x FULL JOIN y ON x.a = y.a WHERE x.a = 1", &[]),
        // A date in x would equal other spellings in y.
        ("SELECT 1 FROM x JOIN y ON x.a = y.a WHERE x.a = '2026-01-05'", &["x"]),
        ("SELECT 1 FROM x, y WHERE (x.a = 1 AND y.b = 2) OR (x.a = 3 AND y.b = 4)", &["x", "y"]),
        ("SELECT 1 FROM x, y WHERE (x.a = 1 AND y.b = 2) OR x.a = 3", &["x"]),
        ("SELECT 1 FROM x, y WHERE COALESCE(a, 0) = 0", &[]),
        ("SELECT n FROM (SELECT a, COUNT(*) AS n FROM x GROUP BY a) WHERE a = 1", &["x"]),
        ("SELECT n FROM (SELECT a, COUNT(*) AS n FROM x GROUP BY a) WHERE n = 1", &[]),
        ("SELECT * FROM (SELECT * FROM x UNION ALL SELECT * FROM y) WHERE a = 1", &["x", "y"]),
        ("SELECT a FROM (SELECT a FROM x LIMIT 1) WHERE a = 1", &[]),
        ("SELECT a FROM (SELECT a, COUNT(*) OVER () AS n FROM x) WHERE a = 1", &[]),
        ("WITH t AS (SELECT a FROM x) SELECT a FROM t WHERE a = 1 UNION ALL SELECT a FROM t", &[]),
    ] {
        assert_eq!(filtered(text), expected, "{text}");
    }
}

#[test]
fn a_join_does_not_carry_the_keys_of_earlier_joins() {
    let query = parse("SELECT x.c FROM x JOIN y ON x.a = y.a JOIN z ON y.b = z.b").unwrap();
    let plan = super::finite(&query, &context()).unwrap().pipeline.describe();
    assert_eq!(plan.lines().nth(5), Some("6. Selects y.b, x.c."), "{plan}");
}

#[test]
fn the_memory_error_names_a_cross_product() {
    let text = "SELECT COUNT(*) FROM x, y, z WHERE x.id + y.id + z.id = 7";
    let error = run(text, &numbers(&["x", "y", "z"], 200), 256 << 10).unwrap_err();
    assert!(
        error.text.contains("no equality connects x with y, so their join is a cross product"),
        "{error}"
    );
}

#[test]
fn a_stored_select_joins_64_tables() {
    let from = |count: usize| {
        (0..count).map(|table| format!("x t{}", table * 27 % count)).collect::<Vec<_>>().join(", ")
    };
    let chain: Vec<String> = (1..64).map(|table| format!("t{}.id = t{table}.xn", table - 1)).collect();
    let text = format!("SELECT t63.id FROM {} WHERE {}", from(64), chain.join(" AND "));
    assert_eq!(stored(&text, &numbers(&["x"], 3)), "0, 1, 2");
    assert_eq!(stored_refusal(&format!("SELECT 1 FROM {}", from(65))), "FROM has at most 64 tables");
    assert!(refusal(&format!("SELECT 1 FROM {} EMIT CHANGES", from(17))).contains("at most 16 tables"));
}

#[test]
fn joins_nest_in_parentheses_and_after_a_comma() {
    let streams = streams(&["x a: 1, 2", "y a b: 1 10, 2 20", "z b: 10, 30"]);
    for (from, expected) in [
        ("x LEFT JOIN (y JOIN z ON y.b = z.b) ON x.a = y.a", "1 10 10, 2 NULL NULL"),
        ("x LEFT JOIN (y JOIN z ON y.b = z.b) ON x.a = y.a WHERE z.b IS NULL", "2 NULL NULL"),
        ("x JOIN (y LEFT JOIN z ON y.b = z.b) ON x.a = y.a AND z.b IS NULL", "2 20 NULL"),
        ("x FULL JOIN (y RIGHT JOIN z ON y.b = z.b) ON x.a = y.a", "1 10 10, 2 NULL NULL, NULL NULL 30"),
        ("((x JOIN y ON x.a = y.a) LEFT JOIN z ON y.b = z.b)", "1 10 10, 2 20 NULL"),
        ("x LEFT JOIN ((SELECT a, b FROM y) y JOIN z ON y.b = z.b) ON x.a = y.a", "1 10 10, 2 NULL NULL"),
        ("x, y RIGHT JOIN z ON y.b = z.b", "1 10 10, 1 NULL 30, 2 10 10, 2 NULL 30"),
    ] {
        assert_eq!(stored(&format!("SELECT x.a, y.b, z.b FROM {from}"), &streams), expected, "{from}");
    }
    for (from, expected) in [
        ("x LEFT JOIN (y JOIN z ON x.a = z.b) ON TRUE", "cannot refer to x"),
        ("x JOIN (y JOIN z ON y.b = z.b) USING (a)", "need one table on their right side"),
        ("(x JOIN y ON x.a = y.a) AS j", "takes no alias"),
        (&format!("{}x", "(".repeat(5000)), "nested at most 16 levels"),
    ] {
        let error = stored_refusal(&format!("SELECT 1 FROM {from}"));
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn views_with_reordered_and_nested_joins_follow_their_tables() {
    for select in [
        "SELECT x.id, y.id AS j, z.id AS k FROM x, y, z WHERE x.a = z.a AND y.b = z.b AND y.id > 0",
        "SELECT x.id, y.id AS j FROM x, y WHERE (x.a = y.a AND x.b = 1) OR (x.a = y.a AND y.b = 2)",
        "SELECT x.id, z.id AS k FROM x LEFT JOIN (y JOIN z ON y.b = z.b) ON x.a = y.a",
    ] {
        assert_view_follows(select);
    }
}

#[test]
fn a_stream_looks_up_tables_that_are_written_before_it() {
    let text = "SELECT a.name, b.name AS other FROM (SELECT id, LAST(name) AS name FROM users GROUP BY id) a,
        (VALUES (5, 'five')) b(id, name), orders o WHERE o.user = a.id AND o.amount = b.id";
    let appends = [
        ("users", 1000, &[r#"{"id": 1, "name": "Ann"}"#][..]),
        ("orders", 2000, &[r#"{"user": 1, "amount": 5}"#]),
        ("users", 3000, &[r#"{"id": 1, "name": "Anne"}"#]),
    ];
    assert_eq!(results(text, &appends), ["name=Ann other=five"]);
}

#[test]
fn a_continuous_query_keeps_its_first_plan_unless_that_has_a_cross_product() {
    let plan = |from: &str, needs_first_plan: bool| {
        let tables =
            ["x", "y", "z"].map(|name| format!("{name} AS (SELECT a, MAX(b) AS b FROM s GROUP BY a)"));
        let query =
            parse(&format!("WITH {} SELECT x.b FROM {from} EMIT CHANGES", tables.join(", "))).unwrap();
        let mut context = context();
        context.needs_first_plan = needs_first_plan;
        (
            Sql.describe_plan(&query, &context).unwrap(),
            Sql.bind(&query, &context).unwrap().second_plan_feature,
        )
    };
    for from in [
        "x, z, y WHERE x.a = z.a AND y.b = z.b AND z.a = 1",
        "x JOIN y ON x.a = y.a WHERE x.b IN (SELECT b FROM z)",
        "x, y WHERE x.a < y.a",
    ] {
        assert_eq!(plan(from, false), plan(from, true), "{from}");
    }
    let crossed = "x, y, z WHERE x.a = z.a AND y.b = z.b";
    let ((first, _), (second, feature)) = (plan(crossed, true), plan(crossed, false));
    let stages = |plan: &str| {
        let starts = plan
            .lines()
            .map(|line| line.split(". ").nth(1).unwrap().split(" on ").next().unwrap().trim_end_matches('.'));
        starts.filter(|start| !start.contains("Groups")).collect::<Vec<_>>().join("; ")
    };
    assert_eq!(
        stages(&first),
        "Reads each record of s; Selects x.b, x.a; Selects y.b; From 3 and 5: Inner join of x and y; Selects z.a, z.b; \
         From 6 and 8: Inner join of x, y and z; Selects b"
    );
    assert_eq!(feature, Some("a reordered join"));
    assert!(
        second.contains("Inner join of x and z on x.a = z.a.") && !second.contains("all pairs"),
        "{second}"
    );
}
