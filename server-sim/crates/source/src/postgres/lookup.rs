//! Asks the database for what the log leaves out.

use super::{
    column_type::{ColumnType, SqlType},
    config::Config,
    layout::Field,
    session,
    table::Table,
};
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::error::ErrorContext as _,
};
use postgres::{Client, SimpleQueryMessage, error::SqlState};
use postgres_protocol::escape::{escape_identifier, escape_literal};
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// How long a commit may be in the log but invisible, for example while it waits for a synchronous standby.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(30);
/// The same if the source can do without it.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(1);
const NO_MODIFIER: i32 = -1;

/// It connects when it is first needed.
pub struct Lookup<'a> {
    pub config: &'a Config,
    client: Option<Client>,
    types: HashMap<(u32, i32), SqlType>,
    /// The last transaction that is known to be visible.
    visible: Option<u32>,
}

impl<'a> Lookup<'a> {
    pub fn new(config: &'a Config) -> Lookup<'a> {
        Lookup { config, client: None, types: HashMap::new(), visible: None }
    }

    pub fn client(&mut self) -> Result<&mut Client> {
        let client = self.client.take().map_or_else(|| session::ordinary(self.config), Ok)?;
        Ok(self.client.insert(client))
    }

    /// Closes the connection while the source is idle.
    pub fn disconnect(&mut self) {
        self.client = None;
    }

    /// Returns a type that the catalog has named.
    pub fn sql_type(&mut self, oid: u32, modifier: i32) -> Result<SqlType> {
        if let Some(known) = self.types.get(&(oid, modifier)) {
            return Ok(known.clone());
        }
        let found = SqlType::of(self.client()?, oid, modifier)?;
        self.types.insert((oid, modifier), found.clone());
        Ok(found)
    }

    /// Returns a type that the log has named. `transaction` may have created it.
    pub fn logged_type(&mut self, oid: u32, modifier: i32, transaction: u32) -> Result<SqlType> {
        if ColumnType::built_in(oid).is_none() && !self.types.contains_key(&(oid, modifier)) {
            self.await_visible(transaction)?;
        }
        self.sql_type(oid, modifier)
    }

    /// Returns whether the values of two types are written in the same way.
    pub fn have_same_form(&mut self, one: u32, other: u32) -> Result<bool> {
        Ok(one == other
            || self.sql_type(one, NO_MODIFIER)?.kind.has_form_of(&self.sql_type(other, NO_MODIFIER)?.kind))
    }

    /// Reads the current values of some columns of a row that `transaction` has written. Returns `None` if the row no
    /// longer has this key, if the table or a column has since been dropped, or if a type has changed.
    pub fn values(
        &mut self,
        table: &Table,
        key: &[&[u8]],
        columns: &[&Field],
        transaction: u32,
    ) -> Result<Option<Vec<Option<String>>>> {
        self.await_visible(transaction)?;
        let comparisons = table.key().into_iter().flat_map(|index| &index.comparisons).zip(key);
        let condition = |((column, kind), value): (&(String, String), &&[u8])| {
            format!("{column} {}::{kind}", escape_literal(&String::from_utf8_lossy(value)))
        };
        let typed = |column: &&Field| format!("pg_typeof({0})::oid, {0}", escape_identifier(&column.name));
        let sql = format!(
            "SELECT {} FROM {} WHERE {}",
            columns.iter().map(typed).collect::<Vec<_>>().join(", "),
            table.row_source(),
            comparisons.map(condition).collect::<Vec<_>>().join(" AND ")
        );
        let messages = match self.client()?.simple_query(&sql) {
            Err(error)
                if matches!(error.code(), Some(&SqlState::UNDEFINED_COLUMN | &SqlState::UNDEFINED_TABLE)) =>
            {
                return Ok(None);
            }
            answer => answer.reason(&format!(
                "read the large values of a row of {} whose key has changed",
                table.sql_name
            ))?,
        };
        let mut rows = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        });
        let Some(row) = rows.next() else { return Ok(None) };
        let cell = |index: usize| row.try_get(index).ok().flatten();
        let mut values = Vec::new();
        for (place, column) in columns.iter().enumerate() {
            let Some(oid) = cell(2 * place).and_then(|oid| oid.parse().ok()) else { return Ok(None) };
            if !self.sql_type(oid, NO_MODIFIER)?.kind.has_form_of(&column.kind) {
                return Ok(None);
            }
            values.push(cell(2 * place + 1).map(str::to_owned));
        }
        Ok(Some(values))
    }

    /// Waits a moment for a transaction to become visible. It may itself wait for the source, as its synchronous
    /// standby.
    pub fn await_briefly(&mut self, transaction: u32) -> Result<()> {
        self.becomes_visible(transaction, BRIEF_TIMEOUT).map(drop)
    }

    fn await_visible(&mut self, transaction: u32) -> Result<()> {
        if self.becomes_visible(transaction, VISIBILITY_TIMEOUT)? {
            return Ok(());
        }
        Err(Failure::transient(format!(
            "the transaction {transaction} is in the log but not yet visible; check the synchronous standbys"
        )))
    }

    /// A transaction releases the lock on its id after it has become visible.
    fn becomes_visible(&mut self, transaction: u32, timeout: Duration) -> Result<bool> {
        let sql = format!(
            "SELECT FROM pg_locks WHERE transactionid = '{transaction}' AND mode = 'ExclusiveLock' AND granted"
        );
        let deadline = Instant::now() + timeout;
        while self.visible != Some(transaction) {
            if self.client()?.execute(&sql, &[]).reason("wait for a commit")? == 0 {
                self.visible = Some(transaction);
            } else if Instant::now() < deadline {
                std::thread::sleep(Duration::from_millis(10));
            } else {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
