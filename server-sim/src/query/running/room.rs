//! Decides by memory where and when queries start.

use super::manager::Queries;
use super::moves::MOVES;
use crate::cluster::ownership::{Candidate, Kind};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::shortage::{Demand, SPARE_BYTES, Shortage};
use crate::store::now_ms;
use crate::task::{Activity, DesiredState, TaskHandle as _};
use hstream_query::MemoryUsage;
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

/// The memory that a node must have left to receive a query whose size is unknown.
const NEW_QUERY_BYTES: u64 = 16 << 20;
/// A full table stays on a node for at least this long, because it cannot be read while it moves.
const MIN_STAY: Duration = Duration::from_secs(30);

impl Queries {
    /// Returns the shortage of a query that waits for memory.
    pub(in crate::query) fn shortage_of(&self, query: &Definition) -> Option<Shortage> {
        self.report_of(&query.id).current_shortage(query.intent).filter(|shortage| shortage.resumes)
    }

    /// Returns the size of each state that this node is restoring, and whether it is a table.
    fn restoring(&self) -> Vec<(bool, Demand)> {
        let size = |query: &Arc<Definition>| {
            let report = self.manager.known(&query.id).filter(|handle| handle.is_active())?.report()?;
            let is_blocked = report.task.activity == Activity::Failed || report.task.waits_for.is_some();
            (report.positions.is_empty() && !is_blocked).then_some((query.is_table, report.demand()))
        };
        self.manager.definitions().iter().filter_map(size).collect()
    }

    /// Returns the size of the large states that should run on this node, whether or not they are restored.
    fn expected_bytes(&self) -> u64 {
        let size = |query: &Arc<Definition>| {
            let report = self.context.catalog.read().report(&query.id).cloned()?;
            let runs_here = report.demand().is_large()
                && self.should_run(query)
                && report.task.leaves_to_do(query.intent)
                && !self.context.ownership.is_elsewhere(Kind::Query, &query.id);
            runs_here.then_some(report.held_bytes)
        };
        self.manager.definitions().iter().filter_map(size).sum()
    }

    fn should_run(&self, query: &Definition) -> bool {
        self.context.catalog.read().remnant_demand(query).unwrap_or(query.intent.wanted)
            == DesiredState::Running
    }

    /// Returns the names of those waiting queries that may start now. Large states take turns, and a query that lacked
    /// memory needs room.
    pub(in crate::query) fn admit(&self, mut waiting: Vec<Arc<Definition>>) -> Vec<String> {
        MemoryUsage::expect_states(self.expected_bytes() as usize);
        waiting.retain(|query| !self.context.ownership.is_elsewhere(Kind::Query, &query.id));
        if waiting.is_empty() {
            return Vec::new();
        }
        let usage = MemoryUsage::now();
        let mut starting = self.restoring();
        waiting.sort_by_cached_key(|query| {
            let bytes = self.report_of(&query.id).demand().bytes();
            (!query.is_table, self.shortage_of(query).is_some(), Reverse(bytes))
        });
        waiting.retain(|query| {
            if !self.should_run(query) || query.is_push() {
                return true;
            }
            let state = (query.is_table, self.report_of(&query.id).demand());
            let has_room = self.shortage_of(query).is_none_or(|shortage| {
                let fits = self.can_resume(usage, query, shortage, &starting);
                let may_fit = shortage.had_lower_limit() || self.has_smaller_sources(query);
                shortage.is_due(now_ms()) && (fits || (may_fit && starting.is_empty()))
            });
            let starts = has_room && has_turn(state, &starting, usage.free_bytes() as u64);
            if starts && self.context.ownership.is_here(Kind::Query, &query.id) {
                starting.push(state);
            }
            starts
        });
        waiting.iter().map(|query| query.id.clone()).collect()
    }

    /// Whether a query that lacked memory fits on this node, beside the states that are `starting`.
    ///
    /// The copy that reads of a stopped view use counts as free. Otherwise regular reads would keep the view from
    /// resuming.
    fn can_resume(
        &self,
        mut usage: MemoryUsage,
        query: &Definition,
        shortage: Shortage,
        starting: &[(bool, Demand)],
    ) -> bool {
        let cached = usage.cost(query.is_table, self.stopped_views.cached_bytes(&query.id));
        usage.used_bytes = usage.used_bytes.saturating_sub(cached);
        let room = usage.room_to_resume(query.is_table, self.report_of(&query.id).held_bytes as usize);
        shortage.needed_bytes + cost(&usage, starting) <= room as u64
    }

    /// Returns the free memory to publish. It repeats the `published` value after a small change, which saves a write.
    ///
    /// Other nodes place queries by this number. It is therefore high enough for the waiting queries that could resume
    /// here, and otherwise too low for those that could not, or that have failed here.
    pub(super) fn free_bytes_to_publish(&self, published: Option<u64>) -> u64 {
        let usage = MemoryUsage::now();
        let restoring = self.restoring();
        let free = (usage.free_bytes() as u64).saturating_sub(cost(&usage, &restoring));
        let demand = |id: &str| Some(self.context.catalog.read().report(id)?.demand().bytes());
        let (mut least, mut most) = (0, MOVES.lock().max_offer(free, demand));
        for query in self.manager.definitions() {
            let stored = self.context.catalog.read().report(&query.id).cloned();
            let shortage = stored.and_then(|report| report.current_shortage(query.intent));
            let Some(shortage) = shortage.filter(|shortage| shortage.resumes) else { continue };
            let bytes = self.bytes_to_receive(&query.id);
            match self.can_resume(usage, &query, shortage, &restoring) {
                true => least = bytes.max(least),
                false => most = bytes.saturating_sub(1).min(most),
            }
        }
        let is_close = |published: &u64| published.abs_diff(free) < (free / 16).max(SPARE_BYTES);
        published.filter(is_close).unwrap_or(free).min(most).max(least)
    }

    pub(super) fn published_free_bytes(&self, node: Candidate) -> Option<u64> {
        self.context.catalog.read().capability(node)?.free_bytes
    }

    /// Whether this node should leave a new query to another one, which has more memory left.
    pub fn is_too_full_for_new_query(&self) -> bool {
        let ownership = &self.context.ownership;
        let has_room =
            |node: &Candidate| self.published_free_bytes(*node).is_none_or(|free| free >= NEW_QUERY_BYTES);
        let (roomy, full): (Vec<_>, Vec<_>) = ownership.candidates().into_iter().partition(has_room);
        !roomy.is_empty() && full.iter().any(|node| node.node == ownership.me())
    }

    /// Returns the memory that a node must have left to receive a query. It uses the stored report, on which all nodes
    /// agree.
    pub(super) fn bytes_to_receive(&self, id: &str) -> u64 {
        let catalog = self.context.catalog.read();
        let Some((query, report)) = catalog.definition(id).zip(catalog.report(id)) else {
            return NEW_QUERY_BYTES;
        };
        match report.current_shortage(query.intent) {
            // A table that has filled one node must be able to return to it.
            Some(Shortage { needed_bytes, .. }) if query.is_table => {
                needed_bytes.saturating_sub(MemoryUsage::table_recovery_bytes() as u64).max(SPARE_BYTES)
            }
            Some(shortage) => shortage.needed_bytes,
            None => report.demand().bytes(),
        }
    }

    /// Whether a query that this node owns would do better on a node with more memory.
    pub(super) fn is_starved(&self, id: &str) -> bool {
        let Some(query) = self.manager.definition(id) else { return false };
        let report = self.report_of(id);
        if let Some(shortage) = self.shortage_of(&query) {
            return !self.can_resume(MemoryUsage::now(), &query, shortage, &[]);
        }
        report.full.is_some_and(|full| !full.has_max_size)
            && self
                .manager
                .known(id)
                .and_then(|table| table.running_time())
                .is_some_and(|time| time >= MIN_STAY)
    }
}

fn cost(usage: &MemoryUsage, states: &[(bool, Demand)]) -> u64 {
    states.iter().map(|(is_table, demand)| usage.cost(*is_table, demand.held_bytes as usize) as u64).sum()
}

/// Whether a state may be restored beside those that are `starting`. Tables precede views. Restoring takes more memory
/// than running, so states of one kind start together only if placement would find room for all of them.
fn has_turn((is_table, demand): (bool, Demand), starting: &[(bool, Demand)], free_bytes: u64) -> bool {
    let bytes_of = |tables: bool| -> u64 {
        let large = starting.iter().filter(|(is_table, other)| *is_table == tables && other.is_large());
        large.map(|(_, other)| other.bytes()).sum()
    };
    let fits = |others: u64| others == 0 || others + demand.bytes() <= free_bytes;
    !demand.is_large() || ((is_table || bytes_of(true) == 0) && fits(bytes_of(is_table)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_states_are_restored_in_turn_unless_all_fit() {
        let state = |is_table, held: u64, unpack: u64| {
            (is_table, Demand { held_bytes: held << 20, unpack_bytes: unpack << 20 })
        };
        let (table, view) = (state(true, 30, 0), state(false, 30, 0));
        for (next, starting, free, expected) in [
            (table, table, 200, true),
            (table, table, 100, false),
            (table, view, 0, true),
            (view, table, 200, false),
            (view, view, 200, true),
            (view, state(false, 30, 120), 200, false),
            (view, state(true, 1, 0), 0, true),
            (state(false, 1, 0), table, 0, true),
        ] {
            assert_eq!(has_turn(next, &[starting], free << 20), expected, "{next:?} beside {starting:?}");
        }
    }
}
