//! A whole cluster in one process, for tests: nodes that talk through real sockets and can be stopped, killed, paused and
//! cut off one by one.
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
//! All nodes share one embedded store in a folder of the cluster's own; each has a thread, a network and a way to that store
//! of its own. What they know of each other goes through gossip, the metadata and calls between nodes, as between machines;
//! what they do not have is a machine of their own: memory and processors are shared, and a disk that fails fails for all.
//!
//! Every method can be awaited in any executor. Nodes are named by their numbers, which begin at 1.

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
