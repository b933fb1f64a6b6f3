//! Lists the dead letters that a redrive would return.

use super::copy::Selector;
use crate::error::Result;
use crate::subscription::definition::Definition;
use crate::subscription::job_page::{JobPage, JobSource};
use crate::subscription::part::Part;
use crate::subscription::registry::Subscriptions;
use hstream_store::{ShardId, StoredBatch};
use hstreamdb_proto::management::{JobInfo, ListJobsRequest, ListJobsResponse};
use std::sync::Arc;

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
            let job = JobInfo {
                id: Some(letter.id),
                original_id: Some(letter.original),
                stage: "dead".to_owned(),
                attempts: letter.attempts,
                reason: Some(letter.reason).filter(|reason| page.may_read && !reason.is_empty()),
                ..JobInfo::default()
            };
            page.push(job, batch, unpacked.records().get(letter.id.batch_index as usize));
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
}
