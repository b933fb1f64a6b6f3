//! Prints records as text, JSON or CSV.

use crate::formula::{OTHER_SEPARATORS, guarded, starts_formula_with_next_cell};
use crate::show::Show;
use crate::stdout::written;
use crate::text::{plain, plain_json};
use anstream::eprintln;
use anyhow::{Result, bail};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chrono::{DateTime, SecondsFormat, Utc};
use clap::{Args, ValueEnum};
use hstreamdb::bindings::{DueTimes, plain_row};
use hstreamdb::{Client, PayloadKind, ReceivedRecord, SqlValue};
use hstreamdb_proto::label::{self, has_label};
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{BufWriter, IsTerminal as _, Stdout, Write};

/// Size of the output buffer.
const WRITE_BYTES: usize = 64 << 10;
/// Columns for record metadata.
const METADATA_COLUMNS: [&str; 3] = ["@id", "@time", "@key"];
/// The column for a record that is text.
const TEXT_COLUMN: &str = "value";

/// An output format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Style {
    /// The payload of each record, one per line
    #[default]
    Text,
    /// One JSON object per line, with id, time, key and attributes
    Json,
    /// One row per record, with object fields as columns
    Csv,
}

#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Output {
    /// Output format
    #[arg(long, short, value_enum, default_value = "text")]
    output: Style,
    /// CSV: columns to print, from object fields and @id, @time, @key [default: the fields of the first record]
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    fields: Vec<String>,
    /// CSV: write text unchanged; by default, text that a spreadsheet would run as a formula is prefixed with '
    #[arg(long)]
    raw: bool,
    /// CSV: print a text record whole in the column `value`, even if it is a JSON object
    #[arg(long)]
    whole_text: bool,
}

/// A buffered record writer. Call [`flush`](Self::flush) to make the records visible.
pub(crate) struct Printer<W: Write = Stdout> {
    out: BufWriter<W>,
    /// Used for CSV.
    columns: Columns,
    style: Style,
    /// Control characters are escaped on a terminal.
    is_terminal: bool,
    due_times: Option<DueTimes>,
}

/// The columns of CSV output.
#[derive(Default)]
pub(crate) struct Columns {
    names: Vec<String>,
    /// Text that looks like a formula is written as it is.
    are_raw: bool,
    /// Whether the columns come from `--fields` instead of the first record.
    are_chosen: bool,
    /// Whether JSON text is one field, like other text.
    keeps_text_whole: bool,
    is_terminal: bool,
    has_header: bool,
    /// For each column, whether a record has had its field.
    are_found: Vec<bool>,
}

/// The value of a record's field.
enum Field<'a> {
    Decoded(Value),
    /// A part of a JSON text. Its numbers keep all their digits.
    Text(&'a RawValue),
}

impl Field<'_> {
    fn is_null(&self) -> bool {
        match self {
            Field::Decoded(value) => value.is_null(),
            Field::Text(json) => json.get() == "null",
        }
    }
}

/// The JSON form of a record, in output order.
#[derive(Serialize)]
struct Line<'a> {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deliver_at: Option<String>,
    key: &'a str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
}

impl Output {
    fn style(&self, show: Show) -> Style {
        if show.json { Style::Json } else { self.output }
    }
}

/// Returns the output for one record.
///
/// # Errors
/// The record cannot be decoded.
pub(crate) fn formatted(record: &ReceivedRecord, output: &Output, show: Show) -> Result<Vec<u8>> {
    let mut printer = Printer::to(Vec::new(), false, output.style(show), output);
    printer.print(record)?;
    Ok(printer.out.into_inner()?)
}

impl Printer {
    pub(crate) fn new(output: &Output, show: Show) -> Self {
        Printer::to(std::io::stdout(), std::io::stdout().is_terminal(), output.style(show), output)
    }

    /// Makes JSON output include due times, because it can become the input of `append --format records`.
    pub(super) fn with_due_times(self, client: &Client, stream: &str) -> Self {
        Printer { due_times: (self.style == Style::Json).then(|| DueTimes::new(client, stream)), ..self }
    }

    /// Like [`Printer::print`], for a record that may not be due yet.
    pub(super) async fn print_with_due_time(&mut self, record: &ReceivedRecord) -> Result<()> {
        let Some(due_times) = &mut self.due_times else { return self.print(record) };
        let due_ms = due_times.of(record.id).await?;
        self.print_json(record, due_ms)
    }
}

impl<W: Write> Printer<W> {
    fn to(out: W, is_terminal: bool, style: Style, output: &Output) -> Self {
        let names = output.fields.clone();
        let are_raw = output.raw;
        let columns = Columns {
            are_chosen: !names.is_empty(),
            keeps_text_whole: output.whole_text,
            names,
            are_raw,
            is_terminal,
            ..Columns::default()
        };
        Printer {
            out: BufWriter::with_capacity(WRITE_BYTES, out),
            columns,
            style,
            is_terminal,
            due_times: None,
        }
    }

    /// # Errors
    /// Writing to stdout failed, or the record cannot be decoded.
    pub(crate) fn print(&mut self, record: &ReceivedRecord) -> Result<()> {
        let out = &mut self.out;
        match self.style {
            Style::Csv => self.columns.print(out, record),
            Style::Json => self.print_json(record, None),
            Style::Text => {
                let text = match record.kind {
                    PayloadKind::Raw => Cow::Borrowed(&record.payload[..]),
                    PayloadKind::HRecord if has_label(&record.payload) => {
                        Cow::Owned(serde_json::to_vec(&plain_row(record.deserialize()?))?)
                    }
                    PayloadKind::HRecord => Cow::Owned(record.to_json()?.into_bytes()),
                };
                let result = match self.is_terminal {
                    true => out.write_all(plain(&String::from_utf8_lossy(&text)).as_bytes()),
                    false => out.write_all(&text),
                };
                written(result.and_then(|()| out.write_all(b"\n")))
            }
        }
    }

    fn print_json(&mut self, record: &ReceivedRecord, due_ms: Option<i64>) -> Result<()> {
        let (value, base64) = match content(record)? {
            Ok(value) => (Some(value), None),
            Err(bytes) => (None, Some(bytes)),
        };
        let attributes = record.attributes.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let line = Line {
            id: record.id.to_string(),
            time: time(record.publish_time_ms),
            deliver_at: due_ms.and_then(time),
            key: &record.key,
            attributes: attributes.collect(),
            value,
            base64,
        };
        let json = serde_json::to_string(&line)?;
        written(writeln!(self.out, "{}", if self.is_terminal { plain_json(&json) } else { json }))
    }

    /// # Errors
    /// Writing to stdout failed.
    pub(crate) fn flush(&mut self) -> Result<()> {
        written(self.out.flush())
    }

    /// Flushes the output and reports missing fields on stderr.
    ///
    /// # Errors
    /// Writing to stdout failed.
    pub(crate) fn finish(mut self) -> Result<()> {
        self.flush()?;
        if let Some(text) = self.columns.warning() {
            eprintln!("hstream: {text}");
        }
        Ok(())
    }
}

impl Columns {
    /// Creates the columns of a query's result.
    pub(crate) fn of_result(names: Vec<String>, are_raw: bool, is_terminal: bool) -> Columns {
        Columns { names, are_raw, is_terminal, ..Columns::default() }
    }

    /// Writes the header, unless it was written.
    pub(crate) fn print_header(&mut self, out: &mut impl Write) -> Result<()> {
        if std::mem::replace(&mut self.has_header, true) {
            return Ok(());
        }
        let is_own = |name: &str| METADATA_COLUMNS.contains(&name);
        let names = self.names.iter().map(|name| if is_own(name) { name.clone() } else { self.cell(name) });
        self.write_row(out, names.collect())
    }

    /// The fields of an HRecord or of a JSON object in a text. Any other payload is one field.
    fn fields<'a>(&self, record: &'a ReceivedRecord) -> Result<BTreeMap<String, Field<'a>>> {
        if record.kind == PayloadKind::Raw
            && !self.keeps_text_whole
            && let Ok(fields) = serde_json::from_slice::<BTreeMap<String, &RawValue>>(&record.payload)
            && !self.wants_text(&fields)
        {
            return Ok(fields.into_iter().map(|(name, json)| (name, Field::Text(json))).collect());
        }
        Ok(match content(record)? {
            Ok(Value::Object(fields)) => {
                fields.into_iter().map(|(name, value)| (name, Field::Decoded(value))).collect()
            }
            Ok(other) => BTreeMap::from([(TEXT_COLUMN.to_owned(), Field::Decoded(other))]),
            Err(bytes) => BTreeMap::from([("base64".to_owned(), Field::Decoded(bytes.into()))]),
        })
    }

    /// Whether the table has a column for text, and none for these fields, as for JSON among the lines of a log.
    fn wants_text(&self, fields: &BTreeMap<String, &RawValue>) -> bool {
        self.names.iter().any(|name| name == TEXT_COLUMN)
            && !self.names.iter().any(|name| fields.contains_key(name))
    }

    pub(crate) fn print(&mut self, out: &mut impl Write, record: &ReceivedRecord) -> Result<()> {
        let mut fields = self.fields(record)?;
        if self.names.is_empty() {
            self.names = fields.keys().cloned().collect();
        }
        self.print_header(out)?;
        let mut cells = Vec::with_capacity(self.names.len());
        self.are_found.resize(self.names.len(), false);
        for (column, name) in self.names.iter().enumerate() {
            let field = fields.remove(name);
            if let Some(is_found) = self.are_found.get_mut(column) {
                *is_found |= field.is_some() || METADATA_COLUMNS.contains(&name.as_str());
            }
            cells.push(match (field, name.as_str()) {
                (Some(Field::Decoded(value)), _) => self.value_cell(value),
                (Some(Field::Text(json)), _) => self.json_cell(json.get()),
                (None, "@id") => record.id.to_string(),
                (None, "@time") => time(record.publish_time_ms).unwrap_or_default(),
                (None, "@key") => self.cell(&record.key),
                (None, _) => String::new(),
            });
        }
        fields.retain(|_, field| !field.is_null());
        if !self.are_chosen && !fields.is_empty() {
            bail!(
                "the output ends before a record with {}, because the header was written without that; name the columns with \
                 --fields, or in the SELECT",
                plain(&Vec::from_iter(fields.into_keys()).join(", "))
            );
        }
        self.write_row(out, cells)
    }

    fn write_row(&self, out: &mut impl Write, cells: Vec<String>) -> Result<()> {
        let needs_quotes = |character: char| {
            matches!(character, ',' | '"' | '\n' | '\r')
                || (!self.are_raw && OTHER_SEPARATORS.contains(&character))
        };
        let mut row = String::new();
        for (column, cell) in cells.into_iter().enumerate() {
            let cell = if self.is_terminal { plain(&cell) } else { cell };
            if column > 0 {
                row.push(',');
            }
            match cell.contains(needs_quotes)
                || (column == 0 && !self.are_raw && starts_formula_with_next_cell(&cell))
            {
                true => row.extend(["\"", &cell.replace('"', "\"\""), "\""]),
                false => row.push_str(&cell),
            }
        }
        // Readers skip an empty line.
        written(writeln!(out, "{}", if row.is_empty() { "\"\"" } else { &row }))
    }

    /// Like [`Columns::value_cell`], for the JSON text of a value.
    fn json_cell(&self, json: &str) -> String {
        let is_decoded = json == "null" || json.starts_with('"') || has_label(json.as_bytes());
        match is_decoded.then(|| serde_json::from_str(json).ok()).flatten() {
            Some(value) => self.value_cell(value),
            None if json.starts_with(['[', '{', '"']) => self.cell(&compact(json)),
            None => json.to_owned(),
        }
    }

    /// A field's value for a cell, without type labels.
    fn value_cell(&self, value: Value) -> String {
        if let Some(SqlValue::Decimal(digits)) = value.as_object().and_then(SqlValue::from_label) {
            return digits;
        }
        match label::plain(value) {
            Value::String(text) => self.cell(&text),
            Value::Null => String::new(),
            value => self.cell(&value.to_string()),
        }
    }

    /// Text for a cell.
    fn cell(&self, text: &str) -> String {
        if self.are_raw { text.to_owned() } else { guarded(text).into_owned() }
    }

    fn warning(&self) -> Option<String> {
        let missing = self.names.iter().zip(&self.are_found).filter(|(_, is_found)| !**is_found);
        let names: Vec<&str> = missing.map(|(name, _)| name.as_str()).collect();
        let names = (!names.is_empty()).then(|| plain(&names.join(",")))?;
        Some(format!("no record had {names}, so these cells are empty; field names are case-sensitive"))
    }
}

/// Removes the whitespace between the tokens of a JSON text.
fn compact(json: &str) -> String {
    let mut is_in_string = false;
    let mut is_escaped = false;
    let is_kept = |character: &char| {
        is_in_string ^= *character == '"' && !is_escaped;
        is_escaped = *character == '\\' && !is_escaped;
        is_in_string || !character.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

/// The append time. Reads by key do not provide it.
fn time(ms: i64) -> Option<String> {
    let time = DateTime::<Utc>::from_timestamp_millis(ms)?;
    (ms != 0).then(|| time.to_rfc3339_opts(SecondsFormat::Millis, true))
}

/// The payload as JSON, or as base64 if it is neither an object nor text.
fn content(record: &ReceivedRecord) -> Result<Result<Value, String>> {
    Ok(match record.kind {
        PayloadKind::HRecord => Ok(Value::Object(record.deserialize()?)),
        PayloadKind::Raw => match std::str::from_utf8(&record.payload) {
            Ok(text) => Ok(text.into()),
            Err(_) => Err(BASE64_STANDARD.encode(&record.payload)),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb::{Record, RecordId};

    fn printed(style: Style, is_terminal: bool, raw: bool) -> String {
        let json = r#"{"\u001b]0;":"\u001b[2J\r","list":["\u009b2J\u007f"]}"#;
        let fields = ["@key", "\u{1b}]0;", "list"].map(str::to_owned).to_vec();
        print(json, is_terminal, &Output { output: style, fields, raw, ..Output::default() })
    }

    fn print(json: &str, is_terminal: bool, output: &Output) -> String {
        let payload = Record::hrecord(&hstreamdb::HRecord::from_labelled_json(json).unwrap()).payload;
        let record = ReceivedRecord {
            id: RecordId::default(),
            key: "\u{9b}H".to_owned(),
            attributes: vec![("\u{9d}".to_owned(), "\u{7}".to_owned())],
            publish_time_ms: 0,
            kind: PayloadKind::HRecord,
            payload,
        };
        let mut out = Vec::new();
        let mut printer = Printer::to(&mut out, is_terminal, output.output, output);
        printer.print(&record).unwrap();
        printer.finish().unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn no_style_sends_control_characters_to_a_terminal() {
        for style in Style::value_variants() {
            for raw in [false, true] {
                let shown = printed(*style, true, raw);
                assert!(
                    shown.chars().all(|character| character == '\n' || !character.is_control()),
                    "{shown:?}"
                );
                assert!(shown.contains("[2J"), "{shown:?}");
            }
        }
        let json =
            |is_terminal| serde_json::from_str::<Value>(&printed(Style::Json, is_terminal, false)).unwrap();
        assert_eq!(json(true), json(false));
    }

    #[test]
    fn only_json_output_keeps_type_labels() {
        let json =
            r#"{"a":[{"$numberLong":"2"}],"day":{"$date":"2026-01-05"},"sum":{"$numberDecimal":"-2.50"}}"#;
        let shown = |output| print(json, false, &Output { output, ..Output::default() });
        assert_eq!(shown(Style::Csv), "a,day,sum\n[2],2026-01-05,-2.50\n");
        assert_eq!(shown(Style::Text), "{\"a\":[2],\"day\":\"2026-01-05\",\"sum\":-2.5}\n");
        assert!(shown(Style::Json).contains(json));
    }

    /// Prints raw records as CSV, and returns the table and the warning.
    fn table(texts: &[&str], fields: &[&str], raw: bool) -> (String, Option<String>) {
        let output = Output {
            output: Style::Csv,
            fields: fields.iter().map(|name| (*name).to_owned()).collect(),
            raw,
            ..Output::default()
        };
        table_of(texts, &output)
    }

    fn table_of(texts: &[&str], output: &Output) -> (String, Option<String>) {
        let mut out = Vec::new();
        let mut printer = Printer::to(&mut out, false, Style::Csv, output);
        for text in texts {
            let record = ReceivedRecord {
                id: RecordId::default(),
                key: String::new(),
                attributes: Vec::new(),
                publish_time_ms: 0,
                kind: PayloadKind::Raw,
                payload: text.as_bytes().to_vec().into(),
            };
            printer.print(&record).unwrap();
        }
        let warning = printer.columns.warning();
        printer.finish().unwrap();
        (String::from_utf8(out).unwrap(), warning)
    }

    #[test]
    fn the_fields_of_json_text_are_columns_with_all_their_digits() {
        let texts = [
            r#"{"b": 1.2500, "a": 12345678901234567890123}"#,
            r#" {"a": [1.10, -2, "x\\", " \" "], "b": null}"#,
            r#"{"a": "=\u00e4", "b": {"$date": "2026-01-05"}}"#,
        ];
        let expected = r#"a,b
12345678901234567890123,1.2500
"[1.10,-2,""x\\"","" \"" ""]",
'=ä,2026-01-05
"#;
        assert_eq!(table(&texts, &[], false), (expected.to_owned(), None));
        assert_eq!(table(&texts, &["b"], false).0, "b\n1.2500\n\"\"\n2026-01-05\n");
    }

    #[test]
    fn json_text_without_matching_columns_goes_to_the_value_column() {
        let expected = "value\n\"{\"\"a\"\":1}\"\n";
        assert_eq!(table(&[r#"{"a":1}"#], &["value"], false), (expected.to_owned(), None));
        assert_eq!(
            table(&["started", r#"{"a":1}"#], &[], false).0,
            expected.replace("value", "value\nstarted")
        );
        assert_eq!(table(&[r#"{"a":1}"#, r#"{"value":2}"#], &["a", "value"], false).0, "a,value\n1,\n,2\n");
    }

    #[test]
    fn whole_text_is_not_split_into_columns() {
        let output = Output { whole_text: true, ..Output::default() };
        assert_eq!(
            table_of(&[r#"{"value":1}"#], &output),
            ("value\n\"{\"\"value\"\":1}\"\n".to_owned(), None)
        );
    }

    #[test]
    fn a_field_that_no_record_has_is_reported() {
        let (_, warning) = table(&[r#"{"a":null}"#, "text"], &["@key", "a", "B"], false);
        assert!(warning.unwrap().starts_with("no record had B,"));
    }

    #[test]
    fn text_with_another_separator_is_quoted_and_guarded() {
        let texts = [r#"{"a":"a;=1+1;","b":["|@x"],"c":"x\ty"}"#];
        assert_eq!(table(&texts, &[], false).0, "a,b,c\n\"a;'=1+1;\",\"[\"\"|'@x\"\"]\",\"x\ty\"\n");
        assert_eq!(table(&texts, &["a", "c"], true).0, "a,c\na;=1+1;,x\ty\n");
    }

    #[test]
    fn a_file_gets_the_cells_unchanged() {
        assert!(printed(Style::Csv, false, false).contains("\u{9b}H,\"\u{1b}[2J\r\""));
    }
}
