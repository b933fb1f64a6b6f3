//! Flow-control queue operations for posted records.

use super::{Append, FlowControl, Permit, Queue, QueueSlot, Stage};
use crate::{
    declared::Doubt,
    error::{Error, ErrorKind, Result},
    producer::{
        outcome::closed,
        waiting_post::{Part, Refusal, Ticket, WaitingPost},
    },
};
use std::{ops::Range, sync::Arc, task::Waker};
use tokio::time::{Instant, sleep_until};

/// Maximum number of queued records or calls. Only a program that never awaits its appends reaches it.
const MAX_RECORDS: usize = 1_000_000;
/// Maximum number of queued bytes. A single call may exceed it if the queue is empty.
const MAX_BYTES: usize = 256 << 20;

/// Totals of the posted records that wait for capacity.
#[derive(Debug, Default)]
pub(super) struct PostedRecords {
    parts: usize,
    records: usize,
    bytes: usize,
    /// Whether a post worker is running.
    is_served: bool,
}

/// The post that is handed over next.
pub(in crate::producer) struct FirstPost {
    pub number: u64,
    pub ticket: Arc<Ticket>,
    pub doubt: Option<Doubt>,
    deadline: Option<Instant>,
}

impl Queue {
    /// Removes the records from a post, which keeps its position in the queue.
    fn take_part(&mut self, number: u64) -> Option<Part> {
        let part = self.appends.get_mut(&number)?.post.as_mut()?.part.take()?;
        self.posted.parts -= 1;
        self.posted.records -= part.batch.len();
        self.posted.bytes -= part.batch.flow_bytes();
        Some(part)
    }
}

impl FlowControl {
    /// Returns the posted records and bytes that wait for capacity.
    pub fn posted(&self) -> (usize, usize) {
        let queue = self.lock();
        (queue.posted.records, queue.posted.bytes)
    }

    /// Queues the parts of a call. The flag is true if the caller must start a post worker.
    ///
    /// # Errors
    /// `Overloaded` if the queue is full, or `Closed`. The parts are returned with the error.
    pub fn push(
        &self,
        parts: Vec<Part>,
        deadline: Option<Instant>,
    ) -> Result<(Arc<Ticket>, bool), (Error, Vec<Part>)> {
        let records: usize = parts.iter().map(|part| part.batch.len()).sum();
        let bytes: usize = parts.iter().map(|part| part.batch.flow_bytes()).sum();
        self.change(|queue| {
            if queue.stage != Stage::Open {
                return Err((closed(), parts));
            }
            let waiting = queue.posted.records.max(queue.posted.parts);
            let waiting_bytes = queue.posted.bytes;
            let is_full =
                waiting + records.max(parts.len()) > MAX_RECORDS || waiting_bytes + bytes > MAX_BYTES;
            if waiting > 0 && is_full {
                let error = Error::new(ErrorKind::Overloaded, "append").with_message(format!(
                    "{waiting} records ({waiting_bytes} bytes) wait for room already, at most {MAX_RECORDS} \
                     ({MAX_BYTES} bytes) may; await earlier appends before making more"
                ));
                return Err((error, parts));
            }
            queue.posted.parts += parts.len();
            queue.posted.records += records;
            queue.posted.bytes += bytes;
            let ticket = Arc::new(Ticket::new(queue.next..queue.next + parts.len() as u64));
            for part in parts {
                let records = part.batch.len();
                let bytes = part.batch.flow_bytes();
                let post = WaitingPost { part: Some(part), ticket: ticket.clone(), deadline };
                queue.push(Append { records, bytes, post: Some(Box::new(post)), ..Append::default() });
            }
            Ok((ticket, !std::mem::replace(&mut queue.posted.is_served, true)))
        })
    }

    /// Returns the next post to hand over. On `None`, the post worker must exit.
    pub fn first_post(&self) -> Option<FirstPost> {
        let mut queue = self.lock();
        let first = queue.appends.iter().find_map(|(number, append)| {
            let post = append.post.as_ref()?;
            let doubt = post.part.as_ref().and_then(|part| part.doubt);
            Some(FirstPost { number: *number, doubt, ticket: post.ticket.clone(), deadline: post.deadline })
        });
        queue.posted.is_served = first.is_some();
        first
    }

    /// Waits for capacity for a post.
    ///
    /// # Errors
    /// `Overloaded` after the post's deadline; `Closed` after a close or if the post was cancelled.
    pub async fn room_for(self: &Arc<Self>, post: &FirstPost) -> Result<Permit> {
        let deadline = post.deadline.unwrap_or_else(Instant::now);
        tokio::select! {
            biased;
            permit = self.room(post.number) => permit,
            () = sleep_until(deadline), if post.deadline.is_some() => Err(self.full()),
        }
    }

    /// Takes the records of a post for handover, unless it was cancelled.
    pub fn take_post(self: &Arc<Self>, post: &FirstPost) -> Option<(Part, QueueSlot)> {
        let part = self.lock().take_part(post.number)?;
        Some((part, QueueSlot { flow: self.clone(), number: post.number }))
    }

    /// Cancels the posts in `numbers` that are not being handed over, and fails their tickets with `error`.
    pub fn take_back(&self, numbers: Range<u64>, error: &Error) -> Vec<Refusal> {
        let removed = self.change(|queue| {
            let posts = queue.appends.range(numbers).filter(|(_, append)| append.post.is_some());
            let numbers: Vec<u64> = posts.map(|(number, _)| *number).collect();
            let mut removed = Vec::with_capacity(numbers.len());
            for number in numbers {
                if let Some(part) = queue.take_part(number) {
                    removed.extend(queue.remove(number).map(|append| (part, append)));
                }
            }
            removed
        });
        self.posts_left.notify_waiters();
        let refuse = |(part, append): (Part, Append)| {
            append.waker.into_iter().for_each(Waker::wake);
            append.post.map(|post| post.ticket.refuse(part, error))
        };
        removed.into_iter().filter_map(refuse).collect()
    }

    /// Cancels all posts after the post worker has been dropped.
    pub fn give_up_posts(&self, error: &Error) -> Vec<Refusal> {
        self.lock().posted.is_served = false;
        self.take_back(0..u64::MAX, error)
    }

    /// Waits until all currently queued posts are handed over or rejected.
    pub async fn wait_for_posts(&self) {
        let end = self.lock().next;
        loop {
            // Register before checking, so that no notification is missed.
            let left = self.posts_left.notified();
            if !self.lock().appends.range(..end).any(|(_, append)| append.post.is_some()) {
                return;
            }
            left.await;
        }
    }
}
