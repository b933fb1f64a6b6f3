//! Finds and removes the options that the server applies: `DIALECT`, and those of [`ServerOptions`].
//!
//! The rest of the statement is valid in every release that has its dialect, so any node can take over a query that
//! stores it.

use super::lexer;
use super::long_insert::last_portion;
use super::source::Source;
use super::words::words_of;
use hstream_query::engine::{Dialect, Outline, ServerOptions, SqlError, StatePolicy};
use hstreamdb_proto::sql_error::SqlState;
use std::borrow::Cow;
use std::ops::Range;

const DIALECT: &str = "DIALECT";
const DIALECTS: [(&str, Dialect); 2] = [("1", Dialect::FIRST), ("2", Dialect::STANDARD)];
pub(crate) const HOLD_RECORDS: &str = "HOLD_RECORDS";
pub(super) const BOOLEANS: [(&str, bool); 2] = [("TRUE", true), ("FALSE", false)];
const POLICIES: [(&str, StatePolicy); 4] = [
    ("KEEP", StatePolicy::Keep),
    ("REBUILD", StatePolicy::Rebuild),
    ("DISCARD", StatePolicy::Discard),
    ("WARN", StatePolicy::Warn),
];

/// An option, and the statements that accept it.
pub(crate) struct ServerOption {
    pub(crate) name: &'static str,
    accepts: fn(&Source<'_>) -> bool,
    statements: &'static str,
}

const HOLD: ServerOption = ServerOption {
    name: HOLD_RECORDS,
    accepts: stores_query,
    statements: "a table, or for the whole of a query that fills a stream or a view",
};
const STRICT: ServerOption = ServerOption {
    name: "STRICT",
    accepts: |source| {
        stores_query(source) || changes_rows(source) || selects(source) || begins(source, &["VALUES"])
    },
    statements: "the whole of a SELECT, an INSERT, an UPDATE, a DELETE, a view, a query or a table",
};
const WAIT: ServerOption =
    ServerOption { name: "WAIT", accepts: changes_rows, statements: "INSERT, UPDATE, DELETE and TRUNCATE" };
const STATE: ServerOption = ServerOption {
    name: "STATE",
    accepts: |source| {
        [&["CREATE", "OR"][..], &["ALTER", "TABLE"], &["REFRESH"]].iter().any(|words| begins(source, words))
    },
    statements: "CREATE OR REPLACE, ALTER TABLE and REFRESH",
};
const CASCADE: ServerOption = ServerOption { name: "CASCADE", ..STATE };
const ONLINE: ServerOption = ServerOption { name: "ONLINE", ..STATE };
const SKIP_ERRORS: ServerOption = ServerOption {
    name: "SKIP_ERRORS",
    accepts: |source| may_skip_errors(source) || begins(source, &["RESUME", "QUERY"]),
    statements: "the whole of a SELECT or a view, and for RESUME QUERY",
};
const IF_NOT_EXISTS: ServerOption = ServerOption {
    name: "IF_NOT_EXISTS",
    accepts: |source| {
        (begins(source, &["CREATE"]) || stores_query(source)) && !begins(source, &["CREATE", "OR"])
    },
    statements: "CREATE without OR REPLACE, and INSERT … SELECT",
};
pub(crate) const SERVER_OPTIONS: [ServerOption; 8] =
    [HOLD, STRICT, WAIT, STATE, CASCADE, ONLINE, SKIP_ERRORS, IF_NOT_EXISTS];

impl ServerOption {
    /// The message for the option in a place that does not accept it.
    pub(crate) fn misplaced(&self) -> String {
        format!("{} is for {}", self.name, self.statements)
    }

    /// Removes the option from a text, and returns its value.
    fn take<T: Copy, const N: usize>(
        &self,
        text: &mut Cow<'_, str>,
        values: [(&str, T); N],
    ) -> Result<Option<T>, SqlError> {
        let Some(source) = mentions(text, self.name).then(|| tokenised(text)).flatten() else {
            return Ok(None);
        };
        if let Some(at) = occurrences(&source, self.name).first().filter(|_| !(self.accepts)(&source)) {
            return Err(source.error(*at, self.misplaced()));
        }
        let Some((value, rest)) = take_from(&source, self.name, values)? else { return Ok(None) };
        *text = rest.into();
        Ok(Some(value))
    }
}

/// Returns the dialect that a statement chooses, and the statement without the option. Later tokens keep their line and
/// column, unless they only end the statement.
///
/// # Errors
/// The option names no dialect, or occurs twice.
fn take_dialect(text: &str) -> Result<Option<(Dialect, String)>, SqlError> {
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

/// Like [`take_dialect`], for the other options.
///
/// # Errors
/// An option has an unknown value, occurs twice, or is not for this kind of statement.
fn take_options(text: &str) -> Result<Option<(ServerOptions, String)>, SqlError> {
    if !mentions(text, "WITH") {
        return Ok(None);
    }
    let mut rest = Cow::Borrowed(text);
    let options = ServerOptions {
        // These two are rendered last, and must leave no spaces in the stored text.
        online: ONLINE.take(&mut rest, BOOLEANS)?,
        skip_errors: SKIP_ERRORS.take(&mut rest, BOOLEANS)?,
        holds_records: HOLD.take(&mut rest, BOOLEANS)?,
        strict: STRICT.take(&mut rest, BOOLEANS)?,
        wait: WAIT.take(&mut rest, BOOLEANS)?,
        state: STATE.take(&mut rest, POLICIES)?,
        cascade: CASCADE.take(&mut rest, BOOLEANS)?,
        if_not_exists: IF_NOT_EXISTS.take(&mut rest, BOOLEANS)?,
        keeps_records: take_unlimited_duration(&mut rest),
    };
    Ok((options != ServerOptions::default()).then(|| (options, rest.into_owned())))
}

/// Removes `DURATION = UNLIMITED` from a `CREATE STREAM … AS`. The binder reads any other use of the option.
fn take_unlimited_duration(text: &mut Cow<'_, str>) -> Option<bool> {
    let source = mentions(text, "UNLIMITED").then(|| tokenised(text))??;
    let forms = [&["CREATE", "STREAM"][..], &["CREATE", "OR", "REPLACE", "STREAM"]];
    forms.iter().find(|words| begins(&source, words) && has_select(&source))?;
    let (value, rest) = take_from(&source, "DURATION", [("UNLIMITED", true)]).ok()??;
    *text = rest.into();
    Some(value)
}

/// # Errors
/// As [`take_dialect`] and [`take_options`].
pub(crate) fn outline(text: &str) -> Result<Outline, SqlError> {
    let (dialect, without_dialect) = take_dialect(text)?.unzip();
    let (options, without_options) = take_options(without_dialect.as_deref().unwrap_or(text))?.unzip();
    let Some(source) = &tokenised(text) else { return Ok(Outline::default()) };
    let tables = [&["DROP", "TABLE"][..], &["CREATE", "TABLE"], &["CREATE", "OR", "REPLACE", "TABLE"]];
    Ok(Outline {
        words: words_of(source),
        dialect,
        options: options.unwrap_or_default(),
        plain_text: without_options.or(without_dialect),
        tokens: source.ranges.len(),
        accepts_strict: (STRICT.accepts)(source),
        may_skip_errors: may_skip_errors(source),
        changes_rows: changes_rows(source),
        stores_query: stores_query(source),
        replaces: begins(source, &["CREATE", "OR"]),
        names_table: tables.iter().any(|words| begins(source, words)),
        has_start: !occurrences(source, "START").is_empty(),
    })
}

fn mentions(text: &str, option: &str) -> bool {
    text.as_bytes().windows(option.len()).any(|word| word.eq_ignore_ascii_case(option.as_bytes()))
}

/// The parser reports a text that has no tokens in either dialect.
fn tokenised(text: &str) -> Option<Source<'_>> {
    let standard = lexer::portion_tokens(text, last_portion(text).as_ref(), true);
    standard.or_else(|_| lexer::tokens(text, false)).ok().map(|(_, source)| source)
}

/// Whether a statement, or the subject of an `EXPLAIN`, begins with these words.
fn begins(source: &Source<'_>, words: &[&str]) -> bool {
    let first = usize::from(source.token(0).eq_ignore_ascii_case("EXPLAIN"));
    (first..).zip(words).all(|(token, word)| source.token(token).eq_ignore_ascii_case(word))
}

fn has_select(source: &Source<'_>) -> bool {
    (0..source.ranges.len()).any(|token| source.token(token).eq_ignore_ascii_case("SELECT"))
}

fn selects(source: &Source<'_>) -> bool {
    ["SELECT", "WITH", "(", "DESCRIBE", "DESC"].iter().any(|word| begins(source, &[word]))
        && has_select(source)
}

fn may_skip_errors(source: &Source<'_>) -> bool {
    let views = [
        &["CREATE", "VIEW"][..],
        &["CREATE", "MATERIALIZED", "VIEW"],
        &["CREATE", "OR", "REPLACE", "VIEW"],
        &["CREATE", "OR", "REPLACE", "MATERIALIZED", "VIEW"],
    ];
    selects(source) || views.iter().any(|words| begins(source, words))
}

fn stores_query(source: &Source<'_>) -> bool {
    let may_store = begins(source, &["CREATE"]) || begins(source, &["INSERT"]);
    ["TABLE", "TABLES"].iter().any(|kind| begins(source, &["CREATE", kind]))
        || (may_store && !is_connector(source) && has_select(source))
}

fn changes_rows(source: &Source<'_>) -> bool {
    ["INSERT", "UPDATE", "DELETE", "TRUNCATE"].iter().any(|word| begins(source, &[word]))
}

fn is_connector(source: &Source<'_>) -> bool {
    ["SOURCE", "SINK"].iter().any(|kind| begins(source, &["CREATE", kind, "CONNECTOR"]))
}

fn take_from<T: Copy, const N: usize>(
    source: &Source<'_>,
    option: &str,
    values: [(&str, T); N],
) -> Result<Option<(T, String)>, SqlError> {
    let at = match occurrences(source, option)[..] {
        [] => return Ok(None),
        [at] => at,
        [_, second, ..] => {
            return Err(
                source.error(second, SqlState::DuplicateColumn.fault(format!("{option} is given twice")))
            );
        }
    };
    let value = values.into_iter().find(|(word, _)| source.token(at + 2).eq_ignore_ascii_case(word));
    let (Some((_, value)), "," | ")") = (value, source.token(at + 3)) else {
        return Err(
            source.error(at + 2, format!("{option} must be {}", values.map(|(word, _)| word).join(" or ")))
        );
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
    if is_connector(source) {
        return Vec::new();
    }
    let mut found = Vec::new();
    let mut depth = 0_usize;
    let mut is_in_options = false;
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
    let text = source.text;
    let end = source.range(tokens.end - 1).end;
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
        let taken = |text: &str| take_options(&format!("{text} WITH (hold_records = true)"));
        let hold = ServerOptions { holds_records: Some(true), ..ServerOptions::default() };
        for text in ["INSERT INTO o SELECT a FROM s", "EXPLAIN CREATE TABLE t (a INT PRIMARY KEY) FROM s"] {
            assert_eq!(taken(text), Ok(Some((hold, text.to_owned()))));
        }
        for text in ["SELECT a FROM s EMIT CHANGES", "CREATE STREAM s"] {
            assert_eq!(taken(text).unwrap_err().text, HOLD.misplaced());
        }
        assert_eq!(taken("CREATE SINK CONNECTOR c TO db"), Ok(None));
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
