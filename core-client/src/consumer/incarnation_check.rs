//! Whether a session is on the subscription that our acknowledgements are for.
//!
//! What the owner said before the call was made need not hold for the call: the subscription may have been deleted and
//! made anew in between. Servers that announce incarnations refuse such a call. Of others the owner is asked once the
//! consumer is attached: what it says then is what the call is on, or newer. Pure: the clock is passed in.

use super::idle_probe::ProbeKind;
use std::time::Duration;
use tokio::time::Instant;

/// Pause before asking again whether the consumer is attached.
const ATTACH_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often it may be found not attached, which takes ten seconds and more.
const MAX_ATTACH_POLLS: u32 = 100;

/// What is left to ask.
#[derive(Debug)]
pub(super) struct IncarnationCheck {
    next: Option<(ProbeKind, Instant)>,
    not_yet: u32,
}

impl IncarnationCheck {
    /// There is no doubt.
    pub fn none() -> Self {
        IncarnationCheck { next: None, not_yet: 0 }
    }

    /// To be settled from now on.
    pub fn from(now: Instant) -> Self {
        IncarnationCheck { next: Some((ProbeKind::Attached, now)), not_yet: 0 }
    }

    /// Whether it is still open: no acknowledgement may go out, no batch be taken in.
    pub fn is_open(&self) -> bool {
        self.next.is_some()
    }

    /// When to ask next.
    pub fn due(&self) -> Option<Instant> {
        self.next.map(|(_, at)| at)
    }

    /// What to ask.
    pub fn ask(&self) -> ProbeKind {
        self.next.map_or(ProbeKind::Subscription, |(question, _)| question)
    }

    /// The consumer is not attached; true if that may still come.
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

    /// Anything else was answered, also that the server does not know the question.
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
