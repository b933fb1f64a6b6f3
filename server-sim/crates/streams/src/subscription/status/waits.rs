//! The causes for which due and unstarted records wait, and a sentence for each.

use std::collections::BTreeMap;

/// The most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::subscription) enum Cause {
    ReadFailed,
    DeliveryMemory,
    DeadLettersBehind,
    Departed,
    OverdueCalls,
    OccupiedKeys,
    Skipped,
    Stalled,
    Paused,
    Stopping,
    Handover,
    Retries,
    HandlerOrder,
    InTransit,
    Busy,
    Filling,
}

#[derive(Debug, Default)]
struct Wait {
    first_consumer: Option<String>,
    consumers: u64,
    /// The number of records, calls or shards that the sentence names.
    amount: u64,
}

/// The causes that apply to a subscription.
#[derive(Debug, Default)]
pub(in crate::subscription) struct Waits {
    by_cause: BTreeMap<Cause, Wait>,
    /// Whether consumers are attached, and records are due or unread.
    pub(in crate::subscription) has_due_records: bool,
}

impl Waits {
    pub(in crate::subscription) fn add(&mut self, cause: Cause, consumer: Option<&str>, amount: u64) {
        let wait = self.by_cause.entry(cause).or_default();
        wait.amount = wait.amount.saturating_add(amount);
        if let Some(name) = consumer {
            wait.consumers += 1;
            wait.first_consumer.get_or_insert_with(|| super::shortened(name.to_owned()));
        }
    }

    /// Returns whether a cause applies that working consumers do not resolve.
    pub(in crate::subscription) fn has_fault(&self) -> bool {
        self.by_cause.range(..=Cause::Stalled).next().is_some()
    }

    /// Returns whether records wait for the handlers of a consumer.
    pub(super) fn has_busy_consumers(&self) -> bool {
        [Cause::Busy, Cause::HandlerOrder].iter().any(|cause| self.by_cause.contains_key(cause))
    }

    /// Returns the name and the sentence of each reason.
    pub(in crate::subscription) fn reasons(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.by_cause.iter().map(|(cause, wait)| wait.reason(*cause))
    }

    /// Like [`Waits::reasons`], without those that every busy subscription has.
    pub(super) fn unusual_reasons(&self) -> impl Iterator<Item = (&'static str, String)> {
        self.by_cause.range(..Cause::InTransit).map(|(cause, wait)| wait.reason(*cause))
    }
}

impl Wait {
    fn reason(&self, cause: Cause) -> (&'static str, String) {
        // The debug format escapes control characters.
        let name = self.first_consumer.as_deref().unwrap_or_default();
        let amount = self.amount;
        let who = match self.consumers {
            ..=1 => format!("consumer {name:?}"),
            consumers => format!("consumer {name:?} and {}", counted(consumers - 1, "other")),
        };
        let records = counted(amount, "record");
        let unstarted = counted(amount, "unstarted record");
        match cause {
            Cause::ReadFailed => (
                "read_failed",
                format!("Reading has failed in {}, and is retried.", counted(amount, "shard")),
            ),
            Cause::DeliveryMemory => {
                ("delivery_memory_full", "Delivery waits for the node's memory for reads.".to_owned())
            }
            Cause::DeadLettersBehind => {
                ("dead_letters_behind", "Delivery waits until more dead letters are written.".to_owned())
            }
            Cause::Departed => (
                "departed_consumers",
                format!("Consumers that have left hold {records}, until a lease or an ack timeout ends."),
            ),
            Cause::OverdueCalls => (
                "overdue_calls",
                format!("The time limit has passed for {} of {who}.", counted(amount, "running call")),
            ),
            Cause::OccupiedKeys => (
                "keys_occupied",
                format!(
                    "Calls from before a crash or a lost session still occupy {}.",
                    counted(amount, "key")
                ),
            ),
            Cause::Skipped => {
                ("failures_skipped", format!("Records that have failed in {who} wait for their ack timeout."))
            }
            Cause::Stalled => {
                ("consumers_stalled", format!("No record has started in {who} for a full ack timeout."))
            }
            Cause::Paused => ("consumers_paused", format!("Delivery is paused in {who}, with {unstarted}.")),
            Cause::Stopping => ("consumers_stopping", format!("A stop is in progress in {who}.")),
            Cause::Handover => (
                "handover",
                "Records wait for a consumer to reconnect, or to give up earlier ones.".to_owned(),
            ),
            Cause::Retries => ("retries", format!("A retry is due for {records}.")),
            Cause::HandlerOrder => (
                "handler_order",
                format!("Handlers of {who} are idle, with {unstarted} behind busy shards or keys."),
            ),
            Cause::InTransit => ("in_transit", format!("The link to {who} has yet to deliver {records}.")),
            Cause::Busy => (
                "consumers_busy",
                format!("Records wait for the application of {who}, with {unstarted} in the buffer."),
            ),
            Cause::Filling => {
                ("batch_filling", format!("A batch is being filled in {who}, with {records} so far."))
            }
        }
    }
}

pub(super) fn counted(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
