//! Watches the tail of a shard.

use super::gate::GateWatch;
use super::shard::Lsn;
use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use tokio::sync::watch;

/// A subscription to the tail LSN of a shard.
#[derive(Debug)]
pub struct TailWatch {
    tail: watch::Receiver<Lsn>,
    seen: Lsn,
    gate: Option<GateWatch>,
    translation: Option<Translation>,
}

struct Translation(Box<dyn Fn(Lsn) -> Lsn + Send + Sync + RefUnwindSafe + UnwindSafe>);

impl fmt::Debug for Translation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Translation")
    }
}

/// The error for a tail that can no longer move, because the shard was deleted or the store closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TailClosed;

impl From<watch::Receiver<Lsn>> for TailWatch {
    fn from(tail: watch::Receiver<Lsn>) -> Self {
        let seen = *tail.borrow();
        TailWatch { tail, seen, gate: None, translation: None }
    }
}

impl TailWatch {
    /// Puts the watch behind a gate. The tail does not advance while the gate is closed.
    pub(super) fn behind(self, gate: GateWatch) -> Self {
        TailWatch { gate: Some(gate), ..self }
    }

    /// Makes the watch report `translate(tail)`, for an engine whose own LSNs differ from those of its callers.
    /// It applies to the result of any earlier translation.
    #[must_use]
    pub fn translated(
        mut self,
        translate: impl Fn(Lsn) -> Lsn + Send + Sync + RefUnwindSafe + UnwindSafe + 'static,
    ) -> Self {
        let translation = match self.translation.take() {
            Some(earlier) => Translation(Box::new(move |tail| translate(earlier.0(tail)))),
            None => Translation(Box::new(translate)),
        };
        TailWatch { translation: Some(translation), ..self }
    }

    /// Returns the current tail and marks it as seen.
    pub fn latest(&mut self) -> Lsn {
        if self.gate.as_ref().is_none_or(GateWatch::is_open) {
            self.seen = *self.tail.borrow_and_update();
        }
        self.translation.as_ref().map_or(self.seen, |translation| translation.0(self.seen))
    }

    /// Waits until the tail has moved since [`TailWatch::latest`]. This method is cancel safe.
    ///
    /// # Errors
    /// Returns [`TailClosed`] if the shard was deleted or the store closed.
    pub async fn moved(&mut self) -> Result<(), TailClosed> {
        let Some(gate) = &mut self.gate else { return self.tail.changed().await.map_err(|_| TailClosed) };
        loop {
            gate.opened().await;
            gate.was_cut();
            // The notification may have been consumed while the gate was closed.
            if *self.tail.borrow() != self.seen {
                return Ok(());
            }
            tokio::select! {
                biased;
                () = gate.changed() => {}
                moved = self.tail.changed() => return moved.map_err(|_| TailClosed),
            }
        }
    }
}
