//! Finds and removes the option `DIALECT`, which must be known before a statement is parsed.
//!
//! The rest of the statement is valid in every release that has its dialect, so any node can take over a query that stores it.

use super::lexer;
use super::source::{Source, error_at};
use hstream_query::engine::{Dialect, SqlError};
use std::ops::Range;

const OPTION: &str = "DIALECT";

/// Returns the dialect that a statement chooses, and the statement without the option. Later tokens keep their line and column,
/// unless they only end the statement.
///
/// # Errors
/// The option names no dialect, or occurs twice.
pub(crate) fn take_dialect(text: &str) -> Result<Option<(Dialect, String)>, SqlError> {
    if !text.as_bytes().windows(OPTION.len()).any(|word| word.eq_ignore_ascii_case(OPTION.as_bytes())) {
        return Ok(None);
    }
    // In the first dialect, a comment continues after a carriage return, so the statement has other tokens.
    if text.contains('\r')
        && let Ok((_, source)) = lexer::tokens(text, false)
        && let first @ Ok(Some((Dialect::FIRST, _))) = take_from(&source)
    {
        return first;
    }
    // The parser reports a text that has no tokens in either dialect.
    let tokens = lexer::tokens(text, true).or_else(|_| lexer::tokens(text, false));
    tokens.map_or(Ok(None), |(_, source)| take_from(&source))
}

fn take_from(source: &Source<'_>) -> Result<Option<(Dialect, String)>, SqlError> {
    let refused = |token: usize, message: &str| error_at(source.text, source.range(token).start, message);
    let at = match occurrences(source)[..] {
        [] => return Ok(None),
        [at] => at,
        [_, second, ..] => return Err(refused(second, "DIALECT is given twice")),
    };
    let dialect = match (source.token(at + 2), source.token(at + 3)) {
        ("1", "," | ")") => Dialect::FIRST,
        ("2", "," | ")") => Dialect::STANDARD,
        _ => return Err(refused(at + 2, "DIALECT must be 1 or 2")),
    };
    let removed = match (source.token(at - 1), source.token(at + 3)) {
        ("(", ")") => at - 2..at + 4,
        ("(", _) => at..at + 4,
        _ => at - 1..at + 3,
    };
    Ok(Some((dialect, without(source, removed))))
}

/// Lists the positions of the option in each `WITH (…)` that is outside of parentheses.
fn occurrences(source: &Source<'_>) -> Vec<usize> {
    let is = |token: usize, word: &str| source.token(token).eq_ignore_ascii_case(word);
    // The options of a connector are its own configuration.
    if is(0, "CREATE") && is(2, "CONNECTOR") && (is(1, "SOURCE") || is(1, "SINK")) {
        return Vec::new();
    }
    let (mut found, mut depth, mut is_in_options) = (Vec::new(), 0_usize, false);
    for token in 0..source.ranges.len() {
        match source.token(token) {
            "(" | "[" | "{" => {
                if depth == 0 {
                    is_in_options = token > 1 && is(token - 1, "WITH") && is(token, "(");
                }
                depth += 1;
            }
            ")" | "]" | "}" => depth = depth.saturating_sub(1),
            _ => {}
        }
        let begins_option = is_in_options && depth == 1 && (is(token, "(") || is(token, ","));
        if begins_option && is(token + 1, OPTION) && is(token + 2, "=") {
            found.push(token + 1);
        }
    }
    found
}

/// Returns the text without some tokens, which are not its first.
fn without(source: &Source<'_>, tokens: Range<usize>) -> String {
    let (text, end) = (source.text, source.range(tokens.end - 1).end);
    if (tokens.end..source.ranges.len()).all(|token| matches!(source.token(token), ")" | ";" | "")) {
        return [&text[..source.range(tokens.start - 1).end], &text[end..]].concat();
    }
    let start = source.range(tokens.start).start;
    let blank = text[start..end].chars().map(|c| if c == '\n' { c } else { ' ' });
    text[..start].chars().chain(blank).chain(text[end..].chars()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_option_is_removed_from_any_list_of_options() {
        for (text, dialect, rest) in [
            ("SELECT a FROM s WITH (DIALECT = 1);", 1, "SELECT a FROM s;"),
            ("SELECT a FROM s -- b\n with(dialect=2)", 2, "SELECT a FROM s"),
            (
                "SELECT a FROM s WITH (TTL = f(1, 2), DIALECT = 1);",
                1,
                "SELECT a FROM s WITH (TTL = f(1, 2));",
            ),
            ("SELECT a FROM s WITH (DIALECT=1,\nTTL = 1);", 1, "SELECT a FROM s WITH (          \nTTL = 1);"),
            ("CREATE VIEW v WITH (DIALECT=1) AS SELECT", 1, "CREATE VIEW v                  AS SELECT"),
            ("CREATE STREAM c -- x\r junk (\nWITH (DIALECT = 1);", 1, "CREATE STREAM c;"),
            ("CREATE STREAM c -- x\r junk\nWITH (DIALECT = 1);", 1, "CREATE STREAM c;"),
            ("SELECT a -- x\rFROM s\nWITH (DIALECT = 2);", 2, "SELECT a -- x\rFROM s;"),
            ("INSERT INTO s (a) VALUES (1) WITH (DIALECT = 1);", 1, "INSERT INTO s (a) VALUES (1);"),
        ] {
            assert_eq!(take_dialect(text), Ok(Some((Dialect(dialect), rest.to_owned()))), "{text}");
        }
    }

    #[test]
    fn other_uses_of_the_word_are_not_the_option() {
        for text in [
            "SELECT dialect, f(a, dialect = 1) FROM s WHERE (dialect = 1)",
            "SELECT 'WITH (DIALECT = 1)' FROM s /* WITH (DIALECT = 1) */",
            "SELECT a FROM s WITH (TTL = f(1, dialect = 1))",
            "SELECT a FROM (SELECT a FROM s WITH (DIALECT = 1))",
            "CREATE SINK CONNECTOR c TO db WITH (dialect = 1);",
            "WITH (DIALECT = 1)",
            "SELECT ' WITH (DIALECT = 1)",
        ] {
            assert_eq!(take_dialect(text), Ok(None), "{text}");
        }
    }

    #[test]
    fn invalid_options_are_refused_with_their_position() {
        let error = |text| take_dialect(text).unwrap_err().to_string();
        for text in
            ["SELECT 1 WITH (DIALECT = 3)", "SELECT 1 WITH (DIALECT = 1 + 1)", "SELECT 1 WITH (DIALECT = "]
        {
            assert_eq!(error(text), "Parse exception at <line 1, column 26>: DIALECT must be 1 or 2");
        }
        assert!(error("SELECT 1 WITH (DIALECT = 1, DIALECT = 1)").ends_with("29>: DIALECT is given twice"));
    }
}
