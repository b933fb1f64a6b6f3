//! Binds the tables of `FROM`, and starts the scope of a `SELECT`.

use super::purpose::Purpose;
use super::scope::Binder;
use super::tuple_functions::gives_tuples;
use super::visible::{Resolved, Scope, Visible};
use crate::logical::operator_plans::JoinKind;
use crate::logical::query::{Rows, Table};
use crate::syntax::ast;
pub(super) use crate::syntax::subquery::conjuncts;
use crate::values::{Type, Types};
use hstream_query::engine::{SqlError, feature};
use hstreamdb_proto::sql_error::SqlState;

fn qualifiers_of(table: &ast::Table) -> impl Iterator<Item = &String> {
    let name = if let ast::Rows::Named(name) = &table.rows { Some(name) } else { None };
    table.alias.iter().chain(name)
}

impl Binder<'_> {
    /// Binds the tables of a `SELECT` and the subqueries in its expressions.
    pub(super) fn from(&mut self, select: &ast::Select, purpose: Purpose) -> Result<(), SqlError> {
        let written = select.from.as_ref().map_or(&[][..], |from| &from.tables);
        // A subquery without LATERAL cannot read the other tables, so it is bound before their scope starts.
        let mut tables = Vec::new();
        let preceding = self.preceding_qualifiers.len();
        for table in written {
            tables.push((!table.is_lateral).then(|| self.resolve(table, purpose)).transpose()?);
            self.preceding_qualifiers.extend(qualifiers_of(table).cloned());
        }
        self.preceding_qualifiers.truncate(preceding);

        self.scope = self.new_scope(select, written);
        (self.qualifiers, self.no_columns) = (Some(Vec::new()), None);
        self.no_aggregates = Some("aggregates are not allowed in FROM");
        // The tables whose joins wait for the end of their parentheses, and the table after the last comma.
        let mut waiting = Vec::new();
        let mut after_comma = 0;
        for (index, (table, resolved)) in written.iter().zip(tables).enumerate() {
            let resolved = match resolved {
                Some(resolved) => resolved,
                None => self.inside(|binder| binder.resolve(table, purpose))?,
            };
            if let ast::Rows::Unnest { array, .. } = &table.rows {
                self.subqueries_within(&array.tokens, select, purpose)?;
            }
            let lateral =
                if table.is_lateral { self.lateral_condition(table.at, &resolved.0)? } else { Vec::new() };
            self.add_table(table, resolved, written)?;
            self.note_scalar_function(table);
            if index > 0 && self.source.token(table.at - 1) == "," {
                after_comma = index;
            }
            waiting.extend(table.join.as_ref().map(|join| (index, join, lateral)));
            while let Some((right, join, lateral)) =
                waiting.pop_if(|(right, join, _)| *right + join.nested <= index)
            {
                let at = written[right].at;
                if !lateral.is_empty() && matches!(join.kind, JoinKind::Right | JoinKind::Full) {
                    return Err(self.bind_error(at, "LATERAL needs an inner or a left join"));
                }
                self.scope.first_visible = waiting.last().map_or(0, |(first, ..)| *first);
                join.on.iter().try_for_each(|on| self.subqueries_within(&on.tokens, select, purpose))?;
                let first = match self.is_postgres || join.is_natural {
                    true => self.scope.first_visible.max(after_comma).min(right),
                    false => self.scope.first_visible,
                };
                let mut join = self.join(at, join, (first, right))?;
                join.conditions.extend(lateral);
                self.scope.tables[right].table.join = Some(join);
                self.scope.first_visible = 0;
            }
        }
        self.expression_subqueries(select, purpose)?;
        self.no_aggregates = None;
        Ok(())
    }

    fn new_scope(&self, select: &ast::Select, written: &[ast::Table]) -> Scope {
        let has_unnest = written.iter().any(|table| matches!(table.rows, ast::Rows::Unnest { .. }));
        let is_plain = |table: &ast::Table| {
            let is_renamed = matches!(table.rows, ast::Rows::Named(_)) && !table.columns.is_empty();
            !is_renamed && table.join.as_ref().is_none_or(|join| join.nested == 0)
        };
        let aliases = select.items.iter().filter_map(|item| match item {
            ast::Item::Named { alias, .. } => alias.clone(),
            ast::Item::All { .. } | ast::Item::Key(_) => None,
        });
        Scope {
            is_joined: written.len() > 1 || !select.subqueries.is_empty() || has_unnest,
            lacks_from: written.is_empty(),
            written_names: written.iter().flat_map(qualifiers_of).cloned().collect(),
            merges_equated: !self.is_postgres && written.iter().all(is_plain),
            lists_shared_first: self.is_fully_declared(),
            has_schema: written.iter().any(|table| table.has_schema),
            series_call: written.iter().find_map(|table| {
                matches!(table.rows, ast::Rows::Unnest { is_item: true, is_series: true, .. })
                    .then_some(table.at)
            }),
            aliases: aliases.collect(),
            has_grouping_sets: !select.grouping_sets.is_empty(),
            has_group_by: !select.group_by.is_empty(),
            group_by: select.group_by.first().map(|key| key.tokens.start),
            may_have_window: !select.group_by.is_empty()
                || select.from.as_ref().is_some_and(|from| from.window.is_some()),
            named_windows: select.named_windows.clone(),
            ..Scope::default()
        }
    }

    pub(super) fn push_table(
        &mut self,
        name: &str,
        qualifiers: Vec<String>,
        resolved: Resolved,
        is_listed: bool,
    ) -> Result<usize, SqlError> {
        // A dot would make the prefixes of two tables ambiguous.
        let mut alias = name.replace('.', "_");
        while self.scope.tables.iter().any(|known| known.table.alias == alias) {
            alias.push('_');
        }
        self.qualifiers.get_or_insert_default().extend(qualifiers.iter().cloned());
        let known = self.known_columns(self.at, &resolved)?;
        let (rows, columns) = resolved;
        let is_declared = !known.is_empty() && known.iter().all(|column| column.is_declared);
        let table = Table { alias, rows, columns, join: None };
        self.scope.tables.push(Visible {
            table,
            known,
            is_declared,
            qualifiers,
            is_listed,
            is_scalar: false,
        });
        Ok(self.scope.tables.len() - 1)
    }

    fn add_table(
        &mut self,
        table: &ast::Table,
        mut resolved: Resolved,
        all: &[ast::Table],
    ) -> Result<(), SqlError> {
        let name = qualifiers_of(table).next().map_or("subquery", String::as_str);
        let has_name = |known: &Visible| known.qualifiers.first().is_some_and(|known| known == name);
        if qualifiers_of(table).next().is_some() && self.scope.tables.iter().any(has_name) {
            return Err(self.bind_error(
                table.at,
                SqlState::DuplicateAlias.fault(format!("FROM names {name} twice: give one of them an alias")),
            ));
        }
        let mut qualifiers: Vec<String> = qualifiers_of(table).take(1).cloned().collect();
        // The name of an undeclared stream with an alias still qualifies its columns, unless another table has that
        // name.
        if let Some(own) = qualifiers_of(table).nth(1).filter(|own| *own != name) {
            let is_declared = self.is_postgres
                || (self.has_declarations
                    && self.schemas.get(own).is_some_and(|schema| schema.is_declared()));
            if is_declared || self.outer_qualifiers.contains(own) || self.preceding_qualifiers.contains(own) {
                self.scope.hidden_names.insert(own.clone(), name.to_owned());
            } else if all.iter().flat_map(qualifiers_of).filter(|other| *other == own).count() == 1 {
                qualifiers.push(own.clone());
            }
        }
        let ast::Rows::Unnest { array, is_item, is_series, is_call, .. } = &table.rows else {
            let index = self.push_table(name, qualifiers, resolved, true)?;
            return self.rename_columns(table, index);
        };
        let is_allowed = |join: &ast::Join| {
            matches!(join.kind, JoinKind::Inner | JoinKind::Left)
                && join.using.is_empty()
                && !join.is_natural
                && join.within.is_none()
        };
        if !table.join.as_ref().is_none_or(is_allowed) {
            return Err(self.error(table.at, "UNNEST takes only CROSS JOIN or LEFT JOIN … ON TRUE"));
        }
        if *is_call && gives_tuples(&array.expr) {
            let tuples = self.tuples(array.tokens.start, &array.expr)?;
            resolved.0 = Rows::Unnest(tuples.rows, self.source.text(&array.tokens).to_owned());
            let index = self.push_table(name, qualifiers, resolved, true)?;
            return self.name_tuple_columns(table, index, &tuples.columns);
        }
        let bound = match (is_series, is_call) {
            (true, _) => self.series(array)?,
            (_, true) => self.function_rows(array)?,
            _ => self.located(array).and_then(|array| self.flattened(table.at, array))?,
        };
        let (types, is_declared) = self.element_types(&bound, *is_series || *is_call);
        resolved.0 = Rows::Unnest(bound.expression, self.source.text(&array.tokens).to_owned());
        // Without a column list, the alias is the element, so `item.sku` is one of its fields.
        let is_table =
            *is_series || *is_call || (self.rules.session.set_functions && !types.may_be(Type::Json));
        qualifiers.retain(|_| !table.columns.is_empty() || is_table);
        let index = self.push_table(name, qualifiers, resolved, !is_item)?;
        let columns = self.scope.tables[index].known.iter_mut().zip([types, Types::of(Type::Integer)]);
        columns
            .filter(|_| is_declared)
            .for_each(|(column, types)| (column.types, column.is_declared) = (types, true));
        Ok(())
    }

    /// Applies the column list of a named table, as in `t AS x(a, b)`.
    pub(super) fn rename_columns(&mut self, written: &ast::Table, table: usize) -> Result<(), SqlError> {
        let (ast::Rows::Named(name), false) = (&written.rows, written.columns.is_empty()) else {
            return Ok(());
        };
        self.require(written.at, feature::COLUMN_LIST)?;
        let Some(columns) = &self.scope.tables[table].table.columns else {
            let message = format!(
                "the columns of {name} have no positions: declare them, or rename them in a subquery"
            );
            return Err(self.bind_error(written.at, message));
        };
        let names = self.renamed(written.at, columns, &written.columns)?;
        self.scope.tables[table].known.iter_mut().zip(names).for_each(|(column, name)| column.name = name);
        Ok(())
    }
}
