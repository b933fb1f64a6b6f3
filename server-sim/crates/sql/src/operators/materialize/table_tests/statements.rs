//! The statements that define and change tables.

use super::{Running, view_query};
use crate::Sql;
use crate::testing::{JSON, record, shown};
use hstream_query::Engine as _;
use hstream_query::engine::{Action, Context, Dialect, QueryCreation, QueryTarget, TableChange};

const STOCK: &str = "CREATE TABLE t (id BIGINT PRIMARY KEY, name VARCHAR(5) NOT NULL DEFAULT 'none', n INT, price DECIMAL(6,2))";

#[test]
fn insert_update_and_delete_change_rows_by_key() {
    let mut table = Running::new(STOCK);
    for (statement, parameters, expected) in [
        ("INSERT INTO t VALUES (1, 'a', 10, 0.1), (2, DEFAULT, 20)", "", "1 a 10 0.10; 2 none 20 NULL"),
        ("INSERT INTO t (N, id) VALUES (?, ?);", "[7, 2]", "1 a 10 0.10; 2 none 7 NULL"),
        ("UPDATE t SET n = n / 2, price = n WHERE id IN (2, 3, 2)", "", "1 a 10 0.10; 2 none 3 7.00"),
        (
            "UPDATE t AS x SET n = x.n + ?, name = ? WHERE t.id = ?",
            r#"[5, "b", 1]"#,
            "1 b 15 0.10; 2 none 3 7.00",
        ),
        (
            "UPDATE t SET n = n - :by WHERE id = ANY(:ids) AND n >= :by",
            r#"{"by": 4, "ids": [1, 2]}"#,
            "1 b 11 0.10; 2 none 3 7.00",
        ),
        (
            "UPDATE t SET name = DEFAULT, price = price + 0.2 WHERE id = '1'",
            "",
            "1 none 11 0.30; 2 none 3 7.00",
        ),
        ("UPDATE t SET n = 0 WHERE id = 1.4 OR id = NULL", "", "1 none 11 0.30; 2 none 3 7.00"),
        ("UPDATE t SET n = 0 WHERE id IN (1, 2) AND id <> 1", "", "1 none 11 0.30; 2 none 0 7.00"),
        (
            "UPDATE t SET n = SIGN(EXTRACT(YEAR FROM NOW()) + n) WHERE id = 2",
            "",
            "1 none 11 0.30; 2 none 1 7.00",
        ),
        ("DELETE FROM t WHERE (id = 1 OR id = 2) AND n > 5", "", "2 none 1 7.00"),
        (
            "INSERT INTO t (id, n) VALUES (2, 8), (3, 9) ON CONFLICT DO NOTHING",
            "",
            "2 none 1 7.00; 3 none 9 NULL",
        ),
        (
            "INSERT INTO t (id, name, n) VALUES (2, 'p', 5), (3, 'q', 1), (4, 'r', 2) ON CONFLICT (id) \
             DO UPDATE SET n = t.n + EXCLUDED.n, name = excluded.name WHERE EXCLUDED.n > 1",
            "",
            "2 p 6 7.00; 3 none 9 NULL; 4 r 2 NULL",
        ),
        ("DELETE FROM t WHERE id = ANY($1)", "[[2, 4]]", "3 none 9 NULL"),
    ] {
        table.run(statement, parameters);
        table.restart();
        assert_eq!(table.rows(), expected, "{statement}");
    }
    let errors = table.feed(&table.records("UPDATE t SET n = 0, name = name || 'xx' WHERE id = 3", ""));
    assert!(errors[0].starts_with("wrong type: column name"), "{errors:?}");
    assert_eq!(table.rows(), "3 none 9 NULL");
}

#[test]
fn a_whole_float_parameter_stays_a_float_in_a_change() {
    let mut table = Running::new(STOCK);
    table.run("INSERT INTO t (id, n) VALUES (1, 2)", "");
    table.run("UPDATE t SET price = n / $1 WHERE id = $2", r#"[{"$numberDouble":"4.0"}, 1.0]"#);
    assert_eq!(table.rows(), "1 none 2 0.50");
}

#[test]
fn a_table_keeps_the_digits_of_json_text() {
    let mut table = Running::new("CREATE TABLE t (id INT PRIMARY KEY, x NUMERIC)");
    let records =
        [r#"{"id":1,"x":1.123456789012345678}"#, r#"{"key":{"id":2},"value":{"x":12345678901234567.89}}"#];
    assert_eq!(table.feed(&records.map(|json| record(JSON, "k", json.as_bytes()))), [""; 0]);
    assert_eq!(table.rows(), "1 1.123456789012345678; 2 12345678901234567.89");
}

#[test]
fn a_key_of_several_columns_and_types_has_one_partition_key() {
    let mut table = Running::new("CREATE TABLE t (day DATE, size NUMERIC, n INT, PRIMARY KEY (day, size))");
    let insert = "INSERT INTO t VALUES ('2024-01-15', 1.50, 1), ('2024-01-15', 2, 1), ('2024-01-16', 2, 1)";
    let update = "UPDATE t SET n = 2 WHERE day = '2024-01-15' AND size IN (1.5, 2.0)";
    let keys = |statement| {
        table.changes(statement, "").unwrap().into_iter().map(|change| change.key).collect::<Vec<_>>()
    };
    assert_eq!(keys(insert)[..2], keys(update));
    for statement in
        [insert, update, "DELETE FROM t WHERE (day, size) IN (('2024-01-15', 2), ('2024-01-16', 1.5))"]
    {
        table.run(statement, "");
    }
    assert_eq!(table.rows(), "2024-01-15 1.50 2; 2024-01-16 2 1");
}

#[test]
fn change_records_have_their_documented_form() {
    let table = Running::new("CREATE TABLE t (id TEXT PRIMARY KEY, a TEXT, b TEXT)");
    for (statement, parameters, expected) in [
        ("INSERT INTO t VALUES ('k', 'x')", "", r#"k {"a":"x","b":null,"id":"k"}"#),
        ("DELETE FROM t WHERE id = 'k'", "", r#"k {"key":{"id":"k"},"value":null}"#),
        (
            "DELETE FROM t WHERE id = 'k' AND t.a = b",
            "",
            r#"k {"delete":{"where":"id = 'k' AND a = b"},"key":{"id":"k"}}"#,
        ),
        (
            "UPDATE t SET a = UPPER(?), b = b || ? WHERE id = ?",
            r#"["x", "y", "k"]"#,
            r#"k {"key":{"id":"k"},"update":{"parameters":"{\"2\":\"y\"}","set":{"b":"b || $2"},"values":{"a":"X"}}}"#,
        ),
    ] {
        assert_eq!(shown(&table.changes(statement, parameters).unwrap()[0]), expected);
    }
}

#[test]
fn statements_that_a_table_cannot_run_are_refused_with_a_reason() {
    let table = Running::new(STOCK);
    for (statement, expected) in [
        ("INSERT INTO t VALUES (1, 'a'), (2, 'too long')", "column name"),
        ("INSERT INTO t (name) VALUES ('a')", "column id"),
        ("INSERT INTO t (id, nme) VALUES (1, 'a')", "did you mean name"),
        ("INSERT INTO t (id, n) VALUES (1)", "2 columns and 1 values"),
        ("INSERT INTO t (id) VALUES (1) ON CONFLICT (n) DO NOTHING", "must name the primary key"),
        ("INSERT INTO t (id) VALUES (1) RETURNING COUNT(*)", "reads one row"),
        ("INSERT INTO t SELECT a AS id, b FROM s", "t has no column b"),
        ("INSERT INTO t SELECT n FROM s", "lacks the column id"),
        ("INSERT INTO t SELECT id FROM s WITH (CHANGE_COLUMN = 'n')", "give CHANGE_COLUMN another name"),
        ("UPDATE t SET n = 'many' WHERE id = 1", "column n"),
        ("UPDATE t SET price = name WHERE id = 1", "column price is DECIMAL(6,2), but this value is STRING"),
        ("UPDATE t SET n = n > 1 WHERE id = 1", "column n is INTEGER, but this value is BOOLEAN"),
        ("UPDATE t SET name = NULL WHERE id = 1", "NOT NULL"),
        ("UPDATE t SET n = 1, N = 2 WHERE id = 1", "given twice"),
        ("UPDATE t SET n = m + 1 WHERE id = 1", "no column m"),
        ("UPDATE t SET n = $1 + n WHERE id = 1", "no value was given"),
        ("INSERT INTO t (id) SELECT * FROM s", "list them instead of *"),
        ("INSERT INTO t (id) SELECT a FROM s EMIT CHANGES", "runs once"),
        ("DELETE FROM s WHERE id = 1", "a stream is append-only"),
        ("ALTER TABLE t DROP COLUMN id", "primary key cannot be dropped"),
        ("ALTER TABLE t ADD x INT NOT NULL", "needs a DEFAULT"),
        ("ALTER TABLE t ADD N INT", "differ only in case"),
        ("CREATE TABLE u (id INT)", "use CREATE STREAM u"),
        ("CREATE TABLE u (id JSONB PRIMARY KEY)", "cannot be part of a primary key"),
        ("CREATE TABLE u (id INT PRIMARY KEY, n INT UNIQUE)", "UNIQUE"),
        ("CREATE TABLE u (id INT PRIMARY KEY, n INT DEFAULT 'x')", "column n"),
        ("CREATE TABLE u (id INT PRIMARY KEY, n FLOAT DEFAULT RANDOM())", "must be a constant"),
        ("CREATE TABLE u (id INT PRIMARY KEY) FROM s WITH (SHARDS = 2)", "follows s"),
        ("CREATE TABLE u (id INT PRIMARY KEY) WITH (TTL = INTERVAL 1 DAY)", "no option TTL"),
        ("CREATE OR REPLACE TABLE u (id INT PRIMARY KEY)", "use ALTER TABLE"),
    ] {
        let error = table.changes(statement, "").unwrap_err();
        assert!(error.contains(expected), "{statement}: {error}");
    }
    let follower = Running::new("CREATE TABLE t (id INT PRIMARY KEY) FROM s");
    assert!(follower.changes("INSERT INTO t VALUES (1)", "").unwrap_err().contains("append the change to s"));
    let select =
        Sql.parse("INSERT INTO t SELECT a AS id, COUNT(*) AS n FROM s GROUP BY a", &table.reading(""));
    assert!(
        matches!(select, Ok(Action::CreateQuery(QueryCreation { into: QueryTarget::Stream, .. }))),
        "{select:?}"
    );
}

#[test]
fn a_table_is_a_view_of_the_second_plan_with_its_primary_key() {
    let context = Context::new(Dialect::STANDARD);
    let query =
        view_query("/* stock */ create table t (a INT, \"B\" INT, PRIMARY KEY (\"B\", A)) FROM s;", &context);
    assert_eq!(query.sources, ["s"]);
    assert_eq!(Sql.key_columns(&query, &context).unwrap().unwrap(), ["B", "a"]);
    assert_eq!(Sql.bind(&query, &context).unwrap().second_plan_feature, Some("a table"));
    assert_eq!(Sql.bind(&query, &context).unwrap().warnings, [""; 0]);
    assert!(Sql.plan(&query, &context).unwrap().needs_time_order());
    assert!(Sql.table(&view_query("CREATE TABLE t AS SELECT COUNT(*) FROM s", &context), &context).is_none());
}

#[test]
fn rows_survive_added_and_dropped_columns() {
    let mut table = Running::new(STOCK);
    let rows: Vec<String> = (100..300).map(|id| format!("({id}, 'a', 1)")).collect();
    table.run(&format!("INSERT INTO t VALUES {}", rows.join(", ")), "");
    for (alter, expected) in [
        (
            "ALTER TABLE t DROP COLUMN n, ADD COLUMN tag TEXT NOT NULL DEFAULT 'x', DROP IF EXISTS y",
            "a NULL x",
        ),
        ("ALTER TABLE t ADD n INT, ADD IF NOT EXISTS tag INT", "a NULL x NULL"),
    ] {
        let Ok(Action::AlterTable(TableChange { statement, .. })) = Sql.parse(alter, &table.reading(""))
        else {
            panic!("{alter}")
        };
        table.query = view_query(&statement, &table.context);
        table.restart();
        assert_eq!(
            table.rows(),
            (100..300).map(|id| format!("{id} {expected}")).collect::<Vec<_>>().join("; ")
        );
    }
    table.run("INSERT INTO t (id) VALUES (0)", "");
    assert!(table.rows().starts_with("0 none NULL x NULL;"));
}

#[test]
fn a_string_beside_a_json_operand_is_json() {
    let mut table = Running::new("CREATE TABLE t (id INT PRIMARY KEY, doc JSONB)");
    for (value, parameters, expected) in [
        (r#"doc || '{"b":2}'"#, "", r#"{"a":[1],"b":2,"s":"x"}"#),
        ("$1 || doc || $2", r#"["{\"a\":0}", "{\"s\":3}"]"#, r#"{"a":[1],"s":3}"#),
        ("ARRAY[COALESCE(doc->'none', $1), COALESCE(doc->'none', $2)]", r#"["{}", "7"]"#, r#"[{},"7"]"#),
        ("ARRAY[doc->'s' || ' 1', doc->'s' || '!', COALESCE(doc.none, '0')]", "", r#"["x 1","x!","0"]"#),
    ] {
        table.run(r#"INSERT INTO t VALUES (1, '{"a":[1]}'::JSONB || '{"s":"x"}')"#, "");
        table.run(&format!("UPDATE t SET doc = {value} WHERE id = 1"), parameters);
        assert_eq!(table.rows(), format!("1 {expected}"), "{value}");
    }
    let refused = table.changes(r#"UPDATE t SET doc = doc || '{"b":2' WHERE id = 1"#, "").unwrap_err();
    assert!(refused.contains("column doc") && refused.contains("JSON"), "{refused}");
}
