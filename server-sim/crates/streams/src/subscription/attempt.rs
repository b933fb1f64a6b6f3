//! Attempts of records that were delivered together: their number, and the stage of the current one.
//!
//! For a consumer that sends delivery reports, an attempt begins when the application gets the records. For other consumers it begins
//! when the records are sent. See `docs/decisions/0045-delivery-reports.md`.

use hstreamdb_proto::directives::Directive;

/// Records that failed together are delivered again in this many portions, where deliveries are limited.
const REDELIVERY_GROUPS: u32 = 8;

/// Where the records are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Sent to a consumer that does not report.
    Sent,
    /// In the buffer of an attached consumer, or on the way there.
    Prefetched,
    /// In the hands of the application.
    Started,
    /// In the hands of an application that works on no other record.
    StartedAlone,
    /// To be delivered again; the application did not see them.
    Returned,
    /// Their consumer ended, and its application saw them or may have.
    Abandoned,
}

/// How a consumer that reports has ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct Departure {
    /// It stopped in order, so its reports are complete.
    pub(super) orderly: bool,
    /// Its application had exactly one unacknowledged record.
    pub(super) single_record: bool,
    /// The limit of the subscription; 0 is none.
    pub(super) max_deliveries: u32,
}

/// Attempts of one part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Attempts {
    /// Attempts that have begun.
    pub(super) count: u32,
    pub(super) stage: Stage,
    /// The records may have ended a consumer.
    suspect: bool,
}

impl Attempts {
    /// Of records that go out for the first time, to a consumer that `reports` or not.
    pub(super) fn first(reports: bool) -> Self {
        Attempts { count: 0, stage: Stage::Returned, suspect: false }.sent(reports)
    }

    /// After the records went out once more.
    pub(super) fn sent(self, reports: bool) -> Self {
        let Attempts { count, suspect, .. } = self.returned();
        match reports {
            true => Attempts { count, stage: Stage::Prefetched, suspect },
            false => Attempts { count: count.saturating_add(1), stage: Stage::Sent, suspect },
        }
    }

    /// Ready for the next delivery. Started records have timed out then, so their consumer has survived them.
    pub(super) fn returned(self) -> Self {
        Attempts { stage: Stage::Returned, suspect: self.suspect && !self.is_started(), ..self }
    }

    /// After the application got the records.
    pub(super) fn started(self, alone: bool) -> Self {
        let stage = if alone { Stage::StartedAlone } else { Stage::Started };
        Attempts { count: self.count.saturating_add(1), stage, ..self }
    }

    /// After the consumer said that its application did not see the records, although it may have reported them as started.
    pub(super) fn withdrawn(self) -> Self {
        let count = self.count.saturating_sub(u32::from(self.is_started()));
        Attempts { count, stage: Stage::Returned, ..self }
    }

    /// After the consumer has ended. The records were `transmitted` if they left this node.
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
            Stage::Sent | Stage::Returned | Stage::Abandoned => self,
        }
    }

    pub(super) fn is_started(self) -> bool {
        matches!(self.stage, Stage::Started | Stage::StartedAlone)
    }

    /// How many of the `open` records go out together next, to a consumer that reports.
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

    /// The directive that goes with the next delivery, to a consumer that reports.
    pub(super) fn warning(self, max_deliveries: u32) -> Option<Directive> {
        let is_last = self.is_next_last(max_deliveries);
        let warning = if is_last { Directive::LastAttempt } else { Directive::Suspect };
        (max_deliveries > 0 && self.returned().suspect).then_some(warning)
    }

    fn is_next_last(self, max_deliveries: u32) -> bool {
        self.count.saturating_add(1) >= max_deliveries
    }
}
