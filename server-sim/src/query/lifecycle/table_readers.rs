//! Keeps the readers of a table equal to their `SELECT` after `ALTER TABLE`.
//!
//! A follower takes the columns that it reads from the change log. A query of release 0.7 instead applies the table's
//! input to a copy, which has the columns that the table had when it was made.

use crate::auth::Principal;
use crate::error::{Code, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::{Input, ViewCopy};
use crate::query::planning::view_copies::query_list;
use crate::query::running::manager::Queries;
use hstream_query::engine::Output;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const UPGRADE: &str = "each has its own copy of the table, and its status says how to upgrade it";

impl Queries {
    /// Refuses to drop or widen a column if a reader could not continue.
    pub(super) fn check_readers(
        &self,
        caller: &Principal,
        table: &str,
        dropped: &[String],
        widened: &[(String, bool)],
    ) -> Result<()> {
        let refuse = |readers: &[Arc<Definition>], column: &str, verb: &str, remedy: &str| {
            let for_sinks = match readers.iter().any(|reader| reader.is_feed()) {
                true => "; delete each sink first, and create it again afterwards",
                false => "",
            };
            let Some(readers) = query_list(caller, readers) else { return Ok(()) };
            let text = format!(
                "column {column} cannot be {verb} while table {table} is read by {readers}; {remedy}{for_sinks}"
            );
            Err(ServerError::plain(Code::FailedPrecondition, text))
        };
        let copies = self.copying(table, |_, copy| copy.log.is_none());
        for column in dropped {
            refuse(&copies, column, "dropped", UPGRADE)?;
            refuse(
                &self.users_of(table, column),
                column,
                "dropped",
                "replace or drop the readers that use this column first",
            )?;
        }
        for (column, is_converted) in widened {
            refuse(&copies, column, "widened", UPGRADE)?;
            let mut users = self.users_of(table, column);
            users.retain(|user| *is_converted && !can_be_rebuilt(user));
            refuse(
                &users,
                column,
                "given this type",
                "its values change their form, which only running views over tables can follow",
            )?;
        }
        Ok(())
    }

    /// Refuses a change that only the followers of a table's log can take.
    pub(super) fn check_no_copies(&self, caller: &Principal, table: &str) -> Result<()> {
        let Some(readers) = query_list(caller, &self.copying(table, |_, copy| copy.log.is_none())) else {
            return Ok(());
        };
        let text = format!("table {table} cannot take this change while it is read by {readers}; {UPGRADE}");
        Err(ServerError::plain(Code::FailedPrecondition, text))
    }

    /// Lists the views that must be computed again with wider columns, because types decide their results.
    pub(crate) fn views_to_rebuild(&self, table: &str, widened: &[(String, bool)]) -> Vec<Arc<Definition>> {
        let users = widened
            .iter()
            .flat_map(|(column, _)| self.users_of(table, column))
            .filter(|user| can_be_rebuilt(user));
        let mut views = Vec::from_iter(users);
        // A view has more copies than each view that it reads.
        views.sort_by_cached_key(|view| (view.all_copies().count(), view.id.clone()));
        views.dedup_by(|one, other| one.id == other.id);
        views
    }

    fn users_of(&self, table: &str, column: &str) -> Vec<Arc<Definition>> {
        let mut readers = self.copying(table, |_, _| true);
        let definition = self.context.catalog.read().view(table).cloned();
        let lineage = definition
            .and_then(|table| self.context.table_info(&table.sql))
            .map(|info| info.lineage)
            .unwrap_or_default();
        readers.retain(|reader| {
            lineage.formers(column).chain([column]).any(|name| self.context.uses_column(reader, table, name))
        });
        readers
    }

    /// Refuses the changes of a statement if they read or compute a column that a copy of the table lacks.
    /// Does nothing unless the name is that of a table.
    ///
    /// # Errors
    /// `FAILED_PRECONDITION`.
    pub fn check_copies_can_apply(&self, caller: &Principal, name: &str, changes: &[Output]) -> Result<()> {
        let table = self.context.catalog.read().view(name).filter(|view| view.is_table).cloned();
        let Some(table) = table else { return Ok(()) };
        let is_outdated = |copy: &ViewCopy| copy.log.is_none() && copy.sql != table.sql;
        let outdated = self.copying(name, |reader, copy| !reader.terminated && is_outdated(copy));
        if outdated.is_empty() {
            return Ok(());
        }
        let engine = self.context.engine();
        let mut by_statement: BTreeMap<&str, Vec<&Arc<Definition>>> = BTreeMap::new();
        for reader in &outdated {
            for copy in reader.all_copies().filter(|copy| is_of(copy, name) && is_outdated(copy)) {
                by_statement.entry(&copy.sql).or_default().push(reader);
            }
        }
        let current = self.schema_of(&table)?;
        let mut failing = BTreeMap::new();
        let mut lacking = BTreeSet::new();
        for (statement, readers) in by_statement {
            let Some(old) = self.context.table_info(statement).map(|copy| copy.schema) else { continue };
            if changes.iter().any(|change| engine.check_record(&old, &change.record).is_err()) {
                failing.extend(readers.into_iter().map(|reader| (reader.id.as_str(), reader.clone())));
                let names =
                    current.iter().flat_map(|schema| &schema.columns).map(|column| column.name.as_str());
                lacking.extend(names.filter(|column| old.position(column, true).is_none()));
            }
        }
        let Some(readers) = query_list(caller, &Vec::from_iter(failing.into_values())) else { return Ok(()) };
        let text = format!(
            "the statement reads or computes a column that was added ({}) after table {name} was copied by {readers}, so nothing was changed; \
             add WITH (WAIT = TRUE), or replace each reader with CREATE OR REPLACE",
            Vec::from_iter(lacking).join(", ")
        );
        Err(ServerError::plain(Code::FailedPrecondition, text))
    }

    /// Lists the stored queries with a copy of a table that passes `is_listed`, also behind a view.
    fn copying(
        &self,
        table: &str,
        is_listed: impl Fn(&Definition, &ViewCopy) -> bool,
    ) -> Vec<Arc<Definition>> {
        let catalog = self.context.catalog.read();
        let stored = catalog.definitions().filter(|one| !one.is_push() && !one.is_deleted());
        stored
            .filter(|one| one.all_copies().any(|copy| is_of(copy, table) && is_listed(one, copy)))
            .cloned()
            .collect()
    }
}

/// Whether `REFRESH` computes a query again without any loss.
fn can_be_rebuilt(query: &Definition) -> bool {
    query.is_view && query.inputs().iter().all(Input::is_of_tables) && query.refresh_obstacle().is_none()
}

fn is_of(copy: &ViewCopy, table: &str) -> bool {
    copy.is_table && copy.name == table
}
