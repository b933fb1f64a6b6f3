//! Starts walks on distinct replicas.
//!
//! NATS places a consumer on a random replica and names it in the response. Creations are therefore repeated until one
//! lands on a new peer.

use super::Replicas;
use super::walk::{Selection, Walk};
use crate::consumers::{Consumer, Creations};
use std::collections::BTreeSet;

/// After this many surplus consumers in a row, the other peers are probably down, so creations slow down.
const MAX_SURPLUS_STREAK: u32 = 16;

/// Yields one walk for each replica that responds.
pub struct Placement<'a> {
    selection: &'a Selection,
    /// The peers that need no walk.
    pub taken: BTreeSet<String>,
    /// The reason of the last failed creation.
    pub failure: Option<String>,
    creations: Creations<Consumer>,
    surplus_streak: u32,
}

impl<'a> Placement<'a> {
    pub fn new(replicas: &Replicas, selection: &'a Selection) -> Placement<'a> {
        Placement {
            selection,
            taken: BTreeSet::new(),
            failure: None,
            creations: replicas.consumers.creations(&replicas.stream, selection.consumer_config()),
            surplus_streak: 0,
        }
    }

    /// Returns a walk on a peer that is not taken. It never resolves if there is none. Cancelling it loses nothing.
    pub async fn next(&mut self) -> Walk {
        loop {
            match self.creations.next().await {
                Ok(consumer) if self.taken.insert(consumer.peer.clone()) => {
                    self.surplus_streak = 0;
                    self.creations.hurry();
                    return Walk::new(consumer, self.selection);
                }
                Ok(_) if self.surplus_streak < MAX_SURPLUS_STREAK => {
                    self.surplus_streak += 1;
                    self.creations.hurry();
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
        let placed = async {
            loop {
                let walk = placement.next().await;
                if walk.peer() == peer {
                    return walk;
                }
            }
        };
        let walk = self.pacer().timeout(self.timeout, placed).await;
        walk.ok_or_else(|| placement.failure.unwrap_or_else(|| "the peer does not answer".to_owned()))
    }
}
