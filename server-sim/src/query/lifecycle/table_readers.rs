//! Keeps the copies of a table equal to it after `ALTER TABLE`. A copy has the columns that the table had when it was made.

use crate::auth::Principal;
use crate::error::{Code, Result, ServerError};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::{ViewCopy, parse_stored};
use crate::query::definitions::statement::invalid_sql;
use crate::query::planning::view_copies::query_list;
use crate::query::running::manager::Queries;
use hstream_query::engine::Output;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Queries {
    /// Refuses to drop a column while a stored query has a copy of the table, which would keep the column and its constraints.
    pub(super) fn check_uncopied(&self, caller: &Principal, table: &str, column: &str) -> Result<()> {
        let Some(readers) = query_list(caller, &self.copying(table, |_, _| true)) else { return Ok(()) };
        let text = format!(
            "column {column} cannot be dropped while table {table} is read by {readers}; drop the readers of the table first"
        );
        Err(ServerError::plain(Code::FailedPrecondition, text))
    }

    /// Refuses the changes of a statement if they read or compute a column that a copy of the table lacks.
    /// Does nothing unless the name is that of a table.
    ///
    /// # Errors
    /// `FAILED_PRECONDITION`.
    pub fn check_copies_can_apply(&self, caller: &Principal, name: &str, changes: &[Output]) -> Result<()> {
        let table = self.context.catalog.read().view(name).filter(|view| view.is_table).cloned();
        let Some(table) = table else { return Ok(()) };
        let outdated = self.copying(name, |reader, copy| !reader.terminated && copy.sql != table.sql);
        if outdated.is_empty() {
            return Ok(());
        }
        let (engine, context) = (&**self.context.engine()?, table.context());
        let mut by_statement: BTreeMap<&str, Vec<&Arc<Definition>>> = BTreeMap::new();
        for reader in &outdated {
            for copy in reader.all_copies().filter(|copy| is_of(copy, name) && copy.sql != table.sql) {
                by_statement.entry(&copy.sql).or_default().push(reader);
            }
        }
        let (current, mut failing, mut lacking) = (self.schema_of(&table)?, BTreeMap::new(), BTreeSet::new());
        for (statement, readers) in by_statement {
            let (query, _) =
                parse_stored(engine, statement, &context).map_err(|error| invalid_sql(&error))?;
            let Some(old) = engine.table(&query, &context).map(|copy| copy.schema) else { continue };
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
             replace each reader with CREATE OR REPLACE, or create it again",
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

fn is_of(copy: &ViewCopy, table: &str) -> bool {
    copy.is_table && copy.name == table
}
