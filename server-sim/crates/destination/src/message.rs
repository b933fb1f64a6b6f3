//! Parses the Airbyte messages on stdin, one JSON object per line.

use crate::snapshot::Bound;
use hstreamdb_proto::change::TableState;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::borrow::Cow;

/// An input message.
#[derive(Debug)]
pub enum Message<'a> {
    Record(Record<'a>),
    /// A state, whose line is echoed unchanged. The string identifies its stream, and is empty if
    /// it covers all streams.
    State(String),
    /// The final status of a stream. The flag is true if the stream is complete.
    Ended(Stream<'a>, bool),
    Control(Control<'a>),
    /// Any other message, which destinations ignore.
    Other,
}

/// A message that an HStream runtime sends to a destination that declares `tables`.
#[derive(Debug)]
pub enum Control<'a> {
    Snapshot(Snapshot<'a>),
    /// A configured catalog with new or changed streams.
    Catalog(&'a RawValue),
    Table(Table<'a>),
    /// Asks to try a failed table again.
    Resume(Stream<'a>),
    /// All tables that the source selects, but cannot capture.
    Uncaptured(Vec<Uncaptured>),
}

#[derive(Debug, Deserialize)]
pub struct Snapshot<'a> {
    #[serde(borrow)]
    pub stream_descriptor: Stream<'a>,
    pub bound: Bound,
    /// The truncate record that the beginning stands for.
    #[serde(borrow, default)]
    pub data: Option<&'a RawValue>,
}

/// The condition of a table before it reaches this program.
#[derive(Debug, Deserialize)]
pub struct Table<'a> {
    #[serde(borrow)]
    pub stream_descriptor: Stream<'a>,
    pub state: TableState,
    #[serde(default)]
    pub reason: Option<String>,
    /// Set if no further records follow.
    #[serde(default)]
    pub dropped: Option<Dropped>,
}

/// The meaning of a table that has left its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Dropped {
    Expected,
    /// It counts as failed.
    Unexpected,
}

#[derive(Debug, Deserialize)]
pub struct Uncaptured {
    pub namespace: Option<String>,
    pub name: String,
    pub reason: String,
}

/// A record; its data is the text of a JSON object.
#[derive(Debug, Deserialize)]
pub struct Record<'a> {
    #[serde(borrow)]
    pub stream: Cow<'a, str>,
    #[serde(borrow, default)]
    pub namespace: Option<Cow<'a, str>>,
    #[serde(borrow)]
    pub data: &'a RawValue,
    #[serde(borrow, default)]
    pub emitted_at: Option<&'a RawValue>,
}

/// A stream descriptor.
#[derive(Debug, Deserialize)]
pub struct Stream<'a> {
    #[serde(borrow)]
    pub name: Cow<'a, str>,
    #[serde(borrow, default)]
    pub namespace: Option<Cow<'a, str>>,
}

#[derive(Deserialize)]
struct Line<'a> {
    #[serde(borrow, rename = "type")]
    kind: Cow<'a, str>,
    #[serde(borrow, default)]
    record: Option<&'a RawValue>,
    #[serde(borrow, default)]
    state: Option<&'a RawValue>,
    #[serde(borrow, default)]
    trace: Option<&'a RawValue>,
    #[serde(borrow, default)]
    snapshot: Option<&'a RawValue>,
    #[serde(borrow, default)]
    catalog: Option<&'a RawValue>,
    #[serde(borrow, default)]
    table: Option<&'a RawValue>,
    #[serde(borrow, default)]
    resume: Option<&'a RawValue>,
    #[serde(borrow, default)]
    uncaptured: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct State<'a> {
    #[serde(borrow, default)]
    stream: Option<StreamState<'a>>,
}

#[derive(Deserialize)]
struct StreamState<'a> {
    #[serde(borrow)]
    stream_descriptor: Stream<'a>,
}

#[derive(Deserialize)]
struct Trace<'a> {
    #[serde(borrow)]
    stream_status: StreamStatus<'a>,
}

#[derive(Deserialize)]
struct StreamStatus<'a> {
    #[serde(borrow)]
    stream_descriptor: Stream<'a>,
    #[serde(borrow)]
    status: Cow<'a, str>,
}

/// Returns the text of the `state` object in the line of a [`Message::State`].
pub fn state_of(line: &str) -> &str {
    serde_json::from_str::<Line<'_>>(line).ok().and_then(|line| line.state).map_or("null", RawValue::get)
}

fn content<'a, T: Deserialize<'a>>(text: Option<&'a RawValue>) -> serde_json::Result<T> {
    serde_json::from_str(text.map_or("null", RawValue::get))
}

impl Message<'_> {
    /// Parses a line of input.
    ///
    /// # Errors
    /// The line is not a valid message. Skipping it could lose a record.
    pub fn parse(line: &str) -> serde_json::Result<Message<'_>> {
        let Line { kind, record, state, trace, snapshot, catalog, table, resume, uncaptured } =
            serde_json::from_str(line)?;
        Ok(match (&*kind, record, state, trace) {
            ("RECORD", Some(record), ..) => Message::Record(serde_json::from_str(record.get())?),
            ("STATE", _, Some(state), _) => {
                // A state in an unknown form is echoed like any other.
                let stream =
                    serde_json::from_str::<State<'_>>(state.get()).ok().and_then(|state| state.stream);
                let stream = stream.map(|StreamState { stream_descriptor: Stream { name, namespace } }| {
                    format!("{}\0{name}", namespace.unwrap_or_default())
                });
                Message::State(stream.unwrap_or_default())
            }
            ("TRACE", .., Some(trace)) => match serde_json::from_str::<Trace<'_>>(trace.get()) {
                Ok(Trace { stream_status: StreamStatus { stream_descriptor, status } }) => match &*status {
                    "COMPLETE" => Message::Ended(stream_descriptor, true),
                    "INCOMPLETE" => Message::Ended(stream_descriptor, false),
                    _ => Message::Other,
                },
                Err(_) => Message::Other,
            },
            ("SNAPSHOT", ..) => Message::Control(Control::Snapshot(content(snapshot)?)),
            ("CATALOG", ..) => Message::Control(Control::Catalog(content(catalog)?)),
            ("TABLE", ..) => Message::Control(Control::Table(content(table)?)),
            ("UNCAPTURED", ..) => Message::Control(Control::Uncaptured(content(uncaptured)?)),
            ("RESUME", ..) => {
                Message::Control(Control::Resume(content::<StreamState<'_>>(resume)?.stream_descriptor))
            }
            ("RECORD" | "STATE", ..) => return Err(serde::de::Error::custom("its content is missing")),
            _ => Message::Other,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocol_messages_are_parsed() {
        let line = r#"{"record":{"data":{"a":1.2500},"emitted_at":1,"stream":"users","namespace":null,"x":[]},"type":"RECORD"}"#;
        let Message::Record(record) = Message::parse(line).unwrap() else { panic!("a record") };
        assert_eq!(
            (&*record.stream, record.namespace, record.data.get()),
            ("users", None, r#"{"a":1.2500}"#)
        );

        let state = |line| match Message::parse(line).unwrap() {
            Message::State(stream) => stream,
            other => panic!("{other:?}"),
        };
        let line = r#"{"type":"STATE","state":{"type":"STREAM","stream":{"stream_descriptor":{"name":"a","namespace":"n"},"stream_state":{}}}}"#;
        assert_eq!(state(line), "n\0a");
        assert_eq!(state(r#"{"type":"STATE","state":{"type":"GLOBAL","global":{}}}"#), "");
        assert_eq!(state(r#"{"type":"STATE","state":{"data":{"cursor":1}}}"#), "");

        let line = r#"{"type":"TRACE","trace":{"type":"STREAM_STATUS","emitted_at":1.5,"stream_status":{"stream_descriptor":{"name":"a"},"status":"COMPLETE"}}}"#;
        assert!(
            matches!(Message::parse(line).unwrap(), Message::Ended(Stream { name, namespace: None }, true) if name == "a")
        );
        for line in [
            r#"{"type":"TRACE","trace":{"type":"ESTIMATE","estimate":{"name":"a"}}}"#,
            r#"{"type":"TRACE","trace":{"type":"STREAM_STATUS","stream_status":{"stream_descriptor":{"name":"a"},"status":"RUNNING"}}}"#,
            r#"{"type":"LOG","log":{"level":"INFO","message":"m"}}"#,
            r#"{"type":"SOMETHING_NEW","record":7}"#,
        ] {
            assert!(matches!(Message::parse(line), Ok(Message::Other)), "{line}");
        }
    }

    #[test]
    fn malformed_lines_are_errors() {
        for line in [
            "",
            "hello",
            r#"{"stream":"a","data":{}}"#,
            r#"{"type":"RECORD","record":{"stream":"a","data":{"x":NaN}}}"#,
            r#"{"type":"RECORD"}"#,
            r#"{"type":"REC"#,
        ] {
            assert!(Message::parse(line).is_err(), "{line}");
        }
    }
}
