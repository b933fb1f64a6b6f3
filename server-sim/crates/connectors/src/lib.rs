//! HStream IO: programs that bring records from other systems into streams, and out of streams into other systems.
//!
//! A connector is a name, a program out of the operator's list, and a configuration. The node that owns it runs the program
//! and moves the records: no client and no socket lies between the program and the store. What any long-running task needs is in
//! [`hstream_task`].
//!
//! | file | what |
//! | --- | --- |
//! | `manager` | what users do with connectors: list, look at, pause, resume, delete |
//! | `configuring` | configurations: taken, checked by the program, changed |
//! | `supervision` | which of them this node is to run |
//! | `cleanup` | what earlier processes and deleted connectors have left |
//! | `programs`, `placement` | which nodes have which programs; telling the others |
//! | `connector`, `run_loop` | one connector on the node that owns it; one run after the other |
//! | `schedule`, `run_slots` | when the next run begins; how many run at a time |
//! | `definition`, `status` | what is stored about one; what it does, as people read it |
//! | `rights` | with whose rights one runs |
//! | `catalog`, `context` | all of them in memory; what they share |
//! | `specs`, `scratch_dir` | what programs want to know; a place for one command |
//! | `registry` | the programs that the operator allows |
//! | `suggestions` | names that may have been meant |
//! | `units` | durations and sizes as people write them |
//! | `settings` | our settings around the connector's own configuration |
//! | `secrets` | what must not be seen, in configurations and in texts |
//! | `run` | what one run is given, how it ends |
//! | `source` | a run of a source |
//! | `sink` | a run of a destination |
//! | `fencing` | where runs append, so that later ones can shut them out |
//! | `error_stream` | the error stream of a connector |
//! | `airbyte` | the protocol that programs speak: messages, catalogs, states, short commands |
//! | `process` | programs: how they are started, read, written and ended |
//! | `task_log` | the log of one connector |
//!
//! The hidden modules are public only because `hstream_server::io` exported them in release 0.6.
#![warn(missing_docs)]

#[doc(hidden)]
pub mod airbyte;
mod catalog;
mod cleanup;
mod configuring;
mod connector;
mod context;
mod definition;
mod deprecated;
#[doc(hidden)]
pub mod error_stream;
mod fencing;
mod manager;
mod placement;
#[doc(hidden)]
pub mod process;
mod programs;
pub mod registry;
mod rights;
#[doc(hidden)]
pub mod run;
mod run_loop;
mod run_slots;
mod schedule;
mod scratch_dir;
#[doc(hidden)]
pub mod secrets;
#[doc(hidden)]
pub mod settings;
#[doc(hidden)]
pub mod sink;
#[doc(hidden)]
pub mod source;
mod specs;
mod status;
mod suggestions;
mod supervision;
#[doc(hidden)]
pub mod task_log;
#[cfg(test)]
mod tests;
pub mod units;

pub use context::ConnectorsStart;
#[doc(hidden)]
pub use definition::{Definition, TASKS};
pub use manager::{ConnectorCounters, ConnectorInfo, Connectors};
pub use registry::{ConnectorKind, Program, Registry};
pub use status::ConnectorStatus;

#[doc(hidden)]
#[allow(deprecated)]
pub use deprecated::*;
