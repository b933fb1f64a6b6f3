//! SWIM membership and failure detection, as a deterministic state machine without I/O.
//!
//! [`Membership`] takes packets, timers and other nodes' records, and returns packets to send and timers to start. Foca
//! provides the protocol: probes, indirect probes, refutable suspicions and piggybacked updates. This module adds node
//! metadata, clean leaves, timeouts scaled by local health, rejoining after a false death, and bounds on all state that
//! a peer can grow.
//!
//! The caller supplies the time. The same inputs at the same times give the same outputs, so the tests run in virtual
//! time.

mod collector;
mod health;
mod identity;
mod io;
mod membership;
mod node_metadata;
mod packet;
mod peer;
mod records;
mod settings;
mod stats;
mod table;
mod timer;

#[cfg(test)]
mod sim;
#[cfg(test)]
mod tests;

pub use io::{Event, Input, Output, Packet};
pub use membership::{MAX_MEMBERS, MAX_PACKET, Membership};
pub use node_metadata::{MAX_NODE_METADATA_BYTES, NodeMetadata, NodeMetadataTooLong};
pub use peer::Peer;
pub use records::MAX_RECORDS;
pub use settings::GossipSettings;
pub use stats::SwimStats;
pub use timer::TimerToken;
