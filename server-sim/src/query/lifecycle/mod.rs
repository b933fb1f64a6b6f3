//! Creates, replaces, pauses, supervises and deletes queries, views and tables.

pub(super) mod advice;
pub(super) mod changing;
pub(super) mod continuation;
pub(super) mod creating;
pub(super) mod dependents;
pub(super) mod dry_run;
mod fed_tables;
mod full_tables;
mod handover;
pub(super) mod hold_option;
mod indexes;
mod migrations;
mod online;
pub(super) mod push;
mod refreshing;
pub(super) mod replacing;
mod restarting;
pub(super) mod seeding;
mod state_policy;
pub(super) mod stream_readers;
pub(super) mod supervision;
pub(super) mod table_readers;
mod table_writers;
pub(super) mod tables;
pub(super) mod temporary;
mod transfer;
pub(super) mod view_feed;
