//! Runtime for continuous queries, which read streams and write each result exactly once, even after a crash.
//!
//! This crate is independent of SQL. An [`Engine`] parses statements and turns rows into results. The runtime reads the
//! log, records progress and state in a journal, and recovers from that journal.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `engine` | The interface that an engine implements |
//! | `serve` | The main loop, which groups source batches into steps |
//! | `run` | One run: recovery, steps and journal compaction |
//! | `input`, `step_size` | Source positions; divides fetched batches into steps |
//! | `feed`, `time_order` | Read the source shards alternately, or merge them by append time |
//! | `follow` | Gives a query the initial rows and the changes of its tables |
//! | `capture` | Gives a table the transactions of a capture source whole |
//! | `notice` | The reasons why the rows of a table may be wrong |
//! | `frozen_texts` | The messages that are part of a format |
//! | `hold` | Stops the input at given batches, for a read of several views |
//! | `compute`, `lanes` | Run steps on the blocking thread pool, and keep short work apart from long work |
//! | `dead_letters` | Builds dead-letter records |
//! | `scan` | Finite queries over stored records |
//! | `transient` | Push queries without a journal |
//! | `view_reads`, `stopped_view` | Reads from a running view, and from the journal of a stopped one |
//! | `index_link` | Tells a run which indexes to build |
//! | `view_state`, `seed` | Copy the state of a view into a query that reads the view |
//! | `handover` | Withdraws the results of a replaced query that its successor lacks |
//! | `watermark` | The append-time watermark |
//! | `journal`, `journal_copy` | The write-ahead journal, and moving it to another shard |
//! | `journal_positions` | Reads a query's durable positions on any node |
//! | `state_table` | The key-value state that the journal describes |
//! | `recovery`, `restore`, `table_replay` | Rebuild operator state from the journal |
//! | `table`, `change_log` | The run of a table, with its statements and snapshots, and the log of its changes |
//! | `results`, `result_writer` | Write results exactly once |
//! | `memory` | Keeps the state of all queries within the node's memory limit |
//! | `capacity`, `eviction` | Decide when a table is full, and stop views before that |
//! | `expired_batches` | Finds the batches that a read may miss, because they had expired when it began |
//! | `quiesce` | Suspends runs during a backup |
//! | `status`, `counters`, `failure` | Statistics, and errors that end a run |
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod capacity;
mod capture;
mod change_log;
mod compute;
mod counters;
mod dead_letters;
mod default_dialect;
pub mod engine;
mod eviction;
mod expired_batches;
mod failure;
mod feed;
mod follow;
mod frozen_texts;
mod handover;
mod hold;
mod index_link;
mod input;
mod journal;
mod journal_copy;
mod journal_positions;
mod lanes;
mod last_state;
mod memory;
mod notice;
mod positions;
mod quiesce;
mod recovery;
mod restore;
mod result_writer;
mod results;
mod run;
pub mod scan;
mod seed;
mod serve;
mod space;
mod state_limit;
mod state_table;
mod status;
mod step_size;
mod stopped_view;
mod table;
mod table_replay;
pub mod test_engine;
#[cfg(test)]
mod tests;
mod time_order;
mod transient;
mod view_reads;
mod view_state;
mod watched_fields;
mod watermark;

pub use capacity::TableLimit;
pub use capture::{AwaitedInput, Captured, SourceLookup, Uncommitted};
pub use change_log::{
    ChangeBuffer, Commit, Header, InputPosition, Joiner, RowChange, encode_batches, last_commit,
};
pub use default_dialect::WithDefaultDialect;
pub use engine::Engine;
pub use eviction::Evictable;
pub use expired_batches::ExpiredBatches;
pub use failure::Failure;
pub use follow::{FollowedTable, OpenSnapshot, SnapshotPages};
pub use frozen_texts::STOPPED;
pub use handover::OldResults;
pub use hold::{HoldGuard, InputHold};
pub use hstream_store::memory::scaled;
pub use index_link::IndexLink;
pub use journal_copy::{copy_journal, copy_journal_without_state};
pub use journal_positions::JournalPositions;
pub use last_state::LastState;
pub use memory::{Holder, MemoryUsage, StateMemory, check_restored_bytes, snapshot_limit, step_limit};
pub use notice::Notice;
pub use positions::Positions;
pub use quiesce::{QuiesceGate, QuiesceGuard};
pub use results::Shards;
pub use run::kept_table::KeptTable;
pub use run::{DeadLetters, Run, RunHooks, RunStart, SourceLog, flush_journal};
pub use scan::paging::advance_read;
pub use scan::threads::in_parallel;
pub use seed::Seed;
pub use serve::{serve, serve_snapshots, serve_with_hold};
pub use state_limit::StateLimit;
pub use state_table::{PARTS, part_of, split_state_prefix, state_prefix};
pub use status::{DroppedRows, Fullness, QueryStats, Status};
pub use stopped_view::StoppedView;
pub use table::{Published, Rejection, StatementRequest, TableHooks, TableLink};
pub use transient::TransientQuery;
pub use view_reads::{SnapshotRead, ViewRead};
pub use view_state::ViewState;
