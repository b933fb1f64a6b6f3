//! Where data lives: the traits the domain stands on, and the engines that implement them.
//!
//! [`LogStore`] keeps the records of every shard, [`MetaStore`] everything else (streams, subscriptions,
//! checkpoints, readers). `embedded` implements both on local disk through an injected `Disk`; an engine on a
//! replicated store implements the same two traits and nothing else changes. [`contract`] is what every engine's log has to promise, as tests.
#![warn(missing_docs)]

pub mod append_time;
pub mod background;
mod backoff;
mod batch;
pub mod contract;
mod deprecated;
pub mod disk;
pub mod disk_full_log;
pub mod embedded;
mod error;
pub mod failpoints;
mod fault_link;
mod gate;
mod identity;
mod lag;
mod layer;
mod log_store;
mod log_throttle;
mod meta_mirror;
mod meta_store;
mod meta_watch;
mod now;
pub mod producer_table;
mod replicas;
mod retry;
mod shard;
mod stats;
mod tail_watch;
pub mod varint;

pub use backoff::Backoff;
pub use batch::{Appended, Gap, GapKind, NewBatch, ProducerStamp, ReadChunk, ReadLimits, StoredBatch};
pub use deprecated::*;
pub use error::{Result, StampError, StoreError};
pub use fault_link::{FaultLink, LINK_TIMEOUT};
pub use identity::StoreId;
pub use lag::Lag;
pub use layer::{Layer, Layered};
pub use log_store::{LogStore, RECLAIM_TIMEOUT};
pub use log_throttle::{LogThrottle, Occurrences};
pub use meta_mirror::{MetaMirror, MirrorGuard, MirrorState};
pub use meta_store::{Expect, Guard, MetaStore, Versioned, Written};
pub use meta_watch::{MetaChange, MetaFeeds, MetaWatch, WatchEvent};
pub use now::now_ms;
pub use replicas::MissingReplicas;
pub use retry::Retry;
pub use shard::{FIRST_LSN, Lsn, ShardId, ShardSpec};
pub use stats::{LogStats, sync_times};
pub use tail_watch::{TailClosed, TailWatch};
