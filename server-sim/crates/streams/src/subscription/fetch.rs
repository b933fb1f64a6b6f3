//! A consumer's `StreamingFetch` call, which receives acknowledgements and sends batches.

use super::ConsumerId;
use super::key_order::KeyRule;
use super::live::LiveSubscription;
use super::outbox::{End, Outbox};
use super::state::Sender;
use crate::limits::Budget;
use futures::{Stream, StreamExt as _};
use hstream_store::background;
use hstreamdb_proto::api::{RecordId, StreamingFetchRequest, StreamingFetchResponse};
use hstreamdb_proto::leases::{self, LeaseDirective};
use hstreamdb_proto::management::Order;
use hstreamdb_proto::{directives, id_runs, merged};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Status;

/// The properties of a consumer that opens a fetch.
#[derive(Debug, Clone, Default)]
pub struct Caller {
    /// Its address, as shown by `ListConsumers`.
    pub uri: String,
    /// Its user agent, as shown by `ListConsumers`.
    pub user_agent: String,
    /// Whether it asked for confirmations of durable checkpoints.
    pub confirm: bool,
    /// The subscription incarnation that its acknowledgements refer to, if given.
    pub incarnation: Option<u64>,
    /// An id that distinguishes it from consumers with the same name. A call replaces an earlier one with
    /// this id.
    pub instance: Option<String>,
    /// Its initial credit in batches, if it uses flow control.
    pub credit: Option<u64>,
    /// The total number of records that it accepts, if limited.
    pub record_limit: Option<u64>,
    /// Whether it supports run-length encoded record ids.
    pub short_ids: bool,
    /// The version of its delivery reports, or 0 if it sends none. Reports require `short_ids`.
    pub reports: u32,
    /// Whether it keeps the order of the keys among the records that it has. With `false`, it asks for no order.
    pub keeps_key_order: Option<bool>,
    /// The budget that its outgoing messages are charged to.
    pub memory: Option<Arc<Budget>>,
}

/// The terms of a consumer's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GrantedLease {
    /// The time for which it lasts after each renewal.
    pub duration: Duration,
    /// Whether this node has everything that the consumer's earlier calls had reported.
    pub is_continued: bool,
    /// Whether this node has waited for the consumer, which may therefore repeat what a crash has lost.
    pub is_awaited: bool,
    /// Whether the consumer gets several records of a key, and must keep their order.
    pub keeps_key_order: bool,
}

/// Time allowed for reading a departed consumer's last requests, which may still be waiting for memory.
const LAST_REQUESTS_TIMEOUT: Duration = Duration::from_secs(1);

/// The response stream of a consumer. Dropping it detaches the consumer after its last acknowledgements are
/// read.
#[derive(Debug)]
pub struct Fetch {
    live: Arc<LiveSubscription>,
    id: ConsumerId,
    outbox: Arc<Outbox>,
    over: bool,
    /// Whether the consumer supports run-length encoded record ids.
    short_ids: bool,
    pub(super) lease: Option<GrantedLease>,
    /// Notifies the request reader on drop.
    _gone: DropGuard,
}

impl Fetch {
    /// Creates the response stream and spawns a task that reads acknowledgements from `requests`.
    ///
    /// When the consumer closes its side, the call ends once its acknowledgements are durable.
    pub(super) fn new<S>(
        live: Arc<LiveSubscription>,
        id: ConsumerId,
        outbox: Arc<Outbox>,
        sender: Sender,
        short_ids: bool,
        reports: bool,
        requests: S,
    ) -> Self
    where
        S: Stream<Item = Result<StreamingFetchRequest, Status>> + Send + Unpin + 'static,
    {
        let gone = CancellationToken::new();
        let reader =
            Reader { live: live.clone(), id, outbox: outbox.clone(), sender, reports, gone: gone.clone() };
        background::spawn(reader.run(requests));
        Fetch { live, id, outbox, over: false, short_ids, lease: None, _gone: gone.drop_guard() }
    }

    /// Returns the subscription's incarnation. Acknowledgements for other incarnations do not apply.
    pub fn incarnation(&self) -> u64 {
        self.live.incarnation()
    }

    /// Returns whether the subscription's policy has a dead-letter stream.
    pub fn has_dead_letter_stream(&self) -> bool {
        self.live.state().has_dead_letter_stream()
    }

    /// Returns the first wait of the subscription's back-off in milliseconds, or 0 if it has none.
    pub fn backoff_base_ms(&self) -> u64 {
        self.live.state().queue_settings().backoff_base_ms
    }

    /// Returns the subscription's order.
    pub fn order(&self) -> Order {
        self.live.state().queue_settings().order()
    }

    /// Returns whether the consumer gets one record of a key at a time.
    pub fn has_strict_order(&self) -> bool {
        self.live.state().key_rule(self.id) == Some(KeyRule::Single)
    }

    /// Returns whether the consumers share every shard.
    pub fn is_shared(&self) -> bool {
        self.live.state().queue_settings().shared
    }

    /// Returns whether the subscription is a job queue.
    pub fn is_job_queue(&self) -> bool {
        self.live.state().queue_settings().job_queue
    }

    /// Returns the consumer's lease, if it has one.
    pub fn lease(&self) -> Option<GrantedLease> {
        self.lease
    }
}

/// Reads the request side of a call.
struct Reader {
    live: Arc<LiveSubscription>,
    id: ConsumerId,
    outbox: Arc<Outbox>,
    sender: Sender,
    /// Whether the requests can contain directives.
    reports: bool,
    /// Cancelled when the response stream is dropped.
    gone: CancellationToken,
}

impl Reader {
    async fn run<S>(self, mut requests: S)
    where
        S: Stream<Item = Result<StreamingFetchRequest, Status>> + Send + Unpin + 'static,
    {
        let given_up = async {
            self.gone.cancelled().await;
            // If the server ended the call, do not wait for further requests.
            if !self.live.ended() {
                tokio::time::sleep(LAST_REQUESTS_TIMEOUT).await;
            }
        };
        tokio::pin!(given_up);
        // A final empty request marks a graceful leave. The end of the stream alone could be a disconnect.
        let mut is_graceful = false;
        let lost = loop {
            let request = tokio::select! {
                biased;
                // A consumer that cancels its call has often acknowledged just before.
                request = requests.next() => request,
                () = &mut given_up => break true,
            };
            match request {
                Some(Ok(request)) => {
                    is_graceful = request.ack_ids.is_empty();
                    self.take(request.ack_ids, &request.consumer_name);
                }
                Some(Err(_)) => break true,
                None => break false,
            }
        };
        if is_graceful {
            self.live.leave(self.id);
        } else {
            self.live.detach(self.id);
        }
        // If the consumer is gone, leave the checkpoint to the periodic write.
        let end = if lost || self.gone.is_cancelled() {
            Ok(())
        } else {
            self.live.finish_rejections().await;
            self.live.flush().await
        };
        self.outbox.end(end);
    }

    /// Applies one request. After the first request, the consumer name is the reason for rejections.
    fn take(&self, mut ids: Vec<RecordId>, reason: &str) {
        let mut reported = if self.reports { ids.split_off(directives::start(&ids)) } else { Vec::new() };
        reported.truncate(directives::MAX_ENTRIES);
        if self.outbox.is_credited() {
            // No shard has id 0, so such an entry grants credit. See `docs/protocol/README.md`.
            let allowed =
                ids.extract_if(.., |id| id.shard_id == 0 && id.batch_id > 0).map(|id| id.batch_id).max();
            if allowed.is_some_and(|allowed| self.outbox.allow(allowed)) {
                self.live.room();
            }
        }
        self.live.ack(&ids, self.sender);
        if self.reports {
            if leases::parse(&reported).any(|(directive, _)| directive == LeaseDirective::Listen) {
                self.live.listen(self.id);
            }
            self.live.report(self.id, &reported, reason, !ids.is_empty());
        }
    }
}

impl Stream for Fetch {
    type Item = Result<StreamingFetchResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.over {
            return Poll::Ready(None);
        }
        // Check ownership as late as possible, because another node can take over at any time.
        if !self.live.owned() {
            self.live.fenced();
        }
        match self.outbox.poll(context) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Ok((mut message, wanted))) => {
                self.live.sent(&message);
                let (others, has_reopened) = self.outbox.take_mergeable(&message);
                if !others.is_empty() {
                    others.iter().for_each(|other| self.live.sent(other));
                    let batches =
                        std::iter::once(message).chain(others).filter_map(|one| one.received_records);
                    message = StreamingFetchResponse { received_records: Some(merged::merge(batches)) };
                }
                if let Some(received) = message.received_records.as_mut().filter(|_| !self.short_ids) {
                    received.record_ids = id_runs::expanded(std::mem::take(&mut received.record_ids));
                }
                if wanted || has_reopened {
                    self.live.room();
                }
                Poll::Ready(Some(Ok(message)))
            }
            Poll::Ready(Err(End(end))) => {
                self.over = true;
                Poll::Ready(end.err().map(|error| {
                    let (code, message) = error.to_wire();
                    Err(Status::new(code, message))
                }))
            }
        }
    }
}

impl Drop for Fetch {
    fn drop(&mut self) {
        self.live.depart(self.id);
    }
}
