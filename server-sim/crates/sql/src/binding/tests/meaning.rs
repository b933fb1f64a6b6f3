//! The results of queries in both dialects, and of queries with parameters.

use crate::Sql;
use crate::binding::identity_of;
use crate::testing::{batch, object, plain_members};
use hstream_query::Engine;
use hstream_query::engine::{Action, Context, Dialect, SqlError};
use hstream_testkit::sample;

const ROWS: [&str; 2] = [
    r#"{"k": "a", "n": 1, "m": 3, "at": "2024-01-01T10:00:30Z", "e": [10, 20, 30], "o": {"p": {"q": "7"}}}"#,
    r#"{"k": "a", "n": 2, "m": 1, "at": "2024-01-01T10:01:30Z", "e": [], "o": {}}"#,
];

/// Runs a query over rows, and returns the fields of its results.
fn run(text: &str, context: &Context, rows: &[&str]) -> Result<String, SqlError> {
    let Action::Select { query, .. } = Sql.parse(&format!("{text} EMIT CHANGES;"), context)? else {
        panic!("{text}")
    };
    let records: Vec<_> = rows.iter().map(|row| object(row)).collect();
    let step = Sql.plan(&query, context)?.step(&[batch(&records)], 0)?;
    let results =
        step.results.iter().map(|result| plain_members(&crate::values::record::payload(&result.record)));
    Ok(results.map(|fields| fields.trim().to_owned()).collect::<Vec<_>>().join("; "))
}

fn in_dialect(dialect: Dialect, text: &str) -> Result<String, SqlError> {
    run(text, &Context::new(dialect), &ROWS)
}

fn standard(text: &str) -> String {
    in_dialect(Dialect::STANDARD, text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[test]
fn every_unreserved_keyword_is_a_column_in_both_dialects() {
    let reserved = "SELECT FROM WHERE GROUP HAVING AS AND OR NOT BETWEEN IN IS EMIT NULL TRUE FALSE";
    let times = "CURRENT_TIMESTAMP CURRENT_DATE CURRENT_TIME LOCALTIME LOCALTIMESTAMP";
    let all = sqlparser::keywords::ALL_KEYWORDS;
    let keywords =
        sample::every(10, 0..all.len()).map(|index| &all[index]).filter(|word| !word.contains('-'));
    for word in
        keywords.filter(|word| !reserved.split(' ').chain(times.split(' ')).any(|known| known == **word))
    {
        let (c, row) = (word.to_lowercase(), format!(r#"{{"{}": 5}}"#, word.to_lowercase()));
        for (text, expected) in [
            (
                format!(
                    "SELECT {c} AS a, ({c}) AS b, ABS({c}) * {c} AS d, {c} + 1 AS e FROM {c} WHERE 5 = {c} AND {c} IN ({c}) AND {c}.{c} BETWEEN 1 AND {c}"
                ),
                "a=5 b=5 d=25 e=6".to_owned(),
            ),
            (format!("SELECT {c} FROM s"), format!("{c}=5")),
            (
                format!("SELECT {c}, COUNT({c}) AS n1, COUNT(DISTINCT {c}) AS n2 FROM s GROUP BY {c}"),
                format!("{c}=5 n1=1 n2=1"),
            ),
        ] {
            for dialect in [Dialect::FIRST, Dialect::STANDARD] {
                assert_eq!(run(&text, &Context::new(dialect), &[&row]), Ok(expected.clone()), "{text}");
            }
        }
    }
}

#[test]
fn released_operators_keep_their_precedence() {
    for (expression, expected) in [
        ("o->'p'->>'q'::INTEGER + 1", "8"),
        ("-5::STRING", "-5"),
        ("-e[1] * 2", "-40"),
        ("{1, 2}[1]", "2"),
        ("NOT n = 2 AND n BETWEEN SYMMETRIC 2 AND 0", "TRUE"),
        ("n<-1 = m IN (1, 2)", "TRUE"),
        ("INTERVAL -2 DAYS + DATE '2024-01-03'", "2024-01-01T00:00:00Z"),
        ("7 / 2 // a comment\n", "3.5"),
    ] {
        for dialect in [Dialect::FIRST, Dialect::STANDARD] {
            let text = format!("SELECT {expression} AS x FROM s WHERE n = 1");
            assert_eq!(in_dialect(dialect, &text), Ok(format!("x={expected}")), "{text}");
        }
    }
}

#[test]
fn a_stored_query_keeps_the_readings_of_its_dialect() {
    for (text, first, corrected) in [
        ("SELECT CURRENT_DATE IS NULL AS x FROM s WHERE n = 1", "x=TRUE", "x=FALSE"),
        ("SELECT ARRAY[n] AS x FROM s WHERE n = 1", "x=NULL", "x=[1]"),
        ("SELECT n > 0 IS NULL AS x FROM s WHERE n = 1", "x=NULL", "x=FALSE"),
        ("SELECT e[0:1] AS x FROM s WHERE n = 1", "x=[10]", "x=[10,20]"),
        ("SELECT m * 2 AS d FROM s WHERE d > 4", "", "d=6"),
        ("SELECT SUM(DISTINCT -n) AS x, COUNT(DISTINCT [n]) AS y FROM s", "x=NULL y=0", "x=-3 y=2"),
        ("SELECT DISTINCT -1 AS x FROM s", "x=NULL; x=NULL", "x=-1"),
        ("SELECT o->>'$.p.q' AS x FROM s WHERE n = 1", "x=NULL", "x=7"),
    ] {
        assert_eq!(in_dialect(Dialect::FIRST, text).unwrap(), first, "{text}");
        assert_eq!(standard(text), corrected, "{text}");
    }
    for (text, first, refusal) in [
        ("SELECT COUNT(*) AS c FROM s GROUP BY 1", "c=2", "GROUP BY 1 refers to an aggregate"),
        ("SELECT 1 / 0 AS x FROM s WHERE n = 1", "x=NULL", "division by zero"),
        (
            "SELECT COUNT(*) FROM TUMBLE(s, at, INTERVAL 1 DAY) WHERE window_start >= '2020-01-01'",
            "",
            "use HAVING",
        ),
    ] {
        assert_eq!(in_dialect(Dialect::FIRST, text).unwrap(), first, "{text}");
        let error = in_dialect(Dialect::STANDARD, text).unwrap_err();
        assert!(error.text.contains(refusal), "{text}: {error}");
    }
}

#[test]
fn standard_syntax_works_and_needs_the_standard_dialect() {
    let minute = |minute| {
        format!("window_start=2024-01-01T10:0{minute}:00Z window_end=2024-01-01T10:0{}:00Z", minute + 1)
    };
    let minutes = format!("c=1 {}; c=1 {}", minute(0), minute(1));
    for (text, expected) in [
        ("SELECT n x, `m` \"y z\" FROM s t WHERE t.n = 1", "x=1 y z=3"),
        ("SELECT o.p.q, s.o.p AS x, e[0] + .5 AS y FROM s WHERE n == 1", r#"q=7 x={"q":"7"} y=10.5"#),
        ("SELECT o #>> '{p,q}' || 'x' AS x FROM s", "x=7x; x=NULL"),
        (
            "SELECT CASE n WHEN 1 THEN 'one' END AS x, CASE WHEN m > 2 THEN end ELSE 0 END AS y FROM s",
            "x=one y=NULL; x=NULL y=0",
        ),
        (
            "SELECT CASE NOT n = 1 WHEN TRUE THEN 'other' END AS x, case NOT IN (1) AS y, case NOT LIKE 'a' AS z FROM s",
            "x=NULL y=NULL z=NULL; x=other y=NULL z=NULL",
        ),
        (
            "SELECT CAST(m / 2 AS INT) AS x, CAST(m / 2 AS INTEGER) AS y, TRY_CAST(k AS DOUBLE PRECISION) AS z FROM s WHERE n = 1",
            "x=2 y=1 z=NULL",
        ),
        ("SELECT (n / 3)::DECIMAL(10, 2) AS x FROM s", "x=0.33; x=0.67"),
        (
            "SELECT 2.50::DECIMAL AS x, CAST(-1234567890.1234567891 AS DECIMAL) AS y, .5::DECIMAL + 7.::DECIMAL AS z FROM s LIMIT 1",
            "x=2.50 y=-1234567890.1234567891 z=7.5",
        ),
        ("SELECT ROUND(n / 3, 1) AS x FROM s", "x=0.3; x=0.7"),
        ("SELECT n FROM s WHERE k NOT ILIKE 'B%' AND z IS DISTINCT FROM 1 AND (m > 1) IS NOT TRUE", "n=2"),
        ("SELECT n FROM s WHERE 20 = ANY(e)", "n=1"),
        ("SELECT {'a': n, b: [k]} AS x FROM s WHERE n = 1", r#"x={"a":1,"b":["a"]}"#),
        ("SELECT EXTRACT(MINUTE FROM at + n * INTERVAL '1 minute') AS x FROM s", "x=1; x=3"),
        ("SELECT TIMESTAMP '2024-03-10 14:25:36+01' AS x FROM s WHERE n = 1", "x=2024-03-10T13:25:36Z"),
        (
            "SELECT SUBSTRING('stream' FROM n FOR 2) AS x, POSITION('r' IN 'stream') AS y FROM s",
            "x=st y=3; x=tr y=3",
        ),
        ("SELECT k, SUM(n) total FROM s GROUP BY 1 HAVING total > 2", "k=a total=3"),
        ("SELECT k, SUM(n) AS n FROM s GROUP BY ALL HAVING SUM(n) = n", "k=a n=3"),
        (
            "SELECT COUNT(*) FILTER (WHERE m > 1), SUM(DISTINCT 2) AS x FROM s",
            "COUNT(*)FILTER(WHERE m>1)=1 x=2",
        ),
        ("SELECT DISTINCT k FROM s", "k=a"),
        ("SELECT k, n + 1 AS x FROM s WHERE [10] <@ e GROUP BY (k, n + 1)", "k=a x=2"),
        ("SELECT JSONB_SET(e, [-1], n) AS x FROM s", "x=[10,20,1]; x=[2]"),
        ("SELECT JSONB_SET(o, '{p,q}', n) AS x FROM s", r#"x={"p":{"q":1}}; x={}"#),
        (
            "SELECT (k, n, m) >= ('a', 2, 1) AS x, (n, z) <> (1, 1) AS y FROM s",
            "x=FALSE y=NULL; x=TRUE y=TRUE",
        ),
        ("SELECT n FROM s WHERE (n, m) NOT IN ((1, 3), (2, 2))", "n=2"),
        ("SELECT COUNT(DISTINCT (k, n)) AS c FROM s", "c=2"),
        ("SELECT n FROM s WHERE m > ALL (ARRAY[n, 2]) AND k ILIKE ANY (ARRAY['b', 'A%'])", "n=1"),
        (
            "SELECT k NOT LIKE ALL (ARRAY['b', 'a']) AS x, n < ANY (ARRAY[]) AS y FROM s LIMIT 1",
            "x=FALSE y=FALSE",
        ),
        (
            "SELECT o ? 'p' AS x, e && [20] AS y, o - $$p$$ AS z FROM s",
            "x=TRUE y=TRUE z={}; x=FALSE y=FALSE z={}",
        ),
        (
            "SELECT SUBSTRING(at FROM ':(..):') AS x, MAKE_INTERVAL(mins => n) AS y FROM s",
            "x=00 y=PT1M; x=01 y=PT2M",
        ),
        ("SELECT LEFT(ENCODE(SHA256(k), 'hex'), 8) AS x FROM s LIMIT 1", "x=ca978112"),
        (
            "SELECT PRINTF('%-2s|%04d|%x|%5.1f%%', k, -n, 255, 2.25::DECIMAL) AS x FROM s LIMIT 1",
            "x=a |-001|ff|  2.3%",
        ),
        ("SELECT n FROM s LIMIT 1", "n=1"),
        ("SELECT COUNT(*) AS c FROM TUMBLE(s, at, '1 minute')", &minutes),
        (
            "SELECT COUNT(*) AS c FROM TABLE(TUMBLE(TABLE s, DESCRIPTOR(at), INTERVAL '1' MINUTE)) GROUP BY window_start, window_end",
            &minutes,
        ),
        (
            "SELECT COUNT(*) AS c FROM TABLE(TUMBLE(TABLE s, DESCRIPTOR(at), INTERVAL '1' MINUTE)) WHERE n > 0 AND window_start > '2024-01-01 10:00'",
            &format!("c=1 {}", minute(1)),
        ),
        (
            "SELECT COUNT(*) AS c, HOP_END(at, INTERVAL '1' HOUR, INTERVAL '2' HOUR) AS t FROM s GROUP BY HOP(at, INTERVAL '1' HOUR, INTERVAL '2' HOUR)",
            "c=2 t=2024-01-01T12:00:00Z; c=2 t=2024-01-01T11:00:00Z",
        ),
        (
            "SELECT k, WINDOWSTART AS t, COUNT(*) AS c FROM s WINDOW TUMBLING (SIZE 1 DAY, GRACE PERIOD 5 SECONDS) GROUP BY k",
            "k=a t=2023-11-14T00:00:00Z c=2",
        ),
    ] {
        assert_eq!(standard(text), expected, "{text}");
        assert_eq!(in_dialect(Dialect::FIRST, text).expect_err(text).class, SqlError::DIALECT, "{text}");
    }
}

#[test]
fn a_field_wins_over_an_alias_in_where() {
    assert_eq!(standard("SELECT n * 100 AS m FROM s WHERE m > 2"), "m=100");
    assert_eq!(standard("SELECT m * 2 AS d FROM s WHERE s.d > 4"), "");
    let rows = [r#"{"id": 1, "login": "a"}"#, r#"{"id": 2, "country": null, "login": "b"}"#, r#"{"id": 3}"#];
    for (condition, expected) in [
        ("country IS NULL", "id=2 country=b; id=3 country=NULL"),
        ("country IN ('a', 'b')", "id=1 country=a"),
        ("s.country IS NULL AND id = 1", "id=1 country=a"),
    ] {
        let text = format!("SELECT id, login AS country FROM s WHERE {condition}");
        assert_eq!(run(&text, &Context::new(Dialect::STANDARD), &rows).unwrap(), expected, "{text}");
    }
}

#[test]
fn parameters_stay_data() {
    let with = |text, parameters: &str| {
        run(text, &Context::new(Dialect::STANDARD).with_parameters(parameters), &ROWS)
    };
    assert_eq!(
        with("SELECT ? AS x, '?' AS y FROM s WHERE n = ?", r#"["'); DROP", 2]"#).unwrap(),
        "x='); DROP y=?"
    );
    assert_eq!(with("SELECT n FROM s WHERE k = $1", r#"["a' OR 1 = 1 --"]"#).unwrap(), "");
    let named = r#"{"t": {"$timestamp": "2024-01-01T10:01:00Z"}, "ns": [1, 2], "unused": 0}"#;
    assert_eq!(with("SELECT n FROM s WHERE at > :t AND n = ANY($ns)", named).unwrap(), "n=2");
    // A parameter is a value, not a position.
    assert_eq!(with("SELECT COUNT(*) AS c FROM s GROUP BY $1", "[1]").unwrap(), "c=2");
    for (text, parameters, expected) in [
        ("SELECT $2 FROM s", "[1]", "no value was given for the parameter $2"),
        ("SELECT :nmae FROM s", r#"{"name": 1}"#, "did you mean name?"),
        ("SELECT '?' FROM s", "[1]", "1 parameter values were given, but the statement uses 0"),
        ("SELECT n FROM s", "7", "must be a JSON array or object"),
    ] {
        let error = with(text, parameters).unwrap_err();
        assert!(error.text.contains(expected), "{text}: {error}");
    }
}

#[test]
fn a_parameter_finds_the_value_that_a_client_has_returned() {
    let rows = [
        r#"{"n": 1, "v": {"$numberDecimal": "0.12345678901234567890"}}"#,
        r#"{"n": 2, "v": "12.50"}"#,
        r#"{"n": 3, "v": {"$binary": {"base64": "AAE=", "subType": "00"}}}"#,
        r#"{"n": 4, "v": "9007199254740993"}"#,
        r#"{"n": 5, "v": {"$numberDouble": "NaN"}}"#,
        r#"{"n": 6, "v": "9.5"}"#,
        r#"{"n": 7, "v": 70}"#,
        r#"{"n": 10, "v": {"$numberDecimal": "1000000000000000000000000000000"}}"#,
        r#"{"n": 8, "v": {"a": {"$numberDecimal": "12.50"}, "b": [{"$date": "2026-01-31"}, null]}}"#,
        r#"{"n": 9, "v": {"$numberDecimal": "1234567890123456789012345678901234567890.5"}}"#,
    ];
    for (condition, parameters, expected) in [
        ("v = $1", r#"["0.12345678901234567890"]"#, "n=1"),
        ("$1 = v", r#"["0.1234567890123456789"]"#, "n=1"),
        ("v = $1", r#"["12.50"]"#, "n=2"),
        // Two strings are still compared as text.
        ("v = $1", r#"["12.5"]"#, ""),
        ("v = $1", r#"[{"$numberDecimal": "12.5"}]"#, "n=2"),
        ("v < $1", r#"[{"$numberDecimal": "10"}]"#, "n=1; n=6"),
        ("v = $1", r#"["AAE="]"#, "n=3"),
        ("v = $1", r#"["70"]"#, ""),
        ("v = $1", r#"[{"__struct__": "Elixir.Line", "a": 12.5, "b": ["2026-01-31", null]}]"#, "n=8"),
        ("v = $1", "[1e30]", "n=10"),
        ("v = $1", r#"[{"a": 12.5, "b": ["2026-01-31", null]}]"#, "n=8"),
        ("v = $1", r#"[{"a": 12.5, "b": ["2026-01-31"]}]"#, ""),
        ("v = $1", r#"[{"a": 12.5, "c": ["2026-01-31", null]}]"#, ""),
        ("v = $1", r#"[["a", 12.5, "b", ["2026-01-31", null]]]"#, ""),
        ("v = $1", r#"["1234567890123456789012345678901234567890.5"]"#, "n=9"),
        ("(n, v) = (1, $1)", r#"["0.12345678901234567890"]"#, "n=1"),
        ("n = 7 AND v < $1", r#"["18446744073709551615"]"#, "n=7"),
        ("v = $1", r#"[{"$numberLong": "9007199254740993"}]"#, "n=4"),
        ("v = $1", r#"[{"$numberDouble": "NaN"}]"#, "n=5"),
        ("v IN ($1, $2)", r#"["AAE=", "0.12345678901234567890"]"#, "n=1; n=3"),
        ("v = ANY($1)", r#"[["AAE=", "12.50"]]"#, "n=2; n=3"),
        ("v = ANY($1)", r#"[[{"$numberDecimal": "9.50"}]]"#, "n=6"),
        ("v = 'AAE=' OR v = DECIMAL '12.5'", "", ""),
    ] {
        let context = Context::new(Dialect::STANDARD).with_parameters(parameters);
        let found = run(&format!("SELECT n FROM s WHERE {condition}"), &context, &rows).unwrap();
        assert_eq!(found, expected, "{condition} with {parameters}");
    }
}

#[test]
fn a_time_without_a_zone_is_local_except_beside_another() {
    let rows = [
        r#"{"n": 1, "at": "2026-01-01T12:00:00"}"#,
        r#"{"n": 2, "at": "2026-01-01T17:00:00"}"#,
        r#"{"n": 3, "at": {"$timestamp": "2026-01-01T17:00:00Z"}}"#,
        r#"{"n": 4, "at": "2026-01-01T12:00:00Z"}"#,
        r#"{"n": 5, "at": "2026-01-01 12:00:00.000"}"#,
        r#"{"n": 6, "at": ["2026-01-01T12:00:00"]}"#,
    ];
    // Noon in New York.
    let (instant, wall_clock) = (r#"{"$timestamp": "2026-01-01T17:00:00Z"}"#, r#""2026-01-01T12:00:00""#);
    let one = format!(r#"{{"1": {instant}, "@wall_clock": {{"1": {wall_clock}}}}}"#);
    let list = format!(r#"{{"1": [{instant}], "@wall_clock": {{"1": [{wall_clock}]}}}}"#);
    let with = |text: &str, parameters| {
        run(text, &Context::new(Dialect::STANDARD).with_parameters(parameters), &rows)
    };
    for (condition, parameters, expected) in [
        ("at = $1", &one, "n=1; n=3; n=5"),
        ("at > ?", &one, "n=2"),
        ("at BETWEEN $1 AND $1", &one, "n=1; n=3; n=5"),
        ("(at, n) > ($1, 1)", &one, "n=2; n=3; n=5"),
        ("(at, n) IN (($1, 5))", &one, "n=5"),
        ("at = ANY(ARRAY[$1]) AND at >= ALL(ARRAY[$1])", &one, "n=1; n=3; n=5"),
        ("CASE at WHEN $1 THEN TRUE END", &one, "n=1; n=3; n=5"),
        ("at >= $1 AND at < $1 + INTERVAL 1 HOUR", &one, "n=1; n=3; n=5"),
        ("COALESCE($1, at) = at", &one, "n=1; n=3; n=5"),
        ("at = ANY($1)", &list, "n=1; n=3; n=5"),
        ("at = $1", &list, "n=6"),
    ] {
        assert_eq!(
            with(&format!("SELECT n FROM s WHERE {condition}"), parameters).unwrap(),
            expected,
            "{condition}"
        );
    }
    assert!(with("SELECT n FROM s", &one).unwrap_err().text.contains("1 parameter values were given"));

    let insert = |text, parameters: &str| {
        Sql.parse(text, &Context::new(Dialect::STANDARD).with_parameters(parameters))
    };
    assert_eq!(
        insert("INSERT INTO s (at) VALUES ($1)", &one).unwrap(),
        insert("INSERT INTO s (at) VALUES ('2026-01-01T12:00:00')", "").unwrap()
    );
}

#[test]
fn identities_do_not_depend_on_spelling() {
    let identity = |text| identity_of(text).unwrap();
    for (one, other) in
        [("COUNT(*)", "COUNT(1)"), ("SUM(a)", "SUM((s.\"a\"))"), ("MAX(abs(a)*2)", "MAX(ABS(a)*(1+1))")]
    {
        assert_eq!(identity(one), identity(other));
    }
    for (one, other) in
        [("COUNT(a)", "COUNT(DISTINCT a)"), ("MAX(a)", "MAX('a')"), ("@key", "\"@key\""), ("a-b", "b-a")]
    {
        assert_ne!(identity(one), identity(other));
    }
    // Stored state contains this text.
    assert_eq!(identity("o->'p'::INTEGER%2=@time"), r#"==(%(::INTEGER(->("o",="p")),=2),@time)"#);
}
