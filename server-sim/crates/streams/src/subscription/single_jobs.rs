//! Describes, cancels and retries the job with a given id, wherever it is.
//!
//! All follow the order of a [search](super::job_search). They start the subscription on its owner, so they need no
//! consumer. See `docs/decisions/0104-single-jobs.md`.

use super::job_page::JobPage;
use super::job_search::{Goal, Identity, JobRecord, Matches};
use super::live::LiveSubscription;
use super::part::Part;
use super::registry::Subscriptions;
use super::saving::Extent;
use super::serving::Claiming;
use crate::error::{Class, Code, Result, ServerError};
use hstream_store::now_ms;
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::management::{CancelJobResponse, JobInfo, JobState, ListJobsRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Maximum time for which a cancellation waits for the append of the job's dead letter.
const DEAD_LETTER_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of searches of a cancellation. It searches again if a redrive has returned the job meanwhile.
const MAX_SEARCHES: usize = 3;

const COPIES: &str = "redriven jobs";
const LETTERS: &str = "dead letters";

const CANCELLED: CancelJobResponse =
    CancelJobResponse { was_delivered: false, was_finished: false, is_dead: Some(false) };
const DELIVERED: CancelJobResponse = CancelJobResponse { was_delivered: true, ..CANCELLED };
const FINISHED: CancelJobResponse = CancelJobResponse { was_finished: true, ..CANCELLED };

impl LiveSubscription {
    /// Describes a record, unless it is settled.
    async fn describe(&self, record: &JobRecord, may_read: bool) -> Result<Option<JobInfo>> {
        let JobRecord { id, ref batch } = *record;
        let due_ms = record.due_ms();
        let job = self
            .state()
            .open_job(id.shard_id, Part::of(id), due_ms, Instant::now())
            .map(|job| job.into_wire(id));
        let Some(job) = job else { return Ok(None) };
        let mut page = JobPage::new(&ListJobsRequest::default(), may_read)?;
        page.push(job, batch, record.encoded().await.as_ref());
        Ok(page.jobs.pop())
    }

    /// Cancels a record. Returns whether a consumer may have received it, or `None` if it is settled.
    ///
    /// It waits while the record's dead letter is appended, because that would outlast the cancellation.
    async fn cancel(&self, id: RecordId, due_ms: u64) -> Result<Option<bool>> {
        let deadline = Instant::now() + DEAD_LETTER_TIMEOUT;
        loop {
            let appended = self.rejected.notified();
            {
                let mut state = self.state();
                if !state.is_dead_lettering(id.shard_id, Part::of(id)) {
                    return state.cancel(id.shard_id, Part::of(id), due_ms, Instant::now());
                }
            }
            if timeout_at(deadline, appended).await.is_err() {
                let text =
                    format!("job {id} was not cancelled, because it is becoming a dead letter; try again");
                return Err(ServerError::new(Class::ServerNotAvailable, text));
            }
        }
    }

    /// Stores the changes of a call.
    async fn store_change(self: &Arc<Self>, extent: Extent, change: &str) -> Result<()> {
        self.wake.notify_one();
        self.dirty.notify_one();
        self.write(extent).await.map_err(|error| {
            let text = format!("{change} may not have been stored; repeat the call: {error}");
            ServerError::plain(Code::Unavailable, text)
        })
    }
}

impl Subscriptions {
    /// Returns a job, unless it is finished. It has its content and its error if `may_read` accepts the name of the
    /// stream that it is in.
    ///
    /// # Errors
    /// NOT_FOUND if the subscription has no such job, FAILED_PRECONDITION if the search has reached its limit, and the
    /// errors of [`Subscriptions::serve`].
    pub async fn get_job(
        self: &Arc<Self>,
        id: &str,
        job: RecordId,
        may_read: impl Fn(&str) -> bool,
    ) -> Result<Option<JobInfo>> {
        let live = self.serve(id, Claiming::IfPlacedHere).await?.0;
        let definition = self.get(id)?;
        let may_read_jobs = may_read(&definition.stream_name);
        let Identity { origin, record } = self.identify(&definition, job).await?;
        if let Some(record) = record
            && let Some(found) = live.describe(&record, may_read_jobs).await?
        {
            let original_id = (origin.id != job).then_some(origin.id);
            return Ok(Some(JobInfo { original_id, ..found }));
        }
        let letters = self.unreturned(&definition).await?;
        let goal = Goal::First { may_read: may_read_jobs };
        let copies = self.search_copies(&live, origin.clone(), goal).await?.decided(job, COPIES)?;
        let (None, Some(letters)) = (copies.first(), letters) else { return Ok(copies.into_iter().next()) };
        let goal = Goal::First { may_read: may_read(&letters.stream.name) };
        let dead = self.search_letters(letters, origin, goal).await?.decided(job, LETTERS)?;
        Ok(dead.into_iter().next())
    }

    /// Cancels a job. The cancellation is durable on return.
    ///
    /// With `include_dead`, it excludes a dead job from redrives. `authorise` then receives the name of the dead-letter
    /// stream.
    ///
    /// # Errors
    /// Those of [`Subscriptions::get_job`], and FAILED_PRECONDITION if the subscription has too many cancellations.
    /// After a plain UNAVAILABLE, the job may be cancelled.
    pub async fn cancel_job(
        self: &Arc<Self>,
        id: &str,
        job: RecordId,
        include_dead: bool,
        authorise: impl FnOnce(&str) -> Result<()>,
    ) -> Result<CancelJobResponse> {
        let live = self.serve(id, Claiming::IfPlacedHere).await?.0;
        let definition = self.get(id)?;
        if include_dead && let Some(dead_letters) = &definition.policy.dead_letter {
            authorise(&dead_letters.name)?;
        }
        let identity = self.identify(&definition, job).await?;
        let outcome = self.cancel_forms(&live, &identity, include_dead).await;
        // An error can follow the cancellation of one form. A finished job may have been cancelled by a call whose
        // write has failed.
        live.store_change(Extent::Checkpoints, &format!("the cancellation of job {job}")).await?;
        outcome
    }

    /// Cancels all forms of a job. After a crash or a seek, it can be open and dead, or have several copies.
    async fn cancel_forms(
        self: &Arc<Self>,
        live: &Arc<LiveSubscription>,
        identity: &Identity,
        include_dead: bool,
    ) -> Result<CancelJobResponse> {
        let Identity { origin, record } = identity;
        let mut outcome = FINISHED;
        if let Some(record) = record
            && let Some(was_delivered) = live.cancel(record.id, record.due_ms()).await?
        {
            outcome = CancelJobResponse { was_delivered, ..CANCELLED };
            // A job that is not due yet has never run, and so has no other form.
            if record.due_ms() > now_ms() {
                return Ok(outcome);
            }
        }
        let id = &live.definition.id;
        // At its limit, a search fails only if no form of the job is known.
        let ids_of = |matches: Matches, among: &str, outcome: CancelJobResponse| {
            let jobs = if outcome.was_finished { matches.decided(origin.id, among)? } else { matches.jobs };
            Ok::<_, ServerError>(Vec::from_iter(jobs.into_iter().filter_map(|job| job.id)))
        };
        for _ in 0..MAX_SEARCHES {
            let letters = self.unreturned(&*self.get(id)?).await?;
            let copies = self.search_copies(live, origin.clone(), Goal::AllIds).await?;
            for copy in ids_of(copies, COPIES, outcome)? {
                let is_cancelled = record.as_ref().is_some_and(|record| record.id == copy);
                if !is_cancelled && live.cancel(copy, 0).await?.is_some() {
                    outcome = DELIVERED;
                }
            }
            let Some(letters) = letters else { return Ok(outcome) };
            if !include_dead {
                if outcome.was_finished {
                    // A dead job counts as finished, so an undecided search only lacks the notice.
                    let goal = Goal::First { may_read: false };
                    let dead = self.search_letters(letters, origin.clone(), goal).await?;
                    outcome.is_dead = Some(!dead.jobs.is_empty());
                }
                return Ok(outcome);
            }
            let dead = self.search_letters(letters, origin.clone(), Goal::AllIds).await?;
            let dead = ids_of(dead, LETTERS, outcome)?;
            if dead.is_empty() {
                return Ok(outcome);
            }
            if self.exclude_letters(id, dead).await? {
                return Ok(DELIVERED);
            }
        }
        let text = format!("job {} may still run, because redrives keep returning it; try again", origin.id);
        Err(ServerError::new(Class::ServerNotAvailable, text))
    }

    /// Ends the delay of a job, or returns a dead one to its subscription. Returns the id under which it runs.
    ///
    /// For a dead job, `authorise` receives the name of the dead-letter stream.
    ///
    /// # Errors
    /// NOT_FOUND if the job is neither delayed nor dead, FAILED_PRECONDITION for a dead letter that has returned
    /// before, and the errors of [`Subscriptions::get_job`] and [`Subscriptions::redrive`].
    pub async fn retry_job(
        self: &Arc<Self>,
        id: &str,
        job: RecordId,
        authorise: impl FnOnce(&str) -> Result<()>,
    ) -> Result<RecordId> {
        let live = self.serve(id, Claiming::IfPlacedHere).await?.0;
        if self.is_letter(&*self.get(id)?, job) {
            return self.retry_letter(id, job, authorise).await;
        }
        let refusal = |state: &str| {
            let text = format!("job {job} is {state}; only dead jobs and those in a back-off can be retried");
            ServerError::plain(Code::NotFound, text)
        };
        let found = self.get_job(id, job, |_| false).await?.ok_or_else(|| refusal("finished"))?;
        let current = found.id.unwrap_or(job);
        if found.state() == JobState::Dead {
            return self.retry_letter(id, current, authorise).await;
        }
        if !live.state().end_delay(current.shard_id, Part::of(current)) {
            return Err(refusal(&found.stage));
        }
        live.store_change(Extent::Windows, &format!("the retry of job {job}")).await?;
        Ok(current)
    }
}
