//! Per-node limits on connections, calls and memory.

mod budget;
mod calls;
mod request;
mod response;
mod unsent;
mod usage;

pub use budget::{Budget, Charge};
pub use calls::{CallLimits, Limited};
#[cfg(test)]
pub(crate) use response::handed_over;
pub use response::{MAX_UNCHARGED_RESPONSE_BYTES, charge_response, hand_over};
pub(crate) use unsent::Unsent;
pub use usage::{PermitPool, Usage};

pub use hstream_store::LogThrottle;

use hstream_store::memory::scaled;
use std::time::Duration;

/// The limits of a node. [`Default`] suits a machine of a few gigabytes.
#[derive(Debug, Clone)]
pub struct Limits {
    /// Maximum open connections across all listeners. Further ones are closed immediately. Default 10,000.
    pub max_connections: u32,
    /// Timeout for a new connection's TLS handshake and HTTP/2 preface. Default 10 s.
    pub opening: Duration,
    /// Maximum concurrent short calls, such as appends. Further ones are rejected. Default 8,192.
    pub max_short_calls: u32,
    /// Maximum concurrent streaming reads and consumers. Further ones are rejected. Default 12,288.
    pub max_long_calls: u32,
    /// Maximum concurrent reads by key. Further ones are rejected. Default 64.
    ///
    /// Each can hold one decompressed batch of up to 64 MiB, and 4 MiB of stored batches, while it waits for
    /// its client.
    pub max_key_reads: u32,
    /// Memory in bytes for incomplete or unanswered requests, excluding small ones. Default 256 MiB.
    pub request_memory: usize,
    /// Memory in bytes for responses to readers. Default 128 MiB.
    ///
    /// Consumers, lists, snapshots of views, HTTP responses, and large batches unpacked for HTTP each have a
    /// separate budget of this size. `SELECT` statements over stored records share 16 times as much, up to 4 GiB,
    /// and one statement may take half of that.
    pub response_memory: usize,
    /// Timeout for receiving a request, from its first byte to its last. Default 60 s.
    pub complete_within: Duration,
    /// How long a response can stay unread while memory is short, before its connection is closed. Default 60
    /// s.
    pub stall: Duration,
}

impl Limits {
    /// Shrinks the memory budgets in proportion to a small memory limit of the process.
    #[must_use]
    pub fn scaled(self) -> Limits {
        Limits {
            request_memory: scaled(self.request_memory),
            response_memory: scaled(self.response_memory),
            ..self
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            max_connections: 10_000,
            opening: Duration::from_secs(10),
            max_short_calls: 8192,
            max_long_calls: 12_288,
            max_key_reads: 64,
            request_memory: 256 * 1024 * 1024,
            response_memory: 128 * 1024 * 1024,
            complete_within: Duration::from_secs(60),
            stall: Duration::from_secs(60),
        }
    }
}
