//! The Airbyte protocol, in which programs read and write one JSON message per line.
//!
//! | module | job |
//! | --- | --- |
//! | `message`, `damaged` | parse a line into a message; the parse error |
//! | `record` | a zero-copy RECORD message |
//! | `state`, `states` | a STATE message; the latest states of a task |
//! | `tally` | checks the record counts that a source reports |
//! | `trace` | errors and stream statuses |
//! | `rejected` | a record that a destination rejects |
//! | `spec` | the specification of a program |
//! | `catalog`, `offered`, `configured` | a source's catalog; one entry; the streams of a run |
//! | `field_type` | the declared type of a field |
//! | `primary_key`, `json_path` | derive the partition key of a record; find its values |
//! | `write` | writes states and stream statuses for destinations |
//! | `extension` | the declaration and the messages of HStream's extension |
//! | `capture` | the messages of a source with transactions |
//! | `command` | runs the short commands, such as `spec` and `check` |
//! | `stream_name`, `object`, `numbers` | stream names; parsing of objects and numbers |

pub(crate) mod capture;
pub mod catalog;
pub mod command;
pub mod configured;
pub mod damaged;
pub mod extension;
pub(crate) mod field_type;
mod json_path;
pub mod message;
mod notice;
mod numbers;
mod object;
pub mod offered;
pub mod primary_key;
pub mod record;
pub mod rejected;
pub mod spec;
pub mod state;
pub mod states;
pub mod stream_name;
pub mod tally;

#[cfg(test)]
mod tests;
pub mod trace;
pub mod write;

pub use catalog::Catalog;
pub use command::{Answer, check, check_with_catalog, discover, spec};
pub use configured::{ConfiguredCatalog, ConfiguredStream, DestinationSyncMode, SyncMode};
pub use damaged::Damaged;
pub use extension::Extension;
pub use message::{ConnectionStatus, Control, Cut, Log, Message};
pub use offered::AirbyteStream;
pub use primary_key::PrimaryKey;
pub use record::Record;
pub use rejected::Rejected;
pub(crate) use spec::Description;
pub use spec::Spec;
pub use state::{Scope, State, StateKind, StateUsability, StreamState};
pub use states::{Changes, States};
pub use stream_name::{StreamName, StreamRef};
pub use tally::Tally;
pub use trace::{Cause, Status, StreamStatus, Trace, TraceError};
