//! The Airbyte protocol: programs that print and read one JSON message a line.
//!
//! | file | what |
//! | --- | --- |
//! | `message`, `damaged` | a line as a message, and why it is none |
//! | `record` | one row of a source, without a copy of its data |
//! | `state`, `states` | how far a source is: one message of that, and the newest of a whole task |
//! | `tally` | whether all records came that a source has counted |
//! | `trace` | errors, and the status of streams |
//! | `rejected` | a record that a destination leaves out |
//! | `spec` | what a connector wants to know |
//! | `catalog`, `offered`, `configured` | the streams that a source offers, one of them, and those that a run moves |
//! | `primary_key` | the partition key of a record |
//! | `write` | what destinations read besides records |
//! | `command` | `spec`, `check` and `discover` |
//! | `stream_name`, `object`, `numbers` | names of streams; reading an object member by member, and its numbers |

pub mod catalog;
pub mod command;
pub mod configured;
pub mod damaged;
pub mod message;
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
#[doc(hidden)]
#[deprecated(note = "renamed to `StateUsability`")]
pub type Worth = StateUsability;

#[cfg(test)]
mod tests;
pub mod trace;
pub mod write;

pub use catalog::Catalog;
pub use command::{Answer, check, discover, spec};
pub use configured::{ConfiguredCatalog, ConfiguredStream, DestinationSyncMode, SyncMode};
pub use damaged::Damaged;
pub use message::{ConnectionStatus, Control, Cut, Log, Message};
pub use offered::AirbyteStream;
pub use primary_key::PrimaryKey;
pub use record::Record;
pub use rejected::Rejected;
pub use spec::Spec;
pub use state::{Scope, State, StateKind, StateUsability, StreamState};
pub use states::{Changes, States};
pub use stream_name::{StreamName, StreamRef};
pub use tally::Tally;
pub use trace::{Cause, Status, StreamStatus, Trace, TraceError};
