//! Statements with an outcome, their echoes, and the recorded changes.

use super::{Running, view_query};
use crate::Sql;
use crate::testing::{self, assert_parts_match, field_values};
use bytes::Bytes;
use hstream_query::engine::{Action, Execution, StoreRoom, TableChange};
use hstream_query::{Engine as _, RowChange};
use std::collections::BTreeMap;

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, n INT NOT NULL DEFAULT 0, note VARCHAR(3))";
const LIMITS: Execution<'static> = Execution {
    inputs: &[],
    shows_values: true,
    time_ms: 1,
    max_growth: usize::MAX,
    max_echo_bytes: usize::MAX,
    max_changed_bytes: usize::MAX,
    max_returned_bytes: usize::MAX,
    store: StoreRoom::UNLIMITED,
};

/// A table, a stored copy that gets its echoes, and the rows that its recorded changes give.
struct Owner {
    table: Running,
    copy: Running,
    logged: BTreeMap<Vec<u8>, Vec<u8>>,
    is_strict: bool,
}

impl Owner {
    fn new() -> Owner {
        let mut table = Running::new(TABLE);
        table.operator.table().unwrap().record_changes(true);
        Owner { copy: table.reader("SELECT * FROM t"), table, logged: BTreeMap::new(), is_strict: false }
    }

    /// Returns the count with the returned rows, or the error.
    fn execute(&mut self, text: &str, limits: &Execution<'_>) -> String {
        let mut context = self.table.reading("");
        (context.waits, context.is_strict) = (true, self.is_strict);
        let Action::ChangeTable(statement) = Sql.parse(text, &context).unwrap() else { panic!("{text}") };
        match self.table.operator.table().unwrap().execute(&statement, limits) {
            Ok(applied) => applied
                .rows
                .iter()
                .fold(applied.row_count.to_string(), |all, row| all + ":" + &field_values(row)),
            Err(failure) => failure.error.to_string(),
        }
    }

    /// Ends a commit, and checks that the journal, the echoes and the changes give the table's rows.
    fn commit(&mut self) -> String {
        self.table.feed(&[]);
        let effects = self.table.operator.table().unwrap().take_effects();
        assert_eq!(
            self.copy.feed(&Vec::from_iter(effects.echoes.into_iter().map(|echo| echo.record))),
            [""; 0]
        );
        for RowChange { key, old, new } in effects.changes.iter() {
            assert_eq!(self.logged.remove(key).as_deref(), old);
            self.logged.extend(new.map(|new| (key.to_vec(), new.to_vec())));
        }
        let page = self.table.operator.rows().unwrap().page(&[], usize::MAX);
        assert_eq!(self.logged, page.iter().map(|row| (row.key.to_vec(), row.fields.to_vec())).collect());
        assert_parts_match(&*self.table.operator, &self.table.states);
        assert_eq!(self.copy.rows(), self.table.rows());
        self.table.rows()
    }
}

#[test]
fn statements_return_the_counts_and_rows_of_postgresql() {
    let mut owner = Owner::new();
    for (statement, expected) in [
        ("INSERT INTO t VALUES (1, 1), (2, 104.5), (1, 100) RETURNING n", "3: 1: 105: 100"),
        ("UPDATE t SET n = n * 1.1 RETURNING t.*", "2: 1 110 NULL: 2 116 NULL"),
        ("UPDATE t SET n = n WHERE id >= 2", "1"),
        ("UPDATE t SET id = 2 WHERE id = 2", "1"),
        ("UPDATE t SET (note, n) = (n + 1, t.n) WHERE id = 1 RETURNING *", "1: 1 110 111"),
        ("UPDATE t SET n = NULL WHERE id = 1 AND n < 0", "0"),
        ("INSERT INTO t VALUES (2), (3), (3) ON CONFLICT DO NOTHING", "1"),
        (
            "INSERT INTO t AS x VALUES (1, 5), (2, 0), (4, 7) ON CONFLICT (id) DO UPDATE SET n = x.n + EXCLUDED.n / 2 \
             WHERE EXCLUDED.n > 0 RETURNING n",
            "2: 112: 7",
        ),
        (
            "UPDATE t SET note = (SELECT COUNT(*) FROM t o WHERE o.n < t.n) WHERE id = 2 RETURNING note",
            "1: 3",
        ),
        ("UPDATE t x SET n = x.n + 1 FROM t o WHERE o.id > x.id AND x.id = 1 RETURNING n", "1: 113"),
        ("INSERT INTO t (n, id) SELECT id, id + 10 FROM t WHERE id < 3", "2"),
        ("DELETE FROM t WHERE n > (SELECT AVG(n) FROM t)", "2"),
        ("DELETE FROM t USING t o WHERE o.n = t.id - 11 RETURNING 1", "2: 1: 1"),
        ("DELETE FROM public.t WHERE public.t.n > 0 RETURNING id, n", "1: 4 7"),
        ("INSERT INTO t SELECT '9' AS @key, id, '8' FROM t RETURNING id, n", "1: 3 8"),
        ("TRUNCATE TABLE t", "1"),
    ] {
        assert_eq!(owner.execute(statement, &LIMITS), expected, "{statement}");
        owner.commit();
    }
}

#[test]
fn a_statement_that_fails_for_one_row_changes_nothing() {
    let mut owner = Owner { is_strict: true, ..Owner::new() };
    owner.execute("INSERT INTO t VALUES (1, 1), (2, 7777)", &LIMITS);
    let full = Execution { max_growth: 0, ..LIMITS };
    for (statement, limits, expected) in [
        ("UPDATE t SET n = 5 / (2 - id)", LIMITS, "division by zero"),
        ("UPDATE t SET note = n", LIMITS, "7777"),
        ("UPDATE t SET note = n", Execution { shows_values: false, ..LIMITS }, "need the right read"),
        ("UPDATE t SET id = 1, n = 0", LIMITS, "primary key, which cannot change"),
        ("UPDATE t SET n = NULLIF(id, 2)", LIMITS, "NotNull"),
        ("UPDATE t SET n = (SELECT id FROM t)", LIMITS, "2 rows instead of one"),
        ("DELETE FROM t RETURNING 1 / (2 - id)", LIMITS, "division by zero"),
        ("INSERT INTO t VALUES (3), (2)", LIMITS, "duplicate key"),
        ("INSERT INTO t VALUES (3), (3)", LIMITS, "duplicate key"),
        ("INSERT INTO t VALUES (3), (3) ON CONFLICT (id) DO UPDATE SET n = 1", LIMITS, "Cardinality"),
        ("INSERT INTO t VALUES (3)", full, "is full"),
        ("INSERT INTO t VALUES (3)", Execution { max_echo_bytes: 10, ..LIMITS }, "the record of a row"),
        ("UPDATE t SET n = 0", Execution { max_changed_bytes: 200, ..LIMITS }, "one range of keys"),
        ("DELETE FROM t RETURNING *", Execution { max_returned_bytes: 50, ..LIMITS }, "RETURNING"),
    ] {
        let error = owner.execute(statement, &limits);
        assert!(error.contains(expected), "{statement}: {error}");
    }
    assert_eq!(owner.commit(), "1 1 NULL; 2 7777 NULL");
    assert_eq!(owner.execute("DELETE FROM t WHERE n > 1", &full), "1");
}

#[test]
fn a_large_truncation_completes_from_the_journal_of_its_first_step() {
    let mut owner = Owner::new();
    owner.execute("INSERT INTO t VALUES (0)", &LIMITS);
    owner.execute("INSERT INTO t SELECT i FROM t, GENERATE_SERIES(1, 299) AS s (i)", &LIMITS);
    owner.execute("UPDATE t SET n = id", &LIMITS);
    owner.commit();
    let mut journal: Vec<(Bytes, Option<Bytes>)> =
        owner.table.states.iter().map(|(key, state)| (key.clone(), Some(state.clone()))).collect();
    assert_eq!(owner.execute("DELETE FROM t", &Execution { max_changed_bytes: 0, ..LIMITS }), "300");
    let step = owner.table.operator.step(&[], 1_700_000_000_000).unwrap();
    journal.extend(step.changes.clone());
    testing::change(&mut owner.table.states, step);
    let mut restored = Running::new(TABLE);
    for (key, state) in journal {
        assert_eq!(restored.operator.table().unwrap().replay(&key, state.as_deref()), Ok(state.is_none()));
    }
    assert!(restored.operator.is_busy());
    restored.feed(&[]);
    assert_eq!([restored.rows(), owner.commit()], ["", ""]);
}

#[test]
fn only_statements_that_no_released_record_expresses_go_to_the_owner() {
    let mut table =
        Running::new("CREATE TABLE t (id INT PRIMARY KEY, n INT, day DATE, at TIMESTAMP, doc JSONB)");
    for statement in [
        "UPDATE t SET n = 1 WHERE id = 1 OR n = 2",
        "UPDATE t SET n = n + RANDOM() WHERE id = 1",
        "UPDATE t SET doc = TO_JSONB(n) WHERE id = 1",
        "DELETE FROM t WHERE id = 1 RETURNING id",
        "DELETE FROM t WHERE id IN (SELECT id FROM s)",
        "INSERT INTO t (id) SELECT a FROM s",
    ] {
        let command = Sql.parse(statement, &table.reading(""));
        assert!(matches!(command, Ok(Action::ChangeTable(_))), "{statement}: {command:?}");
    }
    table.run("INSERT INTO t VALUES (1, 105, NULL, '2026-03-01 23:30:00')", "");
    let stored = table.append(&[r#"{"key": {"id": 1}, "update": {"set": {"n": "n * 1.1"}}}"#]);
    assert!(stored[0].starts_with("wrong type: column n"), "{stored:?}");
    table.run("UPDATE t SET n = n * 1.1, day = at, at = NULL WHERE id = 1", "");
    assert_eq!(table.rows(), "1 116 2026-03-01 NULL NULL");
}

#[test]
fn a_record_assigns_any_json_value_to_text() {
    // The path begins like a name with a schema.
    let mut table = Running::new("CREATE TABLE t (id INT PRIMARY KEY, note TEXT, public JSONB)");
    for (json, text) in [(r#"{"a":1}"#, r#"{"a":1}"#), ("[1]", "[1]"), ("true", "true"), (r#""x""#, "x")] {
        table.run(&format!(r#"INSERT INTO t VALUES (1, NULL, '{{"t": {{"id": {json}}}}}')"#), "");
        table.run("UPDATE t SET note = public.t.id, public = NULL WHERE id = 1", "");
        assert_eq!(table.rows(), format!("1 {text} NULL"));
    }
}

#[test]
fn wider_columns_keep_their_rows_and_keys() {
    let mut table = Running::new(TABLE);
    table.run("INSERT INTO t VALUES (1, 5, 'abc'), (2, 6)", "");
    let alter = "ALTER TABLE t ALTER id TYPE NUMERIC, ALTER COLUMN n SET DATA TYPE DECIMAL(12,2), ALTER note TYPE TEXT";
    let Ok(Action::AlterTable(TableChange { statement, .. })) = Sql.parse(alter, &table.reading("")) else {
        panic!()
    };
    table.query = view_query(&statement, &table.context);
    table.restart();
    assert_parts_match(&*table.operator, &table.states);
    table.run("UPDATE t SET n = n / 2, note = note || 'd' WHERE id = 1", "");
    assert_eq!(table.rows(), "1 2.50 abcd; 2 6.00 NULL");
    for narrower in ["n TYPE BIGINT", "n TYPE DECIMAL(12,3)", "note TYPE VARCHAR(9)", "id TYPE FLOAT"] {
        let error = table.changes(&format!("ALTER TABLE t ALTER {narrower}"), "").unwrap_err();
        assert!(error.contains("can only be widened"), "{error}");
    }
}

#[test]
fn a_truncation_in_a_full_store_can_be_compacted_before_it_removes_a_row() {
    let mut owner = Owner::new();
    owner.execute("INSERT INTO t VALUES (1), (2), (3)", &LIMITS);
    owner.commit();
    let full = Execution { store: StoreRoom { growth: 0, deletion: 0, ..StoreRoom::UNLIMITED }, ..LIMITS };
    assert!(owner.execute("DELETE FROM t WHERE id > 1", &full).contains("the store is too full"));
    assert_eq!(owner.execute("TRUNCATE t", &full), "3");
    let (operator, mut entries) = (&mut owner.table.operator, Vec::new());
    let step = operator.step(&[], 1_700_000_000_000).unwrap();
    operator.table().unwrap().omit_truncated_rows();
    for part in 0..hstream_query::PARTS {
        operator.part(part, &mut |key, state| {
            entries.push((Bytes::copy_from_slice(key), Some(Bytes::copy_from_slice(state))))
        });
    }
    assert_eq!((entries.len(), entries), (1, step.changes));
}
