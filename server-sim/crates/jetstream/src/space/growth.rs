//! Checks that additional replicas of existing streams fit into the account and onto the peers.

use super::demand::{Charge, SLACK, USAGE_DELAY, check_charges, with_margin};
use super::error::SpaceError;
use super::peers::Peers;
use super::probe::{POLL_INTERVAL, Probe};
use crate::account::{AccountLimits, format_bytes};
use crate::log::replica_status::ReplicaStatus;
use hstream_store::StoreError;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// A stream and the replica count that it is to have.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Growth<'a> {
    pub status: &'a ReplicaStatus,
    /// A stream that has at least this many replicas stays unchanged.
    pub wanted: u32,
}

impl Growth<'_> {
    fn replicas(&self) -> u32 {
        u32::try_from(self.status.configured).unwrap_or(u32::MAX)
    }

    fn is_growing(&self) -> bool {
        self.wanted > self.replicas()
    }

    /// The bytes of the present replicas, once all of them are complete.
    fn stored(&self) -> u64 {
        self.status.bytes.saturating_mul(self.status.configured)
    }

    fn charge(&self, account: &Map<String, Value>) -> Charge {
        let replicas = self.wanted.max(self.replicas());
        let stored = self.stored();
        let total = self.status.bytes.saturating_mul(replicas.into());
        let has_tiers = AccountLimits::of(account, replicas).is_none_or(|limits| limits.tier.is_some());
        if has_tiers && self.is_growing() {
            // The stream moves to another tier with all its replicas.
            Charge { replicas, bytes: total, streams: 1, stored: 0 }
        } else {
            Charge { replicas, bytes: total.saturating_sub(stored), streams: 0, stored }
        }
    }
}

/// Checks that the account and the peers can take the additional replicas.
///
/// `streams` should include the store's unchanged streams. NATS does not report the bytes of replicas that it has yet
/// to copy, so they are counted from there.
pub(crate) async fn check_growth(probe: &Probe, streams: &[Growth<'_>]) -> Result<(), SpaceError> {
    let growing = || streams.iter().filter(|stream| stream.is_growing());
    let Some(wanted) = growing().map(|stream| stream.wanted).max() else { return Ok(()) };
    // A standalone server refuses more replicas by itself.
    if !probe.is_clustered() {
        return Ok(());
    }
    wait_for_account(probe, streams).await?;
    if growing().map(|stream| stream.status.bytes).sum::<u64>() < SLACK {
        return Ok(());
    }
    if !probe.is_permitted().await? {
        tracing::warn!(
            "adding replicas without checking the free storage of the NATS peers, which needs the permission $JS.API.STREAM.DELETE.*"
        );
        return Ok(());
    }
    check_peers(probe, streams, wanted).await?;
    // Measuring the peers takes seconds, in which appends and other nodes may have used the space.
    wait_for_account(probe, streams).await
}

/// Checks the account, allowing for the time in which it still reports data that was removed.
async fn wait_for_account(probe: &Probe, streams: &[Growth<'_>]) -> Result<(), SpaceError> {
    let deadline = Instant::now() + USAGE_DELAY;
    loop {
        match check_account(&probe.account().await?, streams) {
            Err(_) if Instant::now() < deadline => probe.pause(POLL_INTERVAL).await?,
            checked => return checked.map_err(SpaceError::NoSpace),
        }
    }
}

fn check_account(account: &Map<String, Value>, streams: &[Growth<'_>]) -> Result<(), String> {
    check_charges(account, streams.iter().map(|stream| stream.charge(account)), "more")
}

async fn check_peers(probe: &Probe, streams: &[Growth<'_>], wanted: u32) -> Result<(), SpaceError> {
    let peers = Peers::find(probe, wanted).await?;
    // NATS refuses the replicas by itself.
    if peers.count() < wanted {
        return Ok(());
    }
    if peers.running.len() < wanted as usize {
        let text =
            format!("the free storage of {} is unknown; start that NATS peer first", peers.away.join(", "));
        return Err(StoreError::Unreachable(text).into());
    }
    peers.refresh_usage(probe).await?;
    let reported = probe.account().await?.get("storage").and_then(Value::as_u64).unwrap_or(0);
    let uncopied = streams.iter().map(Growth::stored).sum::<u64>().saturating_sub(reported);
    let gains = gains(&peers.running, streams);
    for gain in gains.values().collect::<BTreeSet<_>>().into_iter().rev() {
        let bytes = with_margin(gain.saturating_add(uncopied));
        let Some(suitable) = peers.with_space(probe, bytes).await? else {
            // Smaller amounts fit, too.
            return Ok(());
        };
        let full = gains.iter().filter(|(peer, needed)| *needed == gain && !suitable.contains(peer));
        let full: Vec<&str> = full.map(|(peer, _)| peer.as_str()).collect();
        if !full.is_empty() {
            let bytes = format_bytes(bytes);
            let full = full.join(", ");
            return Err(SpaceError::NoSpace(format!(
                "it needs {bytes} on {full}, where less storage is free (max_file_store)"
            )));
        }
    }
    Ok(())
}

/// The bytes that each peer can gain. NATS ignores free storage when it chooses the peers of additional replicas, so
/// each peer must have space for all streams that it does not hold yet.
fn gains<'a>(peers: &'a [String], streams: &[Growth<'_>]) -> BTreeMap<&'a String, u64> {
    let gain = |peer: &String| {
        let gained =
            streams.iter().filter(|stream| stream.is_growing() && !stream.status.servers.contains(peer));
        gained.map(|stream| stream.status.bytes).sum::<u64>()
    };
    peers.iter().map(|peer| (peer, gain(peer))).filter(|(_, gain)| *gain > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const MIB: u64 = 1 << 20;

    fn stream(replicas: u32, mib: u64, leader: &str) -> ReplicaStatus {
        let info = json!({ "config": { "num_replicas": replicas }, "state": { "bytes": mib * MIB }, "cluster": { "leader": leader } });
        ReplicaStatus::of(info.as_object().unwrap())
    }

    fn usage(used: u64, limit: u64) -> Value {
        json!({ "storage": used * MIB, "limits": { "max_storage": limit * MIB } })
    }

    /// Each stream is given by its replicas, the wanted ones and its size.
    fn check(account: &Value, streams: &[(u32, u32, u64)]) -> Result<(), String> {
        let statuses: Vec<_> =
            streams.iter().map(|&(replicas, wanted, mib)| (stream(replicas, mib, "a"), wanted)).collect();
        let streams: Vec<_> =
            statuses.iter().map(|(status, wanted)| Growth { status, wanted: *wanted }).collect();
        check_account(account.as_object().unwrap(), &streams)
    }

    #[test]
    fn only_the_additional_replicas_are_charged() {
        assert_eq!(check(&usage(24, 80), &[(1, 3, 23)]), Ok(()));
        assert_eq!(
            check(&usage(24, 80), &[(1, 3, 24)]).unwrap_err(),
            "it needs 48.0 MiB more, and the account has 46.0 MiB free (limit 80.0 MiB, used 24.0 MiB, reserved for leases and \
             trims 10.0 MiB)"
        );
    }

    #[test]
    fn replicas_that_are_still_being_copied_count_as_used() {
        assert_eq!(check(&usage(30, 80), &[(1, 3, 15), (1, 0, 15)]), Ok(()));
        assert!(check(&usage(30, 80), &[(1, 3, 15), (3, 0, 15)]).unwrap_err().contains("used 60.0 MiB"));
    }

    #[test]
    fn a_stream_moves_to_another_tier_with_all_its_replicas() {
        // The full tier R1 gains nothing.
        let account = json!({ "tiers": { "R1": usage(80, 80), "R3": usage(30, 80) } });
        assert_eq!(check(&account, &[(1, 3, 60), (1, 0, 20)]), Ok(()));
        assert!(check(&account, &[(1, 3, 61)]).unwrap_err().contains("needs 183.0 MiB more, and tier R3"));
        assert!(check(&account, &[(1, 2, 1)]).unwrap_err().contains("no tier R2"));
    }

    #[test]
    fn a_peer_gains_the_growing_streams_that_it_does_not_hold() {
        let peers = ["a", "b", "c"].map(str::to_owned);
        let (first, second, unchanged) = (stream(1, 5, "a"), stream(1, 2, "b"), stream(1, 9, "b"));
        let streams =
            [(&first, 3), (&second, 3), (&unchanged, 0)].map(|(status, wanted)| Growth { status, wanted });
        assert_eq!(Vec::from_iter(gains(&peers, &streams).into_values()), [2 * MIB, 5 * MIB, 7 * MIB]);
        assert_eq!(Vec::from_iter(gains(&peers, &streams[..1]).into_keys()), ["b", "c"]);
    }
}
