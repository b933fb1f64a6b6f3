//! The codes of findings. `docs/reference/server/findings.md` has a row for each, and a released one never changes.

/// The urgency of a finding, the highest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// `hstream doctor` exits with 1, so no sound state that a release has accepted may become critical.
    Critical,
    /// Some work has stopped.
    Error,
    Warning,
}

impl Severity {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Severity::Critical => "critical",
            Severity::Error => "error",
            Severity::Warning => "warning",
        }
    }
}

macro_rules! codes {
    ($($severity:ident { $($code:ident = $name:literal,)* })*) => {
        /// The type of a finding.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum FindingCode {
            $($($code,)*)*
        }

        impl FindingCode {
            /// All codes, in the order of the list.
            pub(crate) const ALL: &[FindingCode] = &[$($(FindingCode::$code,)*)*];

            pub(crate) fn name(self) -> &'static str {
                match self {
                    $($(FindingCode::$code => $name,)*)*
                }
            }

            pub(crate) fn severity(self) -> Severity {
                match self {
                    $($(FindingCode::$code)|* => Severity::$severity,)*
                }
            }
        }
    };
}

codes! {
    Critical {
        ReplicasDiverged = "replicas_diverged",
        ReplicaDamaged = "replica_damaged",
        RecordsDamaged = "records_damaged",
        StoreFull = "store_full",
        StoreAlmostFull = "store_almost_full",
        StoreUnwritable = "store_unwritable",
        NodeDown = "node_down",
        NodeNotServing = "node_not_serving",
        NodeTooOld = "node_too_old",
        MemoryShort = "memory_short",
        TableFull = "table_full",
    }
    Error {
        CheckIncomplete = "check_incomplete",
        StreamsUnreachable = "streams_unreachable",
        PeerDown = "peer_down",
        CertificateExpired = "certificate_expired",
        QueryAborted = "query_aborted",
        QueryLacksMemory = "query_lacks_memory",
        QueryLacksSpace = "query_lacks_space",
        QueryFailing = "query_failing",
        WatermarkAhead = "watermark_ahead",
        ConnectorFailed = "connector_failed",
        DeadLettersUnwritable = "dead_letters_unwritable",
        KeyStalled = "key_stalled",
        ScheduleFull = "schedule_full",
        SubscriptionMemoryFull = "subscription_memory_full",
    }
    Warning {
        StoreSpaceLow = "store_space_low",
        SpaceHeld = "space_held",
        SpaceInStream = "space_in_stream",
        SpaceInFiles = "space_in_files",
        SpaceUnread = "space_unread",
        SpaceInDeleted = "space_in_deleted",
        SpaceInKeys = "space_in_keys",
        SpaceInState = "space_in_state",
        StoreUnlimited = "store_unlimited",
        ReplicasMissing = "replicas_missing",
        ScrubIncomplete = "scrub_incomplete",
        CertificateExpires = "certificate_expires",
        RollbackIncomplete = "rollback_incomplete",
        RecordsLost = "records_lost",
        RecordsExpireSoon = "records_expire_soon",
        HoldOverLimit = "hold_over_limit",
        HoldIncomplete = "hold_incomplete",
        StoppedHolder = "stopped_holder",
        QueryStopped = "query_stopped",
        QueryLagging = "query_lagging",
        QueryOutdated = "query_outdated",
        TableDiffers = "table_differs",
        ConnectorUnhealthy = "connector_unhealthy",
        ConnectorQueued = "connector_queued",
        SinkLagging = "sink_lagging",
        SourceRetainsLog = "source_retains_log",
        DeadLetters = "dead_letters",
        WorkersLost = "workers_lost",
        RecordsFailing = "records_failing",
        ScheduleHoldsRecords = "schedule_holds_records",
        ExpiresBeforeDue = "expires_before_due",
        ConsumersWithoutShard = "consumers_without_shard",
        NoConsumers = "no_consumers",
        SubscriptionLagging = "subscription_lagging",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_each_code_with_its_severity() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/server/findings.md");
        let page = std::fs::read_to_string(page).unwrap();
        for code in FindingCode::ALL {
            let row = format!("| `{}` | {} |", code.name(), code.severity().name());
            assert!(page.contains(&row), "{row}");
        }
    }
}
