//! Gives syntax trees their meaning: resolves names, checks types and builds the [plan](crate::plan).
//!
//! A statement has the meaning of its dialect. The first dialect lacks the later syntax and the type checks, and keeps a few
//! readings that the standard dialect corrects. `docs/decisions/0050-sql-parser.md` lists them.

mod call;
mod expression;
mod grouping;
mod identity;
mod lists;
mod literal;
mod options;
mod scope;
mod select;
mod statement;
mod window;

use crate::plan::Select;
use crate::syntax::with_cursor;
use hstream_query::engine::{Command, Context, Dialect, Query, SqlError};
use scope::Binder;
pub(crate) use select::Purpose;

/// Parses and binds one statement.
pub(crate) fn statement(text: &str, context: &Context) -> Result<Command, SqlError> {
    let bind = |context: &Context| {
        with_cursor(text, context.dialect, |cursor, source| {
            let statement = cursor.statement()?;
            let mut binder = Binder::new(source, context)?;
            let command = binder.statement(statement)?;
            binder.check_parameters().map(|()| command)
        })
    };
    bind(context).map_err(|error| {
        if context.dialect >= Dialect::STANDARD {
            return error;
        }
        match bind(&Context::new(Dialect::STANDARD).with_parameters(context.parameters.as_str())) {
            Ok(_) => {
                let text = format!("the syntax here needs SQL dialect {}", Dialect::STANDARD.0);
                SqlError { class: SqlError::DIALECT, text, ..error }
            }
            Err(error) => error,
        }
    })
}

/// Binds the text of a query that [`statement()`] returned earlier.
pub(crate) fn select(query: &Query, context: &Context, purpose: Purpose) -> Result<Select, SqlError> {
    with_cursor(&query.text, context.dialect, |cursor, source| {
        let select = cursor.select()?;
        cursor.end()?;
        let purpose = if query.is_view { Purpose::View } else { purpose };
        Binder::new(source, context)?.select(*select, purpose).map(|(select, _)| select)
    })
}

/// Returns the name and the text of each result column.
pub(crate) fn columns(query: &Query, context: &Context) -> Result<Vec<(String, String)>, SqlError> {
    let plan = select(query, context, Purpose::Read)?;
    with_cursor(&query.text, context.dialect, |cursor, source| {
        Ok(select::described(&*cursor.select()?, source, &plan))
    })
}

/// Returns the identity of an aggregate or a `GROUP BY` value from its text in stored state.
pub(crate) fn identity_of(text: &str) -> Option<String> {
    let identity = with_cursor(text, Dialect::FIRST, |cursor, source| {
        let value = cursor.expression()?;
        cursor.end()?;
        Binder::new(source, &Context::new(Dialect::FIRST))?.stored_identity(&value)
    });
    identity.ok()
}

/// Binds an expression without columns, and without the checks that refuse an operation that always fails.
#[cfg(test)]
pub(crate) fn constant(text: &str) -> Result<crate::expression::Expression, SqlError> {
    with_cursor(text, Dialect::STANDARD, |cursor, source| {
        let value = cursor.expression()?;
        cursor.end()?;
        let mut binder = Binder::new(source, &Context::new(Dialect::STANDARD))?;
        binder.checks_types = false;
        binder.without_columns(&value).map(|bound| bound.expression)
    })
}

#[cfg(test)]
mod tests;
