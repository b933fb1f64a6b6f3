//! Merges and splits a reader's batches to meet the application's limits.

use super::prefetch::Prefetch;
use crate::error::Result;
use crate::record::{BatchLimits, BatchSpace, ReceivedBatch};
use std::ops::Range;
use tokio::time::{Instant, timeout_at};

/// The records that have left the prefetch buffer for the next batch. They outlast a cancelled call.
#[derive(Debug)]
pub(super) struct Gathering {
    limits: BatchLimits,
    space: BatchSpace,
    parts: Vec<(ReceivedBatch, Range<usize>)>,
    /// When the parts have waited long enough.
    due: Option<Instant>,
    /// The batch that follows the parts, and the position of its next record.
    rest: Option<(ReceivedBatch, usize)>,
}

impl Gathering {
    pub fn new(limits: BatchLimits) -> Self {
        Gathering { limits, space: BatchSpace::new(limits), parts: Vec::new(), due: None, rest: None }
    }

    /// Waits until a batch is full or due. The end of the reader, or its error, follows the last records. Cancel safe.
    pub async fn next(&mut self, queue: &Prefetch) -> Result<Option<ReceivedBatch>> {
        while !self.fill(queue) {
            let next = match self.due {
                Some(due) if due <= Instant::now() => None,
                Some(due) => timeout_at(due, queue.next()).await.ok().and_then(|next| next.ok()?),
                None => queue.next().await?,
            };
            let Some(batch) = next else { break };
            self.rest = Some((batch, 0));
        }
        Ok(self.take_ready(queue))
    }

    /// Returns a batch of the records that have arrived.
    pub fn take_ready(&mut self, queue: &Prefetch) -> Option<ReceivedBatch> {
        self.fill(queue);
        (self.space, self.due) = (BatchSpace::new(self.limits), None);
        // A batch that cannot be decoded is returned alone.
        ReceivedBatch::merge(std::mem::take(&mut self.parts)).or_else(|| Some(self.rest.take()?.0))
    }

    /// Adds the records that have arrived. Returns whether the batch can take no more.
    fn fill(&mut self, queue: &Prefetch) -> bool {
        while !self.space.is_full() {
            let Some((batch, first)) = self.rest.take().or_else(|| Some((queue.take_ready()?, 0))) else {
                return false;
            };
            let end = first + batch.content().map_or(0, |content| self.space.fill(content, first));
            if end > first {
                self.due.get_or_insert_with(|| Instant::now() + self.limits.wait);
                self.parts.push((batch.clone(), first..end));
            }
            if end < batch.len() {
                self.rest = Some((batch, end));
                break;
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::{Error, ErrorKind};
    use crate::record::samples::{batch_of, keys_of, unreadable};
    use futures::FutureExt as _;
    use std::time::Duration;

    const WAIT: Duration = Duration::from_secs(1);

    fn setup() -> (Prefetch, Gathering) {
        let queue = Prefetch::new(1, 100, 1 << 20, None);
        queue.repeat_error();
        (queue, Gathering::new(BatchLimits { records: 3, bytes: 100, wait: WAIT }))
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_batch_that_is_not_full_waits_and_a_cancelled_call_loses_nothing() {
        let ((queue, mut gathering), start) = (setup(), Instant::now());
        queue.push(0, batch_of(1, 1, "a"));
        assert!(gathering.next(&queue).now_or_never().is_none());
        queue.push(0, batch_of(1, 2, "bcdefg"));
        for (keys, waited) in [("abc", Duration::ZERO), ("def", Duration::ZERO), ("g", WAIT)] {
            let batch = gathering.next(&queue).await.unwrap().unwrap();
            assert_eq!((&*keys_of(&batch), start.elapsed()), (keys, waited));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_unreadable_batch_and_an_error_keep_their_places() {
        let ((queue, mut gathering), start) = (setup(), Instant::now());
        for batch in [batch_of(1, 1, "a"), unreadable(1, 2), batch_of(1, 3, "b")] {
            queue.push(0, batch);
        }
        queue.fail(Error::new(ErrorKind::NotFound, "read"));
        for keys in ["a", "?", "b"] {
            assert_eq!(keys_of(&gathering.next(&queue).await.unwrap().unwrap()), keys);
        }
        assert_eq!(gathering.next(&queue).await.unwrap_err().kind(), ErrorKind::NotFound);
        assert!(start.elapsed().is_zero());
    }
}
