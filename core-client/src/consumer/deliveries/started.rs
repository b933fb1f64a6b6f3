//! The records that the application has, and that have no outcome yet.

use super::call_clock::Handler;
use super::job_key::JobKey;
use super::ranges::Ranges;
use crate::record::RecordId;
use hstreamdb_proto::id_runs::Run;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

#[derive(Debug)]
pub(super) struct Started {
    /// The indexes of the records without an outcome.
    pub open: Ranges,
    /// Whether the records are still on their way to the application. They can then be taken back.
    pub is_offered: bool,
    /// Whether their start is reported.
    pub is_reported: bool,
    pub since: Instant,
    /// When their ack timeout last started.
    pub extended_at: Instant,
    /// How long after `since` their deadline is extended.
    pub max_extension: Duration,
    /// The number of the session that last delivered them.
    pub call: u64,
    /// `None` for pulled records.
    pub handler: Option<Handler>,
}

impl Started {
    /// Returns whether the ack timeout of the records has ended, so that the server may deliver them again.
    pub fn has_expired(&self, ack_timeout: Duration, now: Instant) -> bool {
        !self.is_offered && now >= self.since + self.max_extension && now >= self.extended_at + ack_timeout
    }

    pub fn runs(&self, key: JobKey) -> impl Iterator<Item = Run> + Clone {
        self.open.iter().map(move |(first, last)| Run {
            shard_id: key.shard,
            batch_id: key.batch,
            first,
            last,
        })
    }
}

/// The jobs. Those with a handler are separate, because they are few and are checked often.
#[derive(Debug, Default)]
pub(super) struct StartedRecords {
    pub handled: BTreeMap<JobKey, Started>,
    pub pulled: BTreeMap<JobKey, Started>,
    /// Pulled records whose delivery a crash of the server has made void, and when their ack timeout ends. They cannot
    /// be signalled, so their redelivery waits for that time or for their outcome.
    pub void: BTreeMap<JobKey, Instant>,
}

impl StartedRecords {
    pub fn is_empty(&self) -> bool {
        self.handled.is_empty() && self.pulled.is_empty()
    }

    pub fn insert(&mut self, key: JobKey, job: Started) {
        let jobs = if job.handler.is_some() { &mut self.handled } else { &mut self.pulled };
        jobs.insert(key, job);
    }

    pub fn get_mut(&mut self, key: JobKey) -> Option<&mut Started> {
        self.handled.get_mut(&key).or_else(|| self.pulled.get_mut(&key))
    }

    pub fn remove(&mut self, key: JobKey) -> Option<Started> {
        self.handled.remove(&key).or_else(|| self.pulled.remove(&key))
    }

    pub fn all(&mut self) -> impl Iterator<Item = (&JobKey, &mut Started)> {
        self.handled.iter_mut().chain(&mut self.pulled)
    }

    pub fn of_batch(&mut self, shard: u64, batch: u64) -> impl Iterator<Item = (&JobKey, &mut Started)> {
        let keys = JobKey::of_batch(shard, batch);
        self.handled.range_mut(keys.clone()).chain(self.pulled.range_mut(keys))
    }

    /// Removes the pulled jobs of a batch whose records all have an outcome, and returns their keys.
    pub fn remove_finished(&mut self, shard: u64, batch: u64) -> impl Iterator<Item = JobKey> {
        self.pulled
            .extract_if(JobKey::of_batch(shard, batch), |_, job| job.open.is_empty())
            .map(|(key, _)| key)
    }

    /// Returns whether the application has a record.
    pub fn contains(&self, id: &RecordId) -> bool {
        let keys = JobKey::of_batch(id.shard_id, id.batch_id);
        self.handled
            .range(keys.clone())
            .chain(self.pulled.range(keys))
            .any(|(_, job)| job.open.contains(id.batch_index))
    }
}
