//! Finds the columns that queries read from tables, and those in which they mark deletions.

use super::context::QueryContext;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::{Input, ViewCopy, parse_stored};
use hstream_query::Engine;
use hstream_query::engine::{Context, Query, SchemaColumn, Source, TableInfo};
use std::collections::BTreeSet;

impl QueryContext {
    /// Returns the columns of a table that a query reads, also behind views. `None` stands for all.
    fn used_columns(&self, reader: &Definition, table: &str) -> Option<BTreeSet<String>> {
        let engine = self.engine();
        used(
            engine,
            (&reader.parse(engine).ok()?.0, &reader.plan_context(engine).ok()?),
            &reader.inputs(),
            table,
        )
    }

    pub(in crate::query) fn uses_column(&self, reader: &Definition, table: &str, column: &str) -> bool {
        self.used_columns(reader, table).is_none_or(|used| used.contains(column))
    }

    /// Whether a query follows the log of a table, and would have the same results with the table's current columns.
    pub(in crate::query) fn is_unaffected(
        &self,
        reader: &Definition,
        copy: &ViewCopy,
        table: &Definition,
    ) -> bool {
        let has_same_columns = || {
            let engine = self.engine();
            if engine.words(&reader.sql).reads_all_columns {
                return None;
            }
            let (old, new) = (self.table_info(&copy.sql)?, self.table_info(&table.sql)?);
            let used = self.used_columns(reader, &copy.name)?;
            let words = engine.words(&reader.sql);
            let is_same =
                |before: &SchemaColumn, now: &SchemaColumn| now.name == new.lineage.current(&before.name);
            let mut changed = old.schema.columns.iter().filter(|before| {
                old.lineage.revisions.get(&before.name) != new.lineage.revisions.get(&before.name)
                    || !new.schema.columns.iter().any(|now| {
                        is_same(before, now)
                            && (&before.data_type, before.not_null) == (&now.data_type, now.not_null)
                    })
            });
            // A new column could give a name of the statement another meaning.
            let mut added = new
                .schema
                .columns
                .iter()
                .filter(|now| !old.schema.columns.iter().any(|before| is_same(before, now)));
            Some(
                old.schema
                    .primary_key
                    .iter()
                    .map(|name| new.lineage.current(name))
                    .eq(&new.schema.primary_key)
                    && !changed.any(|column| used.contains(&column.name))
                    && !added.any(|column| words.has(&column.name)),
            )
        };
        copy.log.is_some() && copy.task == table.task && has_same_columns() == Some(true)
    }

    /// Binds the statement of a table.
    pub(in crate::query) fn table_info(&self, statement: &str) -> Option<TableInfo> {
        let engine = self.engine();
        let context = Context::latest();
        engine.table(&parse_stored(engine, statement, &context).ok()?.0, &context)
    }

    /// Returns the `CHANGE_COLUMN` of a query's results.
    pub(in crate::query) fn change_column(&self, query: &Definition) -> Option<String> {
        if query.is_view {
            return None;
        }
        let engine = self.engine();
        let columns = engine.columns(&query.parse(engine).ok()?.0, &query.plan_context(engine).ok()?).ok()?;
        columns.into_iter().find(|(_, source)| source == "CHANGE_COLUMN").map(|(name, _)| name)
    }

    /// Like [`QueryContext::change_column`], unless a table knows that column.
    pub(in crate::query) fn unknown_change_column(
        &self,
        query: &Definition,
        table: &Definition,
    ) -> Option<String> {
        let name = self.change_column(query)?;
        let table = self.table_info(&table.sql)?;
        (table.change_column.as_ref() != Some(&name) && table.schema.position(&name, false).is_none())
            .then_some(name)
    }
}

fn used(
    engine: &dyn Engine,
    (query, context): (&Query, &Context),
    inputs: &[Input],
    table: &str,
) -> Option<BTreeSet<String>> {
    let copied = engine.copied_columns(query, context);
    let mut columns = BTreeSet::new();
    for ((name, source), input) in query.sources.iter().zip(&context.sources).zip(inputs) {
        match (input.as_view(), source) {
            (Some(copy), _) if copy.is_table && copy.name == table => {
                columns.extend(copied.iter().find(|(known, _)| known == name)?.1.clone()?);
            }
            (Some(copy), Source::View { query, context }) => {
                columns.extend(used(engine, (query, context), &copy.inputs, table)?)
            }
            _ => {}
        }
    }
    Some(columns)
}
