//! Parses statements into syntax trees, without looking at their meaning.
//!
//! `sqlparser` parses expressions and types, with our `hooks`. The statements and the clauses of a `SELECT` are ours,
//! because streaming clauses such as `WINDOW`, `EMIT` and `WITH (…)` stand where `sqlparser` has no hooks.

mod alter;
pub(crate) mod ast;
#[cfg(test)]
mod client_tests;
pub(crate) mod columns;
mod cursor;
mod from;
mod grouping_sets;
mod hooks;
mod insert;
mod keywords;
mod lexer;
mod query;
mod select;
mod server_options;
mod sets;
mod source;
mod statement;
pub(crate) mod statement_ast;
pub(crate) mod subquery;
pub(crate) mod suggest;
pub(crate) mod table;
mod unsupported;
mod view_columns;

pub(crate) use keywords::interval_unit;
pub(crate) use server_options::{HOLD_RECORDS, take_dialect, take_hold_records};
pub(crate) use source::{Source, position};
pub(crate) use unsupported::SUBQUERIES;

use crate::expressions::MAX_LEVELS;
use cursor::Cursor;
use hooks::Hooks;
use hstream_query::engine::SqlError;
use hstream_query::internal::Rules;

/// Stack space for one level of nesting, in the parser and in the binder.
const STACK_BYTES_PER_LEVEL: usize = if cfg!(debug_assertions) { 256 << 10 } else { 32 << 10 };
/// Stack space for each token. A chain of operators is a deep tree, which is dropped recursively.
const STACK_BYTES_PER_TOKEN: usize = 1 << 10;

/// Calls `read` with a cursor at the start of a text, on a stack that is large enough. Syntax trees must not outlive the call.
pub(crate) fn with_cursor<T>(
    text: &str,
    Rules { standard_syntax, .. }: Rules,
    read: impl FnOnce(&mut Cursor<'_>, &Source<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let (mut tokens, source) = lexer::tokens(text, standard_syntax)?;
    keywords::mark_names(&mut tokens, standard_syntax);
    let stack = tokens.len().min(MAX_LEVELS + query::MAX_DEPTH) * STACK_BYTES_PER_LEVEL
        + tokens.len() * STACK_BYTES_PER_TOKEN;
    let hooks = Hooks::new(&tokens, standard_syntax);
    stacker::maybe_grow(stack, stack, || read(&mut Cursor::new(&hooks, tokens, &source), &source))
}
