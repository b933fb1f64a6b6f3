//! Acknowledging from anywhere.

use super::shared::{ConsumerShared, closed_for_acks};
use crate::error::Result;
use crate::record::{ReceivedBatch, RecordId};
use std::fmt;
use std::sync::{Arc, Weak};

/// Acknowledges records of one consumer. Cheap to clone (two counters), so one goes with each batch into whatever task
/// handles it. It keeps neither the consumer attached nor its memory: once the consumer is gone, acknowledging fails as
/// `Closed`.
///
/// With a record's [`id`](crate::ReceivedRecord::id) it is all that is needed to acknowledge that record later.
#[derive(Clone)]
pub struct Acker {
    shared: Weak<ConsumerShared>,
    subscription: Arc<str>,
}

impl fmt::Debug for Acker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acker").field("subscription", &self.subscription).finish_non_exhaustive()
    }
}

impl Acker {
    pub(super) fn new(shared: &Arc<ConsumerShared>) -> Self {
        Acker { shared: Arc::downgrade(shared), subscription: Arc::clone(&shared.subscription) }
    }

    /// As [`Consumer::ack`](super::Consumer::ack).
    ///
    /// # Errors
    /// Those of [`Consumer::ack`](super::Consumer::ack).
    pub fn ack(&self, ids: &[RecordId]) -> Result<()> {
        match self.shared.upgrade() {
            Some(shared) => shared.ack(ids),
            None if ids.is_empty() => Ok(()),
            None => Err(closed_for_acks(&self.subscription)),
        }
    }

    /// Acknowledges all records of a batch.
    ///
    /// # Errors
    /// Those of [`Consumer::ack`](super::Consumer::ack).
    pub fn ack_batch(&self, batch: &ReceivedBatch) -> Result<()> {
        self.ack(batch.ids())
    }
}
