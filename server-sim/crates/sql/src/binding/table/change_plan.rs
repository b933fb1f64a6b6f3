//! Binds a statement with an outcome to the plan that the table's owner evaluates.
//!
//! An `UPDATE` or a `DELETE` that reads other rows becomes a `SELECT` of the keys and the new values, so it has all
//! forms of subqueries and joins.

use super::clauses::{Parameters, RowScope, excluded_name};
use super::row_expression::{Clause, over_table, quoted, row_items};
use crate::binding::bound::Bound;
use crate::binding::coercion::structured;
use crate::binding::purpose::Purpose;
use crate::binding::scope::Binder;
use crate::binding::session_json::refuse_null;
use crate::expressions::Expression;
use crate::logical::query::Blocks;
use crate::logical::select::Item;
use crate::logical::table::TablePlan;
use crate::logical::table_change::{
    Assignments, ChangeAction, ChangePlan, Conflict, Matches, NewRows, Selection,
};
use crate::syntax::ast;
use crate::syntax::table_change::{self, Body, ChangeStatement, Insert, Inserted, Text};
use crate::values::Value;
use crate::values::record::Column;
use hstream_query::engine::{
    Action, Context, Options, Query, SchemaColumn, Source, SqlError, TableStatement, Verb,
};
use std::sync::Arc;

impl Binder<'_> {
    /// The statement has no reads yet, because they depend on the plan of its `SELECT`.
    pub(super) fn change_plan(
        &mut self,
        scope: RowScope<'_>,
        statement: &ChangeStatement,
        definition: &str,
    ) -> Result<Action, SqlError> {
        let (verb, action) = match &statement.body {
            Body::Truncate => (Verb::Truncate, ChangeAction::Delete(Matches::Where(None))),
            Body::Insert(insert) => {
                let conflict = self.conflict(scope, insert)?;
                (Verb::Insert, ChangeAction::Insert(self.new_rows(scope, insert)?, conflict))
            }
            Body::Change(action) => {
                let (matches, assignments) = match action.reads_other_rows {
                    true => self.selected_matches(scope, statement, action)?,
                    false => {
                        (Matches::Where(self.row_condition(scope, action)?), self.assignments(scope, action)?)
                    }
                };
                match assignments.is_empty() {
                    true => (Verb::Delete, ChangeAction::Delete(matches)),
                    false => (Verb::Update, ChangeAction::Update(matches, assignments)),
                }
            }
        };
        let returning = statement.returning.as_ref().map(|text| self.returning(scope, text)).transpose()?;
        let names = returning.as_ref().map(|items| items.iter().map(|(name, _)| name.clone()).collect());
        let plan = ChangePlan { action, returning: returning.unwrap_or_default(), further: Vec::new() };
        // The action tag of a session has the count.
        let reveals_rows =
            verb != Verb::Truncate && !matches!(plan.action, ChangeAction::Insert(_, Conflict::Fail));
        Ok(Action::ChangeTable(TableStatement {
            table: scope.table.name.clone(),
            definition: definition.to_owned(),
            verb,
            returning: names,
            reads_table: (self.rules.session.row_counts && reveals_rows) || plan.searches(scope.table),
            reads: Vec::new(),
            bound: Arc::new(plan),
        }))
    }

    /// Fixes `NOW()`, unless the plan is for the later runs of a described statement.
    fn at_now(&self, scope: RowScope<'_>, expression: Expression) -> Expression {
        if self.parameters.findings.is_some() { expression.folded() } else { expression.at(scope.now) }
    }

    fn returning(
        &mut self,
        scope: RowScope<'_>,
        written: &Text,
    ) -> Result<Vec<(String, Expression)>, SqlError> {
        let mut parameters = Parameters::default();
        let text = self.spelled(scope, written, &mut parameters)?;
        let items = row_items(scope.table, &text, self.clause_context(scope, &parameters))
            .map_err(|why| self.bind_error(written.at, why))?;
        Ok(items.into_iter().map(|(name, value)| (name, self.at_now(scope, value))).collect())
    }

    fn row_condition(
        &mut self,
        scope: RowScope<'_>,
        action: &table_change::Action,
    ) -> Result<Option<Expression>, SqlError> {
        let stored = action.condition.as_ref().map(|text| self.row_text(scope, Clause::Where, text));
        Ok(stored.transpose()?.map(|stored| self.at_now(scope, stored.expression)))
    }

    fn assignments(
        &mut self,
        scope: RowScope<'_>,
        action: &table_change::Action,
    ) -> Result<Assignments, SqlError> {
        let columns = action.assignments.iter().zip(self.assigned_columns(scope.table, action)?);
        let assignments =
            columns.map(|((_, written), column)| match self.assigned_literal(scope, column, written)? {
                Some(value) => Ok((column, Expression::Constant(value))),
                None => {
                    let mut value = self.assigned_expression(scope, column, &written.text)?.expression;
                    if self.rules.session.jsonb {
                        refuse_null(&mut value);
                    }
                    let to = scope.table.columns[column].declared.data_type;
                    Ok((column, self.narrowed(written.text.at, to, self.at_now(scope, value))?))
                }
            });
        assignments.collect()
    }

    fn conflict(&mut self, scope: RowScope<'_>, insert: &Insert) -> Result<Conflict, SqlError> {
        Ok(match &insert.conflict {
            None if self.rules.strict => Conflict::Fail,
            None => Conflict::Replace,
            Some((_, action)) if action.assignments.is_empty() => Conflict::Keep,
            Some((_, action)) => {
                // Only the table's own columns can be assigned.
                self.assigned_columns(scope.table, action)?;
                let scope = RowScope { table: &with_excluded(scope.table), ..scope };
                Conflict::Update(self.assignments(scope, action)?, self.row_condition(scope, action)?)
            }
        })
    }

    pub(super) fn new_rows(&mut self, scope: RowScope<'_>, insert: &Insert) -> Result<NewRows, SqlError> {
        let listed = self.inserted_columns(scope.table, insert)?;
        match &insert.rows {
            Inserted::Select(select, text) => self.selected_rows(scope, listed.as_deref(), select, text),
            Inserted::Values(rows) => {
                let rows = rows.iter().map(|row| self.inserted_row(scope, listed.as_deref(), row));
                rows.collect::<Result<_, _>>().map(NewRows::Values)
            }
        }
    }

    /// Binds the `SELECT` of an `INSERT`, whose results fill the columns by position.
    fn selected_rows(
        &mut self,
        scope: RowScope<'_>,
        listed: Option<&[usize]>,
        select: &ast::Select,
        written: &Text,
    ) -> Result<NewRows, SqlError> {
        let continuous =
            "this INSERT runs once, so its SELECT takes neither EMIT nor the options of a continuous query";
        if let Some((at, _)) = select.emit {
            return Err(self.error(at, continuous));
        }
        for (position, item) in select.items.iter().enumerate() {
            let ast::Item::Named { value, .. } = item else { break };
            let column = listed.map_or(Some(&position), |listed| listed.get(position));
            self.expect(&value.expr, || Some(scope.table.columns.get(*column?)?.declared.data_type?.into()));
        }
        let at = written.at;
        let mut parameters = Parameters::default();
        let (blocks, options) = self.query(select, Purpose::Read)?;
        if options != Options::default() || blocks.change_column.is_some() {
            return Err(self.error(at, continuous));
        }
        let query = Query {
            text: self.spelled(scope, written, &mut parameters)?,
            ..blocks.root.select.query.clone()
        };
        let selection =
            self.selection(at, scope.table, query, &blocks, select_context(scope, &parameters))?;
        if selection.columns.len() < self.result.len() {
            return Err(
                self.bind_error(at, "two columns of the SELECT have the same name: rename one with AS")
            );
        }
        // Windowed groups may have their bounds as further columns.
        let positions = self.positions(at, scope.table, listed, self.result.len())?;
        let mut values = Vec::new();
        for (column, position) in scope.table.columns.iter().zip(positions) {
            let Some(position) = position else {
                values.push(Expression::Constant(self.column_value(scope, at, column, None)?));
                continue;
            };
            let mut items = blocks.root.select.items.iter().filter(|item| !matches!(item, Item::Key(_)));
            values.push(match (items.nth(position), column.declared.data_type) {
                // A string literal takes the type of its column.
                (Some(Item::Field(_, Expression::Constant(Value::Text(text)))), Some(to))
                    if self.result[position].types.declared().is_none() =>
                {
                    let plain = self.literal_text(at, to, text)?;
                    let value = structured(to, &plain).unwrap_or_else(|| Ok(Value::text(plain.to_string())));
                    Expression::Constant(value.map_err(|why| self.bind_error(at, why))?)
                }
                _ => {
                    let result = Bound {
                        expression: Expression::Column(position),
                        types: self.result[position].types,
                    };
                    self.assigned_result(at, result, &column.declared)?
                }
            });
        }
        Ok(NewRows::Selected(selection, values))
    }

    fn selected_matches(
        &mut self,
        scope: RowScope<'_>,
        statement: &ChangeStatement,
        action: &table_change::Action,
    ) -> Result<(Matches, Assignments), SqlError> {
        let (scope, table, at) = (RowScope { is_qualified: true, ..scope }, scope.table, statement.target.at);
        let alias = quoted(statement.alias.as_ref().unwrap_or(&table.name));
        // Errors begin with these names.
        let named = |value: &str, role: &str, name: &str| {
            format!("{value} AS {}", quoted(&format!("{role} {name:.248}")))
        };
        let mut items: Vec<String> = table
            .schema
            .primary_key
            .iter()
            .map(|name| named(&format!("{alias}.{}", quoted(name)), "key", name))
            .collect();
        let mut parameters = Parameters::default();
        let mut assignments = Vec::new();
        let mut computed = Vec::new();
        for ((_, written), column) in action.assignments.iter().zip(self.assigned_columns(table, action)?) {
            if let Some(value) = self.assigned_literal(scope, column, written)? {
                assignments.push((column, Expression::Constant(value)));
                continue;
            }
            computed.push((written.text.at, column));
            items.push(named(
                &self.spelled(scope, &written.text, &mut parameters)?,
                "column",
                &table.columns[column].declared.name,
            ));
        }
        let mut clauses = format!(" AS {alias}");
        for (prefix, text) in [(", ", &action.tables), (" WHERE ", &action.condition)] {
            if let Some(text) = text {
                clauses.extend([prefix, &self.spelled(scope, text, &mut parameters)?]);
            }
        }
        let context = select_context(scope, &parameters);
        let (blocks, types) = over_table(table, &items.join(", "), &clauses, context.clone())
            .map_err(|error| self.bind_error(at, error.fault()))?;
        if blocks.root.select.grouping.is_some() || !blocks.root.calls.is_empty() {
            return Err(self.bind_error(at, "an aggregate or OVER in UPDATE must be in a subquery"));
        }
        let results = (table.columns.len()..).zip(types).skip(table.key.len());
        for ((at, column), (index, types)) in computed.into_iter().zip(results) {
            let result = Bound { expression: Expression::Column(index), types };
            assignments.push((column, self.assigned_result(at, result, &table.columns[column].declared)?));
        }
        let selection = self.selection(at, table, blocks.root.select.query.clone(), &blocks, context)?;
        Ok((Matches::Selected(selection), assignments))
    }

    /// If the `SELECT` reads the table, the owner runs it, and gets the other sources as rows.
    fn selection(
        &self,
        at: usize,
        table: &TablePlan,
        query: Query,
        blocks: &Blocks,
        mut context: Context,
    ) -> Result<Box<Selection>, SqlError> {
        let Some(columns) = blocks.root.columns() else {
            return Err(self.bind_error(
                at,
                "results fill the columns by position, and these have none: list them instead of *",
            ));
        };
        let target = query.sources.iter().position(|name| *name == table.name);
        let mut read = blocks.subqueries.iter().chain([&blocks.root]).flat_map(|block| {
            block.select.columns.iter().chain(block.owners.iter().flatten().map(|(_, column)| column))
        });
        let is_metadata =
            |column: &&Column| matches!(column, Column::Key | Column::Id | Column::Time | Column::Attributes);
        if let Some(column) = target.and_then(|_| read.find(is_metadata)) {
            let message =
                format!("a statement that reads the table that it changes cannot use {}", column.name());
            return Err(self.bind_error(at, message));
        }
        for (index, name) in query.sources.iter().enumerate() {
            let columns = match context.schemas.get(name) {
                Some(schema) => schema.columns.iter().map(|column| column.name.clone()).collect(),
                None => vec!["*".to_owned()],
            };
            context.sources.push(Source::ViewRows { index, columns });
        }
        Ok(Box::new(Selection { query, context, columns, target }))
    }
}

fn select_context(scope: RowScope<'_>, parameters: &Parameters) -> Context {
    let mut context = scope.context.clone();
    match &mut context.typed_parameters {
        Some(typed) => typed.is_written = true,
        None => context.parameters = parameters.to_json().unwrap_or_default(),
    }
    context
}

/// Returns the table with a second set of columns, for `EXCLUDED`.
fn with_excluded(table: &TablePlan) -> TablePlan {
    let mut both = table.clone();
    for (index, (mut column, declared)) in
        table.columns.iter().cloned().zip(&table.schema.columns).enumerate()
    {
        column.declared.name = excluded_name(index);
        Arc::make_mut(&mut both.schema)
            .columns
            .push(SchemaColumn::of_field(&column.declared.name, &declared.data_type));
        both.columns.push(column);
    }
    both
}
