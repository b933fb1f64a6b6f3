//! Client and producer settings under their upstream names.

use super::tls::ClientTlsConfig;
use std::time::Duration;

/// Maximum encoded batch size in bytes, safely below the servers' limit of 1,048,576.
const LARGEST_BATCH: usize = 1_000_000;

/// The connection settings of a client.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChannelProviderSettings {
    pub(super) tls: Option<ClientTlsConfig>,
}

/// Builds [`ChannelProviderSettings`].
#[derive(Debug, Clone, Default)]
#[must_use = "a builder does nothing until `build`"]
pub struct ChannelProviderSettingsBuilder(ChannelProviderSettings);

impl ChannelProviderSettings {
    /// Returns a builder. By default, TLS is used only if the URL asks for it.
    pub fn builder() -> ChannelProviderSettingsBuilder {
        ChannelProviderSettingsBuilder::default()
    }
}

impl ChannelProviderSettingsBuilder {
    /// Has no effect. Connections are shared and carry any number of concurrent calls. Flow control and the limit of
    /// in-flight batches per shard bound the data in flight.
    pub fn set_concurrency_limit(self, _concurrency_limit: usize) -> Self {
        self
    }

    /// Enables TLS, even for an `hstream://` URL.
    pub fn set_tls_config(mut self, tls_config: ClientTlsConfig) -> Self {
        self.0.tls = Some(tls_config);
        self
    }

    /// Returns the settings.
    #[must_use]
    pub fn build(self) -> ChannelProviderSettings {
        self.0
    }
}

/// The limits at which a producer sends a batch. With no limit set, each record is sent as its own batch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct FlushSettings {
    len: Option<usize>,
    size: Option<usize>,
    deadline: Option<usize>,
}

/// Builds [`FlushSettings`].
#[derive(Debug, Clone, Default)]
#[must_use = "a builder does nothing until `build`"]
pub struct FlushSettingsBuilder(FlushSettings);

impl FlushSettings {
    /// Returns a builder with no limit set.
    pub fn builder() -> FlushSettingsBuilder {
        FlushSettingsBuilder::default()
    }

    /// Returns settings that send each record as its own batch.
    #[must_use]
    pub fn sync() -> Self {
        Self::default()
    }

    pub(super) fn max_records(&self) -> u32 {
        match (self.len, self.size) {
            (None, None) => 1,
            (None, Some(_)) => u32::MAX,
            (Some(len), _) => u32::try_from(len).unwrap_or(u32::MAX).max(1),
        }
    }

    pub(super) fn max_bytes(&self) -> usize {
        self.size.unwrap_or(LARGEST_BATCH).clamp(1, LARGEST_BATCH)
    }

    /// `None` keeps the producer's default, which does not delay records unnecessarily.
    pub(super) fn max_age(&self) -> Option<Duration> {
        self.deadline.map(|ms| {
            Duration::from_millis(u64::try_from(ms).unwrap_or(u64::MAX)).min(Duration::from_secs(86_400))
        })
    }
}

impl FlushSettingsBuilder {
    /// Sets the maximum number of records in a batch.
    pub fn set_max_batch_len(mut self, len: usize) -> Self {
        self.0.len = Some(len);
        self
    }

    /// Sets the maximum encoded size of a batch in bytes. It is clamped to 1,000,000 to stay within the servers'
    /// limit.
    pub fn set_max_batch_size(mut self, size: usize) -> Self {
        self.0.size = Some(size);
        self
    }

    /// Sets the age in milliseconds at which a partial batch is sent. By default, a partial batch is sent as soon as
    /// its shard has no batch in flight.
    pub fn set_batch_deadline(mut self, deadline: usize) -> Self {
        self.0.deadline = Some(deadline);
        self
    }

    /// Returns the settings.
    #[must_use]
    pub fn build(self) -> FlushSettings {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_limits_are_clamped() {
        let settings = FlushSettings::builder;
        assert_eq!(FlushSettings::sync().max_records(), 1);
        assert_eq!(settings().set_max_batch_size(5).build().max_records(), u32::MAX);
        assert_eq!(settings().set_max_batch_len(0).build().max_records(), 1);
        assert_eq!(settings().set_max_batch_len(usize::MAX).build().max_records(), u32::MAX);
        assert_eq!(settings().set_max_batch_size(usize::MAX).build().max_bytes(), LARGEST_BATCH);
        assert_eq!(settings().set_max_batch_size(0).build().max_bytes(), 1);
        assert_eq!(settings().build().max_age(), None);
        let longest = settings().set_batch_deadline(usize::MAX).build().max_age();
        assert_eq!(longest, Some(Duration::from_secs(86_400)));
    }
}
