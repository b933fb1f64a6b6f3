//! Warns of options that do not suit each other or the subscription.
//!
//! A consumer logs each warning once, when the combination first has its effect.

use super::failure::write_log;
use crate::consumer::deliveries::SessionTerms;
use crate::consumer::shared::ConsumerShared;
use crate::spelling::advice;
use std::time::Duration;

/// Something that a consumer does, and that may need a warning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    /// It nacks failed records without a delay of the application's choice.
    Nack,
    /// It leaves a batch that cannot be decoded unacknowledged, by default.
    UnreadableKept,
    /// It waits this long for a batch to fill.
    BatchWait(Duration),
    /// Handlers stay idle while records wait for their shard.
    IdleBehindShards,
    /// Concurrent handlers get a job without a key from a queue with order by key.
    KeylessJob,
    /// Concurrent handlers that keep the order of keys get a record without a key.
    KeylessRecord,
    /// An overdue call has not ended.
    UnendedCall,
    /// An overdue call blocks the thread that would fail it.
    BlockingCall,
    /// Overdue calls occupy all slots.
    NoSlot,
    /// A handler for single records has batch limits.
    LimitsWithRecords,
}

/// Logs the warning for `usage`, if the subscription calls for one.
pub(in crate::consumer) fn check(shared: &ConsumerShared, usage: Usage) {
    if usage == Usage::Nack && !shared.settings.nack_backoff.is_zero() {
        return;
    }
    let Some(text) = warning(usage, shared.with(|deliveries| deliveries.terms()).unwrap_or_default()) else {
        return;
    };
    if !shared.warnings.lock().insert(text) {
        return;
    }
    write_log(&shared.subscription, &advice(text), true);
}

fn warning(usage: Usage, terms: SessionTerms) -> Option<&'static str> {
    Some(match usage {
        // Servers without leases do not tell whether there is a back-off.
        Usage::Nack if terms.kind.announces_rules() && !terms.has_backoff => {
            "nacked records return almost at once, so a short outage repeats them many times or uses up their attempts; \
             set {backoff_base_ms} on the subscription"
        }
        Usage::UnreadableKept => {
            "a batch that cannot be decoded stays unacknowledged, and returns; set {on_unreadable} to acknowledge to \
             drop it, or to reject to move it to a dead-letter stream"
        }
        Usage::KeylessRecord => {
            "records without a key run one at a time despite {concurrency}, because handlers keep the order of each \
             key; give each record a key, or set {order} to none on the subscription"
        }
        Usage::BatchWait(wait) if terms.has_strict_order && !wait.is_zero() => {
            "on this subscription a batch has at most one record per key, so with few keys every batch waits for its \
             whole time limit; shorten that wait, or limit a batch to the number of keys"
        }
        Usage::IdleBehindShards => {
            "handlers are idle while records wait, because each shard has one handler at a time; to use all of \
             {concurrency}, use a handler for single records, or set {order} to none on the subscription"
        }
        Usage::KeylessJob => {
            "jobs without a key run one at a time despite {concurrency}, because the queue is ordered by key; give each \
             job a key, or use a queue without that order"
        }
        Usage::UnendedCall if terms.orders_keys() => {
            "a handler still runs after its time limit, and holds back its key until it ends; make it follow its \
             cancellation signal, or set {max_overdue_ms}"
        }
        Usage::UnendedCall => {
            "a handler still runs after its time limit, and keeps its records for up to {max_overdue_ms}; make it \
             follow its cancellation signal, or set {rerun_abandoned} to retry them beside it"
        }
        Usage::BlockingCall => {
            "a handler still runs after its time limit, and cannot fail until it returns, because it blocks the thread \
             of its run; keep blocking code off an event loop, and give a blocking client a {concurrency} above 1"
        }
        Usage::NoSlot => {
            "no handler can start, because more than {max_overdue_handlers} still run after their time limit"
        }
        Usage::LimitsWithRecords => "batch limits have no effect: they need a handler for batches",
        _ => return None,
    })
}
