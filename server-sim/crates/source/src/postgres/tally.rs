//! Compares the rows of a new or emptied partition with the rows that the log delivers for it (decision 0119).
//!
//! The catalog cannot prove that the log has carried a row. So the source counts the rows at one moment, and adds up
//! the insertions and deletions of the transactions that this count has seen. The two must agree.

use super::{
    probe::{self, Probe},
    table::{Part, Table},
};
use hstream_airbyte::failure::Result;
use pg_walstream::Lsn;
use postgres::Client;
use postgres_protocol::escape::{escape_identifier, escape_literal};
use serde::{Deserialize, Serialize};
use std::time::{Duration, Instant};

/// PostgreSQL flushes an asynchronous commit within three times `wal_writer_delay`, which is 200 ms by default.
pub const FLUSH_DELAY: Duration = Duration::from_secs(1);
/// The keys are assigned to their partitions when their SQL has this size.
const MAX_KEY_BYTES: usize = 256 << 10;
/// The time for one question about the keys. It includes the wait for a transaction that creates the next partition.
const ASSIGNMENT_LIMIT: Duration = Duration::from_secs(30);

/// One count of some leaves of a table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Tally {
    leaves: Vec<Leaf>,
    /// The count has seen the transactions before this one, except for the open ones.
    next_transaction: u32,
    open_transactions: Vec<u32>,
    /// See [`Table::position`] and [`Table::unflushed_end`].
    position: u64,
    unflushed_end: u64,
    /// Whether the partition of some rows could not be found.
    #[serde(default)]
    has_failed: bool,
    #[serde(skip, default = "Instant::now")]
    counted_at: Instant,
    /// The rows of a `VALUES` list, each with 1 or -1 and a key. The log names only the table of a row.
    #[serde(skip)]
    keys: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Leaf {
    oid: u32,
    /// See [`Table::describe_leaf`].
    description: String,
    /// The condition on the keys of its rows, once it was needed.
    #[serde(skip)]
    constraint: Option<String>,
    counted: i64,
    /// The insertions minus the deletions. It is `None` until the log names the leaf, because earlier rows with the
    /// same keys were in another partition.
    delivered: Option<i64>,
}

impl Leaf {
    fn is_balanced(&self) -> bool {
        self.counted == self.delivered.unwrap_or(0)
    }
}

impl Tally {
    /// Counts the rows of `leaves`. Returns `None` after a timeout, or without the right to read.
    pub fn take(
        table: &Table,
        leaves: &[&Part],
        probe: &Probe<'_>,
        client: &mut Client,
    ) -> Result<Option<Tally>> {
        let filter = table.filter.as_deref().unwrap_or("true");
        let leaf = |part: &&Part| {
            format!(
                "json_build_object('oid', {oid}, 'description', {description},
                    'counted', CASE WHEN pg_relation_size({oid}::oid) = 0 THEN 0
                               ELSE (SELECT count(*) {rows} AND ({filter})) END)",
                oid = part.oid,
                description = escape_literal(&table.describe_leaf(part)),
                rows = probe.rows_of(part),
            )
        };
        let leaves = Vec::from_iter(leaves.iter().map(leaf)).join(", ");
        let select = format!(
            "SELECT json_build_object(
                'leaves', ARRAY[{leaves}],
                'next_transaction', pg_snapshot_xmax(seen)::text::int8 % 4294967296,
                'open_transactions', ARRAY(SELECT id::text::int8 % 4294967296 FROM pg_snapshot_xip(seen) id),
                'position', pg_current_wal_flush_lsn() - '0/0',
                'unflushed_end', pg_current_wal_insert_lsn() - '0/0')
             FROM pg_current_snapshot() seen"
        );
        let answer = probe.ask(client, &select)?;
        Ok(answer.and_then(|json| serde_json::from_str(&json).ok()))
    }

    /// Returns whether the leaf had rows at the count.
    pub fn has_rows(&self, oid: u32) -> bool {
        self.leaves.iter().any(|leaf| leaf.oid == oid && leaf.counted > 0)
    }

    /// Returns whether the count or the log has a row, so that copies may be wrong.
    pub fn is_in_doubt(&self) -> bool {
        !self.keys.is_empty() || self.leaves.iter().any(|leaf| leaf.counted > 0 || !leaf.is_balanced())
    }

    /// Notes that the next change is one of the leaf `oid`.
    pub fn note_leaf(&mut self, oid: u32, table: &Table, client: &mut Client) -> Result<()> {
        let Some(index) = self.leaves.iter().position(|leaf| leaf.oid == oid && leaf.delivered.is_none())
        else {
            return Ok(());
        };
        self.assign_keys(table, client)?;
        self.leaves[index].delivered = Some(0);
        Ok(())
    }

    /// Notes that `transaction` has emptied the whole table.
    pub fn note_truncation(&mut self, transaction: u32) {
        if !self.has_seen(transaction) {
            return;
        }
        self.keys.clear();
        for leaf in &mut self.leaves {
            leaf.delivered = Some(0);
        }
    }

    /// Notes an insertion with the `sign` 1, or a deletion with -1.
    pub fn note_row(
        &mut self,
        transaction: u32,
        sign: i64,
        key: &[&[u8]],
        table: &Table,
        client: &mut Client,
    ) -> Result<()> {
        if !self.has_seen(transaction) || self.leaves.iter().all(|leaf| leaf.delivered.is_none()) {
            return Ok(());
        }
        if let (false, [Leaf { delivered: Some(delivered), .. }]) =
            (table.is_partitioned(), &mut self.leaves[..])
        {
            *delivered += sign;
            return Ok(());
        }
        let separator = if self.keys.is_empty() { "" } else { ", " };
        self.keys += &format!("{separator}({sign}");
        let types = table.key().into_iter().flat_map(|index| &index.comparisons);
        for ((_, sql_type), value) in types.zip(key) {
            self.keys += &format!(", {}::{sql_type}", escape_literal(&String::from_utf8_lossy(value)));
        }
        self.keys.push(')');
        if self.keys.len() >= MAX_KEY_BYTES {
            self.assign_keys(table, client)?;
        }
        Ok(())
    }

    /// Returns whether [`Tally::assign_keys`] has work. A saved state must have none.
    pub fn has_keys(&self) -> bool {
        !self.keys.is_empty()
    }

    /// Asks the database to which leaves the noted rows belong.
    pub fn assign_keys(&mut self, table: &Table, client: &mut Client) -> Result<()> {
        let keys = std::mem::take(&mut self.keys);
        if keys.is_empty() || self.has_failed {
            return Ok(());
        }
        let Some(sums) = self.sum_by_leaf(&keys, table, client)? else {
            self.has_failed = true;
            return Ok(());
        };
        let totals = self.leaves.iter_mut().filter_map(|leaf| leaf.delivered.as_mut());
        for (total, sum) in totals.zip(sums) {
            *total += sum;
        }
        Ok(())
    }

    /// Returns the sum of the signs in `keys` for each leaf that the log has named.
    fn sum_by_leaf(&mut self, keys: &str, table: &Table, client: &mut Client) -> Result<Option<Vec<i64>>> {
        // The table is locked before its partitions, as in any query. The other order could deadlock a migration.
        let lock = format!("SET LOCAL lock_timeout = 0; SELECT FROM {} LIMIT 0", table.sql_name);
        let mut sums = Vec::new();
        for leaf in self.leaves.iter_mut().filter(|leaf| leaf.delivered.is_some()) {
            if leaf.constraint.is_none() {
                let select = format!(
                    "{lock}; SELECT coalesce(pg_get_partition_constraintdef({}::oid), 'true')",
                    leaf.oid
                );
                leaf.constraint = probe::ask(client, table, &select, ASSIGNMENT_LIMIT)?;
            }
            let Some(constraint) = &leaf.constraint else { return Ok(None) };
            sums.push(format!("coalesce(sum(_hstream_sign) FILTER (WHERE {constraint}), 0)"));
        }
        let sums = sums.join(", ");
        let columns =
            Vec::from_iter(table.key_columns().iter().map(|name| escape_identifier(name))).join(", ");
        let select =
            format!("SELECT to_json(ARRAY[{sums}]) FROM (VALUES {keys}) logged (_hstream_sign, {columns})");
        let answer = probe::ask(client, table, &select, ASSIGNMENT_LIMIT)?;
        Ok(answer.and_then(|json| serde_json::from_str(&json).ok()))
    }

    /// Returns whether the log has passed the durable transactions that the count has seen.
    pub fn is_reached(&self, position: Lsn) -> bool {
        position.0 >= self.position
    }

    /// Returns a clause for each leaf whose rows differ, or `None` while asynchronous commits may still arrive. Call it
    /// once the tally [is reached](Tally::is_reached) and has no keys.
    pub fn differences(&self, position: Lsn) -> Option<Vec<String>> {
        let difference = |leaf: &Leaf| {
            let Leaf { description, counted, delivered, .. } = leaf;
            if self.has_failed {
                Some(format!("the rows of {description} could not be compared with the log"))
            } else if leaf.is_balanced() {
                None
            } else {
                let delivered = delivered.unwrap_or(0);
                Some(format!("{description} had {counted} rows, but the log accounts for {delivered}"))
            }
        };
        let differences = Vec::from_iter(self.leaves.iter().filter_map(difference));
        let is_flushed = position.0 >= self.unflushed_end || self.counted_at.elapsed() >= FLUSH_DELAY;
        (differences.is_empty() || is_flushed).then_some(differences)
    }

    fn has_seen(&self, transaction: u32) -> bool {
        let is_earlier = (transaction.wrapping_sub(self.next_transaction) as i32) < 0;
        is_earlier && !self.open_transactions.contains(&transaction)
    }
}
