//! Tests of the warnings about fields, through SQL text.

use crate::Sql;
use crate::testing::{RAW, batch, object, operator, parsed, record};
use bytes::Bytes;
use hstream_query::Engine as _;
use hstream_query::engine::{Action, Context, Coverage, Dialect, Operator, Rows, StreamCreation, Warning};

/// The records of the streams. Every other one is JSON text.
fn records(stream: &str) -> Vec<Bytes> {
    let objects: Vec<String> = match stream {
        "t" => vec![r#"{"k":1,"v":1,"c":{"id":7},"note":null}"#.into(), r#"{"k":2,"v":3,"price":5}"#.into()],
        "csv" => vec![r#"{"ID":null,"Amount":"5"}"#.into(), r#"{"ID":"2"}"#.into()],
        "u" => vec![r#"{"id":1}"#.into(), r#"{"id":2}"#.into()],
        "long" => (0..2000).map(|n| if n == 1998 { r#"{"r\u0061re":1}"#.into() } else { format!(r#"{{"n":{n}}}"#) }).collect(),
        "digits" => (1..=10).map(|n| format!(r#"{{"n":"{n}","padded":"{n:02}"}}"#)).collect(),
        "delays" => ["410", "35", "75"].iter().map(|n| format!(r#"{{"n":"{n}"}}"#)).collect(),
        "times" => vec![
            r#"{"same":"2024-01-15T10:00:00Z","at":"2024-01-15T10:00:00Z","local":"2024-01-15 10:00:00"}"#.into(),
            r#"{"same":"2024-01-15T11:00:00Z","at":"2024-01-15T10:00:00.500Z","local":"2024-01-15 10:00:00.5"}"#.into(),
        ],
        _ => Vec::new(),
    };
    let encode = |(index, json): (usize, &String)| {
        if index % 2 == 0 { record(RAW, "", json.as_bytes()) } else { object(json) }
    };
    objects.iter().enumerate().map(encode).collect()
}

fn messages(warnings: Vec<Warning>) -> Vec<String> {
    warnings.into_iter().map(|warning| warning.message).collect()
}

/// Runs a stored `SELECT`, and returns its warnings.
fn warnings(text: &str) -> Vec<String> {
    warnings_in(text, &Context::new(Dialect::STANDARD))
}

/// Returns a context in which a stream has these columns.
fn declaring(stream: &str, columns: &str) -> Context {
    let mut context = Context::new(Dialect::STANDARD);
    let Ok(Action::CreateStream(StreamCreation { schema: Some(schema), .. })) =
        Sql.parse(&format!("CREATE STREAM {stream} ({columns})"), &context)
    else {
        panic!("{columns}")
    };
    context.schemas.insert(stream.to_owned(), schema);
    context
}

fn warnings_in(text: &str, context: &Context) -> Vec<String> {
    let Ok(Action::Select { query: select, .. }) = Sql.parse(text, context) else { panic!("{text}") };
    let mut query = Sql.plan_finite(&select, context, 64 << 20).unwrap();
    for (source, name) in select.sources.iter().enumerate() {
        for records in records(name).chunks(100) {
            if !query.is_finished() {
                query.push(&[Rows { source, ..batch(records) }], 0).unwrap();
            }
            while query.next_page(1 << 20).unwrap().is_some() {}
        }
        if !query.is_finished() {
            query.end_source(source);
        }
        while query.next_page(1 << 20).unwrap().is_some() {}
    }
    assert!(query.is_finished(), "{text}");
    messages(query.warnings())
}

#[test]
fn a_field_that_no_record_had_is_named_with_a_hint() {
    for (text, expected) in [
        ("SELECT SUM(V) FROM t", "no record of t had the field V; did you mean v?"),
        ("SELECT V FROM t WHERE V > 0", "no record of t had the field V; did you mean v?"),
        ("SELECT COUNT(*) FROM t WHERE prise > 0", "no record of t had the field prise; did you mean price?"),
        ("SELECT COUNT(*) FROM t WHERE vv > 0", "no record of t had the field vv; did you mean v?"),
        ("SELECT k FROM t GROUP BY k, colour", "no record of t had the field colour"),
        (
            r#"SELECT k FROM t WHERE v = "tea""#,
            "no record of t had the field tea; put strings in single quotes",
        ),
        ("SELECT ROWTIME FROM t", "no record of t had the field ROWTIME; did you mean @time?"),
        (
            "SELECT c->id FROM t",
            "no record of t had the field id; for a field of the object c, write c.id or c->'id'",
        ),
        ("SELECT x.v FROM t", "no record of t had the field x; it is not a table either: FROM names t"),
        (
            "SELECT o.v FROM t o WHERE o IS NOT NULL",
            "no record of t had the field o; o is a table here, and a whole row is not a value: name one of its columns",
        ),
        ("SELECT b.v FROM t a JOIN u b ON a.k = b.id", "no record of u had the field v; did you mean a.v?"),
        ("SELECT size FROM t JOIN u ON t.k = u.id", "no record of t or u had the field size"),
        ("SELECT K FROM (SELECT * FROM t)", "no record of t had the field K; did you mean k?"),
        (
            "SELECT v AS Top FROM t ORDER BY top DESC LIMIT 1",
            "no record of t had the field top; did you mean the result column Top? Names are case-sensitive",
        ),
        (
            "SELECT id, (SELECT COUNT(*) FROM t WHERE k = id) FROM u",
            "no record of t had the field id; did you mean u.id?",
        ),
        (
            "SELECT id FROM u WHERE NOT EXISTS (SELECT 1 FROM t WHERE t.k = u.id AND t.v > id)",
            "no record of t had the field id; did you mean u.id?",
        ),
        (
            "SELECT N FROM long LIMIT 1",
            "no record that this SELECT read from long had the field N; did you mean n?",
        ),
    ] {
        assert_eq!(warnings(text), [expected], "{text}");
    }
}

#[test]
fn a_name_that_may_be_right_causes_no_warning() {
    for text in [
        "SELECT missing FROM empty",
        "SELECT note, price, c.absent, @key FROM t",
        "SELECT v * 2 AS twice FROM t WHERE twice > 2 ORDER BY twice",
        "SELECT t.v * 2 AS twice FROM t JOIN u ON t.k = u.id WHERE twice > 2",
        "SELECT k + 1 AS next, COUNT(*) AS n FROM t GROUP BY next HAVING n > 0",
        "SELECT window_start, COUNT(*) FROM TUMBLE(t, INTERVAL 1 MINUTE) GROUP BY window_start",
        "SELECT id, v FROM t JOIN u ON t.k = u.id",
        "SELECT place, v FROM (SELECT *, ROW_NUMBER() OVER (ORDER BY v) AS place FROM t)",
        "SELECT id FROM (SELECT * FROM t UNION ALL SELECT * FROM u)",
        "WITH unused AS (SELECT missing FROM t) SELECT v FROM t",
        "SELECT rare FROM long",
        "SELECT rare FROM long LIMIT 1",
        "SELECT missing FROM t WHERE @key = 'k'",
    ] {
        assert_eq!(warnings(text), [""; 0], "{text}");
    }
}

#[test]
fn times_that_are_ordered_as_text_cause_a_warning_if_their_formats_differ() {
    let expected = "the times in at are strings in different formats or zones, such as 2024-01-15T10:00:00Z and \
                    2024-01-15T10:00:00.500Z, and are ordered as text; write CAST(at AS TIMESTAMP), or declare the column";
    for text in ["SELECT * FROM times ORDER BY at", "SELECT MAX(at) FROM times"] {
        assert_eq!(warnings(text), [expected], "{text}");
    }
    for value in [
        "MAX_BY(same, at)",
        "MIN_BY(same, at) FILTER (WHERE same IS NOT NULL)",
        "LAST(same ORDER BY at)",
        "ARRAY_AGG(same ORDER BY local, at)",
        "STRING_AGG(same, ',' ORDER BY at)",
        "MAX(at) OVER ()",
    ] {
        assert_eq!(warnings(&format!("SELECT {value} FROM times")), [expected], "{value}");
    }
    assert_eq!(warnings("SELECT MAX_BY(at, same), FIRST(at), ARRAY_AGG(at) FROM times"), [""; 0]);
    assert_eq!(warnings("SELECT GREATEST(same, local) FROM times").len(), 1);
    assert_eq!(warnings("SELECT * FROM times WHERE same < local").len(), 1);
    for order in ["same", "local", "CAST(at AS TIMESTAMP)"] {
        assert_eq!(warnings(&format!("SELECT at FROM times ORDER BY {order}")), [""; 0], "{order}");
    }
}

#[test]
fn numbers_that_are_ordered_as_text_cause_a_warning_if_their_order_differs() {
    let expected = "the numbers in n are strings, such as 2 and 10, and are ordered as text; write \
                    CAST(n AS DOUBLE), or declare the column";
    assert_eq!(warnings("SELECT MAX(n) FROM digits"), [expected]);
    // Each value is in the right order with the one before it.
    assert_eq!(warnings("SELECT MAX(n) FROM delays"), [expected.replace("2 and 10", "410 and 75")]);
    assert_eq!(warnings("SELECT MAX(padded), MAX(CAST(n AS DOUBLE)) FROM digits"), [""; 0]);
}

#[test]
fn a_declared_column_is_missing_only_beside_a_similar_undeclared_field() {
    let context = declaring("csv", "id INT, amuont DECIMAL(12,2), note TEXT");
    let expected = "no record of csv had the field amuont; did you mean Amount, which is not declared?";
    for text in [
        "SELECT SUM(amuont) FROM csv",
        "SELECT * FROM csv",
        "SELECT c.amuont FROM csv c JOIN u ON c.id = u.id",
    ] {
        assert_eq!(warnings_in(text, &context), [expected], "{text}");
    }
    assert_eq!(warnings_in("SELECT * FROM csv", &declaring("csv", "amount INT, amounts INT")), [""; 0]);
    assert_eq!(warnings_in("SELECT * FROM long", &declaring("long", "RARE INT, other INT")), [""; 0]);
    assert_eq!(warnings_in("SELECT * FROM long", &declaring("long", "\"N\" INT")).len(), 1);
}

#[test]
fn a_set_operation_between_numbers_and_strings_causes_a_warning() {
    let expected =
        "compares the numbers in id with the strings in ID, which are never equal; write CAST(ID AS DECIMAL)";
    for context in [Context::new(Dialect::STANDARD), declaring("u", "id BIGINT")] {
        let found = |text: &str| warnings_in(text, &context);
        assert_eq!(found("SELECT id FROM u EXCEPT SELECT ID FROM csv"), [format!("EXCEPT {expected}")]);
        assert_eq!(
            found("SELECT ID FROM csv INTERSECT ALL SELECT id FROM u"),
            [format!("INTERSECT {expected}")]
        );
        assert_eq!(found("SELECT id FROM u EXCEPT SELECT CAST(ID AS DECIMAL) FROM csv"), [""; 0]);
        assert_eq!(found("SELECT id FROM u EXCEPT SELECT k FROM t"), [""; 0]);
    }
}

fn after_step(operator: &mut dyn Operator, objects: &[&str]) -> Vec<String> {
    let records: Vec<Bytes> = objects.iter().map(|json| object(json)).collect();
    operator.step(&[batch(&records)], 0).unwrap();
    messages(operator.watcher().unwrap().warnings(Coverage::All))
}

#[test]
fn a_continuous_query_warns_until_a_record_has_the_field_also_across_a_restart() {
    const TEXT: &str = "SELECT once, Total FROM s EMIT CHANGES";
    const WARNING: &str = "no record of s had the field Total; did you mean total?";
    let mut first = operator(TEXT);
    assert_eq!(after_step(&mut *first, &[]), [""; 0]);
    assert_eq!(after_step(&mut *first, &[r#"{"once":1,"total":2}"#]), [WARNING]);
    let state = first.watcher().unwrap().take_state().unwrap();
    after_step(&mut *first, &[r#"{"total":3}"#]);
    assert_eq!(first.watcher().unwrap().take_state(), None);

    let mut second = operator(TEXT);
    second.watcher().unwrap().restore(&state);
    assert_eq!(after_step(&mut *second, &["{}"]), [WARNING]);
    assert_eq!(after_step(&mut *second, &[r#"{"Total":null}"#]), [""; 0]);
    assert!(!second.watcher().unwrap().awaits_fields());
}

#[test]
fn a_finite_select_warns_where_it_differs_from_postgresql() {
    assert_eq!(warnings("SELECT COUNT(*) FROM t GROUP BY v / 10 * 10").len(), 1);
    let Action::Select { query, .. } = parsed("SELECT CAST(2.7 AS INTEGER)").unwrap() else { panic!() };
    let rows = Sql.evaluate(&query, &Context::new(Dialect::STANDARD)).unwrap();
    assert_eq!(
        rows.warnings().into_iter().map(|one| one.reason).collect::<Vec<_>>(),
        ["differs from PostgreSQL"]
    );
}
