//! Stops the input of a running query at given batches, so that several views can be read at the same positions.

use crate::feed::Event;
use hstream_records::tailer::TailEvent;
use hstream_store::memory::scaled;
use hstream_store::{Lsn, Result, ShardId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock, watch};

/// Maximum size of the batches that a query keeps back. It ends the hold if there are more.
const MAX_DEFERRED_BYTES: usize = 8 << 20;

/// The last batch of each shard that a query may process. A shard without an entry is stopped. `None` is no limit.
type Limits = Option<BTreeMap<ShardId, Lsn>>;

/// The means to hold the input of one query.
#[derive(Debug, Clone, Default)]
pub struct InputHold {
    limits: watch::Sender<Limits>,
    /// Each hold has it alone. The statements of a table share it.
    turn: Arc<RwLock<()>>,
}

impl InputHold {
    /// Waits for earlier holds and statements to end. The query then takes no further batch until the guard allows it
    /// or is dropped.
    pub async fn begin(&self) -> HoldGuard {
        let turn = self.turn.clone().write_owned().await;
        self.limits.send_replace(Some(BTreeMap::new()));
        HoldGuard { limits: self.limits.clone(), _turn: turn }
    }

    /// Waits for earlier holds to end, and delays later ones until the guard is dropped.
    pub(crate) async fn exclude(&self) -> OwnedRwLockReadGuard<()> {
        self.turn.clone().read_owned().await
    }

    pub(crate) fn allowance(&self, shard: ShardId) -> Allowance {
        match &*self.limits.borrow() {
            None => Allowance::All,
            Some(limits) => limits.get(&shard).map_or(Allowance::Nothing, |last| Allowance::UpTo(*last)),
        }
    }

    pub(crate) fn changes(&self) -> watch::Receiver<Limits> {
        self.limits.subscribe()
    }

    /// Ends a hold that the query cannot obey.
    pub(crate) fn end(&self) {
        self.limits.send_replace(None);
    }
}

/// The batches of one shard that a query may process.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Allowance {
    All,
    Nothing,
    UpTo(Lsn),
}

impl Allowance {
    pub fn last(self) -> Lsn {
        match self {
            Allowance::All => Lsn::MAX,
            Allowance::Nothing => 0,
            Allowance::UpTo(last) => last,
        }
    }
}

/// An active hold.
#[derive(Debug)]
pub struct HoldGuard {
    limits: watch::Sender<Limits>,
    _turn: OwnedRwLockWriteGuard<()>,
}

impl HoldGuard {
    /// Lets the query process the batches up to these.
    pub fn allow(&self, tails: &BTreeMap<ShardId, Lsn>) {
        self.limits.send_modify(|limits| limits.iter_mut().for_each(|limits| limits.clone_from(tails)));
    }

    /// Whether the query has obeyed the hold so far.
    pub fn is_intact(&self) -> bool {
        self.limits.borrow().is_some()
    }
}

impl Drop for HoldGuard {
    fn drop(&mut self) {
        self.limits.send_replace(None);
    }
}

/// The events of a feed that wait for a hold to end. They keep their order within each shard.
#[derive(Debug, Default)]
pub(crate) struct Deferred {
    pub hold: InputHold,
    events: VecDeque<Event>,
    bytes: usize,
}

impl Deferred {
    pub fn new(hold: InputHold) -> Deferred {
        Deferred { hold, ..Deferred::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    pub fn push(&mut self, event: Event) {
        let is_full = self.bytes > scaled(MAX_DEFERRED_BYTES);
        // A mark must neither wait nor pass earlier batches.
        let is_blocked = matches!(event, Event::Mark(_)) && !self.is_empty();
        self.bytes += size_of_event(&event);
        self.events.push_back(event);
        if is_full || is_blocked {
            self.hold.end();
        }
    }

    pub fn has_batch_before(&self, time_ms: u64) -> bool {
        self.events.iter().any(
            |event| matches!(event, Event::Tail(TailEvent::Batch { batch, .. }) if batch.time_ms < time_ms),
        )
    }

    /// Takes the first event that the query may process.
    pub fn pop(&mut self) -> Option<Event> {
        let index = self.first_allowed(&self.hold.limits.borrow())?;
        let event = self.events.remove(index)?;
        self.bytes -= size_of_event(&event);
        Some(event)
    }

    pub fn has_allowed(&self) -> bool {
        !self.is_empty() && self.first_allowed(&self.hold.limits.borrow()).is_some()
    }

    /// Waits until [`Deferred::pop`] has an event, or until the reader is `ready`.
    pub async fn allowed_or(&self, ready: impl Future<Output = Result<()>>) -> Result<()> {
        if self.is_empty() {
            return ready.await;
        }
        let mut limits = self.hold.limits.subscribe();
        // Cannot fail: this holds a sender.
        let allowed = async { limits.wait_for(|limits| self.first_allowed(limits).is_some()).await.is_ok() };
        tokio::select! {
            _ = allowed => Ok(()),
            ready = ready => ready,
        }
    }

    fn first_allowed(&self, limits: &Limits) -> Option<usize> {
        if matches!(self.events.back(), Some(Event::Mark(_))) {
            return Some(0);
        }
        self.events.iter().position(|event| {
            let (shard, last) = match event {
                Event::Mark(_) => return true,
                Event::Tail(TailEvent::Batch { shard, batch, .. }) => (shard, batch.lsn),
                Event::Tail(TailEvent::Missing { shard, gap }) => (shard, gap.to),
            };
            limits.as_ref().is_none_or(|limits| limits.get(shard).is_some_and(|limit| last <= *limit))
        })
    }
}

fn size_of_event(event: &Event) -> usize {
    size_of::<Event>() + if let Event::Tail(event) = event { event.stored_bytes() } else { 0 }
}
