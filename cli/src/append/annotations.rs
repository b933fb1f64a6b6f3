//! Gives records their idempotency keys and delivery times.

use super::object;
use clap::Args;
use hstreamdb::bindings::plain_payload;
use hstreamdb::{PayloadKind, RecordBatch};
use hstreamdb_proto::annotations::{check_key, key_at};
use hstreamdb_proto::parse::duration;
use hstreamdb_proto::parse::time::{Zone, parse_delivery_time};
use serde_json::Value;
use std::time::Duration;

/// From 2^53 on, different numbers in the input can have the same double.
const MIN_INEXACT: f64 = 9_007_199_254_740_992.0;

#[derive(Debug, Clone, Default, Args)]
pub(super) struct Annotations {
    /// Name of this input: within the stream's idempotency window, a repeat skips the lines that are stored
    #[arg(long, value_name = "KEY", value_parser = key, conflicts_with = "idempotency_key_from")]
    pub idempotency_key: Option<String>,
    /// Field or column that holds each record's idempotency key; a.b selects a nested field
    #[arg(long, value_name = "FIELD")]
    idempotency_key_from: Option<String>,
    /// Time before which subscriptions do not deliver the records, such as 2026-01-31T13:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with = "delay")]
    deliver_at: Option<i64>,
    /// Like --deliver-at, as a time after each append, such as 10m
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    delay: Option<Duration>,
}

fn key(text: &str) -> Result<String, String> {
    check_key(text).map(|()| text.to_owned())
}

fn time(text: &str) -> Result<i64, String> {
    parse_delivery_time(text, Zone::Local)
}

impl Annotations {
    pub fn has_time(&self) -> bool {
        self.deliver_at.is_some() || self.delay.is_some()
    }

    pub fn has_keys(&self) -> bool {
        self.idempotency_key.is_some() || self.idempotency_key_from.is_some()
    }

    /// Returns the idempotency key of the record that follows `earlier` others on its line.
    ///
    /// # Errors
    /// The record has no usable field. The message completes a sentence that starts with the line number.
    pub fn key_of(
        &self,
        line: u64,
        earlier: u64,
        kind: PayloadKind,
        payload: &[u8],
    ) -> Result<Option<String>, String> {
        if let Some(name) = &self.idempotency_key_from {
            return key_in_field(name, kind, payload).map(Some);
        }
        Ok(self.idempotency_key.as_deref().map(|key| match earlier {
            0 => key_at(key, line),
            _ => format!("{key}\n{line}.{earlier}"),
        }))
    }

    /// Sets the annotations of the batch's last record.
    pub fn apply(&self, records: &mut RecordBatch, idempotency_key: Option<&str>) {
        let index = records.len().saturating_sub(1);
        if let Some(key) = idempotency_key {
            records.set_idempotency_key(index, key);
        }
        if let Some(ms) = self.deliver_at {
            records.set_deliver_at_ms(index, ms);
        }
        if let Some(delay) = self.delay {
            records.set_delay(index, delay);
        }
    }
}

fn key_in_field(name: &str, kind: PayloadKind, payload: &[u8]) -> Result<String, String> {
    let fields =
        plain_payload(kind, payload).map_err(|_| "has no fields to take the idempotency key from")?;
    let fields = Value::Object(fields);
    let double = object::find(&fields, name).filter(|value| value.is_f64()).and_then(Value::as_f64);
    if double.is_some_and(|double| double.abs() >= MIN_INEXACT) {
        return Err(format!(
            "has a number in {name:?} that is too long for an idempotency key; write it as text"
        ));
    }
    object::field(&fields, name, "idempotency key")
}
