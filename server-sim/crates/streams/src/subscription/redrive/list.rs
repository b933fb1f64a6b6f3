//! Lists and searches the dead letters that a redrive would return.

use super::copy::{Letter, Selector};
use crate::error::Result;
use crate::stream::Stream;
use crate::subscription::definition::Definition;
use crate::subscription::job_page::{JobPage, JobSource};
use crate::subscription::job_search::{Goal, Matches, Origin};
use crate::subscription::part::Part;
use crate::subscription::registry::Subscriptions;
use hstream_records::decoder::Unpacked;
use hstream_store::{Lsn, ShardId, StoredBatch, concurrently};
use hstreamdb_proto::management::{JobInfo, JobState, ListJobsRequest, ListJobsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A dead letter can seem this much older than its job, because another node may have appended it.
const MAX_CLOCK_DIFFERENCE_MS: u64 = 60_000;

fn push(page: &mut JobPage, letter: Letter, batch: &StoredBatch, unpacked: &Unpacked) {
    let job = JobInfo {
        id: Some(letter.id),
        original_id: Some(letter.original),
        state: JobState::Dead.into(),
        stage: "dead".to_owned(),
        attempts: letter.attempts,
        reason: Some(letter.reason).filter(|reason| !reason.is_empty()),
        ..JobInfo::default()
    };
    page.push(job, batch, unpacked.records().get(letter.id.batch_index as usize));
}

struct DeadJobs {
    selector: Selector,
    reason: Option<String>,
}

impl JobSource for DeadJobs {
    fn find(&self, shard: ShardId, from: Part) -> Option<Part> {
        Some(from.max(Part::start_of(self.selector.cursor.next(shard))))
    }

    fn select(&self, shard: ShardId, batch: &StoredBatch, first: u32, page: &mut JobPage) {
        let Some(unpacked) = page.unpack(batch) else { return };
        let letters = self.selector.letters(shard, Part { lsn: batch.lsn, first }, &unpacked);
        let letters =
            letters.filter(|letter| self.reason.as_ref().is_none_or(|reason| *reason == letter.reason));
        for letter in letters.take(page.room()) {
            push(page, letter, batch, &unpacked);
        }
    }
}

/// The dead letters of a subscription, including those that have returned since this value was read.
pub(in crate::subscription) struct Unreturned {
    pub(in crate::subscription) stream: Arc<Stream>,
    selector: Selector,
}

/// The dead letters of one job.
struct LettersOf {
    origin: Origin,
    selector: Selector,
    /// The first batch of each shard that can have one.
    start: BTreeMap<ShardId, Lsn>,
}

impl JobSource for LettersOf {
    fn find(&self, shard: ShardId, from: Part) -> Option<Part> {
        Some(from.max(Part::start_of(*self.start.get(&shard)?)))
    }

    fn select(&self, shard: ShardId, batch: &StoredBatch, first: u32, page: &mut JobPage) {
        let Some(unpacked) = page.unpack(batch) else { return };
        let candidates = self.origin.mentions(Part { lsn: batch.lsn, first }, &unpacked);
        let letters =
            candidates.filter_map(|(record, encoded)| self.selector.letter(record.id(shard), encoded));
        for letter in letters.filter(|letter| letter.original == self.origin.id).take(page.room()) {
            push(page, letter, batch, &unpacked);
        }
    }
}

impl Subscriptions {
    pub(in crate::subscription) async fn list_dead_letters(
        &self,
        definition: &Definition,
        request: &ListJobsRequest,
        check_read: impl FnOnce(&str) -> Result<()>,
    ) -> Result<ListJobsResponse> {
        let Some((stream, selector)) = self.dead_letter_selector(definition).await? else {
            return Ok(ListJobsResponse::default());
        };
        let may_read = match check_read(&stream.name) {
            // The filter would reveal the reasons.
            Err(refusal) if request.reason.is_some() => return Err(refusal),
            checked => checked.is_ok(),
        };
        let shards = stream.shards.iter().map(|shard| shard.id).collect();
        let source = Arc::new(DeadJobs { selector, reason: request.reason.clone() });
        self.fill_page(JobPage::new(request, may_read)?, shards, source).await
    }

    /// Reads which dead letters have returned. Returns `None` if there is no dead-letter stream.
    pub(in crate::subscription) async fn unreturned(
        &self,
        definition: &Definition,
    ) -> Result<Option<Unreturned>> {
        let found = self.dead_letter_selector(definition).await?;
        Ok(found.map(|(stream, selector)| Unreturned { stream, selector }))
    }

    /// Searches the dead letters from a job's append time on.
    pub(in crate::subscription) async fn search_letters(
        &self,
        letters: Unreturned,
        origin: Origin,
        goal: Goal,
    ) -> Result<Matches> {
        let Unreturned { stream, selector } = letters;
        let shards: Vec<ShardId> = stream.shards.iter().map(|shard| shard.id).collect();
        self.log.catch_up(&shards).await?;
        let mut start = BTreeMap::new();
        for &shard in &shards {
            let next = selector.cursor.next(shard).max(self.log.trim_point(shard)?);
            if next <= self.log.tail(shard)? {
                start.insert(shard, next);
            }
        }
        if let Some(appended_ms) = origin.appended_ms {
            let since_ms = appended_ms.saturating_sub(MAX_CLOCK_DIFFERENCE_MS);
            let lookups: Vec<_> = start.keys().map(|shard| self.log.find_time(*shard, since_ms)).collect();
            let firsts = concurrently::try_all(lookups).await?;
            for (next, first) in start.values_mut().zip(firsts) {
                *next = first.max(*next);
            }
        }
        let shards = start.keys().copied().collect();
        self.search(shards, Arc::new(LettersOf { origin, selector, start }), goal).await
    }
}
