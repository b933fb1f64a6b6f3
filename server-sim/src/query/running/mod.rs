//! The query manager, and the runs of the queries that this node owns.

pub(super) mod captured_tables;
pub(super) mod context;
mod failed_inputs;
pub(super) mod followed_tables;
pub(super) mod handle;
pub(super) mod held_streams;
pub(super) mod indexes;
pub(super) mod manager;
mod moves;
mod outdated_copies;
pub(super) mod paused_start;
pub(super) mod positions;
pub(super) mod previous_rows;
pub(super) mod quiesce;
pub(super) mod readers;
mod rebuilds;
mod room;
pub(super) mod run_loop;
pub(super) mod sources;
pub(super) mod starvation;
pub(super) mod stopped_views;
mod table_columns;
mod table_logs;
pub(super) mod table_owners;
mod table_statements;
pub(super) mod table_upkeep;
