//! HStreamDB-compatible server: the library behind the `hstream-server` binary.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod api;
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
mod operations;
mod node_state;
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
pub use local_cluster as test_cluster;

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
