//! Contacts the seeds for the lifetime of the node: frequently at first, then periodically.

use super::backoff::seed_delay;
use super::error::GossipError;
use super::push_pull::{SyncClient, SyncError, SyncOutcome};
use crate::{MemberState, Members, NodeId, Seed};
use futures::future::join_all;
use hstream_store::{LogThrottle, background};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long [`join`] waits for seeds that do not answer.
const FIRST_ROUND_TIMEOUT: Duration = Duration::from_secs(2);
/// How long [`join`] waits for a previous run of this node at another address to be declared dead.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout of a DNS lookup.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of addresses tried per name.
const MAX_ADDRESSES: usize = 16;

/// The status of a seed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeedStatus {
    /// The seed as configured, with its port.
    pub seed: String,
    /// The live nodes at the seed's addresses, possibly including this one. Empty while none is reachable.
    pub nodes: Vec<NodeId>,
    /// The error of the last attempt.
    pub trouble: Option<String>,
    tries: u32,
    fatal_error: Option<GossipError>,
    /// The address at which the cluster still lists another run of this node as alive.
    predecessor: Option<SocketAddr>,
}

/// Spawns one search task per seed.
pub(super) fn search_seeds(
    seeds: &[Seed],
    sync_client: &Arc<SyncClient>,
    members: &watch::Receiver<Members>,
    stop: &CancellationToken,
    rng: &mut StdRng,
) -> watch::Receiver<Vec<SeedStatus>> {
    let unknown = |seed: &Seed| SeedStatus {
        seed: seed.to_string(),
        nodes: Vec::new(),
        trouble: None,
        tries: 0,
        fatal_error: None,
        predecessor: None,
    };
    let (statuses, view) = watch::channel(seeds.iter().map(unknown).collect());
    let statuses = Arc::new(statuses);
    for (position, seed) in seeds.iter().enumerate() {
        let search = SeedSearch {
            seed: seed.clone(),
            position,
            sync_client: sync_client.clone(),
            members: members.clone(),
            statuses: statuses.clone(),
            rng: StdRng::seed_from_u64(rng.random()),
            notice: LogThrottle::default(),
        };
        let stop = stop.clone();
        background::spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = search.run() => {}
            }
        });
    }
    view
}

/// Waits until a seed is reached, or until all seeds turn out to be unreachable.
///
/// # Errors
/// [`GossipError`] if this node must not join.
pub(super) async fn join(
    mut statuses: watch::Receiver<Vec<SeedStatus>>,
    me: NodeId,
    stop: &CancellationToken,
) -> Result<(), GossipError> {
    let started = Instant::now();
    loop {
        let waited = started.elapsed();
        if let Some(outcome) = join_outcome(&statuses.borrow_and_update(), me, waited) {
            return outcome;
        }
        let next = if waited < FIRST_ROUND_TIMEOUT { FIRST_ROUND_TIMEOUT } else { PREDECESSOR_TIMEOUT };
        tokio::select! {
            () = stop.cancelled() => return Err(GossipError::Stopped),
            _ = statuses.changed() => {}
            () = tokio::time::sleep_until(started + next) => {}
        }
    }
}

/// Returns the result of joining after `waited`, or `None` while it is undecided.
fn join_outcome(seeds: &[SeedStatus], me: NodeId, waited: Duration) -> Option<Result<(), GossipError>> {
    let fatal_errors = || seeds.iter().filter_map(|seed| seed.fatal_error.as_ref());
    if let Some(duplicate) =
        fatal_errors().find(|fatal_error| matches!(fatal_error, GossipError::DuplicateId { .. }))
    {
        return Some(Err(duplicate.clone()));
    }
    if seeds.iter().any(|seed| seed.nodes.iter().any(|node| *node != me)) {
        return Some(Ok(()));
    }
    if waited < FIRST_ROUND_TIMEOUT && seeds.iter().any(|seed| seed.tries == 0) {
        return None;
    }
    if let Some(stranger) = fatal_errors().next() {
        return Some(Err(stranger.clone()));
    }
    match seeds.iter().find_map(|seed| seed.predecessor) {
        Some(_) if waited < PREDECESSOR_TIMEOUT => None,
        Some(address) => Some(Err(GossipError::IdLives { id: me, address })),
        None => Some(Ok(())),
    }
}

/// The search for one seed.
struct SeedSearch {
    seed: Seed,
    position: usize,
    sync_client: Arc<SyncClient>,
    members: watch::Receiver<Members>,
    statuses: Arc<watch::Sender<Vec<SeedStatus>>>,
    rng: StdRng,
    notice: LogThrottle,
}

impl SeedSearch {
    async fn run(mut self) {
        let mut failures = 0;
        loop {
            let found = self.poll_seed().await;
            failures = if found { 0_u32 } else { failures.saturating_add(1) };
            tokio::time::sleep(seed_delay(failures, &mut self.rng)).await;
        }
    }

    /// Contacts the seed. Returns true if a node is there.
    async fn poll_seed(&mut self) -> bool {
        let mut nodes = Vec::new();
        let mut trouble = None;
        let mut fatal_error = None;
        let mut predecessor = None;
        match self.resolve().await {
            Err(reason) => trouble = Some(reason),
            Ok(addresses) => {
                let visits = addresses.into_iter().map(|address| self.sync(address));
                for (address, outcome) in join_all(visits).await {
                    match outcome {
                        Ok(node) => nodes.push(node),
                        Err(failure) => {
                            fatal_error = fatal_error.or(failure.fatal_error(address, &self.sync_client.me));
                            if let SyncError::IdLives(address) = &failure {
                                predecessor = Some(*address);
                            }
                            trouble = Some(failure.to_string());
                        }
                    }
                }
            }
        }
        if let Some(trouble) = &trouble
            && nodes.is_empty()
            && let Some(times) = self.notice.due()
        {
            let seed = &self.seed;
            tracing::info!("cannot join through seed {seed}: {trouble}{times}");
        }
        let found = !nodes.is_empty();
        nodes.sort_unstable();
        self.statuses.send_if_modified(|statuses| {
            let Some(status) = statuses.get_mut(self.position) else { return false };
            let tries = status.tries.saturating_add(1);
            let news =
                SeedStatus { seed: status.seed.clone(), nodes, trouble, tries, fatal_error, predecessor };
            let first = status.tries == 0;
            let changed = SeedStatus { tries, ..status.clone() } != news;
            *status = news;
            first || changed
        });
        found
    }

    async fn resolve(&self) -> Result<Vec<SocketAddr>, String> {
        let found = tokio::time::timeout(RESOLVE_TIMEOUT, self.seed.resolve()).await;
        let mut addresses = match found {
            Ok(Ok(addresses)) => addresses,
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => return Err(format!("its name was not resolved within {RESOLVE_TIMEOUT:?}")),
        };
        addresses.sort_unstable();
        addresses.dedup();
        addresses.truncate(MAX_ADDRESSES);
        if addresses.is_empty() { Err("its name has no address".to_owned()) } else { Ok(addresses) }
    }

    async fn sync(&self, address: SocketAddr) -> (SocketAddr, Result<NodeId, SyncError>) {
        let known = self.members.borrow().nodes.values().find_map(|member| {
            let lives = matches!(member.state, MemberState::Alive | MemberState::Suspect);
            let other = member.id != self.sync_client.me.run().id;
            (lives && other && member.internal == address).then_some(member.id)
        });
        if let Some(node) = known {
            return (address, Ok(node));
        }
        let outcome = self.sync_client.sync(address).await.map(|visit| match visit {
            SyncOutcome::Done(peer) => peer.run.id,
            SyncOutcome::OwnAddress => self.sync_client.me.run().id,
        });
        (address, outcome)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: NodeId = NodeId(1);

    fn seed(tries: u32, nodes: &[u32]) -> SeedStatus {
        SeedStatus {
            seed: "a:1".to_owned(),
            nodes: nodes.iter().map(|id| NodeId(*id)).collect(),
            trouble: None,
            tries,
            fatal_error: None,
            predecessor: None,
        }
    }

    fn stranger() -> GossipError {
        GossipError::Stranger {
            address: SocketAddr::from(([10, 0, 0, 1], 1)),
            id: NodeId(7),
            difference: "uses another store".to_owned(),
        }
    }

    #[test]
    fn join_succeeds_once_another_node_knows_the_joiner() {
        let early = Duration::from_millis(1);
        assert_eq!(join_outcome(&[seed(0, &[]), seed(1, &[2])], ME, early), Some(Ok(())));
        let refused = SeedStatus { fatal_error: Some(stranger()), ..seed(1, &[]) };
        assert_eq!(join_outcome(&[refused, seed(1, &[2])], ME, early), Some(Ok(())));
    }

    #[test]
    fn absent_seeds_delay_the_join_for_the_first_round_only() {
        let seeds = [seed(1, &[1]), seed(0, &[])];
        assert_eq!(join_outcome(&seeds, ME, Duration::ZERO), None);
        assert_eq!(join_outcome(&seeds, ME, FIRST_ROUND_TIMEOUT), Some(Ok(())));
        assert_eq!(join_outcome(&[seed(1, &[1]), seed(1, &[])], ME, Duration::ZERO), Some(Ok(())));
    }

    #[test]
    fn join_fails_if_all_other_seeds_refuse_the_node() {
        let refused = SeedStatus { fatal_error: Some(stranger()), ..seed(1, &[]) };
        let seeds = [seed(1, &[1]), refused];
        assert_eq!(join_outcome(&seeds, ME, Duration::ZERO), Some(Err(stranger())));
    }

    #[test]
    fn duplicate_id_fails_the_join_even_if_another_seed_accepts() {
        let address = SocketAddr::from(([10, 0, 0, 1], 1));
        let duplicate = GossipError::DuplicateId { id: ME, address };
        let refused = SeedStatus { fatal_error: Some(duplicate.clone()), ..seed(1, &[]) };
        assert_eq!(join_outcome(&[seed(1, &[2]), refused], ME, Duration::ZERO), Some(Err(duplicate)));
    }

    #[test]
    fn join_waits_for_a_live_predecessor_until_the_timeout() {
        let address = SocketAddr::from(([10, 0, 0, 1], 1));
        let seeds = [SeedStatus { predecessor: Some(address), ..seed(3, &[]) }];
        assert_eq!(join_outcome(&seeds, ME, FIRST_ROUND_TIMEOUT), None);
        let outcome = join_outcome(&seeds, ME, PREDECESSOR_TIMEOUT);
        assert_eq!(outcome, Some(Err(GossipError::IdLives { id: ME, address })));
    }
}
