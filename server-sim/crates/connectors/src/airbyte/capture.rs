//! The messages with which a capture source describes its transactions, snapshots and tables.

use super::damaged::Damaged;
use super::extension::Truncate;
use super::object::Text;
use super::stream_name::{StreamName, StreamRef};
use hstreamdb_proto::change::{Operation, TableState};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use std::borrow::Cow;

/// A message of a source that has transactions.
#[derive(Debug, PartialEq)]
pub(crate) enum Event<'a> {
    Timeline(Timeline),
    Begin(Begin<'a>),
    Row(ChangedRow<'a>),
    Commit,
    /// All transactions up to this position were sent.
    Reached(u64),
    Truncate(Truncate),
    SnapshotPart(SnapshotPart),
    SnapshotEnd(SnapshotEnd),
    Table(TableReport),
}

/// The history of the database within which positions are comparable.
#[derive(Debug, PartialEq, Deserialize)]
pub(crate) struct Timeline {
    pub id: String,
    /// The position after which the source resumes, if it has one.
    pub start: Option<u64>,
    /// The current end of the database's log.
    pub end: u64,
}

/// The start of a transaction.
#[derive(Debug, PartialEq, Deserialize)]
pub(crate) struct Begin<'a> {
    pub position: u64,
    /// The commit time in Unix microseconds.
    pub time: i64,
    #[serde(borrow)]
    pub id: Cow<'a, str>,
}

/// A change, or a row of a snapshot.
#[derive(Debug, PartialEq)]
pub(crate) struct ChangedRow<'a> {
    pub name: Cow<'a, str>,
    pub namespace: Option<Cow<'a, str>>,
    /// An empty text if the source gave no time.
    pub emitted_at: &'a str,
    pub operation: Operation,
    pub ordinal: Option<u64>,
    pub old: Option<&'a str>,
    /// The reason why the source cannot convert the row.
    pub rejected: Option<String>,
    pub data: &'a str,
}

/// The start of a further part of the snapshot `id`, which an earlier run may have begun.
#[derive(Debug, PartialEq, Deserialize)]
pub(crate) struct SnapshotPart {
    #[serde(rename = "stream_descriptor")]
    pub stream: StreamName,
    /// `None` if the source gives the snapshot up.
    pub id: Option<u64>,
}

/// The end of a snapshot, which has the table's state at `position`.
#[derive(Debug, PartialEq, Deserialize)]
pub(crate) struct SnapshotEnd {
    #[serde(rename = "stream_descriptor")]
    pub stream: StreamName,
    pub position: u64,
}

/// The condition of a table, as the source sees it.
#[derive(Debug, PartialEq, Deserialize)]
pub(crate) struct TableReport {
    #[serde(rename = "stream_descriptor")]
    pub stream: StreamName,
    pub state: ReportedState,
    pub reason: Option<String>,
}

/// The state in a [`TableReport`].
#[derive(Debug, Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ReportedState {
    Dropped,
    /// The table matches the selection, but cannot be captured.
    Skipped,
    #[serde(untagged)]
    Captured(TableState),
}

impl ChangedRow<'_> {
    pub fn stream(&self) -> StreamRef<'_> {
        StreamRef { namespace: self.namespace.as_deref(), name: &self.name }
    }
}

impl<'a> Event<'a> {
    /// Parses a line. Returns `None` for any other message, and for a line that is not JSON.
    ///
    /// With `is_valid_json`, the caller vouches for the syntax, which saves a pass over the data of each record.
    pub fn parse(line: &'a [u8], is_valid_json: bool) -> Option<Result<Event<'a>, Damaged>> {
        let line = std::str::from_utf8(line).ok()?;
        match Event::parse_compact(line, is_valid_json) {
            Some(event) => Some(Ok(event)),
            None => Event::parse_any(line),
        }
    }

    /// Recognises the frequent messages in their documented field order, without spaces or escapes.
    fn parse_compact(line: &'a str, is_valid_json: bool) -> Option<Event<'a>> {
        let mut rest = Unparsed(line);
        if let Some(name) = rest.text(r#"{"type":"RECORD","record":{"stream":""#) {
            let namespace = rest.text(r#","namespace":""#).map(Cow::Borrowed);
            let emitted_at = rest.digits(r#","emitted_at":"#)?;
            let operation = row_operation(rest.text(r#","op":""#)?)?;
            let ordinal = rest.digits(r#","ordinal":"#).map(str::parse).transpose().ok()?;
            let data = rest.0.strip_prefix(r#","data":"#)?.strip_suffix("}}")?;
            if !is_valid_json {
                serde_json::from_str::<IgnoredAny>(data).ok()?;
            }
            let name = name.into();
            let old = None;
            let rejected = None;
            return Some(Event::Row(ChangedRow {
                name,
                namespace,
                emitted_at,
                operation,
                ordinal,
                old,
                rejected,
                data,
            }));
        }
        if line == r#"{"type":"COMMIT"}"# {
            return Some(Event::Commit);
        }
        let position = rest.digits(r#"{"type":"BEGIN","begin":{"position":"#)?.parse().ok()?;
        let time = rest.digits(r#","time":"#)?.parse().ok()?;
        let id = rest.text(r#","id":""#)?.into();
        (rest.0 == "}}").then_some(Event::Begin(Begin { position, time, id }))
    }

    fn parse_any(line: &'a str) -> Option<Result<Event<'a>, Damaged>> {
        #[derive(Deserialize)]
        struct Wire<'a> {
            #[serde(rename = "type", borrow)]
            kind: Text<'a>,
            #[serde(borrow)]
            record: Option<&'a RawValue>,
            timeline: Option<&'a RawValue>,
            begin: Option<&'a RawValue>,
            position: Option<&'a RawValue>,
            truncate: Option<&'a RawValue>,
            snapshot_part: Option<&'a RawValue>,
            snapshot_end: Option<&'a RawValue>,
            table: Option<&'a RawValue>,
        }
        let wire: Wire<'a> = serde_json::from_str(line).ok()?;
        Some(match &*wire.kind.0 {
            "RECORD" => parse_row(wire.record).map(Event::Row),
            "TIMELINE" => body("TIMELINE", wire.timeline).map(Event::Timeline),
            "BEGIN" => body("BEGIN", wire.begin).map(Event::Begin),
            "COMMIT" => Ok(Event::Commit),
            "REACHED" => body("REACHED", wire.position).map(Event::Reached),
            "TRUNCATE" => body("TRUNCATE", wire.truncate).map(Event::Truncate),
            "SNAPSHOT_PART" => body("SNAPSHOT_PART", wire.snapshot_part).map(Event::SnapshotPart),
            "SNAPSHOT_END" => body("SNAPSHOT_END", wire.snapshot_end).map(Event::SnapshotEnd),
            "TABLE" => body("TABLE", wire.table).map(Event::Table),
            _ => return None,
        })
    }
}

fn body<'a, T: Deserialize<'a>>(kind: &'static str, field: Option<&'a RawValue>) -> Result<T, Damaged> {
    serde_json::from_str(field.map_or("null", RawValue::get)).map_err(|error| Damaged::new(kind, error))
}

fn parse_row(record: Option<&RawValue>) -> Result<ChangedRow<'_>, Damaged> {
    #[derive(Deserialize)]
    struct Wire<'a> {
        #[serde(borrow)]
        stream: Text<'a>,
        namespace: Option<Text<'a>>,
        emitted_at: Option<&'a RawValue>,
        op: Text<'a>,
        ordinal: Option<u64>,
        old: Option<&'a RawValue>,
        rejected: Option<String>,
        data: &'a RawValue,
    }
    let wire: Wire<'_> = body("RECORD", record)?;
    let unknown = || Damaged::new("RECORD", "its `op` is not snapshot, insert, update or delete");
    Ok(ChangedRow {
        name: wire.stream.0,
        namespace: wire.namespace.map(|Text(namespace)| namespace),
        emitted_at: wire.emitted_at.and_then(|time| Unparsed(time.get()).digits("")).unwrap_or_default(),
        operation: row_operation(&wire.op.0).ok_or_else(unknown)?,
        ordinal: wire.ordinal,
        old: wire.old.map(RawValue::get),
        rejected: wire.rejected,
        data: wire.data.get(),
    })
}

fn row_operation(name: &str) -> Option<Operation> {
    Operation::parse(name.as_bytes()).filter(|operation| *operation != Operation::Truncate)
}

/// The rest of a line. A method that returns `None` consumes nothing.
struct Unparsed<'a>(&'a str);

impl<'a> Unparsed<'a> {
    /// Consumes `before`, a text without escapes, and its closing quote.
    #[inline]
    fn text(&mut self, before: &str) -> Option<&'a str> {
        let rest = self.0.strip_prefix(before)?;
        let (text, rest) =
            rest.split_at_checked(rest.bytes().position(|byte| matches!(byte, b'"' | b'\\'))?)?;
        self.0 = rest.strip_prefix('"')?;
        Some(text)
    }

    /// Consumes `before` and at least one digit.
    #[inline]
    fn digits(&mut self, before: &str) -> Option<&'a str> {
        let rest = self.0.strip_prefix(before)?;
        let length = rest.bytes().take_while(u8::is_ascii_digit).count();
        let (digits, rest) = rest.split_at_checked(length).filter(|_| length > 0)?;
        self.0 = rest;
        Some(digits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_parsers_agree_and_ignore_a_truncated_line() {
        for line in [
            r#"{"type":"RECORD","record":{"stream":"é","namespace":"n","emitted_at":7,"op":"update","ordinal":4,"data":{"key":{}}}}"#,
            r#"{"type":"RECORD","record":{"stream":"a","emitted_at":7,"op":"snapshot","data":{"value":{"a":{}}}}}"#,
            r#"{"type":"BEGIN","begin":{"position":18446744073709551615,"time":1767225600123456,"id":"771"}}"#,
            r#"{"type":"COMMIT"}"#,
        ] {
            assert_eq!(Event::parse_any(line), Some(Ok(Event::parse_compact(line, false).unwrap())));
            assert!(
                (0..line.len()).all(|end| Event::parse(&line.as_bytes()[..end], false).is_none()),
                "{line}"
            );
        }
    }

    #[test]
    fn a_malformed_message_is_not_skipped() {
        for line in [
            r#"{"type":"RECORD","record":{"stream":"a","emitted_at":7,"data":{}}}"#,
            r#"{"type":"RECORD","record":{"stream":"a","emitted_at":7,"op":"truncate","data":{}}}"#,
            r#"{"type":"TABLE","table":{"stream_descriptor":{"name":"a"},"state":"fine"}}"#,
            r#"{"type":"REACHED"}"#,
            r#"{"type":"TRUNCATE"}"#,
        ] {
            assert!(matches!(Event::parse(line.as_bytes(), true), Some(Err(_))), "{line}");
        }
    }
}
