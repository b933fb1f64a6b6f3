//! Declared columns in `CREATE STREAM`, `ALTER STREAM` and `INSERT`.

use crate::binding::statement;
use hstream_query::engine::{
    Action, Context, Dialect, QueryCreation, Schema, StreamCreation, changed_schema,
};
use std::sync::Arc;

fn declared(columns: &str) -> Arc<Schema> {
    match statement(&format!("CREATE STREAM s {columns}"), &Context::new(Dialect::STANDARD)) {
        Ok(Action::CreateStream(StreamCreation { schema: Some(schema), .. })) => schema,
        other => panic!("{columns}: {other:?}"),
    }
}

fn context() -> Context {
    let mut context = Context::new(Dialect::STANDARD);
    context.schemas.insert("s".into(), declared("(id BIGINT NOT NULL, day DATE, \"Note\" TEXT)"));
    context
}

#[test]
fn a_column_list_is_shown_in_a_form_that_means_the_same() {
    for (columns, expected) in [
        (
            "(a int null, key timestamp(3) /* c */ with time zone not null)",
            "(a INTEGER, key TIMESTAMPTZ NOT NULL)",
        ),
        (
            "(a ARRAY<ARRAY<INT>>, b STRUCT<x INT, y TEXT>, c double precision[])",
            "(a INTEGER[][], b JSON, c DOUBLE PRECISION[])",
        ),
        (
            "(`a` TEXT, \"A\" TEXT, check BOOL, i INTERVAL)",
            "(\"a\" TEXT, \"A\" TEXT, check BOOLEAN, i INTERVAL)",
        ),
    ] {
        assert_eq!(declared(columns).column_list(), expected);
        assert_eq!(declared(expected), declared(columns));
    }
}

#[test]
fn the_actions_of_alter_apply_in_order() {
    for (actions, expected) in [
        ("ADD COLUMNS (b INT, c INT), DROP a", "(b INTEGER, c INTEGER)"),
        ("ADD IF NOT EXISTS b INT, A INT", "(a TEXT, b INTEGER)"),
        ("ALTER A SET DATA TYPE DATE, ALTER COLUMN \"a\" SET NOT NULL", "(a DATE NOT NULL)"),
        ("DROP ALL COLUMNS, ADD (A INT NOT NULL), ALTER a DROP NOT NULL", "(A INTEGER)"),
    ] {
        let command = statement(&format!("ALTER STREAM s {actions}"), &context());
        let Ok(Action::AlterColumns(_, changes)) = command else { panic!("{command:?}") };
        assert_eq!(
            changed_schema(Some(&declared("(a TEXT)")), &changes).unwrap().0.unwrap().column_list(),
            expected
        );
    }
}

#[test]
fn refusals_name_the_construct_and_the_alternative() {
    let many = |count, name: &str| Vec::from_iter((0..count).map(|n| format!("{name}{n} INT"))).join(",");
    for (text, reason) in [
        ("CREATE STREAM n (a INT PRIMARY KEY)", "column 24>: a stream has no primary key: use CREATE TABLE"),
        ("CREATE STREAM n (a INT, PRIMARY KEY (a))", "use CREATE TABLE"),
        ("CREATE STREAM n (a INT DEFAULT 1 NOT NULL)", "column 24>: a stream has no defaults"),
        ("CREATE STREAM n (a INT, CONSTRAINT c CHECK (a > 0))", "not enforced"),
        ("CREATE STREAM n (a TEXT KEY)", "@key"),
        ("CREATE STREAM n (@time TIMESTAMP)", "need no declaration"),
        ("CREATE STREAM n (a INT, \"A\" INT)", "column 25>: the columns a and A differ only in case"),
        ("CREATE STREAM n (a, b)", "expected a type"),
        ("CREATE STREAM n (a MONEY)", "column 20>: there is no type MONEY"),
        ("CREATE STREAM n (a INT NULL NOT NULL)", "exclude each other"),
        ("CREATE STREAM n (a INT) AS SELECT 1", "INSERT INTO … SELECT"),
        ("CREATE OR REPLACE STREAM n (a INT)", "ALTER STREAM"),
        ("CREATE STREAM n WITH (DURATION = UNLIMITED, DURATION = INTERVAL 1 DAY)", "given twice"),
        (&format!("CREATE STREAM n ({})", many(1001, "c")), "at most 1000 columns"),
        (&format!("CREATE STREAM n ({})", many(900, &"c".repeat(60))), "at most 61440 bytes"),
        ("ALTER STREAM s ADD a INT PRIMARY KEY", "use CREATE TABLE"),
        ("CREATE VIEW v (a, b) AS SELECT COUNT(*) FROM u", "more column names"),
        ("CREATE VIEW v (a) AS SELECT * FROM s", "cannot rename *"),
        ("CREATE VIEW v (n) AS SELECT COUNT(*) AS c FROM u GROUP BY k HAVING c > 1", "also uses the name c"),
        ("CREATE VIEW v (k) AS SELECT COUNT(*) FROM u GROUP BY k", "also uses the name k"),
        ("ALTER STREAM s RENAME COLUMN a TO b", "stored records do not change"),
        ("INSERT INTO s VALUES (1, NULL, NULL, 4)", "3 columns and 4 values"),
        ("INSERT INTO s (id, ID) VALUES (1, 2)", "column ID is given twice"),
        ("INSERT INTO s (id, \"note\") VALUES (1, 'x')", "s has no column note; did you mean Note?"),
        ("INSERT INTO s VALUES CAST('x' AS BYTEA)", "column 22>"),
        ("INSERT INTO s SELECT id, date FROM u", "s has no column date"),
        ("INSERT INTO s SELECT id, x AS note FROM u", "s has no column note"),
        ("INSERT INTO s SELECT day FROM u", "column id of s is NOT NULL"),
        ("INSERT INTO s SELECT id, x > 1 AS day FROM u", "does not fit DATE"),
    ] {
        let error = statement(text, &context()).expect_err(text).to_string();
        assert!(error.contains(reason), "{text:.80}: {error}");
    }
}

#[test]
fn a_query_can_fill_a_declared_stream_with_values_that_may_fit() {
    for select in ["* FROM u", "* FROM s", "x AS ID, '2024-01-15' AS day, 1 AS \"Note\", x AS @key FROM u"] {
        statement(&format!("INSERT INTO s SELECT {select}"), &context()).unwrap();
    }
}

#[test]
fn the_column_list_of_a_view_becomes_aliases_in_its_text() {
    let text = r#"CREATE VIEW v (k, "Top", n) AS SELECT u.k, MAX(x) m, COUNT(*)FROM u GROUP BY k;"#;
    let Ok(Action::CreateQuery(QueryCreation { query, .. })) = statement(text, &context()) else {
        panic!("{text}")
    };
    assert_eq!(query.text, r#"SELECT u.k, MAX(x) AS "Top" , COUNT(*) AS n FROM u GROUP BY k"#);
}
