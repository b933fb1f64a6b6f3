//! Queries that run for ever: they read streams, and write each result once, whatever is killed when.
//!
//! Nothing here knows SQL. An [`Engine`] reads texts and turns rows into results; this crate reads the log, keeps what has happened in a
//! journal, and goes on from there.
//!
//! | file | what |
//! | --- | --- |
//! | `engine` | what an engine has to do |
//! | `serve` | a query from its start to its end: batches are read, and become steps |
//! | `run` | one run: steps, and where it goes on after the last one |
//! | `compute` | steps of engines, beside everything else |
//! | `dead_letters` | records with which something went wrong |
//! | `transient` | results for a reader that is there now |
//! | `view_reads` | questions to a running query |
//! | `watermark` | its time |
//! | `journal` | entries in a shard of their own, durable before anything follows from them |
//! | `state_table` | what the journal adds up to |
//! | `restore` | states of an engine on their way back from the journal |
//! | `results` | results on their way into their stream, each once |
//! | `quiesce` | runs that stand still for a moment, for a backup |
//! | `status`, `failure` | what a query tells; why a run ends |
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
