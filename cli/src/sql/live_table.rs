//! A table that is drawn incrementally as rows arrive.

use super::column_order::ColumnOrder;
use crate::table::{framed, shortened, table};
use crate::text::plain;
use comfy_table::{Cell, CellAlignment, ColumnConstraint, Width};
use hstreamdb::{SqlValue, TypedRow};
use serde_json::Value as Json;
use unicode_width::UnicodeWidthStr as _;

/// Width of a column's padding and border.
const COLUMN_PADDING: usize = 3;
/// Minimum column width. If the terminal is too narrow for this, each row is drawn as its own table.
const MIN_COLUMN_WIDTH: usize = 8;

/// Draws rows as they arrive. When a value does not fit, its column grows and the header is redrawn.
#[derive(Debug, Default)]
pub(super) struct LiveTable {
    pub order: ColumnOrder,
    columns: Vec<Column>,
    /// The most recently drawn widths. Empty before the first row.
    widths: Vec<usize>,
}

#[derive(Debug)]
struct Column {
    name: String,
    /// The width without the terminal's limit.
    wanted: usize,
}

impl LiveTable {
    pub fn new(order: ColumnOrder) -> Self {
        LiveTable { order, ..LiveTable::default() }
    }

    /// Renders more rows for a terminal of the given width.
    pub fn rows(&mut self, rows: &[TypedRow], terminal: Option<usize>) -> String {
        if rows.is_empty() {
            return String::new();
        }
        let is_first = self.columns.is_empty();
        for (name, value) in rows.iter().flatten() {
            self.measure(name, width(&text_of(value)), is_first);
        }
        if is_first {
            self.columns.sort_by_cached_key(|column| self.order.position(&column.name));
        }
        let wanted: Vec<usize> = self.columns.iter().map(|column| column.wanted).collect();
        match shared(&wanted, terminal) {
            Some(widths) => self.draw(rows, widths),
            None => {
                self.widths.clear();
                rows.iter().map(|row| self.draw_alone(row) + "\n").collect()
            }
        }
    }

    /// The bottom border.
    pub fn end(&self) -> String {
        match self.widths.as_slice() {
            [] => String::new(),
            widths => {
                widths.iter().map(|width| format!("+{}", "-".repeat(width + 2))).collect::<String>() + "+\n"
            }
        }
    }

    fn measure(&mut self, name: &str, value: usize, is_first: bool) {
        match self.columns.iter_mut().find(|column| column.name == name) {
            // Leave room for later rows, so that the header is not redrawn for each one.
            Some(column) if value > column.wanted && !is_first => {
                column.wanted = value.max(column.wanted * 3 / 2).max(MIN_COLUMN_WIDTH);
            }
            Some(column) => column.wanted = column.wanted.max(value),
            None => {
                let wanted = value.max(width(&plain(name))).max(1);
                self.columns.push(Column { name: name.to_owned(), wanted });
            }
        }
    }

    fn draw(&mut self, rows: &[TypedRow], widths: Vec<usize>) -> String {
        let mut table = framed();
        let has_header = self.widths != widths;
        if has_header {
            table.set_header(self.columns.iter().map(|column| plain(&column.name)));
        }
        for row in rows {
            table.add_row(
                self.columns.iter().map(|column| cell(column.value_in(row).unwrap_or(&SqlValue::Null))),
            );
        }
        for (column, width) in table.column_iter_mut().zip(&widths) {
            let width = u16::try_from(width + 2).unwrap_or(u16::MAX);
            column.set_constraint(ColumnConstraint::Absolute(Width::Fixed(width)));
        }
        self.widths = widths;
        let drawn = table.to_string();
        // Omit the bottom border, because more rows may follow. Without a header, omit the top border too.
        let lines: Vec<&str> = drawn.lines().skip(usize::from(!has_header)).collect();
        let lines = lines.split_last().map_or(&[][..], |(_, lines)| lines);
        lines.iter().flat_map(|line| [*line, "\n"]).collect()
    }

    fn draw_alone(&self, row: &TypedRow) -> String {
        let fields = self
            .columns
            .iter()
            .filter_map(|column| Some([plain(&column.name), text_of(column.value_in(row)?)]));
        table(["Column", "Value"], fields)
    }
}

impl Column {
    fn value_in<'a>(&self, row: &'a TypedRow) -> Option<&'a SqlValue> {
        row.iter().find(|(name, _)| *name == self.name).map(|(_, value)| value)
    }
}

/// Divides the terminal width: narrow columns get what they need, and the others share the rest equally. `None` if it
/// is too narrow.
fn shared(wanted: &[usize], terminal: Option<usize>) -> Option<Vec<usize>> {
    let Some(terminal) = terminal else { return Some(wanted.to_vec()) };
    let mut left = terminal.checked_sub(COLUMN_PADDING * wanted.len() + 1)?;
    let mut sorted = wanted.to_vec();
    sorted.sort_unstable();
    let mut limit = usize::MAX;
    for (at, width) in sorted.iter().enumerate() {
        let share = left / (sorted.len() - at);
        if *width > share {
            limit = share;
            break;
        }
        left -= width;
    }
    (limit >= MIN_COLUMN_WIDTH).then(|| wanted.iter().map(|width| *width.min(&limit)).collect())
}

fn cell(value: &SqlValue) -> Cell {
    let cell = Cell::new(text_of(value));
    let is_number = matches!(value, SqlValue::Integer(_) | SqlValue::Float(_) | SqlValue::Decimal(_));
    if is_number { cell.set_alignment(CellAlignment::Right) } else { cell }
}

fn text_of(value: &SqlValue) -> String {
    let text = match (value, value.to_plain()) {
        (SqlValue::Decimal(digits), _) => return digits.clone(),
        (_, Json::Null) => return "NULL".to_owned(),
        (_, Json::String(text)) => plain(&text),
        (_, other) => plain(&other.to_string()),
    };
    // The width of a tab is not known.
    shortened(text.replace('\t', "    "))
}

fn width(text: &str) -> usize {
    text.lines().map(|line| line.width()).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn rows(json: Json) -> Vec<TypedRow> {
        let rows: Vec<hstreamdb::Row> = serde_json::from_value(json).unwrap();
        rows.into_iter()
            .map(|row| row.into_iter().map(|(name, value)| (name, value.into())).collect())
            .collect()
    }

    fn table_of(selected: &[&str]) -> LiveTable {
        LiveTable::new(ColumnOrder::new(selected.iter().map(|name| (*name).to_owned()).collect()))
    }

    #[test]
    fn rows_follow_each_other_below_one_header() {
        let mut table = table_of(&["line", "COUNT(*)"]);
        let first = table.rows(&rows(json!([{"COUNT(*)": 7, "line": "U2"}, {"COUNT(*)": null}])), Some(80));
        let expected = "\
+------+----------+
| line | COUNT(*) |
+------+----------+
| U2   |        7 |
| NULL | NULL     |
";
        assert_eq!(first, expected);
        assert_eq!(
            table.rows(&rows(json!([{"COUNT(*)": 12, "line": "流"}])), Some(80)),
            "| 流   |       12 |\n"
        );
        assert_eq!(table.end(), "+------+----------+\n");
        assert_eq!(table_of(&[]).end(), "");
    }

    #[test]
    fn columns_grow_with_a_new_header_and_with_room_for_more() {
        let mut table = table_of(&["n"]);
        table.rows(&rows(json!([{"n": 9}])), Some(80));
        let grown = "\
+----------+
| n        |
+----------+
|       10 |
";
        assert_eq!(table.rows(&rows(json!([{"n": 10}])), Some(80)), grown);
        assert_eq!(table.rows(&rows(json!([{"n": 12_345_678}])), Some(80)), "| 12345678 |\n");
        let drawn = table.rows(&rows(json!([{"n": 1, "new": true}])), Some(80));
        assert!(
            drawn.contains("| n        | new  |\n") && drawn.ends_with("|        1 | true |\n"),
            "{drawn}"
        );
    }

    #[test]
    fn sql_values_are_plain_and_decimals_keep_their_scale() {
        let row = json!([{"day": {"$date": "2026-01-05"}, "the price": {"$numberDecimal": "2.50"}}]);
        let drawn = table_of(&["the price", "day"]).rows(&rows(row), Some(80));
        assert!(drawn.ends_with("|      2.50 | 2026-01-05 |\n"), "{drawn}");
    }

    #[test]
    fn table_fits_the_terminal_width() {
        let long = "word ".repeat(40);
        let mut table = table_of(&["*"]);
        let drawn = table.rows(&rows(json!([{"a": 1, "b": long, "c": long}])), Some(50));
        assert!(drawn.lines().all(|line| line.width() == 50 || line.width() == 49), "{drawn}");
        assert_eq!(drawn.matches("word").count(), 80);
        // Values of the same length do not redraw the header.
        assert!(!table.rows(&rows(json!([{"a": 2, "b": long, "c": "x"}])), Some(50)).contains("---"));
        let alone = table.rows(&rows(json!([{"a": 3, "c": "x"}])), Some(20));
        assert!(alone.contains("| a      | 3") && alone.contains("| c      | x"), "{alone}");
        assert_eq!(table.end(), "");
    }

    #[test]
    fn narrow_columns_keep_their_full_width() {
        assert_eq!(shared(&[4, 100, 30], Some(70)), Some(vec![4, 28, 28]));
        assert_eq!(shared(&[4, 100, 30], None), Some(vec![4, 100, 30]));
        assert_eq!(shared(&[4, 5], Some(17)), Some(vec![4, 5]));
        assert_eq!(shared(&[100, 100], Some(20)), None);
        assert_eq!(shared(&[1; 50], Some(80)), None);
    }

    #[test]
    fn control_characters_are_not_printed() {
        let drawn = table_of(&[]).rows(&rows(json!([{"a\u{1b}": "\u{9b}2J\tx\r"}])), Some(80));
        assert!(!drawn.chars().any(|character| character.is_control() && character != '\n'), "{drawn:?}");
    }
}
