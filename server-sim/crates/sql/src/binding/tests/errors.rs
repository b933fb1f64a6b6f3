//! Error messages and limits.

use crate::binding::statement;
use hstream_query::engine::{Context, Dialect};

fn read(text: &str) {
    statement(text, &Context::new(Dialect::STANDARD)).unwrap_or_else(|error| panic!("{text}: {error}"));
}

fn refused(text: &str) -> String {
    statement(text, &Context::new(Dialect::STANDARD)).expect_err(text).to_string()
}

#[test]
fn errors_give_the_position_the_cause_and_a_suggestion() {
    for (text, expected) in [
        (
            "SELECT a FORM s;",
            "at <line 1, column 10>: found FORM, expected AS, \",\" or FROM; did you mean FROM?",
        ),
        (
            "SHOW STREAM;",
            "at <line 1, column 6>: found STREAM, expected STREAMS, QUERIES, VIEWS, CONNECTORS, FUNCTIONS or CREATE; did you mean STREAMS?",
        ),
        (
            "SELECT a FROM s; SELECT b FROM s;",
            "at <line 1, column 18>: expected one statement, found another one after it",
        ),
        (
            "SELECT\n TO_LOVER(a) FROM s;",
            "at <line 2, column 2>: there is no function TO_LOVER; did you mean TO_LOWER?",
        ),
        ("SELECT TAKE('a') FROM s;", "at <line 1, column 8>: TAKE takes 2 arguments, not 1"),
        (
            "SELECT ride.a FROM rides;",
            "at <line 1, column 8>: FROM names no stream ride; did you mean rides? For a field of the column, write rides.ride.…",
        ),
        ("SELECT @kye FROM rides;", "at <line 1, column 8>: there is no column @kye; did you mean @key?"),
        ("SELECT a FROM TUMBLE(s, INTERVAL 1 DAY);", "at <line 1, column 15>: TUMBLE needs a GROUP BY"),
        ("SELECT a FROM (SELECT b FROM s);", "at <line 1, column 8>: subquery has no column a: it has b"),
        (
            r#"SELECT b = "tea" FROM (SELECT b FROM s);"#,
            "at <line 1, column 12>: subquery has no column tea: it has b; put strings in single quotes",
        ),
        ("SELECT a, b AS a FROM s;", "at <line 1, column 11>: two columns are called a: rename one with AS"),
        (
            "SELECT a FROM s WHERE SUM(a) > 1;",
            "at <line 1, column 23>: aggregates are not allowed in WHERE; use HAVING",
        ),
        ("SELECT SUM(MAX(a)) FROM s;", "at <line 1, column 12>: aggregates cannot be nested"),
        (
            "SELECT TOPK(a, b) FROM s;",
            "at <line 1, column 8>: the second argument of TOPK must be a number from 1 to 1000",
        ),
        (
            "SELECT a + b, COUNT(*) FROM s GROUP BY a;",
            "at <line 1, column 8>: b must appear in GROUP BY or in an aggregate such as MAX(b)",
        ),
        (
            "SELECT *, COUNT(*) FROM s GROUP BY a;",
            "at <line 1, column 8>: * is not allowed in a grouped query: list the columns",
        ),
        (
            "SELECT a FROM s HAVING a > 1;",
            "at <line 1, column 17>: HAVING needs a GROUP BY; use WHERE to filter rows",
        ),
        (
            "SELECT a FROM s GROUP BY SUM(a);",
            "at <line 1, column 26>: aggregates are not allowed in GROUP BY",
        ),
        (
            "SELECT DATE '2023-13-01' FROM s;",
            "at <line 1, column 13>: 2023-13-01 (STRING) is not a DATE in ISO 8601",
        ),
        (
            "CREATE STREAM s WITH (REPLICAS = 1);",
            "at <line 1, column 23>: there is no option REPLICAS: expected REPLICATE, DURATION, SHARDS, START, DEAD_LETTER_STREAM, GRACE, KEEP, TTL, IDLE_TIMEOUT, TIME_ZONE, OFFSET or CHANGE_COLUMN; did you mean REPLICATE?",
        ),
        ("CREATE STREAM s WITH (REPLICATE = 0);", "at <line 1, column 35>: REPLICATE must be 1 or more"),
        ("CREATE STREAM s (a INTEGER, a TEXT);", "at <line 1, column 29>: column a is already declared"),
        (
            "EXPLAIN CREATE STREAM s;",
            "at <line 1, column 9>: EXPLAIN is for queries: SELECT …, CREATE STREAM … AS …, CREATE VIEW …",
        ),
        ("INSERT INTO s (a, b) VALUES (1);", "at <line 1, column 29>: there are 2 columns and 1 values"),
        (
            "INSERT INTO s (a) VALUES (b);",
            "at <line 1, column 27>: expected a constant; put strings in single quotes",
        ),
        (
            "INSERT INTO s VALUES '[1]' :: JSONB;",
            "at <line 1, column 22>: expected (columns) VALUES (values), or a text as JSONB with an object, or as BYTEA",
        ),
        (
            "",
            "at <line 1, column 1>: found the end of the text, expected SELECT, CREATE, INSERT, EXPLAIN, SHOW, DESCRIBE, DROP, TERMINATE, PAUSE or RESUME",
        ),
    ] {
        let error = refused(text);
        let (_, message) = error.split_once(" exception ").unwrap();
        assert_eq!(message, expected, "{text}");
    }
    assert!(refused("SELECT ride.a FROM rides;").starts_with("Bind "));
    assert!(refused(&format!("SHOW {};", "S".repeat(300))).len() < 200);
    assert!(
        refused(&format!("DROP STREAM {};", "s".repeat(256)))
            .contains("a name must have 1 to 255 characters")
    );
}

#[test]
fn expressions_are_not_deeper_than_the_stack() {
    let nested = |open: &str, levels: usize, close: &str| {
        let (open, close) = (open.repeat(levels), close.repeat(levels));
        format!("SELECT {open}a{close} FROM s;")
    };
    for (open, close) in [
        ("(", ")"),
        ("NOT ", ""),
        ("- ", ""),
        ("{", "}"),
        ("TRIM(", ")"),
        ("1 + ", ""),
        ("", " -> 'a'"),
        ("", "[0]"),
        ("x[", "]"),
    ] {
        let text = nested(open, 8000, close);
        assert!(refused(&text).ends_with("this expression has more than 100 levels"), "{open}");
        read(&nested(open, 90, close));
    }
    // A long chain of AND and OR does not count as nesting.
    read(&format!("SELECT a FROM s WHERE a = 0{};", " OR a = 1 AND b".repeat(2000)));
}

#[test]
fn groups_have_limits() {
    let sums = |count: usize| {
        let sums = (0..count).map(|column| format!("SUM(a{column})")).collect::<Vec<_>>();
        format!("SELECT {{{}}} AS all FROM s;", sums.join(", "))
    };
    read(&sums(1000));
    assert!(refused(&sums(1001)).ends_with("a query has at most 1000 aggregates"));
    let by = |count| format!("SELECT COUNT(*) FROM s GROUP BY {};", vec!["a"; count].join(", "));
    read(&by(100));
    assert!(refused(&by(101)).ends_with("a query groups by at most 100 values"));
}

#[test]
fn the_text_is_read_to_its_end_before_its_meaning_is_checked() {
    read("SELECT k, COUNT(*) FROM s x GROUP BY k");
    for (text, expected) in [
        ("SELECT k, COUNT(*) FROM s GROUPP BY k", "did you mean GROUP?"),
        ("SELECT a FROM s WHRE a > 1", "did you mean WHERE?"),
        ("SELECT a FROM s LIMT 5", "did you mean LIMIT?"),
        ("SELECT CASE WHEN a THAN 1 END FROM s", "found THAN, expected THEN; did you mean THEN?"),
        ("SELECT CASE WHEN a THEN 1 FROM s", "found FROM, expected END"),
        ("SELECT (a FROM s", "column 11>: found FROM, expected \")\""),
        ("SELECT a, FROM s", "found FROM, expected an expression"),
        ("SELECT a + ", "found the end of the text, expected an expression"),
        ("SELECT a::INTEGR FROM s", "there is no type INTEGR; did you mean INTEGER?"),
        ("SELECT INTERVAL 5 MINUTS", "did you mean MINUTE?"),
        ("SELECT * FROM my-stream", "a name that contains - needs double quotes"),
        ("SELECT 0x1F", "found x1F"),
        ("SELECT a FROM s WHERE b = ‘x’", "write ' for a string"),
    ] {
        assert!(refused(text).contains(expected), "{text}: {}", refused(text));
    }
}

#[test]
fn unsupported_constructs_are_refused_by_name() {
    for (text, name) in [
        ("WITH RECURSIVE t AS (SELECT 1) SELECT * FROM t", "RECURSIVE"),
        ("SELECT CUME_DIST() OVER (ORDER BY t) FROM a", "CUME_DIST"),
        ("SELECT DISTINCT ON (k) x FROM a EMIT CHANGES", "DISTINCT ON"),
        ("SELECT x FROM a WHERE x > ANY(y)", "ANY"),
        (
            "SELECT COUNT(*) FROM SESSION(TABLE a PARTITION BY k, DESCRIPTOR(t), INTERVAL '1' HOUR) GROUP BY k, x",
            "PARTITION BY",
        ),
        ("SELECT x NOTNULL FROM a", "NOTNULL"),
        ("SELECT x->-1 FROM a", "negative index"),
        ("SELECT list_filter(x, lambda y: y > 0) FROM a", "lambda"),
        ("SELECT TOP 5 x FROM a", "TOP"),
        ("SELECT * EXCLUDE (x) FROM a", "EXCLUDE"),
        ("SELECT x COLLATE \"C\" FROM a", "COLLATE"),
        ("SELECT (x, y) FROM a", "row values"),
        ("SELECT x FROM a ORDER BY x EMIT CHANGES", "ORDER BY"),
        ("CREATE STREAM r AS SELECT x FROM a LIMIT 1", "LIMIT"),
        ("MERGE INTO a USING b", "MERGE"),
        ("CREATE UNIQUE INDEX i ON a (x)", "unique indexes"),
        ("CREATE INDEX i ON a (lower(x))", "expression"),
        ("CREATE INDEX i ON a ((x + 1))", "expression"),
        ("CREATE INDEX i ON a (x) WHERE x > 0", "partial"),
        ("CREATE INDEX i ON a USING gin (x)", "btree"),
    ] {
        let error = refused(text);
        assert!(error.contains(name) && error.contains("support"), "{text}: {error}");
    }
}

#[test]
fn an_operation_that_can_never_succeed_is_refused() {
    for expression in
        ["@time * 2", "UPPER(a + 1)", "LENGTH(a) + TRUE", "'x'::INTEGER", "1 / 0", "a ~ '('", "NOT @key"]
    {
        let text = format!("CREATE STREAM r AS SELECT {expression} AS x FROM s");
        assert!(refused(&text).starts_with("Bind exception at <line 1"), "{}", refused(&text));
    }
    assert!(refused("SELECT a FROM s WHERE a + 1").ends_with("never TRUE or FALSE"));
    assert!(refused("SELECT COUNT(*) FROM TUMBLE(s, a > 1, INTERVAL 1 DAY)").ends_with("never a time"));
    for expression in
        ["IFNULL('x'::INTEGER, 0)", "TRY_CAST('x' AS INT)", "CASE WHEN a THEN 1 / 0 END", "a + NULL"]
    {
        read(&format!("CREATE STREAM r AS SELECT {expression} AS x FROM s"));
    }
}

#[test]
fn a_short_statement_cannot_take_much_time_or_memory() {
    let large = vec!["a"; 5000].join(",");
    let text = format!("SELECT CONCAT({large}) AS x FROM s WHERE x = 'a'{}", " OR x = 'a'".repeat(4000));
    assert!(refused(&text).ends_with("too large once its aliases are replaced"));
    let text = format!("INSERT INTO s (a) VALUES (''){}", ", (REPEAT('x', 4000000))".repeat(2000));
    assert!(refused(&text).contains("the constants of this statement have more than"));
    read(&format!("SELECT a FROM s WHERE a LIKE 'x%'{}", " OR a ~ 'x+'".repeat(64)));
    for condition in [" OR a ~ 'x+'", " OR x", " OR a LIKE REPEAT('_', 101)"] {
        let text = format!("SELECT a ~ 'x+' AS x FROM s WHERE FALSE{}", condition.repeat(64));
        assert!(refused(&text).contains("at most 64 regular expressions"));
    }
    for open in ["POSITION(", "CAST(", "CASE WHEN ", "a IN (SELECT ", "f(a => ", "INTERVAL ("] {
        refused(&format!("SELECT {}", open.repeat(90)));
        refused(&format!("SELECT {}", open.repeat(4000)));
    }
    let chain = format!("a{}", "+a".repeat(150));
    let nested = (0..95).fold(chain.clone(), |inner, _| format!("({inner})+{chain}"));
    assert!(refused(&format!("SELECT {nested} FROM s")).ends_with("more than 100 levels"));
}

#[test]
fn options_of_a_stream_that_are_too_large_are_named() {
    for (option, expected) in [
        ("DURATION = INTERVAL 100 YEAR", "DURATION can be at most 24855 days, which is 68 years"),
        ("SHARDS = 3000000000", "SHARDS is too large"),
        ("SHARDS = 5000000000", "SHARDS is too large"),
        ("REPLICATE = 3000000000", "REPLICATE is too large"),
    ] {
        assert!(refused(&format!("CREATE STREAM s WITH ({option})")).ends_with(expected), "{option}");
    }
    read("CREATE STREAM s WITH (DURATION = INTERVAL 24855 DAY)");
    read("CREATE STREAM s AS SELECT * FROM t WITH (DURATION = INTERVAL 100 YEAR)");
}

#[test]
fn unsupported_subqueries_and_joins_are_refused_with_advice() {
    for (text, expected) in [
        ("SELECT x FROM a LIMIT (SELECT 1)", "give a constant"),
        ("SELECT x FROM a LIMIT 1 OFFSET (SELECT COUNT(*) FROM b)", "give a constant"),
        ("SELECT x FROM a NATURAL JOIN b", "declare them, or write USING (…)"),
    ] {
        assert!(refused(text).ends_with(expected), "{text}: {}", refused(text));
    }
    read("SELECT 1 FROM b RIGHT JOIN c ON b.k = c.k, a");
}
