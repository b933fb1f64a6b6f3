//! Runtime for continuous queries, which read streams and write each result exactly once, even after a crash.
//!
//! This crate is independent of SQL. An [`Engine`] parses statements and turns rows into results. The runtime reads the log,
//! records progress and state in a journal, and recovers from that journal.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `engine` | The interface that an engine implements |
//! | `serve` | The main loop, which groups source batches into steps |
//! | `run` | One run: recovery, steps and journal compaction |
//! | `compute` | Runs steps on the blocking thread pool |
//! | `dead_letters` | Builds dead-letter records |
//! | `transient` | Push queries without a journal |
//! | `view_reads` | Reads from a running view |
//! | `watermark` | The append-time watermark |
//! | `journal` | The write-ahead journal |
//! | `state_table` | The key-value state that the journal describes |
//! | `restore` | Rebuilds operator state from the journal |
//! | `results` | Writes results exactly once |
//! | `quiesce` | Suspends runs during a backup |
//! | `status`, `failure` | Statistics, and errors that end a run |
#![warn(missing_docs)]

mod compute;
mod dead_letters;
mod deprecated;
pub mod engine;
mod failure;
mod journal;
mod quiesce;
mod restore;
mod results;
mod run;
mod serve;
mod state_table;
mod status;
#[doc(hidden)]
pub mod test_engine;
#[cfg(test)]
mod tests;
mod transient;
mod view_reads;
mod watermark;

pub use engine::Engine;
pub use failure::Failure;
pub use quiesce::{QuiesceGate, QuiesceGuard};
pub use results::Shards;
pub use run::{DeadLetters, Run, RunStart};
pub use serve::serve;
pub use state_table::{PARTS, part_of};
pub use status::{DroppedRows, QueryStats, Status};
pub use transient::TransientQuery;
pub use view_reads::ViewRead;

#[doc(hidden)]
#[allow(deprecated)]
pub use deprecated::*;
