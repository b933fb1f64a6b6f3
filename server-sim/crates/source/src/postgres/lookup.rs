//! Asks the database for what the log leaves out.

use super::{column_type::ColumnType, config::Config, layout::Field, session, table::Table};
use hstream_airbyte::{
    failure::{Failure, Result},
    postgres::error::ErrorContext as _,
};
use postgres::{Client, SimpleQueryMessage};
use postgres_protocol::escape::{escape_identifier, escape_literal};
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// How long a commit may be in the log but invisible, for example while it waits for a synchronous standby.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(30);

/// It connects when it is first needed.
pub struct Lookup<'a> {
    config: &'a Config,
    client: Option<Client>,
    types: HashMap<u32, ColumnType>,
    /// The last transaction that is known to be visible.
    visible: Option<u32>,
}

impl<'a> Lookup<'a> {
    pub fn new(config: &'a Config) -> Lookup<'a> {
        Lookup { config, client: None, types: HashMap::new(), visible: None }
    }

    fn client(&mut self) -> Result<&mut Client> {
        let client = self.client.take().map_or_else(|| session::ordinary(self.config), Ok)?;
        Ok(self.client.insert(client))
    }

    /// Closes the connection while the source is idle.
    pub fn disconnect(&mut self) {
        self.client = None;
    }

    pub fn column_type(&mut self, oid: u32, transaction: u32) -> Result<ColumnType> {
        if let Some(known) = self.types.get(&oid).cloned().or_else(|| ColumnType::built_in(oid)) {
            return Ok(known);
        }
        // This transaction may have created the type.
        self.await_visible(transaction)?;
        let found = ColumnType::of(self.client()?, oid)?;
        self.types.insert(oid, found.clone());
        Ok(found)
    }

    /// Returns those of `names` that are generated, and that only the source's own publication has put into the log.
    pub fn unwanted_columns(
        &mut self,
        table: &Table,
        names: &[&str],
        transaction: u32,
    ) -> Result<Vec<String>> {
        let is_ordinary = |name: &&str| {
            table.columns.iter().any(|column| column.name == *name && column.generation.is_none())
        };
        if !table.can_publish_generated || self.config.publication.is_some() || names.is_empty() {
            return Ok(Vec::new());
        }
        if !names.iter().all(is_ordinary) {
            self.await_visible(transaction)?;
        }
        let doing = format!("look up the generated columns of {}", table.sql_name);
        let sql = "SELECT ARRAY(SELECT attname::text FROM pg_attribute
            WHERE attrelid = $1 AND attgenerated <> '' AND attname::text = ANY ($2))";
        self.client()?.query_one(sql, &[&table.oid, &names]).and_then(|row| row.try_get(0)).reason(&doing)
    }

    /// Reads the current values of some columns of a row that `transaction` has written. Returns `None` if the row no
    /// longer has this key, or if a column has since been dropped or has changed its type.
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
            Err(error) if error.code() == Some(&postgres::error::SqlState::UNDEFINED_COLUMN) => {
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
            if !self.column_type(oid, transaction)?.has_form_of(&column.kind) {
                return Ok(None);
            }
            values.push(cell(2 * place + 1).map(str::to_owned));
        }
        Ok(Some(values))
    }

    /// A transaction releases the lock on its id after it has become visible.
    fn await_visible(&mut self, transaction: u32) -> Result<()> {
        let sql = format!(
            "SELECT FROM pg_locks WHERE transactionid = '{transaction}' AND mode = 'ExclusiveLock' AND granted"
        );
        let deadline = Instant::now() + VISIBILITY_TIMEOUT;
        while self.visible != Some(transaction) {
            if self.client()?.execute(&sql, &[]).reason("wait for a commit")? == 0 {
                self.visible = Some(transaction);
            } else if Instant::now() < deadline {
                std::thread::sleep(Duration::from_millis(10));
            } else {
                return Err(Failure::transient(format!(
                    "the transaction {transaction} is in the log but not yet visible; check the synchronous standbys"
                )));
            }
        }
        Ok(())
    }
}
