//! Generates benchmark records.

use super::meter::Meter;
use anyhow::Result;
use clap::Args;
use hstreamdb::{Client, HRecord, Producer, Record, RecordBatch};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Number of records per append call.
const RECORDS_PER_APPEND: usize = 100;

#[derive(Debug, Clone, Args)]
pub(super) struct Load {
    /// Size of each record in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 1024)]
    pub record_size: usize,
    /// Record type: raw bytes or HRecords
    #[arg(long, value_name = "TYPE", value_parser = ["raw", "hrecord"], default_value = "raw")]
    pub record_type: String,
    /// Number of partition keys
    #[arg(long, alias = "partition-keys", value_name = "NUMBER", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    pub ordering_keys: u32,
    /// Batch compression
    #[arg(long, value_name = "NAME", value_parser = ["none", "gzip", "zstd"], default_value = "none")]
    pub compression: String,
}

impl Load {
    /// Builds a record with pseudo-random content, so that compression cannot eliminate it.
    pub fn record(&self) -> Result<Record> {
        let mut state = 0x9e37_79b9_7f4a_7c15_u64;
        let mut next = || {
            // xorshift64
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state.to_le_bytes().first().copied().unwrap_or_default()
        };
        let bytes: Vec<u8> = (0..self.record_size).map(|_| next()).collect();
        if self.record_type == "raw" {
            return Ok(Record::raw(bytes));
        }
        let text: String = bytes.iter().map(|byte| char::from(b' ' + byte % 95)).collect();
        Ok(Record::hrecord(&HRecord::from_serialize(&BTreeMap::from([("text", text)]))?))
    }

    /// Builds the next batch, assigning keys round-robin.
    pub fn batch(&self, record: &mut Record, first: u64) -> RecordBatch {
        let mut batch =
            RecordBatch::with_capacity(RECORDS_PER_APPEND, RECORDS_PER_APPEND * record.payload.len());
        for number in first..first + RECORDS_PER_APPEND as u64 {
            record.key = self.key(number);
            batch.push_record(record);
        }
        batch
    }

    pub fn key(&self, number: u64) -> String {
        format!("key-{}", number % u64::from(self.ordering_keys))
    }

    /// A producer whose batches are counted.
    pub async fn producer(
        &self,
        client: &Client,
        stream: &str,
        meter: &Arc<Meter>,
        options: &[(&str, u64)],
    ) -> Result<Producer> {
        let meter = Arc::clone(meter);
        let size = self.record_size as u64;
        let mut producer = client.producer(stream).set("compression", self.compression.as_str())?;
        for (name, value) in options {
            producer = producer.set(name, *value)?;
        }
        let producer = producer.on_batch(move |report| {
            let records = report.records as u64;
            match report.result {
                Ok(_) => meter.add(records, records * size, report.took),
                Err(_) => meter.fail(records),
            }
        });
        Ok(producer.build().await?)
    }
}

/// The time that this many records take at `rate`. Zero if the rate is unlimited.
pub(super) fn send_interval(records: usize, rate: u64) -> Duration {
    if rate == 0 { Duration::ZERO } else { Duration::from_secs_f64(records as f64 / rate as f64) }
}

/// Converts seconds as upstream tools do: 0 or less means unlimited.
pub(super) fn seconds(seconds: i64) -> Duration {
    u64::try_from(seconds).ok().filter(|seconds| *seconds > 0).map_or(Duration::MAX, Duration::from_secs)
}
