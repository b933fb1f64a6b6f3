//! The `stream` admin commands.

use super::output::CommandOutput;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::{storage, stream as calls, stream_settings};
use clap::Subcommand;
use hstreamdb_proto::{api as wire, management};

#[derive(Debug, Subcommand)]
pub(super) enum Stream {
    /// List all streams
    List,
    /// Create a stream
    Create {
        /// Stream name
        name: String,
        /// Number of replicas of each record [default: the server's setting]
        #[arg(short, long, allow_negative_numbers = true)]
        replication_factor: Option<u32>,
        /// Retention in seconds; 0 keeps records forever
        #[arg(short, long, allow_negative_numbers = true, default_value_t = 604_800)]
        backlog_duration: u32,
        /// Number of shards
        #[arg(short, long, allow_negative_numbers = true, default_value_t = 1)]
        shards: u32,
    },
    /// Change the retention of a stream
    Alter {
        /// Stream name
        name: String,
        /// Retention in seconds; 0 keeps records forever
        #[arg(short, long, allow_negative_numbers = true)]
        backlog_duration: Option<u32>,
        /// Size in bytes above which the oldest records are deleted; 0 is unlimited
        #[arg(long, allow_negative_numbers = true)]
        retention_bytes: Option<u64>,
        /// Seconds for which the stream remembers an idempotency key
        #[arg(long, allow_negative_numbers = true)]
        idempotency_window: Option<u32>,
    },
    /// Show the size of a stream and its size limit
    Storage {
        /// Stream name
        name: String,
    },
    /// Add replicas to existing streams
    RaiseReplicas {
        /// Stream name [default: all streams]
        name: Option<String>,
        /// Number of replicas of each record [default: the server's setting]
        #[arg(short, long, allow_negative_numbers = true)]
        replication_factor: Option<u32>,
    },
    /// Remove replicas that were added to streams
    LowerReplicas {
        /// Stream name [default: all streams]
        name: Option<String>,
        /// Number of replicas of each record [default and minimum: the number at the stream's creation]
        #[arg(short, long, allow_negative_numbers = true)]
        replication_factor: Option<u32>,
    },
    /// List unreachable or under-replicated streams, with the cause and the remedy
    Check,
    /// Show one stream
    Describe {
        /// Stream name
        name: String,
    },
    /// Delete a stream
    Delete {
        /// Stream name
        name: String,
        /// Delete the stream even if it has subscriptions
        #[arg(short, long)]
        force: bool,
    },
}

impl Stream {
    pub(super) async fn run(self, node: &Access) -> Result<CommandOutput> {
        match self {
            Stream::List => {
                let streams = node.visible_streams("");
                Ok(table(streams.iter().map(|stream| (stream.name.clone(), stream.replication_factor))))
            }
            Stream::Create { name, replication_factor, backlog_duration, shards } => {
                let request = management::CreateLimitedStreamRequest {
                    stream_name: name,
                    replication_factor,
                    backlog_duration_secs: backlog_duration,
                    shard_count: shards,
                    retention_bytes: 0,
                    idempotency_window_secs: None,
                };
                calls::create_limited(node, request).await.map(|_| CommandOutput::ok())
            }
            Stream::Alter { name, backlog_duration, retention_bytes, idempotency_window } => {
                let request = management::AlterStreamRequest {
                    stream_name: name.clone(),
                    backlog_duration_secs: backlog_duration,
                    retention_bytes,
                    idempotency_window_secs: idempotency_window,
                };
                let altered = stream_settings::alter(node, request).await?;
                let row = [
                    name,
                    altered.backlog_duration_secs.to_string(),
                    altered.retention_bytes.to_string(),
                    altered.new_records_only.to_string(),
                    altered.notice.unwrap_or_default(),
                    altered.idempotency_window_secs.unwrap_or_default().to_string(),
                ];
                let headers = [
                    "Stream Name",
                    "Backlog Duration",
                    "Retention Bytes",
                    "New Records Only",
                    "Notice",
                    "Idempotency Window",
                ];
                Ok(CommandOutput::table(headers, [row]))
            }
            Stream::Storage { name } => {
                let request = management::GetStreamStorageRequest { stream_name: name.clone() };
                let found = storage::of_stream(node, request).await?;
                let [bytes, records, limit] =
                    [found.bytes, found.records, found.retention_bytes].map(|count| count.to_string());
                let headers =
                    ["Stream Name", "Bytes", "Records", "Estimate", "Retention Bytes", "Idempotency Window"];
                let window = found.idempotency_window_secs().to_string();
                Ok(CommandOutput::table(
                    headers,
                    [[name, bytes, records, found.is_estimate.to_string(), limit, window]],
                ))
            }
            Stream::RaiseReplicas { name, replication_factor } => {
                let request = management::RaiseReplicasRequest { stream_name: name, replication_factor };
                stream_settings::raise_replicas(node, request).await.map(changed_table)
            }
            Stream::LowerReplicas { name, replication_factor } => {
                let request = management::LowerReplicasRequest { stream_name: name, replication_factor };
                stream_settings::lower_replicas(node, request).await.map(changed_table)
            }
            Stream::Check => {
                let rows = stream_settings::check(node)?.notices.into_iter().map(|notice| {
                    let streams = notice.streams.to_string();
                    [if notice.is_reachable { "Yes" } else { "No" }.to_owned(), streams, notice.text]
                });
                Ok(CommandOutput::table(["Reachable", "Streams", "Notice"], rows))
            }
            Stream::Describe { name } => {
                let found = node.stream(Right::Describe, &name)?.streams.find(&name).await?;
                let stream = found.ok_or_else(|| ServerError::new(Class::StreamNotFound, name))?;
                Ok(table([(stream.name.clone(), stream.replication_factor)]))
            }
            Stream::Delete { name, force } => {
                let request = wire::DeleteStreamRequest { stream_name: name, force, ignore_non_exist: false };
                calls::delete(node, request).await.map(|()| CommandOutput::ok())
            }
        }
    }
}

fn changed_table(changed: management::ChangedReplicas) -> CommandOutput {
    table(changed.streams.into_iter().map(|stream| (stream.stream_name, stream.replication_factor)))
}

fn table(streams: impl IntoIterator<Item = (String, u32)>) -> CommandOutput {
    let rows = streams.into_iter().map(|(name, factor)| [name, factor.to_string()]);
    CommandOutput::table(["Stream Name", "Replication Factor"], rows)
}
