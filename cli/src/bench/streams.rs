//! Creates and deletes the temporary streams of a benchmark.

use anstream::eprintln;
use anyhow::Result;
use clap::Args;
use hstreamdb::{Client, DeleteStreamOptions, StreamOptions};
use std::time::{SystemTime, UNIX_EPOCH};

/// Options for the temporary streams of a benchmark.
#[derive(Debug, Args)]
pub(super) struct Streams {
    /// Prefix of the stream names
    #[arg(long, value_name = "NAME", default_value = "bench_")]
    stream_name_prefix: String,
    /// Replication factor [default: the server's setting]
    #[arg(long, value_name = "NUMBER")]
    stream_replication_factor: Option<u32>,
    /// Retention period in seconds
    #[arg(long, value_name = "SECONDS", default_value_t = 1800)]
    stream_backlog_duration: u32,
    /// Number of shards per stream
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    shard_count: u32,
}

impl Streams {
    /// Creates `count` streams with names unique to this run.
    pub async fn create(&self, client: &Client, count: u32) -> Result<Vec<String>> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let mut options = StreamOptions::new()
            .backlog_duration_secs(self.stream_backlog_duration)
            .shard_count(self.shard_count);
        if let Some(replicas) = self.stream_replication_factor {
            options = options.replication_factor(replicas);
        }
        let mut names = Vec::new();
        for number in 0..count {
            let name = format!("{}{number}_{now:x}", self.stream_name_prefix);
            if let Err(error) = client.create_stream(&name, options).await {
                delete(client, &names).await;
                return Err(error.into());
            }
            names.push(name);
        }
        Ok(names)
    }
}

/// Deletes the streams, and reports any that cannot be deleted.
pub(super) async fn delete(client: &Client, names: &[String]) {
    for name in names {
        if let Err(error) = client.delete_stream(name, DeleteStreamOptions::new().force(true)).await {
            eprintln!("hstream: stream {name} is left: {error}");
        }
    }
}
