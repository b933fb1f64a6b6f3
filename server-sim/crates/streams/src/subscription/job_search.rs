//! Finds a job by its id, with bounded work and without an index.
//!
//! A job is first a record of its stream. It can then alternate between a dead letter and a copy in a hidden shard. The
//! next form always exists before the previous one ends. A search therefore needs no lock if it keeps this order:
//!
//! 1. It looks at the record itself.
//! 2. It reads which dead letters have returned. The copies of those exist by then.
//! 3. It searches the open copies. One that fails meanwhile has a dead letter before it is settled.
//! 4. It searches the dead letters that had not returned in step 2.

use super::definition::Definition;
use super::job_page::{JobPage, JobSource};
use super::live::LiveSubscription;
use super::part::Part;
use super::redrive::{origin_of_letter, original_id};
use super::registry::Subscriptions;
use crate::error::{Code, Result, ServerError};
use crate::stream::due_times;
use bytes::Bytes;
use hstream_records::decoder::Unpacked;
use hstream_store::{ShardId, StoredBatch, now_ms};
use hstreamdb_proto::api::{HStreamRecord, RecordId};
use hstreamdb_proto::management::{JobInfo, ListJobsRequest};
use memchr::memmem::Finder;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A search of the copies or of the dead letters ends after this many pages, or with the first one after this time.
const MAX_PAGES: usize = 10;
const MAX_TIME: Duration = Duration::from_secs(3);

/// A stored record that a subscription delivers: a job, or a copy of one.
pub(super) struct JobRecord {
    pub(super) id: RecordId,
    pub(super) batch: StoredBatch,
}

impl JobRecord {
    /// Returns its delivery time, or 0.
    pub(super) fn due_ms(&self) -> u64 {
        due_times(&self.batch, now_ms()).get(self.id.batch_index as usize).copied().unwrap_or(0)
    }

    pub(super) async fn encoded(&self) -> Option<Bytes> {
        let unpacked = Unpacked::open_aside(self.batch.clone()).await.ok()?;
        unpacked.records().get(self.id.batch_index as usize).cloned()
    }
}

/// The append of a job.
#[derive(Clone)]
pub(super) struct Origin {
    pub(super) id: RecordId,
    /// `None` if it is not known.
    pub(super) appended_ms: Option<u64>,
    /// Finds the text of the id, which copies and dead letters have in an attribute.
    text: Finder<'static>,
}

impl Origin {
    fn new(id: RecordId, appended_ms: Option<u64>) -> Self {
        Origin { id, appended_ms, text: Finder::new(&id.to_string()).into_owned() }
    }

    /// Returns the records of a batch, from `from` on, that may belong to the job. The others need no decoding.
    pub(super) fn mentions<'a>(
        &'a self,
        from: Part,
        batch: &'a Unpacked,
    ) -> impl Iterator<Item = (Part, &'a Bytes)> {
        let records = (from.first..u32::MAX).zip(batch.records().iter().skip(from.first as usize));
        let mentions = records.filter(|(_, encoded)| self.text.find(encoded).is_some());
        mentions.map(move |(first, encoded)| (Part { first, ..from }, encoded))
    }
}

/// What a search looks for.
#[derive(Clone, Copy)]
pub(super) enum Goal {
    /// One form of the job, with its content if the caller may read it.
    First { may_read: bool },
    /// The ids of all forms, up to the limit of the search.
    AllIds,
}

/// The result of a search.
#[derive(Default)]
pub(super) struct Matches {
    /// A crash can duplicate a dead letter or a copy, so there can be several.
    pub(super) jobs: Vec<JobInfo>,
    /// Whether the search has reached its limit without a match.
    pub(super) is_undecided: bool,
}

impl Matches {
    /// Returns the jobs, or fails if one may lie beyond the limit. `among` names what was searched.
    pub(super) fn decided(self, job: RecordId, among: &str) -> Result<Vec<JobInfo>> {
        if !self.is_undecided {
            return Ok(self.jobs);
        }
        let text = format!(
            "the state of job {job} is unknown, and nothing was changed: the queue has too many {among} to search; \
             find the job in the lists of jobs by its original_id, and use its id from there"
        );
        Err(ServerError::plain(Code::FailedPrecondition, text))
    }
}

/// The open copies of one job.
struct Copies {
    origin: Origin,
    live: Arc<LiveSubscription>,
}

impl JobSource for Copies {
    fn find(&self, shard: ShardId, from: Part) -> Option<Part> {
        Some(from.max(self.live.state().first_open(shard)?))
    }

    fn select(&self, shard: ShardId, batch: &StoredBatch, first: u32, page: &mut JobPage) {
        let Some(unpacked) = page.unpack(batch) else { return };
        let original = Some(self.origin.id);
        for (record, encoded) in self.origin.mentions(Part { lsn: batch.lsn, first }, &unpacked) {
            if page.room() == 0 || original_id(encoded) != original {
                continue;
            }
            let state = self.live.state();
            let job = state.open_job(shard, record, 0, Instant::now());
            let job = job.map(|job| job.into_wire(record.id(shard)));
            drop(state);
            if let Some(job) = job {
                page.push(JobInfo { original_id: original, ..job }, batch, Some(encoded));
            }
        }
    }
}

/// What the id in a request refers to.
pub(super) struct Identity {
    pub(super) origin: Origin,
    /// The record with this id, unless it is a dead letter or no longer stored.
    pub(super) record: Option<JobRecord>,
}

impl Subscriptions {
    /// Resolves the id of a job, of one of its copies or of one of its dead letters.
    ///
    /// # Errors
    /// NOT_FOUND if it is none of these, or any store error.
    pub(super) async fn identify(&self, definition: &Definition, id: RecordId) -> Result<Identity> {
        if id.batch_id == 0 {
            let text = format!(
                "{id} is no job's id: an append returns it for a duplicate, which is not stored; use the id that the \
                 first append returned"
            );
            return Err(ServerError::plain(Code::NotFound, text));
        }
        let unknown = || {
            let text =
                format!("{} has no job {id}; use the id that the job's append returned", definition.id);
            ServerError::plain(Code::NotFound, text)
        };
        let is_delivered = definition.start.contains_key(&id.shard_id);
        if !is_delivered && !self.is_letter(definition, id) {
            return Err(unknown());
        }
        let record = self.batch_of_job(id).await?.map(|batch| JobRecord { id, batch });
        if is_delivered && !self.streams.hides(id.shard_id) {
            let appended_ms = record.as_ref().map(|record| record.batch.time_ms);
            return Ok(Identity { origin: Origin::new(id, appended_ms), record });
        }
        let record = record.ok_or_else(unknown)?;
        let encoded = record.encoded().await.ok_or_else(unknown)?;
        // An earlier dead letter of the job has returned, so the time of this record bounds the search.
        let appended_ms = Some(record.batch.time_ms);
        if is_delivered {
            let origin = Origin::new(original_id(&encoded).ok_or_else(unknown)?, appended_ms);
            return Ok(Identity { origin, record: Some(record) });
        }
        let header =
            HStreamRecord::decode(encoded).ok().and_then(|letter| letter.header).ok_or_else(unknown)?;
        let source = self.streams.by_id(definition.stream).ok_or_else(unknown)?;
        let original = origin_of_letter(&header.attributes, &definition.id, &source).ok_or_else(unknown)?;
        Ok(Identity { origin: Origin::new(original, appended_ms), record: None })
    }

    /// Returns whether an id belongs to the subscription's dead-letter stream.
    pub(super) fn is_letter(&self, definition: &Definition, id: RecordId) -> bool {
        let stream =
            definition.policy.dead_letter.as_ref().and_then(|chosen| self.streams.by_name(&chosen.name));
        stream.is_some_and(|stream| stream.shard(id.shard_id).is_some())
    }

    /// Searches the hidden shards for the open copies of a job.
    pub(super) async fn search_copies(
        &self,
        live: &Arc<LiveSubscription>,
        origin: Origin,
        goal: Goal,
    ) -> Result<Matches> {
        let definition = self.get(&live.definition.id)?;
        let shards = definition.start.keys().copied().filter(|shard| self.streams.hides(*shard)).collect();
        self.search(shards, Arc::new(Copies { origin, live: live.clone() }), goal).await
    }

    /// Reads the pages of a list until it ends or the search has reached its limit.
    pub(super) async fn search(
        &self,
        shards: Vec<ShardId>,
        source: Arc<dyn JobSource>,
        goal: Goal,
    ) -> Result<Matches> {
        if shards.is_empty() {
            return Ok(Matches::default());
        }
        let may_read = matches!(goal, Goal::First { may_read: true });
        let deadline = Instant::now() + MAX_TIME;
        let mut request = ListJobsRequest::default();
        let mut jobs = Vec::new();
        for _ in 0..MAX_PAGES {
            let page =
                self.fill_page(JobPage::new(&request, may_read)?, shards.clone(), source.clone()).await?;
            jobs.extend(page.jobs);
            request.cursor = page.next_cursor;
            let has_enough = matches!(goal, Goal::First { .. }) && !jobs.is_empty();
            if request.cursor.is_none() || has_enough || Instant::now() >= deadline {
                break;
            }
        }
        Ok(Matches { is_undecided: jobs.is_empty() && request.cursor.is_some(), jobs })
    }
}
