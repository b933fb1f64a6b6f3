//! Reads rows where the catalog cannot tell a harmless statement from one that has changed values.

use super::table::{Part, Table};
use hstream_airbyte::{failure::Result, postgres::error::ErrorContext as _};
use postgres::{Client, SimpleQueryMessage};
use postgres_protocol::escape::escape_identifier;
use std::time::{Duration, Instant};

/// The time for all questions about one table. The other tables wait meanwhile.
const BUDGET: Duration = Duration::from_secs(5);

/// Each method returns true only if that is certain, and false after a timeout or without the right to read.
pub struct Probe<'a> {
    table: &'a Table,
    deadline: Instant,
}

impl<'a> Probe<'a> {
    pub fn new(table: &'a Table) -> Probe<'a> {
        Probe { table, deadline: Instant::now() + BUDGET }
    }

    /// `VACUUM FULL` and `CLUSTER` keep the transaction id of each row. `ALTER TABLE` and `TRUNCATE` leave no old one.
    pub fn has_row_before(&self, client: &mut Client, part: &Part, transaction: u32) -> Result<bool> {
        self.holds(
            client,
            &self.exists(part, &format!("age(xmin) NOT BETWEEN 0 AND age('{transaction}'::xid)")),
        )
    }

    /// Returns whether all rows were written after `transaction`. With `column`, rows with NULL there do not count.
    pub fn is_written_after(
        &self,
        client: &mut Client,
        part: &Part,
        transaction: u32,
        column: Option<&str>,
    ) -> Result<bool> {
        let mut condition = format!("age(xmin) NOT BETWEEN 0 AND age('{transaction}'::xid) - 1");
        if let Some(column) = column {
            condition += &format!(" AND num_nonnulls({}) > 0", escape_identifier(column));
        }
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

    fn exists(&self, part: &Part, condition: &str) -> String {
        let source =
            if part.may_select { format!("ONLY {}", part.sql_name) } else { self.table.row_source() };
        format!("EXISTS (SELECT FROM {source} WHERE tableoid = {} AND {condition})", part.oid)
    }

    fn holds(&self, client: &mut Client, condition: &str) -> Result<bool> {
        let millis = self.deadline.saturating_duration_since(Instant::now()).as_millis();
        if millis == 0 {
            return Ok(false);
        }
        let is_true = |message: &SimpleQueryMessage| matches!(message, SimpleQueryMessage::Row(row) if matches!(row.try_get(0), Ok(Some("t"))));
        match client.simple_query(&format!("SET LOCAL statement_timeout = {millis}; SELECT {condition}")) {
            // The class 57P ends the session.
            Err(error) if error.code().is_some_and(|state| !state.code().starts_with("57P")) => Ok(false),
            answer => Ok(answer
                .reason(&format!("examine the rows of {}", self.table.sql_name))?
                .iter()
                .any(is_true)),
        }
    }
}
