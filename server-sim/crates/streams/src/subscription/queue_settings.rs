//! The back-off and ordering settings of a subscription.

use super::definition::Definition;
use super::settings_keys::{self, JOB_QUEUES, QUEUE_SETTINGS};
use crate::error::{Class, Result, ServerError};
use bytes::Bytes;
use hstream_store::MetaStore;
use hstreamdb_proto::directives::MAX_DELAY_MS;
use hstreamdb_proto::management::Order;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, HashSet};
use std::time::Duration;
use tonic::Code;

/// The longest back-off of a subscription that sets only the base.
const DEFAULT_BACKOFF_MAX_MS: u64 = 600_000;

/// The back-off and ordering settings of a subscription. With the default, upstream's consumers see no difference from
/// its server.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct QueueSettings {
    /// Milliseconds to wait after a record's first failed attempt. The wait doubles with each further one. 0 means
    /// no back-off.
    pub backoff_base_ms: u64,
    /// The longest wait in milliseconds. 0 means ten minutes, or the base if that is longer.
    pub backoff_max_ms: u64,
    /// Whether every consumer gets one record of a key at a time. Records without a key then share one.
    pub strict_order: bool,
    /// Whether a subscription that is not shared has no order by key. A node of 1.0 drops the field when it changes the
    /// back-off, which turns the order on.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unordered: bool,
    /// Whether all consumers share every shard.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shared: bool,
    /// Whether the subscription is a job queue, which is always shared. It has a key of its own, because a node of 0.7
    /// would drop a field when it changes the back-off.
    #[serde(skip)]
    pub job_queue: bool,
    /// Whether a record that was running at two lost workers waits for the back-off.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub backoff_on_lost_worker: bool,
    /// The maximum of unacknowledged records before the last pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_unacked_before_pause: Option<u32>,
}

impl QueueSettings {
    /// Returns whether a record waits for the earlier ones of its key.
    pub fn has_key_order(&self) -> bool {
        self.strict_order || !(self.shared || self.unordered)
    }

    /// Returns the setting `order`.
    pub fn order(&self) -> Order {
        if self.has_key_order() { Order::Key } else { Order::None }
    }

    /// Returns whether a consumer may get several records of a key, and must keep their order.
    pub(super) fn orders_in_consumers(&self) -> bool {
        !(self.unordered || self.shared || self.strict_order)
    }

    /// Applies the settings `strict_order` and `order`, as far as they are given. Set `shared` first.
    ///
    /// # Errors
    /// [`Class::InvalidRequest`] if they contradict each other.
    pub fn set_order(&mut self, strict_order: Option<bool>, order: Option<Order>) -> Result<()> {
        let implied = match order {
            Some(Order::Key) if self.shared => Some(true),
            Some(Order::None) => Some(false),
            _ => None,
        };
        if strict_order.zip(implied).is_some_and(|(given, implied)| given != implied) {
            let text = "strict_order contradicts order; give only one of them";
            return Err(ServerError::new(Class::InvalidRequest, text));
        }
        self.strict_order = strict_order.or(implied).unwrap_or(self.strict_order);
        let is_unordered = order.map_or(self.unordered, |order| order == Order::None);
        self.unordered = is_unordered && !self.shared && !self.strict_order;
        Ok(())
    }

    /// Returns the wait after `attempts` failed attempts. `jitter` from 0 to 1 lengthens it by up to a quarter, or near
    /// the maximum shortens it by up to a fifth. It stays between the base and the maximum.
    pub(super) fn backoff(&self, attempts: u32, jitter: f64) -> Duration {
        let Some(doublings) = attempts.checked_sub(1) else { return Duration::ZERO };
        let wait = self.backoff_base_ms.saturating_mul(2u64.saturating_pow(doublings));
        let longest = wait.saturating_add(wait / 4).min(self.longest_backoff_ms()).min(MAX_DELAY_MS);
        let shortest = (longest - longest / 5).max(self.backoff_base_ms).min(longest);
        Duration::from_millis(shortest + ((longest - shortest) as f64 * jitter) as u64)
    }

    pub(super) fn longest_backoff_ms(&self) -> u64 {
        match self.backoff_max_ms {
            0 => DEFAULT_BACKOFF_MAX_MS.max(self.backoff_base_ms),
            max => max,
        }
    }

    /// Checks the ranges of the settings.
    ///
    /// # Errors
    /// [`Class::InvalidRequest`].
    pub fn check(&self) -> Result<()> {
        let base = self.backoff_base_ms;
        let max = self.backoff_max_ms;
        let text = if base.max(max) > MAX_DELAY_MS {
            format!("backoff_base_ms and backoff_max_ms must be at most {MAX_DELAY_MS} (one day)")
        } else if max > 0 && base == 0 {
            "backoff_max_ms needs a backoff_base_ms of at least 1".to_owned()
        } else if max > 0 && max < base {
            format!("backoff_max_ms ({max}) must be at least backoff_base_ms ({base})")
        } else {
            return Ok(());
        };
        Err(ServerError::new(Class::InvalidRequest, text))
    }

    pub(super) fn key(definition: &Definition) -> String {
        settings_keys::key(QUEUE_SETTINGS, definition)
    }

    pub(super) fn encode(&self) -> Result<Bytes> {
        serde_json::to_vec(self).map(Bytes::from).map_err(|error| {
            ServerError::plain(
                Code::Internal,
                format!("cannot write the settings of a subscription: {error}"),
            )
        })
    }

    fn decode(key: &str, value: &[u8]) -> Result<Self> {
        serde_json::from_slice(value)
            .map_err(|error| ServerError::plain(Code::DataLoss, format!("cannot read {key:?}: {error}")))
    }

    pub(super) async fn read(definition: &Definition, meta: &dyn MetaStore) -> Result<Self> {
        let key = Self::key(definition);
        let Some(found) = meta.get(&key).await? else { return Ok(Self::default()) };
        let settings = Self::decode(&key, &found.value)?;
        let job_queue =
            settings.shared && meta.get(&settings_keys::key(JOB_QUEUES, definition)).await?.is_some();
        Ok(QueueSettings { job_queue, ..settings })
    }
}

/// The settings of all subscriptions.
#[derive(Debug, Default)]
pub struct AllQueueSettings {
    by_key: HashMap<String, QueueSettings>,
    job_queues: HashSet<String>,
}

impl AllQueueSettings {
    pub(super) async fn read(meta: &dyn MetaStore) -> Result<Self> {
        let (stored, marks) =
            futures::future::try_join(meta.list(QUEUE_SETTINGS), meta.list(JOB_QUEUES)).await?;
        let decoded = stored
            .into_iter()
            .map(|(key, found)| QueueSettings::decode(&key, &found.value).map(|one| (key, one)));
        let job_queues = marks.into_iter().map(|(key, _)| key).collect();
        Ok(AllQueueSettings { by_key: decoded.collect::<Result<_>>()?, job_queues })
    }

    /// Returns the settings of one subscription.
    pub fn of(&self, definition: &Definition) -> QueueSettings {
        let settings = self.by_key.get(&QueueSettings::key(definition)).copied().unwrap_or_default();
        let job_queue =
            settings.shared && self.job_queues.contains(&settings_keys::key(JOB_QUEUES, definition));
        QueueSettings { job_queue, ..settings }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waits(backoff_base_ms: u64, backoff_max_ms: u64, jitter: f64) -> [u128; 5] {
        let settings = QueueSettings { backoff_base_ms, backoff_max_ms, ..QueueSettings::default() };
        [0, 1, 2, 3, u32::MAX].map(|attempts| settings.backoff(attempts, jitter).as_millis())
    }

    #[test]
    fn the_back_off_doubles_and_its_jitter_stays_between_the_base_and_the_maximum() {
        assert_eq!(waits(0, 0, 1.0), [0; 5]);
        assert_eq!(waits(100, 300, 0.0), [0, 100, 200, 240, 240]);
        assert_eq!(waits(100, 300, 1.0), [0, 125, 250, 300, 300]);
        assert_eq!(waits(100, 0, 0.0), [0, 100, 200, 400, 480_000]);
        assert_eq!(waits(700_000, 0, 0.5), [0, 700_000, 700_000, 700_000, 700_000]);
    }
}
