//! Tests of the Airbyte protocol.

mod catalogs;
mod commands;
mod messages;
mod properties;
mod records;
mod states;

use super::command::Answer;
use super::damaged::Damaged;
use super::message::{ConnectionStatus, Log};
use super::state::StateKind;
use super::trace::StreamStatus;
use super::*;
use bytes::Bytes;

fn parse(line: impl AsRef<[u8]>) -> Option<Message> {
    Message::parse(&Bytes::copy_from_slice(line.as_ref()))
}

fn state(text: &str) -> State {
    State::parse(text.as_bytes()).unwrap()
}

fn stream(namespace: Option<&str>, name: &str) -> StreamName {
    StreamName { namespace: namespace.map(Into::into), name: name.into() }
}
