//! Finds out which columns the tables of a statement have, and whether PostgreSQL's rules apply to them.

use super::bound::Bound;
use super::scope::Binder;
use super::visible::{Known, Resolved};
use crate::expressions::{Expression, Operation};
use crate::logical::query::{FIRST_CALL, Rows};
use crate::logical::select::WINDOW;
use crate::syntax::ast;
use crate::values::declared::{ColumnType, DeclaredColumn};
use crate::values::record::Column;
use crate::values::{Type, Types};
use hstream_query::engine::{Schema, SchemaColumn, SchemaKind, SqlError, feature};
use std::sync::Arc;

/// The tables that a query names, at any depth.
#[derive(Default)]
struct Sources<'s> {
    /// The visible queries of `WITH`.
    named: Vec<&'s str>,
    /// Each name, and whether a query of `WITH` has it in another case.
    names: Vec<(&'s str, bool)>,
    has_series: bool,
    tables: usize,
    selects: usize,
}

impl<'s> Sources<'s> {
    fn add_select(&mut self, select: &'s ast::Select) {
        let outer = self.named.len();
        self.selects += 1;
        for table in &select.with {
            self.add_table(table);
            self.named.extend(table.alias.as_deref());
        }
        select.from.iter().flat_map(|from| &from.tables).for_each(|table| self.add_table(table));
        select.subqueries.iter().for_each(|(_, inner)| self.add_select(inner));
        self.named.truncate(outer);
    }

    fn add_table(&mut self, table: &'s ast::Table) {
        self.tables += 1 + usize::from(!table.columns.is_empty());
        match &table.rows {
            ast::Rows::Named(_) if table.catalog.is_some() => {}
            ast::Rows::Named(name) if table.has_schema => self.names.push((name, false)),
            ast::Rows::Named(name) if !self.named.contains(&name.as_str()) => {
                self.names.push((name, self.named.iter().any(|known| known.eq_ignore_ascii_case(name))));
            }
            ast::Rows::Selects(selects) => selects.iter().for_each(|select| self.add_select(select)),
            ast::Rows::Unnest { is_series, .. } => self.has_series |= is_series,
            ast::Rows::Named(_) | ast::Rows::Values(_) => {}
        }
    }
}

impl Binder<'_> {
    /// Whether every source of the statement has declared columns, or the statement is strict.
    pub(super) fn follows_postgres(&self) -> bool {
        self.is_postgres
    }

    /// Whether the statement follows PostgreSQL, and all its names and types are known.
    pub(super) fn is_fully_declared(&self) -> bool {
        self.is_postgres && !self.has_undeclared_sources
    }

    /// Whether PostgreSQL's rules apply to an expression, because it reads a declared column.
    pub(super) fn is_declared(&self, expression: &Expression) -> bool {
        self.is_postgres || (self.has_declarations && self.reads_declared(expression))
    }

    fn reads_declared(&self, expression: &Expression) -> bool {
        let is_declared = |column: &usize| self.scope.declared.contains_key(column);
        let counts_declared = |columns: Vec<usize>| {
            columns.is_empty() && self.scope.tables.iter().all(|table| table.is_declared || !table.is_listed)
        };
        match expression {
            Expression::Constant(_) => false,
            Expression::Column(column @ FIRST_CALL..) => self
                .scope
                .calls
                .get(column - FIRST_CALL)
                .is_some_and(|call| call.columns().iter().any(is_declared)),
            Expression::Column(column) => is_declared(column),
            Expression::Call { operation: Operation::Aggregate(index), .. } => {
                self.aggregates.get(*index).is_some_and(|one| {
                    one.inputs.iter().any(|input| self.reads_declared(input))
                        || counts_declared(one.inputs.iter().flat_map(Expression::columns).collect())
                })
            }
            Expression::Call { arguments, .. } => {
                self.placeholders.is_declared(expression)
                    || arguments.iter().any(|one| self.reads_declared(one))
            }
        }
    }

    /// Decides which rules apply to a query, before any part of it is bound.
    pub(super) fn choose_rules(&mut self, select: &ast::Select) {
        let mut sources = Sources::default();
        sources.add_select(select);
        let kind = |name: &str| self.schemas.get(name).map(|schema| schema.kind);
        let is_declared = |name: &str| kind(name).is_some_and(|kind| kind != SchemaKind::View);
        let has_declarations = self.rules.knows_columns
            && sources.names.iter().any(|(name, _)| is_declared(name))
            && self.features.try_use(feature::DECLARED_COLUMNS);
        let own = || sources.names.iter().filter(|(_, is_named)| !is_named).map(|(name, _)| *name);
        let is_postgres = match has_declarations {
            true => own().all(is_declared),
            false => sources.has_series && sources.names.is_empty(),
        };
        self.reads_only_tables =
            has_declarations && is_postgres && own().all(|name| kind(name) != Some(SchemaKind::Stream));
        self.has_undeclared_sources = !own().all(is_declared);
        (self.has_declarations, self.is_postgres) = (has_declarations, is_postgres || self.rules.strict);
        // A plain read of one view resolves its names itself.
        self.uses_view_names = self.rules.knows_columns
            && (self.rules.session.column_labels || sources.tables > 1 || sources.selects > 1);
    }

    pub(super) fn declaration_of(&self, source: usize) -> Option<&Schema> {
        let schema = self.schemas.get(self.sources.get(source)?)?;
        (self.has_declarations && schema.is_declared()).then_some(schema)
    }

    /// Whether a source is known to be a stream.
    pub(super) fn is_known_stream(&self, source: usize) -> bool {
        let schema = self.sources.get(source).and_then(|name| self.schemas.get(name));
        let is_stream = schema.map_or(self.is_stream.is_some(), |schema| schema.kind == SchemaKind::Stream);
        self.is_stream.as_ref().and_then(|all| all.get(source).copied()).unwrap_or(is_stream)
    }

    /// The names of a source's columns, if they are known.
    pub(super) fn source_names(&self, source: usize) -> Option<Vec<String>> {
        let names = |schema: &Schema| schema.columns.iter().map(|column| column.name.clone()).collect();
        match (self.declaration_of(source), self.source_columns.get(source)) {
            (Some(schema), _) => Some(names(schema)),
            (None, Some(planned)) => planned.clone(),
            (None, None) => {
                let schema = self.schemas.get(self.sources.get(source)?).filter(|_| self.uses_view_names)?;
                (schema.kind != SchemaKind::Stream).then(|| names(schema))
            }
        }
    }

    /// Describes the columns of a table. It is empty if they depend on the records.
    pub(super) fn known_columns(&self, at: usize, (rows, names): &Resolved) -> Result<Vec<Known>, SqlError> {
        let plain = |name: &String| Known::new(name, Types::ANY, self.is_postgres);
        let mut columns: Vec<Known> = names.iter().flatten().map(plain).collect();
        match rows {
            Rows::Source(source) => {
                let Some(schema) = self.declaration_of(*source) else {
                    return Ok(self.with_view_types(*source, columns));
                };
                for (known, column) in columns.iter_mut().zip(&schema.columns) {
                    let declared =
                        DeclaredColumn::try_from(column).map_err(|why| self.bind_error(at, why))?;
                    (known.types, known.is_declared) = (declared.types(), true);
                    if schema.kind == SchemaKind::Stream {
                        known.column = Column::Declared(Arc::new(declared));
                    }
                }
                return Ok(self.with_view_types(*source, columns));
            }
            // Other columns keep an unknown type, so that a type check cannot refuse a statement that an earlier
            // release accepts.
            Rows::Blocks(members) => {
                let results =
                    members.first().and_then(|member| self.results.get(member)).into_iter().flatten();
                for (known, result) in columns.iter_mut().zip(results).filter(|(_, result)| {
                    result.is_declared
                        || self.parameters.findings.is_some()
                        || self.has_zoned_time(result.types.only())
                }) {
                    (known.types, known.is_declared) =
                        (result.types, known.is_declared || result.is_declared);
                    known.label = result.label.clone().filter(|_| known.name == result.name);
                }
            }
            Rows::Values(_, types) => {
                columns.iter_mut().zip(types).for_each(|(known, types)| known.types = *types);
            }
            Rows::Catalog(scan) => {
                for (known, column) in columns.iter_mut().zip(&scan.relation.columns) {
                    (known.types, known.is_declared) = (column.pg_type.static_type().types(), true);
                }
            }
            Rows::Unnest(..) => {}
        }
        Ok(columns)
    }

    /// The types of the elements of an array, and whether they are declared.
    pub(super) fn element_types(&self, array: &Bound, is_series: bool) -> (Types, bool) {
        let element = array.types.declared().and_then(ColumnType::element);
        match is_series {
            true => (array.types, true),
            false => (element.map_or(Types::ANY, ColumnType::types), self.is_declared(&array.expression)),
        }
    }

    /// The types of a result column of the query that was bound last.
    pub(super) fn result_types(&self, name: &str) -> Types {
        match self.result.iter().find(|column| column.name == name) {
            Some(column) => column.types,
            None if WINDOW.contains(&name) => Types::of(Type::Timestamp),
            None => Types::ANY,
        }
    }

    /// The schema of the query that was bound last, from the names of its columns.
    pub(super) fn result_schema(&self, names: &[String]) -> Schema {
        let column = |name: &String| {
            let data_type =
                ColumnType::of_types(self.result_types(name)).filter(|_| self.is_fully_declared());
            SchemaColumn::of_field(
                name,
                &data_type.map(|data_type| data_type.to_string()).unwrap_or_default(),
            )
        };
        let kind = if self.is_fully_declared() { SchemaKind::DeclaredView } else { SchemaKind::View };
        Schema { kind, columns: names.iter().map(column).collect(), primary_key: Vec::new() }
    }
}
