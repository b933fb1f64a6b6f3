//! Tests of reads by key, which count the rows that a read visits.

use crate::Sql;
use crate::binding::{self, Purpose};
use crate::operators::pipeline::Continuous;
use crate::operators::view_rows::{Key, RowVisitor, Source};
use crate::planning;
use crate::testing::{batch, field_values, object};
use crate::values::Value;
use hstream_query::Engine as _;
use hstream_query::engine::{
    self, Command, Context, Dialect, Operator as _, Query, RowSet, SqlError, Statement,
};
use std::cell::Cell;
use std::sync::Arc;

const ROWS: usize = 200;
const TABLE: &str = "CREATE TABLE v (id BIGINT PRIMARY KEY, n INT)";
const LATEST: &str = "CREATE VIEW v AS SELECT id, n FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY id ORDER BY @time DESC) = 1";

thread_local!(static VISITED: Cell<usize> = const { Cell::new(0) });

struct Counting<'a>(&'a dyn Source);

impl Source for Counting<'_> {
    fn columns(&self) -> Vec<&str> {
        self.0.columns()
    }

    fn key(&self) -> Option<Key> {
        self.0.key()
    }

    fn scan(
        &self,
        needed: &[bool],
        equal: &[Option<&Value<'static>>],
        each: &mut RowVisitor<'_>,
    ) -> Result<(), SqlError> {
        self.0.scan(needed, equal, &mut |row| {
            VISITED.set(VISITED.get() + 1);
            each(row)
        })
    }
}

fn counted(
    query: &Query,
    context: &Context,
    rows: &dyn Source,
    max_bytes: usize,
) -> Result<Box<dyn RowSet>, SqlError> {
    super::read(query, context, &Counting(rows), max_bytes)
}

fn query(text: &str, context: &Context) -> Query {
    match Sql.parse(text, context) {
        Ok(Command::Statement(Statement::Select { query, .. } | Statement::CreateView { query, .. })) => {
            query
        }
        other => panic!("{text}: {other:?}"),
    }
}

struct View {
    operator: Continuous,
    context: Context,
}

impl View {
    fn new(statement: &str) -> View {
        let mut context = Context::new(Dialect::STANDARD);
        let view = query(statement, &context);
        let blocks = binding::blocks(&view, &context, Purpose::View).unwrap();
        let (pipeline, schedule) = planning::continuous(blocks, &context).unwrap();
        context.schemas.extend(
            Sql.result_schema(&view, &context).unwrap().map(|schema| ("v".to_owned(), Arc::new(schema))),
        );
        let mut view = View { operator: Continuous::new(pipeline, schedule, counted), context };
        let row = |id| format!(r#"{{"id": {id}, "n": {}, "day": "2024-01-{:02}"}}"#, id * 2, 1 + id % 28);
        view.append(&(0..ROWS).map(row).collect::<Vec<_>>());
        view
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
        let context = self.context.clone().with_parameters(parameters);
        let select = query(&format!("SELECT n FROM v WHERE {condition} ORDER BY n"), &context);
        VISITED.set(0);
        let rows = self.operator.snapshot(&select, &context, usize::MAX).unwrap().next_page(usize::MAX);
        (rows.iter().map(|row| field_values(row)).collect::<String>().trim().to_owned(), VISITED.get())
    }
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
