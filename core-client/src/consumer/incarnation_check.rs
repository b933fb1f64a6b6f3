//! Verifies that a new session is attached to the subscription that the pending acknowledgements belong to.
//!
//! The subscription may be deleted and recreated between the lookup and the call. Servers that report
//! incarnations reject such a call. On other servers the consumer queries the owner after attaching; the
//! response describes the attached subscription or a newer one. The caller passes in the time.

use super::idle_probe::ProbeKind;
use std::time::Duration;
use tokio::time::Instant;

/// Interval between checks whether the consumer is attached.
const ATTACH_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of such checks, which takes at least ten seconds.
const MAX_ATTACH_POLLS: u32 = 100;

/// The remaining steps of the check.
#[derive(Debug)]
pub(super) struct IncarnationCheck {
    next: Option<(ProbeKind, Instant)>,
    attach_polls: u32,
}

impl IncarnationCheck {
    /// Creates a check that has already passed.
    pub fn none() -> Self {
        IncarnationCheck { next: None, attach_polls: 0 }
    }

    /// Starts a check at `now`.
    pub fn from(now: Instant) -> Self {
        IncarnationCheck { next: Some((ProbeKind::Attached, now)), attach_polls: 0 }
    }

    /// Whether the check is pending. If so, the session must not send acknowledgements or accept batches.
    pub fn is_open(&self) -> bool {
        self.next.is_some()
    }

    /// Returns when the next probe is due.
    pub fn due(&self) -> Option<Instant> {
        self.next.map(|(_, at)| at)
    }

    /// Returns the next probe.
    pub fn ask(&self) -> ProbeKind {
        self.next.map_or(ProbeKind::Subscription, |(question, _)| question)
    }

    /// Records that the consumer is not attached yet. Returns true if the check keeps polling.
    pub fn record_attach_poll(&mut self, now: Instant) -> bool {
        self.attach_polls += 1;
        match &mut self.next {
            Some((ProbeKind::Attached, at)) if self.attach_polls < MAX_ATTACH_POLLS => {
                *at = now + ATTACH_POLL_INTERVAL;
                true
            }
            _ => false,
        }
    }

    /// Advances after any other response, including "unimplemented".
    pub fn await_response(&mut self, now: Instant) {
        self.next = match self.next {
            Some((ProbeKind::Attached, _)) => Some((ProbeKind::Subscription, now)),
            Some((ProbeKind::Subscription | ProbeKind::Alive, _)) | None => None,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn incarnation_is_checked_after_the_consumer_attaches() {
        let now = Instant::now();
        let mut incarnation_check = IncarnationCheck::from(now);
        assert_eq!((incarnation_check.ask(), incarnation_check.due()), (ProbeKind::Attached, Some(now)));
        assert!(incarnation_check.record_attach_poll(now));
        assert_eq!(
            (incarnation_check.ask(), incarnation_check.due()),
            (ProbeKind::Attached, Some(now + ATTACH_POLL_INTERVAL))
        );
        incarnation_check.await_response(now);
        assert_eq!((incarnation_check.ask(), incarnation_check.is_open()), (ProbeKind::Subscription, true));
        assert!(!incarnation_check.record_attach_poll(now), "attached it was");
        incarnation_check.await_response(now);
        assert!(!incarnation_check.is_open() && incarnation_check.due().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn attach_polls_are_bounded() {
        let now = Instant::now();
        let mut incarnation_check = IncarnationCheck::from(now);
        let waits = (0..1000).take_while(|_| incarnation_check.record_attach_poll(now)).count();
        assert_eq!(waits, MAX_ATTACH_POLLS as usize - 1);
        assert!(!IncarnationCheck::none().record_attach_poll(now));
    }
}
