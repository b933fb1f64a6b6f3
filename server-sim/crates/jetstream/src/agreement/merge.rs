//! Reads several replicas of a stream side by side, in the order of their sequences.

use super::Replicas;
use super::walk::{ReplicaMessage, Selection, Start, Step, Walk};
use futures::future::join_all;
use std::time::Duration;
use tokio::time::Instant;

/// A replica that sends only heartbeats for this long cannot read its next message.
const STUCK_AFTER: Duration = Duration::from_secs(3);
/// The factor by which the jump over unreadable messages grows.
const JUMP_FACTOR: u64 = 8;
/// A peer is given up after this many failed walks in a row.
const MAX_FAILURES: u32 = 3;

/// A set of peers, by their indexes in a merge.
pub type PeerSet = u32;

/// The messages of some replicas in a range of sequences. All of them must have reached its end.
pub struct Merge<'a> {
    cursors: Vec<Cursor<'a>>,
}

struct Cursor<'a> {
    replicas: &'a Replicas,
    peer: &'a str,
    selection: &'a Selection,
    /// The next sequence to read, and the last one.
    from: u64,
    through: u64,
    walk: Option<Walk>,
    head: Option<ReplicaMessage>,
    /// Why the peer was given up.
    failure: Option<String>,
}

impl<'a> Merge<'a> {
    /// Reads the selected messages up to the sequence `through`.
    pub fn new(
        replicas: &'a Replicas,
        peers: &'a [String],
        selection: &'a Selection,
        through: u64,
    ) -> Merge<'a> {
        let from = match selection.start {
            Start::At(seq) => seq,
            Start::LastOfEachSubject => 1,
        };
        let cursor = |peer: &'a String| Cursor {
            replicas,
            peer,
            selection,
            from,
            through,
            walk: None,
            head: None,
            failure: None,
        };
        Merge { cursors: peers.iter().map(cursor).collect() }
    }

    /// Returns the next message and the peers that have it. Different messages with one sequence are returned in turn.
    pub async fn next(&mut self) -> Option<(ReplicaMessage, PeerSet)> {
        join_all(self.cursors.iter_mut().map(Cursor::fill)).await;
        let identity = |message: &ReplicaMessage| (message.seq, message.time_ns);
        let first = self.cursors.iter().filter_map(|cursor| cursor.head.as_ref()).map(identity).min()?;
        let mut found = None;
        let mut holders = 0;
        for (index, cursor) in self.cursors.iter_mut().enumerate() {
            if let Some(message) = cursor.head.take_if(|head| identity(head) == first) {
                found = Some(message);
                holders |= 1 << index;
            }
        }
        found.map(|message| (message, holders))
    }

    /// Returns the peers that have not been given up.
    pub fn answering(&self) -> PeerSet {
        let answering = self.cursors.iter().enumerate().filter(|(_, cursor)| cursor.failure.is_none());
        answering.fold(0, |peers, (index, _)| peers | 1 << index)
    }

    /// Returns why a peer was given up, if any was.
    pub fn failure(&self) -> Option<String> {
        self.cursors.iter().find_map(|cursor| cursor.failure.clone())
    }
}

impl Cursor<'_> {
    /// Reads the next message, unless there is one, or the replica has no more.
    async fn fill(&mut self) {
        let mut failures = 0;
        let mut jump = 0;
        while self.head.is_none() && self.failure.is_none() && self.from <= self.through {
            let before = self.from;
            match self.read().await {
                Ok(true) => continue,
                // The first new walk repeats the position, because an acknowledgement may have been lost.
                Ok(false) if self.from == before => {
                    self.from = self.from.saturating_add(jump);
                    jump = jump.saturating_mul(JUMP_FACTOR).max(1);
                }
                Ok(false) => {}
                Err(reason) => {
                    failures += 1;
                    self.failure = (failures >= MAX_FAILURES).then_some(reason);
                }
            }
            self.walk = None;
        }
    }

    /// Waits for the next message or the end of the range. Returns false if the replica is stuck.
    async fn read(&mut self) -> Result<bool, String> {
        let walk = match &mut self.walk {
            Some(walk) => walk,
            None => {
                let selection = Selection { start: Start::At(self.from), ..self.selection.clone() };
                self.walk.insert(self.replicas.walk_on(self.peer, &selection).await?)
            }
        };
        // Heartbeats queue up while the merge waits, so the time counts from now.
        let stuck_at = Instant::now() + STUCK_AFTER;
        while Instant::now() < stuck_at {
            let step = walk.step().await?;
            self.from = self.from.max(walk.position + 1);
            if let Step::Message(message) = step {
                self.head = (message.seq <= self.through).then_some(message);
                return Ok(true);
            }
            if self.from > self.through {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
