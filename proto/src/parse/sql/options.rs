//! Adds an option to the `WITH (…)` at the end of a statement.

use super::token::{Token, code};

/// Returns the statement with `name = value` among its final options, unless they set `name` already. The text before
/// the new option keeps its positions.
pub fn with_option(sql: &str, name: &str, value: &str) -> String {
    let mut tokens: Vec<Token<'_>> = code(sql).collect();
    while tokens.pop_if(|token| token.is(";")).is_some() {}
    let Some(last) = tokens.last() else { return sql.to_owned() };
    let sets_name = |pair: &[Token<'_>]| matches!(pair, [key, sign] if key.is(name) && sign.is("="));
    let (position, addition) = match final_options(&tokens) {
        Some(options) if options.windows(2).any(sets_name) => return sql.to_owned(),
        Some([]) => (last.start, format!("{name} = {value}")),
        Some(_) => (last.start, format!(", {name} = {value}")),
        None => (last.start + last.text.len(), format!(" WITH ({name} = {value})")),
    };
    let mut text = sql.to_owned();
    text.insert_str(position, &addition);
    text
}

/// Whether a `WITH (…)` outside of other parentheses sets the option. Its name may be quoted, as for a connector.
pub fn sets_option(sql: &str, name: &str) -> bool {
    let tokens: Vec<Token<'_>> = code(sql).collect();
    let mut depth = 0_i64;
    let mut in_options = false;
    tokens.iter().zip(tokens.iter().skip(1)).any(|(token, next)| {
        depth += i64::from(token.is("(")) - i64::from(token.is(")"));
        if depth == 0 {
            in_options = token.is("WITH") && next.is("(");
        }
        in_options && next.is("=") && token.text.trim_matches(['"', '`', '\'']).eq_ignore_ascii_case(name)
    })
}

/// Returns the tokens between the parentheses of a final `WITH (…)`.
fn final_options<'a, 'b>(tokens: &'b [Token<'a>]) -> Option<&'b [Token<'a>]> {
    let (_, inner) = tokens.split_last().filter(|(last, _)| last.is(")"))?;
    let mut depth = 1_i64;
    let opening = inner.iter().rposition(|token| {
        depth += i64::from(token.is(")")) - i64::from(token.is("("));
        depth == 0
    })?;
    inner.get(opening.checked_sub(1)?).filter(|word| word.is("WITH"))?;
    inner.get(opening + 1..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_is_not_an_option() {
        assert!(sets_option("SELECT a FROM s WITH (B = (1), start = 2);", "START"));
        assert!(sets_option("CREATE SINK CONNECTOR c TO t WITH (\"start\" = 2)", "START"));
        assert!(!sets_option("WITH t AS (SELECT start = 1) SELECT (start = 2) WITH (B = 1)", "START"));
    }

    #[test]
    fn an_option_joins_the_final_options_and_replaces_none() {
        for (sql, expected) in [
            ("SELECT f(a); -- end", "SELECT f(a) WITH (S = 1); -- end"),
            ("WITH t AS (SELECT 1) (SELECT s = 2)", "WITH t AS (SELECT 1) (SELECT s = 2) WITH (S = 1)"),
            ("SELECT a with (B = ('s = 2'))", "SELECT a with (B = ('s = 2'), S = 1)"),
            ("SELECT a WITH (B = 2, s = 0);", "SELECT a WITH (B = 2, s = 0);"),
            (")", ") WITH (S = 1)"),
            (";", ";"),
        ] {
            assert_eq!(with_option(sql, "S", "1"), expected);
        }
    }
}
