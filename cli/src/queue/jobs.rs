//! `hstream queue jobs`, `cancel` and `retry`.

use crate::show::Show;
use crate::table::table;
use anyhow::Result;
use chrono::{DateTime, SecondsFormat};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use hstreamdb::admin::{CancelOutcome, JobInfo, JobPage, JobState, ListJobsOptions};
use hstreamdb::{Client, RecordId, bindings::Value};
use serde_json::json;
use std::process::ExitCode;

const STATES: [JobState; 4] = [JobState::Waiting, JobState::Scheduled, JobState::Running, JobState::Dead];
/// The most jobs that a server returns in a page.
const MAX_PAGE_JOBS: u32 = 1000;
/// Maximum length of a payload in a table.
const MAX_PAYLOAD_CHARS: usize = 60;

#[derive(Debug, Args)]
pub(crate) struct Jobs {
    /// Name of the queue, or of another subscription
    name: String,
    /// State of the jobs; those in a back-off are scheduled
    #[arg(long, default_value = "waiting", value_parser = state_parser())]
    state: JobState,
    /// Maximum number of jobs
    #[arg(long, value_name = "NUMBER", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Continue an earlier list
    #[arg(long)]
    cursor: Option<String>,
    /// Only dead jobs with this reason
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

fn state_parser() -> impl TypedValueParser<Value = JobState> {
    let named = |name: String| STATES.into_iter().find(|state| state.name() == name).unwrap_or_default();
    PossibleValuesParser::new(STATES.map(JobState::name)).map(named)
}

#[derive(Debug, Args)]
pub(crate) struct JobId {
    /// Name of the queue, or of another subscription
    name: String,
    /// Id of the job, as `queue jobs` shows it
    id: RecordId,
}

impl Jobs {
    /// Reads pages until it has `limit` jobs or the list ends.
    pub(super) async fn list(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let mut all = self.page(client, self.cursor.clone(), 0).await?;
        while all.next_cursor.is_some() && all.jobs.len() < self.limit as usize {
            let page = self.page(client, all.next_cursor.take(), all.jobs.len() as u32).await?;
            all.jobs.extend(page.jobs);
            all.next_cursor = page.next_cursor;
        }
        show.either(Value::from(all.clone()), || self.text(&all))
    }

    async fn page(&self, client: &Client, cursor: Option<String>, found: u32) -> Result<JobPage> {
        let mut options =
            ListJobsOptions::new().state(self.state).limit((self.limit - found).min(MAX_PAGE_JOBS));
        if let Some(cursor) = cursor {
            options = options.cursor(cursor);
        }
        if let Some(reason) = &self.reason {
            options = options.reason(reason);
        }
        Ok(client.list_jobs(&self.name, options).await?)
    }

    fn text(&self, page: &JobPage) -> String {
        if page.jobs.is_empty() {
            return format!("No {} jobs.", self.state.name());
        }
        let (title, detail): (_, fn(&JobInfo) -> Option<String>) = match self.state {
            JobState::Running => ("Worker", |job| job.worker.clone()),
            JobState::Dead => ("Reason", |job| job.reason.clone()),
            _ => ("Due", |job| {
                let due = DateTime::from_timestamp_millis(job.due_ms.unwrap_or(job.appended_ms))?;
                Some(due.to_rfc3339_opts(SecondsFormat::Secs, true))
            }),
        };
        let rows = page.jobs.iter().map(|job| {
            let mut payload = job.payload_preview.clone().unwrap_or_default();
            if let Some((end, _)) = payload.char_indices().nth(MAX_PAYLOAD_CHARS) {
                payload.replace_range(end.., "…");
            }
            let [key, detail] = [job.key.clone(), detail(job)].map(Option::unwrap_or_default);
            [job.id.to_string(), job.stage.clone(), key, job.attempts.to_string(), detail, payload]
        });
        let more = page
            .next_cursor
            .as_ref()
            .map(|cursor| format!("\nFor more, add --cursor {}", cursor.escape_debug()));
        table(["ID", "Stage", "Key", "Attempts", title, "Payload"], rows)
            + more.as_deref().unwrap_or_default()
    }
}

pub(super) async fn cancel(client: &Client, JobId { name, id }: &JobId, show: Show) -> Result<ExitCode> {
    let outcome = client.cancel_job(name, *id).await?;
    show.either(json!({ "outcome": outcome.name() }), || match outcome {
        CancelOutcome::Cancelled => format!("Job {id} is cancelled. No worker has received it."),
        CancelOutcome::Finished => {
            format!("Job {id} was already finished, dead or cancelled. A retry of it has another id.")
        }
        _ => format!(
            "Job {id} gets no further attempt. A worker has received it, so it may have run or still run."
        ),
    })
}

pub(super) async fn retry(client: &Client, JobId { name, id }: &JobId, show: Show) -> Result<ExitCode> {
    let new = client.retry_job(name, *id).await?;
    show.either(json!({ "id": new.to_string() }), || format!("The job has returned to {name} as {new}."))
}
