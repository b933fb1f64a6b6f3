//! Compares the size of a backup with the free storage of the account and of the peers.
//!
//! NATS does not check this during a restore. An account or a majority of peers over its limit accepts no messages, so
//! every cluster that uses these servers would stop.

use super::error::BackupError;
use super::peers::Peers;
use super::target::Target;
use crate::account::{AccountLimits, format_bytes, reserve};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// A negligible amount of storage. It covers the restore's marker and is the minimum that a peer keeps free.
const SLACK: u64 = 1 << 20;

/// The storage that one stream takes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Demand {
    pub replicas: u32,
    /// Bytes of one replica.
    pub bytes: u64,
}

impl Demand {
    fn total(self) -> u64 {
        self.bytes.saturating_mul(self.replicas.into())
    }
}

/// Checks that the account can take these streams, and explains why not.
pub(super) fn check_account(account: &Map<String, Value>, demands: &[Demand]) -> Result<(), String> {
    let mut tiers: BTreeMap<Option<String>, (AccountLimits, u64, u64)> = BTreeMap::new();
    for demand in demands {
        let replicas = demand.replicas;
        let allowance = AccountLimits::of(account, replicas).ok_or_else(|| {
            format!("it has streams with {replicas} replicas, and the account has no tier R{replicas}")
        })?;
        let (_, bytes, streams) = tiers.entry(allowance.tier.clone()).or_insert((allowance, 0, 0));
        (*bytes, *streams) = (bytes.saturating_add(demand.total()), *streams + 1);
    }
    for (AccountLimits { tier, limit, used, free_streams, .. }, bytes, streams) in tiers.into_values() {
        let owner = tier.map_or("the account".to_owned(), |tier| format!("tier {tier} of the account"));
        if let Some(free) = free_streams.filter(|free| *free < streams) {
            return Err(format!(
                "it needs {streams} streams, and {owner} may have {free} more (max_streams)"
            ));
        }
        let Some(limit) = limit else { continue };
        // A store that had filled its account must fit into an empty one of the same size. Nodes then start, and can trim.
        let kept = if used < SLACK { reserve(limit) / 2 } else { reserve(limit) };
        let free = limit.saturating_sub(used).saturating_sub(kept);
        if bytes > free {
            let [bytes, free, limit, used, kept] = [bytes, free, limit, used, kept].map(format_bytes);
            return Err(format!(
                "it needs {bytes} with all replicas, and {owner} has {free} free (limit {limit}, used {used}, reserved for leases \
                 and trims {kept})"
            ));
        }
    }
    Ok(())
}

/// The free storage of the peers during a restore.
pub(super) struct PeerSpace<'a> {
    target: &'a Target,
    peers: &'a Peers,
    /// Each peer could take a replica of every stream, so the placement does not matter.
    is_ample: bool,
}

impl<'a> PeerSpace<'a> {
    /// Checks that there is a placement with which the peers can take these streams.
    pub async fn check(
        target: &'a Target,
        peers: &'a Peers,
        demands: &[Demand],
    ) -> Result<Self, BackupError> {
        let (count, once) = (peers.count(), demands.iter().map(|demand| demand.bytes).sum::<u64>());
        let (everywhere, placed): (Vec<Demand>, Vec<Demand>) =
            demands.iter().partition(|demand| demand.replicas >= count);
        let is_ample = peers.have_space(target, count, with_margin(once), placed.is_empty()).await?;
        let space = PeerSpace { target, peers, is_ample };
        if is_ample {
            return Ok(space);
        }
        let common = everywhere.iter().map(|demand| demand.bytes).sum::<u64>();
        let Some(largest) = placed.iter().max_by_key(|demand| demand.bytes) else {
            return Err(space.no_space_error(count, common));
        };
        space.require(count, common).await?;
        space.require(largest.replicas, common + largest.bytes).await?;
        let rest = placed.iter().map(|demand| demand.total()).sum::<u64>();
        let share = |sharing: u32| common + rest / u64::from(sharing);
        for sharing in (largest.replicas..=count).rev() {
            if peers.have_space(target, sharing, with_margin(share(sharing)), true).await? {
                return Ok(space);
            }
        }
        Err(space.no_space_error(count, share(count)))
    }

    /// Checks that the peers which NATS may choose can take one more stream.
    pub async fn check_stream(&self, demand: Demand) -> Result<(), BackupError> {
        // NATS puts a single replica on the peer with the most free storage, and several on those with the fewest Raft groups.
        self.require(if demand.replicas == 1 { 1 } else { self.peers.count() }, demand.bytes).await
    }

    async fn require(&self, count: u32, bytes: u64) -> Result<(), BackupError> {
        let fits =
            self.is_ample || self.peers.have_space(self.target, count, with_margin(bytes), true).await?;
        if fits { Ok(()) } else { Err(self.no_space_error(count, bytes)) }
    }

    fn no_space_error(&self, count: u32, bytes: u64) -> BackupError {
        let bytes = format_bytes(with_margin(bytes));
        let reason = match (count, self.peers.count()) {
            (_, 1) => format!("it needs {bytes}, and the server has less free storage (max_file_store)"),
            (1, _) => {
                format!(
                    "it needs {bytes} on one peer, and no peer has that much free storage (max_file_store)"
                )
            }
            _ => format!(
                "it needs {bytes} on each of {count} peers, and fewer have that much free storage (max_file_store)"
            ),
        };
        BackupError::NoSpace { url: self.target.url(), reason }
    }
}

/// A peer that is left without free storage stops all its streams.
fn with_margin(bytes: u64) -> u64 {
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
