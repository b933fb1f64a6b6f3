//! Sends the atomic batches of one lane, which store frames on condition that their fences are current.
//!
//! A server creates a file store for each batch of a stream with one replica, which takes milliseconds. A lane
//! therefore has few batches in flight, and the frames that wait meanwhile share the next one.

use super::api::{JetStreamApi, PublishError};
use async_nats::HeaderMap;
use bytes::Bytes;
use hstream_store::background;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};

/// Maximum number of batches in flight in a lane with one replica.
const MAX_IN_FLIGHT: usize = 4;
/// The same with several replicas, for which the servers collect a batch in memory.
const MAX_IN_FLIGHT_REPLICATED: usize = 128;
/// Limits of a batch that several frames share. NATS allows 1,000 messages.
const MAX_SHARED_MESSAGES: usize = 256;
const MAX_SHARED_BYTES: usize = 1 << 20;

/// A message of a batch.
#[derive(Debug)]
pub struct BatchMessage {
    pub subject: String,
    pub headers: HeaderMap,
    pub payload: Bytes,
}

/// Whether a frame may be in a batch with others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sharing {
    Allowed,
    /// Only then does a rejection refer to this frame.
    Alone,
}

/// The response to the batch that held a frame.
#[derive(Debug, Clone)]
pub struct BatchResponse {
    /// The sequence of the batch's last message.
    pub stored: Result<u64, PublishError>,
    pub was_shared: bool,
}

#[derive(Debug)]
struct WaitingFrame {
    messages: Vec<BatchMessage>,
    sharing: Sharing,
    reply: oneshot::Sender<BatchResponse>,
}

/// The frames of a lane that wait for a batch. Each shard has at most one.
#[derive(Debug)]
pub struct AtomicBatches {
    jetstream: JetStreamApi,
    waiting: Mutex<VecDeque<WaitingFrame>>,
    permits: Arc<Semaphore>,
}

impl AtomicBatches {
    pub fn new(jetstream: JetStreamApi, replicas: u32) -> Arc<AtomicBatches> {
        let permits =
            Arc::new(Semaphore::new(if replicas > 1 { MAX_IN_FLIGHT_REPLICATED } else { MAX_IN_FLIGHT }));
        Arc::new(AtomicBatches { jetstream, waiting: Mutex::default(), permits })
    }

    /// Stores all messages of a frame or none. A frame that is still waiting when this call ends is never sent.
    pub async fn publish(
        self: &Arc<Self>,
        messages: Vec<BatchMessage>,
        sharing: Sharing,
        deadline: Instant,
    ) -> BatchResponse {
        let (reply, mut response) = oneshot::channel();
        self.waiting.lock().push_back(WaitingFrame { messages, sharing, reply });
        let answered = async {
            loop {
                let permit = tokio::select! {
                    biased;
                    response = &mut response => return response.ok(),
                    permit = Arc::clone(&self.permits).acquire_owned() => permit.ok()?,
                };
                let frames = self.take_frames();
                let has_more = !self.waiting.lock().is_empty();
                let batches = Arc::clone(self);
                // The other frames need the response even if this call is cancelled.
                background::spawn(async move {
                    batches.send(frames).await;
                    drop(permit);
                });
                if !has_more {
                    return (&mut response).await.ok();
                }
            }
        };
        timeout_at(deadline, answered).await.ok().flatten().unwrap_or_else(|| BatchResponse {
            stored: Err(PublishError::Unclear("no answer in time".into())),
            was_shared: false,
        })
    }

    /// Removes the frames of the next batch from the queue.
    fn take_frames(&self) -> Vec<WaitingFrame> {
        let mut waiting = self.waiting.lock();
        waiting.retain(|frame| !frame.reply.is_closed());
        let mut messages = 0;
        let mut bytes = 0;
        let fits = |frame: &&WaitingFrame| {
            messages += frame.messages.len();
            bytes += frame.messages.iter().map(|message| message.payload.len()).sum::<usize>();
            frame.sharing == Sharing::Allowed && messages <= MAX_SHARED_MESSAGES && bytes <= MAX_SHARED_BYTES
        };
        let count = waiting.iter().take_while(fits).count().max(1).min(waiting.len());
        waiting.drain(..count).collect()
    }

    async fn send(&self, frames: Vec<WaitingFrame>) {
        let (messages, replies): (Vec<_>, Vec<_>) =
            frames.into_iter().map(|frame| (frame.messages, frame.reply)).unzip();
        let mut messages: Vec<BatchMessage> = messages.into_iter().flatten().collect();
        let batch = format!("{:032x}", rand::random::<u128>());
        for (position, message) in (1_usize..).zip(&mut messages) {
            message.headers.insert("Nats-Batch-Id", batch.as_str());
            message.headers.insert("Nats-Batch-Sequence", position.to_string());
        }
        let Some(last) = messages.pop() else { return };
        let response =
            BatchResponse { stored: self.commit(messages, last).await, was_shared: replies.len() > 1 };
        for reply in replies {
            // The caller may have observed its frame already.
            let _ = reply.send(response.clone());
        }
    }

    async fn commit(&self, first: Vec<BatchMessage>, mut last: BatchMessage) -> Result<u64, PublishError> {
        if !self.jetstream.is_connected() {
            return Err(PublishError::NotSent("there is no connection to the servers".into()));
        }
        for BatchMessage { subject, headers, payload } in first {
            // Nothing of the batch is stored without its last message.
            let sent = self.jetstream.publish_unacked(&subject, headers, payload).await;
            sent.map_err(|error| PublishError::NotSent(format!("{error:?}")))?;
        }
        last.headers.insert("Nats-Batch-Commit", "1");
        self.jetstream.publish(&last.subject, last.headers, last.payload).await
    }
}
