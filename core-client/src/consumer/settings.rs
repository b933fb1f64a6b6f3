//! Settings of a consumer.

use super::event::EventListener;
use crate::error::Result;
use crate::options::{OptionScope, OptionValue, Setting};
use crate::record::BatchLimits;
use crate::telemetry::Tracing;
use std::time::Duration;

pub(super) const DEFAULT_ACK_MAX_RECORDS: u64 = 100;

/// The number of batches that a consumer without `prefetch_batches` prefetches, however slow its application is.
const MIN_PREFETCH_BATCHES: usize = 100;

/// Validated settings of a consumer.
#[derive(Debug, Clone)]
pub(super) struct Settings {
    pub name: Option<String>,
    /// Whether a name conflict before the first session is an error instead of adding a suffix.
    pub name_must_be_free: bool,
    /// `None` lets busy record handlers exceed the default.
    pub ack_max_records: Option<u64>,
    pub ack_max_age: Duration,
    pub batch_limits: BatchLimits,
    pub prefetch_bytes: usize,
    /// `None` follows the pace of the application.
    pub prefetch_batches: Option<usize>,
    /// Maximum number of consecutive failed sessions; 0 means no limit.
    pub reconnect_max_attempts: u32,
    /// Maximum time without a working session; zero means no limit.
    pub reconnect_timeout: Duration,
    /// Idle time before the owner is probed; zero disables probes.
    pub probe_interval: Duration,
    /// The duration of the lease to ask for; zero asks for none.
    pub lease: Duration,
    /// The first delay of a nack if the subscription has no back-off.
    pub nack_backoff: Duration,
    /// How long the ack deadline of pulled records is extended. The default depends on the subscription.
    pub auto_extend: Option<Duration>,
    /// Whether the application reports when each pulled record begins.
    pub is_queued: bool,
    pub listener: Option<EventListener>,
    pub tracing: Tracing,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            name: None,
            name_must_be_free: false,
            ack_max_records: None,
            ack_max_age: Duration::ZERO,
            batch_limits: BatchLimits::default(),
            prefetch_bytes: 16 << 20,
            prefetch_batches: None,
            reconnect_max_attempts: 0,
            reconnect_timeout: Duration::ZERO,
            probe_interval: Duration::from_secs(15),
            lease: Duration::from_secs(5),
            nack_backoff: Duration::from_secs(1),
            auto_extend: None,
            is_queued: false,
            listener: None,
            tracing: Tracing::default(),
        }
    }
}

impl Settings {
    /// Returns the number of batches that are prefetched for a slow application.
    pub fn min_prefetch_batches(&self) -> usize {
        self.prefetch_batches.unwrap_or(MIN_PREFETCH_BATCHES)
    }

    /// Sets an option by name.
    ///
    /// # Errors
    /// `InvalidArgument` if the name is unknown or the value is out of range.
    pub fn set(&mut self, name: &str, value: OptionValue) -> Result<()> {
        let setting = Setting::new(OptionScope::Consumer, name, value)?;
        match setting.name() {
            "name" => {
                let name = setting.text()?;
                self.name = (!name.is_empty()).then_some(name);
            }
            "name_taken" => self.name_must_be_free = setting.text()? == "fail",
            "ack_max_records" => self.ack_max_records = Some(setting.integer()?),
            "ack_max_age_ms" => self.ack_max_age = setting.millis()?,
            "prefetch_bytes" => self.prefetch_bytes = setting.integer()?,
            "prefetch_batches" => {
                self.prefetch_batches = Some(setting.integer()?).filter(|batches| *batches > 0)
            }
            "reconnect_max_attempts" => self.reconnect_max_attempts = setting.integer()?,
            "reconnect_timeout_ms" => self.reconnect_timeout = setting.millis()?,
            "probe_interval_ms" => self.probe_interval = setting.millis()?,
            "lease_ms" => self.lease = setting.millis()?,
            "nack_backoff_ms" => self.nack_backoff = setting.millis()?,
            "auto_extend_ms" => self.auto_extend = Some(setting.millis()?),
            _ => self.batch_limits.set(setting)?,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::{OptionKind, option_table};

    #[test]
    fn every_consumer_option_takes_effect_and_defaults_agree() {
        let plain = format!("{:?}", Settings::default());
        let mut from_table = Settings::default();
        for row in option_table().iter().filter(|row| row.scope == OptionScope::Consumer) {
            let other = match row.kind {
                OptionKind::Integer { max, .. } => OptionValue::Integer(max),
                OptionKind::Choice(words) => OptionValue::from(*words.last().unwrap()),
                OptionKind::Bool => OptionValue::from(if row.default == "true" { "false" } else { "true" }),
                _ => OptionValue::from("x"),
            };
            let mut changed = Settings::default();
            changed.set(row.name, other).unwrap();
            assert_ne!(format!("{changed:?}"), plain, "{} does nothing", row.name);
            from_table.set(row.name, row.default.into()).unwrap();
        }
        assert_eq!(from_table.ack_max_records.take(), Some(DEFAULT_ACK_MAX_RECORDS));
        assert_eq!(from_table.auto_extend.take(), Some(Duration::ZERO));
        assert_eq!(format!("{from_table:?}"), plain);
    }
}
