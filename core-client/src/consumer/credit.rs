//! How many batches the server may send ahead, for servers that keep to it.
//!
//! HTTP/2 limits bytes only, and hundreds of small batches fit into its smallest window. What a consumer holds and does not
//! get to is missing elsewhere: another consumer could have it. `docs/protocol.md` has the exchange.

use hstreamdb_proto::api;

/// Counts the batches of one call. Pure.
#[derive(Debug)]
pub(super) struct Credit {
    /// As many more are worth saying: a quarter of the limit. With less the server would read in small pieces, with more it
    /// would wait for a round trip.
    step: u64,
    /// Batches that may be sent in the call altogether, as last said.
    allowed: u64,
    came: u64,
    /// Whether the server counts, too.
    pub is_kept: bool,
}

impl Credit {
    /// A new call of a consumer that takes up to `limit` batches ahead; `vacancies` of them would find room now.
    pub fn new(limit: usize, vacancies: usize) -> Self {
        // A call without any credit would be one without a limit.
        Credit { step: (limit as u64 / 4).max(1), allowed: vacancies.max(1) as u64, came: 0, is_kept: false }
    }

    /// What the call begins with.
    pub fn allowed(&self) -> u64 {
        self.allowed
    }

    /// A batch came.
    pub fn came(&mut self) {
        self.came += 1;
    }

    /// How many vacancies are worth a message: enough more than the server knows of.
    pub fn update_threshold(&self) -> Option<usize> {
        let known = self.allowed.saturating_sub(self.came);
        self.is_kept.then(|| usize::try_from(known.saturating_add(self.step)).unwrap_or(usize::MAX))
    }

    /// Allows as many more batches as there are vacancies, in a message to the server.
    pub fn raise(&mut self, vacancies: usize) -> Option<api::RecordId> {
        if self.update_threshold().is_none_or(|worth| vacancies < worth) {
            return None;
        }
        let allowed = self.came + vacancies as u64;
        self.allowed = allowed;
        // No shard has the id 0.
        Some(api::RecordId { shard_id: 0, batch_id: allowed, batch_index: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_is_allowed_as_batches_are_taken() {
        let mut credit = Credit::new(10, 10);
        assert_eq!((credit.allowed(), credit.update_threshold(), credit.raise(20)), (10, None, None));
        credit.is_kept = true;
        assert_eq!(credit.raise(10), None, "the server knows");
        (0..8).for_each(|_| credit.came());
        assert_eq!((credit.update_threshold(), credit.raise(3)), (Some(2 + 2), None));
        let more = credit.raise(7).unwrap();
        assert_eq!((more.shard_id, more.batch_id, credit.allowed()), (0, 15, 15));
        assert_eq!(credit.raise(3), None, "what was said stands");
        let mut one = Credit::new(1, 0);
        assert_eq!(one.allowed(), 1);
        one.is_kept = true;
        one.came();
        assert_eq!((one.update_threshold(), one.raise(1).map(|more| more.batch_id)), (Some(1), Some(2)));
    }
}
