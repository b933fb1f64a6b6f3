//! Walks replicas concurrently until enough of them have answered.

use super::Replicas;
use super::listing::Listing;
use super::placement::Placement;
use super::walk::{Selection, Step, Walk};
use crate::log::replica_status::ReplicaStatus;
use crate::log::responses::unreachable;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hstream_store::Result;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// How long a survey waits for further replicas once it could do without them.
const PATIENCE: Duration = Duration::from_secs(2);

/// The replicas that a survey asks. It needs a majority in both cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quorum {
    /// The others only if the majority disagrees.
    Majority,
    All,
}

/// One question to the replicas.
pub struct Survey<'a> {
    replicas: &'a Replicas,
    placement: Placement<'a>,
    through: u64,
    /// Whether a walk ends with its first message.
    is_first_only: bool,
    /// The number of replicas whose peers are not known to be offline.
    online: usize,
    /// The number of replicas that the caller reads itself.
    beside: usize,
    /// The peers whose walks have delivered all they have, but have not reached `through`.
    behind: BTreeSet<String>,
    listing: Listing,
}

impl<'a> Survey<'a> {
    pub fn new(
        replicas: &'a Replicas,
        status: &ReplicaStatus,
        selection: &'a Selection,
        through: u64,
    ) -> Self {
        Survey {
            replicas,
            placement: Placement::new(replicas, selection),
            through,
            is_first_only: false,
            online: status.servers.len().max(1),
            beside: 0,
            behind: BTreeSet::new(),
            listing: Listing::new(status.copies.max(1), through),
        }
    }

    /// Counts the replica on `peer` as having answered.
    pub fn beside(mut self, peer: &str) -> Self {
        self.placement.taken.insert(peer.to_owned());
        self.beside = 1;
        self
    }

    pub fn first_only(self) -> Self {
        Survey { is_first_only: true, ..self }
    }

    pub async fn run(self, quorum: Quorum) -> Result<Listing> {
        let replicas = self.replicas;
        let listing = self.collect(quorum).await?;
        if listing.is_disputed() {
            replicas.is_suspect.store(true, Ordering::Relaxed);
        }
        Ok(listing)
    }

    async fn collect(mut self, quorum: Quorum) -> Result<Listing> {
        let majority = self.listing.majority();
        let mut wanted = if quorum == Quorum::All { self.online.max(majority) } else { majority };
        let mut walks = FuturesUnordered::new();
        let mut last_progress = Instant::now();
        let mut sufficient_since: Option<Instant> = None;
        let mut failure = None;
        loop {
            let complete = self.beside + self.listing.complete_count();
            if complete >= wanted {
                if complete >= self.online || !self.listing.is_disputed() {
                    return Ok(self.listing);
                }
                wanted = self.online;
            }
            // A replica that is still being copied may take hours to reach `through`. It has what its leader had.
            let is_sufficient = complete > 0 && complete + self.behind.len() >= majority;
            if is_sufficient {
                sufficient_since.get_or_insert_with(Instant::now);
            }
            let deadline = match sufficient_since {
                Some(since) => since.max(last_progress) + PATIENCE,
                None => last_progress + self.replicas.timeout,
            };
            let needs_walk =
                self.placement.taken.len() < self.online.min(wanted + self.behind.len()).max(wanted);
            let (walk, step) = tokio::select! {
                biased;
                Some(stepped) = walks.next() => stepped,
                walk = self.placement.next(), if needs_walk => {
                    walks.push(step(walk));
                    continue;
                }
                () = self.replicas.pacer().sleep_until(deadline) => {
                    if sufficient_since.is_some() {
                        return Ok(self.listing);
                    }
                    let reason = failure.or(self.placement.failure.take());
                    return Err(self.no_majority(complete, reason));
                }
            };
            let is_message = match step {
                Ok(Step::Message(message)) => {
                    self.listing.add(walk.peer(), message);
                    true
                }
                Ok(Step::Pause) => false,
                Err(reason) => {
                    failure = Some(format!("{}: {reason}", walk.peer()));
                    // The next walk may land on this peer again.
                    self.placement.taken.remove(walk.peer());
                    continue;
                }
            };
            if is_message && !self.behind.contains(walk.peer()) {
                last_progress = Instant::now();
            }
            if (is_message && self.is_first_only) || (walk.is_drained && walk.position >= self.through) {
                self.behind.remove(walk.peer());
                self.listing.complete(walk.peer());
                continue;
            }
            if walk.is_drained {
                self.behind.insert(walk.peer().to_owned());
            }
            walks.push(self::step(walk));
        }
    }

    fn no_majority(&self, complete: usize, reason: Option<String>) -> hstream_store::StoreError {
        let what = format!("asking the replicas of {}", self.replicas.stream);
        let majority = self.listing.majority();
        let reason = reason.unwrap_or_else(|| "no answer in time".to_owned());
        unreachable(&what, &format!("{majority} must answer, and {complete} did ({reason})"))
    }
}

async fn step(mut walk: Walk) -> (Walk, Result<Step, String>) {
    let step = walk.step().await;
    (walk, step)
}
