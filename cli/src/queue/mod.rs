//! `hstream queue`: manages job queues and their jobs.

mod jobs;

use crate::retries::Retries;
use crate::show::Show;
use crate::subscription::status_text;
use crate::table::table;
use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use hstreamdb::admin::{AlterSubscriptionOptions, SubscriptionStatus};
use hstreamdb::{Client, ErrorKind, Offset, bindings::Value};
use hstreamdb_proto::parse::duration;
use jobs::{Cancel, JobId, Jobs};
use serde_json::{Value as Json, json};
use std::process::ExitCode;

/// The `max_unacked_records` of a new queue.
const DEFAULT_WINDOW: u32 = 10_000;

#[derive(Debug, Subcommand)]
pub(crate) enum Queue {
    /// Create a job queue unless it exists: a stream, a subscription and a dead-letter stream
    #[command(after_help = "Retries default to --max-deliveries 25 --backoff-base 1s --backoff-max 5m.")]
    Create(Create),
    /// Delete a job queue with its stream and its dead letters
    Delete {
        /// Name of the queue
        name: String,
        /// Delete the queue even if it has unfinished jobs, dead letters, workers or other subscriptions
        #[arg(long, short)]
        force: bool,
    },
    /// List the queues with their numbers of jobs
    List {
        /// Only queues whose name starts with this prefix
        #[arg(long)]
        prefix: Option<String>,
    },
    /// Show the numbers of jobs, and say why they wait
    Status(Name),
    /// List waiting, scheduled, running or dead jobs, without using an attempt
    Jobs(Jobs),
    /// Show the state, the attempts and the last error of one job
    Job(JobId),
    /// Cancel a job; a running attempt continues, and no other follows
    Cancel(Cancel),
    /// Run a job now that is in a back-off or dead; `subscription redrive` returns all dead ones
    Retry(JobId),
    /// Start no further jobs; workers finish the running ones
    Pause(Name),
    /// Deliver the jobs of a paused queue again
    Resume {
        #[command(flatten)]
        queue: Name,
        /// Maximum number of jobs that all workers have together [default: the limit before the pause]
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
        max_unacked_records: Option<u32>,
    },
    /// Discard all unfinished jobs; dead and retried jobs stay
    Purge {
        #[command(flatten)]
        queue: Name,
        /// Required; without it, the command only says how many jobs there are
        #[arg(long, short)]
        force: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Name {
    /// Name of the queue
    name: String,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the queue, of its stream and of its subscription
    name: String,
    /// Hold a job back until all earlier jobs of its key are acknowledged or dead-lettered
    #[arg(long)]
    order_by_key: bool,
    #[command(flatten)]
    retries: Retries,
    /// Time for a job, for consumers that do not extend it, such as those of REST [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    ack_timeout: Option<u32>,
    /// How long finished jobs are kept, and the longest delay of a job; 0 is unlimited [default: 31d]
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    backlog_duration: Option<u32>,
    /// Time for which the queue remembers an idempotency key, such as 1h [default: 2m]
    #[arg(long, value_name = "TIME", value_parser = duration::seconds)]
    idempotency_window: Option<u32>,
    /// Number of shards, which does not limit the number of workers [default: 1]
    #[arg(long, value_name = "NUMBER")]
    shards: Option<u32>,
    /// Number of replicas [default: the server's setting]
    #[arg(long, value_name = "NUMBER")]
    replication_factor: Option<u32>,
    /// Required if the stream already has records: earliest runs them as jobs, and latest skips them
    #[arg(long, value_parser = ["earliest", "latest"])]
    offset: Option<String>,
}

impl Queue {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        match self {
            Queue::Create(create) => {
                let arguments = [
                    ("name", create.name.as_str().into()),
                    ("order_by_key", create.order_by_key.then_some(true).into()),
                    ("ack_timeout_secs", create.ack_timeout.into()),
                    ("backlog_duration_secs", create.backlog_duration.into()),
                    ("idempotency_window_secs", create.idempotency_window.into()),
                    ("shard_count", create.shards.into()),
                    ("replication_factor", create.replication_factor.into()),
                    ("offset", create.offset.clone().into()),
                ];
                show.call(client, "create_queue", arguments.into_iter().chain(create.retries.arguments()))
                    .await
            }
            Queue::List { prefix } => list(client, prefix.clone(), show).await,
            Queue::Status(Name { name }) => {
                let status = client.subscription_status(name).await?;
                show.either(Value::from(status.clone()), || status_text(&status))
            }
            Queue::Jobs(selection) => selection.list(client, show).await,
            Queue::Job(job) => jobs::describe(client, job, show).await,
            Queue::Cancel(cancel) => cancel.run(client, show).await,
            Queue::Retry(job) => jobs::retry(client, job, show).await,
            Queue::Pause(Name { name }) => pause(client, name, show).await,
            Queue::Resume { queue, max_unacked_records } => {
                resume(client, &queue.name, *max_unacked_records, show).await
            }
            Queue::Purge { queue, force } => purge(client, &queue.name, *force, show).await,
            Queue::Delete { name, force } => {
                show.call(
                    client,
                    "delete_queue",
                    [("name", name.as_str().into()), ("force", (*force).into())],
                )
                .await
            }
        }
    }
}

/// Returns the numbers of waiting, scheduled and running jobs.
fn unfinished(status: &SubscriptionStatus) -> [u64; 3] {
    [
        status.waiting_records + status.held_back_records + status.rejected_records,
        status.scheduled_records + status.delayed_records,
        status.in_flight_records,
    ]
}

async fn list(client: &Client, prefix: Option<String>, show: Show) -> Result<ExitCode> {
    // Only the call table returns the subscriptions with their policies.
    let subscriptions =
        Json::from(client.call("list_subscriptions", [("prefix".to_owned(), prefix.into())]).await?);
    let is_queue = |one: &&Json| one.pointer("/policy/job_queue") == Some(&Json::Bool(true));
    let queues = subscriptions.as_array().into_iter().flatten().filter(is_queue);
    let queues = queues
        .filter_map(|one| Some((one.get("id")?.as_str()?, one.get("max_unacked_records")?.as_i64()? <= 0)));
    let mut objects = Vec::new();
    let mut rows = Vec::new();
    for (name, is_paused) in queues {
        let status = match client.subscription_status(name).await {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            status => status?,
        };
        let [waiting, scheduled, running] = unfinished(&status);
        let dead = status.dead_letters;
        objects.push(json!({
            "name": name, "is_paused": is_paused, "workers": status.consumers, "waiting": waiting,
            "scheduled": scheduled, "running": running, "dead": dead, "is_estimate": status.is_estimate,
        }));
        let state = if is_paused { "paused" } else { "active" };
        let mark = if status.is_estimate { "~" } else { "" };
        let mut row = vec![name.to_owned(), state.to_owned(), status.consumers.to_string()];
        row.extend([waiting, scheduled, running, dead].map(|jobs| format!("{mark}{jobs}")));
        rows.push(row);
    }
    show.either(objects, || {
        table(["Queue", "State", "Workers", "Waiting", "Scheduled", "Running", "Dead"], rows)
    })
}

async fn window_of(client: &Client, name: &str) -> Result<u32> {
    Ok(u32::try_from(client.get_subscription(name).await?.0.max_unacked_records).unwrap_or(0))
}

async fn pause(client: &Client, name: &str, show: Show) -> Result<ExitCode> {
    let before = window_of(client, name).await?;
    if before > 0 {
        client.alter_subscription(name, AlterSubscriptionOptions::new().max_unacked_records(0)).await?;
    }
    show.either(json!({ "is_paused": true, "previous_max_unacked_records": before }), || match before {
        0 | DEFAULT_WINDOW => format!("{name} is paused."),
        _ => format!("{name} is paused. Its limit was {before} jobs at a time."),
    })
}

/// A queue that is not paused keeps its window.
async fn resume(client: &Client, name: &str, window: Option<u32>, show: Show) -> Result<ExitCode> {
    let before = window_of(client, name).await?;
    let result = json!({ "is_paused": false, "previous_max_unacked_records": before });
    if before > 0 {
        return show.either(result, || format!("{name} was not paused."));
    }
    let change = match window {
        Some(window) => AlterSubscriptionOptions::new().max_unacked_records(window),
        None => AlterSubscriptionOptions::new().resume(true),
    };
    let after = client.alter_subscription(name, change).await?.max_unacked_records;
    show.either(result, || format!("{name} delivers again, up to {after} jobs at a time."))
}

async fn purge(client: &Client, name: &str, force: bool, show: Show) -> Result<ExitCode> {
    let status = client.subscription_status(name).await?;
    let before = unfinished(&status).iter().sum::<u64>();
    let running = status.in_flight_records;
    ensure!(
        force,
        "nothing was discarded; add --force to discard the unfinished jobs of {name} ({before} now)"
    );
    client.seek_subscription(name, Offset::Latest, true).await?;
    let after: u64 = unfinished(&client.subscription_status(name).await?).iter().sum();
    let overlap = match running {
        0 => String::new(),
        _ => format!(" Workers had {running}, which may still run beside later jobs of their keys."),
    };
    show.either(json!({ "jobs_before": before, "jobs_after": after, "jobs_running": running }), || {
        format!("{name} is purged. Unfinished jobs: {before} before, {after} now.{overlap}")
    })
}
