//! The parts of a run that only a table has. `run/table.rs` calls them in order.

mod backlog;
mod commits;
mod echoes;
mod link;
mod statements;

pub(crate) use backlog::Backlog;
pub(crate) use commits::{Commits, LogWriter};
pub(crate) use echoes::UnreadEchoes;
pub(crate) use link::ActiveRun;
pub use link::{Published, Rejection, StatementRequest, TableLink};
pub(crate) use statements::Group;

use crate::capture::SourceLookup;
use crate::results::Shards;
use hstream_store::LogStore;
use std::sync::Arc;

/// The server's additions to the run of a table.
#[derive(Debug)]
pub struct TableHooks {
    /// Connects the run to its callers.
    pub link: TableLink,
    /// The `CREATE TABLE` statement of the operator.
    pub definition: String,
    /// The shards of the table's own stream. Empty if it follows another stream.
    pub own_stream: Shards,
    /// The store through which the hidden shard of a change log can be written.
    pub hidden: Arc<dyn LogStore>,
    /// Finds the commit log of the table's stream.
    pub source: Option<Arc<dyn SourceLookup>>,
}
