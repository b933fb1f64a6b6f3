//! Tables as published tools draw them.

use crate::text::plain;
use comfy_table::{Cell, Color, ContentArrangement, Row, Table, TableComponent, presets};

/// States that need a look, and those that mean trouble.
const STATES: [(&str, Color); 8] = [
    ("running", Color::Green),
    ("ok", Color::Green),
    ("starting", Color::Yellow),
    ("unavailable", Color::Yellow),
    ("paused", Color::Yellow),
    ("dead", Color::Red),
    ("failed", Color::Red),
    ("problem", Color::Red),
];

/// Longest text of a cell in characters. A configuration can have a million.
const MAX_CELL_CHARS: usize = 1000;

/// The text, or its beginning and how long it is.
pub(crate) fn shortened(text: String) -> String {
    let Some(beginning) = text.char_indices().nth(MAX_CELL_CHARS).and_then(|(end, _)| text.get(..end)) else {
        return text;
    };
    format!("{beginning}… ({} characters; --json shows all)", text.chars().count())
}

/// A row whose states have colours; only a terminal gets them.
fn coloured(row: &Row) -> Row {
    Row::from(row.cell_iter().map(|cell| {
        let text = shortened(plain(&cell.content()));
        match STATES.iter().find(|(state, _)| text.eq_ignore_ascii_case(state)) {
            Some((_, color)) => Cell::new(text).fg(*color),
            None => Cell::new(text),
        }
    }))
}

/// Long cells are broken where a terminal is too narrow; programs get whole lines, and so do terminals that say their width is 0.
fn arrangement(width: Option<u16>) -> ContentArrangement {
    match width {
        None | Some(0) => ContentArrangement::Disabled,
        Some(_) => ContentArrangement::Dynamic,
    }
}

/// An empty table with the lines that all have.
pub(crate) fn framed() -> Table {
    let mut table = Table::new();
    table
        .load_preset(presets::ASCII_FULL_CONDENSED)
        .set_style(TableComponent::HeaderLines, '-')
        .set_style(TableComponent::MiddleHeaderIntersections, '+');
    table
}

/// Draws rows below headers, with control characters spelt out.
pub(crate) fn table<R: Into<Row>>(headers: impl Into<Row>, rows: impl IntoIterator<Item = R>) -> String {
    let mut table = framed();
    table.set_content_arrangement(arrangement(table.width()));
    let headers: Row = headers.into();
    table.set_header(headers.cell_iter().map(|cell| plain(&cell.content())));
    table.add_rows(rows.into_iter().map(|row| coloured(&row.into())));
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_without_a_width_gets_whole_lines() {
        assert!(matches!(arrangement(Some(0)), ContentArrangement::Disabled));
        assert!(matches!(arrangement(Some(80)), ContentArrangement::Dynamic));
    }

    #[test]
    fn headers_and_cells_have_no_control_characters() {
        let drawn = table(["\u{1b}[2J"], [["\u{9b}2J"]]);
        assert!(drawn.contains("\\u{1b}[2J") && drawn.contains("\\u{9b}2J"), "{drawn:?}");
    }

    #[test]
    fn long_cells_are_shortened() {
        let drawn = table(["a"], [["ü".repeat(MAX_CELL_CHARS)], ["ü".repeat(1_000_000)]]);
        assert_eq!(drawn.matches('ü').count(), 2 * MAX_CELL_CHARS);
        assert_eq!(drawn.matches("… (1000000 characters; --json shows all)").count(), 1);
    }

    #[test]
    fn a_table_has_a_box_around_it() {
        let drawn = table(["Server Id", "Address"], [["1", "127.0.0.1:6570"]]);
        let expected = "\
+-----------+----------------+
| Server Id | Address        |
+-----------+----------------+
| 1         | 127.0.0.1:6570 |
+-----------+----------------+";
        assert_eq!(drawn, expected);
    }
}
