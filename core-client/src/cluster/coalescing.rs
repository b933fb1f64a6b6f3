//! Small batches for one node travel together, because a call costs more than a small batch.
//!
//! A few calls are under way at a node at a time. Batches that come meanwhile gather until one of those calls has ended, and go in one.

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

/// Calls under way at a node while batches gather for the next one.
const MAX_CALLS_IN_FLIGHT: usize = 4;
/// Batches gather no longer than this, however long the way to the node is.
const MAX_LINGER: Duration = Duration::from_millis(2);
/// Nor do they gather beyond this many bytes.
const MAX_BYTES: usize = 1 << 20;
/// A node that did not take the call is asked again after this time: another version may serve there.
const UNSUPPORTED_RETRY_DELAY: Duration = Duration::from_secs(60);
/// Larger batches have a call of their own, which sends them from where they lie.
pub(crate) const MAX_COALESCED_BATCH_BYTES: usize = 32 << 10;

/// How a small batch went.
#[derive(Debug)]
pub(crate) enum CoalesceOutcome {
    /// Not at all: the caller sends it in a call of its own, and drops this when that has ended.
    Alone(Option<CallPermit>),
    /// Together with others.
    Together(Result<AppendOutcome>),
}

/// Of a call that is under way; what gathers meanwhile may go when this is dropped.
#[derive(Debug)]
pub(crate) struct CallPermit(Arc<NodeQueue>);

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.0.gathered.lock().calls -= 1;
        self.0.ended.notify_one();
    }
}

/// A batch that waits for its call or for its outcome.
#[derive(Debug)]
struct PendingBatch {
    batch: ShardBatch,
    /// Told nothing when the node did not take the call.
    told: oneshot::Sender<Option<Result<AppendOutcome>>>,
}

/// The batches for one node.
#[derive(Debug, Default)]
struct NodeQueue {
    gathered: Mutex<PendingBatches>,
    /// A call has ended.
    ended: Notify,
}

/// What goes in the next call.
#[derive(Debug, Default)]
struct PendingBatches {
    waiting: Vec<PendingBatch>,
    bytes: usize,
    /// Calls under way.
    calls: usize,
    /// Whether somebody sees to it that what waits leaves in time.
    is_attended: bool,
}

/// Batches and the place of the call that they go in.
type ReadyCall = (Vec<PendingBatch>, CallPermit);

impl NodeQueue {
    /// A place for a batch that need not wait for others.
    fn enter(self: &Arc<Self>) -> Option<CallPermit> {
        let mut gathered = self.gathered.lock();
        let is_free = gathered.calls < MAX_CALLS_IN_FLIGHT && gathered.waiting.is_empty();
        is_free.then(|| self.begin(&mut gathered))
    }

    fn begin(self: &Arc<Self>, gathered: &mut PendingBatches) -> CallPermit {
        gathered.calls += 1;
        CallPermit(self.clone())
    }

    /// Adds a batch. Returns what leaves with it if that is enough for a call, and whether somebody has to attend to the rest.
    fn add(self: &Arc<Self>, waiting: PendingBatch) -> (Option<ReadyCall>, bool) {
        let mut gathered = self.gathered.lock();
        gathered.bytes += waiting.batch.records.len();
        gathered.waiting.push(waiting);
        if gathered.waiting.len() == MAX_BATCHES || gathered.bytes >= MAX_BYTES {
            return (Some(self.take_call(&mut gathered)), false);
        }
        (None, !std::mem::replace(&mut gathered.is_attended, true))
    }

    fn take_call(self: &Arc<Self>, gathered: &mut PendingBatches) -> ReadyCall {
        gathered.bytes = 0;
        (std::mem::take(&mut gathered.waiting), self.begin(gathered))
    }

    /// What has gathered, once few calls are under way or a moment has passed.
    async fn next_call(self: &Arc<Self>) -> Option<ReadyCall> {
        let until = Instant::now() + MAX_LINGER;
        loop {
            let ended = timeout_at(until, self.ended.notified()).await;
            let mut gathered = self.gathered.lock();
            if gathered.calls < MAX_CALLS_IN_FLIGHT || ended.is_err() {
                gathered.is_attended = false;
                // Enough may have come for a call before.
                return (!gathered.waiting.is_empty()).then(|| self.take_call(&mut gathered));
            }
        }
    }
}

/// What gathers for each node, apart for each time that a call may take.
#[derive(Default)]
pub(super) struct Coalescing {
    nodes: Mutex<HashMap<(NodeAddress, Duration), Weak<NodeQueue>>>,
    /// Nodes that did not take the call, and when.
    refused: Mutex<HashMap<NodeAddress, Instant>>,
}

impl Coalescing {
    fn of(&self, node: &NodeAddress, limit: Duration) -> Arc<NodeQueue> {
        let mut nodes = self.nodes.lock();
        let key = (node.clone(), limit);
        if let Some(known) = nodes.get(&key).and_then(Weak::upgrade) {
            return known;
        }
        nodes.retain(|_, gathering| gathering.strong_count() > 0);
        let gathering = Arc::<NodeQueue>::default();
        nodes.insert(key, Arc::downgrade(&gathering));
        gathering
    }

    /// Lets what gathers now go its way; what comes later gathers anew.
    pub(super) fn clear(&self) {
        self.nodes.lock().clear();
    }

    fn is_refused(&self, node: &NodeAddress) -> bool {
        self.refused.lock().get(node).is_some_and(|when| when.elapsed() < UNSUPPORTED_RETRY_DELAY)
    }
}

impl Cluster {
    /// Appends a small batch to a node that has `AppendBatches`, in a call that may take `limit`. It may be repeated, as the others it
    /// goes with.
    pub(crate) async fn coalesce(
        &self,
        node: &NodeAddress,
        limit: Duration,
        batch: impl FnOnce() -> ShardBatch,
    ) -> CoalesceOutcome {
        if self.0.coalescing.is_refused(node) {
            return CoalesceOutcome::Alone(None);
        }
        let gathering = self.0.coalescing.of(node, limit);
        if let Some(place) = gathering.enter() {
            return CoalesceOutcome::Alone(Some(place));
        }
        let (told, outcome) = oneshot::channel();
        let (full, unattended) = gathering.add(PendingBatch { batch: batch(), told });
        let (cluster, node) = (self.clone(), node.clone());
        if let Some((full, place)) = full {
            self.0.background.spawn(async move { cluster.append_coalesced(&node, limit, full, place).await });
        } else if unattended {
            self.0.background.spawn(async move {
                if let Some((gathered, place)) = gathering.next_call().await {
                    cluster.append_coalesced(&node, limit, gathered, place).await;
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

    /// Appends all in one call and tells each its outcome.
    async fn append_coalesced(
        &self,
        node: &NodeAddress,
        limit: Duration,
        gathered: Vec<PendingBatch>,
        _place: CallPermit,
    ) {
        let (batches, mut told): (Vec<_>, Vec<_>) =
            gathered.into_iter().map(|PendingBatch { batch, told }| (batch, Some(told))).unzip();
        let error = match self.append_batches(node, limit, batches, &mut told).await {
            Ok(()) => {
                Error::from_status("append", &Status::unavailable("the answer ended without an outcome"))
                    .with_node(node)
            }
            Err(error) => error,
        };
        // An older version may serve there now, or a proxy on the way lets only known calls pass.
        let is_refused = matches!(error.kind(), ErrorKind::Unimplemented | ErrorKind::PermissionDenied);
        if is_refused {
            self.0.coalescing.refused.lock().insert(node.clone(), Instant::now());
        }
        for told in told.into_iter().flatten() {
            // Who no longer waits need not know.
            let _ = told.send((!is_refused).then(|| Err(error.clone())));
        }
    }

    async fn append_batches(
        &self,
        node: &NodeAddress,
        limit: Duration,
        batches: Vec<ShardBatch>,
        told: &mut [Option<oneshot::Sender<Option<Result<AppendOutcome>>>>],
    ) -> Result<()> {
        let _turn = self.turn(node, AdmissionKind::Append).await?;
        let contact = self.channel_with_deadline(node, limit).await?;
        let mut calls = tonic::client::Grpc::new(contact.channel.clone());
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
                    let waiting = told.get_mut(outcome.batch as usize).and_then(Option::take);
                    let Some(waiting) = waiting else { continue };
                    let _ = waiting.send(Some(outcome_to_result(node, outcome)));
                }
            }
            Ok(())
        };
        self.appended(node, &contact, SilencePolicy::Brief, limit, call).await
    }
}

fn outcome_to_result(node: &NodeAddress, outcome: AppendOutcome) -> Result<AppendOutcome> {
    match Code::from(outcome.code) {
        Code::Ok => Ok(outcome),
        code => Err(Error::from_status("append", &Status::new(code, outcome.message)).with_node(node)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting() -> PendingBatch {
        PendingBatch { batch: ShardBatch::default(), told: oneshot::channel().0 }
    }

    #[tokio::test(start_paused = true)]
    async fn what_gathers_leaves_when_a_call_has_ended() {
        let gathering = Arc::<NodeQueue>::default();
        let mut places: Vec<CallPermit> =
            (0..MAX_CALLS_IN_FLIGHT).map(|_| gathering.enter().unwrap()).collect();
        assert!(gathering.enter().is_none());
        assert!(matches!(gathering.add(waiting()), (None, true)));
        assert!(matches!(gathering.add(waiting()), (None, false)), "somebody attends to both");
        drop(places.pop());
        assert!(gathering.enter().is_none(), "nobody overtakes them");
        let began = Instant::now();
        let (batches, place) = gathering.next_call().await.unwrap();
        assert_eq!((batches.len(), began.elapsed()), (2, Duration::ZERO));
        assert!(gathering.enter().is_none(), "their call is under way");
        drop(place);
        assert!(gathering.enter().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn batches_wait_for_a_moment_at_most() {
        let gathering = Arc::<NodeQueue>::default();
        let _places: Vec<CallPermit> = (0..MAX_CALLS_IN_FLIGHT).map(|_| gathering.enter().unwrap()).collect();
        gathering.add(waiting());
        let began = Instant::now();
        assert_eq!(gathering.next_call().await.unwrap().0.len(), 1);
        assert!((MAX_LINGER..MAX_LINGER * 2).contains(&began.elapsed()));
    }

    #[test]
    fn enough_for_a_call_leaves_at_once_and_counts_as_one() {
        let gathering = Arc::<NodeQueue>::default();
        let places: Vec<CallPermit> = (0..MAX_CALLS_IN_FLIGHT).map(|_| gathering.enter().unwrap()).collect();
        for _ in 1..MAX_BATCHES {
            assert!(gathering.add(waiting()).0.is_none());
        }
        let (batches, place) = gathering.add(waiting()).0.unwrap();
        assert_eq!(batches.len(), MAX_BATCHES);
        drop(places);
        let _others: Vec<CallPermit> = (1..MAX_CALLS_IN_FLIGHT).map(|_| gathering.enter().unwrap()).collect();
        assert!(gathering.enter().is_none());
        drop(place);
        assert!(gathering.enter().is_some());
    }
}
