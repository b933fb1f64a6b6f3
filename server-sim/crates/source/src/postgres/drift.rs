//! Finds the migrations that have changed a table's rows without a trace in the log. A doubt counts as a change.

use super::{
    fill,
    lookup::Lookup,
    probe::Probe,
    shape::{ColumnShape, LeafShape, Shape},
    table::{Column, Part, Table},
    tally::Tally,
};
use crate::lineage::Lineage;
use hstream_airbyte::failure::Result;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct Drift {
    /// A clause for each change.
    pub changes: Vec<String>,
    /// A transaction that has emptied all partitions. The log has that only if the statement named their table.
    pub truncated_by: Option<u32>,
    /// The count of the new and the emptied leaves, which the log must account for.
    pub tally: Option<Tally>,
}

struct Comparison<'a, 'b> {
    before: &'a Shape,
    table: &'a Table,
    lineage: &'a mut Lineage,
    lookup: &'a mut Lookup<'b>,
    probe: Probe<'a>,
    /// Whether rows can enter or leave it without a trace in the log. See [`Drift::of`].
    can_bypass_log: bool,
    /// The partitions that the table did not have before.
    added: Vec<&'a Part>,
    /// The leaves that have a new file.
    moved: Vec<&'a Part>,
    /// Those of them that have none of their earlier rows.
    renewed: Vec<&'a Part>,
    drift: Drift,
}

impl Drift {
    /// It asks the database nothing if the table is unchanged. The migrations that copies follow in place go to
    /// `lineage`.
    ///
    /// PostgreSQL refuses `SET UNLOGGED` for a table that `is_listed` in a publication, but not for its partitions.
    pub fn of(
        before: &Shape,
        table: &Table,
        is_listed: bool,
        lineage: &mut Lineage,
        lookup: &mut Lookup<'_>,
    ) -> Result<Drift> {
        let probe = Probe::new(table, lookup.config.policy);
        let drift = Drift::default();
        let mut comparison = Comparison {
            before,
            table,
            lineage,
            lookup,
            probe,
            can_bypass_log: table.is_partitioned() || !is_listed,
            added: Vec::new(),
            moved: Vec::new(),
            renewed: Vec::new(),
            drift,
        };
        comparison.compare_leaves()?;
        comparison.compare_columns()?;
        comparison.examine_new_columns()?;
        let obstacle =
            comparison.lineage.obstacle(table.captured_columns().map(|column| (column.id, &*column.name)));
        comparison.drift.changes.extend(obstacle.map(|cause| format!("in {}, {cause}", table.sql_name)));
        if comparison.can_bypass_log && comparison.drift.changes.is_empty() {
            comparison.find_truncations()?;
        }
        if comparison.drift.changes.is_empty() {
            comparison.count_rows()?;
        }
        Ok(comparison.drift)
    }
}

impl Comparison<'_, '_> {
    fn compare_leaves(&mut self) -> Result<()> {
        let mut known: BTreeMap<u32, &LeafShape> =
            self.before.leaves.iter().map(|leaf| (leaf.oid, leaf)).collect();
        for part in self.table.leaves() {
            match (known.remove(&part.oid), part.attached_by) {
                (Some(leaf), attached_by) if leaf.attached_by != attached_by => {
                    self.note_partition(&part.sql_name, "was detached and attached again");
                }
                (Some(leaf), _) if leaf.file != part.file => self.moved.push(part),
                (None, Some(by)) => {
                    let client = self.lookup.client()?;
                    if !self.probe.is_empty(client, part)? && self.probe.has_row_before(client, part, by)? {
                        self.note_partition(&part.sql_name, "was attached with its rows");
                    }
                    self.added.push(part);
                }
                _ => {}
            }
        }
        known.values().for_each(|leaf| self.note_partition(&leaf.name, "was dropped or detached"));
        let is_altered =
            |old: &ColumnShape| self.table.column(old.id).is_some_and(|new| new.version() != old.version);
        if self.can_bypass_log || self.before.columns.iter().any(is_altered) {
            for part in &self.moved {
                if !self.probe.has_row_before(self.lookup.client()?, part, self.before.horizon)? {
                    self.renewed.push(part);
                }
            }
        }
        Ok(())
    }

    fn compare_columns(&mut self) -> Result<()> {
        let mut is_rewritten = false;
        for part in &self.renewed {
            is_rewritten = is_rewritten || !self.probe.is_empty(self.lookup.client()?, part)?;
        }
        let in_place = self.lookup.config.policy.follows_in_place;
        // A rewrite also changes the entries of columns that were added with a default. A new type is the surer cause.
        let table = self.table;
        let is_retyped = |old: &ColumnShape| {
            table
                .column(old.id)
                .is_some_and(|new| new.type_oid != old.type_oid && new.version() != old.version)
        };
        let has_retyped = self.before.columns.iter().any(is_retyped);
        for old in &self.before.columns {
            let is_suspect = is_rewritten && (!has_retyped || is_retyped(old));
            let new = self.table.column(old.id);
            if in_place && new.is_none_or(|new| new.name != old.name) {
                self.lineage.retire(old.id, &old.name);
            }
            let change = match new {
                None if in_place => continue,
                None => "was dropped",
                Some(new) if !in_place && new.name != old.name => &format!("was renamed to {:?}", new.name),
                Some(new) if !new.is_captured => "is no longer captured",
                Some(new) if is_suspect && new.version() != old.version => {
                    "was altered, and its values were rewritten"
                }
                Some(new) if !self.lookup.have_same_form(old.type_oid, new.type_oid)? => "has another type",
                Some(new) if old.type_oid == new.type_oid && !old.has_labels_of(new) => {
                    "has a renamed enum value"
                }
                Some(_) => continue,
            };
            self.note_column(&old.name, change);
        }
        Ok(())
    }

    fn examine_new_columns(&mut self) -> Result<()> {
        let in_place = self.lookup.config.policy.follows_in_place;
        for new in self.table.captured_columns() {
            if new.id > self.before.last_column {
                // The log cannot tell the two apart if they had the same name.
                if in_place && (self.before.last_column + 1..new.id).any(|id| self.table.column(id).is_none())
                {
                    self.note_column(&new.name, "may have replaced a column that existed only briefly");
                } else if self.has_filled_rows(new)? && !(in_place && self.add_fill(new)?) {
                    self.note_column(&new.name, "was added with values for the existing rows");
                }
            } else if self.before.columns.iter().all(|old| old.id != new.id) {
                self.note_column(&new.name, "was not captured before");
            }
        }
        Ok(())
    }

    /// Returns whether copies can fill the column themselves.
    fn add_fill(&mut self, column: &Column) -> Result<bool> {
        let fill = fill::of(self.table, column, &self.before.leaves, self.lookup)?;
        Ok(fill.is_some_and(|json| self.lineage.add_fill(column.id, json)))
    }

    /// PostgreSQL keeps a constant default for old rows in the catalog, until the table gets a new file.
    fn has_filled_rows(&mut self, column: &Column) -> Result<bool> {
        let mut is_filled = column.fills_old_rows;
        for part in &self.moved {
            is_filled = is_filled
                || column.default_oid.is_some()
                || !self.probe.is_written_after_column(self.lookup.client()?, part, column)?;
        }
        Ok(is_filled)
    }

    fn find_truncations(&mut self) -> Result<()> {
        let mut emptied = Vec::new();
        for &part in &self.renewed {
            if !self.probe.is_unused(self.lookup.client()?, part)? {
                emptied.push(part);
            }
        }
        let Some(first) = emptied.first() else { return Ok(()) };
        let together = self.renewed.iter().filter(|part| part.altered_by == first.altered_by);
        if together.count() == self.before.leaves.len() {
            self.drift.truncated_by = Some(first.altered_by);
        } else {
            emptied.iter().for_each(|part| self.note_partition(&part.sql_name, "was truncated or rewritten"));
        }
        Ok(())
    }

    /// Counts the rows of the new partitions, and of a table that was emptied.
    fn count_rows(&mut self) -> Result<()> {
        let mut leaves = self.added.clone();
        if self.drift.truncated_by.is_some() {
            leaves.extend(&self.renewed);
        }
        let Some(first) = leaves.first() else { return Ok(()) };
        let Some(tally) = Tally::take(self.table, &leaves, &self.probe, self.lookup.client()?)? else {
            let leaf = self.table.describe_leaf(first);
            self.drift
                .changes
                .push(format!("{leaf} is new or was reloaded, and its rows could not be counted in time"));
            return Ok(());
        };
        // The first file of a relation has its id. A rewrite can change values without changing the number of rows.
        let rewritten = self.added.iter().find(|part| part.file != part.oid && tally.has_rows(part.oid));
        match rewritten.copied() {
            Some(part) => {
                self.note_partition(&part.sql_name, "is new, and was truncated, rewritten or unlogged")
            }
            None => self.drift.tally = Some(tally),
        }
        Ok(())
    }

    fn note_column(&mut self, name: &str, change: &str) {
        self.drift.changes.push(format!("the column {name:?} of {} {change}", self.table.sql_name));
    }

    fn note_partition(&mut self, name: &str, change: &str) {
        self.drift.changes.push(format!("the partition {name} of {} {change}", self.table.sql_name));
    }
}
