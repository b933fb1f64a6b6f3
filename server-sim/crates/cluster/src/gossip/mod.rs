//! The network runtime of membership: envelopes, UDP, push/pull over the internal port, joining and leaving.
//!
//! [`swim`](super::swim) implements the protocol, and this module performs its I/O. One task owns the membership
//! (`event_loop`). `envelope` wraps and verifies packets. Each state exchange (`push_pull`) starts with a `handshake`,
//! which rejects nodes of other clusters.

mod backoff;
mod envelope;
mod error;
mod event_loop;
mod handshake;
mod inbox;
mod isolation_probe;
mod joining;
mod key;
mod push_pull;
mod refusal;
mod replay;
mod runtime;
mod service;
mod stats;
#[cfg(test)]
mod tests;
mod timers;

pub use envelope::MAX_DATAGRAM;
pub use error::GossipError;
pub use joining::SeedStatus;
pub use key::{GossipKey, KeyError};
pub use refusal::Refusal;
pub use runtime::{Gossip, GossipMeter, GossipStart};
pub use service::{FetchStream, ForwardedCalls, InternalService};
pub use stats::GossipStats;
