//! The switch that a `FaultLink` uses to cut a node off from its store.

use super::error::{Result, StoreError};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

/// A switch for calls. While it is closed, calls wait. Closing it drops the responses of calls in flight.
#[derive(Debug)]
pub(super) struct Gate {
    /// The name of the guarded store in error messages.
    name: &'static str,
    timeout: Duration,
    /// Number of state changes. Even means open.
    transitions: AtomicU64,
    changed: watch::Sender<u64>,
}

fn open(transitions: u64) -> bool {
    transitions.is_multiple_of(2)
}

impl Gate {
    pub(super) fn new(name: &'static str, timeout: Duration) -> Arc<Self> {
        Arc::new(Gate { name, timeout, transitions: AtomicU64::new(0), changed: watch::Sender::new(0) })
    }

    pub(super) fn is_open(&self) -> bool {
        open(self.transitions.load(Ordering::Acquire))
    }

    /// Opens or closes the gate. Idempotent.
    pub(super) fn set_open(&self, to_open: bool) {
        self.changed.send_if_modified(|transitions| {
            let must_change = open(*transitions) != to_open;
            if must_change {
                *transitions += 1;
                self.transitions.store(*transitions, Ordering::Release);
            }
            must_change
        });
    }

    /// Runs a call through the gate. If the gate is open, the first poll also polls `call`.
    ///
    /// # Errors
    /// Returns [`StoreError::Unreachable`] after the timeout, or the call's own error.
    pub(super) async fn through<T>(&self, what: &str, call: impl Future<Output = Result<T>>) -> Result<T> {
        let deadline = Instant::now() + self.timeout;
        let mut changed = self.changed.subscribe();
        let mut now = *changed.borrow_and_update();
        if !open(now) {
            now = match timeout_at(deadline, changed.wait_for(|transitions| open(*transitions))).await {
                Ok(Ok(transitions)) => *transitions,
                _ => return Err(self.unreachable(what, "nothing of it was sent")),
            };
        }
        tokio::select! {
            biased;
            _ = changed.wait_for(|transitions| *transitions != now) => {}
            answer = call => return answer,
        }
        sleep_until(deadline).await;
        Err(self.unreachable(what, "whether it took effect is not known"))
    }

    /// Runs a synchronous call, or fails immediately if the gate is closed.
    pub(super) fn through_now<T>(&self, what: &str, call: impl FnOnce() -> Result<T>) -> Result<T> {
        if self.is_open() { call() } else { Err(self.unreachable(what, "nothing of it was sent")) }
    }

    fn unreachable(&self, what: &str, outcome: &str) -> StoreError {
        let Gate { name, timeout, .. } = self;
        StoreError::Unreachable(format!("{what}: no answer from {name} within {timeout:?}; {outcome}"))
    }
}

/// Observes a [`Gate`] on behalf of a watch.
#[derive(Debug)]
pub(super) struct GateWatch {
    gate: Arc<Gate>,
    changed: watch::Receiver<u64>,
    /// Number of state changes at the last [`GateWatch::was_cut`].
    transitions: u64,
}

impl GateWatch {
    pub(super) fn new(gate: &Arc<Gate>) -> Self {
        let mut changed = gate.changed.subscribe();
        let transitions = *changed.borrow_and_update();
        GateWatch { gate: Arc::clone(gate), changed, transitions }
    }

    pub(super) fn is_open(&self) -> bool {
        self.gate.is_open()
    }

    /// Returns whether the gate has changed since the last [`GateWatch::was_cut`].
    pub(super) fn has_changed(&self) -> bool {
        self.gate.transitions.load(Ordering::Acquire) != self.transitions
    }

    /// Returns whether the gate has changed since the last call.
    pub(super) fn was_cut(&mut self) -> bool {
        let now = self.gate.transitions.load(Ordering::Acquire);
        std::mem::replace(&mut self.transitions, now) != now
    }

    /// Waits until the gate is open. This method is cancel safe.
    pub(super) async fn opened(&mut self) {
        // The sender is in `gate`.
        let _ = self.changed.wait_for(|transitions| open(*transitions)).await;
    }

    /// Waits until the gate has changed since the last [`GateWatch::was_cut`]. This method is cancel safe.
    pub(super) async fn changed(&mut self) {
        let last = self.transitions;
        let _ = self.changed.wait_for(|transitions| *transitions != last).await;
    }
}
