//! Inspects the first rows of a CSV table to detect the delimiter and locate the header.

use csv::{ByteRecord, Position, ReaderBuilder, Terminator};
use std::io::Read as _;

/// Candidate delimiters for the first line.
const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];

/// Candidates if the first line has no delimiter. `|` is excluded because it more often separates values within a cell.
const FALLBACK_DELIMITERS: [u8; 3] = [b',', b';', b'\t'];

/// Number of rows to inspect, enough to get past titles and notes above a table.
const MAX_INSPECTED_ROWS: usize = 20;

/// The most frequent unquoted delimiter in the first line, or `None` if there is none.
pub(super) fn delimiter(start: &[u8]) -> Option<u8> {
    let mut quoted = false;
    let mut counts = [0; DELIMITERS.len()];
    for byte in start {
        match byte {
            b'"' => quoted = !quoted,
            b'\n' | b'\r' if !quoted => break,
            _ if quoted => {}
            byte => {
                for (count, _) in counts.iter_mut().zip(DELIMITERS).filter(|(_, known)| known == byte) {
                    *count += 1;
                }
            }
        }
    }
    let most = counts.iter().zip(DELIMITERS).rev().max_by_key(|(count, _)| **count);
    most.filter(|(count, _)| **count > 0).map(|(_, delimiter)| delimiter)
}

/// Checks for a title above the header. `start` begins at `line` and has LF line endings. Without a delimiter, the
/// common ones are tried.
///
/// # Errors
/// The first row has fewer columns than the table below it. The message suggests `--header` values.
pub(super) fn check(start: &[u8], line: u64, delimiter: Option<u8>) -> Result<(), String> {
    let tried = delimiter.as_ref().map_or(&FALLBACK_DELIMITERS[..], std::slice::from_ref);
    let found = tried.iter().find_map(|tried| Some((*tried, names_below(&rows(start, line, *tried))?)));
    let Some((delimiter, [(first, title), (below, names)])) = found else { return Ok(()) };
    let columns = if title == 1 { "column" } else { "columns" };
    let between = char::from(delimiter);
    Err(format!(
        "line {first} has {title} {columns}, but line {below} has {names} with {between:?} between them: add --header {below} if the \
         names of the columns are in line {below}, or --header {first} if they are in line {first}"
    ))
}

/// Returns the line of a header that has only names of columns, if all rows above it are narrower and the first names
/// no column. The other arguments are those of [`check`].
pub(super) fn below_title(
    start: &[u8],
    line: u64,
    delimiter: Option<u8>,
    is_column: impl Fn(&str) -> bool,
) -> Option<u64> {
    delimiter.as_ref().map_or(&DELIMITERS[..], std::slice::from_ref).iter().find_map(|delimiter| {
        let mut widest = 0;
        for (line, row) in rows(start, line, *delimiter) {
            let cells = row.iter().map(|cell| String::from_utf8_lossy(cell).trim().to_owned());
            let cells: Vec<String> = cells.filter(|cell| !cell.is_empty()).collect();
            let columns = cells.iter().filter(|cell| is_column(cell)).count();
            if widest == 0 && columns > 0 {
                return None;
            }
            if columns == cells.len() && columns > widest {
                return Some(line);
            }
            widest = widest.max(cells.len());
        }
        None
    })
}

/// Whether a space follows every delimiter in the header, as in hand-written tables. Such spaces are not part of the
/// cells.
pub(super) fn is_spaced(start: &[u8], delimiter: u8) -> bool {
    let names = rows(start, 1, delimiter).into_iter().next();
    names.is_some_and(|(_, names)| names.len() > 1 && names.iter().skip(1).all(|name| name.starts_with(b" ")))
}

/// The non-empty rows with their starting line numbers.
fn rows(start: &[u8], line: u64, delimiter: u8) -> Vec<(u64, ByteRecord)> {
    let mut reader = ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(delimiter)
        .terminator(Terminator::Any(b'\n'))
        .from_reader(start.chain(&b"\n"[..]));
    let mut rows = Vec::new();
    let mut row = ByteRecord::new();
    while rows.len() < MAX_INSPECTED_ROWS && reader.read_byte_record(&mut row).unwrap_or(false) {
        if !is_empty(&row) {
            rows.push((line_of(&row, reader.position()) + line - 1, row.clone()));
        }
    }
    rows
}

/// The starting line of the row that ends at this position.
pub(super) fn line_of(row: &ByteRecord, end: &Position) -> u64 {
    let inside = memchr::memchr_iter(b'\n', row.as_slice()).count() as u64;
    end.line().saturating_sub(1 + inside)
}

/// Whether all cells of a row are empty.
pub(super) fn is_empty(row: &ByteRecord) -> bool {
    row.iter().all(|cell| cell.trim_ascii().is_empty())
}

/// The line number and column count of the first row and of the row that appears to be the real header.
fn names_below(rows: &[(u64, ByteRecord)]) -> Option<[(u64, usize); 2]> {
    let ((line, first), others) = rows.split_first()?;
    let is_filled = |cell: &[u8]| !cell.trim_ascii().is_empty();
    let filled = |row: &ByteRecord| row.iter().filter(|cell| is_filled(cell)).count();
    // Spreadsheets pad a title row to the width of the table.
    if first.len() > 1 && filled(first) == 1 && first.get(0).is_some_and(is_filled) {
        let (below, names) = others.iter().find(|(_, row)| row.iter().skip(1).any(is_filled))?;
        return Some([(*line, 1), (*below, filled(names))]);
    }
    // Other programs do not pad it. The table is then the trailing run of rows with equal width.
    let width = others.last().map(|(_, row)| row.len()).filter(|width| *width > first.len())?;
    let table: Vec<_> = others.iter().rev().take_while(|(_, row)| row.len() == width).collect();
    // A space after the comma suggests prose.
    let is_text = |row: &ByteRecord| row.iter().skip(1).any(|cell| cell.starts_with(b" "));
    let (below, _) =
        table.last().filter(|_| table.len() > 1 && !table.iter().any(|(_, row)| is_text(row)))?;
    Some([(*line, first.len()), (*below, width)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delimiter_is_detected_from_the_first_line() {
        for (start, expected) in [
            ("a;b,c;d\n1,2,3,4,5", Some(b';')),
            ("\"a,b,c\"\tb", Some(b'\t')),
            ("a|b\r1,2", Some(b'|')),
            ("a,b;c", Some(b',')),
            ("name\n1;2", None),
        ] {
            assert_eq!(delimiter(start.as_bytes()), expected, "{start:?}");
        }
    }

    #[test]
    fn spaced_delimiter_requires_a_space_before_every_name() {
        for (start, expected) in
            [("id, a, \"b\"\n1,2,3", true), ("id, a,b\n", false), ("a b\n", false), ("", false)]
        {
            assert_eq!(is_spaced(start.as_bytes(), b','), expected, "{start:?}");
        }
    }

    #[test]
    fn a_header_of_known_columns_is_found_below_narrower_rows() {
        for (start, expected) in [
            ("Sales,,\nid,name,price\n1,a,2\n", Some(2)),
            ("Sales, May\nFrom;May\n\nid;name;price\n", Some(4)),
            ("id,name,price\n1,a,2\n", None),
            ("id\nid,name\n", None),
            ("1,a,2\nid,name,price\n", None),
            ("Sales\nid,name,colour\n1,a,red\n", None),
        ] {
            let is_column = |name: &str| ["id", "name", "price"].contains(&name);
            assert_eq!(below_title(start.as_bytes(), 1, None, is_column), expected, "{start:?}");
        }
    }

    #[test]
    fn title_line_is_distinguished_from_the_header() {
        for (start, below) in [
            ("Sales,,\nid,name,price\n1,a,2\n", 4),
            ("Sales,,\nMay,,\n,,\n\nid,name,price\n", 7),
            ("Sales\nid;name\n1;a\n", 4),
            ("Sales\n\"of\nMay\"\n\nid\tname\n1\ta", 7),
            ("Account;DE7\nFrom;May\n\nday;text;sum\n1;a;2\n", 6),
        ] {
            let reason = check(start.as_bytes(), 3, delimiter(start.as_bytes())).unwrap_err();
            assert!(reason.contains(&format!("--header {below} ")), "{start:?}: {reason}");
            assert!(reason.contains("--header 3 "), "{start:?}: {reason}");
        }
        for start in [
            "id,name\n1,a\n",
            ",a\n0,5\n1,6\n",
            "id,\n1,\n2,\n",
            "id,name,\n1,a,note\n",
            "id,name\n1,a,b\n2,b\n",
            "id,name\n1,a\n2,b,c\n",
            "text\nI came; I saw\nit rained; I left\n",
            "text\none;two\nthree\n",
            "tags\nred|blue\ngreen|red\n",
            "text\n",
            "",
        ] {
            assert_eq!(check(start.as_bytes(), 1, delimiter(start.as_bytes())), Ok(()), "{start:?}");
        }
    }
}
