//! HStream IO: programs that bring records from other systems into streams, and out of streams into other systems.
//!
//! A connector is a name, a program out of the operator's list, and a configuration. The node that owns it runs the program
//! and moves the records: no client and no socket lies between the program and the store. What any long-running task needs is in
//! [`hstream_task`].
//!
//! | file | what |
//! | --- | --- |
//! | `connectors` | what users do with connectors: list, look at, pause, resume, delete |
//! | `configuring` | configurations: taken, checked by the program, changed |
//! | `supervision` | which of them this node is to run |
//! | `remains` | what earlier processes and deleted connectors have left |
//! | `programs`, `placement` | which nodes have which programs; telling the others |
//! | `connector`, `runs` | one connector on the node that owns it; one run after the other |
//! | `schedule`, `turns` | when the next run begins; how many run at a time |
//! | `definition`, `status` | what is stored about one; what it does, as people read it |
//! | `rights` | with whose rights one runs |
//! | `catalogue`, `foundation` | all of them in memory; what they share |
//! | `specs`, `bench` | what programs want to know; a place for one command |
//! | `registry` | the programs that the operator allows |
//! | `near` | names that may have been meant |
//! | `measure` | durations and sizes as people write them |
//! | `settings` | our settings around the connector's own configuration |
//! | `secrets` | what must not be seen, in configurations and in texts |
//! | `run` | what one run is given, how it ends |
//! | `source` | a run of a source |
//! | `sink` | a run of a destination |
//! | `reach` | where runs append, so that later ones can shut them out |
//! | `notes` | the error stream of a connector |
//! | `airbyte` | the protocol that programs speak: messages, catalogs, states, short commands |
//! | `process` | programs: how they are started, read, written and ended |
//! | `task_log` | the log of one connector |
//!
//! The hidden modules are public only because `hstream_server::io` exported them in release 0.6.
#![warn(missing_docs)]

#[doc(hidden)]
pub mod airbyte;
mod bench;
mod catalogue;
mod configuring;
mod connector;
mod connectors;
mod definition;
mod foundation;
pub mod measure;
mod near;
#[doc(hidden)]
pub mod notes;
mod placement;
#[doc(hidden)]
pub mod process;
mod programs;
mod reach;
pub mod registry;
mod remains;
mod rights;
#[doc(hidden)]
pub mod run;
mod runs;
mod schedule;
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
mod supervision;
#[doc(hidden)]
pub mod task_log;
#[cfg(test)]
mod tests;
mod turns;

pub use connectors::{Connectors, Counted, Shown};
#[doc(hidden)]
pub use definition::{Definition, TASKS};
pub use foundation::ConnectorsStart;
pub use registry::{ConnectorKind, Program, Registry};
pub use status::ConnectorStatus;
