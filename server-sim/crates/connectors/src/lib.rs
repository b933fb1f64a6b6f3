//! HStream IO: connectors that move records between streams and other systems.
//!
//! A connector has a name, a configuration, and an included or registered program. The node
//! that owns the connector runs the program and moves the records directly between the program and
//! the store, without a client or a socket. [`hstream_task`] provides the generic task management.
//!
//! | module | job |
//! | --- | --- |
//! | `manager` | lists, describes, pauses, resumes and deletes connectors |
//! | `configuring` | creates connectors, validates and changes configurations |
//! | `inspection` | tests configurations and lists the streams of sources |
//! | `rerunning` | starts a run on request and resets a stream |
//! | `view_feed`, `view_sinks` | the queries behind sinks of views; their lifecycle |
//! | `supervision` | starts the connectors that this node owns |
//! | `cleanup` | removes data of earlier processes and deleted connectors |
//! | `programs`, `placement` | track and publish the programs of each node |
//! | `connector`, `run_loop` | the local state and the run loop of one connector |
//! | `schedule`, `run_slots` | the delay between runs; concurrency limits |
//! | `definition`, `status` | the stored definition; the status line |
//! | `health`, `config_warnings` | the states of tables, with the problems upstream; the warnings of a check |
//! | `rights`, `transfer` | access control, and the change of the owning token |
//! | `catalog`, `context` | the in-memory mirror; shared state |
//! | `specs`, `scratch_dir` | cached specifications; directories for short commands |
//! | `manifest` | the specifications and secrets of Airbyte's manifest sources |
//! | `registry` | the programs that the operator allows |
//! | `included` | the connectors that come with the server |
//! | `suggestions` | suggestions for misspelt names |
//! | `units` | parses durations and sizes |
//! | `settings` | the server's settings for a connector |
//! | `flat_form`, `upstream_options` | upstream's forms of these settings |
//! | `secrets` | masks secrets in configurations and logs |
//! | `run` | the inputs and the outcome of a run |
//! | `source` | runs a source |
//! | `sink` | runs a sink |
//! | `mirrored` | finds the source and the streams of a sink with `source` |
//! | `sink_readers` | the holds of sinks, and the records that they lose |
//! | `webhook` | the source that stores HTTP requests |
//! | `source_schemas` | finds the schema that a source declares for a stream |
//! | `extension_commands` | runs `status` and `cleanup`, and names the connector to its program |
//! | `retention`, `source_cleanup` | the log that a database retains for a source; its removal with the source |
//! | `restored` | after a restore, stops a source that shares a slot with its original, and resets the sinks of views |
//! | `paused_start` | pauses connectors for `--copy-name` and `--pause-connectors` |
//! | `fencing` | fences the appends of earlier runs |
//! | `error_stream` | reports rejected records |
//! | `airbyte` | the Airbyte protocol: messages, catalogs, states, short commands |
//! | `process` | starts, monitors and stops child processes |
//! | `task_log` | the log file of one connector |
#![warn(missing_docs)]

pub mod airbyte;
mod catalog;
mod cleanup;
mod config_warnings;
mod configuring;
mod connector;
mod context;
mod definition;
pub mod error_stream;
mod extension_commands;
mod features;
mod fencing;
mod flat_form;
mod health;
mod included;
mod inspection;
mod manager;
mod manifest;
mod mirrored;
mod paused_start;
mod placement;
pub mod process;
mod programs;
pub mod registry;
mod requested;
mod rerunning;
mod restored;
mod retention;
mod rights;
pub mod run;
mod run_loop;
mod run_slots;
mod schedule;
mod scratch_dir;
pub mod secrets;
pub mod settings;
pub mod sink;
mod sink_readers;
pub mod source;
mod source_cleanup;
mod source_schemas;
mod specs;
mod status;
mod suggestions;
mod supervision;
pub mod task_log;
#[cfg(test)]
mod tests;
mod transfer;
pub mod units;
mod upstream_options;
pub mod view_feed;
mod view_sinks;
pub mod webhook;

pub use catalog::TABLE_SETS;
pub use context::ConnectorsStart;
pub use definition::{Definition, TASKS};
pub use features::{DELETE_MISSING_ROWS, SOURCE_PURPOSES};
pub use inspection::Subject;
pub use manager::{ConnectorCounters, ConnectorInfo, Connectors};
pub use paused_start::{pause_all_at_start, pause_before_start};
pub use registry::{ConnectorKind, Program, Registry};
pub use restored::RESTORED_SINKS;
pub use sink::SinkLag;
pub use status::{ConnectorStatus, problems};
