//! Finds the SQLSTATE and the position in the text of an engine's error.
//!
//! Only the text of an error passes between nodes and through the state of a view, and released programs rely on its form.

use hstreamdb_proto::parse::sql::{self, TokenKind};
use std::cmp::Reverse;

/// Each SQLSTATE, with the phrases that identify it. Of two phrases at one place, the earlier in this table decides.
///
/// `tests/postgresql/test_errors.py` reads this table, and requires a statement that causes each phrase.
const CODES: &[(&str, &[&str])] = &[
    ("22012", &["division by zero"]),
    ("21000", &["rows instead of one"]),
    ("23502", &["but the column is NOT NULL"]),
    ("42703", &["has no column ", "there is no column ", "a column needs a FROM", "expected a constant;"]),
    (
        "42P01",
        &[
            "FROM names no ",
            " here, so write ",
            "there is no table ",
            "there is no relation ",
            "is not the name of a relation",
        ],
    ),
    ("42P02", &["no value was given for the parameter"]),
    ("42702", &[" is ambiguous"]),
    ("42701", &[" is given twice", "two columns are called"]),
    ("42712", &[" twice: give one of them an alias", "WITH defines "]),
    (
        "42704",
        &[
            "there is no type ",
            "there is no window ",
            "is not the name of a type",
            "is not the name of a role",
            "is not the name of a setting",
        ],
    ),
    ("3F000", &["is not the name of a schema"]),
    ("22023", &["is not the name of a privilege"]),
    ("42803", &["must appear in GROUP BY", "aggregates are not allowed", "aggregates cannot be nested"]),
    ("42P20", &["OVER is allowed only", "runs before calls with OVER", "OVER cannot be nested"]),
    (
        "42P10",
        &[
            " takes a position from",
            "must be in the select list",
            "must begin with the values",
            "ON CONFLICT must name",
        ],
    ),
    (
        "42804",
        &["have no common type", "this expression is never", " takes a BOOLEAN", ", but this value is "],
    ),
    ("42846", &[" cannot be cast to "]),
    (
        "42883",
        &[
            "there is no function ",
            "is not the name of a function",
            " cannot be applied to ",
            " cannot be compared",
            "but its argument has the type",
            " argument, not ",
            " arguments, not ",
        ],
    ),
    ("2201W", &["LIMIT must be"]),
    ("2201X", &["OFFSET must be"]),
    ("2201B", &["(STRING) is not a regular expression"]),
    ("2201F", &["SQRT: there is no result for"]),
    ("22000", &["there is no result for"]),
    ("42P18", &[", so its type is unknown"]),
    ("22001", &["(STRING) does not fit VARCHAR", "(STRING) does not fit CHAR"]),
    (
        "22007",
        &[
            "(STRING) does not fit DATE",
            "(STRING) does not fit TIME",
            "(STRING) does not fit INTERVAL",
            "(STRING) is not a DATE",
            "(STRING) is not a TIME",
            "(STRING) is not an INTERVAL",
        ],
    ),
    ("22P02", &["(STRING) does not fit ", "(STRING) is not "]),
    (
        "22003",
        &[
            " does not fit ",
            " is out of range",
            " is too large",
            "small enough for",
            "digits of a DECIMAL",
            "too many digits",
        ],
    ),
    ("0A000", &[" not supported", " does not support ", " supported only "]),
];

/// The parts of `Bind exception at <line 1, column 8>: …`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Diagnosis<'a> {
    pub code: &'static str,
    pub message: &'a str,
    /// The position in bytes from the start of the statement.
    pub offset: Option<usize>,
}

impl<'a> Diagnosis<'a> {
    /// Reads the detail of an error with the class `InvalidQuerySql`.
    pub(crate) fn of(detail: &'a str, sql: &str) -> Diagnosis<'a> {
        let parts = detail
            .split_once(": ")
            .and_then(|(head, message)| Some((head.split_once(" exception")?, message)));
        let ((stage, place), message) = parts.unwrap_or((("", ""), detail));
        let offset = offset(place, sql);
        let quoted = quoted_at(offset.map_or("", |offset| &sql[offset..]));
        let is_static = matches!(stage, "Parse" | "Bind" | "Plan" | "Dialect");
        let is_only_quoted = quoted.iter().any(|(kind, text)| {
            (stage == "Parse" || matches!(kind, TokenKind::Quoted(_))) && after_value(text).is_some()
        });
        let found = match after_value(message).filter(|_| !is_only_quoted) {
            Some(complaint) => last_phrase(complaint),
            None if is_static => first_phrase(message, &quoted),
            None => last_phrase(message),
        };
        let code = found.unwrap_or(match stage {
            "Parse" => "42601",
            "Bind" if message.split(' ').nth(1) == Some("takes") => "42883",
            "Evaluation" => "22000",
            "Plan" | "Dialect" => "0A000",
            _ => "42000",
        });
        Diagnosis { code, message, offset }
    }
}

fn offset(place: &str, sql: &str) -> Option<usize> {
    let (line, column) = place.strip_prefix(" at <line ")?.strip_suffix('>')?.split_once(", column ")?;
    let before = |number: &str| number.parse::<usize>().ok()?.checked_sub(1);
    let start: usize = sql.split_inclusive('\n').take(before(line)?).map(str::len).sum();
    Some(start + sql[start..].chars().take(before(column)?).map(char::len_utf8).sum::<usize>())
}

/// Returns the strings and quoted names of an expression such as `a.b` at the start of `text`, with spaces for their quotes.
fn quoted_at(text: &str) -> Vec<(TokenKind, String)> {
    let quoted =
        sql::code(text).take(3).filter(|token| !matches!(token.kind, TokenKind::Word | TokenKind::Symbol));
    quoted.map(|token| (token.kind, token.text.replace(['"', '`', '\''], " "))).collect()
}

/// Cuts a message such as `abc (STRING) is not an INTEGER` after its value.
fn after_value(message: &str) -> Option<&str> {
    message.rmatch_indices(" (").map(|(start, _)| &message[start..]).find(|rest| {
        let complaint = rest[2..].trim_start_matches(|letter: char| letter.is_ascii_uppercase());
        complaint.starts_with(") is not ") || complaint.starts_with(") does not fit ")
    })
}

fn phrases() -> impl Iterator<Item = (&'static str, &'static str)> {
    CODES.iter().flat_map(|(code, phrases)| phrases.iter().map(move |phrase| (*code, *phrase)))
}

/// A message about a row has its keys, names and values first, and ends with the cause.
fn last_phrase(message: &str) -> Option<&'static str> {
    let found = phrases().filter_map(|(code, phrase)| Some((message.rfind(phrase)? + phrase.len(), code)));
    found.min_by_key(|(end, _)| Reverse(*end)).map(|(_, code)| code)
}

/// A message about the statement can begin with the text at its position, and has all other names after the cause.
fn first_phrase(message: &str, quoted: &[(TokenKind, String)]) -> Option<&'static str> {
    let own = phrases().filter(|(_, phrase)| !quoted.iter().any(|(_, text)| text.contains(phrase)));
    let found = own.filter_map(|(code, phrase)| Some((message.find(phrase)?, code)));
    found.min_by_key(|(start, _)| *start).map(|(_, code)| code)
}
