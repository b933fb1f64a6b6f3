//! Tests of the parser and its error messages.

use super::*;
use hstream_query::engine::Kind;
use std::time::Duration;

fn query(text: &str, sources: &[&str]) -> Query {
    let sources = sources.iter().map(|source| (*source).to_owned()).collect();
    Query { text: text.to_owned(), sources, is_grouped: false, is_view: false }
}

fn read(text: &str) -> Statement {
    statement(text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn refused(text: &str) -> String {
    statement(text).expect_err(text).to_string()
}

#[test]
fn streams_are_created_with_options_and_queries() {
    let options = Options {
        replicate: Some(3),
        duration: Some(Duration::from_secs(2 * 86_400)),
        shards: Some(4),
        ..Options::default()
    };
    let name = "rides".to_owned();
    assert_eq!(
        read("CREATE STREAM rides WITH (REPLICATE = 3, duration = INTERVAL 2 DAY, SHARDS = 4);"),
        Statement::CreateStream { name: name.clone(), options: options.clone() }
    );
    assert_eq!(
        read("create stream rides;"),
        Statement::CreateStream { name: name.clone(), options: Options::default() }
    );
    let text = "SELECT line, delay\n FROM rides /* all */ WHERE delay > 300";
    let late = |text: &str, options, or_replace| Statement::CreateStreamAs {
        name: "late".into(),
        query: query(text, &["rides"]),
        options,
        or_replace,
    };
    let created = read(&format!("CREATE STREAM late AS {text} ;  // done"));
    assert_eq!(created, late(text, Options::default(), false));
    let dead_letters = Some("Wrong".to_owned());
    let earliest = Options { from_earliest: true, dead_letters, ..Options::default() };
    let text = format!("{text} WITH (START = EARLIEST, DEAD_LETTER_STREAM = Wrong)");
    assert_eq!(read(&format!("CREATE OR REPLACE STREAM late AS {text};")), late(&text, earliest, true));
    let text = "SELECT line, MAX(delay) AS top FROM rides GROUP BY line";
    assert_eq!(
        read(&format!("CREATE VIEW worst AS {text};")),
        Statement::CreateView {
            name: "worst".into(),
            query: Query { is_grouped: true, is_view: true, ..query(text, &["rides"]) },
            options: Options::default(),
            or_replace: false,
        }
    );
}

#[test]
fn connectors_are_created_in_both_spellings() {
    let connector = |is_source, if_not_exists| Statement::CreateConnector {
        name: "crm".into(),
        is_source,
        target: "mysql".into(),
        if_not_exists,
        config: r#"{"host":"db1","port":3306,"tables":["a"],"tls":true}"#.into(),
    };
    let options = r#"WITH ("host" = 'db1', port = 3306, tables = {'a'}, "tls" = TRUE);"#;
    assert_eq!(read(&format!("CREATE SOURCE CONNECTOR crm FROM mysql {options}")), connector(true, false));
    assert_eq!(
        read(&format!("CREATE SINK CONNECTOR crm TO mysql IF NOT EXIST {options}")),
        connector(false, true)
    );
    let documented = options.replace("'db1'", "\"db1\"");
    assert_eq!(
        read(&format!("CREATE SINK CONNECTOR IF NOT EXISTS crm TO mysql {documented}")),
        connector(false, true)
    );
}

#[test]
fn queries_are_read_with_windows_and_joins() {
    let select = |text: &str| match read(&format!("{text};")) {
        Statement::Select { query, emits: true, .. } => {
            (query.sources.join(" "), query.is_grouped, query.text == text)
        }
        other => panic!("{other:?}"),
    };
    for (text, sources, is_grouped) in [
        ("select*from s", "s", false),
        ("SELECT s.*, a-b AS c, \"SUM(a)\" FROM s AS t WHERE NOT t.a = 1 AND s.b IS NOT NULL", "s", false),
        ("SELECT line, COUNT(*) AS n FROM TUMBLE(rides, INTERVAL 1 MINUTE) GROUP BY line", "rides", true),
        (
            "SELECT SUM(a) FROM HOP(s, INTERVAL 1 HOUR, INTERVAL 5 MINUTES) GROUP BY b HAVING SUM(a) > 5",
            "s",
            true,
        ),
        ("SELECT TOPK(a, 3) FROM SESSION(s, INTERVAL 1 DAY) GROUP BY s.b", "s", true),
        ("SELECT SUM(a) FROM SLIDE(s, INTERVAL '1' DAY) GROUP BY b", "s", true),
        ("SELECT SUM(a) FROM TUMBLE(s, t.at, INTERVAL 1 DAY) AS t GROUP BY b, window_start", "s", true),
        ("SELECT a.x FROM a JOIN b ON a.id = b.id WITHIN (INTERVAL 10 MINUTE)", "a b", false),
        ("SELECT a.x FROM a LEFT OUTER JOIN b USING (id) WITHIN (INTERVAL 10 MINUTE)", "a b", false),
        (
            "SELECT * FROM a NATURAL JOIN b WITHIN (INTERVAL 1 DAY) CROSS JOIN a WITHIN (INTERVAL 1 DAY)",
            "a b",
            false,
        ),
    ] {
        let text = format!("{text} EMIT CHANGES");
        assert_eq!(select(&text), (sources.to_owned(), is_grouped, true), "{text}");
    }
    let Statement::Select { query, emits: false, .. } = read("SELECT top FROM worst WHERE line = 'U2';")
    else {
        panic!("it asks once")
    };
    assert_eq!(query.sources, ["worst"]);
}

#[test]
fn statements_of_the_published_tests_and_manual_are_read() {
    for text in [
        "SELECT b, SUM(s1.a), SUM(s2.a) FROM s1 INNER JOIN s2 ON s1.b = s2.b WITHIN (INTERVAL 1 HOUR) GROUP BY s1.b EMIT CHANGES;",
        "CREATE STREAM s5 AS SELECT SUM(a), COUNT(*) AS result, b FROM s4 GROUP BY b;",
        "SELECT \"SUM(a)\", result AS cnt, b FROM s5 EMIT CHANGES;",
        "INSERT INTO s VALUES CAST ('aaa' AS BYTEA);",
        "INSERT INTO s (a, b, c) VALUES ({1, 2}, CAST('2023-01-02' AS DATE), '12:13:14' :: TIME);",
        "CREATE SOURCE CONNECTOR crm FROM mysql WITH (\"host\" = 'db1', \"port\" = 3306);",
        "SELECT a->'b', a ->> 'b', a#>{'b', 0}, a #>> ['b'], a[0][1:], a :: INTEGER[] FROM s WHERE a-b > a -b EMIT CHANGES;",
        "SELECT * FROM s WHERE a NOT BETWEEN SYMMETRIC 1 AND 2 AND t = TIMESTAMP '2023-01-02T12:13:14+08:00' EMIT CHANGES;",
    ] {
        read(text);
    }
}

#[test]
fn the_other_statements_are_read() {
    let name = || "q1".to_owned();
    let drop = |kind, if_exists| Statement::Drop { kind, name: name(), if_exists };
    let explained = query("SELECT a FROM s", &["s"]);
    for (text, expected) in [
        ("SHOW STREAMS;", Statement::Show(Kind::Stream)),
        ("SHOW QUERIES;", Statement::Show(Kind::Query)),
        ("SHOW VIEWS;", Statement::Show(Kind::View)),
        ("SHOW CONNECTORS;", Statement::Show(Kind::Connector)),
        ("DROP STREAM q1;", drop(Kind::Stream, false)),
        ("DROP VIEW q1 IF EXISTS;", drop(Kind::View, true)),
        ("DROP CONNECTOR IF EXISTS q1;", drop(Kind::Connector, true)),
        ("DROP QUERY \"q1\";", drop(Kind::Query, false)),
        ("TERMINATE QUERY q1;", Statement::Terminate(name())),
        ("PAUSE QUERY q1;", Statement::Pause(Kind::Query, name())),
        ("RESUME CONNECTOR q1;", Statement::Resume(Kind::Connector, name())),
        ("EXPLAIN SELECT a FROM s;", Statement::Explain(explained.clone())),
        ("EXPLAIN CREATE STREAM b AS SELECT a FROM s;", Statement::Explain(explained.clone())),
        (
            "INSERT INTO q1 SELECT a FROM s;",
            Statement::InsertSelect { stream: name(), query: explained, options: Options::default() },
        ),
    ] {
        assert_eq!(read(text), expected, "{text}");
    }
}

#[test]
fn errors_say_where_what_and_what_was_meant() {
    for (text, expected) in [
        (
            "SELECT a FORM s;",
            "at <line 1, column 10>: found FORM, expected AS, \",\" or FROM; did you mean FROM?",
        ),
        (
            "SELECT a FROM s",
            r#"at <line 1, column 16>: the text ends here: expected a ";" at the end of a statement"#,
        ),
        (
            "SHOW STREAM;",
            "at <line 1, column 6>: found STREAM, expected STREAMS, QUERIES, VIEWS or CONNECTORS; did you mean STREAMS?",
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
            "at <line 1, column 8>: FROM names no stream ride; did you mean rides?",
        ),
        (
            "SELECT stop.id FROM rides;",
            "at <line 1, column 8>: FROM names no stream stop; members of stop are stop->'…'",
        ),
        ("SELECT @kye FROM rides;", "at <line 1, column 8>: there is no column @kye; did you mean @key?"),
        ("SELECT a FROM TUMBLE(s, INTERVAL 1 DAY);", "at <line 1, column 15>: TUMBLE needs a GROUP BY"),
        (
            "SELECT a FROM (SELECT b FROM s);",
            "at <line 1, column 15>: queries inside FROM are not supported: use CREATE STREAM … AS for the inner query",
        ),
        ("SELECT a, b AS a FROM s;", "at <line 1, column 11>: two columns are called a: rename one with AS"),
        (
            "SELECT a FROM s WHERE SUM(a) > 1;",
            "at <line 1, column 23>: aggregates are not allowed in WHERE; use HAVING",
        ),
        ("SELECT SUM(MAX(a)) FROM s;", "at <line 1, column 12>: aggregates cannot be nested"),
        ("SELECT SUM(DISTINCT a) FROM s;", "at <line 1, column 12>: only COUNT supports DISTINCT"),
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
            "CREATE VIEW v AS SELECT a FROM s;",
            "at <line 1, column 18>: a view needs a GROUP BY; CREATE STREAM … AS keeps every row",
        ),
        (
            "CREATE STREAM s WITH (REPLICAS = 1);",
            "at <line 1, column 23>: there is no option REPLICAS: expected REPLICATE, DURATION, SHARDS, START, DEAD_LETTER_STREAM, GRACE, KEEP or TTL; did you mean REPLICATE?",
        ),
        ("CREATE STREAM s WITH (REPLICATE = 0);", "at <line 1, column 35>: REPLICATE must be 1 or more"),
        (
            "CREATE STREAM s (a INTEGER);",
            "at <line 1, column 17>: a stream needs no columns: its records are JSON objects",
        ),
        (
            "EXPLAIN CREATE STREAM s;",
            "at <line 1, column 24>: EXPLAIN is for queries: SELECT …, CREATE STREAM … AS …, CREATE VIEW …",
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
            "at <line 1, column 1>: found the end of the text, expected SELECT, CREATE, INSERT, EXPLAIN, SHOW, DROP, TERMINATE, PAUSE or RESUME",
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
        format!("SELECT a FROM s WHERE {open}a{close};")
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
fn a_query_reads_16_streams_at_most() {
    let joined = |count: usize| {
        format!("SELECT * FROM s{};", " CROSS JOIN s WITHIN (INTERVAL 1 DAY)".repeat(count - 1))
    };
    read(&joined(16));
    assert!(refused(&joined(17)).ends_with("a query reads at most 16 streams"));
}

#[test]
fn the_text_of_a_query_is_read_alone() {
    let select = |text| super::select(&query(text, &["s"]));
    let text = "SELECT a, b + 1, @time, t.c, \"d e\", ABS( a ), a  AND  b FROM s AS t WHERE a  >  1";
    assert!(select("SELECT a FROM s;").is_err());
    let select = select(text).unwrap();
    let names = select.items.iter().map(|item| match item {
        Item::Member(name, _) => name.as_str(),
        _ => "",
    });
    assert_eq!(names.collect::<Vec<_>>(), ["a", "b+1", "@time", "c", "d e", "ABS(a)", "a AND b"]);
    assert_eq!(select.filter.unwrap().1, "a  >  1");
    assert_eq!(select.unsupported, None);
}
