//! Separates the options that few programs need from the others.

use hstreamdb::bindings::{
    OptionScope::{self, Client, Consumer, Handler, Producer, Reader, Subscription},
    OptionSpec, option_table,
};

type Names = &'static [(OptionScope, &'static [&'static str])];

const TUNING: Names = &[
    (
        Client,
        &[
            "request_timeout_ms",
            "statement_timeout_ms",
            "connect_timeout_ms",
            "max_outage_ms",
            "silence_timeout_ms",
            "node_check_interval_ms",
            "retry_max_attempts",
            "retry_base_ms",
            "retry_max_ms",
            "discovery_interval_ms",
            "max_receive_bytes",
            "channels_per_node",
            "http2_keepalive_ms",
        ],
    ),
    (Subscription, &["max_unacked_records"]),
    (
        Producer,
        &[
            "batch_max_records",
            "batch_max_bytes",
            "batch_max_age_ms",
            "compression_level",
            "flow_control_bytes",
            "flow_control_records",
            "when_full_timeout_ms",
            "max_inflight_per_shard",
            "request_timeout_ms",
            "retry_max_attempts",
            "retry_base_ms",
            "retry_max_ms",
        ],
    ),
    (
        Consumer,
        &[
            "ack_max_records",
            "ack_max_age_ms",
            "prefetch_bytes",
            "prefetch_batches",
            "reconnect_max_attempts",
            "reconnect_timeout_ms",
            "probe_interval_ms",
            "lease_ms",
            "auto_extend_ms",
            "nack_backoff_ms",
        ],
    ),
    (
        Handler,
        &[
            "retry_base_ms",
            "retry_max_ms",
            "max_ack_extension_ms",
            "max_overdue_ms",
            "max_overdue_handlers",
            "rerun_abandoned",
            "on_unreadable",
            "stop_waits_for_calls",
            "stop_timeout_ms",
        ],
    ),
    (Reader, &["prefetch_bytes", "prefetch_batches", "probe_interval_ms"]),
];

const COMPATIBILITY: Names = &[
    (Subscription, &["redeliver_on_disconnect"]),
    (Producer, &["allow_duplicates"]),
    (Reader, &["reader_id"]),
];

/// Returns the options of a scope that a program may pass, but that no page names.
pub fn unlisted(scope: OptionScope) -> impl Iterator<Item = &'static OptionSpec> {
    option_table().iter().filter(move |option| option.scope == scope && !option.is_listed())
}

/// Returns the heading of an option's group, or `None` for an everyday option.
pub fn group(option: &OptionSpec) -> Option<&'static str> {
    let is_in = |names: Names| {
        names.iter().any(|(scope, names)| *scope == option.scope && names.contains(&option.name))
    };
    is_in(TUNING).then_some("Tuning").or(is_in(COMPATIBILITY).then_some("Compatibility"))
}

/// Returns the options of a scope: the everyday ones, then those for tuning, then those for compatibility.
pub fn of_scope(scope: OptionScope) -> impl Iterator<Item = &'static OptionSpec> {
    [None, Some("Tuning"), Some("Compatibility")].into_iter().flat_map(move |heading| {
        let listed = option_table().iter().filter(|option| option.is_listed());
        listed.filter(move |option| option.scope == scope && group(option) == heading)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_option_exists_and_has_one_group() {
        let listed: usize = TUNING.iter().chain(COMPATIBILITY).map(|(_, names)| names.len()).sum();
        assert_eq!(option_table().iter().filter_map(group).count(), listed);
    }
}
