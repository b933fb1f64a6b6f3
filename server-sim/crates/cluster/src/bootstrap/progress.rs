//! The state that the bootstrap handle shares with its background task.

use super::markers;
use super::record::Record;
use crate::{NodeId, Phase};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

#[derive(Debug)]
pub(super) struct Progress {
    pub(super) me: NodeId,
    pub(super) phase: watch::Sender<Phase>,
    pub(super) record: OnceLock<Record>,
    pub(super) began: Instant,
    /// Notified when this node has written the cluster record.
    pub(super) look: Notify,
    /// Whether the node accepts clients.
    pub(super) answers: AtomicBool,
    /// Whether the bootstrap allows the node to serve.
    pub(super) admitted: AtomicBool,
}

impl Progress {
    pub(super) fn new(me: NodeId) -> Arc<Self> {
        Arc::new(Progress {
            me,
            phase: watch::Sender::new(Phase::Starting),
            record: OnceLock::new(),
            began: Instant::now(),
            look: Notify::new(),
            answers: AtomicBool::new(false),
            admitted: AtomicBool::new(false),
        })
    }

    pub(super) fn is_founded(&self) -> bool {
        self.record.get().is_some()
    }

    pub(super) fn learn(&self, record: Record) {
        // The record never changes.
        let _ = self.record.set(record);
    }

    pub(super) fn admit(&self) {
        self.admitted.store(true, Ordering::SeqCst);
        self.serve();
    }

    pub(super) fn serve(&self) {
        if !(self.answers.load(Ordering::SeqCst) && self.admitted.load(Ordering::SeqCst)) {
            return;
        }
        let now = self.phase.send_if_modified(|phase| {
            let starting = *phase == Phase::Starting;
            if starting {
                *phase = Phase::Running;
            }
            starting
        });
        if now {
            markers::ready(self.me);
        }
    }
}
