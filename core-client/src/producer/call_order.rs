//! Keeps the appends that are made directly on a client in the order of their calls.
//!
//! Each call runs as its own task, and may have to open a producer first. It therefore takes its place in a queue when
//! it is made, and gives it up once the producer has accepted its records.

use super::direct::Target;
use crate::{
    cluster::Closable,
    error::{Error, ErrorKind, Result},
    lock::Mutex,
};
use futures::future::{BoxFuture, join_all};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::Notify, time::timeout};

/// The queues of one client.
#[derive(Default)]
pub(super) struct CallOrder(Arc<Mutex<Queues>>);

#[derive(Default)]
struct Queues {
    /// The calls by their numbers. A call is notified when it becomes the first of its queue.
    calls: HashMap<Target, BTreeMap<u64, Arc<Notify>>>,
    count: u64,
    /// Whether a close has stopped waiting for the calls.
    is_abandoned: bool,
}

/// The place of a call in its queue. Dropping it lets the next call proceed.
pub(crate) struct Turn {
    queues: Arc<Mutex<Queues>>,
    pub(super) target: Target,
    number: u64,
    is_first: Arc<Notify>,
}

impl CallOrder {
    /// Takes the last place in the queue of a producer.
    pub fn enqueue(&self, target: Target) -> Turn {
        let is_first = Arc::new(Notify::new());
        let mut queues = self.0.lock();
        queues.count += 1;
        let number = queues.count;
        let queue = queues.calls.entry(target.clone()).or_default();
        if queue.is_empty() {
            is_first.notify_one();
        }
        queue.insert(number, is_first.clone());
        Turn { queues: self.0.clone(), target, number, is_first }
    }
}

impl Turn {
    /// Waits until all earlier calls have given up their places. It resolves only once.
    pub(super) async fn wait(&self) {
        self.is_first.notified().await;
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut queues = self.queues.lock();
        let Some(queue) = queues.calls.get_mut(&self.target) else { return };
        queue.remove(&self.number);
        match queue.first_key_value() {
            Some((&first, next)) if first > self.number => next.notify_one(),
            Some(_) => {}
            None => _ = queues.calls.remove(&self.target),
        }
    }
}

impl Closable for CallOrder {
    /// Waits until the producers have accepted the records of all earlier calls.
    fn finish_dependent_work(&self, limit: Duration) -> Option<BoxFuture<'static, ()>> {
        let targets = Vec::from_iter(self.0.lock().calls.keys().cloned());
        if targets.is_empty() {
            return None;
        }
        let turns = Vec::from_iter(targets.into_iter().map(|target| self.enqueue(target)));
        let queues = self.0.clone();
        Some(Box::pin(async move {
            let all_accepted = join_all(turns.into_iter().map(|turn| async move { turn.wait().await }));
            if timeout(limit, all_accepted).await.is_err() {
                queues.lock().is_abandoned = true;
            }
        }))
    }

    fn close(&self, _: Duration) -> BoxFuture<'static, Result<()>> {
        let mut result = Ok(());
        if self.0.lock().is_abandoned {
            let message = "appends on the client were still waiting to be sent; they fail as closed";
            result = Err(Error::new(ErrorKind::Timeout, "close client").with_message(message));
        }
        Box::pin(std::future::ready(result))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::producer::AppendOptions;
    use futures::FutureExt as _;

    #[test]
    fn a_cancelled_call_lets_no_later_one_overtake() {
        let order = CallOrder::default();
        let enqueue = |stream: &str| order.enqueue((stream.to_owned(), AppendOptions::new()));
        let may_proceed = |turn: &Turn| turn.wait().now_or_never().is_some();
        let [first, cancelled, last] = ["a"; 3].map(enqueue);
        assert!(may_proceed(&first) && may_proceed(&enqueue("b")));
        drop(cancelled);
        assert!(!may_proceed(&last));
        drop(first);
        assert!(may_proceed(&last));
        drop(last);
        assert!(order.0.lock().calls.is_empty());
    }
}
