//! Writes records to a SQLite database.
//!
//! | module | job |
//! | --- | --- |
//! | `error` | converts errors to failures |
//! | `file` | opens the database, and runs transactions |
//! | `relation` | reads the definition of a table |
//! | `layout` | maps fields to columns, and extends the table |
//! | `recreate` | gives an empty table another key or other types |
//! | `statement` | builds the statements |
//! | `table` | applies the records of a stream |
//! | `replacement` | replaces all rows, at a truncation or with a snapshot |
//! | `mirror` | writes and migrates the tables of a source |
//! | `values` | converts JSON values without loss |

mod error;
mod file;
mod layout;
mod mirror;
mod recreate;
mod relation;
mod replacement;
mod statement;
mod table;
mod values;

pub use file::connect;
pub use mirror::Mirror;

use crate::{
    bookkeeping::{Position, send_position},
    catalog::{Catalog, EarlierRecords, Stream},
    mirror::warn_of_owners,
    name::quoted,
    notices::{send_target, tolerate},
    policy::Options,
    skipped::Rejections,
    snapshot::{Bound, Phase},
    write::Store,
};
use error::ErrorContext as _;
use file::{File, LOCK_TIMEOUT, schema_version, while_busy};
use hstream_airbyte::failure::{Failure, Result};
use layout::Layout;
use rusqlite::{Connection, OpenFlags, OptionalExtension as _};
use std::path::Path;
use table::Table;

/// Limit for the records that wait in memory for their state, so that the database is not locked while input is
/// awaited.
const MAX_BUFFERED_BYTES: usize = 8 << 20;

/// The table that records each table's generation. It is created only if a runtime asks to replace
/// older records.
const GENERATIONS: &str = "_hstream_generations";

/// A database file that the streams of a catalog are written to.
pub struct Database<'a> {
    file: File<'a>,
    options: &'a Options,
    catalog: &'a Catalog,
    tables: Vec<Table<'a>>,
    /// The version of the database's schema that `tables` describes.
    version: i64,
    /// Per stream, the identifier of the table that the runtime was told.
    targets: Vec<Option<String>>,
    /// The text of the buffered records, and the stream and end of each.
    buffer: String,
    buffered: Vec<(usize, usize)>,
    /// Per stream, the SQL that deletes older records at the start of the next transaction.
    replacing: Vec<Option<String>>,
    position: Option<Position>,
    in_transaction: bool,
}

impl<'a> Database<'a> {
    /// Prepares a table for every stream. `connection` has just opened `path`.
    pub fn open(
        connection: &'a Connection,
        path: &'a Path,
        options: &'a Options,
        catalog: &'a Catalog,
    ) -> Result<Database<'a>> {
        let mut database = Database {
            file: File::new(connection, path)?,
            options,
            catalog,
            tables: Vec::new(),
            version: 0,
            targets: vec![None; catalog.streams.len()],
            buffer: String::new(),
            buffered: Vec::new(),
            replacing: Vec::new(),
            position: None,
            in_transaction: false,
        };
        database.file.begin()?;
        database.open_tables()?;
        for (table, stream) in database.tables.iter().zip(&catalog.streams) {
            database.replacing.push(replace(table, stream.older)?);
        }
        if let Some(stream) = catalog.streams.first().filter(|_| options.runtime.keep_position) {
            database.position = Some(Position::read(&mut database.file, &stream.name)?);
        }
        database.end()?;
        database.position.iter().try_for_each(|position| send_position(position.state()))?;
        Ok(database)
    }

    /// Creates or extends the tables as far as allowed, within the caller's transaction.
    fn open_tables(&mut self) -> Result<()> {
        let open = |stream| Table::open(self.file.connection, self.options, stream, Rejections::untracked());
        let opened = self.catalog.streams.iter().map(open).collect::<Result<_>>()?;
        for (previous, table) in std::mem::replace(&mut self.tables, opened).iter().zip(&mut self.tables) {
            table.sweeps = previous.sweeps;
        }
        for ((table, stream), known) in self.tables.iter().zip(&self.catalog.streams).zip(&mut self.targets) {
            let is_empty = table.is_empty()?;
            // A table of the user has nothing that identifies it, so an empty one counts as new.
            let id = match &table.layout.mark {
                Some(mark) => mark.clone(),
                None if is_empty => format!("empty-{:016x}", rand::random::<u64>()),
                None => String::new(),
            };
            if self.options.is_included && known.as_ref().is_none_or(|known| !id.is_empty() && *known != id) {
                send_target(stream, table.layout.exists().then_some(&id), is_empty, None)?;
                *known = Some(id);
            }
        }
        Ok(())
    }

    /// Commits the transaction.
    fn end(&mut self) -> Result<()> {
        self.version = schema_version(self.file.connection)?;
        self.file.commit()?;
        self.tables.iter_mut().try_for_each(Table::committed)
    }

    /// Applies the buffered records, which locks the database until the commit.
    fn flush(&mut self) -> Result<()> {
        self.begin()?;
        let mut start = 0;
        for (stream, end) in self.buffered.drain(..) {
            if let Some(table) = self.tables.get_mut(stream) {
                table.write(&self.buffer[start..end])?;
            }
            start = end;
        }
        self.buffer.clear();
        Ok(())
    }

    fn begin(&mut self) -> Result<()> {
        if self.in_transaction {
            return Ok(());
        }
        self.file.begin()?;
        self.in_transaction = true;
        if schema_version(self.file.connection)? != self.version {
            self.open_tables()?;
        }
        for replace in self.replacing.iter().flatten() {
            self.file.connection.execute_batch(replace).reason("replace the older records")?;
        }
        Ok(())
    }
}

impl Store for Database<'_> {
    fn write(&mut self, stream: usize, record: &str) -> Result<()> {
        self.buffer.push_str(record);
        self.buffered.push((stream, self.buffer.len()));
        if self.buffer.len() + size_of_val(&self.buffered[..]) > MAX_BUFFERED_BYTES {
            self.flush()
        } else {
            Ok(())
        }
    }

    fn snapshot(&mut self, stream: usize, bound: Bound, truncation: &str) -> Result<()> {
        self.flush()?;
        self.tables.get_mut(stream).map_or(Ok(()), |table| table.snapshot(bound, truncation))
    }

    fn prepare(&mut self, state: Option<&str>) -> Result<bool> {
        if !self.buffered.is_empty() || self.position.is_some() {
            self.flush()?;
        }
        for table in self.tables.iter_mut().filter(|_| self.in_transaction) {
            if (table.retry()? && table.phase() == Some(Phase::Copying)) || table.defers_commit {
                return Ok(false);
            }
        }
        if let Some((position, state)) = self.position.as_mut().zip(state) {
            position.store(&mut self.file, state)?;
        }
        Ok(true)
    }

    fn commit(&mut self) -> Result<()> {
        if self.replacing.iter().any(Option::is_some) {
            self.flush()?;
        }
        if !self.in_transaction {
            return Ok(());
        }
        self.tables.iter_mut().try_for_each(Table::give_up)?;
        self.in_transaction = false;
        self.replacing.fill(None);
        self.end()
    }

    fn replaces(&self, stream: usize) -> bool {
        self.replacing.get(stream).is_some_and(Option::is_some)
    }

    fn idle(&mut self) -> Result<()> {
        self.file.check_in_place()?;
        if self.in_transaction {
            return Ok(());
        }
        self.position.iter().try_for_each(|position| position.verify(&mut self.file))?;
        let is_altered = schema_version(self.file.connection)? != self.version;
        if !is_altered && !self.tables.iter().any(Table::is_sweep_due) {
            return Ok(());
        }
        self.file.begin()?;
        if schema_version(self.file.connection)? != self.version {
            self.open_tables()?;
        }
        self.tables.iter_mut().try_for_each(Table::sweep)?;
        self.end()
    }
}

/// Returns the SQL that deletes older records, if any must be deleted.
fn replace(written: &Table<'_>, older: EarlierRecords) -> Result<Option<String>> {
    const OPERATION: &str = "find out which generation the records are of";
    let connection = written.layout.connection;
    let name = &*written.layout.name;
    let table = quoted(name);
    let generations = quoted(GENERATIONS);
    let mark = match older {
        EarlierRecords::Stay => return Ok(None),
        EarlierRecords::Go => String::new(),
        EarlierRecords::GoWith(generation) => {
            let create = format!(
                "CREATE TABLE IF NOT EXISTS {generations} (table_name TEXT PRIMARY KEY, generation TEXT NOT NULL)"
            );
            connection.execute_batch(&create).reason(OPERATION)?;
            let known = format!("SELECT 1 FROM {generations} WHERE table_name = ?1 AND generation = ?2");
            let known = connection.query_row(&known, (name, generation.to_string()), |_| Ok(())).optional();
            if known.reason(OPERATION)?.is_some() {
                return Ok(None);
            }
            let literal = name.replace('\'', "''");
            format!("INSERT OR REPLACE INTO {generations} VALUES ('{literal}', '{generation}');")
        }
    };
    if written.is_empty()? {
        connection.execute_batch(&mark).reason(OPERATION)?;
        return Ok(None);
    }
    Ok(Some(format!("DELETE FROM {table}; {mark}")))
}

/// Checks that records could be written. It changes nothing, and creates neither the file nor its folder.
pub fn check(path: &Path, options: &Options, catalog: Option<&Catalog>) -> Result<()> {
    let doing = format!("write to the SQLite database {}", path.display());
    // SQLite also creates files beside the database.
    let folder = path.ancestors().skip(1).find(|folder| folder.exists()).unwrap_or(Path::new("."));
    let probe = folder.join(format!(".hstream-check-{:016x}", rand::random::<u64>()));
    let created = std::fs::File::create_new(&probe).and_then(|_| std::fs::remove_file(&probe));
    created.map_err(|error| Failure::file(&format!("create a file in {}", folder.display()), &error))?;
    let connection = if path.exists() {
        Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX)
    } else {
        Connection::open_in_memory()
    };
    let connection = connection.reason(&doing)?;
    connection.busy_timeout(LOCK_TIMEOUT).reason(&doing)?;
    // Only a write shows that the file is not read-only.
    while_busy(&connection, || connection.execute_batch("BEGIN IMMEDIATE")).reason(&doing)?;
    connection.execute_batch("PRAGMA user_version = 0; ROLLBACK").reason(&doing)?;
    if let Some(catalog) = catalog.filter(|_| options.runtime.mirror && path.exists()) {
        let targets =
            Vec::from_iter(catalog.streams.iter().map(|stream| mirror::target_name(options, stream)));
        warn_of_owners(&mut File::new(&connection, path)?, catalog, &targets)?;
    }
    let unknown = [Stream::unknown()];
    let streams = catalog.map_or(&unknown[..], |catalog| &catalog.streams);
    streams.iter().try_for_each(|stream| {
        tolerate(
            options,
            stream,
            Layout::read(&connection, options, stream).and_then(|layout| layout.plan.check()),
        )
    })
}
