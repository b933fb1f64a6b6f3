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
//! | `watch` | results for a reader that is there now |
//! | `asks` | questions to a running query |
//! | `clock` | its time |
//! | `journal` | entries in a shard of their own, durable before anything follows from them |
//! | `table` | what the journal adds up to |
//! | `states` | states of an engine on their way back from the journal |
//! | `results` | results on their way into their stream, each once |
//! | `standstill` | runs that stand still for a moment, for a backup |
//! | `status`, `failure` | what a query tells; why a run ends |
#![warn(missing_docs)]

mod asks;
mod clock;
mod compute;
mod dead_letters;
pub mod engine;
mod failure;
mod journal;
#[doc(hidden)]
pub mod numbering;
mod results;
mod run;
mod serve;
mod standstill;
mod states;
mod status;
mod table;
#[cfg(test)]
mod tests;
mod watch;

pub use asks::Ask;
pub use engine::Engine;
pub use failure::Failure;
pub use results::Shards;
pub use run::{DeadLetters, Run, RunStart};
pub use serve::serve;
pub use standstill::{Standstill, Still};
pub use status::{Figures, Loss, Status};
pub use table::{PARTS, part_of};
pub use watch::Watch;
