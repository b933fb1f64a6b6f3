//! Binds `INSERT`, `UPDATE` and `DELETE` without an outcome to change records, which release 0.7 applies too.

use super::change_record::{Change, Deferred, change_record};
use super::clauses::{Parameters, RowScope, Stored};
use super::row_expression::{CORRECTED_MARK, Clause, is_volatile};
use crate::binding::purpose::Purpose;
use crate::binding::scope::Binder;
use crate::logical::assignment::assign;
use crate::logical::equalities::candidates;
use crate::logical::select::WINDOW;
use crate::logical::table::{TablePlan, write_id};
use crate::syntax::ast;
use crate::syntax::table_change::{self, Body, Insert, Inserted};
use crate::values::Value;
use hstream_query::engine::{Action, Output, SqlError};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::collections::HashSet;

/// Maximum size of the records of one statement. Each key repeats the assignments.
const MAX_STATEMENT_BYTES: usize = 64 << 20;

/// The records of one statement.
struct Changes<'t> {
    table: &'t TablePlan,
    records: Vec<Output>,
    bytes: usize,
}

impl<'t> Changes<'t> {
    fn new(table: &'t TablePlan) -> Self {
        Changes { table, records: Vec::new(), bytes: 0 }
    }

    fn push(&mut self, key: &[Value<'static>], change: Change<'_>) -> Result<(), Fault> {
        let output = change_record(self.table, key, change)?;
        self.bytes += output.record.len();
        self.records.push(output);
        match self.bytes {
            ..=MAX_STATEMENT_BYTES => Ok(()),
            _ => Err(format!(
                "the changes of this statement have more than {} MiB: change fewer rows at once",
                MAX_STATEMENT_BYTES >> 20
            )
            .into()),
        }
    }

    fn finish(self) -> Action {
        Action::Insert { stream: self.table.name.clone(), records: self.records }
    }
}

impl Binder<'_> {
    /// Returns `None` if no records express the statement, so that it needs the table's owner.
    pub(super) fn change_records(
        &mut self,
        scope: RowScope<'_>,
        body: &Body,
    ) -> Result<Option<Action>, SqlError> {
        match body {
            Body::Insert(insert) => self.insert_rows(scope, insert),
            Body::Change(action) => self.change_rows(scope, action),
            Body::Truncate => Ok(None),
        }
    }

    fn insert_rows(&mut self, scope: RowScope<'_>, insert: &Insert) -> Result<Option<Action>, SqlError> {
        let (Inserted::Values(rows), table) = (&insert.rows, scope.table) else { return Ok(None) };
        let listed = self.inserted_columns(table, insert)?;
        let mut changes = Changes::new(table);
        for written in rows {
            let row = self.inserted_row(scope, listed.as_deref(), written)?;
            let key: Vec<Value<'static>> = table.key.iter().map(|column| row[*column].clone()).collect();
            let pushed = match &insert.conflict {
                None => changes.push(&key, Change::Upsert(&row)),
                Some((_, action)) => {
                    let scope = RowScope { excluded: Some(&row), ..scope };
                    let condition =
                        action.condition.as_ref().map(|text| self.row_text(scope, Clause::Where, text));
                    let Some(deferred) = self.deferred(scope, action, condition.transpose()?)? else {
                        return Ok(None);
                    };
                    changes.push(&key, Change::Update(Some(&row), &deferred))
                }
            };
            pushed.map_err(|why| self.error(written.0, why))?;
        }
        Ok(Some(changes.finish()))
    }

    /// Binds `UPDATE` or `DELETE` with a condition that gives the keys.
    fn change_rows(
        &mut self,
        scope: RowScope<'_>,
        action: &table_change::Action,
    ) -> Result<Option<Action>, SqlError> {
        let Some(text) = action.condition.as_ref().filter(|_| !action.reads_other_rows) else {
            return Ok(None);
        };
        let at = text.at;
        let table = scope.table;
        let condition = self.row_text(scope, Clause::Where, text)?;
        let fixed = condition.expression.clone().at(scope.now);
        let mut changes = Changes::new(table);
        let Some(keys) = candidates(&fixed, &table.key).filter(|_| !is_volatile(&fixed)) else {
            return Ok(None);
        };
        // A condition on the key alone is decided now.
        let is_decided = fixed.columns().iter().all(|column| table.key.contains(column));
        let Some(deferred) = self.deferred(scope, action, (!is_decided).then_some(condition))? else {
            return Ok(None);
        };
        let change = if action.assignments.is_empty() {
            Change::Delete(&deferred)
        } else {
            Change::Update(None, &deferred)
        };
        let mut seen = HashSet::new();
        let mut row = vec![Value::Null; table.columns.len()];
        for key in keys {
            let key = key
                .into_iter()
                .zip(&table.key)
                .map(|(value, column)| table.columns[*column].declared.fit(value));
            // No row has a key that does not fit.
            let Ok(key) = key.collect::<Result<Vec<_>, _>>() else { continue };
            let mut id = Vec::new();
            write_id(&mut id, &key);
            table.key.iter().zip(&key).for_each(|(column, value)| row[*column] = value.clone());
            let holds = !is_decided || fixed.holds(&row).map_err(|why| self.bind_error(at, why))?;
            if holds && seen.insert(id) {
                changes.push(&key, change).map_err(|why| self.error(at, why))?;
            }
        }
        Ok(Some(changes.finish()))
    }

    /// Checks that the results of a continuous `INSERT INTO table SELECT …` are rows of the table.
    pub(super) fn check_selected(&mut self, table: &TablePlan, select: &ast::Select) -> Result<(), SqlError> {
        let at = select.tokens.start;
        let (blocks, _) = self.query(select, Purpose::Stream)?;
        if let Some(name) =
            blocks.change_column.as_ref().filter(|name| table.schema.position(name, false).is_some())
        {
            let message = format!("{} has a column {name}: give CHANGE_COLUMN another name", table.name);
            return Err(self.bind_error(at, message));
        }
        let Some(names) = blocks.root.columns() else { return Ok(()) };
        let fills =
            |name: &String, column: usize| table.columns[column].declared.accepts_name(name.as_bytes());
        let is_known = |name: &&String| {
            table.change_column.as_ref() == Some(name)
                || (0..table.columns.len()).any(|column| fills(name, column))
        };
        let writes_deletions = blocks.change_column.is_some() && blocks.change_column != table.change_column;
        let missing = table.columns.iter().enumerate().find(|(index, column)| {
            column.declared.not_null
                // A deletion has no defaults.
                && (column.default.is_none() || (writes_deletions && table.key.contains(index)))
                && !names.iter().any(|name| fills(name, *index))
        });
        // Windowed groups always have their bounds.
        let mut chosen = names.iter().filter(|name| !WINDOW.contains(&name.as_str()));
        let problem = match (chosen.find(|name| !is_known(name)), missing) {
            (Some(name), _) => {
                SqlState::UndefinedColumn.fault(format!("{} has no column {name}", table.name))
            }
            (None, Some((_, column))) => {
                format!("the SELECT lacks the column {} of {}", column.declared.name, table.name).into()
            }
            (None, None) => return Ok(()),
        };
        Err(self.bind_error(at, format!("{problem}: results fill the columns by name, so name them with AS")))
    }

    /// Binds the clauses of a record. Returns `None` unless each copy of the table gets the same result.
    fn deferred(
        &mut self,
        scope: RowScope<'_>,
        action: &table_change::Action,
        condition: Option<Stored>,
    ) -> Result<Option<Deferred>, SqlError> {
        let columns = self.assigned_columns(scope.table, action)?;
        // Only the owner can report that a key would change.
        if columns.iter().any(|column| scope.table.key.contains(column)) {
            return Ok(None);
        }
        let mut deferred = Deferred::default();
        let mut parameters = Parameters::default();
        let mut uses_now = false;
        let mut is_repeatable = true;
        let mut keep = |stored: Stored| {
            uses_now |= stored.expression.uses_now();
            is_repeatable &=
                !stored.needs.later_functions && !stored.needs.is_long && !is_volatile(&stored.expression);
            parameters.add(stored.parameters);
            if stored.needs.corrections { format!("{CORRECTED_MARK}{}", stored.text) } else { stored.text }
        };
        deferred.condition = condition.map(&mut keep);
        for ((_, written), column) in action.assignments.iter().zip(columns) {
            if let Some(value) = self.assigned_literal(scope, column, written)? {
                deferred.values.push((column, value));
                continue;
            }
            let stored = self.assigned_expression(scope, column, &written.text)?;
            if stored.expression.columns().is_empty() {
                let constant = stored.expression.at(scope.now);
                let declared = &scope.table.columns[column].declared;
                let value = constant
                    .evaluate(&[])
                    .and_then(|value| declared.fit(assign(declared, value.into_owned())?));
                deferred.values.push((column, value.map_err(|why| self.bind_error(written.text.at, why))?));
            } else {
                deferred.expressions.push((column, keep(stored)));
            }
        }
        let now = uses_now.then_some(scope.now);
        Ok(is_repeatable.then(|| Deferred { parameters: parameters.to_json(), now, ..deferred }))
    }
}
