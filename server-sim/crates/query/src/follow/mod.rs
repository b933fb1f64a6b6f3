//! Queries that follow the change logs of tables. `docs/decisions/0087-following-tables.md` gives the reasons.
//!
//! Such a query first gets the rows that each table had at its start in the log. It then gets the later changes, merged
//! with the records of its streams by time.

mod alignment;
mod build;
mod follower;
mod log_reader;
mod merge;
mod progress;
mod rewind;
mod tables;

pub(crate) use alignment::Boundary;
pub(crate) use build::Build;
pub(crate) use follower::Follower;
pub(crate) use progress::Progress;
pub use tables::{FollowedTable, OpenSnapshot, SnapshotPages};
