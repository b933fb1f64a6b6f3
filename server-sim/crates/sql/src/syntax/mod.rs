//! Parses statements into syntax trees, without looking at their meaning.
//!
//! `sqlparser` parses expressions and types, with our `hooks`. The statements and the clauses of a `SELECT` are ours,
//! because streaming clauses such as `WINDOW`, `EMIT` and `WITH (…)` stand where `sqlparser` has no hooks.

mod alter;
pub(crate) mod ast;
mod catalog_names;
#[cfg(test)]
mod client_tests;
pub(crate) mod columns;
mod cursor;
mod from;
mod grouping_sets;
mod hooks;
mod index;
mod insert;
mod keywords;
mod lexer;
pub(crate) mod long_insert;
pub(crate) mod postgres_operators;
pub(crate) mod precision;
pub(crate) mod public_schema;
mod query;
mod select;
mod series;
mod server_options;
pub(crate) mod set_functions;
mod sets;
mod source;
pub(crate) mod spelling;
mod statement;
pub(crate) mod statement_ast;
pub(crate) mod subquery;
pub(crate) mod suggest;
pub(crate) mod table;
pub(crate) mod table_change;
pub(crate) mod text_cache;
mod unsupported;
mod view_columns;
pub(crate) mod words;

pub(crate) use cursor::Cursor;
pub(crate) use hooks::NEGATIVE_INDEX;
pub(crate) use insert::NEEDS_TABLE;
pub(crate) use keywords::interval_unit;
pub(crate) use lexer::check_stored_size;
pub(crate) use series::SERIES_VALUE;
pub(crate) use server_options::{HOLD_RECORDS, SERVER_OPTIONS, outline};
pub(crate) use source::{Source, position};
pub(crate) use unsupported::SUBQUERIES;

use crate::expressions::MAX_LEVELS;
use hooks::Hooks;
use hstream_query::engine::{Rules, SqlError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Stack space for one level of nesting, in the parser and in the binder.
const STACK_BYTES_PER_LEVEL: usize = if cfg!(debug_assertions) { 256 << 10 } else { 32 << 10 };
/// Stack space for each token. A chain of operators is a deep tree, which is dropped recursively.
const STACK_BYTES_PER_TOKEN: usize = 1 << 10;
/// More consecutive brackets than any valid expression has.
const MAX_BRACKETS: usize = 4 * MAX_LEVELS;

/// Calls `read` with a cursor at the start of a text, on a stack that is large enough. Syntax trees must not outlive
/// the call.
pub(crate) fn with_cursor<T>(
    text: &str,
    rules: Rules,
    read: impl FnOnce(&mut Cursor<'_>, &Source<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    with_portion(text, None, rules, read)
}

/// Like [`with_cursor`], for a portion of a long `INSERT`.
pub(crate) fn with_portion<T>(
    text: &str,
    portion: Option<&long_insert::Portion>,
    rules @ Rules { standard_syntax, .. }: Rules,
    read: impl FnOnce(&mut Cursor<'_>, &Source<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let (mut tokens, mut source) = lexer::portion_tokens(text, portion, standard_syntax)?;
    if rules.session.syntax {
        postgres_operators::merge(&mut tokens, &mut source);
    }
    check_brackets(&tokens, &source)?;
    keywords::mark_names(&mut tokens, rules);
    let stack = tokens.len().min(MAX_LEVELS + query::MAX_DEPTH) * STACK_BYTES_PER_LEVEL
        + tokens.len() * STACK_BYTES_PER_TOKEN;
    let hooks = Hooks::new(&tokens, rules);
    stacker::maybe_grow(stack, stack, || read(&mut Cursor::new(&hooks, tokens, &source, rules), &source))
}

/// Refuses a long chain such as `INT[][]...`. The library does not limit the depth of a type, and prints it
/// recursively.
fn check_brackets(tokens: &[TokenWithSpan], source: &Source<'_>) -> Result<(), SqlError> {
    let mut levels = 0;
    for (at, token) in tokens.iter().enumerate() {
        levels = match token.token {
            Token::RBracket => levels + 1,
            Token::LBracket | Token::Number(..) => levels,
            _ => 0,
        };
        if levels > MAX_BRACKETS {
            return Err(source.error(at, format!("this expression has more than {MAX_LEVELS} levels")));
        }
    }
    Ok(())
}

/// Like [`with_cursor`]. If `read` fails with `ALL` in `ALL -x` as a column, it is called again with the word as a
/// quantifier.
pub(crate) fn with_either_quantifier<T>(
    text: &str,
    rules: Rules,
    read: impl Fn(&mut Cursor<'_>, &Source<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let is_ambiguous = || {
        let (tokens, _) = lexer::tokens(text, true).ok()?;
        Some(keywords::has_signed_quantifier(&tokens))
    };
    match with_cursor(text, rules, &read) {
        Err(_) if rules.standard_syntax && !rules.signed_quantifiers && is_ambiguous() == Some(true) => {
            with_cursor(text, Rules { signed_quantifiers: true, ..rules }, read)
        }
        first => first,
    }
}
