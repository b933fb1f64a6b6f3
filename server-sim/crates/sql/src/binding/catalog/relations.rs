//! Binds the relations of the catalog, and describes tables and views for it.

use crate::binding::description::{announced, column_types};
use crate::binding::scope::Binder;
use crate::binding::visible::Resolved;
use crate::binding::{Purpose, result_schema, table};
use crate::catalog::{CatalogScan, ONLY_IN_READS};
use crate::logical::query::Rows;
use crate::syntax::ast;
use hstream_query::engine::{Context, Query, SqlError};
use hstream_query::internal::{Relation, RelationKind};
use hstreamdb_proto::sql_error::SqlState;
use std::sync::Arc;

impl Binder<'_> {
    /// Returns `None` for any other table, and if a query of `WITH` has the name.
    pub(in crate::binding) fn catalog_table(
        &mut self,
        table: &ast::Table,
        purpose: Purpose,
    ) -> Result<Option<Resolved>, SqlError> {
        let Some(relation) = table.catalog else { return Ok(None) };
        if !table.has_schema && self.named.iter().any(|known| known.name == relation.name) {
            return Ok(None);
        } else if purpose != Purpose::Read {
            return Err(self
                .error(table.at, SqlState::Unsupported.fault(format!("{} {ONLY_IN_READS}", relation.name))));
        }
        let names = Vec::from_iter(relation.columns.iter().map(|column| column.name.clone()));
        let is_renamed = !table.columns.is_empty();
        let is_suitable = |scan: &&Arc<CatalogScan>| {
            std::ptr::eq(scan.relation, relation) && !(is_renamed && scan.is_read.contains(&false))
        };
        let scan = self.catalog.scans.iter().find(is_suitable).cloned().unwrap_or_else(|| {
            let reads_all = is_renamed || self.has_token("*") || self.has_token("NATURAL");
            Arc::new(CatalogScan::new(
                relation,
                names.iter().map(|name| reads_all || self.has_token(name)).collect(),
            ))
        });
        self.note_session_use(scan.needs());
        self.catalog.scans.push(scan.clone());
        Ok(Some((Rows::Catalog(scan), Some(names))))
    }

    /// Whether the statement has a token, in any case and with or without quotes.
    fn has_token(&self, wanted: &str) -> bool {
        let mut tokens = (0..).map(|index| self.source.token(index)).take_while(|token| !token.is_empty());
        tokens.any(|token| token.trim_matches(['"', '`']).eq_ignore_ascii_case(wanted))
    }
}

/// See [`Engine::relation`](hstream_query::engine::Engine::relation).
pub(crate) fn relation(name: &str, query: &Query, context: &Context) -> Result<Relation, SqlError> {
    let schema = result_schema(query, context)?;
    if table::is_table(query) {
        let mut relation = Relation::of_schema(name, RelationKind::Table, schema.as_ref());
        table::with_definition(&query.text, |table, source| {
            for (column, written) in relation.columns.iter_mut().zip(&table.columns.columns) {
                column.default = written.default.as_ref().map(|value| source.text(&value.tokens).to_owned());
            }
            Ok(())
        })?;
        return Ok(relation);
    }
    let (mut relation, types) =
        (Relation::of_schema(name, RelationKind::View, schema.as_ref()), column_types(query, context));
    for (column, declared) in
        relation.columns.iter_mut().zip(schema.iter().flat_map(|schema| &schema.columns))
    {
        if let Some(types) = types.get(&column.name).filter(|_| declared.data_type.is_empty()) {
            column.pg_type = announced(*types);
        }
    }
    Ok(Relation { definition: Some(format!("{};", query.text.trim_end_matches(';'))), ..relation })
}
