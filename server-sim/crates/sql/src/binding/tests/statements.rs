//! The commands that statements are bound to.

use crate::binding::{columns, statement};
use crate::testing::plain;
use hstream_query::engine::{
    Action, Context, Dialect, Kind, Options, Query, QueryCreation, QueryTarget, StreamCreation,
};
use hstreamdb_proto::api::CreateConnectorRequest;
use hstreamdb_proto::management::AlterStreamRequest;
use std::time::Duration;

fn query(text: &str, sources: &[&str]) -> Query {
    let sources = sources.iter().map(|source| (*source).to_owned()).collect();
    Query { text: text.to_owned(), sources, is_grouped: false, is_view: false }
}

/// Reads a statement that means the same in both dialects.
fn read(text: &str) -> Action {
    let [first, standard] = [Dialect::FIRST, Dialect::STANDARD].map(|dialect| {
        statement(text, &Context::new(dialect)).unwrap_or_else(|error| panic!("{text}: {error}"))
    });
    assert_eq!(first, standard, "{text}");
    first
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
        Action::CreateStream(StreamCreation { name: name.clone(), options, ..StreamCreation::default() })
    );
    assert_eq!(
        read("create stream rides;"),
        Action::CreateStream(StreamCreation { name, ..StreamCreation::default() })
    );
    let text = "SELECT line, delay\n FROM rides /* all */ WHERE delay > 300";
    let late = |text: &str, options, or_replace| {
        Action::CreateQuery(QueryCreation {
            into: QueryTarget::NewStream,
            name: "late".into(),
            query: query(text, &["rides"]),
            options,
            or_replace,
            if_not_exists: false,
        })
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
        Action::CreateQuery(QueryCreation {
            into: QueryTarget::View,
            name: "worst".into(),
            query: Query { is_grouped: true, is_view: true, ..query(text, &["rides"]) },
            options: Options::default(),
            or_replace: false,
            if_not_exists: false
        })
    );
}

#[test]
fn connectors_are_created_in_both_spellings() {
    let connector = |kind: &str, if_not_exists| Action::CreateConnector {
        request: CreateConnectorRequest {
            name: "crm".into(),
            r#type: kind.into(),
            target: "mysql".into(),
            config: r#"{"host":"db1","port":3306,"tables":["a"],"tls":true}"#.into(),
        },
        if_not_exists,
    };
    let options = r#"WITH ("host" = 'db1', port = 3306, tables = {'a'}, "tls" = TRUE);"#;
    assert_eq!(
        read(&format!("CREATE SOURCE CONNECTOR crm FROM mysql {options}")),
        connector("SOURCE", false)
    );
    assert_eq!(
        read(&format!("CREATE SINK CONNECTOR crm TO mysql IF NOT EXIST {options}")),
        connector("SINK", true)
    );
    let documented = options.replace("'db1'", "\"db1\"");
    assert_eq!(
        read(&format!("CREATE SINK CONNECTOR IF NOT EXISTS crm TO mysql {documented}")),
        connector("SINK", true)
    );
}

#[test]
fn queries_are_read_with_windows() {
    let select = |text: &str| match read(&format!("{text};")) {
        Action::Select { query, emits: true, .. } => {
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
    ] {
        let text = format!("{text} EMIT CHANGES");
        assert_eq!(select(&text), (sources.to_owned(), is_grouped, true), "{text}");
    }
    let Action::Select { query, emits: false, .. } = read("SELECT top FROM worst WHERE line = 'U2';") else {
        panic!("it has no EMIT")
    };
    assert_eq!(query.sources, ["worst"]);
}

#[test]
fn statements_of_the_published_tests_and_manual_are_read() {
    for text in [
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
    let drop = |kind, if_exists| Action::Drop { kind, name: name(), if_exists };
    let explained = query("SELECT a FROM s", &["s"]);
    for (text, expected) in [
        ("SHOW STREAMS;", Action::Show(Kind::Stream)),
        ("SHOW QUERIES;", Action::Show(Kind::Query)),
        ("SHOW VIEWS;", Action::Show(Kind::View)),
        ("SHOW CONNECTORS;", Action::Show(Kind::Connector)),
        ("DROP STREAM q1;", drop(Kind::Stream, false)),
        ("DROP VIEW q1 IF EXISTS;", drop(Kind::View, true)),
        ("DROP CONNECTOR IF EXISTS q1;", drop(Kind::Connector, true)),
        ("DROP QUERY \"q1\";", drop(Kind::Query, false)),
        ("TERMINATE QUERY q1;", Action::Terminate(name())),
        ("PAUSE QUERY q1;", Action::Pause(Kind::Query, name())),
        ("RESUME CONNECTOR q1;", Action::Resume(Kind::Connector, name())),
        ("EXPLAIN SELECT a FROM s;", Action::Explain(explained.clone())),
        ("EXPLAIN CREATE STREAM b AS SELECT a FROM s;", Action::Explain(explained.clone())),
        (
            "INSERT INTO q1 SELECT a FROM s;",
            Action::CreateQuery(QueryCreation::new(
                QueryTarget::Stream,
                name(),
                explained,
                Options::default(),
            )),
        ),
    ] {
        assert_eq!(read(text), expected, "{text}");
    }
}

#[test]
fn standard_statements_are_read() {
    let parse = |text| statement(text, &Context::new(Dialect::STANDARD)).unwrap();
    for (text, same) in [
        ("show streams", "SHOW STREAMS;"),
        ("\u{feff}LIST TABLES;", "SHOW VIEWS;"),
        ("TERMINATE q", "TERMINATE QUERY q;"),
        ("DROP MATERIALIZED VIEW IF EXISTS `v-1`", "DROP VIEW \"v-1\" IF EXISTS;"),
        ("CREATE MATERIALIZED VIEW v AS SELECT COUNT(*) FROM s", "CREATE VIEW v AS SELECT COUNT(*) FROM s;"),
        ("CREATE TABLE v AS SELECT COUNT(*) FROM s", "CREATE VIEW v AS SELECT COUNT(*) FROM s;"),
        (
            "CREATE STREAM s WITH (DURATION = '36 hours')",
            "CREATE STREAM s WITH (DURATION = INTERVAL 36 HOUR);",
        ),
    ] {
        assert_eq!(parse(text), read(same), "{text}");
    }
    let creation = StreamCreation { name: "s".into(), if_not_exists: true, ..StreamCreation::default() };
    assert_eq!(parse("CREATE STREAM IF NOT EXISTS s"), Action::CreateStream(creation));
    assert_eq!(parse("DESCRIBE view"), Action::Describe(None, "view".into()));
    assert_eq!(parse("DESC VIEW v"), Action::Describe(Some(Kind::View), "v".into()));
    assert_eq!(parse("SHOW FUNCTIONS"), Action::ShowFunctions);
    let Action::Insert { records, .. } = parse("INSERT INTO s (@key, a) VALUES ('k', 1), ('l', 1 + 1)")
    else {
        panic!("there are two rows")
    };
    assert_eq!(records.iter().map(plain).collect::<Vec<_>>(), ["k: a=1", "l: a=2"]);
}

#[test]
fn the_limits_of_a_stream_are_changed() {
    let context = Context::new(Dialect::STANDARD);
    let parse = |options: &str| statement(&format!("ALTER STREAM s SET ({options})"), &context);
    for (options, duration_secs, retention_bytes) in [
        ("DURATION = INTERVAL '2' HOUR", Some(7200), None),
        ("retention_bytes = '2KiB', duration = unlimited", Some(0), Some(2048)),
        ("RETENTION_BYTES = 5000000000", None, Some(5_000_000_000)),
        ("RETENTION_BYTES = UNLIMITED", None, Some(0)),
    ] {
        let expected = Action::AlterStream(AlterStreamRequest {
            stream_name: "s".into(),
            backlog_duration_secs: duration_secs,
            retention_bytes,
            idempotency_window_secs: None,
        });
        assert_eq!(parse(options).unwrap(), expected, "{options}");
    }
    for (options, reason) in [
        ("IDEMPOTENCY_WINDOW = INTERVAL 8 DAY", "from 1 second to 7 days"),
        ("RETENTION_BYTES = -1", "must be a positive integer"),
        ("RETENTION_BYTES = '10.000'", "must be a positive integer"),
        ("RETENTION_BYTES = 'much'", "such as '10GB'"),
        ("DURATION = INTERVAL '30000' DAY", "at most 24855 days"),
        ("RETENTION_BYTES = 5, retention_bytes = UNLIMITED", "given twice"),
        ("DURATION = UNLIMITED, DURATION = INTERVAL '1' DAY", "given twice"),
        ("SHARDS = 2", "SHARDS cannot be changed"),
        ("REPLICATE = 3", "raise-replicas"),
    ] {
        let error = parse(options).unwrap_err().to_string();
        assert!(error.contains(reason), "{options}: {error}");
    }
}

#[test]
fn columns_are_named_as_they_are_written() {
    let text = "SELECT a, b + 1, @time, t.c, \"d e\", ABS( a ), a  AND  b, (f), g.h.i, j k, * FROM s AS t";
    let columns = columns(&query(text, &["s"]), &Context::new(Dialect::STANDARD)).unwrap();
    let names: Vec<_> = columns.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["a", "b+1", "@time", "c", "d e", "ABS(a)", "a AND b", "(f)", "i", "k", "*"]);
    assert_eq!((columns[1].1.as_str(), columns[9].1.as_str()), ("b + 1", "j"));
}

#[test]
fn the_statements_of_the_manual_are_valid() {
    let context = Context::new(Dialect::STANDARD);
    for page in ["queries", "expressions", "joins", "ranking", "subqueries", "windows"] {
        let path = format!("{}/../../../docs/reference/sql/{page}.md", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).unwrap();
        // The tests of the guides run the example, whose statements depend on each other.
        let sections = text.split("\n## ").filter(|section| !section.starts_with("Example\n"));
        let block_starts = sections.flat_map(|section| section.split("```sql\n").skip(1));
        let blocks = block_starts.filter_map(|rest| rest.split("```").next());
        let statements: Vec<_> = blocks.flat_map(|block| block.split_terminator(";\n")).collect();
        assert!(!statements.is_empty(), "{page}");
        for text in statements {
            statement(text, &context).unwrap_or_else(|error| panic!("{text}: {error}"));
        }
    }
}

#[test]
fn a_new_stream_without_a_query_can_have_a_size_limit() {
    let parse = |text: &str| statement(text, &Context::new(Dialect::STANDARD));
    let options = Options { shards: Some(2), ..Options::default() };
    assert_eq!(
        parse("CREATE STREAM IF NOT EXISTS s WITH (retention_bytes = '2KiB', SHARDS = 2)").unwrap(),
        Action::CreateStream(StreamCreation {
            name: "s".into(),
            options,
            retention_bytes: Some(2048),
            if_not_exists: true,
            ..StreamCreation::default()
        })
    );
    for (text, reason) in [
        ("CREATE STREAM s WITH (RETENTION_BYTES = 0)", "must be a positive integer"),
        ("CREATE STREAM s WITH (RETENTION_BYTES = 1, RETENTION_BYTES = 2)", "given twice"),
        ("CREATE STREAM s AS SELECT * FROM t WITH (RETENTION_BYTES = 1)", "ALTER STREAM"),
    ] {
        let error = parse(text).unwrap_err().to_string();
        assert!(error.contains(reason), "{text}: {error}");
    }
}
