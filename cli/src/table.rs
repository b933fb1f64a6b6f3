//! Draws tables in the style of the upstream tools.

use crate::text::plain;
use comfy_table::{Cell, Color, ContentArrangement, Row, Table, TableComponent, presets};

/// Colours for warning and error states.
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

/// Maximum length of a cell in characters. A configuration can have a million.
const MAX_CELL_CHARS: usize = 1000;

/// Truncates long text and appends its full length.
pub(crate) fn shortened(text: String) -> String {
    let Some(beginning) = text.char_indices().nth(MAX_CELL_CHARS).and_then(|(end, _)| text.get(..end)) else {
        return text;
    };
    format!("{beginning}… ({} characters; --json shows all)", text.chars().count())
}

/// Colours the states in a row. Colours appear only on a terminal.
fn coloured(row: &Row) -> Row {
    Row::from(row.cell_iter().map(|cell| {
        let text = shortened(plain(&cell.content()));
        match STATES.iter().find(|(state, _)| text.eq_ignore_ascii_case(state)) {
            Some((_, color)) => Cell::new(text).fg(*color),
            None => Cell::new(text),
        }
    }))
}

/// Wraps long cells to the terminal width. Output to a pipe, or to a terminal that reports width 0, is not wrapped.
fn arrangement(width: Option<u16>) -> ContentArrangement {
    match width {
        None | Some(0) => ContentArrangement::Disabled,
        Some(_) => ContentArrangement::Dynamic,
    }
}

/// An empty table with the standard borders.
pub(crate) fn framed() -> Table {
    let mut table = Table::new();
    table
        .load_preset(presets::ASCII_FULL_CONDENSED)
        .set_style(TableComponent::HeaderLines, '-')
        .set_style(TableComponent::MiddleHeaderIntersections, '+');
    table
}

/// Draws a table, escaping control characters.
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
