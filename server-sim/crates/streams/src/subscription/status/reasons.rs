//! Derives the reasons of a status, and a sentence for each.

use super::waits::{Waits, counted};
use hstreamdb_proto::api::RecordId;
use hstreamdb_proto::management::{BlockingRecord, SubscriptionStatus};

/// Returns the reasons, the most urgent first, and the summary. `window` is `maxUnackedRecords`.
///
/// `expiring` is a record that expires before it is due, and when.
pub(super) fn explain(
    status: &SubscriptionStatus,
    waits: &Waits,
    expiring: Option<(RecordId, i64)>,
    window: u64,
    is_owner_missing: bool,
    is_crash_ambiguous: bool,
    now_ms: i64,
) -> (Vec<String>, String) {
    let undelivered =
        status.waiting_records + status.delayed_records + status.held_back_records + status.rejected_records;
    let lag = undelivered + status.in_flight_records;
    let mut reasons: Vec<(&str, String)> = Vec::new();
    if status.consumers == 0 && lag > 0 && !is_owner_missing {
        reasons.push((
            "no_consumers",
            format!("No consumer is attached, and the lag is {}.", counted(lag, "record")),
        ));
    }
    if status.awaits_former_consumers {
        let text =
            "The subscription waits until the consumers of its previous owner reconnect or their leases end.";
        reasons.push(("former_consumers", text.to_owned()));
    }
    if let Some(problem) = &status.dead_letter_problem {
        reasons.push(("dead_letters_unwritable", format!("Dead letters cannot be written: {problem}.")));
    }
    if status.is_memory_full {
        let kinds = if status.scheduled_records > 0 { "scheduled and open" } else { "open" };
        let text =
            format!("The {kinds} records have reached the memory limit, so no further records are read.");
        reasons.push(("memory_full", text));
        if status.scheduled_records > lag - status.waiting_records {
            let text = "Later records wait behind the schedule even if they are due now; raise the node's \
                        memory limit, and keep scheduled records in a stream or queue of their own.";
            reasons.push(("schedule_full", text.to_owned()));
        }
    }
    if status.is_window_full && undelivered > 0 {
        let held = counted(status.in_flight_records, "record");
        let text = match window {
            0 => "Delivery is suspended, because max_unacked_records is 0.".to_owned(),
            _ => format!("The window is full: consumers hold {held}, and max_unacked_records is {window}."),
        };
        reasons.push(("window_full", text));
    }
    if let Some(record) = status.blocking_record.as_ref().filter(|record| record.held_back_records > 0) {
        reasons.push(("key_blocked", blocked_key(record, now_ms)));
    }
    let names_oldest = reasons.is_empty() && status.delayed_records + status.dead_letters == 0;
    match reasons.is_empty() {
        true => reasons.extend(waits.reasons()),
        false => reasons.extend(waits.unusual_reasons()),
    }
    if reasons.is_empty() && waits.has_due_records && status.waiting_records > 0 {
        reasons.push(("reading", "The server is reading further records from the store.".to_owned()));
    }
    if let Some(record) = &status.crashing_record {
        let verdict = match is_crash_ambiguous {
            true => "but so were others, and the cause is not known until they have run apart",
            false => "and may be what ends them",
        };
        let text = format!(
            "Record {} was running at {}, {verdict}; it {}.",
            record.record_id.unwrap_or_default(),
            counted(status.lost_workers.into(), "lost worker"),
            state_of(record, now_ms)
        );
        reasons.insert(0, ("workers_lost", text));
    }
    if status.consumers_without_shard > 0
        && window > 0
        && (status.waiting_records > 0 || waits.has_busy_consumers())
    {
        let text = format!(
            "No shard is left for {} of {} consumers; to use them all, stop them and alter the subscription \
             to shared with the order key, which keeps its acknowledgements and the order of each key.",
            status.consumers_without_shard, status.consumers
        );
        reasons.push(("consumers_without_shard", text));
    }
    if let Some((id, expiry_ms)) = expiring {
        let left = time_until(expiry_ms, now_ms);
        let text = format!(
            "Record {id} expires in {left}, before it is due; raise the retention, or set hold_records."
        );
        reasons.push(("expires_before_due", text));
    }
    if status.failing_records > 0 {
        let verb = if status.failing_records == 1 { "keeps" } else { "keep" };
        let text = format!("{} {verb} failing.", counted(status.failing_records, "record"));
        reasons.push(("records_failing", text));
    }
    let timed = [
        ("delayed", status.delayed_records, status.next_due_ms),
        ("scheduled", status.scheduled_records, status.next_scheduled_ms),
    ];
    for (name, records, next_ms) in timed.into_iter().filter(|(_, records, _)| *records > 0) {
        let verb = if records == 1 { "is" } else { "are" };
        let next = next_ms.map(|due| format!("; the next is due in {}", time_until(due, now_ms)));
        reasons.push((
            name,
            format!("{} {verb} {name}{}.", counted(records, "record"), next.unwrap_or_default()),
        ));
    }
    if status.dead_letters > 0 {
        reasons.push((
            "dead_letters",
            format!("A redrive would return {}.", counted(status.dead_letters, "dead letter")),
        ));
    }
    let (names, mut sentences): (Vec<String>, Vec<String>) =
        reasons.into_iter().map(|(name, sentence)| (name.to_owned(), sentence)).unzip();
    if is_owner_missing {
        sentences.insert(0, "The owner did not report a status, so this is the stored state.".to_owned());
    } else if names_oldest {
        let text = match (lag, status.removed_unread_records) {
            (0, 0) => "All records are acknowledged.",
            (0, _) => "No records are left.",
            _ => "The server holds no records back.",
        };
        sentences.extend(names.is_empty().then(|| text.to_owned()));
        sentences.extend(status.blocking_record.as_ref().map(|record| {
            let id = record.record_id.unwrap_or_default();
            format!("The oldest unacknowledged record, {id}, {}.", state_of(record, now_ms))
        }));
    }
    (names, sentences.join(" "))
}

fn blocked_key(record: &BlockingRecord, now_ms: i64) -> String {
    // The debug format escapes control characters.
    let key = record.key.as_ref().map_or("its key".to_owned(), |key| format!("key {key:?}"));
    let state = state_of(record, now_ms);
    let error = record.last_error.as_ref().map(|error| format!(" Its last error is {error:?}."));
    format!(
        "Record {} holds back {} of {key}; it has had {} and {state}.{}",
        record.record_id.unwrap_or_default(),
        counted(record.held_back_records, "record"),
        counted(record.attempts.into(), "attempt"),
        error.unwrap_or_default(),
    )
}

fn state_of(record: &BlockingRecord, now_ms: i64) -> String {
    let consumer =
        record.consumer.as_ref().map_or("a consumer that has left".to_owned(), |name| format!("{name:?}"));
    match (record.state.as_str(), record.due_ms) {
        ("sent", _) => format!("was sent to {consumer}"),
        ("started", _) => format!("was started by {consumer}"),
        ("delayed", Some(due)) => format!("is due again in {}", time_until(due, now_ms)),
        ("rejected", _) => "waits for the dead-letter stream".to_owned(),
        _ => "waits for delivery".to_owned(),
    }
}

fn time_until(due_ms: i64, now_ms: i64) -> String {
    match u64::try_from(due_ms.saturating_sub(now_ms)).unwrap_or(0).div_ceil(1000) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}
