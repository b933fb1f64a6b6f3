//! `hstream bench read`: measures subscription throughput.

use super::load::{Load, seconds};
use super::meter::{Measured, Meter};
use super::streams::{Streams, delete};
use crate::show::Show;
use anstream::eprintln;
use anyhow::Result;
use clap::Args;
use hstreamdb::{Client, SubscriptionOptions};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Timeout for the final acknowledgements.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(crate) struct Reading {
    #[command(flatten)]
    streams: Streams,
    #[command(flatten)]
    load: Load,
    /// Bytes to write before reading
    #[arg(long, value_name = "BYTES", default_value_t = 100 << 20)]
    total_write_size: u64,
    /// Size of each written batch in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 512 << 10)]
    batch_size: u64,
    /// Maximum seconds to measure; 0 or less runs until everything is read
    #[arg(long, value_name = "SECONDS", default_value_t = 0, allow_hyphen_values = true)]
    bench_time: i64,
    /// Seconds of warm-up, which are not measured
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    warmup: u64,
    /// Seconds between progress reports
    #[arg(long, value_name = "SECONDS", default_value_t = 3)]
    report_interval: u64,
}

impl Reading {
    pub(super) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let names = self.streams.create(client, 1).await?;
        let mut measured = Err(anyhow::anyhow!("there is no stream"));
        for name in &names {
            measured = self.measure(client, name).await;
            // If this fails, deleting the stream removes the subscription.
            let _ = client.delete_subscription(name, true).await;
        }
        delete(client, &names).await;
        measured?.show(show)
    }

    async fn measure(&self, client: &Client, stream: &str) -> Result<Measured> {
        let wanted = self.write(client, stream).await?;
        eprintln!("{wanted} records written");
        let options = SubscriptionOptions::new();
        client.create_subscription(stream, stream, options).await?;
        let consumer = client.consumer(stream).start().await?;
        let meter = Arc::new(Meter::new()?);
        let read = async {
            let mut read = 0;
            let mut last = Instant::now();
            while read < wanted {
                let Ok(Some(batch)) = consumer.next_batch().await else { return };
                let records = batch.decoded().map_or(0, <[_]>::len) as u64;
                meter.add(records, records * self.load.record_size as u64, last.elapsed());
                last = Instant::now();
                read += records;
                if consumer.ack_batch(&batch).is_err() {
                    return;
                }
            }
        };
        let interval = Duration::from_secs(self.report_interval);
        meter.watch(Duration::from_secs(self.warmup), seconds(self.bench_time), interval, read).await;
        let measured = meter.result();
        consumer.stop(STOP_TIMEOUT).await?;
        Ok(measured)
    }

    /// Fills the stream and returns the number of records.
    async fn write(&self, client: &Client, stream: &str) -> Result<u64> {
        let mut record = self.load.record()?;
        let unseen = Arc::new(Meter::new()?);
        let options = [("batch_max_bytes", self.batch_size)];
        let producer = self.load.producer(client, stream, &unseen, &options).await?;
        let wanted = self.total_write_size / (self.load.record_size as u64).max(1);
        let mut written = 0;
        while written < wanted {
            let batch = self.load.batch(&mut record, written);
            written += batch.len() as u64;
            // The flush reports the first failure.
            drop(producer.append_many(batch).await?);
        }
        producer.flush().await?;
        Ok(written)
    }
}
