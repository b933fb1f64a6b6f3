//! `hstream bench`: benchmarks a cluster from this machine. Flag names match the upstream benchmark tools.

mod latency;
mod load;
mod meter;
mod reading;
mod streams;
mod writing;

use crate::show::Show;
use anyhow::Result;
use clap::Subcommand;
use hstreamdb::Client;
use std::process::ExitCode;

#[derive(Debug, Subcommand)]
pub(crate) enum Bench {
    /// Measure append throughput, unthrottled or at a fixed rate
    Write(writing::Writing),
    /// Append records, then measure how fast a subscription consumes them
    Read(reading::Reading),
    /// Measure the latency of single appends at a fixed rate, counted from each record's scheduled time
    Latency(latency::Latency),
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
