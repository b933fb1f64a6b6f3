//! Keeps the mirror up to date through a consumer of the bucket, which is recreated whenever changes may have been
//! missed.
//!
//! A consumer delivers only new changes that have not been replaced yet. The earlier ones come from a list of the last
//! change of every key, on which a majority of the replicas agrees. The list may omit a key that is replaced meanwhile.
//! It is complete when a later mark of this node arrives with no gap since it was written: see `barrier`.

use super::bucket::nanos;
use super::message;
use super::state::MetaState;
use crate::agreement::{ReplicaMessage, Selection, Start};
use crate::consumers::Consumer;
use crate::failure::NoResponse;
use async_nats::{Message, Subscriber, jetstream};
use bytes::Bytes;
use futures::StreamExt as _;
use hstream_store::Backoff;
use serde_json::json;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

/// Idle heartbeat interval of the consumer.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Heartbeat timeout, after which the consumer is replaced.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(3500);
/// A consumer that delivers nothing for this long, although the end of the list is stored, is replaced. A replica that
/// NATS has taken out of service still sends heartbeats.
const LIST_STALL_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeouts for creating a consumer and for the list.
const CREATE_CONSUMER_TIMEOUT: Duration = Duration::from_secs(5);
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// The servers delete a consumer that has had no subscriber for this long.
const INACTIVE_THRESHOLD: Duration = Duration::from_secs(30);
/// Back-off between consumers.
const CONSUMER_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// Interval at which the log repeats that the bucket is deleted.
const DELETION_LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Follows the bucket until `stop` is cancelled.
pub(super) async fn follow(meta: Arc<MetaState>, stop: CancellationToken) {
    let mut backoff = CONSUMER_BACKOFF;
    let mut logged: Option<Instant> = None;
    loop {
        let before = meta.mirror.position();
        let why = tokio::select! {
            () = stop.cancelled() => return,
            why = follow_once(&meta) => why,
        };
        if meta.mirror.position() > before {
            backoff.reset();
        }
        if let Some(deletion) = meta.deletion()
            && logged.is_none_or(|logged| logged.elapsed() >= DELETION_LOG_INTERVAL)
        {
            logged = Some(Instant::now());
            tracing::error!("{deletion}");
        }
        tracing::debug!(why = %why.why, "changes of the metadata may have been missed, listing them again");
        tokio::select! {
            () = stop.cancelled() => return,
            () = backoff.wait() => {}
        }
    }
}

/// Runs one consumer and returns why it ended.
async fn follow_once(meta: &MetaState) -> NoResponse {
    match BucketConsumer::begin(meta).await {
        Ok(mut following) => following.run().await,
        Err(lost) => lost,
    }
}

impl MetaState {
    /// Begins a list in the mirror, with the agreed changes up to a new mark. Returns the mark's sequence.
    async fn list(&self, deadline: Instant) -> Result<u64, NoResponse> {
        let failed = |why: String| NoResponse { sent: false, why };
        let mark = self.write_mark(deadline).await?;
        let selection =
            Selection::with_payloads(&format!("{}>", self.bucket.prefix), Start::LastOfEachSubject);
        let listing = timeout_at(deadline, self.replica_set.last_of_each(&selection, mark)).await;
        let listing = listing.map_err(|_| failed("the list timed out".to_owned()))?;
        let listing = listing.map_err(|error| failed(error.to_string()))?;
        self.mirror.begin_list();
        listing.into_agreed().into_iter().for_each(|message| self.take_listed(message));
        Ok(mark)
    }

    /// Applies a change that the replicas have listed.
    pub(super) fn take_listed(&self, message: ReplicaMessage) {
        if let Some(key) = message::key_of(&self.bucket, &message.subject) {
            let change = message::read(&key, message.headers.as_ref(), message.payload);
            self.mirror.take(&key, message.seq, change);
        }
    }
}

/// The mark that may end a list.
enum EndMark<'a> {
    Writing(Pin<Box<dyn Future<Output = Result<u64, NoResponse>> + Send + 'a>>),
    Written(u64),
}

impl EndMark<'_> {
    /// Returns the mark's sequence once it is written, and never resolves again.
    async fn written(&mut self) -> Result<u64, NoResponse> {
        match self {
            EndMark::Writing(mark) => mark.await,
            EndMark::Written(_) => std::future::pending().await,
        }
    }
}

struct BucketConsumer<'a> {
    meta: &'a MetaState,
    /// Dropping it deletes the consumer.
    _consumer: Consumer,
    messages: Subscriber,
    /// Number of the last message that this consumer delivered.
    delivered: u64,
    /// Stream sequence of the last message, or of the list's mark if that is later.
    position: u64,
    /// Whether the list is complete.
    listed: bool,
}

impl BucketConsumer<'_> {
    async fn begin(meta: &MetaState) -> Result<BucketConsumer<'_>, NoResponse> {
        let connection = &meta.connection;
        connection.connected(Instant::now() + CREATE_CONSUMER_TIMEOUT).await?;
        let config = json!({
            "deliver_policy": "new",
            // Include the marks of all nodes, so that any gap in the sequences means a missed change.
            "filter_subject": format!("{}>", meta.bucket.prefix),
            "ack_policy": "none",
            "replay_policy": "instant",
            "flow_control": true,
            "idle_heartbeat": nanos(HEARTBEAT_INTERVAL),
            "inactive_threshold": nanos(INACTIVE_THRESHOLD),
            "mem_storage": true,
            "num_replicas": 1,
        });
        let creations = connection.consumers.creations(&meta.bucket.stream, config);
        let created = creations.first(CREATE_CONSUMER_TIMEOUT).await;
        meta.note_bucket(!created.as_ref().is_err_and(|failure| failure.is_no_stream()));
        let failed = |why: String| NoResponse { sent: false, why };
        let consumer = created.map_err(|failure| failed(failure.to_string()))?;
        let messages = consumer.subscribe().await.map_err(failed)?;
        Ok(BucketConsumer { meta, _consumer: consumer, messages, delivered: 0, position: 0, listed: false })
    }

    async fn run(&mut self) -> NoResponse {
        let meta = self.meta;
        let mut losses = meta.connection.losses();
        losses.mark_unchanged();
        let broken = |why: &str| NoResponse { sent: false, why: why.to_owned() };
        let deadline = Instant::now() + LIST_TIMEOUT + meta.slack();
        tokio::select! {
            listed = meta.list(deadline) => match listed {
                Ok(mark) => self.position = mark,
                Err(lost) => return lost,
            },
            Ok(()) = losses.changed() => return broken("the connection was lost"),
        }
        let mut end = EndMark::Writing(Box::pin(meta.write_mark(deadline)));
        let mut missed = meta.mirror.missed();
        let mut last_progress = Instant::now();
        loop {
            let delivered = self.delivered;
            let was_writing = matches!(end, EndMark::Writing(_));
            tokio::select! {
                biased;
                written = end.written() => match written {
                    Ok(version) => end = EndMark::Written(version),
                    Err(lost) => return lost,
                },
                next = timeout(HEARTBEAT_TIMEOUT + meta.slack(), self.messages.next()) => match next {
                    Ok(Some(message)) => if let Err(why) = self.take(message).await { return broken(&why) },
                    Ok(None) => return broken("the subscription ended"),
                    Err(_) => return broken("the consumer is silent"),
                },
                Ok(()) = losses.changed() => return broken("the connection was lost"),
                () = meta.again.notified(), if self.listed => {
                    if last_progress.elapsed() >= meta.slack() {
                        return broken("the consumer has stalled");
                    }
                }
            }
            if let EndMark::Written(mark) = end
                && !self.listed
                && self.position >= mark
            {
                let before = std::mem::replace(&mut missed, meta.mirror.missed());
                if before == missed {
                    self.listed = true;
                    meta.mirror.end_list(self.position);
                } else {
                    end = EndMark::Writing(Box::pin(meta.write_mark(deadline)));
                }
            }
            if was_writing || self.delivered > delivered {
                last_progress = Instant::now();
            }
            if self.listed {
                meta.mirror.reach(self.position);
            } else if last_progress.elapsed() > LIST_STALL_TIMEOUT + meta.slack() {
                return broken("the consumer has stalled");
            } else if Instant::now() > deadline {
                return broken("the list timed out");
            }
        }
    }

    async fn take(&mut self, message: Message) -> Result<(), String> {
        if let Some(status) = message.status {
            return self.take_status(status.as_u16(), message).await;
        }
        let message = jetstream::Message { message, context: self.meta.connection.context().clone() };
        let info =
            message.info().map_err(|error| format!("a message of the NATS server is malformed: {error}"))?;
        if info.consumer_sequence != self.delivered + 1 {
            return Err("a message was lost".to_owned());
        }
        let version = info.stream_sequence;
        self.delivered = info.consumer_sequence;
        if version <= self.position {
            return Ok(());
        }
        if version != self.position + 1 {
            self.meta.mirror.miss();
        }
        self.position = version;
        // Other subjects are marks or foreign messages.
        if let Some(key) = message::key_of(&self.meta.bucket, &message.subject) {
            let change = message::read(&key, message.headers.as_ref(), message.payload.clone());
            self.meta.mirror.take(&key, version, change);
        }
        Ok(())
    }

    /// Handles a heartbeat or flow-control request.
    async fn take_status(&mut self, status: u16, message: Message) -> Result<(), String> {
        if status != 100 {
            return Err(message.description.unwrap_or_else(|| format!("status {status}")));
        }
        let header = |name: &str| {
            message
                .headers
                .as_ref()
                .and_then(|headers| headers.get(name))
                .map(|value| value.as_str().to_owned())
        };
        if let Some(last) = header("Nats-Last-Consumer").and_then(|last| last.parse::<u64>().ok())
            && last != self.delivered
        {
            return Err("the last messages were lost".to_owned());
        }
        let answer_to =
            message.reply.map(|reply| reply.to_string()).or_else(|| header("Nats-Consumer-Stalled"));
        if let Some(subject) = answer_to {
            let sent = self.meta.connection.client().publish(subject, Bytes::new()).await;
            sent.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}
