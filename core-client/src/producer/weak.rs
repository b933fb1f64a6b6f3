//! A reference to a producer that does not keep it open.

use super::{Producer, ProducerShared};
use std::sync::{Arc, Weak};

/// Follows a producer, also while it sends its last records after its last clone was dropped.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct WeakProducer(Weak<ProducerShared>);

impl WeakProducer {
    /// Refers to `producer`.
    pub fn new(producer: &Producer) -> Self {
        WeakProducer(Arc::downgrade(producer.shared()))
    }

    /// Whether the producer has ended and was freed.
    pub fn is_gone(&self) -> bool {
        self.0.strong_count() == 0
    }

    /// Sends the batches that wait for their maximum age, and returns the number of unresolved records.
    pub fn send_pending(&self) -> usize {
        let Some(shared) = self.0.upgrade() else { return 0 };
        shared.intake().end_linger();
        shared.flow.posted().0 + shared.flow.held().0
    }
}
