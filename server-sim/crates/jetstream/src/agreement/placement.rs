//! Starts walks on distinct replicas.
//!
//! NATS places a consumer on a random replica and names it in the response. Creations are therefore repeated until one
//! lands on a new peer. A frozen peer never responds, so further creations start while earlier ones are pending.

use super::Replicas;
use super::walk::{Selection, Walk};
use crate::log::responses::ApiFailure;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

/// Time without a response after which another creation starts, and the pause after a failed one.
const HEDGE_DELAY: Duration = Duration::from_millis(150);
/// Maximum number of pending creations.
const MAX_PENDING: usize = 8;
/// After this many surplus consumers in a row, the other peers are probably down, so creations slow down.
const MAX_SURPLUS_STREAK: u32 = 16;

/// Yields one walk for each replica that responds.
pub struct Placement<'a> {
    replicas: &'a Replicas,
    selection: &'a Selection,
    /// The peers that need no walk.
    pub taken: BTreeSet<String>,
    /// The reason of the last failed creation.
    pub failure: Option<String>,
    pending: FuturesUnordered<BoxFuture<'a, Result<Walk, ApiFailure>>>,
    /// When the next creation starts, unless a response comes first.
    next_creation: Instant,
    surplus_streak: u32,
}

impl<'a> Placement<'a> {
    pub fn new(replicas: &'a Replicas, selection: &'a Selection) -> Placement<'a> {
        Placement {
            replicas,
            selection,
            taken: BTreeSet::new(),
            failure: None,
            pending: FuturesUnordered::new(),
            next_creation: Instant::now(),
            surplus_streak: 0,
        }
    }

    /// Returns a walk on a peer that is not taken. It never resolves if there is none. Cancelling it loses nothing.
    pub async fn next(&mut self) -> Walk {
        loop {
            if Instant::now() >= self.next_creation {
                if self.pending.len() < MAX_PENDING {
                    self.pending.push(Box::pin(Walk::create(self.replicas, self.selection)));
                }
                self.next_creation = Instant::now() + HEDGE_DELAY;
            }
            let created = tokio::select! {
                Some(created) = self.pending.next() => created,
                () = sleep_until(self.next_creation) => continue,
            };
            match created {
                Ok(walk) if self.taken.insert(walk.peer.clone()) => {
                    self.surplus_streak = 0;
                    self.next_creation = Instant::now();
                    return walk;
                }
                Ok(_) if self.surplus_streak < MAX_SURPLUS_STREAK => {
                    self.surplus_streak += 1;
                    self.next_creation = Instant::now();
                }
                Ok(_) => {}
                Err(failure) => self.failure = Some(failure.to_string()),
            }
        }
    }
}

impl Replicas {
    /// Starts a walk on one peer.
    ///
    /// # Errors
    /// The reason why no consumer was created there in time.
    pub async fn walk_on(&self, peer: &str, selection: &Selection) -> Result<Walk, String> {
        let mut placement = Placement::new(self, selection);
        let deadline = Instant::now() + self.timeout;
        while let Ok(walk) = timeout_at(deadline, placement.next()).await {
            if walk.peer == peer {
                return Ok(walk);
            }
        }
        Err(placement.failure.unwrap_or_else(|| "the peer does not answer".to_owned()))
    }
}
