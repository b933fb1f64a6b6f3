//! One `StreamingFetch` session of a consumer: receives batches and sends acknowledgements.

mod reporting;

use super::credit::Credit;
use super::event::{ConsumerEvent, ConsumerState};
use super::identity::Identity;
use super::idle_probe::{IdleProbe, ProbeKind, sleep_until};
use super::incarnation_check::IncarnationCheck;
use super::owner::{Owner, ProbeResponse};
use super::pending_acks::Delivery;
use super::reports::{Support, Urgency};
use super::shared::{ConsumerShared, Control, Deadlines, NewestBatch};
use crate::cluster::{Capabilities, Cluster, NodeAddress, ProbeAction, SessionOutageGuard};
use crate::error::{Error, ErrorKind, Result};
use crate::record::{DecodeWatch, ReceivedBatch, RecordId};
use futures::future::BoxFuture;
use hstreamdb_proto::api::{
    self, GetSubscriptionResponse, ReceivedRecord, StreamingFetchRequest, StreamingFetchResponse,
};
use hstreamdb_proto::id_runs;
use hstreamdb_proto::metadata::{ID_RUNS, STRICT_ORDER, SUBSCRIPTION_OWNER};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tonic::metadata::MetadataMap;
use tonic::{Response, Status, Streaming};

/// Maximum number of ids per message. 1,000 ids take about 25 KB.
const MAX_IDS_PER_MESSAGE: usize = 1000;
/// Maximum number of ids per message with run encoding, where a run takes at most two entries.
const MAX_SHORT_IDS_PER_MESSAGE: usize = 20_000;
/// Minimum interval between acknowledgement messages when `ack_max_age` is zero.
const MIN_ACK_MESSAGE_INTERVAL: Duration = Duration::from_millis(2);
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
    /// Whether record ids are run-encoded in both directions.
    pub short_ids: bool,
    /// The delivery reports that the server understands.
    pub support: Support,
    /// Whether the server holds back a record until the earlier records of its key are finished.
    pub has_strict_order: bool,
    /// When the next delivery reports are due.
    pub reports_due: Option<Instant>,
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
    /// Batches that the server may send ahead.
    pub credit: Credit,
    /// When acknowledgements were last sent.
    pub acked_at: Option<Instant>,
    /// Counts the consumer as disconnected until this session is attached.
    pub without: Option<SessionOutageGuard>,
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
        let mut due: Option<Instant> = None;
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
            let (unsent, unconfirmed, fill) = self.settle();
            let now = Instant::now();
            due = (unsent > 0).then(|| due.unwrap_or_else(|| self.acks_due(now)));
            let incarnation_check = self.incarnation_check.is_open();
            let update_threshold = self.credit.update_threshold();
            let send_now = !incarnation_check
                && (unsent >= self.shared.settings.ack_max_records
                    || (unsent > 0 && self.shared.flush_is_wanted())
                    || due.is_some_and(|due| due <= now)
                    || update_threshold.is_some_and(|batches| self.shared.prefetch.vacancies(0) >= batches));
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
            let room = opening || (!incarnation_check && self.may_read());
            let report_at = self.next_report(now);
            let report_now = report_at.is_some_and(|at| at <= now);
            let shared = Arc::clone(&self.shared);
            // Dropped after this iteration: the request stream ends only when its last sender is dropped.
            let requests = self.requests.clone();
            tokio::select! {
                // Control and acknowledgements come first, so that a flood of batches cannot delay them.
                biased;
                _ = self.control.changed() => {}
                () = sleep_until(give_up_at) => return End::TimedOut,
                permit = requests.reserve(), if send_now || report_now => match permit {
                    Ok(permit) if report_now => _ = self.send_reports(permit),
                    // Acknowledgements that did not fit in the message are due immediately.
                    Ok(permit) => due = self.send_acks(permit, Vec::new()).then_some(now),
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
                () = sleep_until(due), if !send_now && !incarnation_check => {}
                () = shared.acks.notified(), if !send_now => {}
                () = sleep_until(report_at), if !report_now => {}
                () = shared.reports.changed.notified(), if !report_now => {}
                true = shared.prefetch.room(0), if !room && !incarnation_check => {}
                () = shared.prefetch.vacant(0, update_threshold.unwrap_or(usize::MAX)),
                    if room && !send_now && !incarnation_check && update_threshold.is_some() => {}
                arrival = self.incoming.next(), if room => match arrival {
                    Ok(Arrival::Opened(keys)) => self.opened(&keys),
                    Ok(Arrival::Message(message)) => self.receive(message),
                    Ok(Arrival::Ended) => return End::Lost(self.ended()),
                    Err(status) => return End::Lost(self.error(&status)),
                },
            }
        }
    }

    /// Returns when to send acknowledgements, given that the first is pending at `now`.
    fn acks_due(&self, now: Instant) -> Instant {
        let age = self.shared.settings.ack_max_age;
        let apart = self.acked_at.filter(|_| age.is_zero()).map(|before| before + MIN_ACK_MESSAGE_INTERVAL);
        apart.map_or(now + age, |apart| apart.max(now))
    }

    /// Publishes a completed flush. Returns the unsent count, the unconfirmed count and the fill percentage.
    fn settle(&self) -> (u64, u64, usize) {
        let ack_state = self.shared.ack_state();
        let pending_acks = &ack_state.pending_acks;
        if pending_acks.unsent() == 0 {
            self.shared.publish_flushed(pending_acks.generation());
        }
        let state = (pending_acks.unsent(), pending_acks.unconfirmed(), pending_acks.fill_percent());
        drop(ack_state);
        self.shared.show_pending(state.0 + state.1);
        state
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
        self.note_capabilities(keys);
        let incarnation = Identity::incarnation_in(keys);
        self.shared.note_identity(Identity { created: None, incarnation });
        if incarnation.is_some() {
            self.incarnation_check = IncarnationCheck::none();
        }
        self.shared.set_state(ConsumerState::Connected);
        self.shared.event(ConsumerEvent::Connected {
            name: self.shared.name(),
            node: self.served_by(keys).to_string(),
        });
    }

    fn note_capabilities(&mut self, keys: &MetadataMap) {
        let able = Capabilities::from_metadata(keys).unwrap_or_default();
        self.confirms = able.ack_confirmation;
        self.credit.is_kept = able.batch_credit;
        self.short_ids = keys.get(ID_RUNS).is_some_and(|value| value == "1");
        self.has_strict_order = keys.get(STRICT_ORDER).is_some_and(|value| value == "true");
        self.support = reporting::support_in(keys);
        self.shared.reports.session_began(self.support);
    }

    /// Returns the owner: the called node, or the node that it forwards to.
    fn served_by(&self, keys: &MetadataMap) -> NodeAddress {
        let reported_owner = keys.get(SUBSCRIPTION_OWNER).and_then(|value| value.to_str().ok()?.parse().ok());
        reported_owner.map_or_else(
            || self.owner.address.clone(),
            |owner: NodeAddress| self.cluster.settings().host_mapping.apply(owner.host(), owner.port()),
        )
    }

    /// Expands run-encoded ids to one id per record.
    fn expand_id_runs(&self, received: &mut ReceivedRecord) {
        if self.short_ids {
            received.record_ids = id_runs::expanded(std::mem::take(&mut received.record_ids));
        }
    }

    /// Applies a message that carries only durable checkpoints. Returns false for any other message.
    fn note_confirmation(&self, received: &ReceivedRecord) -> bool {
        let is_one = self.confirms && received.record.is_none();
        if is_one {
            let mut ack_state = self.shared.ack_state();
            for id in &received.record_ids {
                ack_state.pending_acks.checkpoint(id.shard_id, id.batch_id);
            }
        }
        is_one
    }

    fn receive(&mut self, message: StreamingFetchResponse) {
        self.idle_probe.on_activity(Instant::now());
        let Some(mut received) = message.received_records else { return };
        let (warning, delivery_count) = self.take_directives(&mut received);
        if self.note_confirmation(&received) {
            return;
        }
        self.expand_id_runs(&mut received);
        self.delivered = true;
        self.credit.record_received();
        let Some(batch) = self.unpack(received) else { return };
        let metrics = self.cluster.metrics();
        metrics.consumer_batches.add(1);
        metrics.consumer_records.add(batch.len() as u64);
        metrics.consumer_bytes.add(batch.encoded_bytes() as u64);
        let (delivery, is_behind, is_behind_in_session) = {
            let (ack_state, ids) = (&mut *self.shared.ack_state(), batch.ids());
            if ack_state.replaced && self.has_strict_order {
                ack_state.open.get_or_insert_default().note(ids);
            } else {
                ack_state.open = None;
            }
            ack_state.newest = ack_state.newest.max(NewestBatch::of(&batch));
            (ack_state.pending_acks.delivered(ids), ack_state.seen.note(ids), ack_state.session.note(ids))
        };
        let acked = match delivery {
            Delivery::Fresh => 0,
            Delivery::Partly(records) | Delivery::Known(records) => records,
        };
        // With a strict order, first deliveries are not in id order either.
        let is_repeated = is_behind && !(self.has_strict_order && is_behind_in_session);
        let again = is_repeated || acked > 0 || delivery_count.is_some_and(|count| count > 1);
        if again {
            let records = batch.len() as u64;
            self.shared.redelivered.fetch_add(records, Ordering::Relaxed);
            self.shared.redelivered_acked.fetch_add(acked, Ordering::Relaxed);
            metrics.consumer_redelivered_records.add(records);
            metrics.consumer_redelivered_acked_records.add(acked);
            self.shared.event(ConsumerEvent::Redelivered { records, acked });
        }
        // Do not queue a batch that is still buffered.
        let waiting = (again || is_behind) && self.shared.prefetch.renew(0, batch.ids());
        if !waiting && !matches!(delivery, Delivery::Known(_)) {
            let shared: Arc<dyn DecodeWatch> = Arc::clone(&self.shared) as Arc<dyn DecodeWatch>;
            let watch: Weak<dyn DecodeWatch> = Arc::downgrade(&shared);
            self.shared.prefetch.push(0, batch.delivered(again, delivery_count, warning, watch));
        }
    }

    /// Extracts the batch from a message. Decoding is deferred until the application accesses the records.
    fn unpack(&self, received: ReceivedRecord) -> Option<ReceivedBatch> {
        let (ids, has_content) = (received.record_ids.len(), received.record.is_some());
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
            let unsent = {
                let mut ack_state = shared.ack_state();
                let unsent = ack_state.pending_acks.unsent() > 0;
                if !ack_state.pending_acks.reaches_beyond(&ack_state.session) {
                    awaited = None;
                }
                let overdue = awaited.is_none_or(|until| until <= Instant::now());
                if settled && !unsent && overdue {
                    // Later acknowledgements could not be sent.
                    ack_state.closed = true;
                    break;
                }
                unsent
            };
            // Running handlers still need their ack deadlines extended.
            let now = Instant::now();
            let report_at = self.next_report(now).filter(|_| !settled);
            let report_now = report_at.is_some_and(|at| at <= now);
            // Dropped after this iteration: the request stream ends only when its last sender is dropped.
            let requests = self.requests.clone();
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(deadlines.session) => return End::TimedOut,
                _ = self.control.changed() => {}
                permit = requests.reserve(), if unsent || report_now => match permit {
                    Ok(permit) if report_now => _ = self.send_reports(permit),
                    Ok(permit) => _ = self.send_acks(permit, Vec::new()),
                    Err(_) => return self.drain_responses().await,
                },
                () = shared.handlers.settle(deadlines.handlers), if !settled => {}
                () = shared.acks.notified(), if !unsent => {}
                () = sleep_until(report_at), if !report_now => {}
                () = shared.reports.changed.notified(), if !settled && !report_now => {}
                // Batches read now are discarded, so do not read until the handlers have finished.
                () = sleep_until(awaited), if settled && !unsent => {}
                arrival = self.incoming.next(), if settled => match self.discard(arrival) {
                    Ok(true) => awaited = awaited.map(|_| Instant::now() + REDELIVERY_TIMEOUT),
                    Ok(false) => {}
                    Err(end) => return end,
                },
                error = &mut silent => return End::Lost(error),
            }
        }
        self.settle();
        // The response headers may not have arrived yet. A server that reports incarnations also understands
        // the last message.
        let understands = self.confirms || shared.ack_state().identity.incarnation.is_some();
        // The server treats all records that are unreported at the end as undelivered.
        let mut has_reports = self.takes_reports() && shared.reports.urgency() != Urgency::None;
        while has_reports {
            let requests = self.requests.clone();
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(deadlines.session) => return End::TimedOut,
                permit = requests.reserve() => has_reports = permit.is_ok_and(|permit| self.send_reports(permit)),
                error = &mut silent => return End::Lost(error),
            }
        }
        if understands {
            // The last message lets the server reassign the remaining records immediately.
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(deadlines.session) => return End::TimedOut,
                // If the call has already ended, its status is read below.
                permit = self.requests.reserve() => if let Ok(permit) = permit {
                    permit.send(last_message(&shared));
                },
                error = &mut silent => return End::Lost(error),
            }
        }
        // Replacing the sender drops it, which ends the request stream after the messages in it.
        self.requests = mpsc::channel(1).0;
        loop {
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(deadlines.session) => return End::TimedOut,
                arrival = self.incoming.next() => match arrival {
                    Ok(Arrival::Ended) => {
                        shared.ack_state().pending_acks.confirm_sent();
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

    /// Sends the next acknowledgements, a credit update and `directives`. Returns whether acknowledgements
    /// remain.
    fn send_acks(
        &mut self,
        permit: mpsc::Permit<'_, StreamingFetchRequest>,
        directives: Vec<api::RecordId>,
    ) -> bool {
        self.acked_at = Some(Instant::now());
        let (runs, all_up_to) = {
            let mut ack_state = self.shared.ack_state();
            let most = if self.short_ids { MAX_SHORT_IDS_PER_MESSAGE } else { MAX_IDS_PER_MESSAGE };
            let runs = ack_state.pending_acks.take_unsent_runs(most);
            (runs, (ack_state.pending_acks.unsent() == 0).then(|| ack_state.pending_acks.generation()))
        };
        let mut message = ack_message(&self.shared, &[]);
        runs.into_iter().for_each(|run| id_runs::push(&mut message.ack_ids, run));
        let records = id_runs::count(&message.ack_ids);
        if !self.short_ids {
            message.ack_ids = id_runs::expanded(message.ack_ids);
        }
        message.ack_ids.extend(self.credit.raise(self.shared.prefetch.vacancies(0)));
        message.ack_ids.extend(directives);
        // An empty message would signal the end of the acknowledgements.
        if message.ack_ids.is_empty() {
            return false;
        }
        permit.send(message);
        self.cluster.metrics().consumer_acks.add(records as u64);
        if let Some(generation) = all_up_to {
            self.shared.publish_flushed(generation);
        }
        all_up_to.is_none()
    }

    /// Discards a batch, but requeues any acknowledgements for it. Returns whether more acknowledged records
    /// of its shard may be redelivered.
    fn discard(&mut self, arrival: Result<Arrival, Status>) -> Result<bool, End> {
        match arrival {
            Ok(Arrival::Opened(keys)) => {
                self.note_capabilities(&keys);
                Ok(false)
            }
            Ok(Arrival::Message(message)) => {
                let mut received = message.received_records.unwrap_or_default();
                self.take_directives(&mut received);
                if self.note_confirmation(&received) {
                    return Ok(false);
                }
                self.expand_id_runs(&mut received);
                let ids: Vec<RecordId> = received.record_ids.into_iter().map(RecordId::from).collect();
                let mut ack_state = self.shared.ack_state();
                ack_state.session.note(&ids);
                ack_state.pending_acks.delivered(&ids);
                Ok(ids.first().is_some_and(|id| {
                    ack_state.pending_acks.reaches_beyond_in(id.shard_id, &ack_state.session)
                }))
            }
            Ok(Arrival::Ended) => Err(End::Lost(self.ended())),
            Err(status) => Err(End::Lost(self.error(&status))),
        }
    }

    /// Reads the remaining responses after the request stream has closed, to get the final status. The peer
    /// can send nothing more, so the HTTP/2 window bounds the amount.
    async fn drain_responses(&mut self) -> End {
        let listen = async {
            loop {
                match self.incoming.next().await {
                    Ok(Arrival::Opened(_)) => {}
                    Ok(Arrival::Message(message)) => self.receive(message),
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

/// Records the subscription's ack timeout, identity and committed checkpoints.
pub(super) fn note_subscription(shared: &ConsumerShared, answer: &Response<GetSubscriptionResponse>) {
    let incarnation = Identity::incarnation_in(answer.metadata());
    let answer = answer.get_ref();
    if let Some(subscription) = &answer.subscription {
        let limit = u32::try_from(subscription.ack_timeout_seconds).unwrap_or_default();
        shared.ack_timeout_secs.store(limit, Ordering::Relaxed);
    }
    let time = answer.subscription.as_ref().and_then(|subscription| subscription.creation_time.as_ref());
    shared.note_identity(Identity { created: time.map(|time| (time.seconds, time.nanos)), incarnation });
    let mut ack_state = shared.ack_state();
    for offset in &answer.offsets {
        // 0 means that nothing is committed.
        if offset.batch_id != 0 {
            ack_state.pending_acks.checkpoint(offset.shard_id, offset.batch_id);
        }
    }
}

/// Builds the message that attaches the consumer. It carries pending acknowledgements to prevent
/// redeliveries, but only if the server checks the incarnation.
pub(super) fn first_message(shared: &ConsumerShared) -> StreamingFetchRequest {
    let ids = {
        let mut ack_state = shared.ack_state();
        let is_sure = ack_state.identity.incarnation.is_some();
        if is_sure { ack_state.pending_acks.take_unsent(MAX_IDS_PER_MESSAGE) } else { Vec::new() }
    };
    shared.metrics.consumer_acks.add(ids.len() as u64);
    ack_message(shared, &ids)
}

/// Builds an empty message. After the first message, that signals the end of the acknowledgements.
fn last_message(shared: &ConsumerShared) -> StreamingFetchRequest {
    ack_message(shared, &[])
}

fn ack_message(shared: &ConsumerShared, ids: &[RecordId]) -> StreamingFetchRequest {
    StreamingFetchRequest {
        subscription_id: shared.subscription.to_string(),
        consumer_name: shared.name(),
        ack_ids: ids.iter().map(|id| id.to_wire()).collect(),
    }
}

async fn pending_or<T>(future: &mut Option<BoxFuture<'static, T>>) -> T {
    match future {
        Some(future) => future.as_mut().await,
        None => std::future::pending().await,
    }
}
