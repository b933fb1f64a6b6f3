//! Tests of what the server asks about a statement in a cluster with several releases.

use crate::Sql;
use crate::testing::parsed;
use hstream_query::Engine as _;
use hstream_query::engine::{Action, Context, Dialect, Query, QueryCreation, Release, Source};

fn query(text: &str) -> Query {
    match parsed(text).unwrap() {
        Action::Select { query, .. } | Action::CreateQuery(QueryCreation { query, .. }) => query,
        other => panic!("{other:?}"),
    }
}

#[test]
fn calls_are_found_in_every_clause_and_view() {
    let mut context = Context::new(Dialect::STANDARD);
    for (select, name) in [
        ("SELECT a + 1 FROM s", None),
        ("SELECT a FROM s WHERE a > abs(-1)", Some("ABS")),
        ("SELECT COUNTIF(a) FROM s", Some("COUNT_IF")),
        ("SELECT b FROM (SELECT SQRT(a) AS b FROM s)", Some("SQRT")),
        ("SELECT SUM(a) OVER (PARTITION BY b ORDER BY @time) AS c FROM s", Some("SUM")),
    ] {
        let newest = Sql.bind(&query(&format!("{select} EMIT CHANGES")), &context).unwrap().newest_function;
        assert_eq!(newest, name.map(|name| (name, Release::BASE)), "{select}");
    }
    let view = query("CREATE VIEW v AS SELECT MAX(a) AS top FROM s GROUP BY b");
    context.sources = vec![Source::View { query: view, context: context.clone() }];
    let newest = Sql.bind(&query("SELECT top FROM v EMIT CHANGES"), &context).unwrap().newest_function;
    assert_eq!(newest, Some(("MAX", Release::BASE)));
}

#[test]
fn only_a_bare_not_after_case_needs_release_0_9() {
    for (case, is_new) in [
        ("CASE NOT a WHEN TRUE THEN 1 END", true),
        ("1 + case /* why */ not (a) OR b WHEN TRUE THEN 1 END", true),
        ("CASE (NOT a) WHEN TRUE THEN 1 END", false),
        ("CASE WHEN NOT a THEN 1 END", false),
        (r#"CASE "not" WHEN TRUE THEN 1 END"#, false),
        ("case NOT IN (1)", false),
    ] {
        let select = query(&format!("SELECT {case} AS x FROM s EMIT CHANGES"));
        let newest = Sql.bind(&select, &Context::new(Dialect::STANDARD)).unwrap().newest_function;
        assert_eq!(newest, is_new.then_some(("CASE NOT", Release::new(0, 9))), "{case}");
    }
}

#[test]
fn the_first_dialect_reports_its_own_syntax_error_before_a_later_meaning() {
    let select = "AS SELECT COUNT(*) AS c FROM t GROUP BY 1";
    for (text, cause) in [
        (format!("CREATE VIEW v {select}"), r#"SQL dialect 1 needs a ";" at the end of a statement"#),
        (format!("CREATE VIEW IF NOT EXISTS v {select};"), "the syntax here needs SQL dialect 2"),
    ] {
        assert_eq!(Sql.parse(&text, &Context::new(Dialect::FIRST)).unwrap_err().text, cause);
    }
}
