//! Collects shard reads for the next multiplexed call.

use crate::error::Error;
use crate::lock::Mutex;
use hstreamdb_proto::api::{ReadShardStreamRequest, ReceivedRecord};
use hstreamdb_proto::extension::MAX_READS;
use tokio::sync::mpsc;

/// An event of a multiplexed call, for one shard.
#[derive(Debug, Clone)]
pub(super) enum Arrived {
    /// Batches arrived.
    Part(Part),
    /// The call ended successfully.
    End,
    /// The call was rejected, because of one of its shards or because the server or a proxy does not support
    /// it.
    Refused(Error),
    /// The call failed with a transient error.
    Lost(Error),
}

/// Batches of one shard.
#[derive(Debug, Clone)]
pub(super) struct Part {
    pub received: Vec<ReceivedRecord>,
    /// Whether the server reports gaps explicitly.
    pub reports_gaps: bool,
}

/// A read request and the channel for its responses.
#[derive(Debug)]
pub(super) struct PendingRead {
    pub read: ReadShardStreamRequest,
    pub parts: mpsc::Sender<Arrived>,
}

/// The reads for the next call on a connection.
#[derive(Debug, Default)]
pub(super) struct PendingReads(Mutex<Vec<PendingRead>>);

/// The result of adding a read.
#[derive(Debug)]
pub(super) enum Added {
    /// The call is full: send these reads now.
    Full(Vec<PendingRead>),
    /// This is the first read: the caller must start the linger timer.
    First,
    /// Other reads are already waiting.
    Waits,
}

impl PendingReads {
    pub fn add(&self, read: PendingRead) -> Added {
        let mut waiting = self.0.lock();
        waiting.push(read);
        match waiting.len() {
            MAX_READS => Added::Full(std::mem::take(&mut waiting)),
            1 => Added::First,
            _ => Added::Waits,
        }
    }

    /// Takes all waiting reads.
    pub fn take(&self) -> Vec<PendingRead> {
        std::mem::take(&mut self.0.lock())
    }
}
