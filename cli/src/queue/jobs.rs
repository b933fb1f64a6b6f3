//! `hstream queue jobs`, `job`, `cancel` and `retry`.

use crate::show::Show;
use crate::table::table;
use anyhow::Result;
use chrono::{DateTime, SecondsFormat};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use hstreamdb::admin::{CancelJobOptions, CancelOutcome, JobInfo, JobPage, JobState, ListJobsOptions};
use hstreamdb::{Client, RecordId, bindings::Value};
use serde_json::json;
use std::process::ExitCode;

const STATES: [JobState; 4] = [JobState::Waiting, JobState::Scheduled, JobState::Running, JobState::Dead];
/// The most jobs that a server returns in a page.
const MAX_PAGE_JOBS: u32 = 1000;
/// Maximum length of a payload or an error in a table.
const MAX_CELL_CHARS: usize = 60;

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
    /// Only jobs in this stage of the state, such as delayed for the scheduled jobs in a back-off
    #[arg(long)]
    stage: Option<String>,
}

fn state_parser() -> impl TypedValueParser<Value = JobState> {
    let named = |name: String| STATES.into_iter().find(|state| state.name() == name).unwrap_or_default();
    PossibleValuesParser::new(STATES.map(JobState::name)).map(named)
}

#[derive(Debug, Args)]
pub(crate) struct JobId {
    /// Name of the queue, or of another subscription
    name: String,
    /// Id of the job, as its append returned it or as `queue jobs` shows it
    id: RecordId,
}

#[derive(Debug, Args)]
pub(crate) struct Cancel {
    #[command(flatten)]
    job: JobId,
    /// Also cancel the job if it is dead, so that no redrive returns it
    #[arg(long)]
    include_dead: bool,
}

fn time_text(ms: i64) -> Option<String> {
    Some(DateTime::from_timestamp_millis(ms)?.to_rfc3339_opts(SecondsFormat::Secs, true))
}

/// Shortens a text for a table.
fn clipped(text: Option<&String>) -> String {
    let mut text = text.cloned().unwrap_or_default();
    if let Some((end, _)) = text.char_indices().nth(MAX_CELL_CHARS) {
        text.replace_range(end.., "…");
    }
    text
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
        if let Some(stage) = &self.stage {
            options = options.stage(stage);
        }
        Ok(client.list_jobs(&self.name, options).await?)
    }

    fn text(&self, page: &JobPage) -> String {
        if page.jobs.is_empty() {
            return format!("No {} jobs.", self.state.name());
        }
        let has_errors = self.state != JobState::Dead && page.jobs.iter().any(|job| job.reason.is_some());
        let (title, detail): (_, fn(&JobInfo) -> Option<String>) = match self.state {
            JobState::Running => ("Worker", |job| job.worker.clone()),
            JobState::Dead => ("Reason", |job| job.reason.clone()),
            _ => ("Due", |job| time_text(job.due_ms.unwrap_or(job.appended_ms))),
        };
        let rows = page.jobs.iter().map(|job| {
            let [key, detail] = [job.key.clone(), detail(job)].map(Option::unwrap_or_default);
            let mut row = vec![job.id.to_string(), job.stage.clone(), key, job.attempts.to_string(), detail];
            row.extend(has_errors.then(|| clipped(job.reason.as_ref())));
            row.push(clipped(job.payload_preview.as_ref()));
            row
        });
        let mut titles = vec!["ID", "Stage", "Key", "Attempts", title];
        titles.extend(has_errors.then_some("Last Error"));
        titles.push("Payload");
        let more = page
            .next_cursor
            .as_ref()
            .map(|cursor| format!("\nFor more, add --cursor {}", cursor.escape_debug()));
        table(titles, rows) + more.as_deref().unwrap_or_default()
    }
}

pub(super) async fn describe(client: &Client, JobId { name, id }: &JobId, show: Show) -> Result<ExitCode> {
    let job = client.get_job(name, *id).await?;
    show.either(Value::from(job.clone()), || {
        let rows = [
            ("State", Some(job.state.name().to_owned())),
            ("Stage", job.stage.clone()),
            ("Current ID", (job.id != *id).then(|| job.id.to_string())),
            ("Attempts", job.attempts.map(|attempts| attempts.to_string())),
            ("Due", job.due_ms.and_then(time_text)),
            ("Worker", job.worker.clone()),
            ("Last Error", job.reason.clone()),
        ];
        table(["Name", "Value"], rows.into_iter().filter_map(|(name, value)| Some([name.to_owned(), value?])))
    })
}

impl Cancel {
    pub(super) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let JobId { name, id } = &self.job;
        let options = CancelJobOptions::new().include_dead(self.include_dead);
        let outcome = client.cancel_job_with(name, *id, options).await?;
        show.either(json!({ "outcome": outcome.name() }), || match outcome {
            CancelOutcome::Cancelled => format!("Job {id} is cancelled. No worker has received it."),
            CancelOutcome::Finished if self.include_dead => format!("Job {id} was already finished or cancelled."),
            CancelOutcome::Finished => {
                format!("Job {id} was already finished, dead or cancelled. To cancel a dead job, add --include-dead.")
            }
            _ => format!(
                "Job {id} gets no further attempt. A worker has received it, so it may have run or still run."
            ),
        })
    }
}

pub(super) async fn retry(client: &Client, JobId { name, id }: &JobId, show: Show) -> Result<ExitCode> {
    let new = client.retry_job(name, *id).await?;
    show.either(json!({ "id": new.to_string() }), || {
        if new == *id {
            format!("Job {id} is due now.")
        } else {
            format!("The job has returned to {name} as {new}.")
        }
    })
}
