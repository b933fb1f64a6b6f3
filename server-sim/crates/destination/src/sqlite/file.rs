//! The file of a SQLite database, and its transactions.

use super::error::ErrorContext as _;
use crate::{bookkeeping::Bookkeeping, file_id::FileId, name::quoted};
use hstream_airbyte::failure::{Failure, Result};
use rusqlite::{Connection, ErrorCode, OpenFlags, params_from_iter};
use std::{
    path::Path,
    time::{Duration, Instant},
};

/// Time to wait for another program to unlock the database.
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between attempts to lock it. SQLite's own back-off grows to 100 ms, and would miss the gaps between the
/// transactions of another busy writer.
const LOCK_INTERVAL: Duration = Duration::from_millis(2);

/// Opens the file, or creates it.
pub fn connect(path: &Path) -> Result<Connection> {
    if let Some(folder) = path.parent() {
        let doing = || format!("create the folder {}", folder.display());
        std::fs::create_dir_all(folder).map_err(|error| Failure::file(&doing(), &error))?;
    }
    let doing = format!("open the SQLite database {}", path.display());
    let flags =
        OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_CREATE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(path, flags).reason(&doing)?;
    connection.busy_timeout(LOCK_TIMEOUT).reason(&doing)?;
    // With a write-ahead log, the writer never blocks readers. FULL makes every commit durable.
    while_busy(&connection, || connection.pragma_update(None, "journal_mode", "WAL")).reason(&doing)?;
    connection.pragma_update(None, "synchronous", "FULL").reason(&doing)?;
    // A negative size is in KiB. Every insert reads the index of record ids.
    connection.pragma_update(None, "cache_size", -16 * 1024).reason(&doing)?;
    Ok(connection)
}

/// Repeats an operation until it finds the database unlocked, or for [`LOCK_TIMEOUT`].
pub fn while_busy(
    connection: &Connection,
    operation: impl Fn() -> rusqlite::Result<()>,
) -> rusqlite::Result<()> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    connection.busy_timeout(Duration::ZERO)?;
    loop {
        match operation() {
            Err(error)
                if error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy)
                    && Instant::now() < deadline =>
            {
                std::thread::sleep(LOCK_INTERVAL);
            }
            result => return connection.busy_timeout(LOCK_TIMEOUT).and(result),
        }
    }
}

/// Returns a number that changes with any definition in the database.
pub fn schema_version(connection: &Connection) -> Result<i64> {
    connection
        .query_row("PRAGMA schema_version", (), |row| row.get(0))
        .reason("look for changes of the tables")
}

pub struct File<'a> {
    pub connection: &'a Connection,
    path: &'a Path,
    id: FileId,
}

impl<'a> File<'a> {
    /// `connection` has just opened `path`.
    pub fn new(connection: &'a Connection, path: &'a Path) -> Result<File<'a>> {
        let metadata = std::fs::metadata(path).map_err(|error| unreadable(path, &error))?;
        Ok(File { connection, path, id: FileId::of(&metadata) })
    }

    /// Begins a transaction that writes.
    pub fn begin(&self) -> Result<()> {
        self.check_in_place()?;
        while_busy(self.connection, || self.connection.execute_batch("BEGIN IMMEDIATE"))
            .reason("begin a transaction")
    }

    pub fn commit(&self) -> Result<()> {
        self.check_in_place()?;
        self.connection.execute_batch("COMMIT").reason("commit to the SQLite database")?;
        self.empty_log()?;
        self.check_in_place()
    }

    /// Fails if another program has moved, deleted or emptied the file. SQLite would keep writing to the open one.
    pub fn check_in_place(&self) -> Result<()> {
        match self.id.length_at(self.path).map_err(|error| unreadable(self.path, &error))? {
            Some(1..) => Ok(()),
            _ => Err(Failure::transient(format!(
                "another program moved, deleted or emptied the SQLite database {}; the next attempt resumes \
                 from the last commit in the file at that path",
                self.path.display()
            ))),
        }
    }

    /// Copies the write-ahead log into the database file, so that this file alone has every confirmed row.
    fn empty_log(&self) -> Result<()> {
        const OPERATION: &str = "set the lock timeout of the SQLite database";
        self.connection.busy_timeout(Duration::ZERO).reason(OPERATION)?;
        // The rows are durable in the log. If a reader or a full disk prevents the copy, a later commit repeats it.
        let _ = self.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", (), |_| Ok(()));
        self.connection.busy_timeout(LOCK_TIMEOUT).reason(OPERATION)
    }
}

impl Bookkeeping for File<'_> {
    fn own_table(&mut self, name: &str, columns: &str) -> Result<String> {
        let table = quoted(name);
        let sql = format!("CREATE TABLE IF NOT EXISTS {table} ({columns})");
        self.connection.execute_batch(&sql).reason(&format!("create the table {table}")).map(|()| table)
    }

    fn ensure_column(&mut self, table: &str, name: &str, sql_type: &str) -> Result<bool> {
        Ok(self.connection.prepare(&format!("SELECT {name} FROM {table}")).is_ok()
            || self.connection.execute_batch(&format!("ALTER TABLE {table} ADD {name} {sql_type}")).is_ok())
    }

    fn tables_named(&mut self, name: &str) -> Result<Vec<(String, bool)>> {
        let sql = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name = $1";
        let found = self.texts(sql, &[name], "look for the tables of other sinks")?.concat();
        Ok(found.iter().map(|name| (quoted(name), true)).collect())
    }

    fn texts(&mut self, sql: &str, parameters: &[&str], doing: &str) -> Result<Vec<Vec<String>>> {
        let mut statement = self.connection.prepare(sql).reason(doing)?;
        let width = statement.column_count();
        let rows = statement.query_map(params_from_iter(parameters), |row| {
            (0..width).map(|column| row.get(column)).collect()
        });
        rows.and_then(Iterator::collect).reason(doing)
    }
}

fn unreadable(path: &Path, error: &std::io::Error) -> Failure {
    Failure::file(&format!("look at the SQLite database {}", path.display()), error)
}
