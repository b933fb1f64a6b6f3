//! Reads texts.
//!
//! Differences from the published grammar, all of which take more texts than it: a keyword is a name wherever it cannot be a keyword;
//! arrays are also `[1, 2]`; `->` and its kin bind as tightly as `::`; there are `/`, `%`, `IN` and `IS NULL`. `GROUP BY` takes expressions and
//! names of results, and may be left out beside aggregates. Windows take a column as time, and `EMIT FINAL` gives their last results only.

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

/// Reads one statement, which ends with a semicolon.
pub(crate) fn statement(text: &str) -> Result<Statement, SqlError> {
    let mut parser = Parser::new(text)?;
    let statement = parser.statement()?;
    parser.end()?;
    Ok(statement)
}

/// Reads a query again that an earlier call has read.
pub(crate) fn select(query: &Query) -> Result<Select, SqlError> {
    let mut parser = Parser { is_view: query.is_view, ..Parser::new(&query.text)? };
    let select = parser.select(Options::default())?;
    match parser.peek() {
        Token::End => Ok(select),
        _ => Err(parser.unexpected()),
    }
}

/// Reads an expression without columns.
#[cfg(test)]
pub(crate) fn constant(text: &str) -> Result<crate::expression::Expression, SqlError> {
    Parser::new(text)?.constant()
}

#[cfg(test)]
mod tests;
