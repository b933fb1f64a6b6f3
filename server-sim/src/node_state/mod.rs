//! The configuration and the services of a running node, and the rights checks that guard them.

pub(crate) mod access;
pub(crate) mod call_counts;
pub(crate) mod config;
pub(crate) mod context;
pub(crate) mod dead_letter_users;
mod included;
pub(crate) mod named_producer;
pub(crate) mod postgres_sessions;
pub(crate) mod recent_case;
pub(crate) mod resources;
pub(crate) mod running_statements;
