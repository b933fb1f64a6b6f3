//! Credit-based flow control that limits how many batches the server sends ahead.
//!
//! HTTP/2 limits only bytes, and hundreds of small batches fit in its smallest window. Batches buffered by a
//! slow consumer are unavailable to other consumers. `docs/protocol.md` describes the exchange.

use hstreamdb_proto::api;

/// The batch credit of one call. Performs no I/O.
#[derive(Debug)]
pub(super) struct Credit {
    /// Minimum credit increase: a quarter of the limit. A smaller step would make the server read in small
    /// pieces; a larger one would make it wait for a round trip.
    step: u64,
    /// Total number of batches allowed in this call, as last sent to the server.
    allowed: u64,
    received: u64,
    /// Whether the server honours the credit.
    pub is_kept: bool,
}

impl Credit {
    /// Creates the credit of a new call, for a buffer of `limit` batches with `vacancies` free slots.
    pub fn new(limit: usize, vacancies: usize) -> Self {
        // A credit of 0 would mean no limit.
        Credit {
            step: (limit as u64 / 4).max(1),
            allowed: vacancies.max(1) as u64,
            received: 0,
            is_kept: false,
        }
    }

    /// Returns the credit that the call starts with.
    pub fn allowed(&self) -> u64 {
        self.allowed
    }

    /// Counts a received batch.
    pub fn record_received(&mut self) {
        self.received += 1;
    }

    /// Returns the number of free slots at which a credit update is worth sending.
    pub fn update_threshold(&self) -> Option<usize> {
        let known = self.allowed.saturating_sub(self.received);
        self.is_kept.then(|| usize::try_from(known.saturating_add(self.step)).unwrap_or(usize::MAX))
    }

    /// Raises the credit to match the free slots, and returns the entry that tells the server.
    pub fn raise(&mut self, vacancies: usize) -> Option<api::RecordId> {
        if self.update_threshold().is_none_or(|worth| vacancies < worth) {
            return None;
        }
        let allowed = self.received + vacancies as u64;
        self.allowed = allowed;
        // No shard has the id 0.
        Some(api::RecordId { shard_id: 0, batch_id: allowed, batch_index: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credit_is_raised_as_batches_are_taken() {
        let mut credit = Credit::new(10, 10);
        assert_eq!((credit.allowed(), credit.update_threshold(), credit.raise(20)), (10, None, None));
        credit.is_kept = true;
        assert_eq!(credit.raise(10), None, "the server knows");
        (0..8).for_each(|_| credit.record_received());
        assert_eq!((credit.update_threshold(), credit.raise(3)), (Some(2 + 2), None));
        let more = credit.raise(7).unwrap();
        assert_eq!((more.shard_id, more.batch_id, credit.allowed()), (0, 15, 15));
        assert_eq!(credit.raise(3), None, "what was said stands");
        let mut one = Credit::new(1, 0);
        assert_eq!(one.allowed(), 1);
        one.is_kept = true;
        one.record_received();
        assert_eq!((one.update_threshold(), one.raise(1).map(|more| more.batch_id)), (Some(1), Some(2)));
    }
}
