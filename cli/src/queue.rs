//! `hstream queue`: creates and deletes job queues.

use crate::retries::Retries;
use crate::show::Show;
use anyhow::Result;
use clap::{Args, Subcommand};
use hstreamdb::Client;
use hstreamdb_proto::parse::duration;
use std::process::ExitCode;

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
