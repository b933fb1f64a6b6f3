//! Parses CSV input, including spreadsheet dialects.

use super::columns::Columns;
use super::csv_header;
use super::outbox::Outbox;
use super::quotes::Rows;
use super::record_mapping::{InvalidInput, MAX_LINE_BYTES, RecordMapping};
use anyhow::Result;
use csv::{ByteRecord, ReaderBuilder, Terminator};
use encoding_rs::Encoding;
use hstreamdb_proto::parse::lines::LineEnd;
use std::cell::RefCell;
use std::io::{BufRead, Cursor, Read as _};

/// Number of bytes after the first line that are inspected to locate the header.
const MAX_INSPECTED_BYTES: usize = 64 << 10;

/// Number of rows inspected for the hint about numeric columns.
const MAX_HINT_ROWS: u64 = 1000;

/// The first pass over a table: profiles its columns in `columns`.
///
/// # Errors
/// As [`parse`]. The rows before the error are in the profiles.
pub(super) fn profile(
    input: impl BufRead,
    decoded: Option<&'static Encoding>,
    recipe: &RecordMapping,
    columns: &mut Option<Columns>,
) -> Result<()> {
    each_row(input, recipe, |line, row, delimiter| {
        match columns {
            Some(columns) => columns.observe(line, row),
            None => {
                *columns = Some(Columns::new(line, row, delimiter, decoded, recipe).map_err(InvalidInput)?)
            }
        }
        Ok(())
    })
}

/// Creates a record for each row. `profiled` is the result of [`profile`] for the same input.
///
/// # Errors
/// Reading cannot continue, a quote is not closed, the header is invalid, or a column's numbers are ambiguous. Rows
/// that cannot become records are reported to the outbox instead.
pub(super) fn parse(
    input: impl BufRead,
    decoded: Option<&'static Encoding>,
    recipe: &RecordMapping,
    mut profiled: Option<Columns>,
    outbox: &RefCell<Outbox>,
) -> Result<()> {
    let mut columns: Option<Columns> = None;
    let suggests_types = recipe.suggests_types && recipe.typing.declared.is_none();
    each_row(input, recipe, |line, row, delimiter| {
        let mut outbox = outbox.borrow_mut();
        let Some(columns) = &mut columns else {
            let named = || Columns::new(line, row, delimiter, decoded, recipe);
            let found = columns.insert(profiled.take().map_or_else(named, Ok).map_err(InvalidInput)?);
            outbox.notes().extend(found.decide_types().map_err(InvalidInput)?);
            return Ok(());
        };
        if suggests_types && columns.observed_rows() < MAX_HINT_ROWS {
            columns.observe(line, row);
        }
        if outbox.wants(line) {
            let record = columns.record(line, row, recipe, &mut outbox);
            outbox.push(line, record);
        }
        Ok(())
    })?;
    let hint = columns.filter(|_| suggests_types).and_then(|columns| columns.hint());
    outbox.borrow_mut().notes().extend(hint);
    Ok(())
}

/// Calls `visit` with the line number, cells and delimiter of each non-empty row, starting with the header.
fn each_row(
    mut input: impl BufRead,
    recipe: &RecordMapping,
    mut visit: impl FnMut(u64, &ByteRecord, u8) -> Result<()>,
) -> Result<()> {
    // One read of a pipe or decoder may return less than a line.
    let mut first = Vec::new();
    input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut first)?;
    let end = line_end(&first);
    // Some spreadsheets declare the delimiter in a `sep=` line.
    let said = first.strip_prefix(b"sep=").and_then(|said| said.first().copied());
    let said = said.filter(|said| !matches!(said, b'\r' | b'\n'));
    let mut line = recipe.header.unwrap_or(1).max(if first.starts_with(b"sep=") { 2 } else { 1 });
    let mut input = Cursor::new(first).chain(input);
    let (mut names, mut start) = read_header(&mut input, end, line - 1, &mut line)?;
    if let Some(header) = recipe.header.filter(|_| names.is_empty()) {
        return Err(InvalidInput(format!("--header {header}: nothing is in that line or behind it")).into());
    }
    if let (Some(declared), None, None) = (&recipe.typing.declared, recipe.header, &recipe.names) {
        let is_column =
            |name: &str| declared.has_column(name.as_bytes()) || declared.column_for(name).is_some();
        if let Some(below) = csv_header::below_title(&start, line, recipe.delimiter.or(said), is_column) {
            let between = below.saturating_sub(line + 1);
            line = below;
            (names, start) = read_header(&mut input, end, between, &mut line)?;
        }
    }
    let delimiter = recipe.delimiter.or(said).or_else(|| csv_header::delimiter(&start));
    if recipe.header.is_none() && recipe.names.is_none() {
        csv_header::check(&start, line, delimiter).map_err(InvalidInput)?;
    }
    let delimiter = delimiter.unwrap_or(b',');
    let input = names.as_slice().chain(input);
    // Only LF terminates a row, so that line numbers stay correct. `Rows` has removed the CR before it.
    let mut reader = ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(delimiter)
        .terminator(Terminator::Any(b'\n'))
        .from_reader(Rows::new(input, delimiter, end, line).spaced(csv_header::is_spaced(&start, delimiter)));
    let before = line - 1;
    let mut row = ByteRecord::new();
    let mut given = recipe.names.as_deref();
    while reader.read_byte_record(&mut row)? {
        // Spreadsheets also export empty rows.
        if csv_header::is_empty(&row) {
            continue;
        }
        let line = csv_header::line_of(&row, reader.position()) + before;
        if let Some(names) = given.take() {
            visit(line, &given_header(names, line, row.len())?, delimiter)?;
            if recipe.header.is_some() {
                continue;
            }
        }
        visit(line, &row, delimiter)?;
    }
    Ok(())
}

/// Skips some lines, and then the empty ones, which it adds to `line`. Returns the next line, and the text to inspect,
/// which starts with that line and has LF line endings.
fn read_header(
    input: &mut impl BufRead,
    end: LineEnd,
    skipped: u64,
    line: &mut u64,
) -> Result<(Vec<u8>, Vec<u8>)> {
    for _ in 0..skipped {
        input.skip_until(end.byte())?;
    }
    let mut names = Vec::new();
    while input.by_ref().take(MAX_LINE_BYTES).read_until(end.byte(), &mut names)? > 0
        && names.trim_ascii().is_empty()
    {
        names.clear();
        *line += 1;
    }
    let behind = input.fill_buf()?;
    let mut start = [&names, behind.get(..MAX_INSPECTED_BYTES).unwrap_or(behind)].concat();
    if end == LineEnd::Cr {
        start.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
    }
    Ok((names, start))
}

/// The header that the options give to a table whose first row has `width` cells.
fn given_header(names: &[String], line: u64, width: usize) -> Result<ByteRecord, InvalidInput> {
    match names.len() {
        0 => Ok(std::iter::repeat_n("", width).collect()),
        count if count == width => Ok(names.iter().collect()),
        count => Err(InvalidInput(format!("line {line} has {width} columns, but --columns names {count}"))),
    }
}

/// Detects the line ending from the text up to the first LF, which may be inside a quoted cell of a later row.
fn line_end(start: &[u8]) -> LineEnd {
    let mut quoted = false;
    let mut end = LineEnd::Lf;
    for (at, byte) in start.iter().enumerate() {
        match byte {
            b'"' => quoted = !quoted,
            b'\n' if !quoted => return LineEnd::Lf,
            b'\r' if !quoted && start.get(at + 1).is_some_and(|next| *next != b'\n') => end = LineEnd::Cr,
            _ => {}
        }
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::append::outbox::Chunk;
    use crate::append::record_mapping::Key;
    use crate::append::types::Typing;
    use crate::formula::guarded;
    use csv::{QuoteStyle, WriterBuilder};
    use hstreamdb::{Record, RecordBatch};
    use hstreamdb_proto::parse::number;
    use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};
    use serde_json::{Map, Value};
    use tokio::sync::mpsc;

    /// Parses a table into a chunk.
    fn parsed(table: &[u8], delimiter: u8) -> Chunk {
        let recipe = RecordMapping {
            format: None,
            key: Key::Field("c0".to_owned()),
            raw: true,
            objects: false,
            keeps_due_times: true,
            typing: Typing::default(),
            suggests_types: false,
            delimiter: Some(delimiter),
            header: Some(1),
            names: None,
            encoding: None,
            wanted: None,
        };
        let (pieces, mut received) = mpsc::channel(1);
        let outbox = RefCell::new(Outbox::new("table", pieces, None));
        parse(table, None, &recipe, None, &outbox).unwrap();
        outbox.borrow_mut().finish(None, false);
        received.try_recv().unwrap_or_default()
    }

    /// Generates cells that contain CSV's special characters.
    fn cell() -> impl Strategy<Value = String> {
        let characters = vec!['a', 'ü', '7', ' ', ',', ';', '\t', '|', '"', '\'', '\n', '\\', '='];
        vec(select(characters), 0..6).prop_map(String::from_iter)
    }

    proptest! {
            #![proptest_config(ProptestConfig {
                cases: 300,
                rng_seed: RngSeed::Fixed(hstream_testkit::sample::seed()),
                failure_persistence: None,
                ..ProptestConfig::default()
            })]

            #[test]
            fn written_csv_parses_to_the_same_records(
                rows in (1..5_usize).prop_flat_map(|columns| vec(vec(cell(), columns), 1..8)),
                delimiter in select(&b",;\t|"[..]),
                quotes in select(vec![QuoteStyle::Necessary, QuoteStyle::Always]),
                end in select(vec!["\n", "\r\n", "\r"]),
            ) {
                let terminator = match end {
                    "\r\n" => Terminator::CRLF,
                    end => Terminator::Any(end.as_bytes()[0]),
                };
                let mut writer = WriterBuilder::new()
                    .delimiter(delimiter)
                    .quote_style(quotes)
                    .terminator(terminator)
                    .from_writer(Vec::new());
                let names: Vec<String> = (0..rows[0].len()).map(|column| format!("c{column}")).collect();
                writer.write_record(&names).unwrap();
                let (mut records, mut lines, mut line) = (RecordBatch::default(), Vec::new(), 2);
                for row in &rows {
                    writer.write_record(row.iter().map(|cell| guarded(cell).into_owned())).unwrap();
                    // Rows without any value make no record.
                    if row.iter().any(|cell| !guarded(cell).trim_ascii().is_empty()) {
                        let object: Map<_, _> = names.iter().cloned().zip(row.iter().map(|cell| cell.as_str().into())).collect();
                        let key = number::key_of_cell(&row[0]);
                        records.push_record(&Record::raw(Value::Object(object).to_string()).with_key(key));
                        lines.push(line);
                    }
                    line += 1 + row.iter().map(|cell| cell.matches('\n').count() as u64).sum::<u64>();
                }
                let table = writer.into_inner().unwrap();
                let piece = parsed(&table, delimiter);
                prop_assert_eq!(piece.refused, []);
                prop_assert_eq!(format!("{:?}", piece.records), format!("{records:?}"));
                prop_assert_eq!(piece.lines, lines);
            }

            #[test]
            fn any_bytes_are_records_or_an_error(table in vec(select(&b"ab7 ,;\"\n\r\xff"[..]), 0..60)) {
                let recipe = RecordMapping {
                    format: None,
                    key: Key::Same(String::new()),
                    raw: false,
                    objects: false,
    keeps_due_times: true,
                    typing: Typing { infers: true, ..Typing::default() },
                    suggests_types: false,
                    delimiter: None,
                    header: None,
                    names: None,
                    encoding: None,
                    wanted: None,
                };
                let (pieces, _received) = mpsc::channel(1);
                let outbox = RefCell::new(Outbox::new("table", pieces, None));
                let mut profiled = None;
                let _ = profile(&table[..], None, &recipe, &mut profiled);
                let _ = parse(&table[..], None, &recipe, profiled, &outbox);
            }
        }
}
