//! The retry flags of queues and subscriptions.

use clap::Args;
use hstreamdb::bindings::Value;
use hstreamdb_proto::parse::duration;

#[derive(Debug, Args)]
pub(crate) struct Retries {
    /// Number of deliveries before a record moves to the dead-letter stream; 0 is unlimited
    #[arg(long, value_name = "NUMBER")]
    max_deliveries: Option<u32>,
    /// Delay before a failed record is redelivered, such as 500ms; it doubles with each failure, and 0s is no back-off
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    backoff_base: Option<u32>,
    /// Maximum delay before a redelivery
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    backoff_max: Option<u32>,
    /// Whether a record that was running at two lost workers waits for the back-off
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    backoff_on_lost_worker: Option<bool>,
}

impl Retries {
    /// Returns the flags as the arguments of a call.
    pub(crate) fn arguments(&self) -> [(&'static str, Value); 4] {
        [
            ("max_deliveries", self.max_deliveries.into()),
            ("backoff_base_ms", self.backoff_base.into()),
            ("backoff_max_ms", self.backoff_max.into()),
            ("backoff_on_lost_worker", self.backoff_on_lost_worker.into()),
        ]
    }
}

pub(crate) fn milliseconds(text: &str) -> Result<u32, String> {
    let ms = duration::parse(text)?.as_micros().div_ceil(1000);
    u32::try_from(ms).map_err(|_| "it must be at most one day".to_owned())
}
