//! The events that a history records.

use hstreamdb_proto::api;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Identity and place of a stored record; ordered within a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Id {
    /// Its shard.
    pub shard: u64,
    /// Its batch.
    pub batch: u64,
    /// Its place in the batch.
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

/// What holds for the records of a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Promise {
    /// Stored once and in order, whatever the outcome was.
    ExactlyOnce,
    /// Stored at most once; one whose outcome is unknown may come late.
    AtMostOnce,
    /// May be stored more than once; what is acknowledged is in order.
    Duplicates,
}

/// What an append was answered with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It is stored under this id.
    Stored(Id),
    /// It is certainly not stored.
    Failed,
    /// Nobody knows.
    Unknown,
}

/// Something that happened. Numbers of records, lanes, producers, consumers, subscriptions and readers are the test's own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "event")]
#[allow(missing_docs, reason = "the fields say what they are")]
pub enum Event {
    /// A caller begins that appends one record after the other.
    Lane { lane: u32, promise: Promise },
    /// An append begins.
    Invoked { record: u64, lane: u32 },
    /// An append has ended.
    Resolved { record: u64, outcome: Outcome },
    /// Nobody will hear how the append ended.
    Released { record: u64 },
    /// A producer says what it holds when all its records are resolved.
    Idle { producer: u32, records: usize, bytes: usize },
    /// A consumer begins. One that is `in_order` has had no loss of connection and no ack timeout to explain a step back.
    Attached { consumer: u32, subscription: u32, in_order: bool },
    /// A consumer was shown a batch.
    Delivered { consumer: u32, records: Vec<(Id, u64)> },
    /// A consumer has acknowledged records.
    Acked { consumer: u32, ids: Vec<Id> },
    /// A consumer begins to leave in order.
    Leaving { consumer: u32 },
    /// The consumer has left in order: the server has read all that it had acknowledged.
    Confirmed { consumer: u32 },
    /// The server forgets what it had not made durable, which includes acknowledgements behind an open record. To be
    /// noted before and after.
    Restarted,
    /// Everything stored is said to have been delivered and acknowledged.
    Drained { subscription: u32 },
    /// A reader is opened at the earliest record of one shard or of all.
    Opened { reader: u32, shard: Option<u64> },
    /// A reader has given a batch.
    Read { reader: u32, records: Vec<(Id, u64)> },
    /// A reader has come to its end, which was what was the newest record when it was opened.
    Finished { reader: u32 },
    /// What is stored at the end, in the order in which it is read, all shards one after the other.
    Kept { records: Vec<(Id, u64)> },
}
