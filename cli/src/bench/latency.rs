//! `hstream bench latency`: measures append latency at a fixed rate.

use super::load::{Load, seconds};
use super::meter::{Measured, Meter};
use super::streams::{Streams, delete};
use crate::show::Show;
use anyhow::Result;
use clap::Args;
use hstreamdb::Client;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

#[derive(Debug, Args)]
pub(crate) struct Latency {
    #[command(flatten)]
    streams: Streams,
    #[command(flatten)]
    load: Load,
    /// Records per second
    #[arg(long, visible_alias = "rate", value_name = "NUMBER", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    send_frequency: u32,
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

impl Latency {
    pub(super) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let names = self.streams.create(client, 1).await?;
        let mut measured = Err(anyhow::anyhow!("there is no stream"));
        for name in &names {
            measured = self.measure(client, name).await;
        }
        delete(client, &names).await;
        measured?.show(show)
    }

    async fn measure(&self, client: &Client, stream: &str) -> Result<Measured> {
        let producer =
            client.producer(stream).set("compression", self.load.compression.as_str())?.build().await?;
        let meter = Arc::new(Meter::new()?);
        let template = self.load.record()?;
        let send = async {
            let mut due = Instant::now();
            for number in 0_u64.. {
                due += Duration::from_secs(1) / self.send_frequency;
                sleep_until(due).await;
                let record = template.clone().with_key(self.load.key(number));
                let producer = producer.clone();
                let meter = Arc::clone(&meter);
                let bytes = self.load.record_size as u64;
                // Do not wait for the append. Latency counts from the scheduled time, which avoids coordinated
                // omission.
                tokio::spawn(async move {
                    let stored = match producer.append(record).await {
                        Ok(receipt) => receipt.await.is_ok(),
                        Err(_) => false,
                    };
                    if stored { meter.add(1, bytes, due.elapsed()) } else { meter.fail(1) }
                });
            }
        };
        let interval = Duration::from_secs(self.report_interval);
        meter.watch(Duration::from_secs(self.warmup), seconds(self.bench_time), interval, send).await;
        Ok(meter.result())
    }
}
