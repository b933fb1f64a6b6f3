//! What a source has to be told so that it goes on where it was: the newest state of each stream, or one for all.

use super::state::{Scope, State, StateKind, StateUsability};
use super::stream_name::StreamName;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::mem;
use xxhash_rust::xxh3::xxh3_128;

/// Values to be saved, in this order. An empty one takes the place of a state that holds no more.
pub type Changes = Vec<(String, Bytes)>;

/// The newest states of one source. Their texts are kept as they came.
///
/// For each state that is read, call [`States::check`]. Once every record before it is durable, call [`States::put`].
#[derive(Clone, Debug, Default)]
pub struct States {
    /// For a source that speaks of each stream by itself.
    streams: BTreeMap<StreamName, Bytes>,
    /// For a source that speaks of all streams at once.
    whole: Option<State>,
    /// What the source sends in this run.
    kind: Option<StateKind>,
}

impl States {
    /// Begins the name of every value in [`Changes`].
    pub const PREFIX: &str = "state/";

    /// The states that an earlier run has saved. A value that is empty or no state is left out; the stream is read again then.
    pub fn restore(values: impl IntoIterator<Item = Bytes>) -> States {
        let mut states = States::default();
        for state in values.into_iter().filter_map(|value| State::parse(&value).ok()) {
            states.put(&state);
        }
        states
    }

    /// Looks at a state when it is read: what the next run could do with it.
    ///
    /// # Errors
    /// A sentence, if it is of another kind than the states before it in this run, so that no one can tell which of them holds. Between
    /// two runs the kind may change, as it does with a new release of a connector.
    pub fn check(&mut self, state: &State) -> Result<StateUsability, String> {
        let (worth, now) = (state.worth(), state.kind());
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

    /// Takes over a state that covers durable records only, and says what is to be saved. One without a cursor changes nothing:
    /// a run that began with it would begin at the beginning.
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

    /// Forgets how far a stream is, and says what is to be saved.
    ///
    /// To be called for streams that are read as a whole, once a run has completed: their last state says that nothing is left
    /// to read, and a source that gets it back reads nothing ever after.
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

    /// The file for `--state`; `None` if the source has to begin at the beginning and gets no such argument.
    pub fn file(&self) -> Option<Vec<u8>> {
        let texts: Vec<&[u8]> = match &self.whole {
            // Connectors of that age know no list.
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

/// Names of streams may be longer than a store allows for a key.
fn slot(stream: &StreamName) -> String {
    let name = serde_json::json!([stream.namespace, stream.name]).to_string();
    format!("{}stream/{:032x}", States::PREFIX, xxh3_128(name.as_bytes()))
}

/// A GLOBAL state out of the texts of its parts.
fn global(shared: Option<&Bytes>, streams: &[super::state::StreamState]) -> Vec<u8> {
    let null = Bytes::from_static(b"null");
    let mut text = br#"{"type":"GLOBAL","global":{"shared_state":"#.to_vec();
    text.extend_from_slice(shared.unwrap_or(&null));
    text.extend_from_slice(br#","stream_states":["#);
    for (place, part) in streams.iter().enumerate() {
        let comma = if place > 0 { "," } else { "" };
        let name = serde_json::to_string(&part.stream).unwrap_or_default();
        text.extend_from_slice(format!(r#"{comma}{{"stream_descriptor":{name},"stream_state":"#).as_bytes());
        text.extend_from_slice(part.state.as_ref().unwrap_or(&null));
        text.push(b'}');
    }
    text.extend_from_slice(b"]}}");
    text
}
