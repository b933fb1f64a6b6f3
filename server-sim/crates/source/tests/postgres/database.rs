//! A database for one test.

use crate::support::{Connector, Run};
use hstream_testkit::{HANG_TIMEOUT, Postgres, eventually_blocking};
use postgres::{Client, NoTls, SimpleQueryMessage};
use serde_json::{Value, json};
use std::sync::{
    LazyLock, Mutex,
    atomic::{AtomicU32, Ordering},
};

/// A table with one row.
pub const ITEMS: &str =
    "CREATE TABLE items (id int PRIMARY KEY, name text); INSERT INTO items VALUES (1, 'a')";

/// Starts a server with the superuser `admin`. It logs in with md5, because SCRAM is slow without optimisation.
pub fn server(settings: &[&str]) -> Postgres {
    let server = Postgres::start_with(|folder| {
        let rules = folder.join("hba");
        std::fs::write(&rules, "local all all trust\nhost all outcast all reject\nhost all all all md5\n")?;
        let rules = format!("hba_file={}", rules.display());
        let common = [rules.as_str(), "wal_level=logical", "password_encryption=md5", "autovacuum=off"];
        Ok(common.iter().chain(settings).map(|setting| (*setting).to_owned()).collect())
    })
    .unwrap();
    server.query("CREATE ROLE admin SUPERUSER LOGIN PASSWORD 'word'");
    server
}

pub struct Database {
    pub name: String,
    port: u16,
    client: Mutex<Client>,
}

impl Database {
    /// Creates a database on the shared server. Tests that keep a writing transaction open need their own server.
    pub fn new(sql: &str) -> Database {
        Database::with_options("", sql)
    }

    pub fn with_options(options: &str, sql: &str) -> Database {
        static SHARED: LazyLock<Postgres> = LazyLock::new(|| {
            server(&["max_replication_slots=100", "max_wal_senders=50", "max_connections=200"])
        });
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let name = format!("test{}", COUNT.fetch_add(1, Ordering::Relaxed));
        SHARED.query(&format!("CREATE DATABASE {name} TEMPLATE template0 {options}"));
        Database::open(&SHARED, name, sql)
    }

    /// Uses the database `postgres` of a test's own server.
    pub fn on(server: &Postgres, sql: &str) -> Database {
        Database::open(server, "postgres".to_owned(), sql)
    }

    fn open(server: &Postgres, name: String, sql: &str) -> Database {
        let database =
            Database { client: Mutex::new(connect(server.port(), &name)), port: server.port(), name };
        database.run(sql);
        database
    }

    /// Returns the server's major version.
    pub fn version(&self) -> u32 {
        self.run("SHOW server_version_num")[0].parse::<u32>().unwrap() / 10_000
    }

    /// Opens another session.
    pub fn session(&self) -> Client {
        connect(self.port, &self.name)
    }

    /// Runs statements, and returns the first column of their rows.
    pub fn run(&self, sql: &str) -> Vec<String> {
        let messages =
            self.client.lock().unwrap().simple_query(sql).unwrap_or_else(|error| panic!("{sql}: {error:?}"));
        let first = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => Some(row.get(0).unwrap_or("null").to_owned()),
            _ => None,
        };
        messages.iter().filter_map(first).collect()
    }

    /// Returns the rows of a table or a subquery as PostgreSQL converts them to JSON.
    pub fn rows(&self, table: &str) -> Vec<Value> {
        let rows = self.run(&format!("SELECT to_json(t) FROM {table} t"));
        rows.iter().map(|row| serde_json::from_str(row).unwrap()).collect()
    }

    /// Evaluates an expression for each slot of this database.
    pub fn slots(&self, expression: &str) -> Vec<String> {
        self.run(&format!(
            "SELECT {expression} FROM pg_replication_slots WHERE database = current_database()"
        ))
    }

    pub fn await_inactive_slots(&self) {
        eventually_blocking("the release of the slots", HANG_TIMEOUT, || {
            !self.slots("active").contains(&"t".to_owned())
        });
    }

    pub fn published_tables(&self) -> Vec<String> {
        self.run("SELECT tablename FROM pg_publication_tables ORDER BY 1")
    }

    pub fn connector(&self, tables: &str) -> Connector {
        let config = json!({
            "host": "127.0.0.1", "port": self.port, "user": "admin", "password": "word", "database": self.name, "tables": tables,
        });
        Connector::new("postgresql", config)
    }

    /// Waits until the stream's table equals the database's.
    pub fn await_equal(&self, run: &mut Run<'_>, table: &str) {
        run.until_rows(table, &self.rows(table));
    }

    /// Waits for a state that covers the log up to now, and has no snapshot left.
    pub fn await_saved(&self, run: &mut Run<'_>) {
        let end = self.run("SELECT pg_current_wal_flush_lsn()").remove(0);
        run.until("a current state", |store| {
            let Some(global) = store.state.as_ref().map(|state| &state["global"]) else { return false };
            let position = global["shared_state"]["lsn"].as_str().unwrap();
            global["stream_states"]
                .as_array()
                .unwrap()
                .iter()
                .all(|table| table["stream_state"]["since"].is_string())
                && self.run(&format!("SELECT '{position}'::pg_lsn >= '{end}'")) == ["t"]
        });
    }

    /// Reads to the end, and compares the stream's table with the database's.
    pub fn assert_caught_up(&self, connector: &mut Connector, table: &str) {
        connector.read_to_end().unwrap();
        let sorted = |mut rows: Vec<Value>| {
            rows.sort_by_cached_key(Value::to_string);
            rows
        };
        assert_eq!(sorted(connector.store.rows(table)), sorted(self.rows(table)));
    }
}

fn connect(port: u16, database: &str) -> Client {
    Client::connect(&format!("host=127.0.0.1 port={port} user=admin password=word dbname={database}"), NoTls)
        .unwrap()
}

/// Counts the snapshots of a stream.
pub fn snapshots(connector: &Connector, stream: &str) -> usize {
    connector.store.records(stream).iter().filter(|record| record["truncate"] == "snapshot").count()
}

#[track_caller]
pub fn assert_mentions(message: &str, parts: &[&str]) {
    for part in parts {
        assert!(message.contains(part), "{part:?} is not in: {message}");
    }
}
