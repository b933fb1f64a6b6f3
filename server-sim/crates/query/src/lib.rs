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
//! | `input` | Source positions; divides fetched batches into steps |
//! | `compute` | Runs steps on the blocking thread pool |
//! | `dead_letters` | Builds dead-letter records |
//! | `transient` | Push queries without a journal |
//! | `view_reads`, `stopped_view` | Reads from a running view, and from the journal of a stopped one |
//! | `watermark` | The append-time watermark |
//! | `journal`, `journal_copy` | The write-ahead journal, and moving it to another shard |
//! | `state_table` | The key-value state that the journal describes |
//! | `recovery`, `restore` | Rebuild operator state from the journal |
//! | `results` | Writes results exactly once |
//! | `quiesce` | Suspends runs during a backup |
//! | `status`, `counters`, `failure` | Statistics, and errors that end a run |
#![warn(missing_docs)]

mod compute;
mod counters;
mod dead_letters;
mod deprecated;
pub mod engine;
mod failure;
mod input;
mod journal;
mod journal_copy;
mod quiesce;
mod recovery;
mod restore;
mod results;
mod run;
mod serve;
mod state_table;
mod status;
mod stopped_view;
#[doc(hidden)]
pub mod test_engine;
#[cfg(test)]
mod tests;
mod transient;
mod view_reads;
mod watermark;

pub use engine::Engine;
pub use failure::Failure;
pub use journal_copy::copy_journal;
pub use quiesce::{QuiesceGate, QuiesceGuard};
pub use results::Shards;
pub use run::{DeadLetters, Run, RunStart};
pub use serve::{serve, serve_snapshots};
pub use state_table::{PARTS, part_of, split_state_prefix, state_prefix};
pub use status::{DroppedRows, QueryStats, Status};
pub use stopped_view::StoppedView;
pub use transient::TransientQuery;
pub use view_reads::{SnapshotRead, ViewRead};

#[doc(hidden)]
#[allow(deprecated)]
pub use deprecated::*;
