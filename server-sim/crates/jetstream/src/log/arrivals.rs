//! What comes by in a lane, and which shards it is for.

use super::fences::Fence;
use super::front::{self, Front};
use super::known::Known;
use super::lane::{About, Lane};
use super::shard::Shard;
use hstream_store::ShardId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::OnceCell;
use tokio::time::Instant;

/// The shards of a lane, as far as anything was heard of them.
#[derive(Debug)]
pub struct Arrivals {
    pub lane: Arc<Lane>,
    /// Set once the lane is followed.
    pub followed: OnceCell<()>,
    heard: Mutex<HashMap<ShardId, Heard>>,
}

/// Of whom messages came by.
#[derive(Debug)]
enum Heard {
    Shard(Arc<Shard>),
    /// Nobody we know, or not yet; since when.
    Stranger(Known, Instant),
}

impl Heard {
    fn stranger() -> Heard {
        Heard::Stranger(Known::default(), Instant::now())
    }
}

impl Arrivals {
    pub fn new(lane: Arc<Lane>) -> Arc<Arrivals> {
        Arc::new(Arrivals { lane, followed: OnceCell::new(), heard: Mutex::default() })
    }

    /// A shard is there from now on; it begins with what has come by. `make` is given that.
    pub fn enter(&self, id: ShardId, make: impl FnOnce(Known) -> Arc<Shard>) -> Arc<Shard> {
        let mut heard = self.heard.lock();
        let known = match heard.get(&id) {
            Some(Heard::Shard(shard)) => return Arc::clone(shard),
            Some(Heard::Stranger(known, _)) => *known,
            None => Known::default(),
        };
        let shard = make(known);
        heard.insert(id, Heard::Shard(Arc::clone(&shard)));
        shard
    }

    /// A shard is gone.
    pub fn leave(&self, id: ShardId) {
        self.lane.fences.leave(id);
        self.heard.lock().remove(&id);
    }

    /// Shards of which messages have come by for at least so long, and of which nothing else is known.
    pub fn strangers(&self, before: Instant) -> Vec<ShardId> {
        let heard = self.heard.lock();
        let old = |heard: &Heard| matches!(heard, Heard::Stranger(_, since) if *since <= before);
        heard.iter().filter(|(_, heard)| old(heard)).map(|(id, _)| *id).collect()
    }

    /// Takes in a message that came by and that the servers took at this time. The lane's follower says how far it is, with
    /// [`Arrivals::reached`].
    pub fn came(&self, subject: &str, seq: u64, front: Option<&str>, taken_ms: u64) {
        self.lane.note_time(taken_ms);
        let about = self.lane.about(subject);
        if let Some(About::Fence(id)) = about
            && let Some(Front::Fence { producer, epoch }) = front.and_then(|front| Front::decode(front, id))
        {
            self.lane.fences.came(id, Fence { producer, epoch, seq });
            // Of a shard that is gone it is removed one day.
            self.heard.lock().entry(id).or_insert_with(Heard::stranger);
        }
        if let Some(About::Shard(id)) = about {
            let front = front.and_then(|front| Front::decode(front, id));
            let front = front.map(|front| front::dated(front, taken_ms));
            if front.is_none() {
                let stream = &self.lane.stream;
                tracing::error!(stream, seq, "a message of the log is damaged, or of a newer version");
            }
            if let Some(Front::Frame(frame)) = &front {
                self.lane.wire.quota.came(self.lane.id.replicas, frame.body_len());
            }
            // An unreadable trim record says nothing.
            if front.is_some() || subject == self.lane.subject(id) {
                self.take(id, seq, front.as_ref());
            }
        }
    }

    /// Everything up to this sequence has come by.
    pub fn reached(&self, seq: u64) {
        self.lane.position.send_if_modified(|position| {
            let moved = seq > *position;
            *position = seq.max(*position);
            moved
        });
    }

    fn take(&self, id: ShardId, seq: u64, front: Option<&Front>) {
        let shard = {
            let mut heard = self.heard.lock();
            match heard.entry(id).or_insert_with(Heard::stranger) {
                Heard::Shard(shard) => Arc::clone(shard),
                Heard::Stranger(known, _) => {
                    match front {
                        Some(front) => known.apply(seq, front),
                        None => known.apply_unreadable(seq),
                    };
                    return;
                }
            }
        };
        shard.apply(seq, front);
    }
}

#[cfg(test)]
mod tests {
    use super::super::lane::LaneId;
    use super::super::place;
    use super::super::wire::Wire;
    use super::*;

    #[tokio::test]
    async fn a_shard_begins_with_what_came_by_before_it_was_known() {
        let lane = Lane::new("n.1", LaneId { replicas: 3, number: 7 }, Wire::detached().await);
        let arrivals = Arrivals::new(Arc::clone(&lane));
        let trim = Front::Trim(place::lsn(4, 0)).encode(9);
        arrivals.came(&lane.trim_subject(9), 12, Some(&trim), 0);
        assert_eq!(*arrivals.lane.position.borrow(), 0);
        arrivals.reached(12);
        assert_eq!(*arrivals.lane.position.borrow(), 12);
        assert_eq!(arrivals.strangers(Instant::now()), [9]);
        let spec = hstream_store::ShardSpec { shard: 9, retention_secs: 0, replicas: 3 };
        let shard = arrivals.enter(9, |known| Shard::new(spec, lane, known));
        assert_eq!(shard.known().unwrap().trim_seq, 12);
        assert_eq!(arrivals.strangers(Instant::now()), [0; 0]);
    }
}
