//! The records that the application has, and that have no outcome yet.

use super::call_clock::Handler;
use super::failure_cost::CountedOutcomes;
use super::job_key::JobKey;
use super::open_records::{BatchKey, OpenRecords, batch_of};
use super::receiving::SessionTerms;
use crate::record::{ReceivedBatch, RecordId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::time::Duration;
use tokio::time::Instant;

#[derive(Debug)]
pub(super) struct Started {
    pub open: OpenRecords,
    pub delivery_count: Option<u32>,
    /// Whether the records were running at several workers that were lost.
    pub is_crashing: bool,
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
    /// How many of them a later session has delivered again.
    pub redelivered: u64,
    /// When each pulled record began, if the application reports that.
    pub begun: Vec<(RecordId, Instant)>,
    pub counted: CountedOutcomes,
    /// Their batch and their positions in it, until their keys are [read](super::key_order).
    pub unread_keys: Option<(ReceivedBatch, Range<usize>)>,
    /// Whether one of those keys was not empty.
    pub had_keys: bool,
    /// `None` for pulled records.
    pub handler: Option<Handler>,
}

impl Started {
    /// Returns whether later records wait for these.
    pub fn holds_keys(&self, terms: SessionTerms) -> bool {
        let has_keys = |(batch, positions): &(ReceivedBatch, Range<usize>)| batch.has_keys(positions.clone());
        terms.has_strict_order || self.had_keys || self.unread_keys.as_ref().is_some_and(has_keys)
    }

    /// Returns whether the ack timeout of the records has ended, so that the server may deliver them again.
    pub fn has_expired(&self, ack_timeout: Duration, now: Instant) -> bool {
        !self.is_offered && now >= self.expires_at(ack_timeout)
    }

    pub fn expires_at(&self, ack_timeout: Duration) -> Instant {
        (self.since + self.max_extension).max(self.extended_at + ack_timeout)
    }
}

/// The jobs. Those with a handler are separate, because they are few and are checked often.
#[derive(Debug, Default)]
pub(super) struct StartedRecords {
    pub handled: BTreeMap<JobKey, Started>,
    pub pulled: BTreeMap<JobKey, Started>,
    /// The merged jobs under each batch that their key does not name. Only the methods here add and remove jobs.
    merged: BTreeSet<(BatchKey, JobKey)>,
}

impl StartedRecords {
    pub fn is_empty(&self) -> bool {
        self.handled.is_empty() && self.pulled.is_empty()
    }

    pub fn insert(&mut self, key: JobKey, job: Started) {
        self.merged.extend(job.open.further_batches().map(|batch| (batch, key)));
        let jobs = if job.handler.is_some() { &mut self.handled } else { &mut self.pulled };
        jobs.insert(key, job);
    }

    pub fn get_mut(&mut self, key: JobKey) -> Option<&mut Started> {
        self.handled.get_mut(&key).or_else(|| self.pulled.get_mut(&key))
    }

    pub fn remove(&mut self, key: JobKey) -> Option<Started> {
        let job = self.handled.remove(&key).or_else(|| self.pulled.remove(&key))?;
        unlist(&mut self.merged, key, &job);
        Some(job)
    }

    /// Removes the pulled jobs that `is_removed` selects.
    pub fn remove_pulled(
        &mut self,
        mut is_removed: impl FnMut(&mut Started) -> bool,
    ) -> Vec<(JobKey, Started)> {
        let removed = self.pulled.extract_if(.., |_, job| is_removed(job));
        removed.inspect(|(key, job)| unlist(&mut self.merged, *key, job)).collect()
    }

    pub fn all(&mut self) -> impl Iterator<Item = (&JobKey, &mut Started)> {
        self.handled.iter_mut().chain(&mut self.pulled)
    }

    /// Returns a narrow range of keys that includes all jobs with records of a batch.
    fn keys_of(&self, batch: BatchKey) -> RangeInclusive<JobKey> {
        let own = JobKey::of_batch(batch.0, batch.1);
        let max = *JobKey::of_batch(u64::MAX, u64::MAX).end();
        let mut merged = self.merged.range((batch, JobKey::default())..=(batch, max));
        let Some(&(_, first)) = merged.next() else { return own };
        let last = merged.next_back().map_or(first, |(_, last)| *last);
        match self.handled.range(own.clone()).chain(self.pulled.range(own.clone())).next() {
            // With scheduled records, the key of a merged job can follow its further batches.
            Some(_) => first.min(*own.start())..=last.max(*own.end()),
            None => first..=last,
        }
    }

    pub fn of_batch(&mut self, shard: u64, batch: u64) -> impl Iterator<Item = (&JobKey, &mut Started)> {
        let keys = self.keys_of((shard, batch));
        let jobs = self.handled.range_mut(keys.clone()).chain(self.pulled.range_mut(keys));
        jobs.filter(move |(_, job)| job.open.has_batch((shard, batch)))
    }

    /// Removes the pulled jobs of a batch whose records all have an outcome.
    pub fn remove_finished(&mut self, shard: u64, batch: u64) -> impl Iterator<Item = (JobKey, Started)> {
        let keys = self.keys_of((shard, batch));
        self.pulled
            .extract_if(keys, |_, job| job.open.is_empty())
            .inspect(|(key, job)| unlist(&mut self.merged, *key, job))
    }

    /// Returns whether the application has a record.
    pub fn contains(&self, id: &RecordId) -> bool {
        let keys = self.keys_of(batch_of(id));
        self.handled.range(keys.clone()).chain(self.pulled.range(keys)).any(|(_, job)| job.open.contains(id))
    }
}

fn unlist(merged: &mut BTreeSet<(BatchKey, JobKey)>, key: JobKey, job: &Started) {
    job.open.further_batches().for_each(|batch| _ = merged.remove(&(batch, key)));
}
