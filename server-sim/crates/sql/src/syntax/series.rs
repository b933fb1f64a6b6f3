//! Moves `GENERATE_SERIES` from the select list to `FROM`, so that it gives rows in strict mode.

use super::ast::{Item, Join, JoinKind, Rows, Select, Table};
use super::cursor::Cursor;
use hstream_query::engine::SqlError;

/// The name of the table and of its column.
pub(crate) const SERIES_VALUE: &str = "GENERATE_SERIES(…)";

impl Cursor<'_> {
    /// Adds the table for the first call. The binder reads that call as the table's column, and refuses all others.
    pub(super) fn move_series(&mut self, select: &mut Select) -> Result<(), SqlError> {
        let source = self.source;
        let is = |token: usize, word: &str| source.token(token).eq_ignore_ascii_case(word);
        let found = select.items.iter_mut().find_map(|item| {
            let Item::Named { value, alias } = item else { return None };
            let mut token = value.tokens.start;
            while value.tokens.contains(&token) && !(is(token, "GENERATE_SERIES") && is(token + 1, "(")) {
                let is_subquery = is(token, "(") && (is(token + 1, "SELECT") || is(token + 1, "WITH"));
                token = if is_subquery { source.after_parentheses(token) } else { token + 1 };
            }
            if value.tokens == (token..source.after_parentheses(token)) {
                alias.get_or_insert_with(|| "generate_series".to_owned());
            }
            value.tokens.contains(&token).then_some(token)
        });
        let (Some(at), end) = (found, self.at()) else { return Ok(()) };
        self.seek(at);
        let array = Box::new(self.call()?);
        self.seek(end);
        let tables = &mut select.from.get_or_insert_default().tables;
        if tables.iter().any(|table| matches!(table.rows, Rows::Unnest { is_item: true, .. })) {
            return Err(self.refused_at(
                at,
                "a select list cannot have both UNNEST and GENERATE_SERIES: move one to FROM",
            ));
        }
        let rows = Rows::Unnest { array, has_ordinal: false, is_item: true, is_series: true, is_call: false };
        let join = (!tables.is_empty()).then(|| Join::new(JoinKind::Inner));
        tables.push(Table { alias: Some(SERIES_VALUE.to_owned()), join, ..Table::new(at, rows) });
        Ok(())
    }
}
