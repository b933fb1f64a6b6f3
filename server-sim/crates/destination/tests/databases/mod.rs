//! Tests of tables that the user has created, and of change records, in PostgreSQL and SQLite.

mod captured;
mod changes;
mod checks;
mod mirrors;
mod pooler;
mod script;
mod sharing;
mod snapshots;
mod user_tables;

use crate::support::{Outcome, Setup, catalog, record, sqlite, state};
use hstream_testkit::Postgres;
use serde_json::{Value, json};
use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, ChildStdin, ChildStdout},
    sync::atomic::{AtomicUsize, Ordering},
};
use tempfile::TempDir;

enum Database {
    Postgres(Postgres),
    Sqlite(TempDir),
}

impl Database {
    /// Starts a server whose user `writer` has only the rights to read and change the rows of every table.
    fn postgres() -> Database {
        let postgres = Postgres::start_with(|_| Ok(vec!["wal_level=logical".to_owned()])).unwrap();
        postgres.query(&format!(
            "CREATE ROLE writer LOGIN PASSWORD '{}'; REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC;
             REVOKE CREATE ON SCHEMA public FROM PUBLIC;
             ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO writer;
             ALTER DEFAULT PRIVILEGES GRANT USAGE ON SCHEMAS TO writer",
            Postgres::PASSWORD.replace('\'', "''")
        ));
        Database::Postgres(postgres)
    }

    /// Like [`Database::postgres`], for tests that connect often. Hashing a password is slow in a debug build.
    fn postgres_without_passwords() -> Database {
        let database = Database::postgres();
        std::fs::write(
            &database.rows("SHOW hba_file")[0],
            "local all all trust\nhost all all 127.0.0.1/32 trust\n",
        )
        .unwrap();
        database.run("SELECT pg_reload_conf()");
        database
    }

    fn sqlite() -> Database {
        Database::Sqlite(tempfile::tempdir().unwrap())
    }

    fn run(&self, sql: &str) {
        match self {
            Database::Postgres(postgres) => drop(postgres.query(sql)),
            Database::Sqlite(folder) => {
                rusqlite::Connection::open(folder.path().join("a.db")).unwrap().execute_batch(sql).unwrap();
            }
        }
    }

    /// Returns each row as its values, separated by blanks.
    fn rows(&self, sql: &str) -> Vec<String> {
        let rows = match self {
            Database::Postgres(postgres) => postgres.query(sql),
            Database::Sqlite(folder) => sqlite(&folder.path().join("a.db"), sql),
        };
        rows.iter().map(|row| row.join(" ")).collect()
    }

    fn program(&self, table: &str, is_included: bool) -> Setup {
        let (kind, mut config) = match self {
            Database::Postgres(postgres) => ("postgresql", postgres.config()),
            Database::Sqlite(_) => ("sqlite", json!({"path": "a.db"})),
        };
        config["table"] = json!(table);
        if !is_included {
            config["type"] = json!(kind);
        }
        let mut setup = if is_included { Setup::of_type(kind, config) } else { Setup::new(config) };
        if let Database::Sqlite(folder) = self {
            setup.arguments[1] = folder.path().display().to_string();
        }
        setup
    }

    /// The program with `--type`, as the owner of the database.
    fn sink(&self, table: &str) -> Setup {
        self.program(table, true)
    }

    /// The program without `--type`, as the owner of the database.
    fn standalone(&self, table: &str) -> Setup {
        self.program(table, false)
    }

    /// The program with the fewest rights.
    fn writer(&self, table: &str, is_included: bool) -> Setup {
        let mut setup = self.program(table, is_included);
        if let Database::Postgres(_) = self {
            setup.config["user"] = json!("writer");
        }
        setup
    }
}

/// Returns properties for a list such as `id:integer name`. The default type is `string`.
fn properties(fields: &str) -> Value {
    let property = |field: &str| {
        let (name, kind) = field.split_once(':').unwrap_or((field, "string"));
        (name.to_owned(), json!({"type": ["null", kind]}))
    };
    Value::Object(fields.split_whitespace().map(property).collect())
}

/// The catalog that the server sends for a stream without `primary_key`.
fn plain(fields: &str) -> Value {
    catalog(properties(&format!("_hstream_record_id {fields}")), json!({}))
}

/// The catalog that the server sends for a stream with this `primary_key`.
fn keyed(fields: &str, key: &str) -> Value {
    let mode = json!({"destination_sync_mode": "append_dedup", "primary_key": [[key]], "cursor_field": ["_hstream_order"]});
    catalog(properties(&format!("_hstream_record_id _hstream_order {fields}")), mode)
}

/// The catalog of wrapped records.
fn wrapped(key: &str, value: &str) -> Value {
    let mut fields = properties("_hstream_record_id unchanged:array");
    fields["key"] = json!({"type": "object", "properties": properties(key)});
    fields["value"] = json!({"type": ["null", "object"], "properties": properties(value)});
    catalog(fields, json!({}))
}

/// Returns records with the fields that the server adds, and a state.
fn lines(catalog: &Value, records: &[Value]) -> Vec<String> {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let line = |data: &Value| {
        let (mut data, number) = (data.clone(), NEXT.fetch_add(1, Ordering::Relaxed));
        data["_hstream_record_id"] = json!(format!("1-{number}-0"));
        if catalog["streams"][0]["cursor_field"][0] == "_hstream_order" {
            data["_hstream_order"] = json!(format!("{number:012}"));
        }
        record(&data.to_string())
    };
    records.iter().map(line).chain([state(1)]).collect()
}

/// Expects that `check` accepts the catalog and that the records are confirmed, also when they are delivered again.
#[track_caller]
fn deliver(setup: &Setup, catalog: &Value, records: &[Value]) -> Outcome {
    assert_eq!(setup.check_with(Some(catalog)), None);
    let lines = lines(catalog, records);
    let outcome = setup.write_all(catalog, &lines);
    assert_eq!(setup.write_all(catalog, &lines).states(), [state(1)]);
    outcome
}

#[track_caller]
fn assert_refused(setup: &Setup, catalog: &Value, text: &str) {
    let message = setup.check_with(Some(catalog)).unwrap_or_default();
    assert!(message.contains(text), "expected {text:?} in {message:?}");
}

/// A running `write`.
struct Run {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    catalog: Value,
}

impl Run {
    fn start(setup: &Setup, catalog: &Value) -> Run {
        let (child, input, output) = setup.start(catalog);
        Run { child, input, output, catalog: catalog.clone() }
    }

    /// Sends records without a state.
    fn send(&mut self, records: &[Value]) {
        let lines = lines(&self.catalog, records);
        lines[..records.len()].iter().for_each(|line| writeln!(self.input, "{line}").unwrap());
    }

    fn confirm(&mut self, records: &[Value]) {
        self.send(records);
        writeln!(self.input, "{}", state(1)).unwrap();
        self.next("STATE");
    }

    /// Waits for the next message of a type.
    fn next(&mut self, kind: &str) -> Value {
        let messages =
            (&mut self.output).lines().map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
        let mut messages = messages.inspect(|message| assert_ne!(message["type"], "TRACE", "{message}"));
        messages.find(|message| message["type"] == kind).expect("the program has ended")
    }

    fn end(mut self) {
        drop(self.input);
        assert!(self.child.wait().unwrap().success());
    }
}
