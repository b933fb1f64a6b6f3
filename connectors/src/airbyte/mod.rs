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

mod catalog;
mod command;
mod configured;
mod damaged;
mod message;
mod numbers;
mod object;
mod offered;
mod primary_key;
mod record;
pub mod rejected;
mod spec;
mod state;
mod states;
mod stream_name;
mod tally;
#[cfg(test)]
mod tests;
mod trace;
pub mod write;

pub use catalog::Catalog;
pub use command::{check, discover, spec};
pub use configured::{ConfiguredCatalog, ConfiguredStream, SyncMode};
pub use message::{Cut, Message};
pub use primary_key::PrimaryKey;
pub use record::Record;
pub use rejected::Rejected;
pub use spec::Spec;
pub use state::{Scope, State, StreamState, Worth};
pub use states::{Changes, States};
pub use stream_name::{StreamName, StreamRef};
pub use tally::Tally;
pub use trace::{Cause, Status, Trace, TraceError};
