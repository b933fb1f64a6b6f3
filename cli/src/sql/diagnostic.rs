//! Reports failed statements.

use super::statement::Statement;
use crate::show::Show;
use crate::text::plain;
use anstream::eprintln;
use anyhow::Error;
use hstreamdb_proto::sql_error::{Position, with_position};
use std::fmt::Write as _;
use unicode_width::UnicodeWidthChar as _;

/// Maximum length of an excerpt, and the number of characters shown before the error position.
const MAX_EXCERPT_CHARS: usize = 100;
const LEADING_CHARS: usize = 60;

/// Prints the error on stderr. Text output includes the failing line, with a marker at the position that the server
/// reports.
pub(super) fn report(error: &Error, statement: &Statement, show: Show) {
    let (text, location) = message(error, statement);
    if show.json {
        let mut json = crate::error::as_json(error);
        if let Some(fields) = json.get_mut("error").and_then(serde_json::Value::as_object_mut) {
            fields.insert("message".into(), text.into());
            if let Some((line, column)) = location.map(|position| in_input(position, statement)) {
                fields.insert("position".into(), serde_json::json!({"line": line, "column": column}));
            }
        }
        eprintln!("{json}");
        return;
    }
    let mut text = format!("hstream: {}", plain(&text));
    if let Some((line, column)) = location {
        let line = statement.text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
        let _ = write!(text, "\n{}", marked(line, column));
    }
    eprintln!("{text}");
}

/// Returns the message with its position in the input, and the position within the statement if the server reports one.
fn message(error: &Error, statement: &Statement) -> (String, Option<(usize, usize)>) {
    let input = statement.input.as_deref();
    if let Some(error) = error.downcast_ref::<hstreamdb::Error>()
        && let Some(position) = error.position()
    {
        let detail = error.extra().and_then(|extra| extra.as_str()).unwrap_or(error.message());
        let input = input.map(|input| format!("{input}: ")).unwrap_or_default();
        return (input + &with_position(detail, position, in_input(position, statement)), Some(position));
    }
    let location = match input {
        Some(input) => format!("{input}: line {}: ", statement.line),
        None if statement.line > 1 => format!("line {}: ", statement.line),
        None => String::new(),
    };
    (format!("{location}{}", crate::error::message(error)), None)
}

/// Converts a position in a statement to one in its input.
fn in_input((line, column): Position, statement: &Statement) -> Position {
    let first = if line == 1 { statement.column } else { 1 };
    (statement.line.saturating_add(line.saturating_sub(1)), first.saturating_add(column.saturating_sub(1)))
}

/// Formats a line with a marker under one column. A long line is cut to the part around it.
fn marked(line: &str, column: usize) -> String {
    let before = column.saturating_sub(1);
    let length = line.chars().count();
    let start = if length > MAX_EXCERPT_CHARS { before.saturating_sub(LEADING_CHARS) } else { 0 };
    let part = |from: usize, to: usize| plain(&line.chars().skip(from).take(to - from).collect::<String>());
    let (left, right) =
        (part(start, before.max(start)), part(before, length.min(start + MAX_EXCERPT_CHARS).max(before)));
    let cut = |is_cut: bool| if is_cut { "…" } else { "" };
    let begins = cut(start > 0);
    let ends = cut(length > start + MAX_EXCERPT_CHARS);
    let blanks = left.chars().map(|character| match character {
        '\t' => "\t".to_owned(),
        character => " ".repeat(character.width().unwrap_or(0)),
    });
    let blanks: String = begins.chars().map(|_| " ".to_owned()).chain(blanks).collect();
    format!("{begins}{left}{right}{ends}\n{blanks}^")
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb::ErrorKind;

    fn statement(input: Option<&str>) -> Statement {
        let text = "SELECT a,\n  流 b FORM s".to_owned();
        Statement { text, line: 12, column: 15, input: input.map(Into::into) }
    }

    fn refused(message: &str) -> Error {
        hstreamdb::Error::new(ErrorKind::InvalidArgument, "execute query").with_message(message).into()
    }

    #[test]
    fn error_positions_are_relative_to_the_input() {
        let said = |text: &str, input| message(&refused(text), &statement(input));
        assert_eq!(
            [(2, 7), (1, 8)].map(|position| in_input(position, &statement(None))),
            [(13, 7), (12, 22)]
        );
        for odd in ["no such view", "the value <line 1, column 2>: no"] {
            let (text, location) = said(odd, Some("a.sql"));
            assert_eq!(
                (text.starts_with("a.sql: line 12: execute query: "), location),
                (true, None),
                "{text}"
            );
        }
    }

    #[test]
    fn caret_aligns_with_the_error_column() {
        assert_eq!(marked("  流 b FORM s", 7), "  流 b FORM s\n       ^");
        assert_eq!(marked("\ta b", 4), "\ta b\n\t  ^");
        assert_eq!(marked("a\u{1b}b", 3), "a\\u{1b}b\n       ^");
        assert_eq!(marked("ab", 3), "ab\n  ^");
        assert_eq!(marked("", 0), "\n^");
        // A server may report a position beyond the end of the line.
        assert!(marked("ab", 1_000).starts_with("ab\n"));
    }

    #[test]
    fn long_lines_are_cut_to_an_excerpt() {
        let line = format!("{}X{}", "a".repeat(200), "b".repeat(200));
        let shown = marked(&line, 201);
        let (part, mark) = shown.split_once('\n').unwrap();
        assert_eq!(part.chars().count(), MAX_EXCERPT_CHARS + 2);
        assert_eq!(part.chars().position(|character| character == 'X'), Some(mark.len() - 1));
        assert!(part.starts_with('…') && part.ends_with('…'), "{part}");
    }
}
