//! Flow control: limits unacknowledged records and bytes, and queues appends that wait for capacity.

mod posts;

use super::{outcome::closed, waiting_post::WaitingPost};
use crate::{
    error::{Error, ErrorKind, Result},
    lock::Mutex,
    spelling::typed,
};
use posts::PostedRecords;
use std::{
    collections::BTreeMap,
    fmt,
    future::poll_fn,
    mem,
    sync::{Arc, MutexGuard},
    task::{Poll, Waker},
};
use tokio::{
    sync::Notify,
    task::coop::{consume_budget, has_budget_remaining},
};

/// Grants capacity to appends in call order. Awaited appends and posted records share one queue.
pub(super) struct FlowControl {
    max_records: usize,
    max_bytes: usize,
    queue: Mutex<Queue>,
    /// Notified when posted records leave the queue.
    posts_left: Notify,
}

struct Queue {
    stage: Stage,
    free_records: usize,
    free_bytes: usize,
    /// Waiting appends by number. Only the first can be granted capacity; the next follows once it has left.
    appends: BTreeMap<u64, Append>,
    next: u64,
    /// Next number for an append that is inserted at the front.
    next_ahead: u64,
    posted: PostedRecords,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Open,
    /// New appends are rejected; waiting appends continue.
    Ending,
    /// Waiting appends fail too.
    Closed,
}

/// An append in the queue.
#[derive(Default)]
struct Append {
    /// Records requested, or granted and not yet collected.
    records: usize,
    bytes: usize,
    has_room: bool,
    /// Wakes the task that waits for the capacity.
    waker: Option<Waker>,
    /// The records, if they were posted.
    post: Option<Box<WaitingPost>>,
}

/// First number for waiting appends. Lower numbers are for appends inserted at the front.
const FIRST_WAITER_ID: u64 = 1 << 63;

impl Queue {
    /// Takes capacity if the append does not have to wait.
    fn take(&mut self, records: usize, bytes: usize) -> Result<bool> {
        if self.stage != Stage::Open {
            return Err(closed());
        }
        let is_free = self.appends.is_empty() && records <= self.free_records && bytes <= self.free_bytes;
        if is_free {
            self.free_records -= records;
            self.free_bytes -= bytes;
        }
        Ok(is_free)
    }

    fn push(&mut self, append: Append) -> u64 {
        let number = self.next;
        self.next += 1;
        self.appends.insert(number, append);
        number
    }

    fn remove(&mut self, number: u64) -> Option<Append> {
        let append = self.appends.remove(&number)?;
        if append.has_room {
            self.free_records += append.records;
            self.free_bytes += append.bytes;
        }
        Some(append)
    }

    /// Grants capacity to the first append if enough is free, and returns its waker.
    fn admit_first(&mut self) -> Option<Waker> {
        let mut first = self.appends.first_entry()?;
        let append = first.get_mut();
        if append.has_room || append.records > self.free_records || append.bytes > self.free_bytes {
            return None;
        }
        self.free_records -= append.records;
        self.free_bytes -= append.bytes;
        append.has_room = true;
        append.waker.take()
    }
}

/// Capacity held by records. It moves with the records and is released on drop.
#[derive(Debug)]
pub(super) struct Permit {
    flow: Arc<FlowControl>,
    bytes: usize,
    records: usize,
}

/// An append's position in the queue. It blocks later appends until dropped, so hold it until the records are
/// in the intake.
#[derive(Debug)]
pub(super) struct QueueSlot {
    flow: Arc<FlowControl>,
    number: u64,
}

impl Drop for QueueSlot {
    fn drop(&mut self) {
        let left = self.flow.change(|queue| queue.remove(self.number));
        if left.is_some_and(|append| append.post.is_some()) {
            self.flow.posts_left.notify_waiters();
        }
    }
}

impl FlowControl {
    pub fn new(max_bytes: usize, max_records: usize) -> Arc<Self> {
        let queue = Queue {
            stage: Stage::Open,
            free_records: max_records,
            free_bytes: max_bytes,
            appends: BTreeMap::new(),
            next: FIRST_WAITER_ID,
            next_ahead: 0,
            posted: PostedRecords::default(),
        };
        Arc::new(FlowControl { max_records, max_bytes, queue: Mutex::new(queue), posts_left: Notify::new() })
    }

    /// Keep critical sections short. Lock order: the intake first, then this lock.
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }

    /// Modifies the queue, then wakes the first append if it now has capacity.
    fn change<T>(&self, change: impl FnOnce(&mut Queue) -> T) -> T {
        let mut queue = self.lock();
        let changed = change(&mut queue);
        let admitted = queue.admit_first();
        drop(queue);
        if let Some(waker) = admitted {
            waker.wake();
        }
        changed
    }

    /// Waits for capacity. The append joins the queue on the first poll and leaves it if the future is
    /// dropped. An append that had to wait also gets a [`QueueSlot`].
    ///
    /// # Errors
    /// `InvalidArgument` if the request exceeds the limits; `Closed` after [`end`](Self::end) or
    /// [`close`](Self::close).
    pub async fn acquire(
        self: &Arc<Self>,
        records: usize,
        bytes: usize,
    ) -> Result<(Option<QueueSlot>, Permit)> {
        self.check(records, bytes)?;
        let waiting = {
            let mut queue = self.lock();
            let is_free = queue.take(records, bytes)?;
            (!is_free).then(|| queue.push(Append { records, bytes, ..Append::default() }))
        };
        if let Some(number) = waiting {
            let slot = QueueSlot { flow: self.clone(), number };
            let permit = self.room(number).await?;
            return Ok((Some(slot), permit));
        }
        let permit = Permit { flow: self.clone(), bytes, records };
        // tokio's cooperative scheduling may yield here, so keep the position in the queue.
        let slot = (!has_budget_remaining()).then(|| self.slot_at_front());
        consume_budget().await;
        Ok((slot, permit))
    }

    /// Takes capacity if enough is free and no append is waiting.
    ///
    /// # Errors
    /// `Overloaded` if no capacity is available; otherwise as for [`acquire`](Self::acquire).
    pub fn try_acquire(self: &Arc<Self>, records: usize, bytes: usize) -> Result<Permit> {
        self.check(records, bytes)?;
        let mut queue = self.lock();
        if queue.take(records, bytes)? {
            return Ok(Permit { flow: self.clone(), bytes, records });
        }
        let is_behind = !queue.appends.is_empty();
        drop(queue);
        Err(if is_behind {
            Error::new(ErrorKind::Overloaded, "append")
                .with_message("earlier appends are waiting for flow-control capacity; await them first")
        } else {
            self.full()
        })
    }

    /// Returns a slot at the front of the queue, for an append that has capacity but waits for something
    /// else.
    pub fn slot_at_front(self: &Arc<Self>) -> QueueSlot {
        let mut queue = self.lock();
        let number = queue.next_ahead;
        queue.next_ahead += 1;
        queue.appends.insert(number, Append { has_room: true, ..Append::default() });
        QueueSlot { flow: self.clone(), number }
    }

    /// Waits until append `number` is granted capacity.
    ///
    /// # Errors
    /// `Closed` after [`close`](Self::close), or if the append has left the queue.
    async fn room(self: &Arc<Self>, number: u64) -> Result<Permit> {
        poll_fn(|context| {
            let mut queue = self.lock();
            let is_closed = queue.stage == Stage::Closed;
            match queue.appends.get_mut(&number) {
                Some(append) if append.has_room => {
                    let records = mem::take(&mut append.records);
                    let bytes = mem::take(&mut append.bytes);
                    Poll::Ready(Ok(Permit { flow: self.clone(), bytes, records }))
                }
                Some(append) if !is_closed => {
                    let earlier = append.waker.replace(context.waker().clone());
                    drop(queue);
                    drop(earlier);
                    Poll::Pending
                }
                _ => Poll::Ready(Err(closed())),
            }
        })
        .await
    }

    /// Whether an append is waiting for capacity.
    pub fn is_wanted(&self) -> bool {
        self.lock().appends.last_key_value().is_some_and(|(_, append)| !append.has_room)
    }

    /// Checks that the request fits within the limits.
    ///
    /// # Errors
    /// `InvalidArgument` if it does not.
    pub fn check(&self, records: usize, bytes: usize) -> Result<()> {
        for (what, wanted, limit) in
            [("records", records, self.max_records), ("bytes", bytes, self.max_bytes)]
        {
            if wanted > limit {
                let option = typed(&format!("flow_control_{what}"));
                return Err(Error::new(ErrorKind::InvalidArgument, "append").with_message(format!(
                    "{wanted} {what} at once can never pass flow control of {limit} {what}: split them, or raise {option}"
                )));
            }
        }
        Ok(())
    }

    /// Returns the error for an append that finds no capacity.
    pub fn full(&self) -> Error {
        let (records, bytes) = self.held();
        Error::new(ErrorKind::Overloaded, "append").with_message(format!(
            "{records} records ({bytes} bytes) wait for their acknowledgement, flow control allows {} ({} bytes)",
            self.max_records, self.max_bytes
        ))
    }

    /// Returns the records and bytes that currently hold capacity.
    pub fn held(&self) -> (usize, usize) {
        let queue = self.lock();
        (self.max_records - queue.free_records, self.max_bytes - queue.free_bytes)
    }

    /// Rejects new appends. Waiting appends continue.
    pub fn end(&self) {
        let mut queue = self.lock();
        queue.stage = queue.stage.max(Stage::Ending);
    }

    /// Fails all waiting and future appends.
    pub fn close(&self) {
        let waiting: Vec<Waker> = {
            let mut queue = self.lock();
            queue.stage = Stage::Closed;
            queue.appends.values_mut().filter_map(|append| append.waker.take()).collect()
        };
        waiting.into_iter().for_each(Waker::wake);
    }
}

impl fmt::Debug for FlowControl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (records, bytes) = self.held();
        f.debug_struct("FlowControl")
            .field("records", &records)
            .field("bytes", &bytes)
            .finish_non_exhaustive()
    }
}

impl Permit {
    /// Splits off a permit for some of the records.
    pub fn split(&mut self, records: usize, bytes: usize) -> Permit {
        let mut part = Permit { flow: self.flow.clone(), bytes: 0, records: 0 };
        part.absorb(self, records, bytes);
        part
    }

    /// Splits off the share of `records` records, at their average size.
    pub fn split_share(&mut self, records: usize) -> Permit {
        self.split(records, (self.bytes as u128 * records as u128 / self.records.max(1) as u128) as usize)
    }

    /// Releases all capacity.
    pub fn release(&mut self) {
        let records = mem::take(&mut self.records);
        let bytes = mem::take(&mut self.bytes);
        if records > 0 || bytes > 0 {
            self.flow.change(|queue| {
                queue.free_records += records;
                queue.free_bytes += bytes;
            });
        }
    }

    /// Moves a part of another permit of the same producer into this one.
    pub fn absorb(&mut self, other: &mut Permit, records: usize, bytes: usize) {
        debug_assert!(Arc::ptr_eq(&self.flow, &other.flow));
        let records = records.min(other.records);
        let bytes = bytes.min(other.bytes);
        other.records -= records;
        other.bytes -= bytes;
        self.records += records;
        self.bytes += bytes;
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt as _, future::BoxFuture, poll};
    use proptest::prelude::*;
    use std::{
        collections::VecDeque,
        pin::pin,
        task::{Context, Poll, Waker},
    };

    #[tokio::test]
    async fn room_comes_back_when_a_permit_is_dropped_in_parts() {
        let flow = FlowControl::new(100, 10);
        let mut permit = flow.try_acquire(10, 100).unwrap();
        assert_eq!(flow.held(), (10, 100));
        assert_eq!(flow.try_acquire(1, 1).unwrap_err().kind(), ErrorKind::Overloaded);
        let mut part = permit.split(4, 30);
        drop(permit);
        assert_eq!(flow.held(), (4, 30));
        let mut other = flow.try_acquire(1, 1).unwrap();
        other.absorb(&mut part, 4, 30);
        drop(part);
        assert_eq!(flow.held(), (5, 31));
        drop(other);
        assert_eq!(flow.held(), (0, 0));
        assert!(flow.try_acquire(10, 100).is_ok());
    }

    #[tokio::test]
    async fn a_large_append_is_not_overtaken_by_small_ones() {
        let flow = FlowControl::new(100, 100);
        let held = flow.try_acquire(1, 60).unwrap();
        let mut large = pin!(flow.acquire(1, 80));
        let mut small = pin!(flow.acquire(1, 1));
        assert!(poll!(&mut large).is_pending());
        assert!(poll!(&mut small).is_pending());
        assert_eq!(flow.try_acquire(1, 1).unwrap_err().kind(), ErrorKind::Overloaded);
        drop(held);
        let granted = large.now_or_never().unwrap().unwrap();
        drop(granted);
        assert!(small.now_or_never().unwrap().is_ok());
    }

    #[tokio::test]
    async fn giving_up_while_waiting_leaks_nothing() {
        let flow = FlowControl::new(10, 10);
        let held = flow.try_acquire(10, 1).unwrap();
        {
            // This append has acquired its bytes and waits for record capacity.
            let mut waiting = pin!(flow.acquire(1, 9));
            assert!(poll!(&mut waiting).is_pending());
        }
        drop(held);
        assert!(flow.try_acquire(10, 10).is_ok());
    }

    #[tokio::test]
    async fn capacity_granted_to_a_dropped_waiter_goes_to_the_next() {
        let flow = FlowControl::new(10, 10);
        let held = flow.try_acquire(1, 10).unwrap();
        let mut first = Box::pin(flow.acquire(1, 10));
        let mut second = pin!(flow.acquire(1, 10));
        assert!(poll!(&mut first).is_pending() && poll!(&mut second).is_pending());
        drop(held);
        assert_eq!(flow.held(), (1, 10), "the first one has it");
        drop(first);
        assert!(second.now_or_never().unwrap().is_ok());
    }

    #[tokio::test]
    async fn request_above_the_capacity_is_refused_at_once() {
        let flow = FlowControl::new(10, 10);
        assert_eq!(flow.try_acquire(1, 11).unwrap_err().kind(), ErrorKind::InvalidArgument);
        let error = flow.acquire(11, 1).await.unwrap_err();
        assert!(error.to_string().contains("flow_control_records"), "{error}");
    }

    #[tokio::test]
    async fn close_fails_waiting_appends() {
        let flow = FlowControl::new(10, 10);
        let _held = flow.try_acquire(1, 10).unwrap();
        let mut waiting = pin!(flow.acquire(1, 1));
        assert!(poll!(&mut waiting).is_pending());
        flow.close();
        assert_eq!(waiting.now_or_never().unwrap().unwrap_err().kind(), ErrorKind::Closed);
        assert_eq!(flow.try_acquire(1, 1).unwrap_err().kind(), ErrorKind::Closed);
    }

    /// One operation on flow control.
    #[derive(Debug, Clone)]
    enum Step {
        Wait(usize, usize),
        Try(usize, usize),
        /// Cancels the waiting append at this index.
        GiveUp(usize),
        /// Splits a permit.
        Split(usize, usize, usize),
        /// Moves a part of one permit into another.
        Move(usize, usize, usize, usize),
        Drop(usize),
    }

    type Waiting<'a> = BoxFuture<'a, Result<(Option<QueueSlot>, Permit)>>;

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let (records, bytes, index) = (0..12usize, 0..110usize, 0..20usize);
        let step = prop_oneof![
            (records.clone(), bytes.clone()).prop_map(|(records, bytes)| Step::Wait(records, bytes)),
            (records.clone(), bytes.clone()).prop_map(|(records, bytes)| Step::Try(records, bytes)),
            index.clone().prop_map(Step::GiveUp),
            (index.clone(), records.clone(), bytes.clone()).prop_map(|(at, r, b)| Step::Split(at, r, b)),
            (index.clone(), index.clone(), records, bytes)
                .prop_map(|(to, of, r, b)| Step::Move(to, of, r, b)),
            index.prop_map(Step::Drop),
        ];
        prop::collection::vec(step, 0..120)
    }

    proptest! {
        #[test]
        fn permits_are_granted_in_order_and_never_leak(steps in steps()) {
            const RECORDS: usize = 10;
            const BYTES: usize = 100;
            let flow = FlowControl::new(BYTES, RECORDS);
            let mut waiting: VecDeque<Waiting<'_>> = VecDeque::new();
            let mut permits: Vec<Permit> = Vec::new();
            for step in steps {
                match step {
                    Step::Wait(records, bytes) => {
                        let fits = records <= RECORDS && bytes <= BYTES;
                        let mut wait = flow.acquire(records, bytes).boxed();
                        match poll_once(&mut wait) {
                            Some(Ok((_slot, permit))) => {
                                prop_assert!(waiting.is_empty(), "an append overtook one that waits");
                                permits.push(permit);
                            }
                            Some(Err(error)) => {
                                prop_assert!(!fits, "{}", error);
                            }
                            None => {
                                prop_assert!(fits);
                                waiting.push_back(wait);
                            }
                        }
                    }
                    Step::Try(records, bytes) => permits.extend(flow.try_acquire(records, bytes)),
                    Step::GiveUp(at) if at < waiting.len() => drop(waiting.remove(at)),
                    Step::Split(at, records, bytes) if at < permits.len() => {
                        let part = permits[at].split(records, bytes);
                        permits.push(part);
                    }
                    Step::Move(to, of, records, bytes) if to < permits.len() && of < permits.len() && to != of => {
                        let mut giver = permits.swap_remove(of);
                        // The removal moved the last permit to the giver's index.
                        let to = if to == permits.len() { of } else { to };
                        permits[to].absorb(&mut giver, records, bytes);
                        permits.push(giver);
                    }
                    Step::Drop(at) if at < permits.len() => drop(permits.swap_remove(at)),
                    _ => {}
                }
                // Waiting appends are served in order: none overtakes an earlier one.
                while let Some(first) = waiting.front_mut() {
                    let Some(granted) = poll_once(first) else { break };
                    permits.push(granted.unwrap().1);
                    waiting.pop_front();
                }
                for later in waiting.iter_mut().skip(1) {
                    prop_assert!(poll_once(later).is_none(), "an append overtook one that waits");
                }
                let held = permits.iter().fold((0, 0), |sum, permit| (sum.0 + permit.records, sum.1 + permit.bytes));
                prop_assert_eq!(flow.held(), held);
                prop_assert!(held.0 <= RECORDS && held.1 <= BYTES);
            }
            drop(waiting);
            drop(permits);
            prop_assert_eq!(flow.held(), (0, 0));
            prop_assert!(flow.try_acquire(RECORDS, BYTES).is_ok());
        }
    }

    fn poll_once<F: Future + Unpin>(future: &mut F) -> Option<F::Output> {
        match future.poll_unpin(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => Some(output),
            Poll::Pending => None,
        }
    }
}
