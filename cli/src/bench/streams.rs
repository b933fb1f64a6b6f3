//! Creates and deletes the temporary streams of a benchmark.

use anyhow::Result;
use clap::Args;
use hstreamdb::{Client, DeleteStreamOptions, StreamOptions};
use std::time::{SystemTime, UNIX_EPOCH};

/// Streams that are made for a measurement and deleted after it.
#[derive(Debug, Args)]
pub(super) struct Streams {
    /// What their names begin with
    #[arg(long, value_name = "NAME", default_value = "bench_")]
    stream_name_prefix: String,
    /// Copies of every record [default: as many as the server is set to]
    #[arg(long, value_name = "NUMBER")]
    stream_replication_factor: Option<u32>,
    /// Seconds for which records are kept
    #[arg(long, value_name = "SECONDS", default_value_t = 1800)]
    stream_backlog_duration: u32,
    /// Shards of each
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    shard_count: u32,
}

impl Streams {
    /// Makes so many streams of names that no other run has.
    pub async fn create(&self, client: &Client, count: u32) -> Result<Vec<String>> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let mut options = StreamOptions::new()
            .backlog_duration_secs(self.stream_backlog_duration)
            .shard_count(self.shard_count);
        if let Some(copies) = self.stream_replication_factor {
            options = options.replication_factor(copies);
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

/// Deletes what a measurement has made; a stream that stays is named.
pub(super) async fn delete(client: &Client, names: &[String]) {
    for name in names {
        if let Err(error) = client.delete_stream(name, DeleteStreamOptions::new().force(true)).await {
            eprintln!("hstream: stream {name} is left: {error}");
        }
    }
}
