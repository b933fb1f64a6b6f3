//! Binds the expressions of `UPDATE` and `DELETE` from the text that change records store.
//!
//! The statement and the table's operator both use this, so the operator accepts what the statement has checked.

use crate::binding::purpose::Purpose;
use crate::binding::scope::Binder;
use crate::expressions::{Expression, Operation};
use crate::logical::query::Blocks;
use crate::logical::select::{Item, Select};
use crate::logical::table::TablePlan;
use crate::syntax::check_stored_size;
use crate::syntax::text_cache::TextCache;
use crate::syntax::with_cursor;
use crate::values::record::Column;
use crate::values::{Types, Value};
use hstream_query::engine::feature::CORRECTIONS;
use hstream_query::engine::{Context, Release, Schema, SqlError};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use std::sync::Arc;

/// The place of an expression in its statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clause {
    Set,
    Where,
}

/// Begins the stored text of a clause that needs [`CORRECTIONS`]. Release 0.8 skips it as a comment, whereas it would
/// drop a change with a further field.
pub(super) const CORRECTED_MARK: &str = "/*0.9*/";

/// The features of a clause that depend on the release.
#[derive(Debug, Clone, Copy)]
pub(super) struct Needs {
    /// Whether release 0.7 lacks one of its functions.
    pub(super) later_functions: bool,
    pub(super) corrections: bool,
    /// Whether it is too long for a change record.
    pub(super) is_long: bool,
}

type Typed = (Expression, Types, Needs);

/// Binds an expression whose column numbers are those of the table.
///
/// # Errors
/// The text is invalid, or reads more than the columns of one row.
pub(crate) fn row_expression(
    table: &TablePlan,
    clause: Clause,
    text: &str,
    parameters: &str,
) -> Result<Expression, Fault> {
    let mut context = Context::latest().with_parameters(parameters);
    context.features.extend(text.starts_with(CORRECTED_MARK).then(|| CORRECTIONS.0.to_owned()));
    check_stored_size(text).map_err(|error| error.fault())?;
    match typed_row_expression(table, clause, text, context)? {
        (_, _, Needs { is_long: true, .. }) => Err("the expression is too long for a change record".into()),
        (expression, ..) => Ok(expression),
    }
}

/// Like [`row_expression`], with the types of an assigned value, and its needs.
pub(super) fn typed_row_expression(
    table: &TablePlan,
    clause: Clause,
    text: &str,
    context: Context,
) -> Result<Typed, Fault> {
    // The name of the result column cannot be that of a declared column.
    let (blocks, types) = match clause {
        Clause::Set => over_row(table, &format!("({text}\n) AS \"\t\""), "", context)?,
        Clause::Where => over_row(table, "1 AS \"\t\"", &format!(" WHERE ({text}\n)"), context)?,
    };
    let needs = Needs {
        is_long: check_stored_size(&blocks.root.select.query.text).is_err(),
        later_functions: blocks.newest_function.is_some_and(|(_, release)| release > Release::new(0, 7)),
        corrections: blocks.features.names_to_store().contains(CORRECTIONS.0),
    };
    let Select { columns, mut items, filter, .. } = blocks.root.select;
    let expression = match (clause, items.pop(), filter) {
        (Clause::Set, Some(Item::Field(_, value)), None) if items.is_empty() => value,
        (Clause::Where, _, Some((condition, _))) => condition,
        _ => return Err(format!("{text} is not one expression").into()),
    };
    Ok((renumbered(table, &columns, expression)?, types.first().copied().unwrap_or(Types::ANY), needs))
}

/// Like [`typed_row_expression`], from a cache, for a text without parameters. Replays rely on the same result each
/// time.
pub(super) fn cached_row_expression(
    table: &TablePlan,
    clause: Clause,
    text: &str,
    is_strict: bool,
    context: impl FnOnce() -> Context,
) -> Result<Typed, Fault> {
    // An entry keeps its schema alive, so the address identifies the columns.
    static BOUND: TextCache<(Result<Typed, Fault>, Arc<Schema>)> = TextCache::of_short_texts();
    let key = format!("{:p} {clause:?} {is_strict} {text}", table.schema);
    let bind = || (typed_row_expression(table, clause, text, context()), table.schema.clone());
    BOUND.get(&key, bind, |(bound, _)| bound.as_ref().is_ok_and(|bound| size(&bound.0) <= text.len())).0
}

/// The number of nodes and of bytes in constants. Binding can make both far larger than the text. A compiled call has
/// an unknown size.
pub(crate) fn size(expression: &Expression) -> usize {
    match expression {
        Expression::Constant(value) => 1 + value.text_bytes(),
        Expression::Column(_) => 1,
        Expression::Call { operation: Operation::Compiled(_), .. } => usize::MAX,
        Expression::Call { arguments, .. } => arguments.iter().map(size).fold(1, usize::saturating_add),
    }
}

/// Binds the items of `RETURNING`.
pub(super) fn row_items(
    table: &TablePlan,
    text: &str,
    context: Context,
) -> Result<Vec<(String, Expression)>, Fault> {
    let Select { columns, items, .. } = over_row(table, text, "", context)?.0.root.select;
    let items = items.into_iter().map(|item| match item {
        Item::Field(name, value) => Ok((name, renumbered(table, &columns, value)?)),
        Item::All | Item::Key(_) => Err("RETURNING cannot set @key".into()),
    });
    items.collect()
}

/// Like [`over_table`], for clauses that read one row.
fn over_row(
    table: &TablePlan,
    items: &str,
    clauses: &str,
    context: Context,
) -> Result<(Blocks, Vec<Types>), Fault> {
    let (blocks, types) = over_table(table, items, clauses, context).map_err(|error| error.fault())?;
    match blocks.is_simple() && blocks.root.select.grouping.is_none() {
        true => Ok((blocks, types)),
        false => Err("this clause reads one row, so it cannot have subqueries, aggregates or OVER".into()),
    }
}

/// Replaces the column numbers of a `SELECT` with those of the table.
fn renumbered(
    table: &TablePlan,
    columns: &[Column],
    mut expression: Expression,
) -> Result<Expression, Fault> {
    let mut unknown = None;
    expression.substitute(&mut |column| {
        let field = columns.get(column).and_then(|column| column.field());
        match field.and_then(|name| table.columns.iter().position(|known| known.declared.name == name)) {
            Some(index) => Expression::Column(index),
            None => {
                unknown = columns.get(column).map(|column| column.name());
                Expression::Constant(Value::Null)
            }
        }
    });
    match unknown {
        Some(name) => Err(SqlState::UndefinedColumn.fault(format!("{} has no column {name}", table.name))),
        None => Ok(expression),
    }
}

pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Binds `SELECT items FROM table`, followed by `clauses`. Also returns the types of the items.
pub(super) fn over_table(
    table: &TablePlan,
    items: &str,
    clauses: &str,
    mut context: Context,
) -> Result<(Blocks, Vec<Types>), SqlError> {
    context.schemas.insert(table.name.clone(), table.schema.clone());
    let text = format!("SELECT {items} FROM {}{clauses}", quoted(&table.name));
    with_cursor(&text, context.rules(), |cursor, source| {
        let select = cursor.select()?;
        cursor.end()?;
        let mut binder = Binder::new(source, &context)?;
        let (blocks, _) = binder.query(&select, Purpose::Read)?;
        Ok((blocks, binder.result.iter().map(|column| column.types).collect()))
    })
}

/// Whether an expression calls a function such as `RANDOM`.
pub(crate) fn is_volatile(expression: &Expression) -> bool {
    matches!(expression, Expression::Call { operation, arguments, .. }
        if operation.function().is_some_and(|function| function.is_volatile) || arguments.iter().any(is_volatile))
}
