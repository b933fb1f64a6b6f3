//! Detects strings that sort differently as text than as the numbers or ISO 8601 times that they contain.

use super::needs::Need;
use crate::values::{Type, Value};
use hstream_query::engine::Warning;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

/// The values that are examined for each ordering.
const MAX_VALUES: u32 = 1024;
/// The length of `2024-01-15T10:00`.
const MINUTES_END: usize = 16;
/// Longer strings do not count as numbers.
const MAX_NUMBER_BYTES: usize = 40;

/// The values of a sorted field, or of two fields that are compared.
#[derive(Debug)]
pub(super) struct TextOrder {
    pub(super) fields: Vec<Need>,
    /// The numbers so far, by their text. Both have the same order.
    numbers: BTreeMap<String, f64>,
    /// The first time, or a number that causes the warning.
    earlier: Option<String>,
    /// A time that is written differently from it, or a number that is in the wrong order with it.
    other: Option<String>,
    remaining: u32,
}

impl TextOrder {
    pub(super) fn new(fields: Vec<Need>) -> TextOrder {
        TextOrder { fields, numbers: BTreeMap::new(), earlier: None, other: None, remaining: MAX_VALUES }
    }

    /// Whether further values can lead to a warning.
    pub(super) fn is_open(&self) -> bool {
        self.remaining > 0
    }

    /// Examines a value. Returns whether it causes the warning.
    pub(super) fn add(&mut self, value: &Value<'_>) -> bool {
        self.remaining = self.remaining.saturating_sub(1);
        let differs = match value {
            Value::Text(text) => self.add_text(text),
            _ if value.is_null() => Some(false),
            _ => None,
        };
        if differs != Some(false) {
            self.remaining = 0;
        }
        if !self.is_open() {
            self.numbers.clear();
        }
        differs == Some(true)
    }

    /// Returns whether the text causes the warning, or `None` if the field has neither only numbers nor only times.
    fn add_text(&mut self, text: &str) -> Option<bool> {
        let is_time = || notation(text).is_some() && Type::Timestamp.read(text).is_ok();
        match self.earlier.as_deref() {
            Some(earlier) if notation(text) == notation(earlier) => return Some(false),
            Some(_) if is_time() => {}
            Some(_) => return None,
            None if self.numbers.is_empty() && is_time() => {
                self.earlier = Some(text.to_owned());
                return Some(false);
            }
            None => {
                let new = number(text)?;
                self.earlier = self.misordered_number(text, new).cloned();
                if self.earlier.is_none() {
                    self.numbers.insert(text.to_owned(), new);
                    return Some(false);
                }
            }
        }
        self.other = Some(text.to_owned());
        Some(true)
    }

    /// Returns a neighbour in the order of texts that is on the other side in the order of numbers.
    fn misordered_number(&self, text: &str, new: f64) -> Option<&String> {
        let before = self.numbers.range::<str, _>((Unbounded, Excluded(text))).next_back();
        let after = self.numbers.range::<str, _>((Excluded(text), Unbounded)).next();
        let larger_before = before.filter(|(_, old)| **old > new);
        let smaller_after = after.filter(|(_, old)| **old < new);
        larger_before.or(smaller_after).map(|(old, _)| old)
    }

    pub(super) fn warning(&self) -> Option<Warning> {
        let (earlier, other) = self.earlier.as_ref().zip(self.other.as_ref())?;
        let names: Vec<&str> = self.fields.iter().map(|need| need.field.as_str()).collect();
        if number(earlier).is_some() {
            let message = format!(
                "the numbers in {} are strings, such as {earlier} and {other}, and are ordered as text; write \
                 CAST({} AS DOUBLE), or declare the column",
                names.join(" and "),
                names.first()?,
            );
            return Some(Warning::new("numbers as text", message));
        }
        let message = format!(
            "the times in {} are strings in different formats or zones, such as {earlier} and {other}, and are ordered as \
             text; write CAST({} AS TIMESTAMP), or declare the column",
            names.join(" and "),
            names.first()?,
        );
        Some(Warning::new("times as text", message))
    }
}

/// Reads a number without an exponent.
fn number(text: &str) -> Option<f64> {
    let is_plain = text.len() <= MAX_NUMBER_BYTES && !text.contains(char::is_alphabetic);
    if is_plain { text.parse().ok() } else { None }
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
