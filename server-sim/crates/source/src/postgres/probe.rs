//! Reads rows where the catalog cannot tell a harmless statement from one that has changed values.

use super::table::{Column, Part, Table};
use crate::policy::Policy;
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};
use postgres::{Client, SimpleQueryMessage};
use postgres_protocol::escape::escape_identifier;
use std::time::{Duration, Instant};

/// The time for all questions about one table. The other tables wait meanwhile.
const BUDGET: Duration = Duration::from_secs(5);
/// The time for one question if the source gives way. A migration waits for its lock meanwhile.
const BRIEF_LIMIT: Duration = Duration::from_secs(1);

/// Each method returns true only if that is certain, and false after a timeout or without the right to read.
pub struct Probe<'a> {
    table: &'a Table,
    deadline: Instant,
    /// The time for one question.
    limit: Duration,
}

impl<'a> Probe<'a> {
    pub fn new(table: &'a Table, policy: Policy) -> Probe<'a> {
        Probe {
            table,
            deadline: Instant::now() + BUDGET,
            limit: if policy.gives_way { BRIEF_LIMIT } else { BUDGET },
        }
    }

    /// `VACUUM FULL` and `CLUSTER` keep the transaction id of each row. `ALTER TABLE` and `TRUNCATE` leave no old one.
    pub fn has_row_before(&self, client: &mut Client, part: &Part, transaction: u32) -> Result<bool> {
        self.holds(
            client,
            &self.exists(part, &format!("age(xmin) NOT BETWEEN 0 AND age('{transaction}'::xid)")),
        )
    }

    /// Returns whether all rows with a value in the column were written after its last alteration.
    pub fn is_written_after_column(&self, client: &mut Client, part: &Part, column: &Column) -> Result<bool> {
        let condition = format!(
            "age(xmin) NOT BETWEEN 0 AND age('{}'::xid) - 1 AND num_nonnulls({}) > 0",
            column.altered_by,
            escape_identifier(&column.name)
        );
        Ok(self.is_empty(client, part)?
            || self.holds(client, &format!("NOT {}", self.exists(part, &condition)))?)
    }

    pub fn is_empty(&self, client: &mut Client, part: &Part) -> Result<bool> {
        self.holds(client, &format!("pg_relation_size({}::oid) = 0", part.oid))
    }

    /// Returns whether a partition with a new file has never had a row. Since version 14, `TRUNCATE` sets `reltuples`
    /// to -1, which covers statistics that are late or were reset.
    pub fn is_unused(&self, client: &mut Client, part: &Part) -> Result<bool> {
        let condition = format!(
            "reltuples = 0 AND pg_stat_get_tuples_inserted(oid) = 0 AND current_setting('track_counts')::bool
             AND current_setting('server_version_num')::int >= 140000 FROM pg_class WHERE oid = {}",
            part.oid
        );
        self.holds(client, &condition)
    }

    /// Returns the clauses `FROM` and `WHERE` for the rows of a leaf.
    pub fn rows_of(&self, part: &Part) -> String {
        let source =
            if part.may_select { format!("ONLY {}", part.sql_name) } else { self.table.row_source() };
        format!("FROM {source} WHERE tableoid = {}", part.oid)
    }

    /// Like [`ask`], within the time that is left.
    pub fn ask(&self, client: &mut Client, select: &str) -> Result<Option<String>> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        ask(client, self.table, select, left.min(self.limit))
    }

    fn exists(&self, part: &Part, condition: &str) -> String {
        format!("EXISTS (SELECT {} AND {condition})", self.rows_of(part))
    }

    fn holds(&self, client: &mut Client, condition: &str) -> Result<bool> {
        let answer = self.ask(client, &format!("SELECT {condition}"))?;
        Ok(answer.is_some_and(|text| text == "t"))
    }
}

/// Returns the only value of a query about `table`, or `None` if PostgreSQL refuses it or needs more than `limit`.
pub fn ask(client: &mut Client, table: &Table, select: &str, limit: Duration) -> Result<Option<String>> {
    let millis = limit.as_millis();
    if millis == 0 {
        return Ok(None);
    }
    let messages = match client.simple_query(&format!("SET LOCAL statement_timeout = {millis}; {select}")) {
        // The class 57P ends the session.
        Err(error) if error.code().is_some_and(|state| !state.code().starts_with("57P")) => return Ok(None),
        answer => answer.reason(&format!("examine the rows of {}", table.sql_name))?,
    };
    let value = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => row.try_get(0).ok().flatten().map(str::to_owned),
        _ => None,
    };
    Ok(messages.iter().find_map(value))
}
