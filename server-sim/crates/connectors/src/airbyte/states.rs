//! Tracks the latest states of a source, from which its next run resumes.

use super::state::{Scope, State, StateKind, StateUsability};
use super::stream_name::StreamName;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::mem;
use xxhash_rust::xxh3::xxh3_128;

/// Keys and values to store, in order. An empty value clears an obsolete state.
pub type Changes = Vec<(String, Bytes)>;

/// The latest states of one source, as their original text.
///
/// Call [`States::check`] for each state when it is read. Call [`States::put`] once all records
/// before it are durable.
#[derive(Clone, Debug, Default)]
pub struct States {
    /// The states of a source that sends STREAM states.
    streams: BTreeMap<StreamName, Bytes>,
    /// The state of a source that sends GLOBAL or LEGACY states.
    whole: Option<State>,
    /// The type of state that the source sends in this run.
    kind: Option<StateKind>,
}

impl States {
    /// Prefix of every key in [`Changes`].
    pub const PREFIX: &str = "state/";

    /// Restores the states that an earlier run stored. Empty and invalid values are skipped, so
    /// their streams are read again.
    pub fn restore(values: impl IntoIterator<Item = Bytes>) -> States {
        let mut states = States::default();
        for state in values.into_iter().filter_map(|value| State::parse(&value).ok()) {
            states.put(&state);
        }
        states
    }

    /// Validates a state when it is read, and returns whether a run could resume from it.
    ///
    /// # Errors
    /// The state's type differs from that of earlier states in this run, so it is unclear which
    /// state applies. The type may change between runs, for example with a new release of the
    /// program.
    pub fn check(&mut self, state: &State) -> Result<StateUsability, String> {
        let worth = state.worth();
        let now = state.kind();
        match self.kind {
            _ if worth == StateUsability::Empty => {}
            Some(before) if before != now => {
                return Err(format!(
                    "the source sent a {} state after {} states in one run, and only one kind can be resumed: report this to \
                     the authors of the connector",
                    now.name(),
                    before.name()
                ));
            }
            _ => self.kind = Some(now),
        }
        Ok(worth)
    }

    /// Accepts a state whose records are all durable, and returns the values to store.
    ///
    /// A state without a cursor changes nothing, because a run would start from the beginning
    /// anyway.
    pub fn put(&mut self, state: &State) -> Changes {
        if state.worth() != StateUsability::Cursor {
            return Changes::new();
        }
        let mut changes = Changes::new();
        match &state.scope {
            Scope::Stream(part) => {
                changes.extend(self.whole.take().map(|_| (whole(), Bytes::new())));
                self.streams.insert(part.stream.clone(), state.text.clone());
                changes.push((slot(&part.stream), state.text.clone()));
            }
            Scope::Global { .. } | Scope::Legacy(_) => {
                let streams = mem::take(&mut self.streams);
                changes.extend(streams.keys().map(|stream| (slot(stream), Bytes::new())));
                self.whole = Some(state.clone());
                changes.push((whole(), state.text.clone()));
            }
        }
        changes
    }

    /// Discards the position of a stream, and returns the values to store.
    ///
    /// Call it for full-refresh streams after a completed run. Their last state says that nothing
    /// is left, so a source that gets it back would never read the stream again.
    pub fn forget(&mut self, stream: &StreamName) -> Changes {
        if self.streams.remove(stream).is_some() {
            return vec![(slot(stream), Bytes::new())];
        }
        let Some(Scope::Global { shared, streams }) = self.whole.as_mut().map(|state| &mut state.scope)
        else {
            return Changes::new();
        };
        let before = streams.len();
        streams.retain(|part| part.stream != *stream);
        if streams.len() == before {
            return Changes::new();
        }
        let text = global(shared.as_ref(), streams);
        self.whole = State::parse(&text).ok().filter(|state| state.worth() == StateUsability::Cursor);
        vec![(whole(), self.whole.as_ref().map(|state| state.text.clone()).unwrap_or_default())]
    }

    /// Returns the streams that have a state of their own.
    pub(crate) fn streams(&self) -> Vec<&StreamName> {
        match self.whole.as_ref().map(|state| &state.scope) {
            Some(Scope::Global { streams, .. }) => {
                streams.iter().filter(|part| part.state.is_some()).map(|part| &part.stream).collect()
            }
            _ => self.streams.keys().collect(),
        }
    }

    /// Returns whether one opaque state covers all streams.
    pub(crate) fn is_legacy(&self) -> bool {
        matches!(self.whole, Some(State { scope: Scope::Legacy(_), .. }))
    }

    /// Discards a GLOBAL or LEGACY state, and returns the values to store.
    pub(crate) fn forget_whole(&mut self) -> Changes {
        self.whole.take().map(|_| (whole(), Bytes::new())).into_iter().collect()
    }

    /// Returns the contents of the `--state` file, or `None` if the source starts from the
    /// beginning without that argument.
    pub fn file(&self) -> Option<Vec<u8>> {
        let texts: Vec<&[u8]> = match &self.whole {
            // Programs with LEGACY states expect the bare blob, not a list.
            Some(State { scope: Scope::Legacy(data), .. }) => return data.as_deref().map(<[u8]>::to_vec),
            Some(state) => vec![&state.text],
            None if self.streams.is_empty() => return None,
            None => self.streams.values().map(|text| &**text).collect(),
        };
        Some([b"[", texts.join(&b",\n"[..]).as_slice(), b"]"].concat())
    }
}

fn whole() -> String {
    format!("{}all", States::PREFIX)
}

/// Returns the key of a stream's state. It is a hash, because stream names may exceed the store's
/// key length.
fn slot(stream: &StreamName) -> String {
    let name = serde_json::json!([stream.namespace, stream.name]).to_string();
    format!("{}stream/{:032x}", States::PREFIX, xxh3_128(name.as_bytes()))
}

/// Builds a GLOBAL state from the JSON text of its parts.
fn global(shared: Option<&Bytes>, streams: &[super::state::StreamState]) -> Vec<u8> {
    let null = Bytes::from_static(b"null");
    let mut text = br#"{"type":"GLOBAL","global":{"shared_state":"#.to_vec();
    text.extend_from_slice(shared.unwrap_or(&null));
    text.extend_from_slice(br#","stream_states":["#);
    for (position, part) in streams.iter().enumerate() {
        let comma = if position > 0 { "," } else { "" };
        let name = serde_json::to_string(&part.stream).unwrap_or_default();
        text.extend_from_slice(format!(r#"{comma}{{"stream_descriptor":{name},"stream_state":"#).as_bytes());
        text.extend_from_slice(part.state.as_ref().unwrap_or(&null));
        text.push(b'}');
    }
    text.extend_from_slice(b"]}}");
    text
}
