//! Queues delivery reports, and keeps the sent ones until the server confirms them.
//!
//! Most records are acknowledged before their report is due, and are never reported.
//! `docs/protocol/README.md` describes the exchange.

use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::directives::{self, Directive};
use hstreamdb_proto::id_runs::{self, Run};
use hstreamdb_proto::leases::LeaseDirective;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Number of queued and unconfirmed reports at which further outcomes are refused.
const MAX_REPORTS: usize = 20_000;
/// Maximum number of reports per message. Each takes at most three entries, and up to 32 directives without ids follow.
const MAX_REPORTS_PER_MESSAGE: usize = (directives::MAX_ENTRIES - 32) / 3;
/// Maximum wait for a receipt. After that, the application receives the records anyway.
const MAX_RECEIPT_WAIT: Duration = Duration::from_secs(2);

/// The kind of a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Plain(Directive),
    /// This and the following kinds need a lease.
    Postpone(u64),
    Occupied,
    Vacated,
    Left,
}

impl Kind {
    fn entry(self) -> RecordId {
        match self {
            Kind::Plain(directive) => directive.entry(),
            Kind::Postpone(delay_ms) => LeaseDirective::Postpone(delay_ms).entry(),
            Kind::Occupied => LeaseDirective::Occupied.entry(),
            Kind::Vacated => LeaseDirective::Vacated.entry(),
            Kind::Left => LeaseDirective::Left.entry(),
        }
    }
}

#[derive(Debug)]
struct Report {
    kind: Kind,
    run: Option<Run>,
    /// The reason of a nack or a rejection.
    reason: Option<Arc<str>>,
}

/// A request for the server's confirmation of the reports so far.
#[derive(Debug, Clone, Copy)]
pub(in crate::consumer) struct Receipt {
    /// The number of reports that had been queued.
    reports: u64,
    expires: Instant,
}

/// The reports of one message.
#[derive(Debug, Clone, Default)]
pub(super) struct Bundle {
    pub entries: Vec<RecordId>,
    pub reason: Option<Arc<str>>,
}

#[derive(Debug)]
struct Unconfirmed {
    number: u64,
    /// `None` until it is sent in the current session.
    sent_at: Option<Instant>,
    bundle: Bundle,
    reports: usize,
    /// The number of reports that had left the queue with this message.
    taken: u64,
}

/// The reports of one consumer, across its sessions.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// In the order of their events.
    queue: VecDeque<Report>,
    /// Whether the queue is to be sent now. Otherwise it waits for the next tick.
    pub is_due: bool,
    unconfirmed: VecDeque<Unconfirmed>,
    unconfirmed_reports: usize,
    /// The number of the last message that asked for a receipt. It grows by one for each report, and at least by one.
    last_number: u64,
    /// The numbers of reports that have left the queue, that are confirmed, and whose confirmation is awaited.
    taken: u64,
    confirmed: u64,
    awaited: u64,
}

impl Reports {
    pub fn push(&mut self, kind: Kind, runs: impl IntoIterator<Item = Run>, reason: Option<&Arc<str>>) {
        self.queue.extend(runs.into_iter().map(|run| Report {
            kind,
            run: Some(run),
            reason: reason.cloned(),
        }));
    }

    pub fn push_ready(&mut self) {
        self.queue.push_back(Report { kind: Kind::Plain(Directive::Ready), run: None, reason: None });
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Returns a receipt number that only the message with the last queued report and later ones reach.
    pub fn last_queued_number(&self) -> u64 {
        self.last_number + self.queue.len() as u64
    }

    pub fn is_full(&self) -> bool {
        self.queue.len() + self.unconfirmed_reports >= MAX_REPORTS
    }

    /// Whether reports have not been sent in the current session.
    pub fn has_unsent(&self) -> bool {
        !self.queue.is_empty() || self.has_unresent()
    }

    pub fn has_unresent(&self) -> bool {
        self.unconfirmed.back().is_some_and(|last| last.sent_at.is_none())
    }

    /// Asks for the confirmation of everything queued so far.
    pub fn request_receipt(&mut self, now: Instant) -> Receipt {
        (self.awaited, self.is_due) = (self.taken + self.queue.len() as u64, true);
        Receipt { reports: self.awaited, expires: now + MAX_RECEIPT_WAIT }
    }

    /// Whether the receipt has arrived or timed out.
    pub fn has_received(&self, receipt: Receipt, now: Instant) -> bool {
        self.confirmed >= receipt.reports || receipt.expires <= now
    }

    pub fn awaits_receipt(&self) -> bool {
        self.awaited > self.confirmed
    }

    /// Returns the next message of an earlier session to send again. The server recognises it by its number.
    pub fn resend(&mut self, now: Instant) -> Option<Bundle> {
        let next =
            self.has_unresent().then(|| self.unconfirmed.iter_mut().find(|one| one.sent_at.is_none()))??;
        next.sent_at = Some(now);
        Some(next.bundle.clone())
    }

    /// Takes the reports for one message, except those for records that `is_acked` accepts. A message has at most one
    /// reason. With `is_numbered`, or if a receipt is awaited, it asks for a receipt.
    pub fn take(&mut self, is_numbered: bool, is_acked: impl Fn(Run) -> bool, now: Instant) -> Bundle {
        let mut bundle = Bundle::default();
        let mut last_kind = None;
        let mut reports = 0;
        let taken_before = self.taken;
        let needs_receipt = is_numbered || self.awaited > self.taken;
        while reports < MAX_REPORTS_PER_MESSAGE
            && self.queue.front().is_some_and(|next| {
                bundle.reason.is_none() || next.reason.is_none() || next.reason == bundle.reason
            })
            && let Some(Report { kind, run, reason }) = self.queue.pop_front()
        {
            self.taken += 1;
            // A record occupies its key even after a trim has settled it.
            if kind != Kind::Vacated && run.is_some_and(&is_acked) {
                continue;
            }
            if last_kind.replace(kind) != Some(kind) {
                bundle.entries.push(kind.entry());
            }
            run.into_iter().for_each(|run| id_runs::push(&mut bundle.entries, run));
            bundle.reason = bundle.reason.or(reason);
            reports += 1;
        }
        self.is_due &= !self.queue.is_empty();
        if needs_receipt {
            self.last_number += (self.taken - taken_before).max(1);
            bundle.entries.push(Directive::Receipt(self.last_number).entry());
            let number = self.last_number;
            let sent_at = Some(now);
            let taken = self.taken;
            self.unconfirmed.push_back(Unconfirmed {
                number,
                sent_at,
                bundle: bundle.clone(),
                reports,
                taken,
            });
            self.unconfirmed_reports += reports;
        }
        bundle
    }

    /// Applies a receipt. Returns when its message was sent.
    pub fn confirm(&mut self, number: u64) -> Option<Instant> {
        let mut sent_at = None;
        while self.unconfirmed.front().is_some_and(|first| first.number <= number && first.sent_at.is_some())
            && let Some(first) = self.unconfirmed.pop_front()
        {
            self.unconfirmed_reports -= first.reports;
            (self.confirmed, sent_at) = (self.confirmed.max(first.taken), first.sent_at);
        }
        sent_at
    }

    /// Ends all waits for receipts, and prepares the unconfirmed reports for the next session.
    pub fn session_lost(&mut self) {
        self.confirmed = self.confirmed.max(self.awaited);
        self.unconfirmed.retain_mut(|one| {
            one.sent_at = None;
            one.reports > 0
        });
    }

    /// Drops the unconfirmed reports.
    pub fn forget_sent(&mut self) {
        self.unconfirmed.clear();
        self.unconfirmed_reports = 0;
    }

    /// Drops the queued reports whose kind `keeps` refuses.
    pub fn retain(&mut self, keeps: impl Fn(Kind) -> bool) {
        let before = self.queue.len();
        self.queue.retain(|report| keeps(report.kind));
        self.taken += (before - self.queue.len()) as u64;
        self.confirmed = self.confirmed.max(self.awaited);
    }
}
