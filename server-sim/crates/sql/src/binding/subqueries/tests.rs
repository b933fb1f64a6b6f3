//! Tests of the plans and limits of subqueries. `tests/sql/subqueries.py` compares their results with PostgreSQL.

use crate::Sql;
use crate::binding::{self, Purpose};
use crate::logical::operator_plans::JoinKind::{self, Anti, Inner, Left, Semi};
use crate::logical::query::{Block, Blocks};
use hstream_query::Engine as _;
use hstream_query::engine::{Action, Context, Dialect, Query, Schema, SchemaColumn, SchemaKind, SqlError};
use std::sync::Arc;

/// `t (id, k, v)` and `u (id, k, w)` are of this kind. Every other name is an undeclared stream.
fn context(kind: SchemaKind) -> Context {
    let mut context = Context::new(Dialect::STANDARD);
    for (name, columns) in [("t", ["id", "k", "v"]), ("u", ["id", "k", "w"])] {
        let data_type = if kind == SchemaKind::View { "" } else { "BIGINT" };
        let columns = columns.map(|column| SchemaColumn::of_field(column, data_type)).into();
        context.schemas.insert(name.to_owned(), Arc::new(Schema { kind, columns, primary_key: Vec::new() }));
    }
    context
}

fn parsed(text: &str, context: &Context) -> Result<Query, SqlError> {
    match Sql.parse(text, context)? {
        Action::Select { query, .. } => Ok(query),
        other => panic!("{text}: {other:?}"),
    }
}

fn bound(select: &str, context: &Context) -> Result<Blocks, SqlError> {
    binding::blocks(&parsed(select, context)?, context, Purpose::Stream)
}

fn refusal(select: &str, context: &Context) -> String {
    bound(select, context).expect_err(select).text
}

fn joins(block: &Block) -> Vec<JoinKind> {
    block.tables.iter().flat_map(|table| &table.join).map(|join| join.kind).collect()
}

#[test]
fn the_forms_of_the_first_plan_need_no_second_one() {
    let mut first = context(SchemaKind::View);
    first.needs_first_plan = true;
    for select in [
        "SELECT id FROM t WHERE EXISTS (SELECT 1 FROM u WHERE u.k = t.k AND w > v)",
        "SELECT id FROM t WHERE v IN (SELECT MAX(w) FROM u GROUP BY k) AND NOT EXISTS (SELECT * FROM u)",
        "SELECT id, v - (SELECT AVG(w) FROM u) AS d FROM t",
        "SELECT k FROM t GROUP BY k HAVING SUM(v) > (SELECT AVG(w) FROM u)",
        "SELECT SUM(v / (SELECT AVG(w) FROM u)) AS n FROM t WHERE v > (SELECT MIN(w) FROM u)",
        "SELECT SUM(v) OVER (ORDER BY id) / (SELECT SUM(w) FROM u) AS n FROM t",
        "SELECT s.id FROM s WHERE s.a IN (SELECT w + 1 AS x FROM u WHERE x > 0)",
    ] {
        let [mut old, new] =
            [&first, &context(SchemaKind::View)].map(|context| bound(select, context).unwrap());
        assert_eq!(new.features.first(), None, "{select}");
        for block in old.subqueries.iter_mut().chain([&mut old.root]) {
            block.select.rules.plans_with_features = true;
        }
        assert_eq!(format!("{:?}", (old.subqueries, old.root)), format!("{:?}", (new.subqueries, new.root)));
    }
    for select in [
        "SELECT id, (SELECT COUNT(*) FROM u WHERE u.k = t.k) AS n FROM t",
        "SELECT id FROM t WHERE v NOT IN (SELECT w FROM u)",
        "SELECT id FROM t WHERE v = 1 OR EXISTS (SELECT 1 FROM u)",
        "SELECT t.id FROM t, LATERAL (SELECT w FROM u WHERE u.k = t.k) AS l",
        "SELECT id FROM t NATURAL JOIN u",
        "SELECT a FROM t AS x (a)",
    ] {
        assert!(bound(select, &context(SchemaKind::View)).unwrap().features.first().is_some(), "{select}");
        assert!(refusal(select, &first).contains("earlier release"), "{select}");
    }
}

#[test]
fn an_equality_needs_no_domain_and_a_comparison_with_a_value_is_a_semi_join() {
    for (condition, root, inner) in [
        ("v = (SELECT MAX(w) FROM u)", &[Semi][..], &[][..]),
        ("v < (SELECT 0.2 * AVG(w) FROM u WHERE u.k = t.k)", &[Semi], &[]),
        ("v > (SELECT COUNT(*) FROM u WHERE u.k = t.k)", &[Left], &[]),
        ("v NOT IN (SELECT w FROM u)", &[Anti, Anti], &[]),
        ("v = (SELECT MAX(w) FROM u WHERE u.k < t.k)", &[Semi], &[Inner]),
    ] {
        let blocks =
            bound(&format!("SELECT id FROM t WHERE {condition}"), &context(SchemaKind::Table)).unwrap();
        assert_eq!(joins(&blocks.root), root, "{condition}");
        assert_eq!(blocks.subqueries.iter().flat_map(joins).collect::<Vec<_>>(), inner, "{condition}");
    }
}

#[test]
fn over_tables_a_value_in_having_joins_the_groups_and_not_the_rows() {
    let select = "SELECT k FROM t GROUP BY k HAVING SUM(v) > (SELECT SUM(w) FROM u)";
    let blocks = bound(select, &context(SchemaKind::Table)).unwrap();
    assert!(blocks.root.select.grouping.is_none());
    assert_eq!(joins(&blocks.root), [Semi]);
}

#[test]
fn a_continuous_query_over_a_stream_has_no_domain() {
    let context = context(SchemaKind::Table);
    let select =
        |comparison| format!("SELECT (SELECT MAX(b.w) FROM b WHERE b.k {comparison} a.k) AS w FROM a");
    bound(&select("="), &context).unwrap();
    assert!(refusal(&select("<"), &context).contains("use a table or a view"));
    let inner = "SELECT (SELECT MAX(b.w) FROM b WHERE b.k < t.k) AS w FROM t";
    assert!(refusal(inner, &context).contains("use a table or a view"));
    binding::blocks(&parsed(&select("<"), &context).unwrap(), &context, Purpose::Read).unwrap();
}

#[test]
fn forms_without_a_plan_are_refused_by_name() {
    for (select, expected) in [
        ("SELECT (SELECT SUM(t.v) FROM u) FROM t", "SUM(t.v) reads only outer columns"),
        ("SELECT (k, v) IN (SELECT k, w FROM u) FROM t", "a row before IN"),
        ("SELECT id FROM t LIMIT COALESCE((SELECT w FROM u WHERE u.k = t.k), 1)", "give a constant"),
        ("SELECT RANK() OVER (ORDER BY v) IN (SELECT w FROM u) FROM t", "a call with OVER"),
        (
            "SELECT 1 FROM t LEFT JOIN u ON w = (SELECT MAX(v) FROM t x WHERE x.k = u.k)",
            "only the earlier tables",
        ),
        ("SELECT 1 FROM t RIGHT JOIN LATERAL (SELECT t.v) AS l ON TRUE", "an inner or a left join"),
        ("SELECT (SELECT COUNT(*) FROM u FULL JOIN t x ON x.v = t.v) FROM t", "a right or full join"),
        ("SELECT (SELECT COUNT(*) FROM (SELECT * FROM s WHERE s.k < t.k) AS x) FROM t", "instead of *"),
        ("SELECT * FROM t NATURAL JOIN s", "needs the columns of s"),
        ("SELECT a FROM s AS x (a)", "have no positions"),
    ] {
        let found = parsed(select, &context(SchemaKind::Table)).expect_err(select).text;
        assert!(found.contains(expected), "{select}: {found}");
    }
}

#[test]
fn copies_of_operands_cannot_multiply_without_bound() {
    let nested =
        (0..16).fold("v > 0".to_owned(), |operand, _| format!("({operand}) <> ANY (SELECT w > 0 FROM u)"));
    assert!(refusal(&format!("SELECT {nested} FROM t"), &context(SchemaKind::Table)).contains("too large"));
}

#[test]
fn only_a_query_that_runs_once_has_more_than_16_sources() {
    let union = |count: usize| {
        (0..count).map(|index| format!("SELECT a FROM s{index}")).collect::<Vec<_>>().join(" UNION ALL ")
    };
    let context = Context::new(Dialect::STANDARD);
    assert_eq!(parsed(&union(64), &context).unwrap().sources.len(), 64);
    let error = parsed(&format!("{} EMIT CHANGES", union(17)), &context).unwrap_err();
    assert_eq!(error.text, "a query reads at most 16 streams and views");
}
