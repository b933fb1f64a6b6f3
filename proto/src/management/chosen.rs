//! Compares the settings that a caller chose for a new stream or subscription with those of an existing one.

use super::messages::{Order, SubscriptionPolicy, max_deliveries_of};
use crate::api::{SpecialOffset, Stream, Subscription};
use std::fmt::Debug;

/// The result of a comparison.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Comparison {
    /// The resource has every chosen setting.
    Same,
    /// The resource is usable, but other settings differ. The text is a warning for the user.
    Differs(String),
    /// A setting differs that decides which records are read or in which order, or the resource protects its records
    /// less than was asked. The text is an error for the user.
    Conflicts(String),
}

/// The settings of a stream that the caller has given. Defaults are not compared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct ChosenStreamSettings {
    pub replication_factor: Option<u32>,
    pub backlog_duration_secs: Option<u32>,
    pub shard_count: Option<u32>,
    pub retention_bytes: Option<u64>,
    pub idempotency_window_secs: Option<u32>,
}

impl ChosenStreamSettings {
    /// Compares the settings with a stream that has this size limit and idempotency window.
    pub fn compare(&self, stream: &Stream, retention_bytes: u64, window_secs: Option<u32>) -> Comparison {
        let fixed = [difference("shard_count", self.shard_count, stream.shard_count)];
        let remedy = "which cannot be changed; use another name, or delete the stream";
        // 0 means unlimited.
        let keeps_more = |chosen: u64, actual: u64| actual != 0 && (chosen == 0 || chosen > actual);
        // A store may keep more replicas than were asked for.
        let replicas = self.replication_factor.filter(|chosen| *chosen > stream.replication_factor);
        let retention = stream.backlog_duration;
        let longer =
            self.backlog_duration_secs.filter(|chosen| keeps_more((*chosen).into(), retention.into()));
        let larger = self.retention_bytes.filter(|chosen| keeps_more(*chosen, retention_bytes));
        let window_secs = window_secs.unwrap_or(0);
        let wider = self.idempotency_window_secs.filter(|chosen| *chosen > window_secs);
        let weaker = [
            difference("replication_factor", replicas, stream.replication_factor),
            difference("backlog_duration_secs", longer, retention),
            difference("retention_bytes", larger, retention_bytes),
            difference("idempotency_window_secs", wider, window_secs),
        ];
        let others = [
            difference("backlog_duration_secs", self.backlog_duration_secs, retention),
            difference("retention_bytes", self.retention_bytes, retention_bytes),
            difference("idempotency_window_secs", self.idempotency_window_secs, window_secs),
        ];
        comparison("stream", &stream.stream_name, (&fixed, remedy), &weaker, &others)
    }
}

/// The settings of a subscription that the caller has given. Defaults are not compared.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct ChosenSubscriptionSettings {
    pub ack_timeout_secs: Option<i32>,
    pub max_unacked_records: Option<i32>,
    pub offset: Option<SpecialOffset>,
    pub redeliver_on_disconnect: Option<bool>,
    pub max_deliveries: Option<u32>,
    /// Empty for no dead-letter stream.
    pub dead_letter_stream: Option<String>,
    pub backoff_base_ms: Option<u32>,
    pub backoff_max_ms: Option<u32>,
    pub strict_order: Option<bool>,
    pub order: Option<Order>,
    pub shared: Option<bool>,
    pub hold_records: Option<bool>,
}

impl ChosenSubscriptionSettings {
    /// Compares the settings of a subscription to `stream` with an existing one.
    pub fn compare(&self, stream: &str, existing: &Subscription, policy: &SubscriptionPolicy) -> Comparison {
        let redelivery = policy.redelivery.clone().unwrap_or_default();
        let queue = policy.queue.unwrap_or_default();
        let fixed = [
            difference("stream", Some(stream), &existing.stream_name),
            difference("strict_order", self.strict_order, queue.strict_order),
            difference(
                "order",
                self.order.and_then(Order::word),
                queue.effective_order().word().unwrap_or_default(),
            ),
            difference("shared", self.shared, queue.shared),
        ];
        let remedy = match stream == existing.stream_name && !queue.job_queue {
            true => "which cannot be changed by creating it; alter it while no consumer is attached",
            false => "which cannot be changed; use another name, or delete the subscription",
        };
        let word = |offset: SpecialOffset| offset.as_str_name().to_lowercase();
        let limit = self.max_deliveries.map(max_deliveries_of);
        let others = [
            difference("ack_timeout_secs", self.ack_timeout_secs, existing.ack_timeout_seconds),
            difference("max_unacked_records", self.max_unacked_records, existing.max_unacked_records),
            difference("offset", self.offset.map(word), word(existing.offset())),
            difference(
                "redeliver_on_disconnect",
                self.redeliver_on_disconnect,
                redelivery.redeliver_on_disconnect,
            ),
            difference("max_deliveries", limit, max_deliveries_of(redelivery.max_deliveries)),
            difference(
                "dead_letter_stream",
                self.dead_letter_stream.as_deref(),
                redelivery.dead_letter_stream(),
            ),
            difference("backoff_base_ms", self.backoff_base_ms.map(u64::from), queue.backoff_base_ms),
            difference("backoff_max_ms", self.backoff_max_ms.map(u64::from), queue.backoff_max_ms),
            difference("hold_records", self.hold_records, policy.hold_records),
        ];
        let weaker =
            [difference("hold_records", self.hold_records.filter(|holds| *holds), policy.hold_records)];
        comparison("subscription", &existing.subscription_id, (&fixed, remedy), &weaker, &others)
    }
}

fn difference<T: Debug + PartialEq>(setting: &str, chosen: Option<T>, actual: T) -> Option<String> {
    let chosen = chosen.filter(|chosen| *chosen != actual)?;
    Some(format!("{setting} {actual:?} instead of {chosen:?}"))
}

fn comparison(
    kind: &str,
    name: &str,
    (fixed, remedy): (&[Option<String>], &str),
    weaker: &[Option<String>],
    others: &[Option<String>],
) -> Comparison {
    let list = |differences: &[Option<String>]| {
        differences.iter().flatten().map(String::as_str).collect::<Vec<_>>().join(", ")
    };
    let fixed = list(fixed);
    let weaker = list(weaker);
    let others = list(others);
    if !fixed.is_empty() {
        Comparison::Conflicts(format!("{kind} {name:?} exists with {fixed}, {remedy}"))
    } else if !weaker.is_empty() {
        Comparison::Conflicts(format!(
            "{kind} {name:?} exists with {weaker}, which protects its records less; change the {kind}, or remove the option"
        ))
    } else if !others.is_empty() {
        Comparison::Differs(format!(
            "{kind} {name:?} exists with {others}, and keeps these settings; change the {kind} or the options"
        ))
    } else {
        Comparison::Same
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wish_for_more_protection_conflicts() {
        let stream = Stream { replication_factor: 2, backlog_duration: 60, ..Stream::default() };
        let outcome = |choose: fn(&mut ChosenStreamSettings)| {
            let mut chosen = ChosenStreamSettings::default();
            choose(&mut chosen);
            match chosen.compare(&stream, 1000, Some(30)) {
                Comparison::Same => "same",
                Comparison::Differs(_) => "differs",
                Comparison::Conflicts(_) => "conflicts",
            }
        };
        assert_eq!(outcome(|_| ()), "same");
        assert_eq!(outcome(|chosen| chosen.replication_factor = Some(1)), "same");
        assert_eq!(outcome(|chosen| chosen.replication_factor = Some(3)), "conflicts");
        assert_eq!(outcome(|chosen| chosen.backlog_duration_secs = Some(59)), "differs");
        assert_eq!(outcome(|chosen| chosen.backlog_duration_secs = Some(61)), "conflicts");
        assert_eq!(outcome(|chosen| chosen.backlog_duration_secs = Some(0)), "conflicts");
        assert_eq!(outcome(|chosen| chosen.retention_bytes = Some(999)), "differs");
        assert_eq!(outcome(|chosen| chosen.retention_bytes = Some(0)), "conflicts");
        assert_eq!(outcome(|chosen| chosen.idempotency_window_secs = Some(29)), "differs");
        assert_eq!(outcome(|chosen| chosen.idempotency_window_secs = Some(31)), "conflicts");
    }

    #[test]
    fn a_missing_hold_conflicts_and_an_unwanted_one_differs() {
        let compare = |chosen, hold_records| {
            let policy = SubscriptionPolicy { hold_records, ..SubscriptionPolicy::default() };
            let chosen = ChosenSubscriptionSettings { hold_records: Some(chosen), ..Default::default() };
            chosen.compare("", &Subscription::default(), &policy)
        };
        assert!(matches!(compare(true, false), Comparison::Conflicts(_)));
        assert!(matches!(compare(false, true), Comparison::Differs(_)));
    }
}
