//! The STATE message: a checkpoint of a source, or its acknowledgement by a destination.

use super::damaged::Damaged;
use super::numbers::number;
use super::object::{self, Members, Text};
use super::stream_name::StreamName;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::{IgnoredAny, MapAccess};
use serde_json::value::RawValue;

/// The marker that replaces the cursor in the state of a stream without one.
const NO_CURSOR: &[u8] = b"__ab_no_cursor_state_message";

/// A state. It covers all earlier records of its streams.
#[derive(Clone, Debug, PartialEq)]
pub struct State {
    /// The streams that the state covers.
    pub scope: Scope,
    /// The original JSON text of the whole state. It does not keep the rest of the line in memory.
    pub text: Bytes,
    /// Records that the source has sent since the last state.
    pub source_records: Option<f64>,
    /// Records that the destination has rejected since the last state.
    pub rejected_records: Option<f64>,
}

/// The streams that a state covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One stream.
    Stream(StreamState),
    /// All streams, with a shared part and a part for each stream.
    Global {
        /// The JSON text of the shared part, or `None` for null.
        shared: Option<Bytes>,
        /// One entry per stream.
        streams: Vec<StreamState>,
    },
    /// All streams, in one blob; `None` for null.
    Legacy(Option<Bytes>),
}

/// The state of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamState {
    /// The stream.
    pub stream: StreamName,
    /// The JSON text of `stream_state`; `None` for null.
    pub state: Option<Bytes>,
}

/// The type of a state. A source uses only one type within a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StateKind {
    /// A state for each stream.
    Stream,
    /// One state for all streams, with an entry for each.
    Global,
    /// One blob for all streams.
    Legacy,
}

impl StateKind {
    /// Returns the name in messages, such as `STREAM`.
    pub fn name(self) -> &'static str {
        match self {
            StateKind::Stream => "STREAM",
            StateKind::Global => "GLOBAL",
            StateKind::Legacy => "LEGACY",
        }
    }
}

/// Whether the next run can resume from a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateUsability {
    /// The state is empty, so the next run would start from the beginning.
    Empty,
    /// The stream has no cursor, so every run reads all of it.
    NoCursor,
    /// The next run can resume from the state.
    Cursor,
}

#[derive(Deserialize)]
struct Wire<'a> {
    #[serde(rename = "type", borrow)]
    kind: Option<Text<'a>>,
    #[serde(borrow)]
    stream: Option<WireStream<'a>>,
    #[serde(borrow)]
    global: Option<WireGlobal<'a>>,
    /// Some destinations use this name for `global` when they echo a state.
    #[serde(borrow)]
    global_: Option<WireGlobal<'a>>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
    #[serde(rename = "sourceStats", borrow)]
    source: Option<Stats<'a>>,
    #[serde(rename = "destinationStats", borrow)]
    destination: Option<Stats<'a>>,
}

#[derive(Deserialize)]
struct WireStream<'a> {
    stream_descriptor: StreamName,
    #[serde(borrow)]
    stream_state: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct WireGlobal<'a> {
    #[serde(borrow)]
    shared_state: Option<&'a RawValue>,
    #[serde(borrow)]
    stream_states: Option<Vec<WireStream<'a>>>,
}

#[derive(Default, Deserialize)]
struct Stats<'a> {
    #[serde(rename = "recordCount", borrow)]
    records: Option<&'a RawValue>,
    #[serde(rename = "rejectedRecordCount", borrow)]
    rejected: Option<&'a RawValue>,
}

impl State {
    /// Parses the `state` field of a message, or a stored [`State::text`].
    ///
    /// # Errors
    /// The text is not a valid state.
    pub fn parse(text: &[u8]) -> Result<State, Damaged> {
        // Copy the text. States are rare and long-lived, and a slice would pin the whole read
        // buffer.
        let text = Bytes::copy_from_slice(text);
        let damaged = |why: &dyn ToString| Damaged::new("STATE", why.to_string());
        let wire: Wire<'_> = serde_json::from_slice(&text).map_err(|error| damaged(&error))?;
        let slice = |part: &RawValue| text.slice_ref(part.get().as_bytes());
        let stream = |part: WireStream<'_>| StreamState {
            stream: part.stream_descriptor,
            state: part.stream_state.map(slice),
        };
        let global = wire.global.or(wire.global_);
        let kind = match wire.kind.as_ref().map(|Text(kind)| &**kind) {
            Some("STREAM") => StateKind::Stream,
            Some("GLOBAL") => StateKind::Global,
            Some("LEGACY") => StateKind::Legacy,
            Some(other) => return Err(damaged(&format!("its type {other:?} is unknown"))),
            // States from before the `type` field was introduced are LEGACY.
            None if wire.data.is_some() => StateKind::Legacy,
            None if wire.stream.is_some() => StateKind::Stream,
            None if global.is_some() => StateKind::Global,
            None => StateKind::Legacy,
        };
        let scope = match kind {
            StateKind::Stream => {
                let part = wire.stream.ok_or_else(|| damaged(&"it is of type STREAM and names no stream"))?;
                Scope::Stream(stream(part))
            }
            StateKind::Global => {
                let part = global.ok_or_else(|| damaged(&"it is of type GLOBAL and has no global state"))?;
                let streams = part.stream_states.into_iter().flatten().map(stream).collect();
                Scope::Global { shared: part.shared_state.map(slice), streams }
            }
            StateKind::Legacy => Scope::Legacy(wire.data.map(slice)),
        };
        let source = wire.source.unwrap_or_default();
        let destination = wire.destination.unwrap_or_default();
        let source_records = source.records.and_then(number);
        let rejected_records = destination.rejected.and_then(number);
        Ok(State { scope, text, source_records, rejected_records })
    }

    /// Returns the type of the state.
    pub fn kind(&self) -> StateKind {
        match self.scope {
            Scope::Stream(_) => StateKind::Stream,
            Scope::Global { .. } => StateKind::Global,
            Scope::Legacy(_) => StateKind::Legacy,
        }
    }

    /// Returns the stream that the state covers, or `None` if it covers all.
    pub fn stream(&self) -> Option<&StreamName> {
        match &self.scope {
            Scope::Stream(part) => Some(&part.stream),
            _ => None,
        }
    }

    /// Returns whether the next run can resume from this state.
    pub fn worth(&self) -> StateUsability {
        match &self.scope {
            Scope::Stream(part) => worth(part.state.as_ref()),
            Scope::Legacy(data) => worth(data.as_ref()),
            Scope::Global { shared, streams } => {
                let streams = streams.iter().map(|part| worth(part.state.as_ref()));
                streams.fold(worth(shared.as_ref()), StateUsability::max)
            }
        }
    }
}

fn worth(blob: Option<&Bytes>) -> StateUsability {
    /// The kinds of fields found in a state blob.
    #[derive(Default)]
    struct Blob {
        no_cursor: bool,
        others: bool,
    }
    impl<'de> Members<'de> for Blob {
        fn member<A: MapAccess<'de>>(&mut self, name: &[u8], map: &mut A) -> Result<(), A::Error> {
            let mark = if name == NO_CURSOR { &mut self.no_cursor } else { &mut self.others };
            *mark = true;
            map.next_value::<IgnoredAny>().map(drop)
        }
    }
    let mut members = Blob::default();
    match blob.map(|blob| object::read(blob, &mut members)) {
        None => StateUsability::Empty,
        // A blob should be an object. Only the program can interpret any other value.
        Some(Err(_)) => StateUsability::Cursor,
        Some(Ok(())) if members.others => StateUsability::Cursor,
        Some(Ok(())) if members.no_cursor => StateUsability::NoCursor,
        Some(Ok(())) => StateUsability::Empty,
    }
}
