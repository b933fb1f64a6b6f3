//! The same outcomes on a pulled record, on a batch and on the context of a handler.

use super::acker::Acker;
use super::delivery::Delivery;
use super::handler::HandlerContext;
use super::shared::ConsumerShared;
use crate::error::{Error, ErrorKind, Result};
use crate::record::{ReceivedBatch, RecordId};
use std::any::Any;
use std::slice;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Records of one delivery.
trait Delivered {
    /// Returns an acker that refers to this delivery, and the records' ids.
    fn parts(&self, operation: &'static str) -> Result<(Acker, &[RecordId])>;
}

impl Delivered for Delivery {
    fn parts(&self, _: &'static str) -> Result<(Acker, &[RecordId])> {
        let acker = self.consumer.acker().for_delivery(self.batch.delivery_number(), self.batch.ids());
        Ok((acker, slice::from_ref(&self.id)))
    }
}

impl Delivered for HandlerContext {
    fn parts(&self, _: &'static str) -> Result<(Acker, &[RecordId])> {
        Ok((self.acker().clone(), self.ids()))
    }
}

impl Delivered for ReceivedBatch {
    fn parts(&self, operation: &'static str) -> Result<(Acker, &[RecordId])> {
        let Some(consumer) = self.watch().map(Weak::upgrade) else {
            return Err(Error::new(ErrorKind::FailedPrecondition, operation)
                .with_message("the batch is from a reader; only the batches of a consumer have outcomes"));
        };
        let consumer = consumer.map(|consumer| consumer as Arc<dyn Any + Send + Sync>);
        match consumer.and_then(|consumer| consumer.downcast::<ConsumerShared>().ok()) {
            Some(shared) => Ok((Acker::new(&shared).for_batch(self), self.ids())),
            None => Err(Error::new(ErrorKind::Closed, operation).with_message(
                "the consumer has stopped; the records will be delivered again to the next one",
            )),
        }
    }
}

macro_rules! outcomes {
    ($($delivered:ty: $what:literal;)*) => {$(
        impl $delivered {
            #[doc = concat!("Acknowledges ", $what, ". Never blocks. An earlier outcome of this delivery stands.")]
            ///
            /// # Errors
            /// As for [`Consumer::ack`](crate::Consumer::ack).
            pub fn ack(&self) -> Result<()> {
                self.parts("ack").and_then(|(acker, ids)| acker.ack(ids))
            }

            #[doc = concat!("Has the server redeliver ", $what, " after `delay`. The attempt counts as failed.")]
            ///
            /// With `None`, the subscription's back-off applies.
            ///
            /// # Errors
            /// As for [`Consumer::nack`](crate::Consumer::nack).
            pub fn nack(&self, delay: impl Into<Option<Duration>>) -> Result<()> {
                self.parts("nack").and_then(|(acker, ids)| acker.nack(ids, delay.into()))
            }

            /// Like [`nack`](Self::nack), but the attempt does not count.
            ///
            /// # Errors
            /// As for [`Consumer::postpone`](crate::Consumer::postpone).
            pub fn postpone(&self, delay: Duration) -> Result<()> {
                self.parts("postpone").and_then(|(acker, ids)| acker.postpone(ids, delay))
            }

            #[doc = concat!("Moves ", $what, " to the dead-letter stream, without further attempts.")]
            ///
            /// # Errors
            /// As for [`Consumer::reject`](crate::Consumer::reject).
            pub fn reject(&self, reason: &str) -> Result<()> {
                self.parts("reject").and_then(|(acker, ids)| acker.reject(ids, reason))
            }

            #[doc = concat!("Starts the ack timeout of ", $what, " again.")]
            ///
            /// # Errors
            /// As for [`Consumer::extend`](crate::Consumer::extend).
            pub fn extend(&self) -> Result<()> {
                self.parts("extend").and_then(|(acker, ids)| acker.extend(ids))
            }
        }
    )*};
}

outcomes! {
    Delivery: "the record";
    ReceivedBatch: "the records of a consumer's batch";
    HandlerContext: "the handler's record or batch";
}
