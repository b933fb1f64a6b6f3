//! The aliases of tables and of result columns.

use super::*;

fn rows(text: &str) -> Vec<String> {
    let t = stream([(1, 1), (1, 3), (2, 10), (2, 30)].map(|(k, v)| format!(r#"{{"k":{k},"v":{v}}}"#)));
    let s = stream([
        r#"{"k":1,"nick":"a","name":null}"#,
        r#"{"k":1,"nick":"b","name":null}"#,
        r#"{"k":2,"nick":"c"}"#,
        r#"{"k":2,"nick":"d","name":"e"}"#,
    ]);
    let mut rows = values(text, &[("t", &t), ("s", &s)]);
    rows.sort();
    rows
}

#[test]
fn an_alias_hides_the_name_of_its_table_from_a_correlated_subquery() {
    for (select, expected) in [
        ("v FROM t WHERE v = (SELECT MAX(x.v) FROM t x WHERE x.k = t.k)", "3 30"),
        ("(SELECT COUNT(*) FROM t AS x WHERE x.v < t.v) FROM t", "0 1 2 3"),
        ("k FROM t GROUP BY k HAVING MAX(v) > (SELECT MIN(v) * 2 + 1 FROM t x WHERE k = t.k)", "2"),
        ("v FROM t WHERE v IN (SELECT MAX(x.v) FROM t x WHERE x.k = t.k)", "3 30"),
        ("v FROM t WHERE EXISTS (SELECT 1 FROM t x WHERE x.v > t.v LIMIT 1)", "1 10 3"),
        ("v FROM t WHERE EXISTS (SELECT 1 FROM t x JOIN s ON s.k = t.k + 1)", "1 3"),
        (
            "v FROM t WHERE v = (SELECT MAX(v) FROM (SELECT v FROM (SELECT x.v FROM t x WHERE x.k = t.k) a) b)",
            "3 30",
        ),
        ("v FROM t WHERE v = (WITH w AS (SELECT x.v FROM t x WHERE x.k = t.k) SELECT MAX(v) FROM w)", "3 30"),
        (
            "v FROM t WHERE EXISTS (SELECT 1 FROM t x WHERE EXISTS (SELECT 1 FROM s WHERE s.k = t.k + 1))",
            "1 3",
        ),
        (
            "v FROM t WHERE EXISTS (SELECT 1 FROM (SELECT x.v FROM t x WHERE x.v < t.v) d WHERE d.v > 1)",
            "10 30",
        ),
    ] {
        assert_eq!(rows(&format!("SELECT {select}")).join(" "), expected, "{select}");
    }
    for select in [
        "v FROM t WHERE EXISTS (SELECT 1 FROM (SELECT t.* FROM t x) d)",
        "v FROM t y WHERE v = (SELECT MAX(x.v) FROM t x WHERE x.k = t.k)",
        "m.v FROM t, (SELECT MAX(x.v) AS v FROM t x WHERE x.k = t.k) m",
    ] {
        for start in ["SELECT", "CREATE VIEW w AS SELECT", "CREATE STREAM w AS SELECT"] {
            let text = format!("{start} {select}");
            let refusal = Sql.parse(&text, &Context::new(Dialect::STANDARD)).expect_err(&text).text;
            assert!(refusal.contains("write x"), "{text}: {refusal}");
        }
    }
}

#[test]
fn supported_correlations_refer_to_the_outer_table() {
    for (condition, expected) in [
        ("EXISTS (SELECT 1 FROM t x WHERE x.k = t.k AND x.v > t.v)", ["1", "10"]),
        ("NOT EXISTS (SELECT 1 FROM t x WHERE x.k = t.k AND x.v > t.v)", ["3", "30"]),
        ("k IN (SELECT x.k FROM t x WHERE x.v * 3 = t.v)", ["3", "30"]),
        (
            "EXISTS (SELECT 1 FROM (SELECT x.k, MAX(x.v) AS v FROM t x GROUP BY x.k) m WHERE m.v = t.v)",
            ["3", "30"],
        ),
        ("v > (SELECT MIN(t.v) + 2 FROM t)", ["10", "30"]),
    ] {
        assert_eq!(rows(&format!("SELECT v FROM t WHERE {condition}")), expected, "{condition}");
    }
}

#[test]
fn the_name_of_an_aliased_table_qualifies_its_columns_if_no_outer_table_has_it() {
    for text in [
        "SELECT t.v FROM t x WHERE t.v > 10",
        "SELECT (SELECT MAX(t.v) FROM t x) FROM s LIMIT 1",
        "WITH m AS (SELECT MAX(t.v) AS top FROM t x) SELECT v FROM t JOIN m ON t.v = m.top",
        "SELECT v FROM (SELECT MAX(t.v) AS top FROM t x) m JOIN t ON t.v = m.top",
        "SELECT v FROM t WHERE v = (SELECT MAX(t.v) FROM t t)",
    ] {
        assert_eq!(rows(text), ["30"], "{text}");
    }
}

#[test]
fn a_field_that_is_null_wins_over_a_result_column() {
    let keys = "(SELECT DISTINCT k FROM t) d";
    for (from, expected) in [
        ("s", &["a", "b"][..]),
        ("(SELECT * FROM s) p", &["a", "b"]),
        (&format!("s JOIN {keys} ON s.k = d.k"), &["a", "b"]),
        ("s JOIN t ON s.k = t.v", &["a", "b"]),
        ("t LEFT JOIN s ON s.k = t.v", &["NULL", "NULL", "NULL", "a", "b"]),
        // These columns are known, so every row has the field.
        ("(SELECT nick, name FROM s) p", &["a", "b", "c"]),
        (&format!("(SELECT k, nick, name FROM s) p JOIN {keys} ON p.k = d.k"), &["a", "b", "c"]),
    ] {
        assert_eq!(rows(&format!("SELECT nick AS name FROM {from} WHERE name IS NULL")), expected, "{from}");
    }
    for from in ["s", &format!("s JOIN {keys} ON s.k = d.k"), "s JOIN t ON s.k = t.k AND t.v IN (1, 10)"] {
        assert_eq!(rows(&format!("SELECT nick AS name FROM {from} WHERE name > ''")), ["c", "d"], "{from}");
    }
    let ranked = "SELECT nick AS name, ROW_NUMBER() OVER (ORDER BY nick) FROM s WHERE name IS NULL";
    assert_eq!(rows(ranked), ["a 1", "b 2"]);
}
