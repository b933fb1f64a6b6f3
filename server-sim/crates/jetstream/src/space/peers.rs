//! Finds the NATS peers and their free storage.

use super::error::SpaceError;
use super::probe::{POLL_INTERVAL, Probe, REQUEST_TIMEOUT, Refusal};
use crate::account::AccountLimits;
use hstream_store::StoreError;
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of replicas that NATS supports.
const MAX_REPLICAS: u32 = 5;
/// Time for a running peer to answer a heartbeat of a new stream, which comes every second.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);
/// Peers report their usage every 10 s, and within a second after a reservation has changed.
const REPORT_DELAY: Duration = Duration::from_millis(1250);

/// The peers of a cluster, five at most. A standalone server has none.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    pub running: Vec<String>,
    pub away: Vec<String>,
}

impl Peers {
    /// Finds at least as many peers as `replicas`.
    pub async fn find(probe: &Probe, replicas: u32) -> Result<Peers, SpaceError> {
        if !probe.is_clustered() {
            return Ok(Peers::default());
        }
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let (peers, has_offline) = Peers::of_largest_probe(probe, replicas).await?;
            // NATS can refuse to use an offline peer for a short time. The probe then leaves that peer out.
            if !has_offline || !peers.away.is_empty() || Instant::now() >= deadline {
                return Ok(peers);
            }
            probe.pause(REPORT_DELAY).await?;
        }
    }

    /// Returns the peers of the largest probe that NATS places, and whether it refused a larger one because of an
    /// offline peer.
    async fn of_largest_probe(probe: &Probe, replicas: u32) -> Result<(Peers, bool), SpaceError> {
        let mut has_offline = false;
        for count in (replicas.max(2)..=MAX_REPLICAS).rev() {
            let Some(refusal) = probe.create(count, None).await? else {
                return Ok((Peers::of_probe(probe).await?, has_offline));
            };
            has_offline |= matches!(refusal, Refusal::PeerOffline);
        }
        Ok((Peers::default(), has_offline))
    }

    /// Returns the peers of the existing probe, and deletes it.
    async fn of_probe(probe: &Probe) -> Result<Peers, SpaceError> {
        let peers = Peers::joined(probe).await;
        probe.delete().await?;
        peers
    }

    async fn joined(probe: &Probe) -> Result<Peers, SpaceError> {
        let began = Instant::now();
        let mut elected = None;
        loop {
            let info = probe.info().await?;
            let leader =
                info.pointer("/cluster/leader").and_then(Value::as_str).filter(|name| !name.is_empty());
            if let Some(leader) = leader {
                let led = elected.get_or_insert_with(Instant::now).elapsed();
                let peers = Peers::recently_active(&info, leader, led);
                if peers.away.is_empty() || led >= JOIN_TIMEOUT {
                    return Ok(peers);
                }
            } else if began.elapsed() >= REQUEST_TIMEOUT {
                return Err(
                    StoreError::Unreachable(format!("the stream {} gets no leader", probe.stream())).into()
                );
            }
            probe.pause(POLL_INTERVAL).await?;
        }
    }

    /// Splits the peers of a stream by whether its leader has heard from them `within` this time. In a new stream NATS
    /// 2.12 reports a dead peer as current, and as last active when the stream was created.
    fn recently_active(info: &Value, leader: &str, within: Duration) -> Peers {
        let mut peers = Peers { running: vec![leader.to_owned()], away: Vec::new() };
        for replica in info.pointer("/cluster/replicas").and_then(Value::as_array).into_iter().flatten() {
            let silent = Duration::from_nanos(replica.get("active").and_then(Value::as_u64).unwrap_or(0));
            let list =
                if !silent.is_zero() && silent < within / 2 { &mut peers.running } else { &mut peers.away };
            list.extend(replica.get("name").and_then(Value::as_str).map(str::to_owned));
        }
        peers.running.sort();
        peers
    }

    /// The number of servers, running or not.
    pub fn count(&self) -> u32 {
        u32::try_from(self.running.len() + self.away.len()).unwrap_or(MAX_REPLICAS).max(1)
    }

    /// Whether `count` servers each have `bytes` of free storage. Returns `unknown` if the account may not reserve that
    /// much but the servers can hold the amount that it may reserve.
    pub(super) async fn have_space(
        &self,
        probe: &Probe,
        count: u32,
        bytes: u64,
        unknown: bool,
    ) -> Result<bool, SpaceError> {
        self.refresh_usage(probe).await?;
        match self.reserve(probe, count, bytes).await? {
            Ok(is_whole) => probe.delete().await.map(|()| is_whole || unknown),
            Err(Refusal::NoSpace) => Ok(false),
            Err(Refusal::PeerOffline | Refusal::Other) => Ok(unknown),
        }
    }

    /// Returns the peers that have `bytes` of free storage, or `None` if NATS finds no peer that has less. Call
    /// [`Peers::refresh_usage`] first.
    pub(super) async fn with_space(
        &self,
        probe: &Probe,
        bytes: u64,
    ) -> Result<Option<Vec<String>>, SpaceError> {
        let mut is_short = false;
        for count in (1..=self.count()).rev() {
            match self.reserve(probe, count, bytes).await? {
                Ok(_) if is_short => {
                    let Peers { running, away } = Peers::of_probe(probe).await?;
                    return Ok(Some([running, away].concat()));
                }
                Ok(_) => return probe.delete().await.map(|()| None),
                Err(refusal) => is_short |= matches!(refusal, Refusal::NoSpace),
            }
        }
        Ok(is_short.then(Vec::new))
    }

    /// Makes the peers report their usage to the leader of the NATS cluster.
    pub(super) async fn refresh_usage(&self, probe: &Probe) -> Result<(), SpaceError> {
        if self.count() > 1 {
            if probe.create(self.count(), Some(1)).await?.is_none() {
                probe.delete().await?;
            }
            probe.pause(REPORT_DELAY).await?;
        }
        Ok(())
    }

    /// Creates a probe that reserves `bytes` on `count` servers, or as much as the account may reserve. Returns whether
    /// that is the whole amount.
    async fn reserve(
        &self,
        probe: &Probe,
        count: u32,
        mut bytes: u64,
    ) -> Result<Result<bool, Refusal>, SpaceError> {
        let Some(allowance) = AccountLimits::of(&probe.account().await?, count) else {
            return Ok(Err(Refusal::Other));
        };
        if self.count() == 1 {
            // A standalone server compares `max_bytes` only with other reservations, not with its usage.
            bytes += allowance.used.saturating_sub(allowance.reserved);
        }
        let asked = bytes.min(allowance.max_reservation.unwrap_or(u64::MAX)).max(1);
        Ok(probe.create(count, Some(asked)).await?.map_or(Ok(asked == bytes), Err))
    }
}
