//! The query manager, and the runs of the queries that this node owns.

pub(super) mod context;
pub(super) mod handle;
pub(super) mod held_streams;
pub(super) mod manager;
mod outdated_copies;
pub(super) mod paused_start;
pub(super) mod positions;
pub(super) mod quiesce;
pub(super) mod readers;
pub(super) mod run_loop;
pub(super) mod sources;
pub(super) mod stopped_views;
