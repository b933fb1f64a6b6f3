//! HStreamDB-compatible server: the library behind the `hstream-server` binary.
//!
//! Each module uses only the names before it in this table. `tests/layers.rs` checks that.
//!
//! | Names | Contents |
//! | --- | --- |
//! | `COMMIT`, `RELEASE` | The version of this build. |
//! | `store`, `records`, `net`, `listener`, `cluster` | Re-exports of the crates for storage and membership. |
//! | `error`, `auth`, `limits`, `connection`, `stream`, `stats`, `reader`, `subscription` | Re-exports of the crate for streams. |
//! | `task`, `io` | Re-exports of the crates for tasks and connectors. |
//! | `disk_space`, `memory`, `signals`, `test_folder`, `tls` | The machine, the process and its files. |
//! | `async_method` | Implements the methods of asynchronous traits. |
//! | `shard_tail` | Reads the newest batches of a shard. |
//! | `query` | Continuous queries, views and scans. |
//! | `node_state` | The configuration and services of a node, and the rights checks that guard them. |
//! | `routing` | Finds the owner of a resource, and forwards calls to it. |
//! | `audit` | The audit log. |
//! | `operations` | Operations on streams, subscriptions, queries and connectors, independently of the protocol. |
//! | `statement` | Runs SQL statements, independently of the protocol. |
//! | `postgres` | The PostgreSQL port. |
//! | `api` | gRPC. |
//! | `http` | REST, the console, metrics and probes. |
//! | `node` | Starts a node, connects the parts above, and stops it. |
//! | `backup`, `lower_replicas`, `test_server` | Maintenance commands, and the server for the tests of applications. |
//! | `config`, `manual`, `log_output` | Flags and the configuration file, the manual page, and the log. |
//! | `local_cluster` | Several nodes in one process. |
//! | `program` | The main function. |
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod api;
mod async_method;
mod audit;
pub mod backup;
pub mod config;
mod disk_space;
pub mod http;
pub mod io;
pub mod local_cluster;
pub mod log_output;
mod lower_replicas;
mod manual;
mod memory;
pub mod node;
mod node_state;
mod operations;
mod postgres;
pub mod program;
mod query;
mod routing;
mod shard_tail;
mod signals;
mod statement;
mod test_folder;
pub mod test_server;
pub mod tls;

pub use hstream_cluster::{self as cluster, listener, net};
use hstream_records as records;
pub use hstream_streams::{auth, connection, error, limits, reader, stats, stream, subscription};
use hstream_task as task;
#[cfg(test)]
use hstream_testkit::sample;

/// Storage: the store traits, the embedded store and the NATS JetStream store.
pub mod store {
    pub use hstream_jetstream as jetstream;
    pub use hstream_store::*;
}

/// The commit that this server was built from, or empty if unknown. A debug build has one only if
/// `HSTREAM_COMMIT` was set.
pub const COMMIT: &str = env!("HSTREAM_COMMIT");
/// Version and commit as `--version` prints them.
pub const RELEASE: &str = env!("HSTREAM_RELEASE");
