//! Producer settings and their validation.

use super::observer::{BatchReport, Observer};
use crate::{
    declared::{ColumnCheck, FitOptions, OnMisfit},
    error::{Error, ErrorKind, Result},
    options::{OptionScope, OptionValue, Setting},
    record::codec::MAX_BATCH_BYTES,
    retry::RetryPolicy,
    spelling::typed,
    telemetry::Tracing,
};
use hstreamdb_proto::api::CompressionType;
use std::{fmt, sync::Arc, time::Duration};

/// Maximum uncompressed record size in bytes for a producer that compresses.
const MAX_COMPRESSIBLE_BYTES: usize = 16 << 20;

/// The default of `delivery_timeout_ms`.
pub(super) const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// The compression algorithm for batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// gzip, level 0 to 9, 6 by default.
    Gzip,
    /// zstd, level -7 to 22, 3 by default. Upstream Python clients cannot read it. Upstream Java clients
    /// cannot read a batch that zstd made smaller.
    Zstd,
}

impl Compression {
    /// Parses a value of the `compression` option.
    pub(super) fn from_name(name: &str) -> Self {
        match name {
            "gzip" => Compression::Gzip,
            "zstd" => Compression::Zstd,
            _ => Compression::None,
        }
    }

    pub(super) fn to_wire(self) -> CompressionType {
        match self {
            Compression::None => CompressionType::None,
            Compression::Gzip => CompressionType::Gzip,
            Compression::Zstd => CompressionType::Zstd,
        }
    }
}

/// The behaviour of `append` when a flow-control limit is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum WhenFull {
    /// Waits for capacity, in call order.
    #[default]
    Wait,
    /// Waits for capacity up to this long, then fails with `Overloaded`.
    WaitTimeout(Duration),
    /// Fails with `Overloaded` immediately.
    Fail,
}

/// The application's `on_batch` callback.
#[derive(Clone)]
pub(super) struct OnBatch(pub Arc<dyn Fn(&BatchReport<'_>) + Send + Sync>);

impl fmt::Debug for OnBatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnBatch")
    }
}

/// The limits that follow the measured link, because the application has not set them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Adapts {
    /// Batches are split on a slow link.
    pub batch_size: bool,
    /// A shard has more batches in flight on a long link.
    pub max_inflight: bool,
    /// The delivery timeout does not count while earlier batches pass a slow link.
    pub delivery_timeout: bool,
}

/// The settings of a producer. Timeout and retry settings that are `None` default to the client's.
#[derive(Debug, Clone)]
pub(super) struct ProducerSettings {
    pub name: Option<String>,
    pub batch_max_records: u32,
    pub batch_max_bytes: usize,
    /// With `None`, a batch collects records only while its shard has a batch in flight.
    pub batch_max_age: Option<Duration>,
    pub compression: Compression,
    pub compression_level: Option<i32>,
    pub flow_control_bytes: usize,
    pub flow_control_records: usize,
    pub when_full: WhenFull,
    pub max_inflight_per_shard: usize,
    pub delivery_timeout: Duration,
    pub adapts: Adapts,
    pub allow_duplicates: bool,
    pub request_timeout: Option<Duration>,
    pub retry_max_attempts: Option<u32>,
    pub retry_base: Option<Duration>,
    pub retry_max: Option<Duration>,
    pub on_batch: Option<OnBatch>,
    pub tracing: Tracing,
    pub fit: FitOptions,
    /// Applies `fit`. It is set when the producer opens.
    pub check: Option<Arc<ColumnCheck>>,
}

impl Default for ProducerSettings {
    fn default() -> Self {
        ProducerSettings {
            name: None,
            batch_max_records: 5_000,
            batch_max_bytes: 512 * 1024,
            batch_max_age: None,
            compression: Compression::None,
            compression_level: None,
            flow_control_bytes: 100 << 20,
            flow_control_records: 1_000_000,
            when_full: WhenFull::Wait,
            max_inflight_per_shard: 5,
            delivery_timeout: DELIVERY_TIMEOUT,
            adapts: Adapts { batch_size: true, max_inflight: true, delivery_timeout: true },
            allow_duplicates: false,
            request_timeout: None,
            retry_max_attempts: None,
            retry_base: None,
            retry_max: None,
            on_batch: None,
            tracing: Tracing::default(),
            fit: FitOptions::PRODUCER,
            check: None,
        }
    }
}

const TIMEOUT_WITHOUT_WAIT: &str = "{when_full_timeout_ms} has no effect, because {when_full} is fail";

fn warn_of_ignored(template: &str) {
    let text = crate::spelling::advice(template);
    tracing::warn!("{text}");
}

/// Parses a value of the `on_misfit` option.
pub(super) fn on_misfit(setting: Setting) -> Result<OnMisfit> {
    // The table of options has checked the choice.
    Ok(setting.text()?.parse().unwrap_or(OnMisfit::Refuse))
}

impl ProducerSettings {
    /// Sets an option by name.
    pub fn set(&mut self, name: &str, value: OptionValue) -> Result<()> {
        let setting = Setting::new(OptionScope::Producer, name, value)?;
        match setting.name() {
            "name" => self.name = Some(setting.text()?),
            "batch_max_records" => self.batch_max_records = setting.integer()?,
            "batch_max_bytes" => (self.batch_max_bytes, self.adapts.batch_size) = (setting.integer()?, false),
            "batch_max_age_ms" => self.batch_max_age = Some(setting.millis()?),
            "compression" => self.compression = Compression::from_name(&setting.text()?),
            "compression_level" => self.compression_level = Some(setting.integer()?),
            "flow_control_bytes" => self.flow_control_bytes = setting.integer()?,
            "flow_control_records" => self.flow_control_records = setting.integer()?,
            "when_full" => {
                self.when_full = match (setting.text()?.as_str(), self.when_full) {
                    ("fail", WhenFull::WaitTimeout(_)) => {
                        warn_of_ignored(TIMEOUT_WITHOUT_WAIT);
                        WhenFull::Fail
                    }
                    ("fail", _) => WhenFull::Fail,
                    (_, WhenFull::Fail) => WhenFull::Wait,
                    (_, waiting) => waiting,
                }
            }
            "when_full_timeout_ms" => {
                let timeout = setting.millis()?;
                match self.when_full {
                    WhenFull::Fail if timeout.is_zero() => {}
                    WhenFull::Fail => warn_of_ignored(TIMEOUT_WITHOUT_WAIT),
                    _ if timeout.is_zero() => self.when_full = WhenFull::Wait,
                    _ => self.when_full = WhenFull::WaitTimeout(timeout),
                }
            }
            "max_inflight_per_shard" => {
                (self.max_inflight_per_shard, self.adapts.max_inflight) = (setting.integer()?, false)
            }
            "delivery_timeout_ms" => {
                (self.delivery_timeout, self.adapts.delivery_timeout) = (setting.millis()?, false)
            }
            "on_misfit" => self.fit.on_misfit = on_misfit(setting)?,
            "convert" => self.fit.converts = setting.bool()?,
            "allow_duplicates" => self.allow_duplicates = setting.bool()?,
            "request_timeout_ms" => self.request_timeout = Some(setting.millis()?),
            "retry_max_attempts" => self.retry_max_attempts = Some(setting.integer()?),
            "retry_base_ms" => self.retry_base = Some(setting.millis()?),
            "retry_max_ms" => self.retry_max = Some(setting.millis()?),
            _ => return Err(setting.refuse("this option is not known to the producer")),
        }
        Ok(())
    }

    /// Validates the settings, whether they were set by name or by a builder method.
    pub fn validate(&self) -> Result<()> {
        let refuse = |name: &str, reason: String| {
            Err(Error::new(ErrorKind::InvalidArgument, "set producer option")
                .with_resource(typed(name))
                .with_message(reason))
        };
        let at_least_one = [
            ("batch_max_records", self.batch_max_records == 0),
            ("batch_max_bytes", self.batch_max_bytes == 0),
            ("flow_control_bytes", self.flow_control_bytes == 0),
            ("flow_control_records", self.flow_control_records == 0),
            ("delivery_timeout_ms", self.delivery_timeout.is_zero()),
            ("request_timeout_ms", self.request_timeout.is_some_and(|timeout| timeout.is_zero())),
            ("retry_max_attempts", self.retry_max_attempts == Some(0)),
        ];
        if let Some((name, _)) = at_least_one.into_iter().find(|(_, zero)| *zero) {
            return refuse(name, "it must be at least 1".into());
        }
        if self.name.is_some() && self.when_full != WhenFull::Wait {
            let reason = "a named producer waits without a timeout, because it must not leave out a record";
            return refuse("when_full", reason.into());
        }
        let window = hstreamdb_proto::metadata::PRODUCER_WINDOW as usize;
        if !(1..=window).contains(&self.max_inflight_per_shard) {
            return refuse("max_inflight_per_shard", format!("it must be from 1 to {window}"));
        }
        let levels = match self.compression {
            Compression::None => {
                if self.compression_level.is_some() {
                    warn_of_ignored("{compression_level} has no effect without {compression}");
                }
                return Ok(());
            }
            Compression::Gzip => 0..=9,
            Compression::Zstd => -7..=22,
        };
        match self.compression_level {
            Some(level) if !levels.contains(&level) => refuse(
                "compression_level",
                format!(
                    "{level} is outside the range {} to {} of this compression",
                    levels.start(),
                    levels.end()
                ),
            ),
            _ => Ok(()),
        }
    }

    /// Returns the client's retry policy with this producer's overrides.
    pub fn retry(&self, client: RetryPolicy) -> RetryPolicy {
        RetryPolicy {
            max_attempts: self.retry_max_attempts.unwrap_or(client.max_attempts),
            base: self.retry_base.unwrap_or(client.base),
            max: self.retry_max.unwrap_or(client.max),
        }
    }

    /// Returns the observer for the `on_batch` callback, if one is set.
    pub fn observer(&self, stream: &str) -> Option<Observer> {
        self.on_batch.as_ref().map(|on_batch| Observer::new(stream, on_batch.0.clone()))
    }

    /// Returns the maximum encoded size of a single-record batch. With compression the limit is higher,
    /// because the server checks the compressed size.
    pub fn record_limit(&self) -> usize {
        let limit = match self.compression {
            Compression::None => MAX_BATCH_BYTES,
            Compression::Gzip | Compression::Zstd => MAX_COMPRESSIBLE_BYTES,
        };
        limit.max(self.batch_max_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::option_table;

    #[test]
    fn every_option_of_the_table_can_be_set_to_its_default_without_a_change() {
        let mut settings = ProducerSettings::default();
        for row in option_table().iter().filter(|row| row.scope == OptionScope::Producer) {
            if !row.default.is_empty() {
                settings.set(row.name, OptionValue::from(row.default)).unwrap();
            }
        }
        let Adapts { batch_size, max_inflight, delivery_timeout } = settings.adapts;
        assert!(!batch_size && !max_inflight && !delivery_timeout, "a limit that was set is fixed");
        settings.adapts = ProducerSettings::default().adapts;
        assert_eq!(format!("{settings:?}"), format!("{:?}", ProducerSettings::default()));
        settings.set("compression_level", OptionValue::from(3)).unwrap();
        assert_eq!(settings.compression_level, Some(3));
    }

    #[test]
    fn when_full_is_independent_of_option_order() {
        let set = |options: &[(&str, &str)]| {
            let mut settings = ProducerSettings::default();
            for (name, value) in options {
                settings.set(name, OptionValue::from(*value)).unwrap();
            }
            settings.when_full
        };
        let timeout = WhenFull::WaitTimeout(Duration::from_millis(5));
        assert_eq!(set(&[("when_full", "wait"), ("when_full_timeout_ms", "5")]), timeout);
        assert_eq!(set(&[("when_full_timeout_ms", "5"), ("when_full", "wait")]), timeout);
        assert_eq!(set(&[("when_full_timeout_ms", "5"), ("when_full", "fail")]), WhenFull::Fail);
        assert_eq!(set(&[("when_full", "fail"), ("when_full_timeout_ms", "5")]), WhenFull::Fail);
    }

    #[test]
    fn unset_retry_options_are_inherited_from_the_client() {
        let client = RetryPolicy { max_attempts: 9, ..RetryPolicy::default() };
        let mut settings = ProducerSettings::default();
        assert_eq!(settings.retry(client), client);
        for (name, value) in [("retry_max_attempts", 2), ("retry_base_ms", 3), ("retry_max_ms", 4)] {
            settings.set(name, OptionValue::from(value)).unwrap();
        }
        let (base, max) = (Duration::from_millis(3), Duration::from_millis(4));
        assert_eq!(settings.retry(client), RetryPolicy { max_attempts: 2, base, max });
    }

    #[test]
    fn levels_belong_to_their_compression() {
        let settings = ProducerSettings {
            compression: Compression::Gzip,
            compression_level: Some(12),
            ..ProducerSettings::default()
        };
        let error = settings.validate().unwrap_err();
        assert!(error.to_string().contains("compression_level"), "{error}");
        assert!(ProducerSettings { compression: Compression::Zstd, ..settings }.validate().is_ok());
    }
}
