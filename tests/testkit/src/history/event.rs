//! The events that a history records.

use hstreamdb_proto::api;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The id of a stored record. Ids are ordered within a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Id {
    /// The shard id.
    pub shard: u64,
    /// The batch id.
    pub batch: u64,
    /// The record's index in the batch.
    pub index: u32,
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.shard, self.batch, self.index)
    }
}

impl From<api::RecordId> for Id {
    fn from(id: api::RecordId) -> Self {
        Id { shard: id.shard_id, batch: id.batch_id, index: id.batch_index }
    }
}

/// The delivery guarantee for the records of a lane (one sequential caller of appends).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Promise {
    /// Stored once and in order, whatever the outcome was.
    ExactlyOnce,
    /// Stored at most once. A record with an unknown outcome may be stored late.
    AtMostOnce,
    /// May be stored more than once. Acknowledged records are in order.
    Duplicates,
}

/// The result of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The record is stored under this id.
    Stored(Id),
    /// The record is not stored, because another one with its idempotency key is.
    Duplicate,
    /// The record is definitely not stored.
    Failed,
    /// The record may or may not be stored.
    Unknown,
}

/// An event in a history. The test assigns the numbers of records, lanes, producers, consumers, subscriptions and
/// readers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "event")]
#[allow(missing_docs, reason = "the fields say what they are")]
pub enum Event {
    /// A lane starts: a caller that appends records sequentially.
    Lane { lane: u32, promise: Promise },
    /// An append begins.
    Invoked { record: u64, lane: u32 },
    /// The record of a beginning append has an idempotency key. `key` stands for it and the partition key together.
    Keyed { record: u64, key: u64 },
    /// The producer has confirmed that it withdrew the record.
    Withdrawn { record: u64 },
    /// An append has completed.
    Resolved { record: u64, outcome: Outcome },
    /// The receipt was dropped, so the outcome will not be reported.
    Released { record: u64 },
    /// A producer reports its buffer usage after all its records have resolved.
    Idle { producer: u32, records: usize, bytes: usize },
    /// A consumer attaches. With `in_order`, no lost connection or ack timeout can excuse an out-of-order delivery.
    Attached { consumer: u32, subscription: u32, in_order: bool },
    /// A consumer received a batch.
    Delivered { consumer: u32, records: Vec<(Id, u64)> },
    /// A consumer has acknowledged records.
    Acked { consumer: u32, ids: Vec<Id> },
    /// A consumer begins a graceful close.
    Leaving { consumer: u32 },
    /// The consumer has closed gracefully: the server has read all its acknowledgements.
    Confirmed { consumer: u32 },
    /// The server loses state that was not durable, including acknowledgements after an unacknowledged record. Record
    /// this event both before and after a restart.
    Restarted,
    /// The test claims that every stored record was delivered and acknowledged.
    Drained { subscription: u32 },
    /// A reader is opened at the earliest record of one shard or of all.
    Opened { reader: u32, shard: Option<u64> },
    /// A reader has returned a batch.
    Read { reader: u32, records: Vec<(Id, u64)> },
    /// A reader has reached its end: the newest record at the time it was opened.
    Finished { reader: u32 },
    /// The records stored at the end of the run, in read order, shard by shard.
    Kept { records: Vec<(Id, u64)> },
}
