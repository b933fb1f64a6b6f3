//! Writes records to PostgreSQL.
//!
//! | module | job |
//! | --- | --- |
//! | `connection` | starts transactions, and keeps no state between them |
//! | `watchdog` | limits the wait for an answer |
//! | `location` | finds a stream's table |
//! | `relation`, `column` | read its definition, and decide which columns may be widened |
//! | `layout`, `retyping` | map fields to columns, and extend the table |
//! | `rows` | converts values |
//! | `table`, `batch` | convert records to rows, and buffer them |
//! | `route` | builds the statements |
//! | `sender` | runs them, and isolates refused rows |
//! | `waiting`, `cycles` | resolve rows that other rows block |
//! | `references` | reads foreign keys |
//! | `replacement`, `candidates` | replace all rows, at a truncation or with a snapshot |
//! | `mirror` | writes many tables in an order that their foreign keys allow |
//! | `migration`, `source_type` | create and alter the tables of a mirror |
//! | `generations` | replaces the records of earlier runs |
//! | `check`, `hazards` | find what would fail |
//!
//! Large batches of new rows are loaded with COPY. Other batches are one DELETE and one upsert from arrays.

mod batch;
mod candidates;
mod check;
mod column;
mod connection;
mod cycles;
mod generations;
mod hazards;
mod layout;
mod location;
mod migration;
mod mirror;
mod references;
mod relation;
mod replacement;
mod retyping;
mod route;
mod rows;
mod sender;
mod source_type;
mod table;
mod waiting;
mod watchdog;

pub use check::check;
pub use mirror::Mirror;

use crate::{
    bookkeeping::{Position, send_position},
    catalog::Catalog,
    policy::Options,
    rejected::RejectionPolicy,
    snapshot::Bound,
    write::Store,
};
use connection::Connection;
use hstream_airbyte::{failure::Result, output, postgres::Server};
use std::time::{Duration, Instant};
use table::Table;

/// Limit for the buffered rows, over all streams.
const MAX_BUFFERED_BYTES: usize = 4 << 20;
/// How long a captured row waits for the sink of another table to satisfy its foreign key, and the pause between tries.
const REFERENCE_WAIT: Duration = Duration::from_secs(10);
const REFERENCE_PAUSE: Duration = Duration::from_millis(200);
/// Fewer tries are usual, because the other sink commits once a second.
const REPORTED_ATTEMPT: u32 = 10;

/// A connection that writes the streams of a catalog.
pub struct Database<'a> {
    connection: Connection,
    options: &'a Options,
    catalog: &'a Catalog,
    tables: Vec<Table>,
    /// Per stream, the SQL that deletes older records at the start of the next transaction.
    replacing: Vec<Option<String>>,
    position: Option<Position>,
    in_transaction: bool,
}

impl<'a> Database<'a> {
    /// Connects and prepares a table for every stream.
    ///
    /// # Errors
    /// The server rejects a request, or a table cannot take its stream.
    pub fn open(server: &Server, options: &'a Options, catalog: &'a Catalog) -> Result<Database<'a>> {
        if options.is_included {
            watchdog::start();
        }
        let mut connection = Connection::open(server)?;
        if options.is_included {
            connection.watch_timeline()?;
        }
        let mut tables = Vec::new();
        let mut replacing = Vec::new();
        for stream in &catalog.streams {
            let table = Table::open(&mut connection, options, stream, None)?;
            if options.is_included && !options.runtime.keep_position {
                hazards::warn_of_repeats(&table.layout)?;
            }
            replacing.push(generations::replacement(&mut connection, &table.layout.location, stream.older)?);
            tables.push(table);
        }
        let mut position = None;
        if let Some((table, stream)) =
            tables.first().zip(catalog.streams.first()).filter(|_| options.runtime.keep_position)
        {
            connection.begin()?;
            let read = connection
                .beside(&table.layout.location, |connection| Position::read(connection, &stream.name))?;
            connection.execute("COMMIT", "read the position")?;
            send_position(position.insert(read).state())?;
        }
        Ok(Database { connection, options, catalog, tables, replacing, position, in_transaction: false })
    }

    /// Starts a transaction, after opening the tables again that were dropped or altered.
    fn begin_with_current_tables(&mut self) -> Result<()> {
        self.connection.begin()?;
        for (table, stream) in self.tables.iter_mut().zip(&self.catalog.streams) {
            if table.is_outdated(&mut self.connection)? {
                self.connection.execute("ROLLBACK", "end the transaction")?;
                *table = Table::open(&mut self.connection, self.options, stream, Some(table))?;
                self.connection.begin()?;
            }
        }
        Ok(())
    }

    fn begin(&mut self) -> Result<()> {
        if self.in_transaction {
            return Ok(());
        }
        self.begin_with_current_tables()?;
        self.in_transaction = true;
        self.replacing
            .iter()
            .flatten()
            .try_for_each(|replace| self.connection.execute_long(replace, "replace the older records"))
    }

    fn flush(&mut self, is_last: bool) -> Result<()> {
        for table in &mut self.tables {
            table.send(&mut self.connection)?;
            if is_last || table.has_too_many_waiting() {
                await_references(&mut self.connection, table)?;
                table.sender(&mut self.connection).give_up()?;
            }
        }
        Ok(())
    }
}

/// Repeats the rows that a foreign key refuses, if they would otherwise fail the run.
fn await_references(connection: &mut Connection, table: &mut Table) -> Result<()> {
    let start = Instant::now();
    let mut attempts = 0;
    while let Some(conflict) = table.conflicts.iter().find(|conflict| conflict.is_of_reference) {
        if table.layout.rejections.policy == RejectionPolicy::IsReported || start.elapsed() > REFERENCE_WAIT {
            return Ok(());
        }
        attempts += 1;
        if attempts == REPORTED_ATTEMPT {
            output::retrying(attempts, &conflict.failure.message)?;
        }
        std::thread::sleep(REFERENCE_PAUSE);
        table.send(connection)?;
    }
    if attempts < REPORTED_ATTEMPT {
        Ok(())
    } else {
        output::recovered("the foreign key has accepted the rows")
    }
}

impl Store for Database<'_> {
    fn write(&mut self, stream: usize, record: &str) -> Result<()> {
        self.begin()?;
        if let Some(table) = self.tables.get_mut(stream) {
            table.write(&mut self.connection, record)?;
        }
        let buffered: usize = self.tables.iter().map(Table::buffered_bytes).sum();
        if buffered > MAX_BUFFERED_BYTES { self.flush(false) } else { Ok(()) }
    }

    fn snapshot(&mut self, stream: usize, bound: Bound, truncation: &str) -> Result<()> {
        self.begin()?;
        self.tables
            .get_mut(stream)
            .map_or(Ok(()), |table| table.snapshot(&mut self.connection, bound, truncation))
    }

    fn prepare(&mut self, state: Option<&str>) -> Result<bool> {
        if self.position.is_some() {
            self.begin()?;
        }
        if self.in_transaction {
            self.flush(false)?;
        }
        if self.tables.iter().any(Table::awaits_snapshot) {
            return Ok(false);
        }
        let stored = self.position.as_mut().zip(state);
        stored.map_or(Ok(()), |(position, state)| position.store(&mut self.connection, state)).map(|()| true)
    }

    fn commit(&mut self) -> Result<()> {
        if self.replacing.iter().any(Option::is_some) {
            self.begin()?;
        }
        if !self.in_transaction {
            return Ok(());
        }
        self.flush(true)?;
        self.connection.execute("COMMIT", "commit")?;
        self.in_transaction = false;
        self.replacing.fill(None);
        self.tables.iter_mut().try_for_each(Table::committed)
    }

    fn replaces(&self, stream: usize) -> bool {
        self.replacing.get(stream).is_some_and(Option::is_some)
    }

    fn idle(&mut self) -> Result<()> {
        if self.in_transaction {
            return Ok(());
        }
        self.begin_with_current_tables()?;
        self.position.iter().try_for_each(|position| position.verify(&mut self.connection))?;
        // Only sweeps are left to do.
        self.flush(true)?;
        self.connection.execute("COMMIT", "commit")?;
        self.tables.iter_mut().try_for_each(Table::committed)
    }
}
