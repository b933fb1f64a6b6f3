//! Follows a lane: a consumer that delivers the header of every message stored by any node.
//!
//! The consumer starts with the last message of each subject and continues with new messages. After any failure (a
//! stopped server, lost messages, missed heartbeats) it is recreated and resumes from the observed position. It reads
//! one replica, so `witness` checks it against others.

use super::demux::Demux;
use super::frame_header::HEADER;
use super::lane::Lane;
use super::totals;
use super::witness::Witness;
use crate::agreement::Start;
use crate::backoff::FIRST_DELAY;
use crate::consumers::Consumer;
use async_nats::jetstream::Message as JetStreamMessage;
use async_nats::{Message, StatusCode};
use bytes::Bytes;
use futures::StreamExt as _;
use hstream_store::Backoff;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Idle heartbeat interval and heartbeat timeout.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(1700);
/// Interval between checks for a reconnect.
const RECONNECT_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum delay between attempts to create the consumer.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of missed messages to replay. Above this, only the last message of each subject is read.
const MAX_REPLAYED_MESSAGES: u64 = 20_000;

/// Tracks the position up to which a consumer's view is complete.
///
/// A delivered message does not imply that all earlier changes are known. A message may be removed before delivery, and
/// its replacement may come later. The same holds for the initial list of last messages per subject. A message
/// therefore counts only once everything that was pending at its delivery has arrived.
#[derive(Debug, Default)]
struct Progress {
    /// Upper bound of the messages that must still arrive before `next` counts.
    due: u64,
    next: u64,
    /// Sequence of the last delivered message.
    last: u64,
    /// Whether the initial list is still being delivered.
    listing: bool,
}

impl Progress {
    /// Starts with `waiting` pending messages.
    fn begin(waiting: u64, listing: bool) -> Progress {
        Progress { due: waiting, listing: listing && waiting > 0, ..Progress::default() }
    }

    /// Records a delivery with `waiting` messages still pending. Returns the new complete position, if any.
    fn observe(&mut self, seq: u64, waiting: u64) -> Option<u64> {
        self.last = seq;
        self.due = self.due.saturating_sub(1);
        if self.due > 0 {
            return None;
        }
        let counts = if waiting == 0 { seq } else { self.next };
        (self.due, self.next, self.listing) = (waiting, seq, false);
        (counts > 0).then_some(counts)
    }

    /// Records that nothing is pending. Messages that were due may have been removed.
    fn idle(&mut self) -> Option<u64> {
        (self.due, self.listing) = (0, false);
        (self.last > 0).then_some(self.last)
    }
}

/// Follows a lane until `end` is cancelled.
pub async fn follow(demux: Arc<Demux>, end: CancellationToken) {
    let mut backoff = Backoff::new(FIRST_DELAY, MAX_RETRY_DELAY);
    let mut warned = false;
    loop {
        let reason = tokio::select! {
            () = end.cancelled() => return,
            reason = follow_once(&demux, &mut backoff) => reason,
        };
        let delay = backoff.next_delay();
        // A brief interruption is normal after a leader change, so warn only at the maximum delay.
        if delay >= MAX_RETRY_DELAY && !warned {
            warned = true;
            tracing::warn!(stream = demux.lane.stream, reason, "cannot follow the log; trying again");
        } else {
            tracing::debug!(stream = demux.lane.stream, reason, "recreating the consumer of the log");
        }
        tokio::select! {
            () = end.cancelled() => return,
            () = tokio::time::sleep(delay) => {}
        }
        warned &= delay >= MAX_RETRY_DELAY;
    }
}

/// Runs one consumer and returns why it ended. Resets `backoff` once the consumer is created.
async fn follow_once(demux: &Demux, backoff: &mut Backoff) -> String {
    let lane = &*demux.lane;
    let pacer = &lane.jetstream.consumers.pacer;
    let (consumer, start) = match begin(lane).await {
        Ok(begun) => begun,
        Err(reason) => return reason,
    };
    let mut messages = match consumer.subscribe().await {
        Ok(messages) => messages,
        Err(reason) => return reason,
    };
    let mut progress = Progress::begin(consumer.pending, matches!(start, Start::LastOfEachSubject));
    lane.copies.lock().followed_server.clone_from(&consumer.peer);
    let mut witness = Witness::new(demux, consumer.peer.clone(), start);
    backoff.reset();
    let statistics = lane.jetstream.client().statistics();
    let connects = statistics.connects.load(Ordering::Relaxed);
    let mut expected = 1;
    let mut last_sign = Instant::now();
    let mut last_delivery = last_sign;
    loop {
        let is_starting = progress.listing || witness.is_asking();
        let message = tokio::select! {
            message = messages.next() => message,
            () = witness.answer() => continue,
            () = lane.barrier.stalled.notified(), if !is_starting => {
                // Slow servers would need even longer for a new consumer.
                if last_delivery.elapsed() < pacer.slack() {
                    continue;
                }
                break "the consumer does not deliver stored messages".to_owned();
            }
            () = tokio::time::sleep(RECONNECT_CHECK_INTERVAL) => {
                if statistics.connects.load(Ordering::Relaxed) != connects {
                    break "the client has reconnected".to_owned();
                }
                if last_sign.elapsed() > HEARTBEAT_TIMEOUT + pacer.slack() {
                    lane.jetstream.reads.suspect_frozen_replica();
                    break "the server is silent".to_owned();
                }
                continue;
            }
        };
        let Some(message) = message else { break "the connection is closed".to_owned() };
        last_sign = Instant::now();
        if let Some(status) = message.status {
            match sign(lane, &message, status, expected).await {
                Ok(false) => continue,
                Ok(true) => {
                    if let Some(seq) = progress.idle() {
                        witness.reached(seq);
                    }
                    continue;
                }
                Err(reason) => break reason,
            }
        }
        match take(demux, message, expected) {
            Ok((seq, waiting)) => {
                expected += 1;
                last_delivery = last_sign;
                if let Some(seq) = progress.observe(seq, waiting) {
                    witness.reached(seq);
                }
            }
            Err(reason) => break reason,
        }
    }
}

/// Creates a consumer that continues at the lane's position, and returns where it starts.
async fn begin(lane: &Lane) -> Result<(Consumer, Start), String> {
    let position = *lane.position.borrow();
    if position > 0 {
        let start = Start::At(position + 1);
        let consumer = create(lane, start).await?;
        if consumer.pending <= MAX_REPLAYED_MESSAGES {
            return Ok((consumer, start));
        }
    }
    let start = Start::LastOfEachSubject;
    Ok((create(lane, start).await?, start))
}

async fn create(lane: &Lane, start: Start) -> Result<Consumer, String> {
    let creations = lane.jetstream.consumers.creations(&lane.stream, config(lane, start));
    creations.first(lane.jetstream.timeout()).await.map_err(|failure| failure.to_string())
}

fn config(lane: &Lane, start: Start) -> Value {
    let mut config = json!({
        "filter_subject": lane.all(),
        "ack_policy": "none",
        "replay_policy": "instant",
        "max_deliver": 1,
        "headers_only": true,
        "flow_control": true,
        "idle_heartbeat": HEARTBEAT_INTERVAL.as_nanos() as u64,
        "inactive_threshold": Duration::from_secs(30).as_nanos() as u64,
        "mem_storage": true,
        "num_replicas": 1,
    });
    start.write_to(&mut config);
    config
}

/// Handles a heartbeat or flow-control request. Returns true if the consumer is idle.
async fn sign(lane: &Lane, message: &Message, status: StatusCode, expected: u64) -> Result<bool, String> {
    if status != StatusCode::IDLE_HEARTBEAT {
        return Err(format!("the server ended the consumer: {status}"));
    }
    let header = |name| message.headers.as_ref().and_then(|headers| headers.get(name));
    let stalled = header("Nats-Consumer-Stalled").map(|subject| subject.as_str().to_owned());
    let asked = message.reply.as_ref().map(ToString::to_string).or(stalled);
    let idle = asked.is_none();
    if let Some(answer) = asked {
        let sent = lane.jetstream.client().publish(answer, Bytes::new()).await;
        sent.map_err(|error| error.to_string())?;
    }
    let delivered: Option<u64> = header("Nats-Last-Consumer").and_then(|last| last.as_str().parse().ok());
    match delivered {
        Some(delivered) if delivered >= expected => Err("messages were lost in transit".into()),
        _ => Ok(idle),
    }
}

/// Routes a message. Returns its sequence and the number of pending messages.
fn take(demux: &Demux, message: Message, expected: u64) -> Result<(u64, u64), String> {
    let message = JetStreamMessage { message, context: demux.lane.jetstream.context().clone() };
    let (seq, delivered, waiting, published) = match message.info() {
        Ok(info) => (info.stream_sequence, info.consumer_sequence, info.pending, info.published),
        Err(error) => return Err(format!("a message cannot be read: {error}")),
    };
    if delivered != expected {
        return Err("messages were lost in transit".into());
    }
    let header = |name: &str| Some(message.headers.as_ref()?.get(name)?.as_str());
    let taken_ms = u64::try_from(published.unix_timestamp_nanos() / 1_000_000).unwrap_or_default();
    demux.observe(&message.subject, seq, header(HEADER), header(totals::HEADER), taken_ms);
    Ok((seq, waiting))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn position_advances_once_all_earlier_messages_have_arrived() {
        // The initial listing has two messages, and a third is stored meanwhile.
        let mut progress = Progress::begin(2, true);
        assert_eq!((progress.observe(30, 2), progress.observe(40, 1)), (None, None));
        assert_eq!((progress.observe(41, 0), progress.observe(42, 0)), (Some(41), Some(42)));
        // Under steady load the position advances in steps.
        let news: Vec<_> = (43..50).map(|seq| progress.observe(seq, 2)).collect();
        assert_eq!(news, [Some(42), None, Some(43), None, Some(45), None, Some(47)]);
        // A pending message was removed before delivery.
        let mut progress = Progress::begin(2, true);
        assert_eq!((progress.idle(), progress.observe(30, 1), progress.idle()), (None, None, Some(30)));
    }
}
