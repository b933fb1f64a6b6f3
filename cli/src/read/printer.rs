//! Prints records as text, JSON or CSV.

use crate::formula::guarded;
use crate::show::Show;
use crate::stdout::written;
use crate::text::{plain, plain_json};
use anyhow::{Result, anyhow};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chrono::{DateTime, SecondsFormat, Utc};
use clap::{Args, ValueEnum};
use hstreamdb::{PayloadKind, ReceivedRecord, SqlValue, plain_row};
use hstreamdb_proto::label::{self, has_label};
use serde::Serialize;
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufWriter, IsTerminal as _, Stdout, Write};

/// Size of the output buffer.
const WRITE_BYTES: usize = 64 << 10;
/// Columns for record metadata.
const METADATA_COLUMNS: [&str; 3] = ["@id", "@time", "@key"];
/// Maximum number of omitted field names to remember.
const MAX_NAMES: usize = 100;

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

#[derive(Debug, Default, Args)]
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
}

/// A buffered record writer. Call [`flush`](Self::flush) to make the records visible.
pub(crate) struct Printer<W: Write = Stdout> {
    out: Out<W>,
    style: Style,
    /// Control characters are escaped on a terminal.
    is_terminal: bool,
}

enum Out<W: Write> {
    Lines(BufWriter<W>),
    Rows(Box<csv::Writer<W>>, Columns),
}

#[derive(Default)]
struct Columns {
    names: Vec<String>,
    /// Text that looks like a formula is written as it is.
    are_raw: bool,
    /// Whether the columns come from `--fields` instead of the first record.
    are_chosen: bool,
    is_terminal: bool,
    has_header: bool,
    /// Fields that have no column.
    left_out: BTreeSet<String>,
}

/// The JSON form of a record, in output order.
#[derive(Serialize)]
struct Line<'a> {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<String>,
    key: &'a str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
}

impl Printer {
    pub(crate) fn new(output: &Output, show: Show) -> Self {
        let style = if show.json { Style::Json } else { output.output };
        Printer::to(std::io::stdout(), std::io::stdout().is_terminal(), style, output)
    }
}

impl<W: Write> Printer<W> {
    fn to(out: W, is_terminal: bool, style: Style, output: &Output) -> Self {
        let out = match style {
            Style::Csv => {
                let (names, are_raw) = (output.fields.clone(), output.raw);
                let columns = Columns {
                    are_chosen: !names.is_empty(),
                    names,
                    are_raw,
                    is_terminal,
                    ..Columns::default()
                };
                let rows = csv::WriterBuilder::new().buffer_capacity(WRITE_BYTES).from_writer(out);
                Out::Rows(Box::new(rows), columns)
            }
            _ => Out::Lines(BufWriter::with_capacity(WRITE_BYTES, out)),
        };
        Printer { out, style, is_terminal }
    }

    /// # Errors
    /// Writing to stdout failed, or the record cannot be decoded.
    pub(crate) fn print(&mut self, record: &ReceivedRecord) -> Result<()> {
        match &mut self.out {
            Out::Rows(out, columns) => columns.print(out, record),
            Out::Lines(out) if self.style == Style::Json => {
                let (value, base64) = match content(record)? {
                    Ok(value) => (Some(value), None),
                    Err(bytes) => (None, Some(bytes)),
                };
                let attributes =
                    record.attributes.iter().map(|(name, value)| (name.as_str(), value.as_str()));
                let line = Line {
                    id: record.id.to_string(),
                    time: time(record),
                    key: &record.key,
                    attributes: attributes.collect(),
                    value,
                    base64,
                };
                let json = serde_json::to_string(&line)?;
                written(writeln!(out, "{}", if self.is_terminal { plain_json(&json) } else { json }))
            }
            Out::Lines(out) => {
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

    /// # Errors
    /// Writing to stdout failed.
    pub(crate) fn flush(&mut self) -> Result<()> {
        written(match &mut self.out {
            Out::Lines(out) => out.flush(),
            Out::Rows(out, _) => out.flush(),
        })
    }

    /// Flushes the output and reports omitted fields on stderr.
    ///
    /// # Errors
    /// Writing to stdout failed.
    pub(crate) fn finish(mut self) -> Result<()> {
        self.flush()?;
        if let Out::Rows(_, columns) = &self.out
            && let Some(text) = columns.warning()
        {
            eprintln!("hstream: {text}");
        }
        Ok(())
    }
}

impl Columns {
    fn print<W: Write>(&mut self, out: &mut csv::Writer<W>, record: &ReceivedRecord) -> Result<()> {
        let mut fields = match content(record)? {
            Ok(Value::Object(fields)) => fields,
            Ok(other) => Map::from_iter([("value".to_owned(), other)]),
            Err(bytes) => Map::from_iter([("base64".to_owned(), bytes.into())]),
        };
        if self.names.is_empty() {
            self.names = fields.keys().cloned().collect();
        }
        if !self.has_header {
            let is_own = |name: &str| METADATA_COLUMNS.contains(&name);
            let names =
                self.names.iter().map(|name| if is_own(name) { name.clone() } else { self.cell(name) });
            self.write_row(out, names.collect())?;
            self.has_header = true;
        }
        let mut cells = Vec::with_capacity(self.names.len());
        for name in &self.names {
            cells.push(match (fields.remove(name), name.as_str()) {
                (Some(value), _) => self.value_cell(value),
                (None, "@id") => record.id.to_string(),
                (None, "@time") => time(record).unwrap_or_default(),
                (None, "@key") => self.cell(&record.key),
                (None, _) => String::new(),
            });
        }
        if !self.are_chosen && self.left_out.len() < MAX_NAMES {
            self.left_out.extend(fields.into_iter().map(|(name, _)| name));
        }
        self.write_row(out, cells)
    }

    fn write_row<W: Write>(&self, out: &mut csv::Writer<W>, mut cells: Vec<String>) -> Result<()> {
        if self.is_terminal {
            cells.iter_mut().for_each(|cell| *cell = plain(cell));
        }
        match out.write_record(cells).map_err(csv::Error::into_kind) {
            Err(csv::ErrorKind::Io(error)) => written(Err(error)),
            Err(other) => Err(anyhow!("cannot write a row: {other:?}")),
            Ok(()) => Ok(()),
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
            value => value.to_string(),
        }
    }

    /// Text for a cell.
    fn cell(&self, text: &str) -> String {
        if self.are_raw { text.to_owned() } else { guarded(text).into_owned() }
    }

    fn warning(&self) -> Option<String> {
        let names: Vec<&str> = self.left_out.iter().map(String::as_str).collect();
        (!names.is_empty()).then(|| {
            let names = plain(&names.join(","));
            format!("the first record did not have {names}, so that is not in the output; --fields names the columns")
        })
    }
}

/// The append time. Reads by key do not provide it.
fn time(record: &ReceivedRecord) -> Option<String> {
    let time = DateTime::<Utc>::from_timestamp_millis(record.publish_time_ms)?;
    (record.publish_time_ms != 0).then(|| time.to_rfc3339_opts(SecondsFormat::Millis, true))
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
        print(json, is_terminal, &Output { output: style, fields, raw })
    }

    fn print(json: &str, is_terminal: bool, output: &Output) -> String {
        let payload = Record::hrecord_json(json).unwrap().payload;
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

    #[test]
    fn a_file_gets_the_cells_unchanged() {
        assert!(printed(Style::Csv, false, false).contains("\u{9b}H,\"\u{1b}[2J\r\""));
    }
}
