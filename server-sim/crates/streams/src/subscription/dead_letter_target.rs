//! Decides whether a subscription can write to its dead-letter stream.
//!
//! The stream must exist, and the token that configured it must still have the right to write to it. The rights of the
//! consumer that rejects a record do not matter.

use super::definition::Definition;
use super::policy::DeadLetter;
use super::settings_keys::{self, DEAD_LETTER_MAKERS};
use crate::auth::{Principal, Right, Tokens};
use crate::error::{Result, ServerError};
use crate::stream::{Stream, StreamId, Streams};
use bytes::Bytes;
use hstream_store::MetaStore;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::Code;

/// The name of the token that configured a dead-letter stream, by the name of that stream.
///
/// A change writes this before the definition. It keeps the entry of the previous stream, which still applies if the
/// second write fails. There is no entry for a token with all rights, or if an earlier release configured the stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Makers(BTreeMap<String, String>);

impl Makers {
    /// Returns the entries after `caller` has changed the dead-letter stream from `old` to `new`, which may be the
    /// same.
    pub(super) fn changed(&self, old: Option<&DeadLetter>, new: &DeadLetter, caller: &Principal) -> Makers {
        let mut makers = self.0.clone();
        makers.retain(|stream, _| *stream != new.name && old.is_some_and(|old| old.name == *stream));
        makers.extend(caller.as_maker().map(|maker| (new.name.clone(), maker)));
        Makers(makers)
    }

    /// Encodes the metadata entry.
    pub(super) fn encode(&self, definition: &Definition) -> Result<(String, Bytes)> {
        let key = settings_keys::key(DEAD_LETTER_MAKERS, definition);
        match serde_json::to_vec(self) {
            Ok(value) => Ok((key, value.into())),
            Err(error) => Err(ServerError::plain(Code::Internal, format!("cannot write {key:?}: {error}"))),
        }
    }

    pub(super) async fn read(definition: &Definition, meta: &dyn MetaStore) -> Result<Makers> {
        if definition.policy.dead_letter.is_none() {
            return Ok(Makers::default());
        }
        let key = settings_keys::key(DEAD_LETTER_MAKERS, definition);
        let Some(found) = meta.get(&key).await? else { return Ok(Makers::default()) };
        serde_json::from_slice(&found.value)
            .map_err(|error| ServerError::plain(Code::DataLoss, format!("cannot read {key:?}: {error}")))
    }

    fn check(&self, stream: &str, tokens: &Tokens) -> Result<(), String> {
        let remedy = "give the right to the token, or set the dead-letter stream again with another one";
        let maker = self.0.get(stream).map(String::as_str);
        tokens.check_maker(maker, remedy, |maker| maker.check(Right::Write, stream))
    }
}

/// Returns the configured dead-letter stream of a subscription of `source`, or a stream re-created under its name.
///
/// # Errors
/// A sentence that says why the stream cannot be written, with the remedy.
pub(super) fn writable(
    chosen: &DeadLetter,
    source: StreamId,
    makers: &Makers,
    streams: &Streams,
    tokens: &Tokens,
) -> Result<Arc<Stream>, String> {
    makers.check(&chosen.name, tokens)?;
    let there = streams.by_id(chosen.stream).filter(|stream| !stream.archived);
    there
        .or_else(|| streams.by_name(&chosen.name))
        // Dead-lettering to the source stream would create a loop.
        .filter(|stream| stream.id != source)
        .ok_or_else(|| {
            format!("stream {} was deleted; create it again, or set another dead-letter stream", chosen.name)
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(rights: &str) -> Tokens {
        Tokens::new([format!("secret name=app {rights}")])
    }

    #[test]
    fn a_maker_applies_to_its_stream_until_the_next_change_is_stored() {
        let [a, b, c] = ["a", "b", "c"].map(|name| DeadLetter { stream: StreamId(1), name: name.into() });
        let app = tokens("write").accept(Some("secret")).unwrap();
        let refused =
            |makers: &Makers| ["a", "b", "c"].map(|name| makers.check(name, &tokens("read")).is_err());
        assert_eq!(refused(&Makers::default()), [false; 3], "earlier releases noted no maker");
        let first = Makers::default().changed(None, &a, &app);
        assert_eq!(refused(&first), [true, false, false]);
        assert_eq!(first.check("a", &tokens("write:a")), Ok(()));
        assert!(first.check("a", &Tokens::default()).unwrap_err().contains("no token of that name"));
        let second = first.changed(Some(&a), &b, &app);
        assert_eq!(refused(&second), [true, true, false]);
        assert_eq!(refused(&second.changed(Some(&b), &c, &app)), [false, true, true]);
        assert_eq!(second.changed(Some(&b), &b, &Principal::anonymous()), Makers::default());
    }
}
