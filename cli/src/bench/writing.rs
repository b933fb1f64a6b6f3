//! `hstream bench write`: measures append throughput.

use super::load::{Load, seconds, send_interval};
use super::meter::{Measured, Meter};
use super::streams::{Streams, delete};
use crate::show::Show;
use anyhow::Result;
use clap::Args;
use hstreamdb::{Client, Producer, Record};
use std::future::pending;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// Timeout for in-flight records at the end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug, Args)]
pub(crate) struct Writing {
    #[command(flatten)]
    streams: Streams,
    #[command(flatten)]
    load: Load,
    /// Number of streams to write to
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    stream_count: u32,
    /// Number of concurrent append tasks
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    thread_count: u32,
    /// Batch size limit in bytes [default: the client's setting]
    #[arg(long, value_name = "BYTES")]
    batch_bytes_limit: Option<u64>,
    /// Maximum batch age in milliseconds [default: send when the previous batch is stored]
    #[arg(long, value_name = "MILLISECONDS")]
    batch_age_limit: Option<u64>,
    /// Maximum unacknowledged bytes per stream [default: the client's setting]
    #[arg(long, value_name = "BYTES")]
    total_bytes_limit: Option<u64>,
    /// Total records per second; 0 is unlimited
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    rate_limit: u64,
    /// Seconds to measure; 0 or less runs until Ctrl-C
    #[arg(long, value_name = "SECONDS", default_value_t = 10, allow_hyphen_values = true)]
    bench_time: i64,
    /// Seconds of warm-up, which are not measured
    #[arg(long, value_name = "SECONDS", default_value_t = 1)]
    warmup: u64,
    /// Seconds between progress reports
    #[arg(long, value_name = "SECONDS", default_value_t = 3)]
    report_interval: u64,
}

impl Writing {
    pub(super) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let names = self.streams.create(client, self.stream_count).await?;
        let measured = self.measure(client, &names).await;
        delete(client, &names).await;
        measured?.show(show)
    }

    async fn measure(&self, client: &Client, names: &[String]) -> Result<Measured> {
        let meter = Arc::new(Meter::new()?);
        let options = [
            ("batch_max_bytes", self.batch_bytes_limit),
            ("batch_max_age_ms", self.batch_age_limit),
            ("flow_control_bytes", self.total_bytes_limit),
        ];
        let options: Vec<(&str, u64)> =
            options.iter().filter_map(|(name, value)| Some((*name, (*value)?))).collect();
        let mut producers = Vec::new();
        for name in names {
            producers.push(self.load.producer(client, name, &meter, &options).await?);
        }
        let record = self.load.record()?;
        let mut tasks = JoinSet::new();
        for task in 0..self.thread_count as usize {
            // Each task gets its own streams if there are enough.
            let count = self.thread_count as usize;
            let own = producers
                .iter()
                .enumerate()
                .filter(|(at, _)| at % count == task % producers.len().min(count));
            let own: Vec<Producer> = own.map(|(_, producer)| producer.clone()).collect();
            let rate = self.rate_limit.div_ceil(count as u64);
            tasks.spawn(append(self.load.clone(), own, record.clone(), rate));
        }
        let interval = Duration::from_secs(self.report_interval);
        meter.watch(Duration::from_secs(self.warmup), seconds(self.bench_time), interval, pending()).await;
        let result = meter.result();
        tasks.shutdown().await;
        for producer in producers {
            producer.close(CLOSE_TIMEOUT).await?;
        }
        Ok(result)
    }
}

/// Appends indefinitely, at up to `rate` records per second.
async fn append(load: Load, producers: Vec<Producer>, mut record: Record, rate: u64) {
    let mut due = Instant::now();
    let mut sent = 0;
    for producer in producers.iter().cycle() {
        let batch = load.batch(&mut record, sent);
        sent += batch.len() as u64;
        due += send_interval(batch.len(), rate);
        sleep_until(due).await;
        // The producer's callback counts all batches, including failed ones.
        if producer.append_many(batch).await.is_err() {
            return;
        }
    }
}
