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
    turns: AtomicU64,
    turned: watch::Sender<u64>,
}

fn open(turns: u64) -> bool {
    turns.is_multiple_of(2)
}

impl Gate {
    pub(super) fn new(name: &'static str, timeout: Duration) -> Arc<Self> {
        Arc::new(Gate { name, timeout, turns: AtomicU64::new(0), turned: watch::Sender::new(0) })
    }

    pub(super) fn is_open(&self) -> bool {
        open(self.turns.load(Ordering::Acquire))
    }

    /// Opens or closes the gate. Idempotent.
    pub(super) fn turn(&self, to_open: bool) {
        self.turned.send_if_modified(|turns| {
            let turn = open(*turns) != to_open;
            if turn {
                *turns += 1;
                self.turns.store(*turns, Ordering::Release);
            }
            turn
        });
    }

    /// Runs a call through the gate. If the gate is open, the first poll also polls `call`.
    ///
    /// # Errors
    /// Returns [`StoreError::Unreachable`] after the timeout, or the call's own error.
    pub(super) async fn through<T>(&self, what: &str, call: impl Future<Output = Result<T>>) -> Result<T> {
        let deadline = Instant::now() + self.timeout;
        let mut turned = self.turned.subscribe();
        let mut now = *turned.borrow_and_update();
        if !open(now) {
            now = match timeout_at(deadline, turned.wait_for(|turns| open(*turns))).await {
                Ok(Ok(turns)) => *turns,
                _ => return Err(self.unreachable(what, "nothing of it was sent")),
            };
        }
        tokio::select! {
            biased;
            _ = turned.wait_for(|turns| *turns != now) => {}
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
    turned: watch::Receiver<u64>,
    /// Number of state changes at the last [`GateWatch::was_cut`].
    turns: u64,
}

impl GateWatch {
    pub(super) fn new(gate: &Arc<Gate>) -> Self {
        let mut turned = gate.turned.subscribe();
        let turns = *turned.borrow_and_update();
        GateWatch { gate: Arc::clone(gate), turned, turns }
    }

    pub(super) fn is_open(&self) -> bool {
        self.gate.is_open()
    }

    /// Returns whether the gate has changed since the last [`GateWatch::was_cut`].
    pub(super) fn has_turned(&self) -> bool {
        self.gate.turns.load(Ordering::Acquire) != self.turns
    }

    /// Returns whether the gate has changed since the last call.
    pub(super) fn was_cut(&mut self) -> bool {
        let now = self.gate.turns.load(Ordering::Acquire);
        std::mem::replace(&mut self.turns, now) != now
    }

    /// Waits until the gate is open. This method is cancel safe.
    pub(super) async fn opened(&mut self) {
        // The sender is in `gate`.
        let _ = self.turned.wait_for(|turns| open(*turns)).await;
    }

    /// Waits until the gate has changed since the last [`GateWatch::was_cut`]. This method is cancel safe.
    pub(super) async fn turned(&mut self) {
        let last = self.turns;
        let _ = self.turned.wait_for(|turns| *turns != last).await;
    }
}
