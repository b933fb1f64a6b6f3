//! Runs a `SELECT` once, and explains and compares statements.

pub(crate) mod conformer;
pub(crate) mod explain;
pub(crate) mod field_watch;
pub(crate) mod index_plan;
pub(crate) mod replacement;
pub(crate) mod stored_read;
mod strict;
pub(crate) mod surprises;
pub(crate) mod table;
pub(crate) mod view_fetch;
pub(crate) mod view_read;
