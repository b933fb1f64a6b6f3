//! The SQL parser.
//!
//! It accepts a superset of the upstream grammar:
//!
//! - A keyword is a name wherever it cannot be a keyword.
//! - Arrays can also be written as `[1, 2]`.
//! - `->` and the related operators bind as tightly as `::`.
//! - `/`, `%`, `IN` and `IS NULL` are supported.
//! - `GROUP BY` accepts expressions and result column names, and is optional with aggregates.
//! - Windows accept a time column, and `EMIT FINAL` emits only their final results.

mod ast;
mod cursor;
mod expression;
mod from;
mod grouping;
mod lexer;
mod select;
mod statement;

pub(crate) use ast::{Grouping, Item, Select};
pub(crate) use cursor::{call, nearest};

use cursor::Parser;
use hstream_query::engine::{Options, Query, SqlError, Statement};
use lexer::Token;

/// Parses one statement, which must end with a semicolon.
pub(crate) fn statement(text: &str) -> Result<Statement, SqlError> {
    let mut parser = Parser::new(text)?;
    let statement = parser.statement()?;
    parser.end()?;
    Ok(statement)
}

/// Parses the text of a query that [`statement()`] returned earlier.
pub(crate) fn select(query: &Query) -> Result<Select, SqlError> {
    let mut parser = Parser { is_view: query.is_view, ..Parser::new(&query.text)? };
    let select = parser.select(Options::default())?;
    match parser.peek() {
        Token::End => Ok(select),
        _ => Err(parser.unexpected()),
    }
}

/// Parses an expression without columns.
#[cfg(test)]
pub(crate) fn constant(text: &str) -> Result<crate::expression::Expression, SqlError> {
    Parser::new(text)?.constant()
}

#[cfg(test)]
mod tests;
