//! One `StreamingFetch` session of a consumer: receives batches and sends acknowledgements.

use super::assembler::{Assembler, Content};
use super::deliveries::{Identity, Message, SessionTerms};
use super::event::{ConsumerEvent, ConsumerState};
use super::idle_probe::{IdleProbe, ProbeKind, sleep_until};
use super::incarnation_check::IncarnationCheck;
use super::owner::{Owner, ProbeResponse};
use super::shared::{ConsumerShared, Control, Deadlines};
use crate::cluster::{Cluster, NodeAddress, ProbeAction, SessionOutageGuard, announces_extensions};
use crate::error::{Error, ErrorKind, Result};
use crate::record::{DecodeWatch, ReceivedBatch};
use futures::future::BoxFuture;
use hstreamdb_proto::api::{
    GetSubscriptionResponse, ReceivedRecord, StreamingFetchRequest, StreamingFetchResponse,
};
use hstreamdb_proto::leases::LEASE_MS;
use hstreamdb_proto::management::Order;
use hstreamdb_proto::sessions::SessionKind;
use hstreamdb_proto::{directives, id_runs, metadata};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Response, Status, Streaming};

/// Interval between checkpoint requests while acknowledgements are unconfirmed.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(10);
/// That interval while the pending-ack store is more than half full.
const CHECKPOINT_INTERVAL_FULL: Duration = Duration::from_secs(1);
/// Idle time after which a closing session expects no more redeliveries, and assumes that the server has the
/// remaining acknowledgements.
const REDELIVERY_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum idle time before a closing session probes its connection. A broken connection must be found early
/// enough to send the acknowledgements over a new one.
const MAX_CLOSING_PROBE_DELAY: Duration = Duration::from_secs(1);
/// Maximum wait for the final status of a call after its request stream has closed.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// How a session ended.
#[derive(Debug)]
pub(super) enum End {
    /// Stopped, and the server has read every acknowledgement.
    Left,
    /// Stopped, but the server did not respond in time.
    TimedOut,
    /// Ended by the server or the network.
    Lost(Error),
}

/// The call's response side, which some servers open only with the first batch.
pub(super) enum Incoming {
    Opening(BoxFuture<'static, Result<Response<Streaming<StreamingFetchResponse>>, Status>>),
    Open(Box<Streaming<StreamingFetchResponse>>),
}

enum Arrival {
    Opened(Box<MetadataMap>),
    Message(StreamingFetchResponse),
    Ended,
}

impl Incoming {
    /// Waits for the next event of the call. Cancel safe.
    async fn next(&mut self) -> Result<Arrival, Status> {
        match self {
            Incoming::Opening(call) => {
                let (keys, stream, _) = call.as_mut().await?.into_parts();
                *self = Incoming::Open(Box::new(stream));
                Ok(Arrival::Opened(Box::new(keys)))
            }
            Incoming::Open(stream) => Ok(stream.message().await?.map_or(Arrival::Ended, Arrival::Message)),
        }
    }
}

pub(super) struct Session {
    pub shared: Arc<ConsumerShared>,
    pub control: watch::Receiver<Control>,
    pub owner: Owner,
    pub requests: mpsc::Sender<StreamingFetchRequest>,
    pub incoming: Incoming,
    pub cluster: Cluster,
    /// Whether the server pushes durable checkpoints.
    pub confirms: bool,
    /// What the server supports. Nothing until it has responded.
    pub terms: SessionTerms,
    pub assembler: Assembler,
    /// Set once a batch has arrived, which marks the session as healthy.
    pub delivered: bool,
    /// Schedules probes while the server is idle.
    pub idle_probe: IdleProbe,
    /// Counts the session in the gauge of attached sessions.
    pub attached: Option<Attached>,
    /// Must pass before any acknowledgement is sent.
    pub incarnation_check: IncarnationCheck,
    /// When the call was made.
    pub began: Instant,
    /// Counts the consumer as disconnected until this session is attached.
    pub without: Option<SessionOutageGuard>,
}

/// The next steps of a session.
struct Agenda {
    send_at: Option<Instant>,
    may_read: bool,
    lapses_at: Option<Instant>,
    /// The numbers of unsent and unconfirmed acknowledgements, and the used capacity of their store in percent.
    unsent: u64,
    unconfirmed: u64,
    fill: usize,
}

/// Decrements the gauge of attached sessions on drop.
pub(super) struct Attached(Cluster);

impl Drop for Attached {
    fn drop(&mut self) {
        self.0.metrics().consumer_sessions.change(-1);
    }
}

impl Session {
    /// Runs until the session ends.
    pub async fn run(&mut self) -> End {
        let mut asked_at = Instant::now();
        let mut question: Option<BoxFuture<'static, Result<ProbeResponse>>> = None;
        let mut action = self.owner.next_probe_action();
        loop {
            let control = *self.control.borrow_and_update();
            let mut give_up_at = None;
            if let Control::Stop(deadlines) = control {
                if !self.incarnation_check.is_open() {
                    return self.leave(deadlines).await;
                }
                give_up_at = Some(deadlines.session);
            }
            let now = Instant::now();
            let incarnation_check = self.incarnation_check.is_open();
            let Agenda { send_at, may_read, lapses_at, unconfirmed, fill, .. } =
                self.agenda(self.shared.flush_is_wanted(), now);
            let send_at = send_at.filter(|_| !incarnation_check);
            let send_now = send_at.is_some_and(|at| at <= now);
            let interval = if fill > 50 { CHECKPOINT_INTERVAL_FULL } else { CHECKPOINT_INTERVAL };
            // Pushed checkpoints queue behind batches while the buffer is full, so poll if the store fills
            // up.
            let ask =
                unconfirmed > 0 && question.is_none() && !incarnation_check && (!self.confirms || fill > 50);
            let ask_at = ask.then_some(asked_at + interval);
            let probe_at =
                if question.is_none() && !incarnation_check { self.idle_probe.due() } else { None };
            let check_at = if question.is_none() { self.incarnation_check.due() } else { None };
            // Poll an opening call even if no batch can be accepted yet, because of the incarnation check or
            // a full buffer. Acknowledgements need the call to be open.
            let opening = matches!(self.incoming, Incoming::Opening(_));
            let room = opening || (!incarnation_check && may_read);
            let shared = Arc::clone(&self.shared);
            // Dropped after this iteration: the request stream ends only when its last sender is dropped.
            let requests = self.requests.clone();
            tokio::select! {
                // Control and acknowledgements come first, so that a flood of batches cannot delay them.
                biased;
                _ = self.control.changed() => {}
                () = sleep_until(give_up_at) => return End::TimedOut,
                permit = requests.reserve(), if send_now => match permit {
                    Ok(permit) => self.send(permit, shared.flush_is_wanted()),
                    Err(_) => return self.drain_responses().await,
                },
                answer = pending_or(&mut question) => {
                    question = None;
                    if let Some(error) = self.note_answer(answer) {
                        return End::Lost(error);
                    }
                }
                () = sleep_until(ask_at) => {
                    asked_at = Instant::now();
                    question = Some(self.owner.ask_in_session(ProbeKind::Subscription, shared.name()));
                }
                () = sleep_until(probe_at) => {
                    question = Some(self.owner.ask_in_session(self.idle_probe.ask(opening), shared.name()));
                    self.cluster.metrics().consumer_probes.add(1);
                }
                what = &mut action, if question.is_none() => {
                    if let ProbeAction::Abandon(error) = what {
                        return End::Lost(error.with_operation("consume").with_resource(&*shared.subscription));
                    }
                    question = Some(self.owner.ask_in_session(ProbeKind::Alive, shared.name()));
                    action = self.owner.next_probe_action();
                    self.cluster.metrics().consumer_probes.add(1);
                }
                () = sleep_until(check_at) => {
                    question = Some(self.owner.ask_in_session(self.incarnation_check.ask(), shared.name()));
                }
                () = sleep_until(send_at), if !send_now => {}
                () = shared.wake_session.notified(), if !send_now || !room => {}
                arrival = self.incoming.next(), if room => match arrival {
                    Ok(Arrival::Opened(keys)) => self.opened(&keys),
                    Ok(Arrival::Message(message)) => if let Err(error) = self.receive(message, |_| {}) {
                        return End::Lost(error);
                    },
                    Ok(Arrival::Ended) => return End::Lost(self.ended()),
                    Err(status) => return End::Lost(self.error(&status)),
                },
                () = sleep_until(lapses_at) => if let Some(error) = self.lapsed() {
                    return End::Lost(error);
                },
            }
        }
    }

    /// Publishes a completed flush, and returns what the session has to do. `is_urgent` skips the batching of
    /// acknowledgements.
    fn agenda(&self, is_urgent: bool, now: Instant) -> Agenda {
        let heard_at = self.owner.node_client.state.last_heard().received_at();
        let (agenda, generation) = self.shared.with(|deliveries| {
            let send_at = deliveries.next_message_at(is_urgent, now);
            let acks = &deliveries.pending_acks;
            let agenda = Agenda {
                send_at,
                may_read: deliveries.may_read(),
                lapses_at: deliveries.lapses_at(heard_at),
                unsent: acks.unsent(),
                unconfirmed: acks.unconfirmed(),
                fill: acks.fill_percent(),
            };
            (agenda, acks.generation())
        });
        if agenda.unsent == 0 {
            self.shared.publish_flushed(generation);
        }
        self.shared.show_pending(agenda.unsent + agenda.unconfirmed);
        agenda
    }

    /// Returns an error if the lease has lapsed on a silent connection. While data arrives, the renewal may be behind
    /// it.
    fn lapsed(&self) -> Option<Error> {
        let now = Instant::now();
        let has_lapsed = self.agenda(false, now).lapses_at.is_some_and(|at| at <= now);
        has_lapsed.then(|| self.lost("the server has not renewed the consumer's lease").with_transport(true))
    }

    /// Handles the result of a probe. Returns an error if the session is lost.
    fn note_answer(&mut self, answer: Result<ProbeResponse>) -> Option<Error> {
        let now = Instant::now();
        match answer {
            Ok(ProbeResponse::Subscription(answer)) => note_subscription(&self.shared, &answer),
            // An echo says nothing about this session.
            Ok(ProbeResponse::Alive) => return None,
            Ok(ProbeResponse::Attached(true) | ProbeResponse::Forwards) => {}
            Ok(ProbeResponse::Attached(false)) if self.incarnation_check.record_attach_poll(now) => {
                return None;
            }
            // A busy server may still accept the session.
            Ok(ProbeResponse::Attached(false)) if now < self.began + self.owner.timeout => {}
            // The server does not know this session.
            Ok(ProbeResponse::Attached(false)) => {
                return Some(self.lost("the server does not list the consumer any more"));
            }
            Err(error) if error.kind() == ErrorKind::Timeout => {
                return self.idle_probe.unanswered(now).then_some(error);
            }
            // The connection broke, or the node is unresponsive and another node is available.
            Err(error) if error.is_transport() => return Some(error),
            // The owner has changed or the subscription is gone. The next attempt finds out which.
            Err(error) if matches!(error.kind(), ErrorKind::Routing | ErrorKind::NotFound) => {
                return Some(self.lost("the node does not own the subscription any more").with_source(error));
            }
            // The node is alive, but does not support the call or cannot serve it now.
            Err(_) => {}
        }
        self.incarnation_check.await_response(now);
        self.idle_probe.await_response(now);
        None
    }

    fn opened(&mut self, keys: &MetadataMap) {
        self.idle_probe.on_activity(Instant::now());
        self.cluster.metrics().consumer_sessions.change(1);
        self.attached = Some(Attached(self.cluster.clone()));
        self.without = None;
        let incarnation = Identity::incarnation_in(keys);
        self.shared.note_identity(Identity { created: None, incarnation });
        self.note_terms(keys);
        if incarnation.is_some() {
            self.incarnation_check = IncarnationCheck::none();
        }
        self.shared.set_state(ConsumerState::Connected);
        self.shared.event(ConsumerEvent::Connected {
            name: self.shared.name(),
            node: self.served_by(keys).to_string(),
        });
    }

    fn note_terms(&mut self, keys: &MetadataMap) {
        let has_extensions = announces_extensions(keys);
        let text = |key| keys.get(key).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let reports = text(metadata::DELIVERY_REPORTS).parse().unwrap_or(0);
        let lease_ms = text(metadata::LEASE_MS).parse().ok().filter(|ms| LEASE_MS.contains(ms));
        let kind = SessionKind::new(reports, lease_ms.map(Duration::from_millis));
        self.confirms = has_extensions;
        self.terms = SessionTerms {
            kind,
            has_dead_letter_stream: kind.reports_failures() && text(metadata::HAS_DEAD_LETTER_STREAM) == "1",
            has_short_ids: text(metadata::ID_RUNS) == "1",
            counts_batches: has_extensions,
            has_strict_order: text(metadata::STRICT_ORDER) == "true",
            keeps_key_order: kind.resumes() && text(metadata::KEEPS_KEY_ORDER) == "true",
            is_unordered: Some(text(metadata::ORDER)) == Order::None.word(),
            has_backoff: keys.contains_key(metadata::BACKOFF_BASE_MS),
            is_shared: text(metadata::SHARED) == "true",
            is_job_queue: text(metadata::JOB_QUEUE) == "true",
            is_continued: text(metadata::SESSION_CONTINUED) == "true",
            is_awaited: text(metadata::SESSION_AWAITED) == "true",
            sets_message_size: self.assembler.is_usable(),
        };
        if self.shared.with(|deliveries| deliveries.opened(self.terms, Instant::now())) {
            tracing::warn!(
                subscription = %self.shared.subscription,
                "the server has crashed or the lease has expired; to keep the order of keys, records whose \
                 acknowledgements it had not stored run again"
            );
        }
    }

    /// Returns the owner: the called node, or the node that it forwards to.
    fn served_by(&self, keys: &MetadataMap) -> NodeAddress {
        self.cluster
            .address_in(keys, metadata::SUBSCRIPTION_OWNER)
            .unwrap_or_else(|| self.owner.address.clone())
    }

    /// Applies a message, and passes the shard of each of its batches to `on_batch`.
    fn receive(&mut self, message: StreamingFetchResponse, mut on_batch: impl FnMut(u64)) -> Result<()> {
        let now = Instant::now();
        self.idle_probe.on_activity(now);
        let Some(received) = message.received_records else { return Ok(()) };
        match self.assembler.add(received).map_err(|status| self.error(&status))? {
            Content::Single(received) => self.receive_one(received, now).into_iter().for_each(on_batch),
            Content::Merged(batches) => {
                batches.into_iter().filter_map(|batch| self.receive_one(batch, now)).for_each(&mut on_batch);
            }
            Content::Piece { bytes, rest } => {
                self.shared.with(|deliveries| deliveries.receive_piece(bytes, rest, now));
            }
        }
        Ok(())
    }

    /// Applies a batch or a notice. Returns the shard of the batch.
    fn receive_one(&mut self, mut received: ReceivedRecord, now: Instant) -> Option<u64> {
        let mut entries = Vec::new();
        if self.terms.kind.reports_starts() {
            entries = received.record_ids.split_off(directives::start(&received.record_ids));
        }
        if self.confirms && received.record.is_none() {
            self.shared.with(|deliveries| {
                deliveries.apply_directives(&entries, now);
                // The ids of a message without a batch are durable checkpoints.
                for id in &received.record_ids {
                    deliveries.pending_acks.checkpoint(id.shard_id, id.batch_id);
                }
            });
            return None;
        }
        if self.terms.has_short_ids {
            received.record_ids = id_runs::expanded(std::mem::take(&mut received.record_ids));
        }
        self.delivered = true;
        let Some(batch) = self.unpack(received) else {
            self.shared.with(|deliveries| deliveries.apply_directives(&entries, now));
            return None;
        };
        let metrics = self.cluster.metrics();
        let shard = batch.shard_id();
        let records = batch.len() as u64;
        metrics.consumer_batches.add(1);
        metrics.consumer_records.add(records);
        metrics.consumer_bytes.add(batch.encoded_bytes() as u64);
        let watch = Arc::downgrade(&self.shared) as Weak<dyn DecodeWatch>;
        let redelivered = self.shared.with(|deliveries| {
            let arrival = deliveries.apply_directives(&entries, now);
            // Count before a caller can take the batch.
            deliveries.receive(batch, arrival, watch, now).inspect(|&acked| {
                self.shared.redelivered.fetch_add(records, Ordering::Relaxed);
                self.shared.redelivered_acked.fetch_add(acked, Ordering::Relaxed);
                metrics.consumer_redelivered_records.add(records);
                metrics.consumer_redelivered_acked_records.add(acked);
            })
        });
        if let Some(acked) = redelivered {
            self.shared.event(ConsumerEvent::Redelivered { records, acked });
        }
        Some(shard)
    }

    /// Extracts the batch from a message. Decoding is deferred until the application accesses the records.
    fn unpack(&self, received: ReceivedRecord) -> Option<ReceivedBatch> {
        let ids = received.record_ids.len();
        let has_content = received.record.is_some();
        if ids == 0 {
            // A batch without ids can be neither delivered nor acknowledged. No server should send one.
            if has_content {
                let error = self.shared.error(ErrorKind::Codec, "consume");
                let text = "the server sent a batch without record ids; it cannot be acknowledged";
                self.shared.note_unreadable(&[], &error.with_node(&self.owner.address).with_message(text));
            }
            return None;
        }
        if !has_content {
            let batch = ReceivedBatch::without_content(received.record_ids);
            if let Err(error) = batch.decoded() {
                self.shared.note_unreadable(batch.ids(), &error);
            }
            return Some(batch);
        }
        ReceivedBatch::from_wire(received, self.cluster.decoded_limit()).ok()
    }

    /// Waits for handlers, sends the acknowledgements, closes the request stream and waits for the server to
    /// end the call.
    async fn leave(&mut self, deadlines: Deadlines) -> End {
        self.shared.set_state(ConsumerState::Stopping);
        let shared = Arc::clone(&self.shared);
        let mut silent =
            self.owner.until_unresponsive(shared.settings.probe_interval.min(MAX_CLOSING_PROBE_DELAY));
        // A later stop request may shorten the deadlines.
        let mut deadlines = deadlines;
        // Records from earlier sessions may be redelivered and need to be acknowledged again.
        let mut awaited = Some(Instant::now() + REDELIVERY_TIMEOUT);
        loop {
            if let Control::Stop(now) = *self.control.borrow_and_update() {
                deadlines = now;
            }
            let settled = shared.handlers.settled();
            let now = Instant::now();
            let is_done = shared.with(|deliveries| {
                awaited = awaited.filter(|until| *until > now && deliveries.expects_redelivery(None));
                // The server treats all records that are unreported at the end as undelivered.
                if settled {
                    deliveries.give_up_calls();
                    deliveries.flush_reports();
                }
                let is_sent = deliveries.pending_acks.unsent() == 0 && !deliveries.has_unsent_reports();
                // Later outcomes could not be sent.
                let is_done = settled && is_sent && awaited.is_none();
                deliveries.refuses_outcomes |= is_done;
                is_done
            });
            // Running handlers still need their ack deadlines extended, and the lease renewed.
            let Agenda { send_at, may_read, lapses_at, .. } = self.agenda(true, now);
            if is_done {
                break;
            }
            let send_now = send_at.is_some_and(|at| at <= now);
            // Dropped after this iteration: the request stream ends only when its last sender is dropped.
            let requests = self.requests.clone();
            tokio::select! {
                biased;
                () = shared.session_times_out(deadlines) => return End::TimedOut,
                _ = self.control.changed() => {}
                permit = requests.reserve(), if send_now => match permit {
                    Ok(permit) => self.send(permit, true),
                    Err(_) => return self.drain_responses().await,
                },
                () = shared.settle(deadlines), if !settled => {}
                () = shared.wake_session.notified(), if !send_now => {}
                () = sleep_until(send_at), if !send_now => {}
                () = sleep_until(awaited), if settled => {}
                // Without a lease, batches read now are discarded, so that waits until the handlers have finished.
                arrival = self.incoming.next(), if settled || may_read => match arrival {
                    Ok(Arrival::Opened(keys)) => self.note_terms(&keys),
                    Ok(Arrival::Message(message)) => {
                        let on_batch = |shard| {
                            if shared.with(|deliveries| deliveries.expects_redelivery(Some(shard))) {
                                awaited = awaited.map(|_| Instant::now() + REDELIVERY_TIMEOUT);
                            }
                        };
                        if let Err(error) = self.receive(message, on_batch) {
                            return End::Lost(error);
                        }
                    }
                    Ok(Arrival::Ended) => return End::Lost(self.ended()),
                    Err(status) => return End::Lost(self.error(&status)),
                },
                () = sleep_until(lapses_at) => if let Some(error) = self.lapsed() {
                    return End::Lost(error);
                },
                error = &mut silent => return End::Lost(error),
            }
        }
        // The response headers may not have arrived yet. A server that reports incarnations also understands
        // the last message.
        if self.confirms || shared.with(|deliveries| deliveries.identity.incarnation.is_some()) {
            // An empty message lets the server reassign the remaining records immediately.
            tokio::select! {
                biased;
                () = shared.session_times_out(deadlines) => return End::TimedOut,
                // If the call has already ended, its status is read below.
                permit = self.requests.reserve() => if let Ok(permit) = permit {
                    permit.send(request_of(&shared, Message::default()));
                },
                error = &mut silent => return End::Lost(error),
            }
        }
        // Replacing the sender drops it, which ends the request stream after the messages in it.
        self.requests = mpsc::channel(1).0;
        loop {
            tokio::select! {
                biased;
                () = shared.session_times_out(deadlines) => return End::TimedOut,
                arrival = self.incoming.next() => match arrival {
                    Ok(Arrival::Ended) => {
                        shared.with(|deliveries| deliveries.pending_acks.confirm_sent());
                        return End::Left;
                    }
                    Err(status) => return End::Lost(self.error(&status)),
                    // Batches that were already in flight stay unacknowledged.
                    Ok(Arrival::Opened(_) | Arrival::Message(_)) => {}
                },
                error = &mut silent => return End::Lost(error),
            }
        }
    }

    /// Sends what is due. `is_urgent` skips the batching of acknowledgements.
    fn send(&self, permit: mpsc::Permit<'_, StreamingFetchRequest>, is_urgent: bool) {
        let (message, flushed) = self.shared.with(|deliveries| {
            let message = deliveries.take_message(is_urgent, Instant::now());
            (message, (deliveries.pending_acks.unsent() == 0).then(|| deliveries.pending_acks.generation()))
        });
        // An empty message would signal the end of the acknowledgements.
        if !message.ids.is_empty() {
            permit.send(request_of(&self.shared, message));
        }
        flushed.into_iter().for_each(|generation| self.shared.publish_flushed(generation));
    }

    /// Reads the remaining responses after the request stream has closed, to get the final status. The peer
    /// can send nothing more, so the HTTP/2 window bounds the amount.
    async fn drain_responses(&mut self) -> End {
        let listen = async {
            loop {
                match self.incoming.next().await {
                    Ok(Arrival::Opened(_)) => {}
                    Ok(Arrival::Message(message)) => {
                        if let Err(error) = self.receive(message, |_| {}) {
                            return error;
                        }
                    }
                    Ok(Arrival::Ended) => return self.ended(),
                    Err(status) => return self.error(&status),
                }
            }
        };
        match tokio::time::timeout(DRAIN_TIMEOUT, listen).await {
            Ok(error) => End::Lost(error),
            Err(_) => End::Lost(self.ended()),
        }
    }

    fn ended(&self) -> Error {
        self.lost("the server ended the session")
    }

    fn lost(&self, reason: &str) -> Error {
        self.shared
            .error(ErrorKind::Unavailable, "consume")
            .with_node(&self.owner.address)
            .with_message(reason)
    }

    fn error(&self, status: &Status) -> Error {
        Error::from_status("consume", status)
            .with_resource(&*self.shared.subscription)
            .with_node(&self.owner.address)
            // Consuming has no side effects.
            .with_may_have_been_applied(false)
    }
}

/// Records the subscription's stream, ack timeout, identity and committed checkpoints.
pub(super) fn note_subscription(shared: &ConsumerShared, answer: &Response<GetSubscriptionResponse>) {
    let incarnation = Identity::incarnation_in(answer.metadata());
    let answer = answer.get_ref();
    if let Some(subscription) = &answer.subscription {
        let seconds = u64::try_from(subscription.ack_timeout_seconds).unwrap_or_default();
        let window = u64::try_from(subscription.max_unacked_records).ok().filter(|records| *records > 0);
        shared.with(|deliveries| {
            deliveries.set_ack_timeout(Duration::from_secs(seconds));
            deliveries.window = window.unwrap_or(u64::MAX);
        });
        *shared.stream.lock() = Some(subscription.stream_name.as_str().into());
    }
    let time = answer.subscription.as_ref().and_then(|subscription| subscription.creation_time.as_ref());
    shared.note_identity(Identity { created: time.map(|time| (time.seconds, time.nanos)), incarnation });
    shared.with(|deliveries| {
        // 0 means that nothing is committed.
        for offset in answer.offsets.iter().filter(|offset| offset.batch_id != 0) {
            deliveries.pending_acks.checkpoint(offset.shard_id, offset.batch_id);
        }
    });
}

/// Converts a message, and counts its acknowledgements.
pub(super) fn request_of(shared: &ConsumerShared, message: Message) -> StreamingFetchRequest {
    shared.metrics.consumer_acks.add(message.acks);
    StreamingFetchRequest {
        subscription_id: shared.subscription.to_string(),
        // The protocol carries the reason in place of the consumer's name.
        consumer_name: message.reason.map_or_else(|| shared.name(), |reason| reason.to_string()),
        ack_ids: message.ids,
    }
}

async fn pending_or<T>(future: &mut Option<BoxFuture<'static, T>>) -> T {
    match future {
        Some(future) => future.as_mut().await,
        None => std::future::pending().await,
    }
}
