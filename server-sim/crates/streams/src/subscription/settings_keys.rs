//! The metadata keys of the settings that are stored beside a definition.
//!
//! Nodes of earlier releases drop unknown fields when they rewrite a definition, so later settings have keys of their
//! own. A key has the subscription's stream and creation time, so it survives a seek and does not apply to a
//! re-created subscription.

use super::definition::Definition;
use crate::error::Result;
use bytes::Bytes;
use hstream_store::{Expect, MetaStore, StoreError, now_ms};
use std::collections::HashSet;

/// Prefix of the back-off and ordering settings.
pub(super) const QUEUE_SETTINGS: &str = "queue/";
/// Prefix of the names of the tokens that configured dead-letter streams.
pub(super) const DEAD_LETTER_MAKERS: &str = "dead-letter-maker/";
/// Prefix of the consumers' leases.
pub(super) const LEASES: &str = "consumer-leases/";
/// Prefix of the keys that exist while a subscription holds its records.
pub(super) const HOLDS: &str = "subscription-hold/";
/// Prefix of the keys that mark job queues.
pub(super) const JOB_QUEUES: &str = "job-queue/";
const PREFIXES: [&str; 5] = [QUEUE_SETTINGS, DEAD_LETTER_MAKERS, LEASES, HOLDS, JOB_QUEUES];
/// Age at which settings without a definition are removed. A creation writes the settings first.
const ORPHAN_AGE_MS: u64 = 3_600_000;

pub(super) fn key(prefix: &str, definition: &Definition) -> String {
    format!("{prefix}{}/{}/{}", definition.created_ms, definition.stream, definition.id)
}

/// Returns the entry of a setting that is on while its key exists.
pub(super) fn flag(prefix: &str, definition: &Definition) -> (String, Bytes) {
    (key(prefix, definition), Bytes::from_static(b"{}"))
}

/// Returns all keys that a subscription can have.
pub(super) fn keys(definition: &Definition) -> [String; PREFIXES.len()] {
    PREFIXES.map(|prefix| key(prefix, definition))
}

/// Lists the stored keys of all subscriptions.
pub(super) async fn stored(meta: &dyn MetaStore) -> Result<Vec<String>> {
    let mut keys = Vec::new();
    for prefix in PREFIXES {
        keys.extend(meta.list(prefix).await?.into_iter().map(|(key, _)| key));
    }
    Ok(keys)
}

/// Writes the settings of a new subscription and returns their keys.
///
/// Returns `None`, and leaves nothing, if a concurrent creation has the same creation time.
pub(super) async fn create(
    values: Vec<(String, Bytes)>,
    meta: &dyn MetaStore,
) -> Result<Option<Vec<String>>> {
    let mut written = Vec::new();
    for (key, value) in values {
        match meta.put(&key, value, Expect::Absent).await {
            Ok(_) => written.push(key),
            Err(StoreError::Conflict { .. }) => {
                forget(&written, meta).await;
                return Ok(None);
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(Some(written))
}

/// Removes settings of a subscription that does not exist. A later start removes any that remain.
pub(super) async fn forget(keys: &[String], meta: &dyn MetaStore) {
    for key in keys {
        let removed = async {
            match meta.get(key).await? {
                Some(_) => meta.delete(key, Expect::Any).await,
                None => Ok(()),
            }
        };
        if let Err(error) = removed.await {
            tracing::warn!(key, %error, "settings of a deleted subscription remain");
        }
    }
}

/// Returns whether a stored key belongs to no subscription, and to no creation in progress.
pub(super) fn is_orphan(key: &str, in_use: &HashSet<String>) -> bool {
    let created_ms = key.split('/').nth(1).and_then(|text| text.parse::<u64>().ok());
    !in_use.contains(key) && created_ms.is_some_and(|ms| now_ms().saturating_sub(ms) > ORPHAN_AGE_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_settings_without_a_subscription_are_orphans() {
        for prefix in PREFIXES {
            let key = |created_ms: u64, id: &str| format!("{prefix}{created_ms}/7/{id}");
            let in_use = HashSet::from([key(5, "used")]);
            assert!(is_orphan(&key(5, "deleted"), &in_use));
            assert!(!is_orphan(&key(5, "used"), &in_use));
            assert!(!is_orphan(&key(now_ms(), "being-created"), &in_use));
        }
    }
}
