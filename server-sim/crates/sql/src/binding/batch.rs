//! Binds the changes of a PostgreSQL session that come in parts: several sets of parameters, or the portions of a long
//! `INSERT`.
//!
//! The parts become one action, and so share their appends or their commit.

use super::parameter_values::ParameterValues;
use super::scope::Binder;
use crate::logical::table_change::{ChangeAction, ChangePlan, NewRows};
use crate::syntax::long_insert::{Portion, portions};
use crate::syntax::statement_ast::{self as ast, Insert};
use crate::syntax::table::TableStatement;
use crate::syntax::table_change::{Body, ChangeStatement};
use crate::syntax::{Cursor, with_cursor, with_portion};
use hstream_query::engine::{Action, Cause, Context, Repetition, SqlError, TypedParameters};
use hstream_query::step_limit;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum memory for the rows of one action.
pub(super) const MAX_BYTES: usize = 256 << 20;
/// Further statements are left to the next action after this time, which also bounds the size of their expressions.
pub(super) const MAX_DURATION: Duration = Duration::from_millis(10);

/// Returns `None` for a statement that has only one part.
pub(super) fn statement(text: &str, context: &Context) -> Option<Result<Action, SqlError>> {
    match &context.typed_parameters {
        Some(typed) if typed.sets.len() > 1 => Some(of_sets(text, context, typed)),
        _ if context.rules().session.long_inserts => Some(of_portions(text, context, &portions(text)?)),
        _ => None,
    }
}

fn of_sets(text: &str, context: &Context, typed: &TypedParameters) -> Result<Action, SqlError> {
    let mut context = context.clone();
    let repetition = typed.repetition;
    // The node that has forwarded a `COPY` keeps its plan to itself.
    if repetition == Repetition::Rows
        && let Some(action) = with_new_plan(text, &context, typed)
    {
        return Ok(action);
    }
    let mut sets = typed.sets.iter().cloned().map(TypedParameters::one);
    context.typed_parameters = sets.next();
    with_cursor(text, context.rules(), |cursor, source| {
        let change = Change::parse(cursor, &context)?;
        let mut binder = Binder::new(source, &context)?;
        let mut batch = Batch::default();
        let begun = Instant::now();
        batch.add(change.bind(&mut binder, &context)?, repetition)?;
        for set in sets {
            context.typed_parameters = Some(set);
            let added = ParameterValues::of_context(&context).and_then(|values| {
                binder.parameters = values;
                batch.add(change.bind(&mut binder, &context)?, repetition)
            });
            if repetition == Repetition::Statements && (added.is_err() || begun.elapsed() > MAX_DURATION) {
                break;
            }
            added?;
        }
        batch.action.ok_or_else(indivisible)
    })
}

fn with_new_plan(text: &str, context: &Context, typed: &TypedParameters) -> Option<Action> {
    let mut context = context.clone();
    context.typed_parameters = Some(TypedParameters::described(&typed.sets.first()?.types));
    context.attachment = super::describe(text, &context, &Default::default()).ok()?.plan;
    context.typed_parameters = Some(typed.clone());
    super::table::prepared_change(&context)
}

fn of_portions(text: &str, context: &Context, portions: &[Portion]) -> Result<Action, SqlError> {
    // The parameters are decoded once, and pass from binder to binder.
    let mut without_values = context.clone();
    without_values.typed_parameters = None;
    let mut batch = Batch::default();
    let mut parameters = ParameterValues::of_context(context)?;
    let now = Some(chrono::Utc::now());
    for portion in portions {
        parameters = with_portion(text, Some(portion), context.rules(), |cursor, source| {
            let mut change = Change::parse(cursor, context)?;
            let mut binder = Binder::new(source, &without_values)?;
            // The first portion gives the clauses.
            if let (Some(_), Change::Table(change)) = (&batch.action, &mut change)
                && let Body::Insert(insert) = &mut change.body
            {
                (insert.conflict, change.returning) = (None, None);
            }
            (binder.parameters, binder.now) = (parameters, now);
            batch.add(change.bind(&mut binder, context)?, Repetition::Rows).map(|()| binder.parameters)
        })?;
    }
    batch.action.ok_or_else(indivisible)
}

/// A syntax tree that can be bound repeatedly.
enum Change {
    Table(Box<ChangeStatement>),
    Stream(Insert),
}

impl Change {
    fn parse(cursor: &mut Cursor<'_>, context: &Context) -> Result<Change, SqlError> {
        if let Some(TableStatement::Change(change)) =
            cursor.table_statement(|name| context.tables.contains_key(name))?
        {
            return Ok(Change::Table(change));
        }
        let ast::Statement::Insert(insert) = cursor.statement()? else { return Err(indivisible()) };
        Ok(Change::Stream(insert))
    }

    fn bind(&self, binder: &mut Binder<'_>, context: &Context) -> Result<Action, SqlError> {
        match self {
            Change::Table(change) => binder.change(change, context)?.ok_or_else(indivisible),
            Change::Stream(insert) => binder.insert(insert),
        }
    }
}

#[derive(Default)]
struct Batch {
    action: Option<Action>,
    bytes: usize,
}

impl Batch {
    /// After an error, the action is as before.
    fn add(&mut self, part: Action, repetition: Repetition) -> Result<(), SqlError> {
        self.bytes += row_bytes(&part);
        if self.bytes > step_limit(MAX_BYTES) {
            return Err(Cause::Limit.error(format!(
                "the rows of this statement take more than {} MiB: insert fewer at once, or use COPY",
                step_limit(MAX_BYTES) >> 20
            )));
        }
        match (&mut self.action, part) {
            (first @ None, part) => *first = Some(part),
            (Some(Action::Insert { records, .. }), Action::Insert { records: more, .. }) => {
                records.extend(more)
            }
            (Some(Action::ChangeTable(all)), Action::ChangeTable(part))
                if all.reads_table || !part.reads_table =>
            {
                let plan = Arc::get_mut(&mut all.bound).and_then(|bound| bound.downcast_mut());
                let more = part.bound.downcast().ok().and_then(Arc::into_inner);
                plan.zip(more)
                    .and_then(|(plan, more)| extend(plan, more, repetition))
                    .ok_or_else(indivisible)?;
            }
            _ => return Err(indivisible()),
        }
        Ok(())
    }
}

fn extend(plan: &mut ChangePlan, mut more: ChangePlan, repetition: Repetition) -> Option<()> {
    if repetition == Repetition::Statements {
        // The server reads other sources only for the first statement.
        return more.selection().is_none().then(|| plan.further.push(more));
    }
    let (ChangeAction::Insert(NewRows::Values(rows), _), ChangeAction::Insert(NewRows::Values(more), _)) =
        (&mut plan.action, &mut more.action)
    else {
        return None;
    };
    rows.append(more);
    Some(())
}

fn row_bytes(action: &Action) -> usize {
    match action {
        Action::Insert { records, .. } => records.iter().map(|row| size_of_val(row) + row.record.len()).sum(),
        Action::ChangeTable(statement) => match statement.bound.downcast_ref() {
            Some(ChangePlan { action: ChangeAction::Insert(NewRows::Values(rows), _), .. }) => {
                rows.iter().flatten().map(|value| size_of_val(value) + value.text_bytes()).sum()
            }
            _ => 0,
        },
        _ => 0,
    }
}

fn indivisible() -> SqlError {
    Cause::Plan.error("only INSERT … VALUES can have this many rows")
}
