//! Binds the expressions of `UPDATE` and `DELETE` from the text that change records store.
//!
//! The statement and the table's operator both use this, so the operator accepts what the statement has checked.

use crate::binding::purpose::Purpose;
use crate::binding::scope::Binder;
use crate::expressions::Expression;
use crate::logical::query::Blocks;
use crate::logical::select::{Item, Select};
use crate::logical::table::TablePlan;
use crate::syntax::with_cursor;
use crate::values::{Types, Value};
use hstream_query::engine::{Context, SqlError};

/// The place of an expression in its statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clause {
    Set,
    Where,
}

/// Binds an expression whose column numbers are those of the table.
///
/// # Errors
/// The text is invalid, or reads more than the columns of one row.
pub(crate) fn row_expression(
    table: &TablePlan,
    clause: Clause,
    text: &str,
    parameters: &str,
) -> Result<Expression, String> {
    typed_row_expression(table, clause, text, parameters).map(|(expression, _)| expression)
}

/// Like [`row_expression`], with the types of an assigned value.
pub(super) fn typed_row_expression(
    table: &TablePlan,
    clause: Clause,
    text: &str,
    parameters: &str,
) -> Result<(Expression, Types), String> {
    // The name of the result column cannot be that of a declared column.
    let blocks = match clause {
        Clause::Set => typed_over_table(table, &format!("({text}\n) AS \"\t\""), "", parameters),
        Clause::Where => typed_over_table(table, "1 AS \"\t\"", &format!(" WHERE ({text}\n)"), parameters),
    };
    let (blocks, types) = blocks.map_err(|error| error.text)?;
    let is_simple = blocks.is_simple();
    let Select { columns, mut items, filter, grouping, .. } = blocks.root.select;
    let mut expression = match (clause, items.pop(), filter) {
        _ if !is_simple || grouping.is_some() => {
            return Err("a change of a table cannot have subqueries, aggregates or OVER".to_owned());
        }
        (Clause::Set, Some(Item::Field(_, value)), None) if items.is_empty() => value,
        (Clause::Where, _, Some((condition, _))) => condition,
        _ => return Err(format!("{text} is not one expression")),
    };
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
        Some(name) => Err(format!("{} has no column {name}", table.name)),
        None => Ok((expression, types)),
    }
}

/// Binds `SELECT items FROM table`, followed by `clauses`.
pub(super) fn over_table(
    table: &TablePlan,
    items: &str,
    clauses: &str,
    parameters: &str,
) -> Result<Blocks, SqlError> {
    typed_over_table(table, items, clauses, parameters).map(|(blocks, _)| blocks)
}

/// Like [`over_table`], with the types of the first item.
fn typed_over_table(
    table: &TablePlan,
    items: &str,
    clauses: &str,
    parameters: &str,
) -> Result<(Blocks, Types), SqlError> {
    let mut context = Context::latest().with_parameters(parameters);
    context.schemas.insert(table.name.clone(), table.schema.clone());
    let text = format!("SELECT {items} FROM \"{}\"{clauses}", table.name.replace('"', "\"\""));
    with_cursor(&text, context.rules(), |cursor, source| {
        let select = cursor.select()?;
        cursor.end()?;
        let mut binder = Binder::new(source, &context)?;
        let (blocks, _) = binder.query(&select, Purpose::Read)?;
        Ok((blocks, binder.result.first().map_or(Types::ANY, |column| column.types)))
    })
}

/// Whether an expression calls a function such as `RANDOM`.
pub(crate) fn is_volatile(expression: &Expression) -> bool {
    matches!(expression, Expression::Call { operation, arguments, .. }
        if operation.function().is_some_and(|function| function.is_volatile) || arguments.iter().any(is_volatile))
}
