//! The background task of a consumer: attaches, reconnects after every lost session, and publishes the end.

use super::assembler::Assembler;
use super::deliveries::SessionTerms;
use super::event::{ConsumerEvent, ConsumerState, StopReport};
use super::idle_probe::{IdleProbe, ProbeKind};
use super::incarnation_check::IncarnationCheck;
use super::name;
use super::owner::{Owner, ProbeResponse};
use super::session::{End, Incoming, Session, note_subscription, request_of};
use super::shared::{ConsumerShared, Control};
use super::store_check;
use crate::cluster::{AdmissionKind, Cluster, NodeAddress, SessionOutageGuard, unresponsive_error};
use crate::error::{Error, ErrorKind, Result};
use crate::retry::RetryPolicy;
use futures::FutureExt as _;
use hstreamdb_proto::{directives, metadata};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;
use tonic::metadata::MetadataValue;
use tracing::Instrument as _;

/// Capacity of the request channel. Acknowledgements wait in the pending-ack store, not here.
const MAX_QUEUED_REQUESTS: usize = 4;
/// Number of consecutive name conflicts before a suffix is added. Earlier conflicts are probably with this
/// consumer's previous session, which the server has not yet seen end.
const MAX_NAME_CONFLICTS: u32 = 3;
/// The smallest HTTP/2 flow-control window for a server with batch credit, in bytes.
const MIN_WINDOW: usize = 65_535;
/// Maximum delay between lookups while the named owner is stale or unresponsive. The cluster will soon name
/// another.
const MAX_OWNER_LOOKUP_DELAY: Duration = Duration::from_secs(1);
/// Number of consecutive stale lookups after which the named node is called anyway. It forwards the call.
const MAX_STALE_LOOKUPS: u32 = 3;
/// Maximum time for which an unanswered call blocks other consumers from attaching to the same node.
const MAX_ATTACH_PERMIT_HOLD: Duration = Duration::from_millis(100);
/// A session that lasted this long or delivered a batch counts as healthy, and resets the back-off.
const HEALTHY_SESSION_AGE: Duration = Duration::from_secs(5);
/// The server's error class, in an ABORTED status, for a subscription that is being deleted.
const DELETING: &str = "SubscriptionIsDeleting";
/// The error class, in a NOT_FOUND status, of a lookup in a cluster without available nodes.
const NO_NODES: &str = "NodesNotFound";

pub(super) struct Worker {
    pub shared: Arc<ConsumerShared>,
    pub cluster: Cluster,
    pub control: watch::Receiver<Control>,
    /// Name without a suffix.
    pub base_name: String,
    /// Number of consecutive name conflicts.
    pub taken: u32,
    /// The owner from the last lookup.
    pub owner: Option<NodeAddress>,
    /// Whether that node was skipped, because it is unresponsive or denies ownership.
    pub passed_over: bool,
    /// Number of consecutive stale lookups.
    pub misled: u32,
    /// Held from a lost or failed session until the next one attaches.
    pub without: Option<SessionOutageGuard>,
}

impl Worker {
    /// Runs the consumer until it ends. The report is always published, even if the task is dropped.
    pub async fn run(mut self) {
        let mut finish = Finish { shared: Arc::clone(&self.shared), clean: false };
        let shared = Arc::clone(&self.shared);
        tokio::select! {
            biased;
            () = shared.tick() => {}
            () = shared.watch_idleness(self.cluster.clone()) => {}
            clean = self.run_sessions() => finish.clean = clean,
        }
    }

    /// Returns whether the consumer has left cleanly.
    async fn run_sessions(&mut self) -> bool {
        let policy = self.cluster.retry_policy().unlimited();
        let mut delays = policy.backoff(rand::random::<f64>);
        // Failures since the last healthy session, and the time of the first.
        let mut failures = 0u32;
        let mut failing_since = None;
        loop {
            let started = Instant::now();
            let mut delivered = false;
            let error = match self.attach(&mut delivered).await {
                End::Left => return true,
                End::TimedOut => return false,
                End::Lost(error) => error,
            };
            self.shared.with(|deliveries| deliveries.session_lost(Instant::now()));
            if self.note_name(&error) || is_final(&error) {
                self.shared.with(|deliveries| deliveries.end(error));
                return false;
            }
            if delivered || started.elapsed() >= HEALTHY_SESSION_AGE {
                delays = policy.backoff(rand::random::<f64>);
                (failures, failing_since) = (0, None);
            }
            let since = *failing_since.get_or_insert_with(Instant::now);
            if !self.passed_over {
                failures = failures.saturating_add(1);
            }
            if self.gives_up(failures, since) {
                self.shared
                    .with(|deliveries| deliveries.end(error.with_tries(failures.max(1), since.elapsed())));
                return false;
            }
            let mut delay = delays.next().unwrap_or(policy.max);
            if self.passed_over {
                delay = delay.min(MAX_OWNER_LOOKUP_DELAY);
            }
            // A program that has chosen its back-off keeps it.
            let default = RetryPolicy::default();
            if (policy.base, policy.max) == (default.base, default.max) {
                delay = delay
                    .min(self.shared.with(|deliveries| deliveries.max_reconnect_delay()).unwrap_or(delay));
            }
            self.shared.reconnects.fetch_add(1, Ordering::Relaxed);
            self.cluster.metrics().consumer_reconnects.add(1);
            self.note_loss();
            let without = self.without.get_or_insert_with(|| self.cluster.without_session());
            without.failed(&self.shared.subscription, &error, delay);
            self.shared.event(ConsumerEvent::Reconnecting { error, delay });
            let left = tokio::select! {
                end = leave_now(&self.shared, self.control.clone()) => Some(end),
                () = tokio::time::sleep(delay) => None,
                () = self.owner_changes(policy.base.min(delay)) => None,
            };
            if let Some(end) = left {
                return matches!(end, End::Left);
            }
        }
    }

    /// Resolves soon after a suspect owner responds again or changes status, to cut the back-off short. A
    /// random delay of up to `moment` spreads the reconnects of many consumers.
    async fn owner_changes(&self, moment: Duration) {
        match &self.owner {
            Some(owner) if self.cluster.is_suspect(owner) => self.cluster.status_changed(owner).await,
            _ => std::future::pending().await,
        }
        tokio::time::sleep(moment.mul_f64(rand::random())).await;
    }

    /// Whether a reconnect limit has been reached.
    fn gives_up(&self, failures: u32, since: Instant) -> bool {
        let settings = &self.shared.settings;
        let attempts = settings.reconnect_max_attempts;
        let limit = settings.reconnect_timeout;
        (attempts > 0 && failures > attempts) || (!limit.is_zero() && since.elapsed() >= limit)
    }

    fn note_loss(&self) {
        // Copy first: setting the state while it is borrowed would deadlock.
        let (control, state) = (*self.control.borrow(), *self.shared.state.borrow());
        if control == Control::Run && state == ConsumerState::Connected {
            self.shared.set_state(ConsumerState::Reconnecting);
        }
    }

    /// Runs one session, from the lookup to its end.
    async fn attach(&mut self, delivered: &mut bool) -> End {
        self.passed_over = false;
        let shared = Arc::clone(&self.shared);
        let leave = leave_now(&shared, self.control.clone());
        let opened = tokio::select! {
            end = leave => return end,
            opened = self.open() => opened,
        };
        let mut session = match opened {
            Ok(session) => session,
            Err(error) => return End::Lost(error),
        };
        let span = tracing::debug_span!(
            "hstreamdb.consume",
            subscription = %shared.subscription,
            consumer = %shared.name(),
            node = %session.owner.address,
        );
        let end = session.run().instrument(span).await;
        *delivered = session.delivered;
        self.without = session.without.take();
        if let End::Lost(error) = &end {
            self.cluster.note_dedicated_failure(&session.owner.address, error);
        }
        end
    }

    /// Finds the owner, fetches its checkpoints and starts the call.
    async fn open(&mut self) -> Result<Session> {
        let shared = Arc::clone(&self.shared);
        let named = self.cluster.owner_of_subscription(&shared.subscription).await?;
        self.owner = Some(named.clone());
        // If only this client cannot reach the owner, another node forwards the call.
        let forwarding_node = self.cluster.forwarding_node(&named);
        let passes_on = forwarding_node.is_some();
        let node = forwarding_node.unwrap_or(named);
        if !passes_on && self.cluster.is_newly_suspect(&node) && self.cluster.has_other(&node) {
            self.passed_over = true;
            return Err(unresponsive_error(&node)
                .with_operation("consume")
                .with_resource(&*shared.subscription));
        }
        // Held until the call is answered or a short timeout passes, so that many consumers do not attach at
        // once.
        let _permit = self
            .cluster
            .admission_permit(&node, AdmissionKind::Session)
            .await
            .inspect_err(|_| self.passed_over = true)?;
        let window = shared.settings.prefetch_bytes.clamp(MIN_WINDOW, self.cluster.receive_window());
        let node_client = self.cluster.dedicated_with_window(&node, u32::try_from(window).ok()).await?;
        let owner = Owner {
            cluster: self.cluster.clone(),
            node_client: node_client.clone(),
            address: node,
            subscription: shared.subscription.to_string(),
            timeout: self.cluster.request_timeout(),
            passes_on,
        };
        match owner.ask(ProbeKind::Subscription, shared.name()).await {
            Ok(ProbeResponse::Subscription(answer)) => {
                store_check::check(&shared, &owner, &answer).await;
                note_subscription(&shared, &answer);
            }
            // Attaching without knowing the subscription's identity could acknowledge the wrong records.
            Err(error) if error.is_transport() => return Err(error),
            // Ownership is moving. This node would forward the whole session, adding another point of
            // failure.
            Err(error)
                if error.kind() == ErrorKind::Routing && !passes_on && self.misled < MAX_STALE_LOOKUPS =>
            {
                self.misled += 1;
                self.passed_over = true;
                return Err(error);
            }
            // The call may be unsupported, or the owner may have changed. The fetch reports any real problem.
            // The known checkpoints would hide new records if the store has gone back.
            Ok(_) | Err(_) => _ = shared.with(|deliveries| deliveries.pending_acks.take_checkpoints()),
        }
        self.misled = 0;
        *shared.node.lock() = Some(owner.address.clone());
        let (requests, outgoing) = mpsc::channel(MAX_QUEUED_REQUESTS);
        let ((first_message, credit), incarnation) = shared
            .with(|deliveries| (deliveries.begin_call(Instant::now()), deliveries.identity.incarnation));
        // The channel is empty, so there is room.
        let _ = requests.try_send(request_of(&shared, first_message));
        let mut client = node_client.client;
        let mut request = Request::new(ReceiverStream::new(outgoing));
        request.metadata_mut().insert(metadata::ACK_CONFIRMATION, MetadataValue::from_static("1"));
        request.metadata_mut().insert(metadata::ID_RUNS, MetadataValue::from_static("1"));
        request.metadata_mut().insert(metadata::DELIVERY_REPORTS, directives::VERSION.into());
        // Lets the server end this consumer's previous session if it still holds it.
        if let Ok(instance) = shared.instance.parse() {
            request.metadata_mut().insert(metadata::CONSUMER_INSTANCE, instance);
        }
        if let Some(incarnation) = incarnation {
            // After a seek, the server then rejects the call instead of applying stale acknowledgements.
            request.metadata_mut().insert(metadata::SUBSCRIPTION_INCARNATION, incarnation.into());
        }
        request.metadata_mut().insert(metadata::BATCH_CREDIT, credit.into());
        let keeps_key_order = if self.cluster.is_upstream_api() { "false" } else { "true" };
        request.metadata_mut().insert(metadata::KEEPS_KEY_ORDER, MetadataValue::from_static(keeps_key_order));
        if !shared.settings.lease.is_zero() {
            let lease_ms = u64::try_from(shared.settings.lease.as_millis()).unwrap_or(u64::MAX);
            request.metadata_mut().insert(metadata::LEASE_MS, lease_ms.into());
        }
        let mut call = async move { client.streaming_fetch(request).await }.boxed();
        // Some servers answer only with the first batch.
        if let Ok(answer) = tokio::time::timeout(MAX_ATTACH_PERMIT_HOLD, &mut call).await {
            call = std::future::ready(answer).boxed();
        }
        let idle_probe = IdleProbe::new(shared.settings.probe_interval, Instant::now());
        // The first session has no earlier acknowledgements to protect.
        let first = shared.reconnects.load(Ordering::Relaxed) == 0;
        let guarded = incarnation.is_some();
        let incarnation_check =
            if first || guarded { IncarnationCheck::none() } else { IncarnationCheck::from(Instant::now()) };
        Ok(Session {
            shared,
            control: self.control.clone(),
            owner,
            requests,
            incoming: Incoming::Opening(call),
            cluster: self.cluster.clone(),
            confirms: false,
            terms: SessionTerms::default(),
            assembler: Assembler::new(self.cluster.settings().connection.max_receive_bytes),
            delivered: false,
            idle_probe,
            attached: None,
            incarnation_check,
            began: Instant::now(),
            without: self.without.take(),
        })
    }

    /// Counts name conflicts, and adds a suffix if they persist. Returns true if the consumer must fail
    /// instead.
    fn note_name(&mut self, error: &Error) -> bool {
        if error.kind() != ErrorKind::AlreadyExists {
            self.taken = 0;
            return false;
        }
        self.taken += 1;
        if self.taken >= MAX_NAME_CONFLICTS {
            let never_attached = *self.shared.state.borrow() == ConsumerState::Connecting;
            if self.shared.settings.name_must_be_free && never_attached {
                return true;
            }
            self.taken = 0;
            let name = name::with_suffix(&self.base_name);
            self.shared.rename(name.clone());
            self.shared.event(ConsumerEvent::Renamed { name });
        }
        false
    }
}

/// Resolves when no session is needed any more: a stop has nothing left to send, or has timed out.
async fn leave_now(shared: &ConsumerShared, mut control: watch::Receiver<Control>) -> End {
    loop {
        let wanted = *control.borrow_and_update();
        if let Control::Stop(deadlines) = wanted {
            shared.set_state(ConsumerState::Stopping);
            let settled = shared.handlers.settled();
            let nothing_left = shared.with(|deliveries| {
                if settled {
                    deliveries.give_up_calls();
                }
                let acks = &deliveries.pending_acks;
                let nothing_left = settled && acks.unsent() == 0 && acks.unconfirmed() == 0;
                deliveries.refuses_outcomes |= nothing_left;
                nothing_left
            });
            if nothing_left {
                return End::Left;
            }
            tokio::select! {
                () = shared.session_times_out(deadlines) => return End::TimedOut,
                () = shared.settle(deadlines), if !settled => {}
                // A later stop request may shorten the deadlines.
                changed = control.changed() => if changed.is_err() { return End::TimedOut },
            }
            continue;
        }
        if control.changed().await.is_err() {
            return End::TimedOut;
        }
    }
}

/// Whether a retry cannot help.
fn is_final(error: &Error) -> bool {
    match error.kind() {
        ErrorKind::NotFound => error.message() != NO_NODES,
        // A failure of the token provider is retryable.
        ErrorKind::Unauthenticated => !error.is_retryable(),
        ErrorKind::InvalidArgument
        | ErrorKind::PermissionDenied
        | ErrorKind::Unimplemented
        | ErrorKind::Closed
        | ErrorKind::Codec => true,
        ErrorKind::FailedPrecondition => !error.is_retryable() || error.message() == DELETING,
        _ => false,
    }
}

/// Publishes the end of a consumer, however its task ends.
struct Finish {
    shared: Arc<ConsumerShared>,
    clean: bool,
}

impl Drop for Finish {
    fn drop(&mut self) {
        let (unsent_acks, error) = self.shared.with(|deliveries| {
            deliveries.refuses_outcomes = true;
            deliveries.notice_missing_acks();
            let unsent_acks = deliveries.pending_acks.unsent() + deliveries.pending_acks.unconfirmed();
            // This has no effect after a stop or a failure.
            deliveries.end(
                self.shared
                    .error(ErrorKind::Closed, "consume")
                    .with_message("the client's runtime was shut down"),
            );
            (unsent_acks, deliveries.error())
        });
        // No outcome can be sent any more, so running calls have nothing to finish for.
        self.shared.handlers.begin_stopping(Instant::now());
        self.shared.show_pending(0);
        let unfinished_handlers = self
            .shared
            .handlers
            .unfinished()
            .max(self.shared.with(|deliveries| deliveries.detached_handlers()) as u64);
        if self.shared.handlers.unfinished() > 0 {
            tracing::warn!(
                subscription = %self.shared.subscription,
                unfinished_handlers,
                "the stop timed out while handlers were running; their records will be delivered again"
            );
        }
        if unsent_acks > 0 && !self.clean && error.is_none() {
            tracing::warn!(
                subscription = %self.shared.subscription,
                unsent_acks,
                "the consumer stopped before the server confirmed all acknowledgements; their records may be delivered again"
            );
        }
        let report = StopReport { unsent_acks, clean: self.clean, unfinished_handlers };
        self.shared.set_state(ConsumerState::Closed);
        self.shared.report.send_replace(Some(report));
        self.shared.notify_listener(&ConsumerEvent::Closed { report, error });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstreamdb_proto::api::ErrorCode;
    use hstreamdb_proto::error_body::ErrorBody;
    use tonic::{Code, Status};

    fn is_final_error(code: Code, body: Option<(ErrorCode, &str)>) -> bool {
        let message =
            body.map_or("log not found".into(), |(error, class)| ErrorBody::new(error, class, "").to_json());
        is_final(&Error::from_status("consume", &Status::new(code, message)))
    }

    #[test]
    fn only_permanent_errors_are_final() {
        for code in [Code::NotFound, Code::InvalidArgument, Code::Unauthenticated, Code::PermissionDenied] {
            assert!(is_final_error(code, None), "{code:?}");
        }
        assert!(is_final_error(
            Code::NotFound,
            Some((ErrorCode::SubscriptionNotFound, "SubscriptionNotFound"))
        ));
        assert!(is_final_error(Code::Aborted, Some((ErrorCode::InternalError, DELETING))));
        assert!(!is_final_error(Code::Aborted, Some((ErrorCode::InternalError, "SubscriptionInvalidError"))));
        assert!(!is_final_error(Code::Aborted, Some((ErrorCode::InternalError, "ConsumerInvalidError"))));
        assert!(!is_final_error(Code::AlreadyExists, Some((ErrorCode::InternalError, "ConsumerExists"))));
        assert!(!is_final_error(Code::FailedPrecondition, Some((ErrorCode::WrongServer, "WrongServer"))));
        assert!(!is_final_error(Code::NotFound, Some((ErrorCode::InternalError, NO_NODES))));
        for code in
            [Code::Unavailable, Code::Cancelled, Code::Internal, Code::Unknown, Code::DeadlineExceeded]
        {
            assert!(!is_final_error(code, None), "{code:?}");
        }
    }
}
