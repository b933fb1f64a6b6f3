//! Reads that wait for the call they share.

use crate::error::Error;
use crate::lock::Mutex;
use hstreamdb_proto::api::{ReadShardStreamRequest, ReceivedRecord};
use hstreamdb_proto::extension::MAX_READS;
use tokio::sync::mpsc;

/// What came for one shard of a shared call.
#[derive(Debug, Clone)]
pub(super) enum Arrived {
    /// Batches.
    Part(Part),
    /// The call has ended well.
    End,
    /// The server did not take the call or will not go on with it: for one of the shards, or because it, or a proxy, does not know it.
    Refused(Error),
    /// The call has failed, which is a matter of time.
    Lost(Error),
}

/// Batches of one shard.
#[derive(Debug, Clone)]
pub(super) struct Part {
    pub received: Vec<ReceivedRecord>,
    /// The server tells by itself what is missing.
    pub reports_gaps: bool,
}

/// A read, and where its answers go.
#[derive(Debug)]
pub(super) struct PendingRead {
    pub read: ReadShardStreamRequest,
    pub parts: mpsc::Sender<Arrived>,
}

/// The reads for the next call on a connection.
#[derive(Debug, Default)]
pub(super) struct PendingReads(Mutex<Vec<PendingRead>>);

/// What adding a read leads to.
#[derive(Debug)]
pub(super) enum Added {
    /// These are enough for a call.
    Full(Vec<PendingRead>),
    /// It is the first one: somebody has to see to it that it leaves in time.
    First,
    /// Others wait already.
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

    /// All that wait.
    pub fn take(&self) -> Vec<PendingRead> {
        std::mem::take(&mut self.0.lock())
    }
}
