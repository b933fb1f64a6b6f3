//! The space check of every operation that multiplies stored bytes: a restore, and adding replicas.
//!
//! NATS compares only `max_bytes` with its limits, not the bytes that a stream holds. An account or a majority of peers
//! over its limit accepts no messages, so every cluster that uses these servers would stop.
//!
//! | file | job |
//! | --- | --- |
//! | `error` | the failures of a check |
//! | `demand` | compares new bytes with the limits of the account |
//! | `probe` | the empty stream that measures the peers |
//! | `peers` | finds the peers and their free storage |
//! | `peer_space` | compares new streams with the free storage of the peers |
//! | `growth` | checks additional replicas of existing streams against both |

mod demand;
mod error;
mod growth;
mod peer_space;
mod peers;
mod probe;

pub(crate) use demand::{Demand, USAGE_DELAY, check_account};
pub(crate) use error::SpaceError;
pub(crate) use growth::{Growth, check_growth};
pub(crate) use peer_space::PeerSpace;
pub(crate) use peers::Peers;
pub(crate) use probe::{POLL_INTERVAL, Probe, REQUEST_TIMEOUT};
