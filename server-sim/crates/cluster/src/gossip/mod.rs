//! Membership on a real network: sealed packets, UDP, comparing everything over the internal port, joining, leaving.
//!
//! What is decided is decided in [`swim`](super::swim); here is what it needs of the world. One task owns the membership
//! (`event_loop`); packets are closed and opened by `envelope`; visits to other nodes (`push_pull`) begin with a hello
//! (`handshake`) in which strangers part.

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

#[doc(hidden)]
#[deprecated(note = "renamed to `ForwardedCalls`")]
pub use ForwardedCalls as CallsForOthers;

#[doc(hidden)]
#[deprecated(note = "renamed to `FetchStream`")]
pub type Fetched = FetchStream;
