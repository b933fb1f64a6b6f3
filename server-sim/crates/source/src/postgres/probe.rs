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
        let has_value = format!("num_nonnulls({}) > 0", escape_identifier(&column.name));
        self.is_written_after(client, part, column.altered_by, &has_value)
    }

    /// Returns whether all rows were written after `transaction` attached the partition, also by its later statements.
    ///
    /// `cmin` numbers the statements, but an attempt to delete the row overwrites it.
    pub fn is_written_after_attachment(
        &self,
        client: &mut Client,
        part: &Part,
        transaction: u32,
    ) -> Result<bool> {
        let may_be_earlier = format!(
            "(xmin = '{transaction}' AND xmax = '0' AND cmin::text::int8 > (
                SELECT max(i.cmin::text::int8) FROM pg_inherits i
                WHERE i.xmin = '{transaction}' AND i.inhrelid IN (SELECT pg_partition_ancestors({}::oid))
             )) IS NOT TRUE",
            part.oid
        );
        self.is_written_after(client, part, transaction, &may_be_earlier)
    }

    /// Only the rows that pass `filter` count.
    fn is_written_after(
        &self,
        client: &mut Client,
        part: &Part,
        transaction: u32,
        filter: &str,
    ) -> Result<bool> {
        let condition = format!("age(xmin) NOT BETWEEN 0 AND age('{transaction}'::xid) - 1 AND {filter}");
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
        let millis = self.deadline.saturating_duration_since(Instant::now()).min(self.limit).as_millis();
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
