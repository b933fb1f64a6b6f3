//! Set operations, grouping sets and series.

use super::join_tests::{Streams, assert_view_follows, listed, stored, stored_refusal, streams};
use super::tests::{context, parse, results};
use crate::Sql;
use hstream_query::Engine as _;

fn letters() -> Streams {
    streams(&["x a: 1, 1, 1, 2, null, null, 4", "y a: 1, 1.0, 3, null", "z a: 2, 3", "none a:"])
}

/// Writes each of the streams as a member.
fn members(text: &str) -> String {
    ["x", "y", "z", "none"].iter().fold(text.to_owned(), |text, name| {
        text.replace(&format!("<{name}>"), &format!("SELECT a FROM {name}"))
    })
}

#[test]
fn set_operations_count_rows_and_equate_nulls() {
    for (text, expected) in [
        ("<x> INTERSECT <y>", "1, NULL"),
        ("<x> INTERSECT ALL <y>", "1, 1, NULL"),
        ("<x> EXCEPT <y>", "2, 4"),
        ("<x> EXCEPT ALL <y>", "1, 2, 4, NULL"),
        ("<x> EXCEPT DISTINCT <none>", "1, 2, 4, NULL"),
        ("<none> EXCEPT <x>", ""),
        ("<x> EXCEPT <y> EXCEPT <z>", "4"),
        ("<x> EXCEPT (<y> EXCEPT <z>)", "2, 4"),
        ("<z> UNION ALL <x> INTERSECT <z>", "2, 2, 3"),
        ("(<z> UNION ALL <x>) INTERSECT <z>", "2, 3"),
        ("<x> UNION <y> EXCEPT ALL <z> UNION ALL <z>", "1, 2, 3, 4, NULL"),
        ("(<x> ORDER BY a LIMIT 4) EXCEPT ALL SELECT 1", "1, 1, 2"),
        ("SELECT a, 1 AS member FROM x INTERSECT ALL SELECT 2, 1", "2 1"),
        ("SELECT COUNT(*) FROM (<x> EXCEPT ALL <y>) t WHERE a < 3", "2"),
        ("<z> WHERE a IN (<x> INTERSECT <z>)", "2"),
        ("SELECT a FROM (<z>) EXCEPT (<y>)", "2"),
    ] {
        assert_eq!(stored(&members(text), &letters()), expected, "{text}");
    }
    assert_eq!(
        listed(&members("<x> EXCEPT ALL <y> ORDER BY a DESC LIMIT 3"), &letters()),
        ["NULL", "4", "2"]
    );
}

#[test]
fn a_stored_union_has_hundreds_of_members() {
    let members: Vec<String> = (0..200).map(|number| format!("SELECT a + {number} AS n FROM z")).collect();
    assert_eq!(stored(&format!("SELECT COUNT(*) FROM ({})", members.join(" UNION ")), &letters()), "201");
}

#[test]
fn the_new_keywords_are_still_names() {
    let streams = streams(&["except except rollup cube grouping natural: 1 2 3 4 5", "lateral a: 6"]);
    for (text, expected) in [
        ("SELECT except, natural AS intersect FROM except", "1 5"),
        ("SELECT rollup, cube, grouping FROM except GROUP BY rollup, cube, grouping", "2 3 4"),
        ("SELECT except.b FROM (SELECT a FROM lateral) except (b)", "6"),
        ("SELECT generate_series.a FROM lateral generate_series", "6"),
    ] {
        assert_eq!(stored(text, &streams), expected, "{text}");
    }
}

#[test]
fn grouping_sets_give_the_groups_of_each_set() {
    let sales = streams(&["s a b v: 1 1 10, 1 2 20, null 1 5", "none a:"]);
    for (text, expected) in [
        (
            "SELECT a, b, SUM(v), GROUPING(a, b) FROM s GROUP BY ROLLUP (a, b)",
            "1 1 10 0, 1 2 20 0, 1 NULL 30 1, NULL 1 5 0, NULL NULL 35 3, NULL NULL 5 1",
        ),
        ("SELECT b, COUNT(a) FROM s GROUP BY CUBE (a, b) HAVING GROUPING(a) = 1", "1 1, 2 1, NULL 2"),
        ("SELECT a, b, MAX(v) FROM s WHERE a = 1 GROUP BY a, ROLLUP (b)", "1 1 10, 1 2 20, 1 NULL 20"),
        (
            "SELECT COUNT(*) FROM s GROUP BY GROUPING SETS ((a, b), (), ROLLUP ((b, a)))",
            "1, 1, 1, 1, 1, 1, 3, 3",
        ),
        (
            "SELECT v / 5 AS n, COUNT(*) FROM s GROUP BY GROUPING SETS ((n), (n, b)) HAVING v / 5 > 3",
            "4 1, 4 1",
        ),
        ("SELECT DISTINCT b + 1 FROM s GROUP BY CUBE (a, b)", "2, 3, NULL"),
        (
            "SELECT b, RANK() OVER (PARTITION BY GROUPING(b) ORDER BY SUM(v)) FROM s GROUP BY ROLLUP (1)",
            "1 1, 2 2, NULL 1",
        ),
        ("SELECT a, (SELECT COUNT(*) FROM s) FROM none GROUP BY ROLLUP (a)", "NULL 3"),
        ("SELECT l.b, COUNT(*) FROM s l JOIN s r ON l.b = r.b GROUP BY ROLLUP (l.b)", "1 4, 2 1, NULL 5"),
        ("SELECT * FROM (SELECT b, SUM(v) FROM s GROUP BY ROLLUP (b)) WHERE b IS NULL", "NULL 35"),
        ("SELECT a, COUNT(*), SUM(a) FROM none GROUP BY ROLLUP (a)", "NULL 0 NULL"),
        ("SELECT COUNT(*) FROM s GROUP BY ()", "3"),
        ("SELECT b, GROUPING(b) FROM s GROUP BY b", "1 0, 2 0"),
    ] {
        assert_eq!(stored(text, &sales), expected, "{text}");
    }
    let sorted = "SELECT b FROM s GROUP BY ROLLUP (b) ORDER BY GROUPING(b) DESC, SUM(v) DESC LIMIT 2";
    assert_eq!(listed(sorted, &sales), ["NULL", "2"]);
}

#[test]
fn a_series_has_integers_decimals_or_timestamps() {
    for (from, expected) in [
        ("GENERATE_SERIES(1, 3)", "1, 2, 3"),
        ("GENERATE_SERIES(5, 1, -2) WITH ORDINALITY t(n, i)", "5 1, 3 2, 1 3"),
        ("GENERATE_SERIES(2, 1)", ""),
        ("GENERATE_SERIES(1, NULL)", ""),
        (
            "GENERATE_SERIES(9223372036854775806, 9223372036854775807)",
            "9223372036854775806, 9223372036854775807",
        ),
        ("GENERATE_SERIES(0.1, 0.3, 0.1)", "0.1, 0.2, 0.3"),
        (
            "GENERATE_SERIES(DATE '2026-01-31', DATE '2026-03-31', INTERVAL 1 MONTH)",
            "2026-01-31T00:00:00Z, 2026-02-28T00:00:00Z, 2026-03-28T00:00:00Z",
        ),
        (
            "GENERATE_SERIES(TIMESTAMP '2026-01-05 10:00', '2026-01-05 09:00', '-40 minutes')",
            "2026-01-05T10:00:00Z, 2026-01-05T09:20:00Z",
        ),
    ] {
        assert_eq!(listed(&format!("SELECT * FROM {from}"), &Vec::new()).join(", "), expected, "{from}");
    }
    for (text, expected) in [
        ("SELECT COUNT(*), SUM(n) FROM GENERATE_SERIES(1, 2000) n", "2000 2001000"),
        (
            "SELECT COUNT(*) FROM GENERATE_SERIES(DATE '2000-01-01', DATE '2050-01-01', INTERVAL 1 MONTH)",
            "601",
        ),
        ("SELECT COUNT(*) FROM GENERATE_SERIES(NOW() - INTERVAL 1 DAY, NOW(), INTERVAL 1 HOUR)", "25"),
        ("SELECT n, COUNT(a) FROM GENERATE_SERIES(1, 3) n LEFT JOIN x ON a = n GROUP BY n", "1 3, 2 1, 3 0"),
        ("SELECT a, g.g FROM z LEFT JOIN GENERATE_SERIES(1, 2) g ON g.g = z.a", "2 2, 3 NULL"),
        ("SELECT a, n FROM z, LATERAL GENERATE_SERIES(2, a) AS t(n)", "2 2, 3 2, 3 3"),
    ] {
        assert_eq!(stored(text, &letters()), expected, "{text}");
    }
    let appends = [("s", 1000, &[r#"{"a": 500}"#][..])];
    assert_eq!(
        results("SELECT n FROM s, GENERATE_SERIES(1, a) n WHERE n % 250 = 0", &appends),
        ["n=250", "n=500"]
    );
}

#[test]
fn views_of_sets_follow_their_tables() {
    for select in [
        "SELECT a FROM x INTERSECT SELECT a FROM y",
        "SELECT a, b FROM x EXCEPT SELECT a, b FROM y",
        "SELECT a FROM x EXCEPT ALL SELECT a FROM y INTERSECT ALL SELECT a FROM z",
        "SELECT a, b, COUNT(*) AS n, MAX(id) AS top, GROUPING(a) AS g FROM x GROUP BY CUBE (a, b)",
        "SELECT id, n FROM x, GENERATE_SERIES(1, b) n",
    ] {
        assert_view_follows(select);
    }
}

#[test]
fn the_first_plan_has_none_of_these() {
    for (select, feature) in [
        ("SELECT a FROM x EXCEPT SELECT a FROM y", "EXCEPT"),
        ("SELECT a, COUNT(*) FROM x GROUP BY ROLLUP (a)", "GROUP BY with grouping sets"),
        ("SELECT n FROM x, GENERATE_SERIES(1, a) n", "GENERATE_SERIES in FROM"),
        ("SELECT x.a FROM (x JOIN y ON x.a = y.a WITHIN 1 HOUR)", "a nested join"),
    ] {
        let (query, mut context) = (parse(&format!("{select} EMIT CHANGES")).unwrap(), context());
        assert_eq!(Sql.bind(&query, &context).unwrap().second_plan_feature, Some(feature));
        context.needs_first_plan = true;
        assert!(Sql.plan(&query, &context).is_err_and(|error| error.text.starts_with(feature)), "{select}");
    }
}

#[test]
fn mistakes_are_refused_with_their_reason() {
    for (text, expected) in [
        ("SELECT * FROM x EXCEPT SELECT * FROM y", "list them instead of *"),
        ("SELECT a, b FROM x INTERSECT SELECT a FROM y", "have 2 and 1 columns"),
        (&["SELECT 1"; 40].join(" EXCEPT "), "at most 32 INTERSECT, EXCEPT"),
        (&["SELECT 1"; 300].join(" UNION "), "at most 256 members"),
        ("SELECT 1 FROM x GROUP BY CUBE (a, b, c, d, e, f, g)", "at most 64 grouping sets"),
        (&format!("SELECT 1 FROM x GROUP BY {}", "GROUPING SETS (".repeat(2000)), "nested at most 16 levels"),
        ("SELECT GROUPING(a + 1) FROM x GROUP BY ROLLUP (a)", "must be a value of GROUP BY"),
        ("SELECT GROUPING(b) FROM x GROUP BY ROLLUP (a)", "b must appear in GROUP BY"),
        ("SELECT a FROM x WHERE GROUPING(a) = 0 GROUP BY ROLLUP (a)", "only where an aggregate is"),
        ("SELECT a FROM TUMBLE(x, INTERVAL 1 HOUR) GROUP BY ROLLUP (a)", "cannot be combined with a window"),
        ("SELECT * FROM GENERATE_SERIES(1, 2, 0)", "the step is 0"),
        ("SELECT * FROM GENERATE_SERIES(0, 10000000)", "at most 10000000 values"),
        ("SELECT * FROM GENERATE_SERIES(DATE '2026-01-01', DATE '2026-01-05')", "needs a step"),
        ("SELECT * FROM GENERATE_SERIES(1)", "takes a first value, a last value"),
    ] {
        assert!(stored_refusal(text).contains(expected), "{text}: {}", stored_refusal(text));
    }
}
