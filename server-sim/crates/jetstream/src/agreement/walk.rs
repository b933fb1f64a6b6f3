//! Reads the messages of one replica in order, through a consumer that NATS has placed on it.

use crate::consumers::Consumer;
use async_nats::jetstream::{self, Context};
use async_nats::{Client, HeaderMap, Message, StatusCode, Subject, Subscriber};
use bytes::Bytes;
use futures::StreamExt as _;
use serde_json::{Value, json};
use std::time::Duration;

/// The shortest interval that NATS allows. A heartbeat ends a walk whose last message is gone.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// A replica that sends nothing for this long is given up.
const MAX_SILENCE: Duration = Duration::from_secs(3);
/// The servers delete a consumer that has had no subscriber for this long.
const INACTIVE_THRESHOLD: Duration = Duration::from_secs(30);
/// A walk with a window may pause for this long before it acknowledges a message.
const ACK_WAIT: Duration = Duration::from_secs(600);

/// The messages that a walk reads.
#[derive(Debug, Clone)]
pub struct Selection {
    /// Subjects or wildcards that do not overlap.
    pub subjects: Vec<String>,
    pub start: Start,
    pub has_payloads: bool,
    /// The number of messages that a replica may read ahead, if that is limited.
    pub window: Option<u64>,
}

/// The first messages of a walk. All later ones follow.
#[derive(Debug, Clone, Copy)]
pub enum Start {
    LastOfEachSubject,
    At(u64),
}

impl Start {
    /// Adds the delivery policy to the configuration of a consumer.
    pub fn write_to(self, config: &mut Value) {
        match self {
            Start::LastOfEachSubject => config["deliver_policy"] = json!("last_per_subject"),
            Start::At(seq) => {
                config["deliver_policy"] = json!("by_start_sequence");
                config["opt_start_seq"] = json!(seq.max(1));
            }
        }
    }
}

impl Selection {
    pub fn headers(subjects: &str, start: Start) -> Selection {
        Selection { subjects: vec![subjects.to_owned()], start, has_payloads: false, window: None }
    }

    pub fn with_payloads(subjects: &str, start: Start) -> Selection {
        Selection { has_payloads: true, ..Selection::headers(subjects, start) }
    }

    pub(super) fn consumer_config(&self) -> Value {
        let mut config = json!({
            "ack_policy": "none",
            "max_deliver": 1,
            "headers_only": !self.has_payloads,
            "flow_control": true,
            "idle_heartbeat": HEARTBEAT_INTERVAL.as_nanos() as u64,
            "inactive_threshold": INACTIVE_THRESHOLD.as_nanos() as u64,
            "mem_storage": true,
            "num_replicas": 1,
        });
        match self.subjects.as_slice() {
            [subject] => config["filter_subject"] = json!(subject),
            subjects => config["filter_subjects"] = json!(subjects),
        }
        self.start.write_to(&mut config);
        if let Some(window) = self.window {
            config["ack_policy"] = json!("all");
            config["ack_wait"] = json!(ACK_WAIT.as_nanos() as u64);
            config["max_ack_pending"] = json!(window);
        }
        config
    }
}

/// A message as one replica has it.
#[derive(Debug, Clone)]
pub struct ReplicaMessage {
    pub subject: Subject,
    pub seq: u64,
    /// The leader's timestamp in Unix nanoseconds. It is the same in all replicas.
    pub time_ns: u64,
    pub headers: Option<HeaderMap>,
    /// Empty unless payloads are selected.
    pub payload: Bytes,
}

impl ReplicaMessage {
    pub fn header(&self, name: &str) -> Option<&str> {
        Some(self.headers.as_ref()?.get(name)?.as_str())
    }

    pub fn time_ms(&self) -> u64 {
        self.time_ns / 1_000_000
    }

    /// Returns the size of the payload, even if it was not selected.
    pub fn payload_bytes(&self) -> u64 {
        let omitted = self.header("Nats-Msg-Size").and_then(|size| size.parse().ok());
        omitted.unwrap_or(self.payload.len() as u64)
    }

    /// Returns when the replicas remove the message by themselves, in Unix milliseconds.
    pub fn expiry_ms(&self) -> Option<u64> {
        let secs: u64 = self.header("Nats-TTL")?.trim_end_matches('s').parse().ok()?;
        Some(self.time_ms().saturating_add(secs.saturating_mul(1000)))
    }
}

/// An event of a walk.
#[derive(Debug)]
pub enum Step {
    Message(ReplicaMessage),
    /// A heartbeat.
    Pause,
}

/// A consumer on one replica. Dropping it deletes the consumer.
#[derive(Debug)]
pub struct Walk {
    /// The walk has passed all selected messages of the replica up to this sequence.
    pub position: u64,
    /// Whether the replica had nothing more to deliver at the last step.
    pub is_drained: bool,
    consumer: Consumer,
    context: Context,
    messages: Option<Subscriber>,
    delivered: u64,
    window: Option<u64>,
    /// The subject that acknowledges the messages so far, if that is due.
    due_ack: Option<Subject>,
}

impl Walk {
    pub(super) fn new(consumer: Consumer, selection: &Selection) -> Walk {
        Walk {
            position: 0,
            is_drained: false,
            context: jetstream::new(consumer.owner.client.clone()),
            consumer,
            messages: None,
            delivered: 0,
            window: selection.window,
            due_ack: None,
        }
    }

    /// Returns the peer that has the replica. A standalone server has an empty name.
    pub fn peer(&self) -> &str {
        &self.consumer.peer
    }

    /// Returns the number of selected messages that the replica had at the start.
    pub fn selected(&self) -> u64 {
        self.consumer.pending
    }

    fn client(&self) -> &Client {
        &self.consumer.owner.client
    }

    /// Waits for the next message or heartbeat.
    ///
    /// # Errors
    /// The reason why the walk cannot continue.
    pub async fn step(&mut self) -> Result<Step, String> {
        if let Some(ack) = self.due_ack.take() {
            self.client().publish(ack, Bytes::new()).await.map_err(|error| error.to_string())?;
        }
        let messages = match &mut self.messages {
            Some(messages) => messages,
            None => self.messages.insert(self.consumer.subscribe().await?),
        };
        let next = self.consumer.owner.pacer.timeout(MAX_SILENCE, messages.next()).await;
        let message = next.ok_or("the peer is silent")?.ok_or("the connection is closed")?;
        match message.status {
            Some(StatusCode::IDLE_HEARTBEAT) => self.take_heartbeat(message).await.map(|()| Step::Pause),
            Some(status) => Err(format!("the peer has ended the consumer: {status}")),
            None => self.take(message).map(Step::Message),
        }
    }

    fn take(&mut self, message: Message) -> Result<ReplicaMessage, String> {
        let message = jetstream::Message { message, context: self.context.clone() };
        let info = message.info().map_err(|error| format!("a message cannot be read: {error}"))?;
        if info.consumer_sequence != self.delivered + 1 {
            return Err("messages were lost in transit".to_owned());
        }
        self.delivered = info.consumer_sequence;
        self.position = info.stream_sequence;
        self.is_drained = info.pending == 0;
        let time_ns = u64::try_from(info.published.unix_timestamp_nanos()).unwrap_or_default();
        let Message { subject, reply, headers, payload, .. } = message.message;
        if self.window.is_some_and(|window| self.delivered.is_multiple_of(window.div_ceil(2))) {
            self.due_ack = reply;
        }
        Ok(ReplicaMessage { subject, seq: self.position, time_ns, headers, payload })
    }

    /// Handles a heartbeat or a flow-control request.
    async fn take_heartbeat(&mut self, message: Message) -> Result<(), String> {
        let header = |name: &str| Some(message.headers.as_ref()?.get(name)?.as_str());
        let number = |name: &str| header(name)?.parse::<u64>().ok();
        if number("Nats-Last-Consumer").is_some_and(|delivered| delivered != self.delivered) {
            return Err("messages were lost in transit".to_owned());
        }
        if let Some(answer) = message.reply.as_deref().or(header("Nats-Consumer-Stalled")) {
            let sent = self.client().publish(answer.to_owned(), Bytes::new()).await;
            return sent.map_err(|error| error.to_string());
        }
        self.position = self.position.max(number("Nats-Last-Stream").unwrap_or_default());
        self.is_drained = true;
        Ok(())
    }
}
