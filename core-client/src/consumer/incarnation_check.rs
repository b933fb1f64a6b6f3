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
    not_yet: u32,
}

impl IncarnationCheck {
    /// Creates a check that has already passed.
    pub fn none() -> Self {
        IncarnationCheck { next: None, not_yet: 0 }
    }

    /// Starts a check at `now`.
    pub fn from(now: Instant) -> Self {
        IncarnationCheck { next: Some((ProbeKind::Attached, now)), not_yet: 0 }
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
    pub fn not_yet(&mut self, now: Instant) -> bool {
        self.not_yet += 1;
        match &mut self.next {
            Some((ProbeKind::Attached, at)) if self.not_yet < MAX_ATTACH_POLLS => {
                *at = now + ATTACH_POLL_INTERVAL;
                true
            }
            _ => false,
        }
    }

    /// Advances after any other response, including "unimplemented".
    pub fn answered(&mut self, now: Instant) {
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
    async fn the_subscription_is_asked_for_after_the_consumer_is_attached() {
        let now = Instant::now();
        let mut incarnation_check = IncarnationCheck::from(now);
        assert_eq!((incarnation_check.ask(), incarnation_check.due()), (ProbeKind::Attached, Some(now)));
        assert!(incarnation_check.not_yet(now));
        assert_eq!(
            (incarnation_check.ask(), incarnation_check.due()),
            (ProbeKind::Attached, Some(now + ATTACH_POLL_INTERVAL))
        );
        incarnation_check.answered(now);
        assert_eq!((incarnation_check.ask(), incarnation_check.is_open()), (ProbeKind::Subscription, true));
        assert!(!incarnation_check.not_yet(now), "attached it was");
        incarnation_check.answered(now);
        assert!(!incarnation_check.is_open() && incarnation_check.due().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_consumer_that_never_gets_attached_is_not_waited_for_for_ever() {
        let now = Instant::now();
        let mut incarnation_check = IncarnationCheck::from(now);
        let waits = (0..1000).take_while(|_| incarnation_check.not_yet(now)).count();
        assert_eq!(waits, MAX_ATTACH_POLLS as usize - 1);
        assert!(!IncarnationCheck::none().not_yet(now));
    }
}
