//! Compares new bytes with the limits of the account.

use crate::account::{AccountLimits, format_bytes, reserve};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::time::Duration;

/// Time that the peers of a cluster need to propagate an account's reduced usage.
pub(crate) const USAGE_DELAY: Duration = Duration::from_secs(2);
/// A negligible amount of storage. It covers the restore's marker and is the minimum that a peer keeps free.
pub(super) const SLACK: u64 = 1 << 20;

/// The storage that one new stream takes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Demand {
    pub replicas: u32,
    /// Bytes of one replica.
    pub bytes: u64,
}

impl Demand {
    pub(super) fn total(self) -> u64 {
        self.bytes.saturating_mul(self.replicas.into())
    }
}

/// The effect of one stream on the account. Byte counts include all replicas.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Charge {
    /// The replica count, which selects the tier.
    pub replicas: u32,
    /// Additional bytes.
    pub bytes: u64,
    /// Additional streams.
    pub streams: u64,
    /// Bytes that the stream already has in this tier. The reported usage may omit some of them.
    pub stored: u64,
}

/// Checks that the account can take these new streams, and explains why not.
pub(crate) fn check_account(account: &Map<String, Value>, demands: &[Demand]) -> Result<(), String> {
    let charge =
        |demand: &Demand| Charge { replicas: demand.replicas, bytes: demand.total(), streams: 1, stored: 0 };
    check_charges(account, demands.iter().map(charge), "with all replicas")
}

/// Checks that the account can take these charges. `qualifier` follows the needed bytes in the explanation.
pub(super) fn check_charges(
    account: &Map<String, Value>,
    charges: impl Iterator<Item = Charge>,
    qualifier: &str,
) -> Result<(), String> {
    let mut tiers: BTreeMap<Option<String>, (AccountLimits, Charge)> = BTreeMap::new();
    for Charge { replicas, bytes, streams, stored } in charges {
        let allowance = AccountLimits::of(account, replicas).ok_or_else(|| {
            format!("it has streams with {replicas} replicas, and the account has no tier R{replicas}")
        })?;
        let (_, sum) = tiers.entry(allowance.tier.clone()).or_insert((allowance, Charge::default()));
        sum.bytes = sum.bytes.saturating_add(bytes);
        sum.stored = sum.stored.saturating_add(stored);
        sum.streams += streams;
    }
    for (allowance, Charge { bytes, streams, stored, .. }) in tiers.into_values() {
        let AccountLimits { tier, limit, used, free_streams, .. } = allowance;
        let used = used.max(stored);
        let owner = tier.map_or("the account".to_owned(), |tier| format!("tier {tier} of the account"));
        if let Some(free) = free_streams.filter(|free| *free < streams) {
            return Err(format!(
                "it needs {streams} streams, and {owner} may have {free} more (max_streams)"
            ));
        }
        let Some(limit) = limit else { continue };
        // A store that had filled its account must fit into an empty one of the same size. Nodes then start, and can
        // trim.
        let kept = if used < SLACK { reserve(limit) / 2 } else { reserve(limit) };
        let free = limit.saturating_sub(used).saturating_sub(kept);
        if bytes > free {
            let [bytes, free, limit, used, kept] = [bytes, free, limit, used, kept].map(format_bytes);
            return Err(format!(
                "it needs {bytes} {qualifier}, and {owner} has {free} free (limit {limit}, used {used}, reserved for leases \
                 and trims {kept})"
            ));
        }
    }
    Ok(())
}

/// A peer that is left without free storage stops all its streams.
pub(super) fn with_margin(bytes: u64) -> u64 {
    bytes + reserve(bytes).max(SLACK)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const MIB: u64 = 1 << 20;

    fn usage(used: u64, limit: u64) -> Value {
        json!({ "storage": used * MIB, "limits": { "max_storage": limit * MIB } })
    }

    fn check(account: &Value, demands: &[(u32, u64)]) -> Result<(), String> {
        let demands: Vec<_> =
            demands.iter().map(|&(replicas, mib)| Demand { replicas, bytes: mib * MIB }).collect();
        check_account(account.as_object().unwrap(), &demands)
    }

    #[test]
    fn replicas_and_the_reserve_of_other_clusters_count() {
        assert_eq!(check(&usage(40, 80), &[(3, 9), (1, 3)]), Ok(()));
        assert_eq!(
            check(&usage(40, 80), &[(3, 10), (1, 1)]).unwrap_err(),
            "it needs 31.0 MiB with all replicas, and the account has 30.0 MiB free (limit 80.0 MiB, used 40.0 MiB, reserved for \
             leases and trims 10.0 MiB)"
        );
    }

    #[test]
    fn a_store_that_had_filled_its_account_fits_into_an_empty_one() {
        assert_eq!(check(&usage(0, 80), &[(1, 72)]), Ok(()));
        assert!(check(&usage(0, 80), &[(1, 76)]).is_err());
    }

    #[test]
    fn each_tier_is_compared_with_its_own_streams() {
        let account = json!({ "tiers": { "R1": usage(2, 8), "R3": usage(30, 80) } });
        assert_eq!(check(&account, &[(3, 60), (1, 5)]), Ok(()));
        assert!(
            check(&account, &[(3, 61), (1, 5)]).unwrap_err().contains("tier R3 of the account has 180.0 MiB")
        );
        assert!(check(&account, &[(3, 1), (1, 6)]).unwrap_err().contains("tier R1"));
        assert!(check(&account, &[(2, 1)]).unwrap_err().contains("no tier R2"));
    }

    #[test]
    fn the_number_of_streams_counts() {
        let account = json!({ "streams": 9, "limits": { "max_streams": 10 } });
        assert!(
            check(&account, &[(1, 1), (1, 1)])
                .unwrap_err()
                .contains("needs 2 streams, and the account may have 1")
        );
    }
}
