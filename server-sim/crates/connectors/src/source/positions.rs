//! The saved positions of a source, by stream.

use super::checkpoint::{Checkpoint, load_states};
use crate::airbyte::{Changes, States, StreamName, SyncMode};
use crate::run::Failure;
use crate::suggestions::list;
use hstream_task::CheckpointStore;

/// The states of a source and the streams that it has read. The default is a source before its first run.
#[derive(Debug, Default)]
pub(crate) struct Positions {
    runs: Checkpoint,
    states: States,
    /// The streams of all runs so far.
    known: Vec<StreamName>,
}

impl Positions {
    pub async fn load(saved: &CheckpointStore) -> Result<Positions, Failure> {
        let runs = Checkpoint::load(saved).await?;
        Ok(Positions { known: runs.names.origins(), runs, states: load_states(saved).await? })
    }

    /// Returns the stream that receives the records of a source's stream.
    pub(super) fn target(&self, stream: &StreamName) -> Option<&str> {
        self.runs.names.target(stream)
    }

    /// Returns whether the next run continues a stream, rather than starting it from the beginning.
    pub(super) fn continues(&self, stream: &StreamName, mode: SyncMode) -> bool {
        let has_state = if self.states.is_legacy() {
            self.known.contains(stream)
        } else {
            !self.states_of(stream).is_empty()
        };
        has_state && (mode == SyncMode::Incremental || !self.runs.completed)
    }

    /// Returns the values that discard the position of one stream. `asked` is `users` or `public.users`.
    ///
    /// # Errors
    /// A sentence: the name is unknown or ambiguous, or the source has one state for several streams.
    pub fn reset(mut self, asked: &str) -> Result<Changes, String> {
        let stream = self.find(asked)?.clone();
        if !self.states.is_legacy() {
            return Ok(self.states_of(&stream).iter().flat_map(|name| self.states.forget(name)).collect());
        }
        if self.known.len() > 1 {
            return Err("the source keeps one position for all its streams, so it cannot reset one of them; delete the \
                        connector and create it again"
                .to_owned());
        }
        Ok(self.states.forget_whole())
    }

    fn find(&self, asked: &str) -> Result<&StreamName, String> {
        if let Some(exact) = self.known.iter().find(|known| known.to_string() == asked) {
            return Ok(exact);
        }
        let matching: Vec<&StreamName> = self.known.iter().filter(|known| known.name == asked).collect();
        match matching[..] {
            [only] => Ok(only),
            [] if self.known.is_empty() => Err("the source has not read any stream yet".to_owned()),
            [] => Err(format!(
                "the source has not read a stream {asked:?}; it has read {}",
                list(self.known.iter().map(ToString::to_string))
            )),
            _ => Err(format!(
                "{asked:?} matches several streams; name one with its namespace: {}",
                list(matching.iter().map(ToString::to_string))
            )),
        }
    }

    /// Returns the names under which a stream has a state. Some sources omit or change the namespace in their states.
    fn states_of(&self, stream: &StreamName) -> Vec<StreamName> {
        let is_unique = self.known.iter().all(|other| other == stream || other.name != stream.name);
        let belongs = |name: &&StreamName| *name == stream || (is_unique && name.name == stream.name);
        self.states.streams().into_iter().filter(belongs).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use serde_json::{Value, json};

    fn positions(known: &[(&str, &str)], states: &[Value]) -> Positions {
        let name = |(namespace, name): &(&str, &str)| StreamName {
            namespace: Some((*namespace).into()),
            name: (*name).into(),
        };
        let states = States::restore(states.iter().map(|state| Bytes::from(state.to_string())));
        Positions { runs: Checkpoint::default(), states, known: known.iter().map(name).collect() }
    }

    fn state(namespace: Option<&str>, name: &str) -> Value {
        let stream =
            json!({"stream_descriptor": {"namespace": namespace, "name": name}, "stream_state": {"id": 1}});
        json!({"type": "STREAM", "stream": stream})
    }

    #[test]
    fn a_reset_clears_only_the_state_of_the_named_stream() {
        let known = [("a", "users"), ("b", "users"), ("a", "orders")];
        let states = [state(Some("a"), "users"), state(Some("b"), "users"), state(None, "orders")];
        let reset = |asked| positions(&known, &states).reset(asked);
        let cleared = ["a.users", "b.users", "orders"].map(|asked| reset(asked).unwrap());
        assert!(
            cleared.iter().all(|changes| matches!(&changes[..], [(_, value)] if value.is_empty())),
            "{cleared:?}"
        );
        assert_ne!(cleared[0], cleared[1]);
        assert!(reset("users").unwrap_err().contains("a.users, b.users"));
        assert!(reset("user").unwrap_err().contains("it has read a.users, b.users, a.orders"));
    }

    #[test]
    fn a_legacy_state_is_reset_only_if_it_has_one_stream() {
        let legacy = [json!({"data": {"users": 5}})];
        let cleared = positions(&[("a", "users")], &legacy).reset("users").unwrap();
        assert_eq!(cleared, [("state/all".to_owned(), Bytes::new())]);
        let refused = positions(&[("a", "users"), ("a", "orders")], &legacy).reset("users").unwrap_err();
        assert!(refused.contains("one position for all"), "{refused}");
    }
}
