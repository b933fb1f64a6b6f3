//! `hstream bench`: what a cluster does, measured from here. Flags have the names of the published bench tools.

mod latency;
mod load;
mod meter;
mod reading;
mod writing;

use crate::show::Show;
use anyhow::Result;
use clap::{Args, Subcommand};
use hstreamdb::{Client, DeleteStreamOptions, StreamOptions};
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[derive(Debug, Subcommand)]
pub(crate) enum Bench {
    /// Append as fast as it goes, or at a rate
    Write(writing::Writing),
    /// Append records, then take them through a subscription as fast as it goes
    Read(reading::Reading),
    /// Append single records at a fixed rate, and say how long each took; a late one counts from when it was due
    Latency(latency::Latency),
}

/// Streams that are made for a measurement and deleted after it.
#[derive(Debug, Args)]
struct Streams {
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

impl Bench {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        match self {
            Bench::Write(writing) => writing.run(client, show).await,
            Bench::Read(reading) => reading.run(client, show).await,
            Bench::Latency(latency) => latency.run(client, show).await,
        }
    }
}

impl Streams {
    /// Makes so many streams of names that no other run has.
    async fn create(&self, client: &Client, count: u32) -> Result<Vec<String>> {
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
async fn delete(client: &Client, names: &[String]) {
    for name in names {
        if let Err(error) = client.delete_stream(name, DeleteStreamOptions::new().force(true)).await {
            eprintln!("hstream: stream {name} is left: {error}");
        }
    }
}

/// A time in seconds as published tools take it: 0 and less is without end.
fn seconds(seconds: i64) -> Duration {
    u64::try_from(seconds).ok().filter(|seconds| *seconds > 0).map_or(Duration::MAX, Duration::from_secs)
}
