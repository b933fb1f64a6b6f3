//! Asks a majority of the replicas before a shard's messages count as absent.

use super::chunk::LoadedFrame;
use super::engine::Engine;
use super::frame_header::Frame;
use super::lsn;
use super::reader::{Found, MAX_BYTES};
use super::reads::ReadRequest;
use super::responses::Stored;
use super::shard::Shard;
use super::shard_state::ShardState;
use crate::agreement::{Selection, Start};
use hstream_store::Result;

impl Engine {
    /// Examines a leader that denies the known last message of a shard, or of one of its fences. It learns any later
    /// message, and replaces a leader that lacks one. The lane must have been caught up.
    ///
    /// Returns true if no replica has a message of the shard.
    pub async fn check_leader(&self, shard: &Shard) -> Result<bool> {
        let lane = &shard.lane;
        if lane.replicas() == 1 {
            return Ok(true);
        }
        let subject = shard.subject();
        let mut selection = Selection::headers(&subject, Start::LastOfEachSubject);
        selection.subjects.push(lane.beside(shard.spec.shard));
        let through = *lane.position.borrow();
        let Some(listing) = lane.replica_set.check_leader(&selection, through).await? else {
            return Ok(false);
        };
        let messages = listing.into_newest();
        let demux = self.directory.lanes.followed(&shard.spec);
        messages.iter().for_each(|message| demux.supplement(message));
        Ok(messages.iter().all(|message| *message.subject != *subject))
    }

    /// Returns the first message at or after a sequence. It asks one replica, and then the leader and a majority, until
    /// an answer shows that it skips no frame.
    pub(super) async fn next(&self, shard: &Shard, seq: u64) -> Result<Option<Found>> {
        let known = shard.since(seq).map(|there| there.bytes).filter(|bytes| *bytes <= MAX_BYTES);
        let wanted = ReadRequest { from: seq, max_messages: 1, bytes: 1, known };
        let stored = shard.lane.jetstream.reads.batch(&shard.lane.stream, &shard.subject(), wanted).await?;
        let found = stored.into_iter().next().map(|stored| Found::of(shard, stored));
        if found.as_ref().is_some_and(Found::is_sound) && self.is_next(shard, found.as_ref(), seq)? {
            return Ok(found);
        }
        let found = self.next_at_leader(shard, seq).await?;
        if shard.lane.replicas() == 1 || self.is_next(shard, found.as_ref(), seq)? {
            return Ok(found);
        }
        self.next_on_replicas(shard, seq).await
    }

    /// Returns the first frame at or after a sequence, if it can be read.
    pub async fn next_frame(&self, shard: &Shard, seq: u64) -> Result<Option<LoadedFrame>> {
        match self.next(shard, seq).await? {
            Some(Found::Part(part)) => Ok(Some(part)),
            _ => Ok(None),
        }
    }

    /// Returns the first message at or after a sequence that any replica of a majority has.
    pub(super) async fn next_on_replicas(&self, shard: &Shard, seq: u64) -> Result<Option<Found>> {
        let through = *shard.lane.position.borrow();
        let message = shard.lane.replica_set.next_message(&shard.subject(), seq, through).await?;
        Ok(message.map(|message| Found::of(shard, Stored::of(message))))
    }

    /// Whether the answer to a request from `seq` on skips no readable frame.
    fn is_next(&self, shard: &Shard, found: Option<&Found>, seq: u64) -> Result<bool> {
        let known = shard.known()?;
        Ok(match found {
            None => known.last < seq || known.marked || self.is_expired(shard, known.time_ms),
            Some(Found::Part(part)) => self.skips_nothing(shard, &known, &part.frame, seq),
            Some(Found::Nothing(_)) => true,
            Some(Found::Damaged(found)) => *found == seq,
        })
    }

    /// Whether no readable frame lies between the sequence `from` and this frame.
    pub fn skips_nothing(&self, shard: &Shard, known: &ShardState, frame: &Frame, from: u64) -> bool {
        let is_expired = frame.prev_ms > 0 && self.is_expired(shard, frame.prev_ms);
        frame.first || lsn::seq(frame.prev) < from || frame.prev <= known.trimmed || is_expired
    }
}
