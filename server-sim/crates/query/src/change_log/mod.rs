//! The change log of a table: the changes that its owner has applied, in one shard.
//!
//! The log consists of ordinary stored batches. Each record is a [`RowChange`], and each batch also has a [`Header`]. A
//! commit is one or more whole batches, so a position in the log is the LSN of the next batch.

mod batches;
mod change;
mod commits;
#[cfg(test)]
mod tests;

pub use batches::{Header, InputPosition, Joiner, encode_batches};
pub use change::{ChangeBuffer, RowChange};
pub(crate) use change::{InputRecord, Place};
pub use commits::{Commit, last_commit};
