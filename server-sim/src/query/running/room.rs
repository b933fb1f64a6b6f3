//! Decides by memory where and when queries start.

use super::manager::Queries;
use crate::cluster::ownership::{Candidate, Kind};
use crate::query::definitions::definition::Definition;
use crate::query::definitions::shortage::{SPARE_BYTES, Shortage};
use crate::store::now_ms;
use crate::task::{Activity, DesiredState, TaskHandle as _};
use hstream_query::internal::MemoryUsage;
use std::sync::Arc;
use std::time::Duration;

/// The memory that a node must have left to receive a query whose size is unknown.
const NEW_QUERY_BYTES: u64 = 16 << 20;
/// A smaller state is restored so quickly that it neither waits for tables nor delays views.
const SMALL_STATE_BYTES: u64 = 1 << 20;
/// A full table stays on a node for at least this long, because it cannot be read while it moves.
const MIN_STAY: Duration = Duration::from_secs(30);

impl Queries {
    /// Returns the shortage of a query that waits for memory.
    pub(in crate::query) fn shortage_of(&self, query: &Definition) -> Option<Shortage> {
        self.report_of(&query.id).current_shortage(query.intent).filter(|shortage| shortage.resumes)
    }

    /// Returns the size of each state that this node is restoring, and whether it is a table.
    fn restoring(&self) -> Vec<(bool, u64)> {
        let size = |query: &Arc<Definition>| {
            let report = self.manager.known(&query.id).filter(|handle| handle.is_active())?.report()?;
            let is_blocked = report.task.activity == Activity::Failed || report.task.waits_for.is_some();
            (report.positions.is_empty() && !is_blocked).then_some((query.is_table, report.held_bytes))
        };
        self.manager.definitions().iter().filter_map(size).collect()
    }

    /// Returns the names of those waiting queries that may start now. Tables start before large views, and a query that
    /// lacked memory needs room.
    pub(in crate::query) fn admit(&self, mut waiting: Vec<Arc<Definition>>) -> Vec<String> {
        waiting.retain(|query| !self.context.ownership.is_elsewhere(Kind::Query, &query.id));
        if waiting.is_empty() {
            return Vec::new();
        }
        let (usage, mut starting) = (MemoryUsage::now(), self.restoring());
        waiting.sort_by_cached_key(|query| (!query.is_table, self.shortage_of(query).is_some()));
        waiting.retain(|query| {
            let demand = self.context.catalog.read().remnant_demand(query);
            if demand.unwrap_or(query.intent.wanted) != DesiredState::Running || query.is_push() {
                return true;
            }
            let bytes = self.report_of(&query.id).held_bytes;
            let waits_for_table = !query.is_table
                && bytes > SMALL_STATE_BYTES
                && starting.iter().any(|(is_table, bytes)| *is_table && *bytes > SMALL_STATE_BYTES);
            let has_room = self.shortage_of(query).is_none_or(|shortage| {
                let room = self.room_to_resume(usage, query, bytes);
                let fits = shortage.needed_bytes + cost(&usage, &starting) <= room;
                shortage.is_due(now_ms()) && (fits || (shortage.had_lower_limit() && starting.is_empty()))
            });
            if has_room && self.context.ownership.is_here(Kind::Query, &query.id) {
                starting.push((query.is_table, bytes));
            }
            has_room && !waits_for_table
        });
        waiting.iter().map(|query| query.id.clone()).collect()
    }

    /// Counts the copy that reads of a stopped view use as free. Otherwise regular reads would keep the view from
    /// resuming.
    fn room_to_resume(&self, mut usage: MemoryUsage, query: &Definition, bytes: u64) -> u64 {
        let cached = usage.cost(query.is_table, self.stopped_views.cached_bytes(&query.id));
        usage.used_bytes = usage.used_bytes.saturating_sub(cached);
        usage.room_to_resume(query.is_table, bytes as usize) as u64
    }

    /// Returns the free memory to publish. It repeats the `published` value after a small change, which saves a write.
    pub(super) fn free_bytes_to_publish(&self, published: Option<u64>) -> u64 {
        let usage = MemoryUsage::now();
        let free = (usage.free_bytes() as u64).saturating_sub(cost(&usage, &self.restoring()));
        published.filter(|published| published.abs_diff(free) < (free / 16).max(SPARE_BYTES)).unwrap_or(free)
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
            // Estimates are too low, and a state needs room to grow.
            None => 2 * report.held_bytes + SPARE_BYTES,
        }
    }

    /// Whether a query that this node owns would do better on a node with more memory.
    pub(super) fn is_starved(&self, id: &str) -> bool {
        let Some(query) = self.manager.definition(id) else { return false };
        let report = self.report_of(id);
        if let Some(shortage) = self.shortage_of(&query) {
            return shortage.needed_bytes
                > self.room_to_resume(MemoryUsage::now(), &query, report.held_bytes);
        }
        report.full.is_some_and(|full| !full.has_max_size)
            && self
                .manager
                .known(id)
                .and_then(|table| table.running_time())
                .is_some_and(|time| time >= MIN_STAY)
    }
}

fn cost(usage: &MemoryUsage, states: &[(bool, u64)]) -> u64 {
    states.iter().map(|(is_table, bytes)| usage.cost(*is_table, *bytes as usize) as u64).sum()
}
