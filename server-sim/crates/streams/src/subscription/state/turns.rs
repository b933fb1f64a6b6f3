//! Charges the dispatcher's reads, and the batches that it has read ahead, to the node's delivery budget.
//!
//! Every job needs a turn. A subscription that waits for one still handles its leases and timeouts.

use super::{Job, State};
use crate::limits::{Budget, Unsent};
use futures::future::OptionFuture;
use hstream_records::{MemoryPool, ReadMemory, read_bytes};
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::Notify;
use tokio::time::Instant;

/// A turn ends when its jobs have queued this many bytes.
const TURN_BYTES: usize = 512 << 10;
/// The bytes that a job counts besides its messages.
const JOB_BYTES: usize = 4 << 10;

/// A subscription's use of the budget.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// Set by the first consumer that has a budget.
    memory: Option<(Arc<Budget>, ReadMemory)>,
    spent_bytes: usize,
    /// Signals that a consumer that was at its share of the budget has received messages.
    drained: Arc<Notify>,
}

impl Turns {
    /// Returns the budget and the counter for a new consumer's messages.
    pub(super) fn attach(&mut self, budget: Arc<Budget>) -> (Arc<Budget>, Arc<Unsent>) {
        self.memory.get_or_insert_with(|| (budget.clone(), ReadMemory::new(budget.pool())));
        (budget, Arc::new(Unsent::notifying(self.drained.clone())))
    }

    /// Allows one job, or queues for a turn.
    pub(super) fn begin_job(&mut self) -> Option<()> {
        let Some((_, memory)) = &mut self.memory else { return Some(()) };
        if self.spent_bytes >= TURN_BYTES && !memory.is_queued() {
            memory.end_turn();
            self.spent_bytes = 0;
        }
        memory.try_turn(read_bytes()).then(|| self.spent_bytes += JOB_BYTES)
    }

    pub(super) fn is_queued(&self) -> bool {
        self.memory.as_ref().is_some_and(|(_, memory)| memory.is_queued())
    }

    pub(super) fn spend(&mut self, bytes: usize) {
        self.spent_bytes = self.spent_bytes.saturating_add(bytes);
    }

    /// Records the size of the batches that were read ahead.
    pub(super) fn keep(&mut self, bytes: usize) {
        self.memory.iter_mut().for_each(|(_, memory)| memory.keep(bytes));
    }
}

impl State {
    /// Ends the turn before the dispatcher waits, and frees the batches that were read ahead if any reader needs
    /// memory.
    pub(super) fn rest(&mut self, until: Option<Instant>, now: Instant) -> Job {
        let Some((budget, memory)) = &mut self.turns.memory else { return Job::Wait(until) };
        if self.ahead_bytes > 0 && memory.pool().is_contended() {
            self.shards.values_mut().for_each(|shard| shard.drop_ahead());
            self.ahead_bytes = 0;
        }
        memory.keep(self.ahead_bytes);
        self.turns.spent_bytes = 0;
        if !memory.is_queued() {
            memory.end_turn();
            return Job::Wait(until);
        }
        Job::Wait(until.into_iter().chain(now.checked_add(budget.close_stalled())).min())
    }

    /// Returns the memory of the budget, for work beside the dispatcher.
    pub(in crate::subscription) fn memory_pool(&self) -> Option<Arc<MemoryPool>> {
        self.turns.memory.as_ref().map(|(_, memory)| memory.pool().clone())
    }

    /// Polls for the turn that the subscription has queued for. Without one, it stays pending.
    pub(in crate::subscription) fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<()> {
        match &mut self.turns.memory {
            Some((_, memory)) if memory.is_queued() => memory.poll_granted(context),
            _ => Poll::Pending,
        }
    }

    /// Resolves when a consumer may have room again, or when the batches that were read ahead must be freed.
    pub(in crate::subscription) fn memory_event(&self) -> impl Future<Output = ()> + use<> {
        let memory = self.turns.memory.as_ref().filter(|_| self.ahead_bytes > 0);
        let pool = memory.map(|(_, memory)| memory.pool().clone());
        let drained = self.turns.drained.clone();
        async move {
            let contended = OptionFuture::from(pool.map(|pool| async move { pool.contended().await }));
            tokio::select! {
                biased;
                () = drained.notified() => {}
                Some(()) = contended => {}
            }
        }
    }
}
