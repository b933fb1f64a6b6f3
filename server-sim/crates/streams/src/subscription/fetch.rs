//! One consumer's call: acknowledgements in, batches out.

use super::ConsumerId;
use super::live::LiveSubscription;
use super::outbox::{End, Outbox};
use crate::limits::Budget;
use futures::{Stream, StreamExt as _};
use hstream_store::background;
use hstreamdb_proto::api::{RecordId, StreamingFetchRequest, StreamingFetchResponse};
use hstreamdb_proto::{directives, id_runs};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Status;

/// Who opens a fetch.
#[derive(Debug, Clone, Default)]
pub struct Caller {
    /// Where it calls from, as `ListConsumers` shows it.
    pub uri: String,
    /// Its software, as `ListConsumers` shows it.
    pub user_agent: String,
    /// Whether it asked to be told which checkpoints are durable.
    pub confirm: bool,
    /// The incarnation of the subscription its acknowledgements are for, if it says one.
    pub incarnation: Option<u64>,
    /// What tells it from other consumers of its name: it takes the place of an earlier call of its own.
    pub instance: Option<String>,
    /// How many batches it takes before it allows more, if it says so.
    pub credit: Option<u64>,
    /// How many records it takes altogether, if it says so.
    pub record_limit: Option<u64>,
    /// Whether it understands ids in short.
    pub short_ids: bool,
    /// Whether it reports which records its application has; this requires `short_ids`.
    pub reports: bool,
    /// Memory for what is on its way to it.
    pub memory: Option<Arc<Budget>>,
}

/// How long the last requests of a consumer that has gone may take. What it sent before it went has arrived, but may still wait
/// for this node's memory.
const LAST_REQUESTS_TIMEOUT: Duration = Duration::from_secs(1);

/// Response stream of a consumer; dropping it detaches the consumer, once the acknowledgements that it had sent are taken.
#[derive(Debug)]
pub struct Fetch {
    live: Arc<LiveSubscription>,
    id: ConsumerId,
    outbox: Arc<Outbox>,
    over: bool,
    /// The consumer understands ids in short.
    short_ids: bool,
    /// Tells the task that reads the consumer's requests.
    _gone: DropGuard,
}

impl Fetch {
    /// Takes the consumer's acknowledgements from `requests` until the consumer closes its side, which ends the call once everything
    /// acknowledged is durable. It is `informed` if it knows which incarnation of the subscription it acknowledges.
    pub(super) fn new<S>(
        live: Arc<LiveSubscription>,
        id: ConsumerId,
        outbox: Arc<Outbox>,
        informed: bool,
        short_ids: bool,
        reports: bool,
        requests: S,
    ) -> Self
    where
        S: Stream<Item = Result<StreamingFetchRequest, Status>> + Send + Unpin + 'static,
    {
        let gone = CancellationToken::new();
        let reader =
            Reader { live: live.clone(), id, outbox: outbox.clone(), informed, reports, gone: gone.clone() };
        background::spawn(reader.run(requests));
        Fetch { live, id, outbox, over: false, short_ids, _gone: gone.drop_guard() }
    }

    /// Incarnation of the subscription: acknowledgements given under another one mean nothing to it.
    pub fn incarnation(&self) -> u64 {
        self.live.incarnation()
    }
}

/// The other half of a call: what the consumer says.
struct Reader {
    live: Arc<LiveSubscription>,
    id: ConsumerId,
    outbox: Arc<Outbox>,
    informed: bool,
    /// Its messages may have directives.
    reports: bool,
    /// The client no longer reads the call.
    gone: CancellationToken,
}

impl Reader {
    async fn run<S>(self, mut requests: S)
    where
        S: Stream<Item = Result<StreamingFetchRequest, Status>> + Send + Unpin + 'static,
    {
        let given_up = async {
            self.gone.cancelled().await;
            // An end that came from here does not wait for the consumer to hear of it.
            if !self.live.ended() {
                tokio::time::sleep(LAST_REQUESTS_TIMEOUT).await;
            }
        };
        tokio::pin!(given_up);
        // An end alone does not tell whether the consumer left or was cut off.
        let mut said_all = false;
        let lost = loop {
            let request = tokio::select! {
                biased;
                // A consumer that cancels its call has often acknowledged just before.
                request = requests.next() => request,
                () = &mut given_up => break true,
            };
            match request {
                Some(Ok(request)) => {
                    said_all = request.ack_ids.is_empty();
                    self.take(request.ack_ids);
                }
                Some(Err(_)) => break true,
                None => break false,
            }
        };
        if said_all {
            self.live.leave(self.id);
        } else {
            self.live.detach(self.id);
        }
        // Without anybody to hear that it is done, the checkpoint is written with others.
        let end = if lost || self.gone.is_cancelled() { Ok(()) } else { self.live.flush().await };
        self.outbox.end(end);
    }

    fn take(&self, mut ids: Vec<RecordId>) {
        let mut reported = if self.reports { ids.split_off(directives::start(&ids)) } else { Vec::new() };
        reported.truncate(directives::MAX_ENTRIES);
        if self.outbox.is_credited() {
            // No shard has the id 0: such an entry allows more batches. See `docs/protocol.md`.
            let allowed =
                ids.extract_if(.., |id| id.shard_id == 0 && id.batch_id > 0).map(|id| id.batch_id).max();
            if allowed.is_some_and(|allowed| self.outbox.allow(allowed)) {
                self.live.room();
            }
        }
        self.live.ack(&ids, self.informed);
        if self.reports {
            self.live.report(self.id, &reported, !ids.is_empty());
        }
    }
}

impl Stream for Fetch {
    type Item = Result<StreamingFetchResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.over {
            return Poll::Ready(None);
        }
        // As late as can be: another node may deliver from the next moment on.
        if !self.live.owned() {
            self.live.fenced();
        }
        match self.outbox.poll(context) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Ok((mut message, wanted))) => {
                self.live.sent(&message);
                if let Some(received) = message.received_records.as_mut().filter(|_| !self.short_ids) {
                    received.record_ids = id_runs::expanded(std::mem::take(&mut received.record_ids));
                }
                if wanted {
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
