//! Tables over captured streams. They apply one entry of the source's commit log at a time (decision 0094).
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `gate` | Lets committed batches pass, with a mark before and after each entry |
//! | `entries` | Reads the commit log for one table |
//! | `mark` | The place of a table in the commit log |
//! | `uncommitted` | Examines the batches that wait for an entry, so that reads need not wait for them |

mod entries;
mod gate;
mod mark;
mod uncommitted;

pub(crate) use gate::Gate;
pub(crate) use mark::Mark;
pub use uncommitted::{AwaitedInput, Uncommitted};

use futures::future::BoxFuture;
use hstream_store::{Result, ShardId};
use std::fmt;

/// The capture sources that write a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Captured {
    /// None with a commit log.
    No,
    /// One, whose commit log is in this shard.
    By(ShardId),
    /// Several, so no commit log describes the stream.
    BySeveral,
}

/// Finds the source of a table's stream, which can change during a run.
pub trait SourceLookup: Send + Sync + fmt::Debug {
    /// Returns the sources that this node knows.
    fn known(&self) -> Captured;

    /// Updates this node's metadata.
    fn refresh(&self) -> BoxFuture<'_, Result<()>>;

    /// If the table takes its columns from the source, returns their version. A later version needs a new run.
    fn adopted_schema(&self, log: ShardId) -> Option<u32>;

    /// Whether earlier rows are right under later columns, unless the source says otherwise.
    fn migrates_in_place(&self) -> bool {
        false
    }
}
