//! Explains an error that a statement has only because of its dialect.

use crate::syntax::with_cursor;
use hstream_query::engine::{Action, Context, SqlError};

/// Returns the error to report for a statement that `bind` has refused.
pub(super) fn explain(
    error: SqlError,
    text: &str,
    context: &Context,
    bind: impl Fn(&str, &Context) -> Result<Action, SqlError>,
) -> SqlError {
    if context.rules().standard_syntax {
        return error;
    }
    let parses = |text: &str, context: &Context| {
        with_cursor(text, context.rules(), |cursor, _| cursor.statement().map(drop)).is_ok()
    };
    let terminated = format!("{text}\n;");
    let is_parsed = parses(text, context);
    let latest = Context::latest().with_parameters(context.parameters.as_str());
    let text = match bind(text, &latest) {
        _ if !is_parsed && bind(&terminated, context).is_ok() => {
            format!("SQL dialect {} needs a \";\" at the end of a statement", context.dialect.0)
        }
        // An objection to the meaning in the standard dialect must not hide syntax that this dialect lacks.
        Err(error) if parses(&terminated, context) || is_parsed || !parses(text, &latest) => return error,
        _ => format!("the syntax here needs SQL dialect {}", latest.dialect.0),
    };
    SqlError { class: SqlError::DIALECT, text, ..error }
}
