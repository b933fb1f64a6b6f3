//! The stored form of queries: definitions, status reports and their catalog.

pub(super) mod capability;
pub(super) mod captured;
pub(super) mod cascade;
pub(super) mod catalog;
pub(super) mod change_log;
pub(super) mod definition;
pub(super) mod followed;
pub(super) mod inputs;
pub(super) mod pending_holds;
pub(super) mod recomputed;
pub(super) mod release;
pub(super) mod remnant;
pub(super) mod report;
pub(super) mod rights;
pub(super) mod shortage;
pub(super) mod statement;
pub(super) mod strict;
pub(super) mod table_statement;
mod utc_dates;
pub(super) mod versions;
mod zone_rules;
