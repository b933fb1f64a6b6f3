//! Membership and resource ownership for nodes that share one store.
//!
//! Membership is only a hint for routing and failover. The guarantees (one owner at a time, checkpoints that never move
//! backwards) rest on leases and epochs in the metadata store and hold under any network fault.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod bootstrap;
mod config;
pub mod features;
pub mod gossip;
pub mod listener;
mod member;
pub mod net;
pub mod ownership;
mod peers;
pub mod releases;
mod seed;
pub mod swim;

pub use config::ClusterConfig;
pub use member::{Member, MemberState, Members, NodeId, Phase};
pub use peers::Peers;
pub use peers::{KEEPALIVE, KEEPALIVE_TIMEOUT};
pub use seed::Seed;
pub use swim::GossipSettings;
