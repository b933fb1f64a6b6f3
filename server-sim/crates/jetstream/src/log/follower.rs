//! Following a lane: the headers of everything that is stored in it, by whomever, as it is stored.
//!
//! First the last message of every subject, then what is new. Whatever goes wrong (a server that stops, messages that get lost
//! on the way, silence) the consumer is made anew and goes on behind what has come by.

use super::demux::Demux;
use super::frame_header::HEADER;
use super::lane::Lane;
use crate::backoff::FIRST_DELAY;
use async_nats::jetstream::Message as JetStreamMessage;
use async_nats::{Message, StatusCode, Subscriber};
use bytes::Bytes;
use futures::StreamExt as _;
use hstream_store::Backoff;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How often the server says that it is there when there is nothing else to say, and how long it may not.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(1700);
/// How often it is looked whether the connection is another one.
const RECONNECT_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Longest pause between two tries to begin.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Messages that were missed and are read one by one; of more, only the last one of each subject.
const MAX_REPLAYED_MESSAGES: u64 = 20_000;

/// How far a consumer is. That a message came does not say that all before it did: what was removed before its turn is told by what
/// took its place, and that may be further back, as it may be in a list (the last message of each subject) with which a consumer
/// begins. So a message counts once everything has come that was there when it came.
#[derive(Debug, Default)]
struct Progress {
    /// Messages that are still to come, at most, before `next` counts.
    due: u64,
    next: u64,
    /// The last message that came.
    last: u64,
    /// It began with a list, whose end has not come.
    listing: bool,
}

impl Progress {
    /// `waiting` messages are there when it begins.
    fn begin(waiting: u64, listing: bool) -> Progress {
        Progress { due: waiting, listing: listing && waiting > 0, ..Progress::default() }
    }

    /// A message came, and so many more were there already; up to which sequence everything is known, if that is news.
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

    /// Nothing more is there right now. Some of what was due may have been removed.
    fn idle(&mut self) -> Option<u64> {
        (self.due, self.listing) = (0, false);
        (self.last > 0).then_some(self.last)
    }
}

/// Follows a lane until told to stop.
pub async fn follow(demux: Arc<Demux>, end: CancellationToken) {
    let mut backoff = Backoff::new(FIRST_DELAY, MAX_RETRY_DELAY);
    let mut warned = false;
    loop {
        let reason = tokio::select! {
            () = end.cancelled() => return,
            reason = follow_once(&demux, &mut backoff) => reason,
        };
        let delay = backoff.next_delay();
        // The first time is the normal case of a server that moved.
        if delay >= MAX_RETRY_DELAY && !warned {
            warned = true;
            tracing::warn!(stream = demux.lane.stream, reason, "the log cannot be followed; trying on");
        } else {
            tracing::debug!(stream = demux.lane.stream, reason, "the log is followed anew");
        }
        tokio::select! {
            () = end.cancelled() => return,
            () = tokio::time::sleep(delay) => {}
        }
        warned &= delay >= MAX_RETRY_DELAY;
    }
}

/// Returns why it ended. `backoff` is reset when it has begun.
async fn follow_once(demux: &Demux, backoff: &mut Backoff) -> String {
    let lane = &*demux.lane;
    let client = lane.jetstream.client();
    let statistics = client.statistics();
    let connects = statistics.connects.load(Ordering::Relaxed);
    let (mut messages, consumer, mut progress) = match timeout(lane.jetstream.timeout(), begin(lane)).await {
        Ok(Ok(begun)) => begun,
        Ok(Err(reason)) => return reason,
        Err(_) => return "the servers do not answer in time".to_owned(),
    };
    backoff.reset();
    let mut expected = 1;
    let mut last_sign = tokio::time::Instant::now();
    let reason = loop {
        let message = tokio::select! {
            message = messages.next() => message,
            () = lane.barrier.stalled.notified(), if !progress.listing => {
                break "what is stored does not come by".to_owned();
            }
            () = tokio::time::sleep(RECONNECT_CHECK_INTERVAL) => {
                if statistics.connects.load(Ordering::Relaxed) != connects {
                    break "the connection is a new one".to_owned();
                }
                if last_sign.elapsed() > HEARTBEAT_TIMEOUT {
                    break "the server is silent".to_owned();
                }
                continue;
            }
        };
        let Some(message) = message else { break "the connection is closed".to_owned() };
        last_sign = tokio::time::Instant::now();
        if let Some(status) = message.status {
            match sign(lane, &message, status, expected).await {
                Ok(false) => continue,
                Ok(true) => {
                    progress.idle().into_iter().for_each(|seq| demux.reached(seq));
                    continue;
                }
                Err(reason) => break reason,
            }
        }
        match take(demux, message, expected) {
            Ok((seq, waiting)) => {
                expected += 1;
                progress.observe(seq, waiting).into_iter().for_each(|seq| demux.reached(seq));
            }
            Err(reason) => break reason,
        }
    };
    drop(messages);
    lane.jetstream.delete_consumer(&lane.stream, &consumer).await;
    reason
}

/// The messages of a new consumer, its name, and how far it is.
async fn begin(lane: &Lane) -> Result<(Subscriber, String, Progress), String> {
    if !lane.jetstream.is_connected() {
        return Err("there is no connection to the servers".into());
    }
    let client = lane.jetstream.client();
    let position = *lane.position.borrow();
    let start = match position {
        0 => json!({ "deliver_policy": "last_per_subject" }),
        _ => json!({ "deliver_policy": "by_start_sequence", "opt_start_seq": position + 1 }),
    };
    let inbox = client.new_inbox();
    let messages = client.subscribe(inbox.clone()).await.map_err(|error| error.to_string())?;
    let (name, waiting) = lane.jetstream.create_consumer(&lane.stream, &config(lane, &inbox, start)).await?;
    if position == 0 || waiting <= MAX_REPLAYED_MESSAGES {
        return Ok((messages, name, Progress::begin(waiting, position == 0)));
    }
    lane.jetstream.delete_consumer(&lane.stream, &name).await;
    drop(messages);
    let inbox = client.new_inbox();
    let messages = client.subscribe(inbox.clone()).await.map_err(|error| error.to_string())?;
    let start = json!({ "deliver_policy": "last_per_subject" });
    let (name, waiting) = lane.jetstream.create_consumer(&lane.stream, &config(lane, &inbox, start)).await?;
    Ok((messages, name, Progress::begin(waiting, true)))
}

fn config(lane: &Lane, inbox: &str, start: Value) -> Value {
    let mut config = json!({
        "deliver_subject": inbox,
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
    if let (Value::Object(config), Value::Object(start)) = (&mut config, start) {
        config.extend(start);
    }
    config
}

/// A heartbeat, or a question whether we keep up; true if there is nothing more to come right now.
async fn sign(lane: &Lane, message: &Message, status: StatusCode, expected: u64) -> Result<bool, String> {
    if status != StatusCode::IDLE_HEARTBEAT {
        return Err(format!("the server ends it: {status}"));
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
        Some(delivered) if delivered >= expected => Err("messages got lost on the way".into()),
        _ => Ok(idle),
    }
}

/// Takes a message in; its sequence, and how many more wait.
fn take(demux: &Demux, message: Message, expected: u64) -> Result<(u64, u64), String> {
    let message = JetStreamMessage { message, context: demux.lane.jetstream.context().clone() };
    let (seq, delivered, waiting, published) = match message.info() {
        Ok(info) => (info.stream_sequence, info.consumer_sequence, info.pending, info.published),
        Err(error) => return Err(format!("a message cannot be read: {error}")),
    };
    if delivered != expected {
        return Err("messages got lost on the way".into());
    }
    let frame_header = message.headers.as_ref().and_then(|headers| headers.get(HEADER));
    let taken_ms = u64::try_from(published.unix_timestamp_nanos() / 1_000_000).unwrap_or_default();
    demux.observe(&message.subject, seq, frame_header.map(|frame_header| frame_header.as_str()), taken_ms);
    Ok((seq, waiting))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_counts_once_everything_came_that_was_there_before() {
        // A list of two, and one that was stored meanwhile.
        let mut progress = Progress::begin(2, true);
        assert_eq!((progress.observe(30, 2), progress.observe(40, 1)), (None, None));
        assert_eq!((progress.observe(41, 0), progress.observe(42, 0)), (Some(41), Some(42)));
        // Under steady load it goes by steps.
        let news: Vec<_> = (43..50).map(|seq| progress.observe(seq, 2)).collect();
        assert_eq!(news, [Some(42), None, Some(43), None, Some(45), None, Some(47)]);
        // One that was due has been removed before it came.
        let mut progress = Progress::begin(2, true);
        assert_eq!((progress.idle(), progress.observe(30, 1), progress.idle()), (None, None, Some(30)));
    }
}
