//! Routes the messages of a lane to their shards.

use super::fences::Fence;
use super::frame_header::{self, Frame, FrameHeader, HEADER};
use super::lane::{Lane, SubjectKind};
use super::shard::Shard;
use super::shard_state::ShardState;
use super::totals;
use crate::agreement::ReplicaMessage;
use hstream_store::ShardId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::OnceCell;
use tokio::time::Instant;

/// The routing table of one lane.
#[derive(Debug)]
pub struct Demux {
    pub lane: Arc<Lane>,
    /// Set once the lane is followed.
    pub followed: OnceCell<()>,
    routes: Mutex<HashMap<ShardId, Route>>,
}

/// The destination of a shard's messages.
#[derive(Debug)]
enum Route {
    Shard(Arc<Shard>),
    /// A shard that is not in the directory, perhaps not yet, and when it was first seen.
    UnknownShard(ShardState, Instant),
}

impl Route {
    fn unknown_shard() -> Route {
        Route::UnknownShard(ShardState::default(), Instant::now())
    }
}

impl Demux {
    pub fn new(lane: Arc<Lane>) -> Arc<Demux> {
        Arc::new(Demux { lane, followed: OnceCell::new(), routes: Mutex::default() })
    }

    /// Registers a shard. `make` receives the state observed for it so far.
    pub fn enter(&self, id: ShardId, make: impl FnOnce(ShardState) -> Arc<Shard>) -> Arc<Shard> {
        let mut routes = self.routes.lock();
        let known = match routes.get(&id) {
            Some(Route::Shard(shard)) => return Arc::clone(shard),
            Some(Route::UnknownShard(known, _)) => *known,
            None => ShardState::default(),
        };
        let shard = make(known);
        routes.insert(id, Route::Shard(Arc::clone(&shard)));
        shard
    }

    /// Removes a deleted shard.
    pub fn leave(&self, id: ShardId) {
        self.lane.fences.leave(id);
        self.routes.lock().remove(&id);
    }

    /// Returns the unregistered shards that were first seen no later than `before`.
    pub fn unknown_shards(&self, before: Instant) -> Vec<ShardId> {
        let routes = self.routes.lock();
        let old = |routes: &Route| matches!(routes, Route::UnknownShard(_, since) if *since <= before);
        routes.iter().filter(|(_, routes)| old(routes)).map(|(id, _)| *id).collect()
    }

    /// Routes a message with the server timestamp `taken_ms`. The follower reports its position separately, with
    /// [`Demux::reached`].
    pub fn observe(
        &self,
        subject: &str,
        seq: u64,
        frame_header: Option<&str>,
        totals: Option<&str>,
        taken_ms: u64,
    ) {
        self.lane.note_time(taken_ms);
        let count = |frame: &Frame| self.lane.jetstream.quota.observe(self.lane.replicas(), frame.body_len());
        self.route(subject, seq, frame_header, totals, taken_ms, count);
    }

    /// Routes a message that another replica has, in case the follower's replica lacks it.
    pub fn supplement(&self, message: &ReplicaMessage) {
        let frame_header = message.header(HEADER);
        let totals = message.header(totals::HEADER);
        self.route(&message.subject, message.seq, frame_header, totals, message.time_ms(), |_| {});
    }

    fn route(
        &self,
        subject: &str,
        seq: u64,
        frame_header: Option<&str>,
        totals: Option<&str>,
        taken_ms: u64,
        on_frame: impl FnOnce(&Frame),
    ) {
        let about = self.lane.about(subject);
        if about == Some(SubjectKind::Origin) {
            self.lane.has_origin.store(true, Ordering::Relaxed);
        }
        if let Some(SubjectKind::Fence(id)) = about
            && let Some(FrameHeader::Fence { producer, epoch }) =
                frame_header.and_then(|frame_header| FrameHeader::decode(frame_header, id))
        {
            self.lane.fences.observe(id, Fence { producer, epoch, seq });
            // Track unknown shards, so that their fences are eventually purged.
            self.routes.lock().entry(id).or_insert_with(Route::unknown_shard);
        }
        if let Some(SubjectKind::Shard(id)) = about {
            let frame_header = frame_header.and_then(|frame_header| FrameHeader::decode(frame_header, id));
            let frame_header = frame_header
                .map(|frame_header| frame_header::dated(frame_header.with_totals(totals, id), taken_ms));
            if frame_header.is_none() {
                let stream = &self.lane.stream;
                tracing::error!(stream, seq, "a message of the log is damaged, or of a newer version");
            }
            if let Some(FrameHeader::Frame(frame)) = &frame_header {
                on_frame(frame);
            }
            // Ignore unreadable trim records and fences.
            if frame_header.is_some() || subject == self.lane.subject(id) {
                self.take(id, seq, frame_header.as_ref());
            }
        }
    }

    /// Records that all messages up to `seq` have been observed.
    pub fn reached(&self, seq: u64) {
        self.lane.position.send_if_modified(|position| {
            let moved = seq > *position;
            *position = seq.max(*position);
            moved
        });
    }

    fn take(&self, id: ShardId, seq: u64, frame_header: Option<&FrameHeader>) {
        let shard = {
            let mut routes = self.routes.lock();
            match routes.entry(id).or_insert_with(Route::unknown_shard) {
                Route::Shard(shard) => Arc::clone(shard),
                Route::UnknownShard(known, _) => {
                    match frame_header {
                        Some(frame_header) => known.apply(seq, frame_header),
                        None => known.apply_unreadable(seq),
                    };
                    return;
                }
            }
        };
        shard.apply(seq, frame_header);
    }
}

#[cfg(test)]
mod tests {
    use super::super::api::JetStreamApi;
    use super::super::lane::LaneId;
    use super::super::lsn;
    use super::*;

    #[tokio::test]
    async fn new_shard_starts_with_the_messages_observed_earlier() {
        let lane = Lane::new("n.1", LaneId { replicas: 3, number: 7 }, JetStreamApi::detached().await);
        let demux = Demux::new(Arc::clone(&lane));
        let trim = FrameHeader::Trim(lsn::lsn(4, 0)).encode(9);
        demux.observe(&lane.trim_subject(9), 12, Some(&trim), None, 0);
        assert_eq!(*demux.lane.position.borrow(), 0);
        demux.reached(12);
        assert_eq!(*demux.lane.position.borrow(), 12);
        assert_eq!(demux.unknown_shards(Instant::now()), [9]);
        let spec = hstream_store::ShardSpec { shard: 9, retention_secs: 0, replicas: 3 };
        let shard = demux.enter(9, |known| Shard::new(spec, lane, known));
        assert_eq!(shard.known().unwrap().trim_seq, 12);
        assert_eq!(demux.unknown_shards(Instant::now()), [0; 0]);
    }
}
