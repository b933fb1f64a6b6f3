//! Spreads restored lanes with one replica over the peers.
//!
//! NATS puts all of them on the peer with the most free storage. A lane is moved as in `log::placement`: it gets more
//! replicas, the chosen peer becomes its leader, and the other replicas are dropped. Here the lane has data, so the
//! replicas are verified first.

use super::error::BackupError;
use super::replicas;
use super::target::{POLL_INTERVAL, REQUEST_TIMEOUT, Target};
use crate::log::lane::{Lane, LaneId};
use crate::log::replica_status::ReplicaStatus;
use crate::space::{Demand, PeerSpace, Peers, SpaceError, check_account};
use std::collections::BTreeMap;
use tokio::time::Instant;

/// The peers of the lanes with one replica.
pub(super) struct Placement<'a> {
    target: &'a Target,
    peers: &'a Peers,
    space: &'a PeerSpace<'a>,
    /// Replicas that a lane has while it moves.
    replicas: u32,
    /// The peer of each stream.
    holders: BTreeMap<String, String>,
    /// Whether all peers are known to be up, which a lane needs to get its additional replicas.
    may_move: bool,
}

impl<'a> Placement<'a> {
    pub fn new(target: &'a Target, peers: &'a Peers, space: &'a PeerSpace<'a>, replicas: u32) -> Self {
        let may_move = replicas > 1 && peers.away.is_empty();
        Placement { target, peers, space, replicas, holders: BTreeMap::new(), may_move }
    }

    /// Records the peers that did not complete a replica.
    pub fn note_lacking(&mut self, peers: &[String]) {
        self.may_move &= peers.is_empty();
    }

    /// Moves a lane to a peer with the fewest lanes. Does nothing if a peer is down or the additional replicas do not
    /// fit.
    pub async fn spread(&mut self, id: LaneId, bytes: u64, last_seq: u64) -> Result<(), BackupError> {
        if id.replicas != 1 || self.peers.count() < 2 {
            return Ok(());
        }
        let lane = Lane::new(self.target.connection.name(), id, self.target.jetstream.clone());
        let mut peer = self.settled(&lane, 1).await?.leader.unwrap_or_default();
        self.holders.remove(&lane.stream);
        let is_crowded = self.peers.running.iter().any(|other| self.lanes_on(other) < self.lanes_on(&peer));
        if is_crowded && self.may_move && self.has_space(bytes).await? {
            peer = self.move_lane(&lane, last_seq).await?;
        }
        self.holders.insert(lane.stream.clone(), peer);
        Ok(())
    }

    /// Checks that no peer has failed with its lanes since they were restored.
    pub async fn check_reachable(&self) -> Result<(), BackupError> {
        for (stream, peer) in &self.holders {
            if let Err(error) = self.target.unless_stopped(self.target.info(stream)).await? {
                let reason =
                    format!("its only replica is on {peer}, which does not answer any more ({error})");
                return Err(BackupError::NotTaken { stream: stream.clone(), reason });
            }
        }
        Ok(())
    }

    fn lanes_on(&self, peer: &str) -> usize {
        self.holders.values().filter(|holder| *holder == peer).count()
    }

    /// A warning if the lanes are not spread evenly.
    pub fn warning(&self) -> Option<String> {
        let lanes: BTreeMap<_, _> =
            self.peers.running.iter().map(|peer| (peer, self.lanes_on(peer))).collect();
        let fewest = lanes.values().min()?;
        let max = lanes.values().max()?;
        let counts: Vec<String> = lanes.iter().map(|(peer, lanes)| format!("{lanes} on {peer}")).collect();
        (max - fewest > 1).then(|| {
            format!(
                "the NATS streams with one replica are not spread evenly ({}); to move them see \"Streams with one replica\" in \
                 docs/reference/server/jetstream.md",
                counts.join(", ")
            )
        })
    }

    async fn has_space(&self, bytes: u64) -> Result<bool, BackupError> {
        let demand = Demand { replicas: self.replicas, bytes };
        if check_account(&self.target.account().await?, &[demand]).is_err() {
            return Ok(false);
        }
        match self.space.check_stream(demand).await {
            Err(SpaceError::NoSpace(_)) => Ok(false),
            outcome => self.target.checked(outcome).map(|()| true),
        }
    }

    /// Returns the peer that has the lane afterwards.
    async fn move_lane(&mut self, lane: &Lane, last_seq: u64) -> Result<String, BackupError> {
        self.scale(lane, self.replicas).await?;
        let lacking =
            replicas::verify(self.target, self.peers, &lane.stream, self.replicas, last_seq).await?;
        self.note_lacking(&lacking);
        if !lacking.is_empty() {
            let reason = format!("it was not copied to {}", lacking.join(", "));
            return Err(BackupError::NotTaken { stream: lane.stream.clone(), reason });
        }
        let ReplicaStatus { leader, servers, .. } = self.settled(lane, self.replicas).await?;
        let best = servers.iter().min_by_key(|peer| (self.lanes_on(peer), leader.as_ref() != Some(*peer)));
        if let Some(best) = best.filter(|best| leader.as_ref() != Some(*best)) {
            // If another peer leads, the lane ends up there, and the warning reports it.
            self.target.unless_stopped(lane.lead(best)).await?;
        }
        self.scale(lane, 1).await?;
        Ok(self.settled(lane, 1).await?.leader.unwrap_or_default())
    }

    async fn scale(&self, lane: &Lane, replicas: u32) -> Result<(), BackupError> {
        let what = format!("moving the stream {}", lane.stream);
        let verb = format!("STREAM.UPDATE.{}", lane.stream);
        self.target.request(&what, &verb, &lane.config(replicas)).await.map(|_| ())
    }

    /// Waits until the lane has a leader and this number of replicas.
    async fn settled(&self, lane: &Lane, replicas: u32) -> Result<ReplicaStatus, BackupError> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            match lane.replica_status().await {
                Ok(replica_status)
                    if replica_status.leader.is_some() && replica_status.copies == replicas as usize =>
                {
                    return Ok(replica_status);
                }
                _ if Instant::now() < deadline => self.target.pause(POLL_INTERVAL).await?,
                _ => {
                    let reason =
                        format!("it has no leader with {replicas} replicas after {REQUEST_TIMEOUT:?}");
                    return Err(BackupError::NotTaken { stream: lane.stream.clone(), reason });
                }
            }
        }
    }
}
