//! One of the streams that hold the shards: many shards to a stream, because every stream is a Raft group.

use super::api::{JetStreamApi, PublishError};
use super::barrier::Barrier;
use super::fences::{Fence, Fences};
use super::frame_header::{FrameHeader, HEADER};
use super::precondition::{LAST_SUBJECT_SEQUENCE, Precondition};
use super::replica_status::ReplicaHealth;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use async_nats::HeaderMap;
use bytes::Bytes;
use hstream_store::{Result, ShardId, StoreError};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{OnceCell, watch};
use tokio::time::Instant;

/// Last part of the subject of a message that says nothing but that it was stored.
const BARRIER: &str = "barrier";
/// Last part of the subject of a shard's trim record.
const TRIM: &str = "trim";
/// Last part but one of the subject of a fence, before the producer.
const FENCE: &str = "fence";

/// Names the subject whose last message is expected if it is not the message's own.
const EXPECTED_SUBJECT: &str = "Nats-Expected-Last-Subject-Sequence-Subject";

/// A lane.
#[derive(Debug)]
pub struct Lane {
    /// Copies it has, and its number among those with as many.
    pub id: LaneId,
    /// Name of its stream.
    pub stream: String,
    /// What the subjects of its messages begin with.
    prefix: String,
    pub jetstream: JetStreamApi,
    /// Everything up to this sequence has come by.
    pub position: watch::Sender<u64>,
    pub barrier: Barrier,
    pub fences: Fences,
    /// The servers' time when they took the last message that came by, in milliseconds since 1970, and when it came.
    told: Mutex<(u64, Instant)>,
    made: OnceCell<()>,
    /// Its stream takes several messages as one.
    takes_batches: AtomicBool,
    /// What is known of its copies.
    pub copies: Mutex<ReplicaHealth>,
    /// Present while this node waits for its servers since it started.
    pub pending: Mutex<Option<PendingLane>>,
}

/// A lane that this node has not seen yet.
#[derive(Debug, Clone)]
pub struct PendingLane {
    /// What is appended has to be above this sequence.
    pub above: u64,
    /// What keeps it from being used.
    pub why: String,
}

/// Copies and number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LaneId {
    /// Copies.
    pub replicas: u32,
    /// Number.
    pub number: u32,
}

/// What a subject is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubjectKind {
    Shard(ShardId),
    Fence(ShardId),
    Barrier,
}

impl Lane {
    pub fn new(namespace: &str, id: LaneId, jetstream: JetStreamApi) -> Arc<Lane> {
        let LaneId { replicas, number } = id;
        Arc::new(Lane {
            id,
            stream: format!("{namespace}_log_r{replicas}_{number}"),
            prefix: format!("{namespace}.log.{replicas}.{number}."),
            jetstream,
            position: watch::Sender::new(0),
            barrier: Barrier::default(),
            fences: Fences::default(),
            told: Mutex::new((0, Instant::now())),
            made: OnceCell::new(),
            takes_batches: AtomicBool::new(false),
            copies: Mutex::default(),
            pending: Mutex::default(),
        })
    }

    /// Subject of a shard's messages.
    pub fn subject(&self, shard: ShardId) -> String {
        format!("{}{shard}", self.prefix)
    }

    /// Subject of its trim record.
    pub fn trim_subject(&self, shard: ShardId) -> String {
        format!("{}{shard}.{TRIM}", self.prefix)
    }

    /// Subject of the epoch that a producer has taken in it.
    pub fn fence_subject(&self, shard: ShardId, producer: u128) -> String {
        format!("{}{shard}.{FENCE}.{producer:032x}", self.prefix)
    }

    /// Subject that matches its trim record and all fences.
    pub fn beside(&self, shard: ShardId) -> String {
        format!("{}{shard}.>", self.prefix)
    }

    /// Subject that matches all messages.
    pub fn all(&self) -> String {
        format!("{}>", self.prefix)
    }

    /// Creates the stream unless it exists. `copies` is what other streams of this store have.
    pub async fn make(self: &Arc<Self>, copies: u32) -> Result<()> {
        let made = self.made.get_or_try_init(|| async {
            self.spread(copies).await;
            if self.id.replicas > 1 {
                self.create().await?;
            }
            self.jetstream.ensure_stream(&self.config(self.id.replicas)).await
        });
        made.await.map(|_| ())
    }

    /// Creates the stream unless it exists, with fewer copies if there are fewer servers. It gets the others when there are more.
    async fn create(&self) -> Result<()> {
        let majority = self.id.replicas / 2 + 1;
        let deadline = Instant::now() + self.jetstream.timeout;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let mut refused = None;
            for copies in (majority..=self.id.replicas).rev() {
                let create = format!("STREAM.CREATE.{}", self.stream);
                match self.jetstream.api_once(&create, &self.config(copies)).await {
                    Err(failure) if failure.is_transient() => refused = Some(failure),
                    // Made, or the next step says why not.
                    _ => return Ok(()),
                }
            }
            // A server that went a moment ago may still count as one that could have a copy.
            if back_off(&mut backoff, deadline).await.is_err() {
                let what = format!("creating the stream {}", self.stream);
                return refused.map_or(Ok(()), |failure| Err(failure.into_error(&what)));
            }
        }
    }

    /// Configuration of the stream with so many copies.
    pub fn config(&self, copies: u32) -> Value {
        json!({
            "name": self.stream,
            "subjects": [self.all()],
            "storage": "file",
            "retention": "limits",
            "discard": "new",
            "num_replicas": copies,
            "allow_direct": true,
            "allow_msg_ttl": true,
            "allow_rollup_hdrs": true,
        })
    }

    /// What a message with this subject is about; `None` if it is none of this lane.
    pub fn about(&self, subject: &str) -> Option<SubjectKind> {
        let rest = subject.strip_prefix(&self.prefix)?;
        if rest == BARRIER {
            return Some(SubjectKind::Barrier);
        }
        if let Some((id, rest)) = rest.split_once('.')
            && rest.split_once('.').is_some_and(|(kind, _)| kind == FENCE)
        {
            return id.parse().ok().map(SubjectKind::Fence);
        }
        let id = rest.strip_suffix(TRIM).and_then(|rest| rest.strip_suffix('.')).unwrap_or(rest);
        id.parse().ok().map(SubjectKind::Shard)
    }

    /// A message came by that the servers took at this time.
    pub fn note_time(&self, time_ms: u64) {
        *self.told.lock() = (time_ms, Instant::now());
    }

    /// The servers' time when they took the last message that came by, in milliseconds since 1970, and when it came.
    pub fn told(&self) -> (u64, Instant) {
        *self.told.lock()
    }

    /// What time it is for the servers, in milliseconds since 1970.
    ///
    /// # Errors
    /// As [`Lane::catch_up`].
    pub async fn time_ms(&self) -> Result<u64> {
        self.catch_up().await?;
        Ok(self.told().0)
    }

    /// Waits until everything that was stored in this lane before this call has come by.
    ///
    /// # Errors
    /// [`StoreError::Unreachable`](hstream_store::StoreError::Unreachable) if that takes longer than a call may.
    pub async fn catch_up(&self) -> Result<()> {
        let position = self.position.subscribe();
        self.barrier.wait(self.jetstream.timeout(), position, || self.publish_barrier()).await
    }

    /// Stores a message that means nothing, and returns its sequence: everything that was stored before has a lower one.
    async fn publish_barrier(&self) -> Result<u64, PublishError> {
        let (subject, headers) = self.barrier_message();
        self.jetstream.publish(&subject, headers, Bytes::new()).await
    }

    fn barrier_message(&self) -> (String, HeaderMap) {
        let mut headers = HeaderMap::new();
        headers.insert("Nats-TTL", "1s");
        (format!("{}{BARRIER}", self.prefix), headers)
    }

    /// Stores about so many messages that mean nothing, one at least, and returns the sequence of the last one.
    pub async fn pass_over(&self, count: u64) -> Result<u64, PublishError> {
        let (subject, headers) = self.barrier_message();
        for _ in 1..count {
            self.jetstream.publish_unacked(&subject, headers.clone()).await?;
        }
        self.publish_barrier().await
    }

    /// Stores a message of a shard if these fences of it stand at that moment, and returns its sequence.
    ///
    /// The servers compare one subject for each message. So a message that means nothing is sent for each fence, and they store all
    /// or none.
    pub async fn publish_behind(
        &self,
        fences: &[Fence],
        shard: ShardId,
        mut headers: HeaderMap,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<u64, PublishError> {
        let subject = self.subject(shard);
        if fences.is_empty() {
            return self.jetstream.publish_until(&subject, headers, payload, deadline).await;
        }
        if !self.takes_batches.load(Ordering::Relaxed) {
            let allowed = self.jetstream.ensure_batches(&self.stream).await;
            allowed.map_err(|error| match error {
                StoreError::Unreachable(why) => PublishError::NotSent(why),
                error => PublishError::Refused(error.to_string()),
            })?;
            self.takes_batches.store(true, Ordering::Relaxed);
        }
        let batch = format!("{:032x}", rand::random::<u128>());
        let place = |headers: &mut HeaderMap, place: usize| {
            headers.insert("Nats-Batch-Id", batch.as_str());
            headers.insert("Nats-Batch-Sequence", place.to_string());
        };
        for (at, fence) in fences.iter().enumerate() {
            let (barrier, mut headers) = self.barrier_message();
            place(&mut headers, at + 1);
            headers.insert(LAST_SUBJECT_SEQUENCE, fence.seq.to_string());
            headers.insert(EXPECTED_SUBJECT, self.fence_subject(shard, fence.producer));
            // Without the last message of the batch nothing of it is stored.
            let told = self.jetstream.publish_unacked(&barrier, headers).await;
            told.map_err(|error| PublishError::NotSent(format!("{error:?}")))?;
        }
        place(&mut headers, fences.len() + 1);
        headers.insert("Nats-Batch-Commit", "1");
        let stored = self.jetstream.publish_until(&subject, headers, payload, deadline).await;
        if !matches!(stored, Ok(_) | Err(PublishError::Wrong(_) | PublishError::Busy(_))) {
            // It may have been changed by hand.
            self.takes_batches.store(false, Ordering::Relaxed);
        }
        stored
    }

    /// Headers of a message with this front that is to land behind the message with sequence `after`.
    pub fn headers(frame_header: &FrameHeader, shard: ShardId, after: u64) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(HEADER, frame_header.encode(shard));
        Precondition::OfShard(after).write_to(&mut headers);
        headers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn lane() -> Arc<Lane> {
        let jetstream = JetStreamApi::detached().await;
        Lane::new("n.1", LaneId { replicas: 3, number: 7 }, jetstream)
    }

    #[tokio::test]
    async fn subjects_name_shards_and_nothing_else_is_taken_for_one() {
        let lane = lane().await;
        assert_eq!(lane.about(&lane.subject(9)), Some(SubjectKind::Shard(9)));
        assert_eq!(lane.about(&lane.trim_subject(9)), Some(SubjectKind::Shard(9)));
        assert_eq!(lane.about(&lane.fence_subject(9, 77)), Some(SubjectKind::Fence(9)));
        assert_eq!(lane.about("n.1.log.3.7.barrier"), Some(SubjectKind::Barrier));
        for other in [
            "n.1.log.3.8.9",
            "n.1.log.3.7.",
            "n.1.log.3.7.x",
            "n.1.log.3.7.9.trims",
            "n.1.log.3.7.9.fence",
            "trim",
        ] {
            assert_eq!(lane.about(other), None, "{other}");
        }
    }
}
