//! Coalesces small batches for one node into a single call, because a call costs more than a small batch.
//!
//! Only a few calls per node are in flight at a time. Batches that arrive meanwhile wait for one of them to
//! end, and are then sent together.

use super::{AdmissionKind, Cluster, NodeAddress, SilencePolicy};
use crate::error::{Error, ErrorKind, Result};
use crate::lock::Mutex;
use hstreamdb_proto::extension::{
    APPEND_BATCHES, AppendBatchesRequest, AppendBatchesResponse, AppendOutcome, MAX_BATCHES, ShardBatch,
};
use http::uri::PathAndQuery;
use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    sync::{Notify, oneshot},
    time::{Instant, timeout_at},
};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

/// Number of in-flight calls per node at which new batches start to queue.
const MAX_CALLS_IN_FLIGHT: usize = 4;
/// Maximum time that a batch queues, regardless of the latency to the node.
const MAX_LINGER: Duration = Duration::from_millis(2);
/// Number of queued bytes that triggers a call.
const MAX_BYTES: usize = 1 << 20;
/// Delay before coalescing is tried again on a node that rejected it.
const UNSUPPORTED_RETRY_DELAY: Duration = Duration::from_secs(60);
/// Larger batches use their own zero-copy call.
pub(crate) const MAX_COALESCED_BATCH_BYTES: usize = 32 << 10;

/// The result of offering a batch for coalescing.
#[derive(Debug)]
pub(crate) enum CoalesceOutcome {
    /// Not sent: the caller makes its own call, and drops the permit when that ends.
    Alone(Option<CallPermit>),
    /// Sent together with other batches.
    Together(Result<AppendOutcome>),
}

/// Counts an in-flight call. Dropping it lets the queued batches go.
#[derive(Debug)]
pub(crate) struct CallPermit(Arc<NodeQueue>);

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.0.pending.lock().calls -= 1;
        self.0.ended.notify_one();
    }
}

/// A batch that waits for its call or for its outcome.
#[derive(Debug)]
struct PendingBatch {
    batch: ShardBatch,
    /// Receives `None` if the node rejected the coalesced call.
    reply: oneshot::Sender<Option<Result<AppendOutcome>>>,
}

/// The batches for one node.
#[derive(Debug, Default)]
struct NodeQueue {
    pending: Mutex<PendingBatches>,
    /// Notified when a call ends.
    ended: Notify,
}

/// The batches for the next call.
#[derive(Debug, Default)]
struct PendingBatches {
    waiting: Vec<PendingBatch>,
    bytes: usize,
    /// Number of in-flight calls.
    calls: usize,
    /// Whether a task is waiting to send the queued batches.
    has_flush_task: bool,
}

/// The batches of a call, and its permit.
type ReadyCall = (Vec<PendingBatch>, CallPermit);

impl NodeQueue {
    /// Returns a permit if a batch can be sent without queueing.
    fn enter(self: &Arc<Self>) -> Option<CallPermit> {
        let mut pending = self.pending.lock();
        let is_free = pending.calls < MAX_CALLS_IN_FLIGHT && pending.waiting.is_empty();
        is_free.then(|| self.begin(&mut pending))
    }

    fn begin(self: &Arc<Self>, pending: &mut PendingBatches) -> CallPermit {
        pending.calls += 1;
        CallPermit(self.clone())
    }

    /// Queues a batch. Returns a call if the queue is full, and whether the caller must start a task for the
    /// queued batches.
    fn add(self: &Arc<Self>, waiting: PendingBatch) -> (Option<ReadyCall>, bool) {
        let mut pending = self.pending.lock();
        pending.bytes += waiting.batch.records.len();
        pending.waiting.push(waiting);
        if pending.waiting.len() == MAX_BATCHES || pending.bytes >= MAX_BYTES {
            return (Some(self.take_call(&mut pending)), false);
        }
        (None, !std::mem::replace(&mut pending.has_flush_task, true))
    }

    fn take_call(self: &Arc<Self>, pending: &mut PendingBatches) -> ReadyCall {
        pending.bytes = 0;
        (std::mem::take(&mut pending.waiting), self.begin(pending))
    }

    /// Takes the queued batches once a call slot is free or the linger time has passed.
    async fn next_call(self: &Arc<Self>) -> Option<ReadyCall> {
        let until = Instant::now() + MAX_LINGER;
        loop {
            let ended = timeout_at(until, self.ended.notified()).await;
            let mut pending = self.pending.lock();
            if pending.calls < MAX_CALLS_IN_FLIGHT || ended.is_err() {
                pending.has_flush_task = false;
                // A full call may have emptied the queue already.
                return (!pending.waiting.is_empty()).then(|| self.take_call(&mut pending));
            }
        }
    }
}

/// The batch queues, one per node and call timeout.
#[derive(Default)]
pub(super) struct Coalescing {
    nodes: Mutex<HashMap<(NodeAddress, Duration), Weak<NodeQueue>>>,
    /// Nodes that rejected the coalesced call, and when.
    refused: Mutex<HashMap<NodeAddress, Instant>>,
}

impl Coalescing {
    fn of(&self, node: &NodeAddress, limit: Duration) -> Arc<NodeQueue> {
        let mut nodes = self.nodes.lock();
        let key = (node.clone(), limit);
        if let Some(known) = nodes.get(&key).and_then(Weak::upgrade) {
            return known;
        }
        nodes.retain(|_, queue| queue.strong_count() > 0);
        let queue = Arc::<NodeQueue>::default();
        nodes.insert(key, Arc::downgrade(&queue));
        queue
    }

    /// Detaches the current queues. Their batches are still sent; new batches use new queues.
    pub(super) fn clear(&self) {
        self.nodes.lock().clear();
    }

    fn is_refused(&self, node: &NodeAddress) -> bool {
        self.refused.lock().get(node).is_some_and(|when| when.elapsed() < UNSUPPORTED_RETRY_DELAY)
    }
}

impl Cluster {
    /// Appends a small batch to a node that supports `AppendBatches`, with the call timeout `limit`. The
    /// batch must be safe to retry. `batch` is called once the node has a connection.
    pub(crate) async fn coalesce(
        &self,
        node: &NodeAddress,
        limit: Duration,
        batch: impl FnOnce() -> Result<ShardBatch>,
    ) -> CoalesceOutcome {
        if self.0.coalescing.is_refused(node) {
            return CoalesceOutcome::Alone(None);
        }
        let queue = self.0.coalescing.of(node, limit);
        if let Some(call_permit) = queue.enter() {
            return CoalesceOutcome::Alone(Some(call_permit));
        }
        let connected = match self.0.pool.is_connected(node) {
            true => Ok(()),
            false => Box::pin(self.channel_for_append(node, limit)).await.map(drop),
        };
        let batch = match connected.and_then(|()| batch()) {
            Ok(batch) => batch,
            Err(error) => return CoalesceOutcome::Together(Err(error)),
        };
        let (reply, outcome) = oneshot::channel();
        let (full, needs_flush_task) = queue.add(PendingBatch { batch, reply });
        let cluster = self.clone();
        let node = node.clone();
        if let Some((full, call_permit)) = full {
            self.0
                .background
                .spawn(async move { cluster.append_coalesced(&node, limit, full, call_permit).await });
        } else if needs_flush_task {
            self.0.background.spawn(async move {
                if let Some((pending, call_permit)) = queue.next_call().await {
                    cluster.append_coalesced(&node, limit, pending, call_permit).await;
                }
            });
        }
        match outcome.await {
            Ok(Some(outcome)) => CoalesceOutcome::Together(outcome),
            Ok(None) => CoalesceOutcome::Alone(None),
            Err(_) => CoalesceOutcome::Together(Err(Error::new(ErrorKind::Closed, "append")
                .with_message("the runtime is shutting down")
                .with_may_have_been_applied(true))),
        }
    }

    /// Appends the batches in one call, and reports each outcome.
    async fn append_coalesced(
        &self,
        node: &NodeAddress,
        limit: Duration,
        pending: Vec<PendingBatch>,
        _call_permit: CallPermit,
    ) {
        let (batches, mut reply): (Vec<_>, Vec<_>) =
            pending.into_iter().map(|PendingBatch { batch, reply }| (batch, Some(reply))).unzip();
        let error = match self.append_batches(node, limit, batches, &mut reply).await {
            Ok(()) => Error::from_status(
                "append",
                &Status::unavailable("the response ended without an outcome for the batch"),
            )
            .with_node(node),
            Err(error) => error,
        };
        // A proxy may allow only known calls.
        let is_refused = matches!(error.kind(), ErrorKind::Unimplemented | ErrorKind::PermissionDenied);
        if is_refused {
            self.0.coalescing.refused.lock().insert(node.clone(), Instant::now());
        }
        for reply in reply.into_iter().flatten() {
            // The caller may have stopped waiting.
            let _ = reply.send((!is_refused).then(|| Err(error.clone())));
        }
    }

    async fn append_batches(
        &self,
        node: &NodeAddress,
        limit: Duration,
        batches: Vec<ShardBatch>,
        reply: &mut [Option<oneshot::Sender<Option<Result<AppendOutcome>>>>],
    ) -> Result<()> {
        let _permit = self.admission_permit(node, AdmissionKind::Append).await?;
        let node_client = self.channel_for_append(node, limit).await?;
        let mut calls = tonic::client::Grpc::new(node_client.channel.clone());
        let call = async {
            calls.ready().await.map_err(Status::from_error)?;
            let codec = ProstCodec::<AppendBatchesRequest, AppendBatchesResponse>::default();
            let request = Request::new(AppendBatchesRequest { batches });
            let path = PathAndQuery::from_static(APPEND_BATCHES);
            let response = calls.server_streaming(request, path, codec).await?;
            self.note_capabilities(node, response.metadata());
            let mut answer = response.into_inner();
            while let Some(AppendBatchesResponse { outcomes }) = answer.message().await? {
                for outcome in outcomes {
                    let waiting = reply.get_mut(outcome.batch as usize).and_then(Option::take);
                    let Some(waiting) = waiting else { continue };
                    let _ = waiting.send(Some(outcome_to_result(node, outcome)));
                }
            }
            Ok(())
        };
        self.await_append(node, &node_client, SilencePolicy::FailOver, limit, call).await
    }
}

/// Converts the status in an outcome to an error.
pub(crate) fn outcome_to_result(node: &NodeAddress, outcome: AppendOutcome) -> Result<AppendOutcome> {
    match Code::from(outcome.code) {
        Code::Ok => Ok(outcome),
        code => Err(Error::from_status("append", &Status::new(code, outcome.message)).with_node(node)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting() -> PendingBatch {
        PendingBatch { batch: ShardBatch::default(), reply: oneshot::channel().0 }
    }

    #[tokio::test(start_paused = true)]
    async fn queued_batches_are_sent_when_a_call_ends() {
        let queue = Arc::<NodeQueue>::default();
        let mut permits: Vec<CallPermit> = (0..MAX_CALLS_IN_FLIGHT).map(|_| queue.enter().unwrap()).collect();
        assert!(queue.enter().is_none());
        assert!(matches!(queue.add(waiting()), (None, true)));
        assert!(matches!(queue.add(waiting()), (None, false)), "one flush task sends both");
        drop(permits.pop());
        assert!(queue.enter().is_none(), "no call overtakes them");
        let began = Instant::now();
        let (batches, call_permit) = queue.next_call().await.unwrap();
        assert_eq!((batches.len(), began.elapsed()), (2, Duration::ZERO));
        assert!(queue.enter().is_none(), "their call is under way");
        drop(call_permit);
        assert!(queue.enter().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn queued_batches_wait_at_most_max_linger() {
        let queue = Arc::<NodeQueue>::default();
        let _permits: Vec<CallPermit> = (0..MAX_CALLS_IN_FLIGHT).map(|_| queue.enter().unwrap()).collect();
        queue.add(waiting());
        let began = Instant::now();
        assert_eq!(queue.next_call().await.unwrap().0.len(), 1);
        assert!((MAX_LINGER..MAX_LINGER * 2).contains(&began.elapsed()));
    }

    #[test]
    fn full_queue_is_sent_at_once_and_takes_one_permit() {
        let queue = Arc::<NodeQueue>::default();
        let permits: Vec<CallPermit> = (0..MAX_CALLS_IN_FLIGHT).map(|_| queue.enter().unwrap()).collect();
        for _ in 1..MAX_BATCHES {
            assert!(queue.add(waiting()).0.is_none());
        }
        let (batches, call_permit) = queue.add(waiting()).0.unwrap();
        assert_eq!(batches.len(), MAX_BATCHES);
        drop(permits);
        let _others: Vec<CallPermit> = (1..MAX_CALLS_IN_FLIGHT).map(|_| queue.enter().unwrap()).collect();
        assert!(queue.enter().is_none());
        drop(call_permit);
        assert!(queue.enter().is_some());
    }
}
