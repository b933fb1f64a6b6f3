//! A STATE: how far a source has read, or what a destination has stored for good.

use super::damaged::Damaged;
use super::numbers::number;
use super::object::{self, Members, Text};
use super::stream_name::StreamName;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::{IgnoredAny, MapAccess};
use serde_json::value::RawValue;

/// Stands in place of a cursor for a stream that has none.
const NO_CURSOR: &[u8] = b"__ab_no_cursor_state_message";

/// One state. It covers every record before it, of its streams.
#[derive(Clone, Debug, PartialEq)]
pub struct State {
    /// What it covers.
    pub scope: Scope,
    /// The whole state as it came, a JSON object; nothing else is kept in memory for it.
    pub text: Bytes,
    /// Records that the source has sent since the last state.
    pub source_records: Option<f64>,
    /// Records since the last state that the destination did not take.
    pub rejected_records: Option<f64>,
}

/// What a state covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One stream.
    Stream(StreamState),
    /// All streams: what they share, and each by itself.
    Global {
        /// The JSON text; `None` for null.
        shared: Option<Bytes>,
        /// One entry a stream.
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

/// The way in which a source speaks about its streams; it keeps to one within a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StateKind {
    /// A state for each stream.
    Stream,
    /// One state for all, with an entry for each.
    Global,
    /// One blob for all.
    Legacy,
}

impl StateKind {
    /// As it is written in messages.
    pub fn name(self) -> &'static str {
        match self {
            StateKind::Stream => "STREAM",
            StateKind::Global => "GLOBAL",
            StateKind::Legacy => "LEGACY",
        }
    }
}

/// What the next run could do with a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateUsability {
    /// Nothing: it is empty. The next run would start at the beginning.
    Empty,
    /// Nothing: the stream has no cursor, and each run brings all of it.
    NoCursor,
    /// It goes on from here.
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
    /// A name that some destinations give to `global` when they send it back.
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
    /// Reads the `state` of a message, or what [`State::text`] was when it was saved.
    ///
    /// # Errors
    /// If it is no state.
    pub fn parse(text: &[u8]) -> Result<State, Damaged> {
        // Sources send few states and runs keep them: a slice would keep the line, or the buffer that it was read into.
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
            // Before there were types, all states were what is now called LEGACY.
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
        let (source, destination) = (wire.source.unwrap_or_default(), wire.destination.unwrap_or_default());
        let source_records = source.records.and_then(number);
        let rejected_records = destination.rejected.and_then(number);
        Ok(State { scope, text, source_records, rejected_records })
    }

    /// The way in which it speaks about streams.
    pub fn kind(&self) -> StateKind {
        match self.scope {
            Scope::Stream(_) => StateKind::Stream,
            Scope::Global { .. } => StateKind::Global,
            Scope::Legacy(_) => StateKind::Legacy,
        }
    }

    /// The stream that it covers; `None` if it covers all.
    pub fn stream(&self) -> Option<&StreamName> {
        match &self.scope {
            Scope::Stream(part) => Some(&part.stream),
            _ => None,
        }
    }

    /// What the next run could do with it.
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
    /// Members of a blob.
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
        // A blob should be an object; only its connector knows what another value means.
        Some(Err(_)) => StateUsability::Cursor,
        Some(Ok(())) if members.others => StateUsability::Cursor,
        Some(Ok(())) if members.no_cursor => StateUsability::NoCursor,
        Some(Ok(())) => StateUsability::Empty,
    }
}

#[doc(hidden)]
#[deprecated(note = "renamed to `StateUsability`")]
pub type Worth = StateUsability;
