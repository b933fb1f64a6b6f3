//! [`Annotation`]: the idempotency key and the delivery time of a record, which are sent beside its batch.

use crate::error::{Error, ErrorKind, Result};
use hstreamdb_proto::annotations::{self, BatchAnnotations, Digest, MAX_KEY_BYTES, NO_KEY};
use hstreamdb_proto::parse::time;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

// `Record` has only public fields, so it cannot get further ones. These attributes pass its annotation to the producer,
// and are not stored. No readable name is reserved, so each has a Unicode noncharacter and an arbitrary tag.
pub(super) const IDEMPOTENCY_KEY: &str = "\u{fdd0}q7Zk2xVd idempotency key";
pub(super) const DELIVER_AT_MS: &str = "\u{fdd0}q7Zk2xVd deliver at ms";
pub(super) const DELAY_MS: &str = "\u{fdd0}q7Zk2xVd delay ms";

/// Whether an attribute is stored with its record.
pub(super) fn is_stored((name, _): &(String, String)) -> bool {
    !matches!(name.as_str(), IDEMPOTENCY_KEY | DELIVER_AT_MS | DELAY_MS)
}

/// Rounds up, so that no record is delivered early.
pub(super) fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX)
}

pub(super) fn unix_millis(time: SystemTime) -> i64 {
    millis(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Annotation {
    digest: Digest,
    /// As in [`BatchAnnotations::due_ms`].
    due_ms: i64,
    /// Setters cannot fail, so the append reports their mistakes.
    mistake: Option<Mistake>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mistake {
    KeyLength,
    DuplicateId,
    TimeAndDelay,
    NotMilliseconds,
    NoRecord,
}

impl Annotation {
    /// The annotation for an index that has no record yet.
    pub const PREMATURE: Annotation =
        Annotation { digest: NO_KEY, due_ms: 0, mistake: Some(Mistake::NoRecord) };

    /// Adds the internal attributes of the record with this key. Returns `None` if the result is empty.
    ///
    /// # Errors
    /// `InvalidArgument` if any part of the annotation is invalid.
    pub fn with_attributes(mut self, key: &str, attributes: &[(String, String)]) -> Result<Option<Self>> {
        for (name, value) in attributes {
            match name.as_str() {
                IDEMPOTENCY_KEY => self.set_idempotency_key(key, value),
                DELIVER_AT_MS | DELAY_MS => match value.parse::<i64>() {
                    Ok(time) if name == DELIVER_AT_MS => self.set_time(time),
                    Ok(delay @ 0..) => self.set_delay(delay),
                    _ => self.mistake = Some(Mistake::NotMilliseconds),
                },
                _ => {}
            }
        }
        let message: &str = match self.mistake {
            None if self.due_ms <= 0 => return Ok((!self.is_empty()).then_some(self)),
            None => match time::check(self.due_ms) {
                Ok(()) => return Ok(Some(self)),
                Err(reason) => &format!("the delivery time {reason}"),
            },
            Some(Mistake::KeyLength) => &format!("an idempotency key must have 1 to {MAX_KEY_BYTES} bytes"),
            Some(Mistake::TimeAndDelay) => "a record can have a delivery time or a delay, but not both",
            Some(Mistake::NotMilliseconds) => {
                "a delivery time or delay must be whole milliseconds, and a delay cannot be negative"
            }
            Some(Mistake::DuplicateId) => {
                "the id of a duplicate cannot be an idempotency key, because all duplicates of a shard have the same; \
                 use the idempotency key of that append"
            }
            Some(Mistake::NoRecord) => "push a record before setting its idempotency key or delivery time",
        };
        Err(Error::new(ErrorKind::InvalidArgument, "append").with_message(message))
    }

    pub fn set_idempotency_key(&mut self, key: &str, idempotency_key: &str) {
        match annotations::check_key(idempotency_key) {
            Ok(()) if is_id_of_duplicate(idempotency_key) => self.mistake = Some(Mistake::DuplicateId),
            Ok(()) => self.digest = annotations::digest(key, idempotency_key),
            Err(_) => self.mistake = Some(Mistake::KeyLength),
        }
    }

    pub fn set_time(&mut self, unix_ms: i64) {
        if std::mem::replace(&mut self.due_ms, unix_ms.max(1)) < 0 {
            self.mistake = Some(Mistake::TimeAndDelay);
        }
    }

    pub fn set_delay(&mut self, delay_ms: i64) {
        if std::mem::replace(&mut self.due_ms, -delay_ms) > 0 {
            self.mistake = Some(Mistake::TimeAndDelay);
        }
    }

    pub fn has_key(&self) -> bool {
        self.digest != NO_KEY
    }

    pub fn is_empty(&self) -> bool {
        !self.has_key() && self.due_ms == 0
    }

    /// Returns the wire form for a batch whose records have these annotations.
    pub fn to_wire(records: &[Annotation]) -> BatchAnnotations {
        let mut wire = BatchAnnotations::default();
        if records.iter().any(Annotation::has_key) {
            wire.key_digests =
                records.iter().map(|record| record.digest).collect::<Vec<_>>().into_flattened().into();
        }
        if records.iter().any(|record| record.due_ms != 0) {
            wire.due_ms = records.iter().map(|record| record.due_ms).collect();
        }
        wire
    }
}

/// Shard ids are large, so an application's own key, such as `7-0-0`, is not taken for one.
fn is_id_of_duplicate(text: &str) -> bool {
    text.strip_suffix("-0-0")
        .and_then(|shard| shard.parse::<u64>().ok())
        .is_some_and(|shard| shard >= 1 << 56)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_of_a_duplicate_is_no_idempotency_key() {
        for (key, is_refused) in
            [("1887436800007793487-0-0", true), ("1887436800007793487-1-0", false), ("7-0-0", false)]
        {
            let mut annotation = Annotation::default();
            annotation.set_idempotency_key("", key);
            assert_eq!(annotation.with_attributes("", &[]).is_err(), is_refused, "{key}");
        }
    }
}
