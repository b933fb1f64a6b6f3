//! The queries that the cluster has moved to this node, and those among them that did not fit.

use crate::query::definitions::shortage::Demand;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A lack of memory within this time after a move is attributed to the move.
pub(super) const SETTLING_TIME: Duration = Duration::from_secs(600);
/// A failure is forgotten after this time, because the journal that caused it may have changed.
const MISFIT_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// They belong to the process, as its memory does.
pub(super) static MOVES: Mutex<Moves> = Mutex::new(Moves { last_arrival: None, misfits: BTreeMap::new() });

#[derive(Debug, Default)]
pub(super) struct Moves {
    /// When a large state last arrived.
    pub last_arrival: Option<Instant>,
    misfits: BTreeMap<String, Misfit>,
}

/// A query that lacked memory here, and that rebalancing must not bring back.
#[derive(Debug)]
struct Misfit {
    /// Less free memory than placement requires for it.
    offered_bytes: u64,
    /// The free memory with which another attempt is worthwhile.
    retry_bytes: u64,
    at: Instant,
}

impl Moves {
    /// Notes that a query has failed, and waits for `needed_bytes`. `was_moved` says that its run began with a move.
    pub fn note_misfit(&mut self, id: &str, held_bytes: u64, needed_bytes: u64, was_moved: bool) {
        // The state can be smaller after the next restore.
        let offered_bytes = Demand { held_bytes: held_bytes / 4 * 3, unpack_bytes: 0 }.bytes() - 1;
        // The failed run has filled caches, so the node will have somewhat more room than it has just measured.
        let earlier = self.misfits.get(id).map_or(0, |misfit| misfit.retry_bytes);
        let retry_bytes = (needed_bytes / 2 * 3).max(earlier.saturating_mul(if was_moved { 2 } else { 1 }));
        self.misfits.insert(id.to_owned(), Misfit { offered_bytes, retry_bytes, at: Instant::now() });
    }

    /// Returns the most free memory that the node may publish without attracting a query that did not fit.
    ///
    /// `demand` returns the memory that placement is known to require for a query, or `None` if it was dropped.
    pub fn max_offer(&mut self, free_bytes: u64, demand: impl Fn(&str) -> Option<u64>) -> u64 {
        self.misfits.retain(|id, misfit| misfit.at.elapsed() < MISFIT_LIFETIME && demand(id).is_some());
        let unwanted = self.misfits.iter().filter(|(_, misfit)| free_bytes < misfit.retry_bytes);
        let offer =
            |(id, misfit): (&String, &Misfit)| misfit.offered_bytes.max(demand(id).unwrap_or(0) / 4 * 3);
        unwanted.map(offer).min().unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[tokio::test(start_paused = true)]
    async fn a_query_that_did_not_fit_returns_only_to_clearly_more_room() {
        let (mut moves, view) = (Moves::default(), Demand { held_bytes: 30 * MIB, unpack_bytes: 0 });
        let attracts =
            |moves: &mut Moves, free: u64| moves.max_offer(free * MIB, |_| Some(0)) >= view.bytes();
        moves.note_misfit("v", view.held_bytes, 60 * MIB, true);
        assert_eq!([70, 100].map(|free| attracts(&mut moves, free)), [false, true]);
        moves.note_misfit("v", view.held_bytes, 60 * MIB, true);
        assert_eq!([100, 200].map(|free| attracts(&mut moves, free)), [false, true]);
        tokio::time::advance(MISFIT_LIFETIME).await;
        assert!(attracts(&mut moves, 70));
        moves.note_misfit("v", view.held_bytes, 60 * MIB, true);
        assert_eq!(moves.max_offer(0, |_| Some(120 * MIB)), 90 * MIB, "its owner knows of large entries");
        assert_eq!(moves.max_offer(0, |_| None), u64::MAX, "the view was dropped");
    }
}
