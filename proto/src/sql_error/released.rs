//! Decodes the texts that releases up to 0.8 send or have stored without their cause.
//!
//! This file is frozen: it describes those releases, so a new or reworded message never needs a change here.

use super::diagnosis::Position;
use super::state::SqlState;
use std::cmp::Reverse;

/// Each SQLSTATE, with the phrases that identify it. Of two phrases at one place, the earlier in this table decides.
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

/// Finds the position in a detail such as `Bind exception at <line 1, column 8>: …`. Upstream servers write it alike.
pub fn position(detail: &str) -> Option<Position> {
    let (head, _) = detail.split_once(": ")?;
    let (line, column) = head.split_once("<line ")?.1.split_once('>')?.0.split_once(", column ")?;
    line.parse().ok().zip(column.parse().ok())
}

/// Decodes the message about a row. It has its keys, names and values first, and ends with the cause.
pub fn row_failure(message: &str) -> Option<SqlState> {
    let message = after_value(message).unwrap_or(message);
    let found = phrases().filter_map(|(code, phrase)| Some((message.rfind(phrase)? + phrase.len(), code)));
    SqlState::of_code(found.min_by_key(|(end, _)| Reverse(*end))?.1)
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
