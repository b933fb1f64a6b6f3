//! Keeps a destination that writes to the store's volume within the first share of the reserve.

use super::{Feed, FeedEnd};
use crate::included::SHARES_VOLUME;
use crate::sink::waits::Wait;
use hstream_store::condition::Priority;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// With less room, the destination gets no records.
const MIN_ROOM_BYTES: u64 = 1 << 20;
/// With more room, the destination's buffers fit.
const AMPLE_BYTES: u64 = 256 << 20;
/// Otherwise its unconfirmed records may take this fraction of the room, for which producers compete.
const UNCONFIRMED_DIVISOR: u64 = 4;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const WARNING: &str = "it waits, because it writes to the store's volume, which is full";

impl Feed<'_> {
    /// Returns `None` if the destination writes elsewhere.
    fn room(&self) -> Option<u64> {
        let context = self.stream_context;
        context.run.program.environment.get(SHARES_VOLUME)?;
        context.run.records.room(context.stream.shards.first()?.id, Priority::Backlog)
    }

    fn unconfirmed_bytes(&self) -> u64 {
        self.stream_context.confirmed.pending_states().unconfirmed().bytes + self.since_state.amount.bytes
    }

    /// Returns when an idle feed must check that the records in the destination's memory still fit.
    pub(super) fn space_check_due(&self) -> Option<Instant> {
        self.room().filter(|_| self.unconfirmed_bytes() > 0).map(|_| Instant::now() + POLL_INTERVAL)
    }

    /// Waits until further records fit. Ends the input instead if the destination must write its buffers now.
    pub(super) async fn await_space(&mut self) -> Option<FeedEnd> {
        let context = self.stream_context;
        let mut warned = None;
        let end = loop {
            let Some(room) = self.room().filter(|room| *room < AMPLE_BYTES) else { break None };
            if self.all.began.is_some()
                && self.may_commit()
                && self.unconfirmed_bytes() > room / UNCONFIRMED_DIVISOR
            {
                break Some(FeedEnd::Rotated);
            } else if room >= MIN_ROOM_BYTES {
                break None;
            }
            self.shards.release(self.batch.take());
            if warned.is_none() {
                let subject = format!("space for {}", context.stream.name);
                context.run.progress.warn(&subject, WARNING);
                warned = Some(subject);
            }
            context.waits(Some(Wait::Space));
            let slept = context.stop.run_until_cancelled(sleep(POLL_INTERVAL)).await;
            context.waits(None);
            if slept.is_none() {
                break Some(FeedEnd::Stopped);
            }
        };
        warned.iter().for_each(|subject| context.run.progress.resolve(subject));
        end
    }
}
