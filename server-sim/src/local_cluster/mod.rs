//! A whole cluster in one process, for tests. Its nodes use real sockets and can be stopped, killed, paused
//! and partitioned individually.
//!
//! ```
//! # use hstream_server::local_cluster::{TestCluster, TestClusterError};
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), TestClusterError> {
//! let cluster = TestCluster::start(3).await?;
//! println!("clients connect to {}", cluster.url()); // hstream://127.0.0.1:41001,127.0.0.1:41003,…
//!
//! cluster.kill(2).await?; // its sockets fall silent; the others have to notice
//! // … whatever the test is about …
//! cluster.restart(2).await?;
//! cluster.await_ready(std::time::Duration::from_secs(30)).await?;
//! # Ok(())
//! # }
//! ```
//!
//! All nodes share one embedded store in a temporary folder. Each node has its own thread, network and link
//! to that store. As on separate machines, nodes communicate only through gossip, metadata and RPCs. Unlike
//! separate machines, they share memory, processors and the disk, so a disk failure affects all of them.
//!
//! Every method can be awaited on any executor. Nodes are identified by their ids, which start at 1.

mod builder;
mod cluster;
mod error;
mod machine;
mod node_slot;
mod pause;
mod ports;
mod remote_store;
mod status;
mod store;
mod threads;
mod waiting;

pub use builder::TestClusterBuilder;
pub use cluster::TestCluster;
pub use error::TestClusterError;
pub use status::NodeStatus;
