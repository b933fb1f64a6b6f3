//! Names the records that were running at several lost consumers, and tracks whether a record runs alone.

use super::State;
use crate::subscription::ConsumerId;
use crate::subscription::ack_window::Change;
use crate::subscription::part::Part;
use crate::subscription::record_state::Departure;
use hstream_store::ShardId;
use hstreamdb_proto::api::RecordId;
use std::cmp::Reverse;

/// The most records that the log names for one lost consumer.
const MAX_LOGGED_RECORDS: usize = 8;

impl State {
    /// Returns the crashing record with the most lost workers, and their number.
    pub(super) fn crashing_record(&self) -> Option<(ShardId, Part, u32)> {
        let of_shards =
            self.shards.iter().filter_map(|(id, shard)| Some((shard.window.most_crashing()?, *id)));
        of_shards.max().map(|((lost_workers, record), id)| (id, record, lost_workers.into()))
    }

    /// Returns whether several crashing records have the most lost workers.
    pub(super) fn is_crash_ambiguous(&self) -> bool {
        let windows = || self.shards.values().map(|shard| &shard.window);
        let Some((most, _)) = windows().filter_map(|window| window.most_crashing()).max() else {
            return false;
        };
        windows().flat_map(|window| window.crashing_sizes(most)).take(2).map(u64::from).sum::<u64>() > 1
    }

    /// Logs the crashing records that a consumer was running. Call this before its records are changed.
    pub(super) fn log_crashing(&self, id: ConsumerId, departure: Departure) {
        let mut parts = Vec::new();
        for (shard_id, shard) in self.shards.iter().filter(|_| departure.is_loss()) {
            for (lsn, indexes, state) in shard.window.held_by(id) {
                let departed = state.departed(departure);
                if departed.is_crashing() && departed.lost_workers > state.lost_workers {
                    parts.push((departed.lost_workers, *shard_id, lsn, indexes));
                }
            }
        }
        parts.sort_by_key(|(lost_workers, ..)| Reverse(*lost_workers));
        let Some(&(lost_workers, ..)) = parts.first() else { return };
        let records: usize = parts.iter().map(|(.., indexes)| indexes.len()).sum();
        let ids = parts.into_iter().flat_map(|(_, shard_id, batch_id, indexes)| {
            indexes.map(move |batch_index| RecordId { shard_id, batch_id, batch_index }.to_string())
        });
        let ids = Vec::from_iter(ids.take(MAX_LOGGED_RECORDS)).join(" ");
        tracing::warn!(
            subscription = self.rules.subscription,
            records,
            ids,
            lost_workers,
            "several workers were lost while they ran these records; one of them may crash its worker"
        );
    }

    /// Call this before a consumer's records start. Its earlier ones no longer run alone.
    pub(super) fn note_start(&mut self, id: ConsumerId, is_alone: bool) {
        let consumer = self.consumers.get_mut(&id);
        let limit = self.rules.max_deliveries;
        let was_alone =
            consumer.is_some_and(|consumer| std::mem::replace(&mut consumer.may_run_alone, is_alone));
        if was_alone && self.started_by(id) > 0 {
            self.change_held(id, |state| Change::To(state.accompanied(limit)));
        }
    }
}
