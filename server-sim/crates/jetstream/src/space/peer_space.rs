//! Compares the streams of a restore with the free storage of the peers.

use super::demand::{Demand, with_margin};
use super::error::SpaceError;
use super::peers::Peers;
use super::probe::Probe;
use crate::account::format_bytes;

/// The free storage of the peers during a restore.
pub(crate) struct PeerSpace<'a> {
    probe: &'a Probe,
    peers: &'a Peers,
    /// Each peer could take a replica of every stream, so the placement does not matter.
    is_ample: bool,
}

impl<'a> PeerSpace<'a> {
    /// Checks that there is a placement with which the peers can take these streams.
    pub async fn check(probe: &'a Probe, peers: &'a Peers, demands: &[Demand]) -> Result<Self, SpaceError> {
        let count = peers.count();
        let once = demands.iter().map(|demand| demand.bytes).sum::<u64>();
        let (everywhere, placed): (Vec<Demand>, Vec<Demand>) =
            demands.iter().partition(|demand| demand.replicas >= count);
        let is_ample = peers.have_space(probe, count, with_margin(once), placed.is_empty()).await?;
        let space = PeerSpace { probe, peers, is_ample };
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
            if peers.have_space(probe, sharing, with_margin(share(sharing)), true).await? {
                return Ok(space);
            }
        }
        Err(space.no_space_error(count, share(count)))
    }

    /// Checks that the peers which NATS may choose can take one more stream.
    pub async fn check_stream(&self, demand: Demand) -> Result<(), SpaceError> {
        // NATS puts a single replica on the peer with the most free storage, and several on those with the fewest Raft
        // groups.
        self.require(if demand.replicas == 1 { 1 } else { self.peers.count() }, demand.bytes).await
    }

    async fn require(&self, count: u32, bytes: u64) -> Result<(), SpaceError> {
        let fits =
            self.is_ample || self.peers.have_space(self.probe, count, with_margin(bytes), true).await?;
        if fits { Ok(()) } else { Err(self.no_space_error(count, bytes)) }
    }

    fn no_space_error(&self, count: u32, bytes: u64) -> SpaceError {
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
        SpaceError::NoSpace(reason)
    }
}
