//! The `stream` admin commands.

use super::output::CommandOutput;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::stream as calls;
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

fn table(streams: impl IntoIterator<Item = (String, u32)>) -> CommandOutput {
    let rows = streams.into_iter().map(|(name, factor)| [name, factor.to_string()]);
    CommandOutput::table(["Stream Name", "Replication Factor"], rows)
}
