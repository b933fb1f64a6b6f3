//! `hstream bench`: what a cluster does, measured from here. Flags have the names of the published bench tools.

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
    /// Append as fast as it goes, or at a rate
    Write(writing::Writing),
    /// Append records, then take them through a subscription as fast as it goes
    Read(reading::Reading),
    /// Append single records at a fixed rate, and say how long each took; a late one counts from when it was due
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
