//! Finds and removes the options that the server stores beside a statement: `DIALECT` and `HOLD_RECORDS`.
//!
//! The rest of the statement is valid in every release that has its dialect, so any node can take over a query that stores it.

use super::lexer;
use super::source::{Source, error_at};
use hstream_query::engine::{Dialect, SqlError};
use std::ops::Range;

const DIALECT: &str = "DIALECT";
const DIALECTS: [(&str, Dialect); 2] = [("1", Dialect::FIRST), ("2", Dialect::STANDARD)];
pub(crate) const HOLD_RECORDS: &str = "HOLD_RECORDS";
pub(super) const BOOLEANS: [(&str, bool); 2] = [("TRUE", true), ("FALSE", false)];

/// Returns the dialect that a statement chooses, and the statement without the option. Later tokens keep their line and column,
/// unless they only end the statement.
///
/// # Errors
/// The option names no dialect, or occurs twice.
pub(crate) fn take_dialect(text: &str) -> Result<Option<(Dialect, String)>, SqlError> {
    if !mentions(text, DIALECT) {
        return Ok(None);
    }
    // In the first dialect, a comment continues after a carriage return, so the statement has other tokens.
    if text.contains('\r')
        && let Ok((_, source)) = lexer::tokens(text, false)
        && let first @ Ok(Some((Dialect::FIRST, _))) = take_from(&source, DIALECT, DIALECTS)
    {
        return first;
    }
    tokenised(text).map_or(Ok(None), |source| take_from(&source, DIALECT, DIALECTS))
}

/// Like [`take_dialect`], for `HOLD_RECORDS`. A statement that stores no query keeps the option, and the binder refuses it.
///
/// # Errors
/// The option is neither true nor false, or occurs twice.
pub(crate) fn take_hold_records(text: &str) -> Result<Option<(bool, String)>, SqlError> {
    let source = mentions(text, HOLD_RECORDS).then(|| tokenised(text)).flatten();
    source.filter(stores_query).map_or(Ok(None), |source| take_from(&source, HOLD_RECORDS, BOOLEANS))
}

fn mentions(text: &str, option: &str) -> bool {
    text.as_bytes().windows(option.len()).any(|word| word.eq_ignore_ascii_case(option.as_bytes()))
}

/// The parser reports a text that has no tokens in either dialect.
fn tokenised(text: &str) -> Option<Source<'_>> {
    lexer::tokens(text, true).or_else(|_| lexer::tokens(text, false)).ok().map(|(_, source)| source)
}

fn stores_query(source: &Source<'_>) -> bool {
    let is = |token: usize, word: &str| source.token(token).eq_ignore_ascii_case(word);
    let first = usize::from(is(0, "EXPLAIN"));
    (is(first, "CREATE") || is(first, "INSERT"))
        && (is(first + 1, "TABLE") || (0..source.ranges.len()).any(|token| is(token, "SELECT")))
}

fn take_from<T: Copy>(
    source: &Source<'_>,
    option: &str,
    values: [(&str, T); 2],
) -> Result<Option<(T, String)>, SqlError> {
    let refused = |token: usize, message: &str| error_at(source.text, source.range(token).start, message);
    let at = match occurrences(source, option)[..] {
        [] => return Ok(None),
        [at] => at,
        [_, second, ..] => return Err(refused(second, &format!("{option} is given twice"))),
    };
    let value = values.into_iter().find(|(word, _)| source.token(at + 2).eq_ignore_ascii_case(word));
    let (Some((_, value)), "," | ")") = (value, source.token(at + 3)) else {
        return Err(refused(at + 2, &format!("{option} must be {} or {}", values[0].0, values[1].0)));
    };
    let removed = match (source.token(at - 1), source.token(at + 3)) {
        ("(", ")") => at - 2..at + 4,
        ("(", _) => at..at + 4,
        _ => at - 1..at + 3,
    };
    Ok(Some((value, without(source, removed))))
}

/// Lists the positions of the option in each `WITH (…)` that is outside of parentheses.
fn occurrences(source: &Source<'_>, option: &str) -> Vec<usize> {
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
        if begins_option && is(token + 1, option) && is(token + 2, "=") {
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
    fn only_a_statement_that_stores_a_query_takes_a_hold() {
        let taken = |text: &str| take_hold_records(&format!("{text} WITH (hold_records = true)")).unwrap();
        for text in ["INSERT INTO o SELECT a FROM s", "EXPLAIN CREATE TABLE t (a INT PRIMARY KEY) FROM s"] {
            assert_eq!(taken(text), Some((true, text.to_owned())));
        }
        for text in ["SELECT a FROM s EMIT CHANGES", "CREATE STREAM s", "CREATE SINK CONNECTOR c TO db"] {
            assert_eq!(taken(text), None, "{text}");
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
