//! Reads without a subscription: streaming reads, polled readers and reads by key.

pub mod by_key;
mod feed;
mod polled;
mod position;
mod range;

pub use feed::{MAX_BATCHES_PER_MESSAGE, ReadPlan, Responses, run};
pub use polled::{NewReader, PolledReaders};
pub use range::{Offset, ShardRange};
