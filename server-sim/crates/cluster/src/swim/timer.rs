//! The timers that the membership requests.

use super::identity::Identity;
use std::time::Instant;

/// A timer that the membership requested. The caller must pass it back once it is due. Timers may fire late, but must
/// fire in deadline order.
#[derive(Debug, Clone)]
pub struct TimerToken {
    pub(super) what: Wake,
    /// When it is due.
    pub(super) due: Instant,
    /// The foca instance that requested it. Timers of replaced instances are ignored.
    pub(super) life: u64,
    /// Whether it fired late once and was postponed.
    pub(super) postponed: bool,
}

#[derive(Debug, Clone)]
pub(super) enum Wake {
    Foca(foca::Timer<Identity>),
    /// Run a push/pull with a random node.
    PushPull,
    /// Try a dead node.
    Reconnect,
    /// Request missing node metadata.
    Missing,
    /// Remove long-dead nodes.
    Sweep,
}
