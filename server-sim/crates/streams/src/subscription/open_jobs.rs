//! Lists the unfinished jobs of a subscription.
//!
//! That starts the subscription on its owner, so it needs no consumer. See `docs/decisions/0104-single-jobs.md`.

use super::entries::Entry;
use super::job_page::{JobPage, JobSource, MAX_TIME};
use super::live::LiveSubscription;
use super::part::Part;
use super::redrive::original_id;
use super::registry::Subscriptions;
use super::schedule::UndueBatches;
use super::serving::Claiming;
use super::state::OpenJob;
use super::status::{shortened, signed};
use crate::error::Result;
use crate::stream::due_times;
use hstream_store::{ShardId, StoreError, StoredBatch, now_ms};
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::management::{JobInfo, JobState, ListJobsRequest, ListJobsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;

impl OpenJob<'_> {
    pub(super) fn into_wire(self, id: RecordId) -> JobInfo {
        JobInfo {
            id: Some(id),
            state: self.state.into(),
            stage: self.stage.to_owned(),
            attempts: self.attempts,
            due_ms: self.due_ms.map(signed),
            worker: self.worker.map(|name| shortened(name.to_owned())),
            reason: self.last_error.map(str::to_owned),
            ..JobInfo::default()
        }
    }
}

struct OpenJobs {
    live: Arc<LiveSubscription>,
    wanted: JobState,
    stage: Option<String>,
    /// Whether the jobs can be unread or in a schedule.
    includes_unread: bool,
    /// For a list of scheduled jobs, the shards that have unread ones.
    undue: BTreeMap<ShardId, UndueBatches>,
    now: Instant,
    now_ms: u64,
}

impl JobSource for OpenJobs {
    fn find(&self, shard: ShardId, from: Part) -> Option<Part> {
        let find_unread = |from| match self.wanted {
            JobState::Waiting => Some(from),
            _ => self.undue.get(&shard).map(|batches| batches.first_from(from)),
        };
        let find_unread = self.includes_unread.then_some(find_unread);
        self.live.state().find_job_from(shard, from, self.wanted, find_unread, self.now)
    }

    fn select(&self, shard: ShardId, batch: &StoredBatch, first: u32, page: &mut JobPage) {
        let times = due_times(batch, self.now_ms);
        let state = self.live.state();
        let describe = |first: u32| {
            let record = Part { lsn: batch.lsn, first };
            let due_ms = times.get(first as usize).copied().unwrap_or(0);
            let job = state.open_job(shard, record, due_ms, self.now)?;
            let has_stage = self.stage.as_ref().is_none_or(|stage| stage == job.stage);
            (job.state == self.wanted && has_stage).then(|| (first as usize, job.into_wire(record.id(shard))))
        };
        let jobs: Vec<_> = (first..batch.records).filter_map(describe).take(page.room()).collect();
        drop(state);
        if jobs.is_empty() {
            return;
        }
        let unpacked = page.unpack(batch);
        let is_retried = self.live.streams.hides(shard);
        for (index, job) in jobs {
            let encoded = unpacked.as_ref().and_then(|unpacked| unpacked.records().get(index));
            let original_id = encoded.filter(|_| is_retried).and_then(original_id);
            page.push(JobInfo { original_id, ..job }, batch, encoded);
        }
    }
}

impl Subscriptions {
    /// Returns a page of jobs. It has their content if `check_read` accepts the name of their stream.
    ///
    /// # Errors
    /// INVALID_ARGUMENT for the limit or the cursor, and the errors of [`Subscriptions::serve`]. Dead letters can be
    /// listed on any node.
    pub async fn list_jobs(
        self: &Arc<Self>,
        request: &ListJobsRequest,
        check_read: impl FnOnce(&str) -> Result<()>,
    ) -> Result<ListJobsResponse> {
        let (id, wanted) = (&request.subscription_id, request.state());
        let entry = self.find(id).await?;
        let definition = entry.definition();
        if wanted == JobState::Dead {
            return self.list_dead_letters(&definition, request, check_read).await;
        }
        let page = JobPage::new(request, check_read(&definition.stream_name).is_ok())?;
        let live = self.serve(id, Claiming::IfPlacedHere).await?.0;
        let stage = request.stage.clone();
        let includes_unread = matches!(stage.as_deref(), None | Some("waiting" | "scheduled"));
        let undue = match wanted {
            JobState::Scheduled if includes_unread => self.find_undue(&entry, &live, &page).await?,
            _ => BTreeMap::new(),
        };
        let now = Instant::now();
        let shards = self.get(id)?.start.keys().copied().collect();
        live.refresh();
        let source = OpenJobs { live, wanted, stage, includes_unread, undue, now, now_ms: now_ms() };
        self.fill_page(page, shards, Arc::new(source)).await
    }

    /// Finds the scheduled jobs in a backlog with the index that the lag keeps, so that each batch is searched once.
    async fn find_undue(
        &self,
        entry: &Entry,
        live: &LiveSubscription,
        page: &JobPage,
    ) -> Result<BTreeMap<ShardId, UndueBatches>> {
        let shards = live.state().progress();
        let ids: Vec<_> = shards.iter().map(|at| at.shard).collect();
        self.log.catch_up(&ids).await?;
        self.streams.catch_up().await?;
        let mut undue = BTreeMap::new();
        let deadline = Instant::now() + MAX_TIME;
        for at in shards {
            let Some(listed) = page.start_in(at.shard) else { continue };
            let unread = Part::start_of(at.delivered.saturating_add(1));
            match self.undue_batches(entry, at.shard, unread, listed, deadline).await {
                Err(StoreError::ShardNotFound(_)) => {}
                found => undue.extend(found?.map(|batches| (at.shard, batches))),
            }
        }
        Ok(undue)
    }
}
