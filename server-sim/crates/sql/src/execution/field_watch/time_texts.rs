//! Detects ISO 8601 times that sort differently as text than as times.

use super::needs::Need;
use crate::values::{Type, Value};
use hstream_query::internal::Warning;

/// The values that are examined for each ordering.
const MAX_VALUES: u32 = 1024;
/// The length of `2024-01-15T10:00`.
const MINUTES_END: usize = 16;

/// The values of a sorted field, or of two fields that are compared.
#[derive(Debug)]
pub(super) struct TimeTexts {
    pub(super) fields: Vec<Need>,
    first: Option<String>,
    /// A value that is written differently from the first.
    other: Option<String>,
    remaining: u32,
}

impl TimeTexts {
    pub(super) fn new(fields: Vec<Need>) -> TimeTexts {
        TimeTexts { fields, first: None, other: None, remaining: MAX_VALUES }
    }

    /// Whether further values can lead to a warning.
    pub(super) fn is_open(&self) -> bool {
        self.remaining > 0
    }

    /// Examines a value. Returns whether it causes the warning.
    pub(super) fn add(&mut self, value: &Value<'_>) -> bool {
        self.remaining = self.remaining.saturating_sub(1);
        match (value, &self.first) {
            (Value::Null, _) => {}
            (Value::Text(text), Some(first)) if notation(text) == notation(first) => {}
            (Value::Text(text), _) if notation(text).is_some() && Type::Timestamp.read(text).is_ok() => {
                if self.first.is_none() {
                    self.first = Some(text.to_string());
                } else {
                    (self.other, self.remaining) = (Some(text.to_string()), 0);
                    return true;
                }
            }
            _ => self.remaining = 0,
        }
        false
    }

    pub(super) fn warning(&self) -> Option<Warning> {
        let (first, other) = self.first.as_ref().zip(self.other.as_ref())?;
        let names: Vec<&str> = self.fields.iter().map(|need| need.field.as_str()).collect();
        let message = format!(
            "the times in {} are strings in different formats or zones, such as {first} and {other}, and are ordered as \
             text; write CAST({} AS TIMESTAMP), or declare the column",
            names.join(" and "),
            names.first()?,
        );
        Some(Warning::new("times as text", message))
    }
}

/// Returns the separator before the time of day, the length of the seconds with their fraction, and the zone.
fn notation(text: &str) -> Option<(u8, usize, &str)> {
    let ([_, _, _, _, b'-', _, _, b'-', _, _, separator, _, _, b':', ..], Some(rest)) =
        (text.as_bytes(), text.get(MINUTES_END..))
    else {
        return None;
    };
    let zone =
        rest.trim_start_matches(|character: char| character.is_ascii_digit() || ":.".contains(character));
    // Without a zone after it, a shorter fraction sorts correctly.
    Some((*separator, if zone.is_empty() { 0 } else { rest.len() - zone.len() }, zone))
}
