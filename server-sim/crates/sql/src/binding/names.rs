//! Resolves a name to an alias, to a column of the current `SELECT`, or to a column of a `SELECT` around it.

use super::bound::Bound;
use super::grouping::has_aggregate;
use super::scope::{Aliases, Binder};
use super::subqueries::placeholder::{OuterColumn, outer_column};
use super::visible::{Frame, Scope, Visible, is_folded, window_bound};
use crate::logical::query::has_call;
use crate::syntax::public_schema::is_public;
use crate::syntax::suggest::nearest;
use crate::values::record::Column;
use hstream_query::engine::{SqlError, feature};
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::{AccessExpr, Expr, Ident};
use std::collections::HashMap;

const MAX_NAME_CHARS: usize = 255;
/// A qualifier of this length that differs from the stream's name by one character is taken as a typing error.
const MIN_MISSPELT_CHARS: usize = 4;

impl Binder<'_> {
    /// Binds an unqualified name.
    pub(super) fn name(&mut self, name: &Ident) -> Result<Bound, SqlError> {
        let at = self.position_of(name);
        let (alias, is_fallback) = match &self.aliases {
            Aliases::Fallback(aliases) => (self.alias_among(aliases, name), true),
            Aliases::Visible(aliases) => (self.alias_among(aliases, name), false),
            Aliases::Hidden => (None, false),
        };
        let Some((spelling, alias)) = alias else {
            return self.session_word(at, name).unwrap_or_else(|| self.column(name));
        };
        let column =
            self.scope.visible().find_map(|table| table.find(name)).filter(|column| column.is_declared);
        let is_column = match (column, is_fallback) {
            (Some(_), true) => true,
            // PostgreSQL refuses `SELECT SUM(v) AS v … HAVING v > 1`. Here it means the sum.
            (Some(column), false) => {
                self.is_postgres && !(has_aggregate(&alias.expression) && column.name == spelling)
            }
            (None, _) => {
                let may_be_field = self.rules.strict && self.scope.may_have(name);
                self.is_postgres && is_fallback && (may_be_field || self.level_of_column(name).is_some())
            }
        };
        if is_column {
            return self.column(name);
        } else if !is_fallback || self.is_postgres {
            return self.copy(at, &alias);
        }
        let field = self.column(name)?;
        let alias = self.copy(at, &alias)?;
        match self.check_known(&field.expression) {
            Ok(()) => self.field_or_alias(name, field, alias),
            Err(_) => Ok(alias),
        }
    }

    fn alias_among(&self, aliases: &HashMap<String, Bound>, name: &Ident) -> Option<(String, Bound)> {
        let in_any_case = || {
            aliases.iter().filter(|(alias, _)| self.is_spelling(name, alias)).min_by_key(|(alias, _)| *alias)
        };
        let found = aliases.get_key_value(&name.value).or_else(in_any_case);
        found.map(|(alias, bound)| (alias.clone(), bound.clone()))
    }

    /// Whether a name can mean the result column `alias`.
    pub(super) fn is_spelling(&self, name: &Ident, alias: &str) -> bool {
        name.value == alias || (self.is_postgres && is_folded(name, alias))
    }

    /// Binds a field of the record, or metadata such as `@key`.
    pub(super) fn column(&mut self, name: &Ident) -> Result<Bound, SqlError> {
        let at = self.position_of(name);
        let column = self.column_named(name)?;
        if matches!(column, Column::Field(_)) && !self.scope.may_have(name) {
            if let Some(alias) = self.grouped_alias(at, name) {
                return self.copy(at, &alias);
            } else if let Some(level) = self.level_of_column(name) {
                return self.outer_column(level, |binder| binder.unqualified(at, name, column));
            }
        }
        match self.scope.lacks_from && self.scope.preferred.is_none() {
            true => Err(self.error(
                at,
                SqlState::UndefinedColumn.fault("a column needs a FROM clause; put strings in single quotes"),
            )),
            false => self.unqualified(at, name, column),
        }
    }

    /// The result column that a name in `GROUP BY` or a later clause means, under PostgreSQL's rules.
    fn grouped_alias(&self, at: usize, name: &Ident) -> Option<Bound> {
        self.scope.group_by.filter(|start| at >= *start)?;
        let (_, bound) = self.alias_among(&self.scope.selected, name)?;
        (!has_aggregate(&bound.expression) && !has_call(&bound.expression)).then_some(bound)
    }

    /// The innermost of the queries around this one that may have a column.
    fn level_of_column(&self, name: &Ident) -> Option<usize> {
        let is_bound = |scope: &Scope| scope.may_have_window && window_bound(&name.value).is_some();
        let is_own = is_bound(&self.scope) || (!self.is_postgres && self.scope.aliases.contains(&name.value));
        self.outer
            .iter()
            .rposition(|Frame { scope, .. }| !is_own && (scope.may_have(name) || is_bound(scope)))
    }

    fn level_of_table(&self, qualifier: &str) -> Option<usize> {
        self.outer.iter().rposition(|frame| frame.scope.table_named(qualifier).is_some())
    }

    /// Binds a column in a query around this one, and returns its placeholder.
    fn outer_column(
        &mut self,
        level: usize,
        bind: impl FnOnce(&mut Self) -> Result<Bound, SqlError>,
    ) -> Result<Bound, SqlError> {
        self.swap_frame(level);
        let bound = bind(self).map(|Bound { expression, types }| {
            self.note_key(types);
            let columns = &self.placeholders.outer_columns;
            let known = self
                .scope
                .read_by_subqueries
                .iter()
                .copied()
                .find(|number| columns[*number].expression == expression);
            let number = known.unwrap_or_else(|| {
                let number = self.placeholders.outer_columns.len();
                let is_declared = self.is_declared(&expression);
                let number_type = self.number_type(&Bound { expression: expression.clone(), types });
                self.placeholders.outer_columns.push(OuterColumn {
                    level,
                    expression,
                    is_declared,
                    number_type,
                });
                self.scope.read_by_subqueries.push(number);
                number
            });
            Bound { expression: outer_column(number), types }
        });
        self.swap_frame(level);
        bound
    }

    /// Binds a subquery that can read the columns of the current `SELECT`.
    pub(super) fn inside<T>(
        &mut self,
        bind: impl FnOnce(&mut Self) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let level = self.outer.len();
        let names = self.outer_qualifiers.len();
        self.outer_qualifiers.extend(self.scope.written_names.iter().cloned());
        let refusals = (self.no_columns.take(), self.no_aggregates.take());
        self.outer.push(Frame::default());
        self.swap_frame(level);
        let bound = bind(self);
        self.swap_frame(level);
        self.outer.truncate(level);
        self.outer_qualifiers.truncate(names);
        (self.no_columns, self.no_aggregates) = refusals;
        bound
    }

    pub(super) fn column_named(&self, name: &Ident) -> Result<Column, SqlError> {
        let at = self.position_of(name);
        if let Some(reason) = self.no_columns {
            return Err(self.error(at, SqlState::UndefinedColumn.fault(reason)));
        }
        if name.value.is_empty() || name.value.chars().count() > MAX_NAME_CHARS {
            return Err(self.error(at, format!("a name must have 1 to {MAX_NAME_CHARS} characters")));
        }
        if name.quote_style.is_some() || !name.value.starts_with('@') {
            return Ok(Column::Field(name.value.clone()));
        }
        let known = [Column::Key, Column::Id, Column::Time, Column::Attributes];
        match known.iter().find(|column| column.name().eq_ignore_ascii_case(&name.value)) {
            Some(column) => Ok(column.clone()),
            None => {
                let near = nearest(&name.value, known.iter().map(Column::name));
                Err(self.error(
                    at,
                    SqlState::UndefinedColumn.fault(format!("there is no column {}{near}", name.value)),
                ))
            }
        }
    }

    /// Binds `qualifier.name`.
    pub(super) fn qualified(&mut self, qualifier: &str, name: &Ident) -> Result<Bound, SqlError> {
        let at = self.position_of(name);
        let column = self.column_named(name)?;
        if let Some(oid) = self.table_oid(at, qualifier, name) {
            return oid;
        }
        match (self.scope.table_named(qualifier), self.level_of_table(qualifier)) {
            (Some(table), _) => self.column_of(at, table, self.scope.tables[table].respelled(name, column)),
            (None, Some(level)) => self.outer_column(level, |binder| binder.qualified(qualifier, name)),
            (None, None) => Ok(self.numbered(column)),
        }
    }

    /// Binds `public.table.column`. Returns `None` for any other path, and if `public` can be a table or a column.
    pub(super) fn in_schema(&mut self, root: &Expr, path: &[AccessExpr]) -> Result<Option<Bound>, SqlError> {
        let (Expr::CompoundIdentifier(names), [AccessExpr::Dot(Expr::Identifier(column))]) = (root, path)
        else {
            return Ok(None);
        };
        let [schema, table] = &names[..] else { return Ok(None) };
        let scopes = || self.outer.iter().map(|frame| &frame.scope).chain([&self.scope]);
        let is_taken = |scope: &Scope| scope.may_have(schema) || scope.table_named(&schema.value).is_some();
        let is_schema = is_public(self.source.token(self.position_of(schema)))
            && scopes().any(|scope| {
                scope.table_named(&table.value).is_some() && (scope.has_schema || !scopes().any(is_taken))
            })
            && self.features.try_use(feature::PUBLIC_SCHEMA);
        is_schema.then(|| self.qualified(&table.value, column)).transpose()
    }

    /// Returns whether a name before a dot is a table. Otherwise it is a column that holds an object.
    pub(super) fn is_qualifier(&self, name: &str, at: usize, can_be_column: bool) -> Result<bool, SqlError> {
        let Some(known) = self.qualifiers.as_ref().filter(|_| self.scope.table_named(name).is_none()) else {
            return Ok(true);
        };
        // If an inner and an outer table of this name both have an alias, the name means neither.
        let is_meant = |level: usize| {
            let has_name =
                |table: &Visible| table.qualifiers.first().is_some_and(|own| own.eq_ignore_ascii_case(name));
            !self.scope.hidden_names.contains_key(name) || self.outer[level].scope.tables.iter().any(has_name)
        };
        if can_be_column && self.level_of_table(name).is_some_and(is_meant) {
            return Ok(true);
        }
        let ident = Ident::new(name);
        let scopes = || self.outer.iter().map(|frame| &frame.scope).chain([&self.scope]);
        let is_column = self.scope.tables.iter().any(|table| table.find(&ident).is_some());
        let is_outer_column = !self.scope.may_have(&ident)
            && scopes().any(|scope| scope.visible().any(|table| table.find(&ident).is_some()));
        if can_be_column && (is_outer_column || (is_column && self.is_postgres)) {
            return Ok(false);
        }
        let is_preceding = self.preceding_qualifiers.iter().any(|earlier| earlier == name);
        let lateral = format!("a subquery in FROM can read {name} only after LATERAL");
        let message = match scopes().rev().find_map(|scope| scope.hidden_names.get(name)) {
            Some(alias) if is_preceding => {
                Some(format!("{lateral}; write {alias} for the table of this subquery").into())
            }
            Some(alias) => Some(SqlState::UndefinedTable.fault(format!("{name} is called {alias} here, so write {alias} before the dot"))),
            None if self.outer_qualifiers.iter().any(|outer| outer == name) => Some(format!(
                "this subquery cannot read {name} of the outer query: give it an alias, and name its columns").into()),
            None => (is_preceding && self.is_postgres).then(|| lateral.into()),
        };
        if let Some(message) = message {
            return Err(self.bind_error(at, message));
        } else if is_column && can_be_column {
            return Ok(false);
        }
        let is_misspelt = |known: &&String| {
            known.eq_ignore_ascii_case(name)
                || (name.chars().count() >= MIN_MISSPELT_CHARS
                    && strsim::damerau_levenshtein(known, name) == 1)
        };
        let may_be_column =
            !self.is_fully_declared() || self.alias_among(&self.scope.selected, &ident).is_some();
        let advice = match known.iter().find(is_misspelt) {
            Some(known) if can_be_column && may_be_column => {
                format!("; did you mean {known}? For a field of the column, write {known}.{name}.…")
            }
            None if can_be_column && may_be_column && self.rules.dot_selects_field => return Ok(false),
            _ => nearest(name, known.iter().map(String::as_str)),
        };
        let what = if self.is_postgres { "table" } else { "stream" };
        Err(self
            .bind_error(at, SqlState::UndefinedTable.fault(format!("FROM names no {what} {name}{advice}"))))
    }
}
