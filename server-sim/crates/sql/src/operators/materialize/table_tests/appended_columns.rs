//! Tests of tables that pass their rows to an operator with further columns. The oracle is a replay of the journal.

use super::{Running, view_query};
use crate::Sql;
use hstream_query::Engine as _;

fn table(columns: &str) -> String {
    format!("CREATE TABLE t (id INT PRIMARY KEY, {columns})")
}

impl Running {
    /// Continues with other columns and the rows in memory. Returns `false` if the new operator refuses them.
    fn continue_with(&mut self, columns: &str) -> bool {
        let rows = self.operator.table().unwrap().take_rows().unwrap();
        self.query = view_query(&table(columns), &self.context);
        self.operator = Sql.plan(&self.query, &self.context).unwrap();
        let is_adopted = self.operator.table().unwrap().adopt_rows(rows).unwrap();
        self.feed(&[]);
        is_adopted
    }

    /// The entries that a rotation of the journal would keep.
    fn current_entries(&mut self) -> usize {
        let table = self.operator.table().unwrap();
        self.states.iter().filter(|(key, state)| table.is_current_row(key, state)).count()
    }
}

#[test]
fn rows_in_memory_equal_those_of_a_replay_after_each_addition() {
    let mut columns = "a TEXT".to_owned();
    let mut running = Running::new(&table(&columns));
    running.run("INSERT INTO t VALUES (1, 'x'), (2, NULL)", "");
    let additions = [
        ("b", "TEXT DEFAULT 'new'", "NULL"),
        ("c", "INT", "7"),
        ("d", "DECIMAL(5, 2) DEFAULT 1.5", "2.25"),
        ("e", "DATE DEFAULT '2024-02-29'", "'2025-01-01'"),
    ];
    for (id, (name, definition, value)) in (3..).zip(additions) {
        columns = format!("{columns}, {name} {definition}");
        let journalled = running.states.clone();
        assert!(running.continue_with(&columns));
        running.run("UPDATE t SET a = 'x' WHERE id = 1", "");
        assert_eq!(running.states, journalled, "unchanged rows are not journalled again");

        running.run(&format!("INSERT INTO t (id) VALUES ({id})"), "");
        running.run(&format!("UPDATE t SET {name} = {value} WHERE id = 2"), "");
        let replayed = Running::start(running.query.clone(), running.context.clone(), running.states.clone());
        assert_eq!(running.rows(), replayed.rows());
        assert_eq!(running.current_entries(), id);
    }
}

#[test]
fn an_entry_without_a_column_is_obsolete_once_its_row_has_a_value_there() {
    let mut running = Running::new(&table("a TEXT"));
    running.run("INSERT INTO t VALUES (1, 'x')", "");
    let short_entry = running.states.clone();
    assert!(running.continue_with("a TEXT, b INT"));
    running.run("UPDATE t SET b = 1 WHERE id = 1", "");
    running.states = short_entry;
    assert_eq!(running.current_entries(), 0);
}

#[test]
fn other_changes_of_columns_need_a_replay() {
    for columns in
        ["a INT", "a BIGINT, b INT DEFAULT 1", "a INT, b INT DEFAULT 2", "a INT, c INT DEFAULT 1, b INT"]
    {
        let mut running = Running::new(&table("a INT, b INT DEFAULT 1"));
        assert!(!running.continue_with(columns), "{columns}");
    }
}
