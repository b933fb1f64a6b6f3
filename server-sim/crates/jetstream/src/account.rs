//! Storage limits of a NATS account, as `$JS.API.INFO` reports them.

use serde_json::{Map, Value};

/// Bytes of a limit that are kept for leases, trims and deletions, and the divisor that bounds them for a small limit.
const MAX_RESERVE: u64 = 64 << 20;
const RESERVE_DIVISOR: u64 = 8;

/// The limits that apply to streams with a given number of replicas. Byte counts include all replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AccountLimits {
    /// `R1`, `R3` and so on; `None` if the account has one limit for all streams.
    pub tier: Option<String>,
    /// `None` if storage is unlimited.
    pub limit: Option<u64>,
    pub used: u64,
    /// Sum of `max_bytes` of the streams that have one.
    pub reserved: u64,
    /// Streams that can still be created; `None` if their number is unlimited.
    pub free_streams: Option<u64>,
    /// Largest `max_bytes` that NATS accepts for one more stream; `None` if it accepts any.
    pub max_reservation: Option<u64>,
}

impl AccountLimits {
    /// Parses the response to `$JS.API.INFO`. Returns `None` if the account has tiers, but none for this number of
    /// replicas.
    pub fn of(account: &Map<String, Value>, replicas: u32) -> Option<AccountLimits> {
        let replicas = u64::from(replicas.max(1));
        let tiers = account.get("tiers").and_then(Value::as_object).filter(|tiers| !tiers.is_empty());
        let tier = tiers.map(|_| format!("R{replicas}"));
        // The limit of a tier is for one replica, while its usage counts all of them (`wouldExceedLimits` in
        // nats-server).
        let (usage, scale) = match tiers.zip(tier.as_ref()) {
            Some((tiers, tier)) => (tiers.get(tier)?.as_object()?, replicas),
            None => (account, 1),
        };
        let count = |name: &str| usage.get(name).and_then(Value::as_u64).unwrap_or(0);
        let limit = |name: &str| usage.get("limits")?.get(name)?.as_u64().filter(|limit| *limit > 0);
        let storage = limit("max_storage").map(|limit| limit.saturating_mul(scale));
        // NATS reports the sum without replicas, and charges it with them.
        let reserved = count("reserved_storage");
        let unreserved =
            storage.map(|storage| storage.saturating_sub(reserved.saturating_mul(replicas)) / replicas);
        Some(AccountLimits {
            tier,
            limit: storage,
            used: count("storage"),
            reserved,
            free_streams: limit("max_streams").map(|streams| streams.saturating_sub(count("streams"))),
            max_reservation: unreserved.into_iter().chain(limit("storage_max_stream_bytes")).min(),
        })
    }
}

/// The part of a limit that appends leave free.
pub(crate) fn reserve(limit: u64) -> u64 {
    MAX_RESERVE.min(limit / RESERVE_DIVISOR)
}

/// Formats a byte count for a message, as `1.5 GiB`.
#[must_use]
pub fn format_bytes(bytes: u64) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB"];
    let mut size = bytes as f64 / 1024.0;
    let mut unit = 0;
    while size >= 1024.0 && unit + 1 < units.len() {
        (size, unit) = (size / 1024.0, unit + 1);
    }
    format!("{size:.1} {}", units.get(unit).copied().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_limit_of_a_tier_is_multiplied_by_its_replicas() {
        let usage =
            json!({ "storage": 30, "streams": 2, "limits": { "max_storage": 900, "max_streams": 5 } });
        let flat = AccountLimits::of(usage.as_object().unwrap(), 3).unwrap();
        assert_eq!((flat.limit, flat.max_reservation, flat.free_streams), (Some(900), Some(300), Some(3)));
        let tiered = json!({ "tiers": { "R3": usage } });
        let tier = AccountLimits::of(tiered.as_object().unwrap(), 3).unwrap();
        assert_eq!((tier.limit, tier.max_reservation, tier.used), (Some(2700), Some(900), 30));
        assert_eq!(AccountLimits::of(tiered.as_object().unwrap(), 1), None);
        let unlimited = json!({ "limits": { "max_storage": -1, "max_streams": -1 } });
        let unlimited = AccountLimits::of(unlimited.as_object().unwrap(), 3).unwrap();
        assert_eq!((unlimited.limit, unlimited.max_reservation, unlimited.free_streams), (None, None, None));
    }
}
