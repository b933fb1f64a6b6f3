//! Fills a page of jobs from the log, with bounded work.

use super::part::Part;
use super::registry::Subscriptions;
use super::status::{shortened, signed};
use crate::error::{Class, Code, Result, ServerError};
use bytes::Bytes;
use hstream_records::content::Content;
use hstream_records::decoder::Unpacked;
use hstream_records::{preview, shorten};
use hstream_store::{ReadLimits, ShardId, StoreError, StoredBatch};
use hstreamdb_proto::api::{HStreamRecord, RecordId};
use hstreamdb_proto::management::{JobInfo, ListJobsRequest, ListJobsResponse};
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const DEFAULT_JOBS: u32 = 100;
const MAX_JOBS: u32 = 1000;
const PREVIEW_BYTES: usize = 1024;
/// A page ends after this many reads, bytes that were read or unpacked, or records, or after this time.
const MAX_READS: usize = 256;
const MAX_BYTES: usize = 16 << 20;
const MAX_RECORDS: u64 = 200_000;
pub(super) const MAX_TIME: Duration = Duration::from_secs(1);
/// Consecutive reads grow from the first size to the second, so that scattered jobs cause small reads.
const MIN_READ_BYTES: usize = 16 << 10;
const MAX_READ_BYTES: usize = 1 << 20;
const READ_BYTES_PER_BATCH: usize = 1 << 10;

/// Selects the jobs of a list.
pub(super) trait JobSource: Send + Sync + 'static {
    /// Returns the first position from `from` on that may have a job.
    fn find(&self, shard: ShardId, from: Part) -> Option<Part>;

    /// Adds the jobs of a batch from the index `first` on, while the page has room.
    fn select(&self, shard: ShardId, batch: &StoredBatch, first: u32, page: &mut JobPage);
}

#[derive(Debug)]
pub(super) struct JobPage {
    pub(super) jobs: Vec<JobInfo>,
    limit: usize,
    may_read: bool,
    /// The first record that has not been examined.
    shard: ShardId,
    next: Part,
    bytes: usize,
    records: u64,
}

impl JobPage {
    pub(super) fn new(request: &ListJobsRequest, may_read: bool) -> Result<Self> {
        let invalid = |text: String| ServerError::new(Class::InvalidRequest, text);
        let limit = request.limit.unwrap_or(DEFAULT_JOBS);
        if !(1..=MAX_JOBS).contains(&limit) {
            return Err(invalid(format!("limit is {limit}; it must be from 1 to {MAX_JOBS}")));
        }
        let from: RecordId = match request.cursor() {
            "" => RecordId::default(),
            text => text
                .parse()
                .map_err(|_| invalid("the cursor is invalid; pass that of the previous page".into()))?,
        };
        let shard = from.shard_id;
        let next = Part::of(from);
        Ok(JobPage { jobs: Vec::new(), limit: limit as usize, may_read, shard, next, bytes: 0, records: 0 })
    }

    /// Returns the position at which the list continues in a shard, unless it has passed that shard.
    pub(super) fn start_in(&self, shard: ShardId) -> Option<Part> {
        (shard >= self.shard).then_some(if shard == self.shard { self.next } else { Part::default() })
    }

    /// Returns the number of jobs to look for. The one after the limit shows where the next page begins.
    pub(super) fn room(&self) -> usize {
        (self.limit + 1).saturating_sub(self.jobs.len())
    }

    pub(super) fn unpack(&mut self, batch: &StoredBatch) -> Option<Unpacked> {
        Unpacked::open(batch).ok().inspect(|unpacked| self.bytes += unpacked.bytes())
    }

    /// Adds a job with the content of its record, if that can be decoded.
    pub(super) fn push(&mut self, mut job: JobInfo, batch: &StoredBatch, encoded: Option<&Bytes>) {
        job.appended_ms = signed(batch.time_ms);
        if !self.may_read {
            job.reason = None;
        }
        if let Some(encoded) = encoded
            && let Ok(HStreamRecord { header, payload }) = HStreamRecord::decode(encoded.clone())
        {
            job.payload_bytes = u32::try_from(payload.len()).unwrap_or(u32::MAX);
            if self.may_read {
                job.key = Some(shortened(header.unwrap_or_default().key));
                let (text, _) = preview(Content::read(encoded, &mut Vec::new()), PREVIEW_BYTES);
                // Hexadecimal digits are longer than their bytes.
                job.payload_preview = Some(shorten(&text, PREVIEW_BYTES).0);
            }
        }
        self.jobs.push(job);
    }

    fn is_done(&self) -> bool {
        self.room() == 0 || self.bytes >= MAX_BYTES || self.records >= MAX_RECORDS
    }

    fn examine(&mut self, source: &dyn JobSource, batches: &[StoredBatch], end: Part) {
        for batch in batches {
            let first = if batch.lsn == self.next.lsn { self.next.first } else { 0 };
            source.select(self.shard, batch, first, self);
            self.next = Part::start_of(batch.lsn.saturating_add(1));
            self.bytes += batch.bytes.len();
            self.records += u64::from(batch.records);
            if self.is_done() {
                return;
            }
        }
        self.next = end;
    }

    fn finish(mut self, is_complete: bool) -> ListJobsResponse {
        let next = match self.room() {
            0 => self.jobs.pop().and_then(|job| job.id),
            _ => (!is_complete).then(|| self.next.id(self.shard)),
        };
        ListJobsResponse { jobs: self.jobs, next_cursor: next.map(|id| id.to_string()) }
    }
}

impl Subscriptions {
    /// Continues a list of the jobs in these shards.
    pub(super) async fn fill_page(
        &self,
        mut page: JobPage,
        mut shards: Vec<ShardId>,
        source: Arc<dyn JobSource>,
    ) -> Result<ListJobsResponse> {
        shards.retain(|shard| *shard >= page.shard);
        shards.sort_unstable();
        self.log.catch_up(&shards).await?;
        let log = self.streams.uncounted_log();
        let deadline = Instant::now() + MAX_TIME;
        let mut reads = 0;
        for shard in shards {
            if shard != page.shard {
                (page.shard, page.next) = (shard, Part::default());
            }
            let tail = log.tail(shard).unwrap_or(0);
            let mut max_bytes = 0;
            while let Some(from) = source.find(shard, page.next).filter(|from| from.lsn <= tail) {
                let is_consecutive = std::mem::replace(&mut page.next, from).lsn == from.lsn;
                if page.is_done() || reads == MAX_READS || (reads > 0 && Instant::now() >= deadline) {
                    return Ok(page.finish(false));
                }
                reads += 1;
                max_bytes = usize::clamp(
                    if is_consecutive { 4 * max_bytes } else { 0 },
                    MIN_READ_BYTES,
                    MAX_READ_BYTES,
                );
                let limits = ReadLimits { max_batches: max_bytes / READ_BYTES_PER_BATCH, max_bytes };
                let _permit = self.schedule_reads.acquire().await;
                let chunk = match log.read(shard, from.lsn, limits).await {
                    Err(StoreError::ShardNotFound(_)) => break,
                    chunk => chunk?,
                };
                if chunk.next <= from.lsn {
                    let text = format!("shard {shard} cannot be read yet; try again");
                    return Err(ServerError::new(Class::ServerNotAvailable, text));
                }
                let source = source.clone();
                // Unpacking can decompress megabytes.
                let examined = tokio::task::spawn_blocking(move || {
                    page.examine(&*source, &chunk.batches, Part::start_of(chunk.next));
                    page
                });
                page = examined.await.map_err(|error| {
                    ServerError::plain(Code::Internal, format!("cannot list the jobs: {error}"))
                })?;
            }
        }
        Ok(page.finish(true))
    }

    /// Reads the batch of a job. Returns `None` if it is no longer stored.
    ///
    /// # Errors
    /// NOT_FOUND if no record has this id, or any store error.
    pub(super) async fn batch_of_job(&self, id: RecordId) -> Result<Option<StoredBatch>> {
        self.log.catch_up(&[id.shard_id]).await?;
        let limits = ReadLimits { max_batches: 1, max_bytes: 0 };
        let chunk = self.streams.uncounted_log().read(id.shard_id, id.batch_id, limits).await?;
        match chunk
            .batches
            .into_iter()
            .find(|batch| batch.lsn == id.batch_id && id.batch_index < batch.records)
        {
            None if chunk.gap.is_none() => {
                Err(ServerError::plain(Code::NotFound, format!("no job has the id {id}")))
            }
            batch => Ok(batch),
        }
    }
}
