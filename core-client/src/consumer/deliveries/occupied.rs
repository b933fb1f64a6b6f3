//! The records that the application still has after a crash of the server has made their deliveries void.
//!
//! Their outcomes no longer count, but they occupy their keys on the server until the application has finished with
//! them.

use super::open_records::OpenRecords;
use super::pending_acks::runs_of;
use super::reports::Kind;
use super::{Deliveries, JobKey};
use crate::record::{ReceivedBatch, RecordId};
use std::collections::BTreeMap;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Occupied {
    /// The records of each call that has not ended.
    calls: BTreeMap<JobKey, OpenRecords>,
    /// Pulled records that have no outcome, and when their ack timeout ends.
    pulled: BTreeMap<RecordId, Instant>,
}

impl Occupied {
    pub fn has_pulled(&self) -> bool {
        !self.pulled.is_empty()
    }

    /// Extends the ack timeout of the occupied ones among pulled records.
    pub fn extend(&mut self, ids: &[RecordId], until: Instant) {
        for id in ids {
            self.pulled.entry(*id).and_modify(|end| *end = until.max(*end));
        }
    }
}

impl Deliveries {
    /// Notes which records the application has, before their deliveries become void.
    pub(super) fn occupy_started(&mut self) {
        let timeout = self.pulled_timeout();
        for (key, job) in self.started.all().filter(|(_, job)| !job.is_offered && !job.open.is_empty()) {
            if job.handler.is_some() {
                self.occupied.calls.insert(*key, job.open.clone());
            } else {
                let until = job.expires_at(timeout);
                self.occupied.pulled.extend(job.open.ids().map(|id| (id, until)));
            }
        }
    }

    /// Tells a new session's server about the occupied records.
    pub(super) fn claim_occupied(&mut self) {
        let pulled = runs_of(&self.occupied.pulled.keys().copied().collect::<Vec<_>>());
        let runs: Vec<_> = self.occupied.calls.values().flat_map(OpenRecords::runs).chain(pulled).collect();
        if !runs.is_empty() {
            self.report(Kind::Occupied, runs, None);
        }
    }

    pub(super) fn vacate_call(&mut self, key: JobKey) {
        if let Some(records) = self.occupied.calls.remove(&key) {
            self.report(Kind::Vacated, records.runs(), None);
        }
    }

    /// Frees the occupied ones among pulled records that have got their outcome.
    pub(super) fn vacate_pulled(&mut self, ids: &[RecordId]) {
        if !self.occupied.has_pulled() {
            return;
        }
        let ids: Vec<_> =
            ids.iter().filter(|id| self.occupied.pulled.remove(id).is_some()).copied().collect();
        ids.iter().for_each(|id| self.wakes.all_takers |= self.buffer.resume(JobKey::of_record(id)));
        if !ids.is_empty() {
            self.report(Kind::Vacated, runs_of(&ids), None);
        }
    }

    /// Frees the records that would have timed out without the crash too.
    pub(super) fn vacate_expired(&mut self, now: Instant) {
        let timeout = self.pulled_timeout();
        // Nothing is extended between two sessions.
        let has_expired = |key: &&JobKey| {
            self.can_extend() && self.started.handled.get(key).is_none_or(|job| job.has_expired(timeout, now))
        };
        for key in self.occupied.calls.keys().filter(has_expired).copied().collect::<Vec<_>>() {
            self.vacate_call(key);
        }
        let expired = self.occupied.pulled.iter().filter(|(_, until)| **until <= now);
        self.vacate_pulled(&expired.map(|(id, _)| *id).collect::<Vec<_>>());
    }

    /// Keeps the redeliveries of occupied pulled records aside. Returns the others.
    pub(super) fn without_occupied(&mut self, batch: ReceivedBatch, now: Instant) -> ReceivedBatch {
        if !self.occupied.has_pulled() {
            return batch;
        }
        let is_occupied = |id: &RecordId| self.occupied.pulled.contains_key(id);
        for (position, id) in batch.ids().iter().enumerate().filter(|(_, id)| is_occupied(id)) {
            self.buffer.hold(JobKey::of_record(id), batch.slice(position..position + 1), now);
        }
        batch.select(|id| !is_occupied(id))
    }
}
