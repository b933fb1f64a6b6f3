//! Lanes: the JetStream streams that hold the shards. Many shards share a lane, because each stream is a Raft group.

use super::api::{ATTEMPT_TIMEOUT, BATCHES_DISABLED, JetStreamApi, PublishError};
use super::atomic_batches::{AtomicBatches, BatchMessage, BatchResponse, Sharing};
use super::barrier::Barrier;
use super::fences::{Fence, Fences};
use super::frame_header::{FrameHeader, HEADER};
use super::precondition::{LAST_SUBJECT_SEQUENCE, Precondition};
use super::replica_status::ReplicaHealth;
use super::responses::ApiFailure;
use crate::agreement::Replicas;
use crate::backoff::{REQUEST_BACKOFF, back_off};
use async_nats::HeaderMap;
use bytes::Bytes;
use hstream_store::{Result, ShardId, StoreError};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, timeout_at};

/// Last subject token of a barrier message.
const BARRIER: &str = "barrier";
/// Last subject token of the message whose absence shows that a lane has lost its data.
pub const ORIGIN: &str = "origin";
/// Last subject token of a shard's trim record.
pub const TRIM: &str = "trim";
/// The subject token of a fence that precedes the producer id.
const FENCE: &str = "fence";

/// The header that applies the expected sequence to another subject.
const EXPECTED_SUBJECT: &str = "Nats-Expected-Last-Subject-Sequence-Subject";

/// A JetStream stream that holds the frames of many shards.
#[derive(Debug)]
pub struct Lane {
    /// Its replica count and its number among the lanes with that count.
    pub id: LaneId,
    /// Name of its stream.
    pub stream: String,
    /// The prefix of its subjects.
    prefix: String,
    pub jetstream: JetStreamApi,
    pub replica_set: Replicas,
    /// All messages up to this sequence have been observed.
    pub position: watch::Sender<u64>,
    pub barrier: Barrier,
    pub fences: Fences,
    /// The server timestamp of the last observed message, in Unix milliseconds, and its arrival time.
    server_time: Mutex<(u64, Instant)>,
    made: OnceCell<()>,
    /// Whether atomic batches are known to be enabled on the stream.
    takes_batches: AtomicBool,
    /// Held while they are being enabled.
    enabling_batches: tokio::sync::Mutex<()>,
    batches: Arc<AtomicBatches>,
    /// The replica count to which an operator has raised it, or 0.
    pub raised_replicas: AtomicU32,
    /// Whether its origin message has been observed.
    pub has_origin: AtomicBool,
    /// The last known state of its replicas.
    pub copies: Mutex<ReplicaHealth>,
    /// Set while the lane has been unavailable since this node started.
    pub pending: Mutex<Option<PendingLane>>,
}

/// A lane that has not been available since this node started.
#[derive(Debug, Clone)]
pub struct PendingLane {
    /// New appends must get sequences above this one.
    pub above: u64,
    /// The reason why the lane is unavailable.
    pub why: String,
}

/// Identifies a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LaneId {
    /// The replica count with which it was created.
    pub replicas: u32,
    /// Its number among the lanes with that count.
    pub number: u32,
}

/// The kind of a lane subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubjectKind {
    Shard(ShardId),
    Fence(ShardId),
    Barrier,
    Origin,
}

impl Lane {
    pub fn new(namespace: &str, id: LaneId, jetstream: JetStreamApi) -> Arc<Lane> {
        let LaneId { replicas, number } = id;
        let stream = format!("{namespace}_log_r{replicas}_{number}");
        Arc::new(Lane {
            id,
            replica_set: Replicas::new(jetstream.consumers.clone(), stream.clone(), jetstream.timeout()),
            stream,
            prefix: format!("{namespace}.log.{replicas}.{number}."),
            batches: AtomicBatches::new(jetstream.clone(), replicas),
            enabling_batches: tokio::sync::Mutex::default(),
            jetstream,
            position: watch::Sender::new(0),
            barrier: Barrier::default(),
            fences: Fences::default(),
            server_time: Mutex::new((0, Instant::now())),
            made: OnceCell::new(),
            takes_batches: AtomicBool::new(false),
            raised_replicas: AtomicU32::new(0),
            has_origin: AtomicBool::new(false),
            copies: Mutex::default(),
            pending: Mutex::default(),
        })
    }

    /// Returns the number of replicas that the lane should have.
    pub fn replicas(&self) -> u32 {
        self.id.replicas.max(self.raised_replicas.load(Ordering::Relaxed))
    }

    /// Subject of the lane's origin message.
    pub fn origin_subject(&self) -> String {
        format!("{}{ORIGIN}", self.prefix)
    }

    /// Subject of a shard's messages.
    pub fn subject(&self, shard: ShardId) -> String {
        format!("{}{shard}", self.prefix)
    }

    /// Subject of a shard's trim record.
    pub fn trim_subject(&self, shard: ShardId) -> String {
        format!("{}{shard}.{TRIM}", self.prefix)
    }

    /// Subject of a producer's fence in a shard.
    pub fn fence_subject(&self, shard: ShardId, producer: u128) -> String {
        format!("{}{shard}.{FENCE}.{producer:032x}", self.prefix)
    }

    /// Wildcard subject for a shard's trim record and fences.
    pub fn beside(&self, shard: ShardId) -> String {
        format!("{}{shard}.>", self.prefix)
    }

    /// Wildcard subject for all messages of the lane.
    pub fn all(&self) -> String {
        format!("{}>", self.prefix)
    }

    /// Creates the stream unless it exists. `copies` is the replica count of the store's other streams.
    pub async fn make(self: &Arc<Self>, copies: u32) -> Result<()> {
        let made = self.made.get_or_try_init(|| async {
            self.spread(copies).await;
            if self.id.replicas > 1 {
                self.create().await?;
            }
            self.jetstream.ensure_stream(&self.config(self.id.replicas)).await.map(|_| ())
        });
        made.await.map(|_| ())
    }

    /// Creates the stream unless it exists. With too few servers it starts with fewer replicas and gains the rest
    /// later.
    async fn create(&self) -> Result<()> {
        let majority = self.id.replicas / 2 + 1;
        let deadline = Instant::now() + self.jetstream.timeout;
        let mut backoff = REQUEST_BACKOFF;
        loop {
            let mut refused = None;
            for copies in (majority..=self.id.replicas).rev() {
                let create = format!("STREAM.CREATE.{}", self.stream);
                match self.jetstream.api_once(&create, &self.config(copies)).await {
                    Err(failure @ ApiFailure::TooFewServers(_)) => refused = Some(failure),
                    // A timeout or an election says nothing about the number of servers. With fewer replicas, the lane
                    // could lose its quorum with one server.
                    Err(failure) if failure.is_transient() => {
                        refused = Some(failure);
                        break;
                    }
                    // Either it was created, or the next step reports the error.
                    _ => return Ok(()),
                }
            }
            // A server that just failed may still be chosen for a replica.
            if back_off(&mut backoff, deadline).await.is_err() {
                let what = format!("creating the stream {}", self.stream);
                return refused.map_or(Ok(()), |failure| Err(failure.into_error(&what)));
            }
        }
    }

    /// Returns the stream configuration for this replica count.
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

    /// Classifies a subject. Returns `None` if it does not belong to this lane.
    pub fn about(&self, subject: &str) -> Option<SubjectKind> {
        let rest = subject.strip_prefix(&self.prefix)?;
        if rest == BARRIER {
            return Some(SubjectKind::Barrier);
        }
        if rest == ORIGIN {
            return Some(SubjectKind::Origin);
        }
        if let Some((id, rest)) = rest.split_once('.')
            && rest.split_once('.').is_some_and(|(kind, _)| kind == FENCE)
        {
            return id.parse().ok().map(SubjectKind::Fence);
        }
        let id = rest.strip_suffix(TRIM).and_then(|rest| rest.strip_suffix('.')).unwrap_or(rest);
        id.parse().ok().map(SubjectKind::Shard)
    }

    /// Records the server timestamp of an observed message.
    pub fn note_time(&self, time_ms: u64) {
        *self.server_time.lock() = (time_ms, Instant::now());
    }

    /// Returns the server timestamp of the last observed message, in Unix milliseconds, and its arrival time.
    pub fn server_time(&self) -> (u64, Instant) {
        *self.server_time.lock()
    }

    /// Returns the servers' current time in Unix milliseconds.
    ///
    /// # Errors
    /// The same as [`Lane::catch_up`].
    pub async fn time_ms(&self) -> Result<u64> {
        self.catch_up().await?;
        Ok(self.server_time().0)
    }

    /// Waits until everything stored in this lane before this call has been observed.
    ///
    /// # Errors
    /// [`StoreError::Unreachable`](hstream_store::StoreError::Unreachable) on timeout.
    pub async fn catch_up(&self) -> Result<()> {
        let position = self.position.subscribe();
        self.barrier.wait(self.jetstream.timeout(), position, || self.publish_barrier()).await
    }

    /// Stores a barrier message and returns its sequence.
    async fn publish_barrier(&self) -> Result<u64, PublishError> {
        let (subject, headers) = self.barrier_message();
        self.jetstream.publish(&subject, headers, Bytes::new()).await
    }

    fn barrier_message(&self) -> (String, HeaderMap) {
        let mut headers = HeaderMap::new();
        headers.insert("Nats-TTL", "1s");
        (format!("{}{BARRIER}", self.prefix), headers)
    }

    /// Advances the sequence by storing about `count` barrier messages, at least one. Returns the last sequence.
    pub async fn pass_over(&self, count: u64) -> Result<u64, PublishError> {
        let (subject, headers) = self.barrier_message();
        for _ in 1..count {
            self.jetstream.publish_unacked(&subject, headers.clone(), Bytes::new()).await?;
        }
        self.publish_barrier().await
    }

    /// Stores a shard's message on condition that `fences` are still current, and returns its sequence.
    ///
    /// The servers check only one subject per message. The call therefore sends an atomic batch with one barrier
    /// message per fence. The response to a shared batch does not tell the outcome of one frame, so it counts as
    /// unclear. The caller then observes the frame, or sends it again alone.
    pub async fn publish_behind(
        &self,
        fences: &[Fence],
        shard: ShardId,
        headers: HeaderMap,
        payload: Bytes,
        sharing: Sharing,
        deadline: Instant,
    ) -> Result<u64, PublishError> {
        let subject = self.subject(shard);
        if fences.is_empty() {
            return self.jetstream.publish_until(&subject, headers, payload, deadline).await;
        }
        self.enable_batches(deadline).await?;
        let check = |fence: &Fence| {
            let (subject, mut headers) = self.barrier_message();
            headers.insert(LAST_SUBJECT_SEQUENCE, fence.seq.to_string());
            headers.insert(EXPECTED_SUBJECT, self.fence_subject(shard, fence.producer));
            BatchMessage { subject, headers, payload: Bytes::new() }
        };
        let messages = fences.iter().map(check).chain([BatchMessage { subject, headers, payload }]).collect();
        let BatchResponse { stored, was_shared } = self.batches.publish(messages, sharing, deadline).await;
        // Only this error leads to another check, which takes a round trip and can outlast the frame's deadline.
        if matches!(&stored, Err(PublishError::NotSent(reason)) if reason == BATCHES_DISABLED) {
            // An operator has changed the setting.
            self.takes_batches.store(false, Ordering::Relaxed);
        }
        match stored {
            Ok(last) if was_shared => {
                let mut position = self.position.subscribe();
                let until = deadline.min(Instant::now() + ATTEMPT_TIMEOUT);
                let _ = timeout_at(until, position.wait_for(|position| *position >= last)).await;
                Err(PublishError::Unclear("the consumer does not deliver stored messages".into()))
            }
            Err(error)
                if was_shared && !matches!(error, PublishError::NotSent(_) | PublishError::Unclear(_)) =>
            {
                Err(PublishError::Unclear(format!(
                    "a batch with the frames of several shards failed: {error:?}"
                )))
            }
            stored => stored,
        }
    }

    /// Enables atomic batches on the stream, with one request for all frames that need them.
    async fn enable_batches(&self, deadline: Instant) -> Result<(), PublishError> {
        if self.takes_batches.load(Ordering::Relaxed) {
            return Ok(());
        }
        let late = |_| PublishError::NotSent("enabling atomic batches: no answer in time".into());
        let _enabling = timeout_at(deadline, self.enabling_batches.lock()).await.map_err(late)?;
        if !self.takes_batches.load(Ordering::Relaxed) {
            let allowed = self.jetstream.ensure_batches(&self.stream).await;
            allowed.map_err(|error| match error {
                StoreError::Unreachable(why) => PublishError::NotSent(why),
                error => PublishError::Refused(error.to_string()),
            })?;
            self.takes_batches.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the NATS headers of a message that must directly follow the message `after` of its subject.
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
    async fn subjects_are_classified_and_foreign_ones_are_ignored() {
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
