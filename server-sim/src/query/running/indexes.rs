//! Keeps the indexes of a definition in line with its columns, and passes them to its runs.

use super::context::QueryContext;
use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::statement::invalid_sql;
use hstream_query::QueryStats;
use hstream_query::engine::Schema;
use hstreamdb_proto::sql_error::{Fault, SqlState};
use hstreamdb_proto::sql_value::Type;
use hstreamdb_proto::sql_value::declared::ColumnType;

/// The columns of a table or a view, as far as they decide whether it can have an index.
pub(in crate::query) struct IndexableColumns {
    schema: Option<Schema>,
    volatile: Vec<String>,
}

impl IndexableColumns {
    /// Returns the exact name of a column, or the reason why no index can have it.
    pub fn resolve(&self, name: &str, is_quoted: bool) -> Result<String, Fault> {
        let unsupported = |why: &str| {
            SqlState::Unsupported.fault(format!("column {name} cannot be indexed, because {why}"))
        };
        let schema = self
            .schema
            .as_ref()
            .ok_or_else(|| unsupported("the view selects * from undeclared fields: list its columns"))?;
        let column = &schema.columns[schema.position(name, is_quoted).ok_or_else(|| missing_column(name))?];
        let types = ColumnType::parse(&column.data_type).map(|known| known.types());
        if self.volatile.contains(&column.name) {
            Err(unsupported("it is computed from the clock or at random: index the stored time instead"))
        } else if types.is_ok_and(|types| types.may_be(Type::Json) || types.may_be(Type::Interval)) {
            Err(unsupported(&format!(
                "its type is {}: derive a number or a string in a view",
                column.data_type
            )))
        } else {
            Ok(column.name.clone())
        }
    }
}

pub(crate) fn missing_column(name: &str) -> Fault {
    SqlState::UndefinedColumn.fault(format!("column \"{name}\" does not exist"))
}

impl QueryContext {
    pub(in crate::query) fn indexable_columns(&self, view: &Definition) -> Result<IndexableColumns> {
        let engine = self.engine();
        let columns = view.parse(engine).and_then(|(query, _)| {
            let context = view.plan_context(engine)?;
            Ok(IndexableColumns {
                schema: engine.result_schema(&query, &context)?,
                volatile: engine.volatile_columns(&query, &context)?,
            })
        });
        columns.map_err(|error| invalid_sql(&error))
    }

    /// Gives the indexes of a changed definition the new names of their columns, and drops those that have lost one.
    pub(super) fn adapt_indexes(&self, view: &mut Definition) {
        let Some(Ok(columns)) = (!view.indexes.is_empty()).then(|| self.indexable_columns(view)) else {
            return;
        };
        let lineage = view
            .is_table
            .then(|| self.table_info(&view.sql))
            .flatten()
            .map(|table| table.lineage)
            .unwrap_or_default();
        view.indexes.retain_mut(|index| {
            let renamed = index.columns.iter_mut().try_for_each(|column| {
                columns.resolve(lineage.current(&column.name), true).map(|name| column.name = name)
            });
            let Err(why) = renamed else { return true };
            let notice = format!("index {} was dropped ({why})", index.name);
            tracing::info!(query = view.id, "{notice}");
            if !view.is_table {
                view.notice = Some(Vec::from_iter(view.notice.take().into_iter().chain([notice])).join("; "));
            }
            false
        });
    }

    /// Tells the runs of a query which indexes the catalog has for it.
    pub(super) fn choose_indexes(&self, id: &str, stats: &QueryStats) {
        stats.indexes().choose(|| {
            let view = self.catalog.read().definition(id).filter(|view| !view.is_remnant()).cloned();
            view.map(|view| view.indexes.clone()).unwrap_or_default()
        });
    }
}
