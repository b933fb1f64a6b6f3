//! The operations on streams, subscriptions, queries and connectors, each with one function that checks names and
//! rights.
//!
//! RPCs, admin commands and SQL statements share them. They use the messages of the protocol as plain data, and know no
//! transport.

pub(crate) mod append;
pub(crate) mod connector;
pub(crate) mod connector_health;
pub(crate) mod connector_inspection;
pub(crate) mod counts;
pub(crate) mod detached;
pub(crate) mod findings;
mod full_table;
pub(crate) mod jobs;
pub(crate) mod node_stats;
mod process_usage;
pub(crate) mod producer_names;
pub(crate) mod query;
pub(crate) mod query_progress;
pub(crate) mod queues;
pub(crate) mod scrub;
pub(crate) mod stats;
pub(crate) mod storage;
pub(crate) mod storage_usage;
pub(crate) mod stream;
pub(crate) mod stream_settings;
pub(crate) mod structure;
pub(crate) mod subscription_catalog;
pub(crate) mod subscriptions;
pub(crate) mod table;
pub(crate) mod trim;
pub(crate) mod view;
