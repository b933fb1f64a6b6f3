//! The kinds of `StreamingFetch` session, and the rules that the client and the server follow in each.

use std::time::Duration;

/// The extensions that both sides of a session have agreed on. Each kind includes the earlier ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SessionKind {
    /// No directives.
    #[default]
    Upstream,
    /// Version 1 of the delivery reports.
    Reports,
    /// Version 2 of the delivery reports.
    WorkQueues,
    /// A lease of this duration.
    Leased(Duration),
}

impl SessionKind {
    /// Returns the kind for a version of the delivery reports, which is 0 for none. A lease needs version 2.
    pub fn new(reports: u32, lease: Option<Duration>) -> Self {
        match reports {
            0 => SessionKind::Upstream,
            1 => SessionKind::Reports,
            _ => lease.map_or(SessionKind::WorkQueues, SessionKind::Leased),
        }
    }

    /// Returns the duration of the lease.
    pub fn lease(self) -> Option<Duration> {
        if let SessionKind::Leased(duration) = self { Some(duration) } else { None }
    }

    /// Whether the consumer reports starts and returns. Otherwise an attempt begins when the record is sent.
    pub fn reports_starts(self) -> bool {
        self >= SessionKind::Reports
    }

    /// Whether the consumer reports nacks and rejections. Otherwise a failed record waits for the ack timeout.
    pub fn reports_failures(self) -> bool {
        self >= SessionKind::WorkQueues
    }

    /// Whether the consumer can start an ack timeout again.
    pub fn extends_deadlines(self) -> bool {
        self >= SessionKind::WorkQueues
    }

    /// Whether the server sends the number of the attempt with each redelivery.
    pub fn counts_deliveries(self) -> bool {
        self >= SessionKind::WorkQueues
    }

    /// Whether the consumer can delay a record without using an attempt.
    pub fn can_postpone(self) -> bool {
        self.lease().is_some()
    }

    /// Whether the server waits for the reports about earlier sessions before it delivers.
    pub fn resumes(self) -> bool {
        self.lease().is_some()
    }

    /// Whether the consumer drops its unstarted records when the session ends. Otherwise it may receive them twice.
    pub fn drops_unstarted_with_session(self) -> bool {
        self.lease().is_some()
    }

    /// Whether revoked records stay with the consumer until it returns them. Otherwise the server has taken them.
    pub fn returns_revoked(self) -> bool {
        self.lease().is_some()
    }

    /// Whether the consumer limits bytes and records with credit, and therefore never stops reading.
    pub fn grants_credit(self) -> bool {
        self.lease().is_some()
    }

    /// Whether each message with reports has a number, and is resent until the server confirms it.
    pub fn numbers_reports(self) -> bool {
        self.lease().is_some()
    }

    /// Whether the server sends the subscription's settings, and their changes.
    pub fn announces_rules(self) -> bool {
        self.lease().is_some()
    }

    /// Whether the server can tell a late outcome from one of the current delivery, and ignores it.
    pub fn fences_outcomes(self) -> bool {
        self.lease().is_some()
    }
}
