//! Runs a `SELECT` once, and explains queries.

pub(crate) mod explain;
pub(crate) mod stored_read;
pub(crate) mod view_read;
