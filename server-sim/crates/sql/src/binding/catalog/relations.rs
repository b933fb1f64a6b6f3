//! Binds the relations of the catalog, and describes tables and views for it.

use crate::binding::bound::Bound;
use crate::binding::description::{announced, column_types};
use crate::binding::scope::Binder;
use crate::binding::visible::{Resolved, is_folded};
use crate::binding::{Purpose, result_schema, table};
use crate::catalog::{CatalogScan, ONLY_IN_READS, objects};
use crate::expressions::Operation;
use crate::logical::query::Rows;
use crate::syntax::ast;
use crate::values::Value;
use crate::values::declared::Scalar;
use hstream_query::engine::{Context, Query, Relation, RelationKind, SqlError};
use hstreamdb_proto::sql_error::SqlState;
use hstreamdb_proto::sql_value::pg_type::Base;
use sqlparser::ast::Ident;
use std::sync::Arc;

/// The only system column.
const TABLE_OID: &str = "tableoid";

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
        if objects::declared(relation.namespace, &relation.name).is_some_and(|one| one.is_unlisted) {
            let warning =
                format!("{} is always empty, because this server does not list those objects", relation.name);
            let warnings = self.surprises.get_mut();
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
        let names = Vec::from_iter(relation.columns.iter().map(|column| column.name.clone()));
        let needs_all = !table.columns.is_empty()
            || self.may_be_whole_row(table.alias.as_ref().unwrap_or(&relation.name));
        let is_suitable = |scan: &&Arc<CatalogScan>| {
            std::ptr::eq(scan.relation, relation) && !(needs_all && scan.is_read.contains(&false))
        };
        let scan = self.catalog.scans.iter().find(is_suitable).cloned().unwrap_or_else(|| {
            let has_star = self.tokens_of("*").any(|at| self.source.token(at.saturating_sub(1)) != "(");
            let reads_all = needs_all || has_star || self.has_token("NATURAL");
            let is_read = |(index, name): (usize, &String)| {
                reads_all || self.has_token(name) || (index == 0 && self.has_token(TABLE_OID))
            };
            Arc::new(CatalogScan::new(relation, names.iter().enumerate().map(is_read).collect()))
        });
        self.note_session_use(scan.needs());
        self.catalog.scans.push(scan.clone());
        Ok(Some((Rows::Catalog(scan), Some(names))))
    }

    /// Binds `qualifier.tableoid` for a table of the catalog. Returns `None` for any other column.
    pub(in crate::binding) fn table_oid(
        &mut self,
        at: usize,
        qualifier: &str,
        name: &Ident,
    ) -> Option<Result<Bound, SqlError>> {
        let index = is_folded(name, TABLE_OID).then(|| self.scope.table_named(qualifier))??;
        let table = &self.scope.tables[index];
        let Rows::Catalog(scan) = &table.table.rows else { return None };
        let declared = objects::declared(scan.relation.namespace, &scan.relation.name)
            .filter(|one| one.relation.kind == RelationKind::Table)?;
        // The first column is NULL only where an outer join has no row.
        let first = Ident::with_quote('"', table.known.first()?.name.clone());
        Some(self.qualified(qualifier, &first).and_then(|first| {
            let [null, oid] = [Value::Null, Value::Integer(declared.oid.into())].map(Bound::constant);
            let is_absent = self.plain_call(at, Operation::IsNull, vec![first])?;
            Ok(self
                .plain_call(at, Operation::Case, vec![is_absent, null, oid])?
                .with_type(Scalar::System(Base::Oid)))
        }))
    }

    /// The positions of a token, in any case and with or without quotes.
    fn tokens_of(&self, wanted: &str) -> impl Iterator<Item = usize> {
        let positions = (0..).take_while(move |at| !self.source.token(*at).is_empty());
        positions
            .filter(move |at| self.source.token(*at).trim_matches(['"', '`']).eq_ignore_ascii_case(wanted))
    }

    fn has_token(&self, wanted: &str) -> bool {
        self.tokens_of(wanted).next().is_some()
    }

    /// Whether the name of a table may also stand for its row, as in `row_to_json(t)`.
    fn may_be_whole_row(&self, name: &str) -> bool {
        let is_table = |at: usize| {
            [".", "FROM", "JOIN"]
                .iter()
                .any(|word| word.eq_ignore_ascii_case(self.source.token(at.saturating_sub(1))))
        };
        let uses = Vec::from_iter(self.tokens_of(name).filter(|at| self.source.token(at + 1) != "."));
        uses.len() > 1 && !uses.into_iter().all(is_table)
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
    let mut relation = Relation::of_schema(name, RelationKind::View, schema.as_ref());
    let types = column_types(query, context);
    for (column, declared) in
        relation.columns.iter_mut().zip(schema.iter().flat_map(|schema| &schema.columns))
    {
        if let Some(types) = types.get(&column.name).filter(|_| declared.data_type.is_empty()) {
            column.pg_type = announced(*types);
        }
    }
    let definition = Some(format!("{};", query.text.trim_end_matches(';')));
    Ok(Relation { definition, sources: query.sources.clone(), ..relation })
}
