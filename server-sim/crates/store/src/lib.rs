//! The server's storage traits and the embedded storage engine.
//!
//! [`LogStore`] stores the records of every shard. [`MetaStore`] stores the metadata: streams, subscriptions,
//! checkpoints and readers. The `embedded` module implements both on a local disk. Another engine only has to
//! implement these two traits, and its log must pass the tests in [`mod@contract`].
// Only `memory::allocator` is exempt.
#![deny(unsafe_code)]
#![warn(missing_docs)]

pub mod append_time;
pub mod background;
mod backoff;
mod batch;
pub mod concurrently;
pub mod condition;
pub mod contract;
pub mod disk;
pub mod disk_full_log;
pub mod embedded;
mod error;
pub mod failpoints;
mod fault_link;
mod gate;
pub mod id_jumps;
mod identity;
mod lag;
mod layer;
mod log_store;
mod log_throttle;
mod lsn_map;
pub mod memory;
mod meta_mirror;
mod meta_store;
mod meta_watch;
pub mod named_producer;
mod now;
mod peers;
pub mod producer_table;
mod replicas;
mod retry;
pub mod scrub;
mod shard;
mod stats;
mod tail_watch;
pub mod varint;

pub use backoff::Backoff;
pub use batch::{
    Appended, Gap, GapKind, MAX_BATCH_EXCESS, NewBatch, ProducerStamp, ReadChunk, ReadLimits, StoredBatch,
};
pub use error::{Result, StampError, StoreError};
pub use fault_link::{FaultLink, LINK_TIMEOUT};
pub use identity::StoreId;
pub use lag::{Lag, Measured};
pub use layer::{Layer, Layered};
pub use log_store::{LogStore, RECLAIM_TIMEOUT};
pub use log_throttle::{LogThrottle, Occurrences};
pub use meta_mirror::{MetaMirror, MirrorGuard, MirrorState};
pub use meta_store::{Expect, Guard, MetaStore, Versioned, Written};
pub use meta_watch::{MetaChange, MetaFeeds, MetaWatch, WatchEvent};
pub use now::{follow_tokio_clock, now_ms};
pub use peers::StorePeer;
pub use replicas::MissingReplicas;
pub use retry::Retry;
pub use shard::{FIRST_LSN, Lsn, ShardId, ShardSpec};
pub use stats::{LogStats, sync_times};
pub use tail_watch::{TailClosed, TailWatch};
