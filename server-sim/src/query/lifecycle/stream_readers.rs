//! The effect of `ALTER STREAM` on stored queries, which keep the columns with which they were created.

use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::running::manager::Queries;
use hstream_query::engine::{Context, Schema, SchemaColumn, SchemaKind};
use std::sync::Arc;

/// A query that would fail for records that fit the new declaration, or that uses a dropped column.
pub(crate) struct AffectedReader {
    pub query: Arc<Definition>,
    pub column: String,
    /// Whether it only checks the column, and a refresh gives it the new declaration without another effect.
    pub can_follow: bool,
}

impl Queries {
    /// Lists the queries that a new declaration of a stream affects, except terminated ones.
    pub(crate) fn affected_readers(
        &self,
        name: &str,
        old: Option<&Schema>,
        new: Option<&Schema>,
    ) -> Result<Vec<AffectedReader>> {
        let Some(stream) = self.context.streams.by_name(name) else { return Ok(Vec::new()) };
        let engine = self.context.engine();
        // Returns a column that affects a statement, and whether the statement may use it.
        let conflict = |sql: &str, context: Context| {
            let known = context.schemas.get(name).filter(|known| known.kind == SchemaKind::Stream)?;
            let words = engine.words(sql);
            let conflicts = known.columns.iter().filter_map(|column| {
                let is_used = words.reads_all_columns || words.has(&column.name);
                let now = counterpart(new, column);
                let differs = match now {
                    Some(now) => now.data_type != column.data_type || (column.not_null && !now.not_null),
                    None => is_used || column.not_null || new.is_none(),
                };
                (differs && now != counterpart(old, column) && (is_used || context.is_strict))
                    .then_some((column, is_used))
            });
            conflicts
                .max_by_key(|(_, is_used)| *is_used)
                .map(|(column, is_used)| (column.spelling(), is_used))
        };
        let mut readers = Vec::from_iter(self.context.catalog.read().readers_of(stream.id).cloned());
        readers.retain(|query| !query.is_push() && !query.is_deleted() && !query.is_table);
        let affected = readers.into_iter().filter_map(|query| {
            let in_copy = query
                .all_copies()
                .filter(|copy| !copy.is_table)
                .find_map(|copy| conflict(&copy.sql, copy.context()));
            if let Some((column, _)) = in_copy {
                return Some(AffectedReader { query, column, can_follow: false });
            }
            let (column, is_used) = conflict(&query.sql, query.context())?;
            let can_follow = !is_used
                && query.refresh_obstacle().is_none()
                && self.context.outdated_copies(&query).is_none();
            Some(AffectedReader { query, column, can_follow })
        });
        Ok(affected.collect())
    }

    /// Whether a query writes the rows of a view to a stream or a sink, also through other views.
    pub(crate) fn is_exported(&self, view: &str) -> bool {
        let catalog = self.context.catalog.read();
        let mut writers = catalog
            .definitions()
            .filter(|one| !one.is_view && !one.is_push() && !one.terminated && !one.is_deleted());
        writers.any(|writer| writer.all_copies().any(|copy| copy.name == view))
    }
}

fn counterpart<'s>(schema: Option<&'s Schema>, column: &SchemaColumn) -> Option<&'s SchemaColumn> {
    schema?.clash(column)
}
