//! Tracks the delivery attempts of a part: their count, and the stage of the current one.
//!
//! For a consumer that sends delivery reports, an attempt begins when the application gets the records. For other consumers it begins
//! when the records are sent. See `docs/decisions/0045-delivery-reports.md`.

use hstreamdb_proto::directives::Directive;

/// With a delivery limit, records that failed together are split into this many groups for redelivery.
const REDELIVERY_GROUPS: u32 = 8;

/// The stage of the current delivery attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Sent to a consumer that does not report.
    Sent,
    /// In the buffer of an attached consumer, or on the way there.
    Prefetched,
    /// Passed to the application.
    Started,
    /// Passed to an application that is processing no other record.
    StartedAlone,
    /// Due for redelivery, and not held by any application.
    Returned,
    /// Their consumer ended, and its application saw them or may have.
    Abandoned,
    /// Waiting for the end of a back-off, or of the delay of a negative acknowledgement.
    Delayed,
    /// Waiting for the append to the dead-letter stream.
    Rejected,
    /// Not sent yet, because an earlier record of its key is unacknowledged.
    Blocked,
    /// Due for its first delivery.
    Queued,
}

/// The circumstances in which a reporting consumer left.
#[derive(Debug, Clone, Copy)]
pub(super) struct Departure {
    /// It stopped gracefully, so its reports are complete.
    pub(super) orderly: bool,
    /// Its application had exactly one unacknowledged record.
    pub(super) single_record: bool,
    /// The subscription's delivery limit. 0 means no limit.
    pub(super) max_deliveries: u32,
}

/// Attempts of one part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Attempts {
    /// Attempts that have begun.
    pub(super) count: u32,
    pub(super) stage: Stage,
    /// The records may have crashed a consumer.
    suspect: bool,
}

impl Attempts {
    /// Returns the state after the first delivery. `reports` is whether the consumer sends delivery reports.
    pub(super) fn first(reports: bool) -> Self {
        Attempts { count: 0, stage: Stage::Returned, suspect: false }.sent(reports)
    }

    /// Returns the state of records that enter the window before they are sent.
    pub(super) fn unsent(count: u32, stage: Stage) -> Self {
        Attempts { count, stage, suspect: false }
    }

    /// Returns the state after a redelivery.
    pub(super) fn sent(self, reports: bool) -> Self {
        let Attempts { count, suspect, .. } = self.returned();
        match reports {
            true => Attempts { count, stage: Stage::Prefetched, suspect },
            false => Attempts { count: count.saturating_add(1), stage: Stage::Sent, suspect },
        }
    }

    /// Returns the state before a redelivery. Started records that merely timed out are no longer suspect.
    pub(super) fn returned(self) -> Self {
        Attempts { stage: Stage::Returned, suspect: self.suspect && !self.is_started(), ..self }
    }

    /// Returns the state after a failed attempt, in a stage without a consumer.
    pub(super) fn held_back(self, stage: Stage) -> Self {
        Attempts { stage, ..self.returned() }
    }

    /// Returns the state after the application received the records.
    pub(super) fn started(self, alone: bool) -> Self {
        let stage = if alone { Stage::StartedAlone } else { Stage::Started };
        Attempts { count: self.count.saturating_add(1), stage, ..self }
    }

    /// Returns the state after a report that implies that the application has the records.
    ///
    /// The attempt of an earlier call may already be counted, so it is not counted again.
    pub(super) fn running(self) -> Self {
        match self.stage {
            Stage::Prefetched => self.started(false),
            Stage::Started | Stage::StartedAlone => self,
            _ => Attempts { count: self.count.max(1), stage: Stage::Started, ..self },
        }
    }

    /// Returns whether a consumer's application can have the records, from this call or an earlier one.
    pub(super) fn may_run_at(self, is_holder: bool) -> bool {
        match self.stage {
            Stage::Prefetched | Stage::Started | Stage::StartedAlone => is_holder,
            Stage::Returned | Stage::Abandoned | Stage::Queued => true,
            Stage::Sent | Stage::Delayed | Stage::Rejected | Stage::Blocked => false,
        }
    }

    /// Returns whether an application has or may have received the records since their last delivery.
    pub(super) fn has_run(self) -> bool {
        self.is_started() || matches!(self.stage, Stage::Sent | Stage::Abandoned)
    }

    /// Returns the state after the consumer returned the records unseen. This undoes a reported start.
    pub(super) fn withdrawn(self) -> Self {
        let count = self.count.saturating_sub(u32::from(self.is_started()));
        Attempts { count, stage: Stage::Returned, ..self }
    }

    /// Returns the state after the consumer left. `transmitted` is whether the records had left this node.
    pub(super) fn departed(self, departure: Departure, transmitted: bool) -> Self {
        let abandoned = Attempts { stage: Stage::Abandoned, suspect: true, ..self };
        match self.stage {
            // A consumer reports suspects before its application gets them, and other records a moment later.
            Stage::Prefetched if departure.orderly || self.suspect || !transmitted => self.returned(),
            // Another record may be at fault, so this was not the last attempt.
            Stage::Started
                if departure.max_deliveries > 0 && !(departure.orderly && departure.single_record) =>
            {
                Attempts { count: self.count.min(departure.max_deliveries - 1), ..abandoned }
            }
            Stage::Prefetched | Stage::Started | Stage::StartedAlone => abandoned,
            _ => self,
        }
    }

    pub(super) fn is_started(self) -> bool {
        matches!(self.stage, Stage::Started | Stage::StartedAlone)
    }

    /// Returns how many of the `open` records to redeliver together to a reporting consumer.
    pub(super) fn portion(self, open: u32, max_deliveries: u32) -> u32 {
        if max_deliveries == 0 || (self.count == 0 && !self.suspect) {
            open
        } else if self.is_next_last(max_deliveries) {
            1
        } else if self.stage == Stage::Returned {
            open
        } else {
            open.div_ceil(REDELIVERY_GROUPS)
        }
    }

    /// Returns the directive to send to a reporting consumer with the next delivery.
    pub(super) fn warning(self, max_deliveries: u32) -> Option<Directive> {
        let is_last = self.is_next_last(max_deliveries);
        let warning = if is_last { Directive::LastAttempt } else { Directive::Suspect };
        (max_deliveries > 0 && self.returned().suspect).then_some(warning)
    }

    fn is_next_last(self, max_deliveries: u32) -> bool {
        self.count.saturating_add(1) >= max_deliveries
    }
}
