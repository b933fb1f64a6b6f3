//! Tests of reads by key and by index, which count the rows that a read visits.

use crate::Sql;
use crate::testing::{batch, field_values, object};
use hstream_query::Engine as _;
use hstream_query::engine::{self, Action, Context, Dialect, Operator, Query, QueryCreation, ViewInput};
use std::cell::Cell;
use std::sync::Arc;

const ROWS: usize = 200;
const TABLE: &str = "CREATE TABLE v (id BIGINT PRIMARY KEY, n INT)";
const LATEST: &str = "CREATE VIEW v AS SELECT id, n FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY id ORDER BY @time DESC) = 1";

thread_local!(static VISITED: Cell<usize> = const { Cell::new(0) });

pub(crate) fn count_visit() {
    VISITED.set(VISITED.get() + 1);
}

fn query(text: &str, context: &Context) -> Query {
    match Sql.parse(text, context) {
        Ok(Action::Select { query, .. } | Action::CreateQuery(QueryCreation { query, .. })) => query,
        other => panic!("{text}: {other:?}"),
    }
}

struct View {
    operator: Box<dyn Operator>,
    context: Context,
}

impl View {
    fn new(statement: &str) -> View {
        let mut context = Context::new(Dialect::STANDARD);
        let view = query(statement, &context);
        let operator = Sql.plan(&view, &context).unwrap();
        context.schemas.extend(
            Sql.result_schema(&view, &context).unwrap().map(|schema| ("v".to_owned(), Arc::new(schema))),
        );
        let mut view = View { operator, context };
        let row = |id| format!(r#"{{"id": {id}, "n": {}, "day": "2024-01-{:02}"}}"#, id * 2, 1 + id % 28);
        view.append(&(0..ROWS).map(row).collect::<Vec<_>>());
        view
    }

    fn indexed(mut self, keys: &[&[&str]]) -> View {
        let keys =
            Vec::from_iter(keys.iter().map(|key| Vec::from_iter(key.iter().map(|name| (*name).to_owned()))));
        while !self.operator.build_indexes(&keys) {}
        self
    }

    fn append(&mut self, objects: &[String]) {
        let records: Vec<_> = objects.iter().map(|json| object(json)).collect();
        self.operator.step(&[batch(&records)], 0).unwrap();
        while self.operator.is_busy() {
            self.operator.step(&[], 0).unwrap();
        }
    }

    /// Returns the values of `n`, and the number of visited rows.
    fn read(&self, condition: &str, parameters: &str) -> (String, usize) {
        self.select(&format!("WHERE {condition} ORDER BY n"), parameters)
    }

    /// It pauses the read after every row.
    fn select(&self, clauses: &str, parameters: &str) -> (String, usize) {
        let mut context = self.context.clone().with_parameters(parameters);
        context.streams_rows = true;
        let select = query(&format!("SELECT n FROM v {clauses}"), &context);
        VISITED.set(0);
        let mut rows = self.operator.snapshot(&select, &context, usize::MAX).unwrap();
        while !rows.advance(1, usize::MAX).unwrap() {}
        shown(&rows.next_page(usize::MAX))
    }

    /// Runs a statement in which `v` is a snapshot of this table, and `w` is the same table on another node.
    fn scan(&self, text: &str) -> (String, usize) {
        let mut context = self.context.clone();
        context.schemas.insert("w".to_owned(), context.schemas["v"].clone());
        let select = query(text, &context);
        let source =
            |index| engine::Source::ViewRows { index, columns: vec!["id".to_owned(), "n".to_owned()] };
        (context.sources, context.streams_rows) = ((0..select.sources.len()).map(source).collect(), true);
        let (mut scan, mut rows) = (Sql.plan_finite(&select, &context, usize::MAX).unwrap(), Vec::new());
        for (source, name) in select.sources.iter().enumerate() {
            scan.add_view(ViewInput {
                source,
                bytes: 100 * ROWS,
                rows: self.operator.rows().filter(|_| name == "v"),
            });
        }
        VISITED.set(0);
        while !scan.is_finished() {
            if let Some(page) = scan.next_page(usize::MAX).unwrap() {
                rows.extend(page);
                continue;
            }
            let (source, fetch) = scan.wanted_view().unwrap();
            let context = self.context.clone().with_parameters(&fetch.parameters);
            let select = query(&format!("SELECT {} FROM v{}", fetch.items, fetch.filter), &context);
            let fetched =
                self.operator.snapshot(&select, &context, usize::MAX).unwrap().next_page(usize::MAX);
            let records = Vec::from_iter(fetched.iter().map(|fields| {
                let mut record = Vec::new();
                crate::values::record::write(&mut record, "", |out| out.extend_from_slice(fields));
                record.into()
            }));
            scan.push(&[engine::Rows { source, ..batch(&records) }], 0).unwrap();
            scan.end_source(source);
        }
        shown(&rows)
    }
}

fn shown(rows: &[bytes::Bytes]) -> (String, usize) {
    (rows.iter().map(|row| field_values(row)).collect::<String>().trim().to_owned(), VISITED.get())
}

#[track_caller]
fn assert_read(what: &str, (rows, visited): (String, usize), expected: &str, most: usize) {
    assert!(rows == expected && visited <= most, "{what} gives {rows} after {visited} rows");
}

#[test]
fn ranges_and_orders_of_the_key_visit_only_their_rows() {
    let joined = "CREATE VIEW v AS SELECT a.id AS id, a.n AS n, b.day AS day FROM (SELECT day FROM s GROUP BY day) b \
                  JOIN (SELECT id, MAX(n) AS n, MAX(day) AS day FROM s GROUP BY id) a ON a.day = b.day";
    for view in [TABLE, LATEST, joined].map(View::new) {
        for (clauses, parameters, expected, most) in [
            ("WHERE id = 7", "", "14", 1),
            ("WHERE id > $1 ORDER BY id LIMIT 2", "[100]", "202 204", 3),
            ("ORDER BY id DESC LIMIT 2 OFFSET 1", "", "396 394", 3),
            ("WHERE id BETWEEN 2.5 AND 4 OR 198 < id ORDER BY id DESC", "", "398 8 6", 4),
            ("WHERE id > 0 AND (id < 2 OR id = 9 OR id <= 1)", "", "2 18", 4),
            ("WHERE id > 9 AND id < 3", "", "", 0),
            ("ORDER BY -id LIMIT 1", "", "398", ROWS),
        ] {
            assert_read(clauses, view.select(clauses, parameters), expected, most);
        }
    }
    let table = View::new("CREATE TABLE v (day DATE, id INT, n INT, PRIMARY KEY (day, id))");
    for (clauses, expected, most) in [
        ("WHERE day = '2024-01-02' AND n < 60", "2 58", 8),
        ("WHERE day = '2024-01-02' AND id < 100 ORDER BY id DESC LIMIT 1", "170", 1),
        ("WHERE day IN ('2024-01-02', '2024-01-03') ORDER BY id LIMIT 2", "2 4", 16),
        ("WHERE (day, id) > ('2024-01-27', 190) ORDER BY day, id LIMIT 2", "388 54", 8),
        ("WHERE day < TIMESTAMP '2024-01-01 10:00' ORDER BY day, id DESC LIMIT 1", "392", 8),
    ] {
        assert_read(clauses, table.select(clauses, ""), expected, most);
    }
}

#[test]
fn reads_by_index_visit_only_their_rows() {
    let groups = "CREATE VIEW v AS SELECT id, SUM(n) AS n, MAX(day::DATE) AS day FROM";
    for statement in [
        "CREATE TABLE v (id INT PRIMARY KEY, n INT, day DATE)".to_owned(),
        LATEST.replace("id, n", "id, n, day::DATE AS day"),
        format!("{groups} s GROUP BY id"),
        format!("{groups} (SELECT id, day, MAX(n) AS n FROM s GROUP BY id, day) GROUP BY id"),
    ] {
        let mut view = View::new(&statement).indexed(&[&["n"], &["day", "n"]]);
        view.append(&[r#"{"id": 500}"#.to_owned()]);
        for (clauses, parameters, expected, most) in [
            ("WHERE n = $1", "[14]", "14", 1),
            ("WHERE n = ANY($1) ORDER BY n DESC", "[[2, 3, 4]]", "4 2", 2),
            ("WHERE n > 394", "", "396 398", 2),
            ("WHERE n IS NULL", "", "NULL", 1),
            ("ORDER BY n DESC LIMIT $1", "[2]", "NULL 398", 2),
            ("ORDER BY n DESC NULLS LAST LIMIT 1", "", "398", 1),
            ("WHERE n IS NOT NULL ORDER BY n DESC, id LIMIT 2", "", "398 396", 3),
            ("ORDER BY day, n DESC LIMIT 1", "", "392", 9),
            ("WHERE day = $1 ORDER BY n DESC LIMIT 1", r#"["2024-01-02"]"#, "394", 1),
            ("WHERE day > '2024-01-01' AND n = 14", "", "14", 1),
            ("WHERE n >= 0 AND id = 7", "", "14", 1),
        ] {
            assert_read(&format!("{statement}: {clauses}"), view.select(clauses, parameters), expected, most);
        }
    }
    let join = "SELECT b.id FROM v a JOIN v b ON a.id = b.n WHERE a.n = 28";
    assert_read(join, View::new(TABLE).indexed(&[&["n"]]).scan(join), "7", 2);
}

#[test]
fn joins_look_up_the_rows_that_can_affect_their_result() {
    let table = View::new(TABLE);
    for (text, expected, most) in [
        ("SELECT b.n FROM B b JOIN A a ON a.n = b.id WHERE a.id = 7", "28", 2),
        (
            "SELECT b.n FROM A a LEFT JOIN B b ON a.n + 1 = b.id WHERE a.id BETWEEN 99 AND 100 ORDER BY a.id",
            "398 NULL",
            3,
        ),
        ("SELECT c.n FROM v c, B b, A a WHERE a.n = b.id AND b.n = c.id AND a.id = 7", "56", 3),
        ("SELECT n FROM B WHERE id IN (SELECT n FROM A WHERE id = 7)", "28", 2),
        (
            "SELECT n FROM A a WHERE id IN (7, 150) AND NOT EXISTS (SELECT 1 FROM B b WHERE b.id = a.n)",
            "300",
            3,
        ),
        ("SELECT (SELECT SUM(n) FROM B b WHERE b.id = a.n) FROM A a WHERE id = 7", "28", 2),
        ("SELECT b.n FROM A a JOIN B b ON a.n = b.id WHERE a.id = -1", "", 0),
        ("SELECT COUNT(*) FROM B b LEFT JOIN A a ON a.n = b.id AND a.id = 7", "200", ROWS + 1),
        (
            "SELECT COUNT(*) FROM (SELECT n FROM A WHERE id = 7) a FULL JOIN B b ON a.n = b.id",
            "200",
            ROWS + 1,
        ),
        (
            "SELECT b.id FROM A a JOIN (SELECT id FROM B ORDER BY id LIMIT 3) b ON a.n = b.id WHERE a.id = 7",
            "",
            ROWS + 1,
        ),
        (
            "WITH c AS (SELECT id FROM B) SELECT COUNT(*) FROM A a JOIN c ON a.n = c.id, c d WHERE a.id = 7",
            "200",
            ROWS + 1,
        ),
    ] {
        for (a, b) in [(" v", " v"), (" v", " w"), (" w", " v"), (" w", " w")] {
            let text = text
                .replace(" A ", &format!("{a} "))
                .replace(" B ", &format!("{b} "))
                .replace(" B)", &format!("{b})"));
            // One fetch serves both mentions of `w`.
            assert_read(
                &text,
                table.scan(&text),
                expected,
                if (a, b) == (" w", " w") { 2 * ROWS } else { most },
            );
        }
    }
}

#[test]
fn a_fetch_omits_the_keys_and_bounds_that_do_not_fit_the_column() {
    let table = View::new("CREATE TABLE v (id UUID PRIMARY KEY, n INT)");
    let text = "SELECT x FROM (VALUES ('ab')) a (x) LEFT JOIN w ON w.id = a.x WHERE x > 'a'";
    assert_eq!(table.scan(text).0, "ab");
}

#[test]
fn a_streamed_read_holds_one_page_and_sees_no_later_change() {
    for mut view in [TABLE, LATEST].map(View::new) {
        view.context.streams_rows = true;
        let select = query("SELECT n FROM v ORDER BY id", &view.context);
        let (mut read, mut rows) = (view.operator.snapshot(&select, &view.context, 64).unwrap(), Vec::new());
        view.append(&[r#"{"id": 150, "n": 1}"#.to_owned(), r#"{"id": 999, "n": 1}"#.to_owned()]);
        while read.unread_rows().is_some() {
            assert!(read.advance(usize::MAX, 32).unwrap());
            rows.extend(read.next_page(usize::MAX));
        }
        assert_eq!(shown(&rows).0, Vec::from_iter((0..ROWS).map(|id| (2 * id).to_string())).join(" "));
    }
}

#[test]
fn a_streamed_read_has_the_same_bytes_as_a_complete_one() {
    let mut view = View::new(TABLE);
    let text =
        "SELECT *, n * 1.50 AS d, CAST(n AS FLOAT) AS f, ARRAY[n] AS a, $1 AS leap FROM v LIMIT 3 OFFSET 2";
    view.context = view.context.with_parameters(r#"[{"$timestamp": "2016-12-31T23:59:60Z"}]"#);
    let [streamed, complete] = [true, false].map(|streams_rows| {
        view.context.streams_rows = streams_rows;
        let mut read =
            view.operator.snapshot(&query(text, &view.context), &view.context, usize::MAX).unwrap();
        assert!(read.advance(usize::MAX, usize::MAX).unwrap());
        read.next_page(usize::MAX)
    });
    assert_eq!((streamed.len(), streamed), (3, complete));
}

#[test]
fn reads_by_key_visit_only_their_rows() {
    let over_changes = "CREATE VIEW v AS SELECT id, MAX(n) AS n FROM (SELECT id, SUM(n) AS n FROM s GROUP BY id) GROUP BY id";
    for statement in
        [TABLE, LATEST, "CREATE VIEW v AS SELECT id, SUM(n) AS n FROM s GROUP BY id", over_changes]
    {
        let view = View::new(statement);
        for (condition, parameters, expected, most) in [
            ("id = 77", "", "154", 1),
            ("77.0 = id", "", "154", 1),
            ("id IN (77, 78, 77, NULL, 999)", "", "154 156", 2),
            ("id = 1 OR id = $1 AND n > 0", "[3]", "2 6", 2),
            ("id = ANY($1) AND n <> 4", "[[1, 2, 3]]", "2 6", 3),
            ("id IN (1, 2) AND id IN (2, 3)", "", "4", 2),
            ("id = 999", "", "", 1),
            ("id = 1 OR n = 4", "", "2 4", ROWS),
            ("NOT id IN (0, 1) AND id < 4", "", "4 6", ROWS),
        ] {
            let (rows, visited) = view.read(condition, parameters);
            assert!(
                rows == expected && visited <= most,
                "{statement}: {condition} gives {rows} after {visited} rows"
            );
        }
    }
}

#[test]
fn constants_take_the_types_of_declared_keys() {
    let table = View::new("CREATE TABLE v (day DATE, id DECIMAL(9,2), n INT, PRIMARY KEY (day, id))");
    for (condition, parameters, expected) in [
        ("day = '2024-01-02' AND id IN (1, '29', 57.00)", "", ("2 58 114", 3)),
        ("day = $1 AND id = $2", r#"["2024-01-02", "29"]"#, ("58", 1)),
        ("day = TIMESTAMP '2024-01-02 00:00' AND id = 1", "", ("2", 1)),
        ("(day, id) IN (('2024-01-02', 1), ('2024-01-03', 2))", "", ("2 4", 2)),
        ("id = 1", "", ("2", ROWS)),
    ] {
        assert_eq!(table.read(condition, parameters), (expected.0.to_owned(), expected.1), "{condition}");
    }
}

#[test]
fn the_index_follows_changes_and_yields_to_keys_of_mixed_types() {
    let mut view = View::new(LATEST);
    view.append(&[r#"{"id": 77, "n": 1}"#.to_owned()]);
    assert_eq!(view.read("id = 77", ""), ("1".to_owned(), 1));
    view.append(&[r#"{"id": "9007199254740993", "n": 5}"#.to_owned()]);
    assert_eq!(view.read("id = $1", "[9007199254740993]"), ("5".to_owned(), ROWS + 1));
}

#[test]
fn a_stored_join_fetches_only_the_rows_and_columns_that_it_needs() {
    let fetches = |text: &str| {
        let mut context = Context::new(Dialect::STANDARD);
        let select = query(text, &context);
        let columns = ["id", "n", "note"].map(str::to_owned).to_vec();
        let view = |index| engine::Source::ViewRows { index, columns: columns.clone() };
        context.sources = (0..select.sources.len()).map(view).collect();
        let fetches = Sql.view_fetches(&select, &context).into_iter();
        fetches
            .map(|one| format!("{}{}{}", one.items, one.filter, one.parameters).replace('"', ""))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        fetches("SELECT b.n FROM a JOIN b ON a.id = b.id WHERE a.id IN (77, 78)"),
        ["id AS id WHERE id = ANY($1)[[77,78]]", "id AS id, n AS n WHERE id = ANY($1)[[77,78]]"]
    );
    assert_eq!(
        fetches("SELECT * FROM a x JOIN a y ON x.n = y.id WHERE x.id = 77"),
        ["id AS id, n AS n, note AS note"]
    );
    assert_eq!(fetches("SELECT COUNT(*) FROM a, b"), ["TRUE AS row"; 2]);
    assert_eq!(fetches("SELECT a.n FROM a LEFT JOIN b ON a.id = 77 AND b.id = 5")[0], "id AS id, n AS n");
}
