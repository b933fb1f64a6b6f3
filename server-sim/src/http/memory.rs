//! Memory budgets for HTTP requests and responses that contain records, shared by all requests.
//!
//! Appends, webhooks and the buffers of long reads have one budget each, and responses have two. A response reserves
//! from the first before it is built, and from the second for each large batch that it unpacks. It never waits for the
//! first while it holds any of the second, so responses cannot deadlock.

use super::problem::Problem;
use crate::limits::{Budget, Charge, Limits, Usage};
use crate::store::memory;
use axum::http::StatusCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Memory reserved for a response, excluding the content of large batches.
pub(super) const RESPONSE_BYTES: usize = 8 << 20;
/// Maximum wait for memory. After it, the client is told to retry.
const RESERVE_TIMEOUT: Duration = Duration::from_secs(30);
/// The buffers of a long read whose client falls behind: a message, the decoder and the HTTP connection.
const BACKLOG_READ_BYTES: usize = 3 << 20;
/// The memory of a webhook request apart from its body.
const WEBHOOK_BYTES: usize = 16 << 10;
/// A webhook's body is in memory with spare capacity, as a payload and as a batch.
const WEBHOOK_COPIES: usize = 4;

/// The budgets for responses, unpacked batches, appends, long reads and webhooks.
#[derive(Debug, Clone)]
pub(crate) struct ResponseMemory {
    answers: Arc<Budget>,
    contents: Arc<Budget>,
    appends: Arc<Budget>,
    backlog_reads: Arc<Budget>,
    /// Separate from `appends`, because senders without a token must not hold up the others.
    webhooks: Arc<Budget>,
}

/// The memory of a webhook request, which grows with its body.
#[derive(Debug)]
pub(super) struct WebhookCharge {
    budget: Arc<Budget>,
    parts: Vec<Charge>,
}

impl WebhookCharge {
    /// Extends the charge to a body of `bytes`, and returns whether the budget has room. It never waits, because
    /// requests that hold a part would wait for each other. A body that exceeds the budget takes all of it.
    pub(super) fn cover(&mut self, bytes: usize) -> bool {
        // The buffer doubles too, and the number of parts stays small.
        let needed = (WEBHOOK_BYTES + WEBHOOK_COPIES * bytes).next_power_of_two();
        let total = usize::try_from(self.budget.usage("").most).unwrap_or(usize::MAX);
        match needed.min(total).saturating_sub(self.parts.iter().map(Charge::bytes).sum()) {
            0 => true,
            more => self.budget.try_reserve(more).map(|part| self.parts.push(part)).is_some(),
        }
    }
}

impl ResponseMemory {
    pub(crate) fn new(limits: &Limits) -> ResponseMemory {
        let budget = || Budget::new(limits.response_memory, limits.stall);
        // A slow client holds its charge for long, so a large node allows many.
        let appends = Budget::new(limits.request_memory.max(memory::limit().bytes / 8), limits.stall);
        let backlog_reads = Budget::new(limits.response_memory.max(memory::limit().bytes / 8), limits.stall);
        let webhooks = Budget::new(limits.request_memory, limits.stall);
        ResponseMemory { answers: budget(), contents: budget(), appends, backlog_reads, webhooks }
    }

    /// Reserves `bytes` for a response.
    ///
    /// # Errors
    /// 429 if no memory becomes free in time.
    pub(super) async fn answer(&self, bytes: usize) -> Result<Charge, Problem> {
        reserve(&self.answers, bytes).await
    }

    /// Reserves memory for the content of a batch. A batch larger than the budget takes all of it.
    ///
    /// # Errors
    /// 429 if no memory becomes free in time.
    pub(super) async fn content(&self, bytes: usize) -> Result<Arc<Charge>, Problem> {
        reserve(&self.contents, bytes).await.map(Arc::new)
    }

    /// Reserves `bytes` for the records of an append.
    ///
    /// # Errors
    /// 429 if no memory becomes free in time.
    pub(super) async fn append(&self, bytes: usize) -> Result<Charge, Problem> {
        timeout(RESERVE_TIMEOUT, self.appends.reserve(bytes)).await.map_err(|_| {
            let text = "other appends are using all of this node's memory for them; send the remaining records later";
            Problem::new(StatusCode::TOO_MANY_REQUESTS, text)
        })
    }

    /// Reserves the buffers of a long read of stored records, before it begins.
    ///
    /// # Errors
    /// 429 if no memory becomes free in time.
    pub(super) async fn backlog_read(&self) -> Result<Charge, Problem> {
        timeout(RESERVE_TIMEOUT, self.backlog_reads.reserve(BACKLOG_READ_BYTES)).await.map_err(|_| {
            let text = "other streaming reads are using all of this node's memory for them; try again later";
            Problem::new(StatusCode::TOO_MANY_REQUESTS, text)
        })
    }

    /// Returns an empty charge for a webhook request.
    pub(super) fn webhook(&self) -> WebhookCharge {
        WebhookCharge { budget: self.webhooks.clone(), parts: Vec::new() }
    }

    /// Returns whether appends wait for memory.
    pub(super) fn has_waiting_appends(&self) -> bool {
        !self.appends.has_room(1)
    }

    /// Returns the usage of each budget.
    pub(super) fn usage(&self) -> [Usage; 5] {
        [
            self.answers.usage("http_answer_memory"),
            self.contents.usage("http_content_memory"),
            self.appends.usage("http_append_memory"),
            self.backlog_reads.usage("http_read_memory"),
            self.webhooks.usage("http_webhook_memory"),
        ]
    }
}

async fn reserve(budget: &Arc<Budget>, bytes: usize) -> Result<Charge, Problem> {
    timeout(RESERVE_TIMEOUT, budget.reserve(bytes)).await.map_err(|_| {
        let text = "other responses are using all of this node's response memory; try again later, or ask for fewer records at a time";
        Problem::new(StatusCode::TOO_MANY_REQUESTS, text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn webhook_bodies_share_a_budget_of_their_own() {
        let memory = ResponseMemory::new(&Limits { request_memory: 1 << 20, ..Limits::default() });
        let (mut first, mut second) = (memory.webhook(), memory.webhook());
        assert!(first.cover(0) && second.cover(100_000));
        assert!(!first.cover(1 << 20) && first.cover(100_000));
        assert!(!memory.webhook().cover(0) && !memory.has_waiting_appends());
        drop(second);
        assert!(first.cover(1 << 20), "it is served alone");
    }

    #[tokio::test(start_paused = true)]
    async fn memory_reservation_times_out_with_429() {
        let memory = ResponseMemory::new(&Limits { response_memory: 100, ..Limits::default() });
        let large = memory.content(1000).await.unwrap();
        assert_eq!(large.bytes(), 100, "it is served alone");
        assert!(memory.answer(100).await.is_ok(), "of the other kind");
        let began = tokio::time::Instant::now();
        assert_eq!(memory.content(1).await.unwrap_err().status, 429);
        assert_eq!(began.elapsed(), RESERVE_TIMEOUT);
        drop(large);
        assert!(memory.content(1000).await.is_ok());
    }
}
