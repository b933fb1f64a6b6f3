//! Hashes and compares join keys.
//!
//! `=` converts between types, and is not transitive: two different strings can equal one timestamp. Values that can be
//! equal therefore share a hash, and `=` itself decides. Hashes are not stored.

use crate::state::state_codec;
use crate::values::{Type, Value, midnight};
use hashbrown::DefaultHashBuilder;
use hstreamdb_proto::sql_error::Fault;
use std::hash::{BuildHasher as _, Hash as _, Hasher};

/// The hash function of both sides of a join.
#[derive(Debug, Clone, Default)]
pub(super) struct KeyHasher(DefaultHashBuilder);

impl KeyHasher {
    /// Replaces `out` with the encoded values, and returns their hash. Returns `None` if a value is NULL.
    #[inline]
    pub(super) fn encode<'v>(
        &self,
        values: impl Iterator<Item = Value<'v>>,
        out: &mut Vec<u8>,
    ) -> Option<u64> {
        let mut hasher = self.0.build_hasher();
        out.clear();
        for value in values {
            if value.is_null() {
                return None;
            }
            state_codec::write(out, &value);
            hash(&value, &mut hasher);
        }
        Some(hasher.finish())
    }

    /// Returns the hash of an encoded key, or `None` if the key is malformed.
    pub(super) fn hash(&self, mut key: &[u8]) -> Option<u64> {
        let mut hasher = self.0.build_hasher();
        while !key.is_empty() {
            hash(&state_codec::read(&mut key)?, &mut hasher);
        }
        Some(hasher.finish())
    }
}

#[inline]
fn hash(value: &Value<'_>, hasher: &mut impl Hasher) {
    match value {
        Value::Null => {}
        Value::Boolean(value) => value.hash(hasher),
        Value::Integer(number) => hasher.write_i128((*number).into()),
        Value::Float(number) => hash_float(*number, hasher),
        Value::Decimal(number) => match number.to_whole() {
            Some(whole) => hasher.write_i128(whole),
            None => hash_float(value.to_float().unwrap_or_default(), hasher),
        },
        Value::Text(text) => match converted(text) {
            Some(value) => hash(&value, hasher),
            None => text.hash(hasher),
        },
        Value::Json(text) => text.hash(hasher),
        Value::Bytes(bytes) => bytes.hash(hasher),
        // A time equals its number of milliseconds.
        Value::Date(date) => hasher.write_i128(midnight(*date).timestamp_millis().into()),
        Value::Timestamp(time) => match time.timestamp_micros() {
            micros if micros % 1000 == 0 => hasher.write_i128((micros / 1000).into()),
            micros => hash_float(micros as f64 / 1e3, hasher),
        },
        Value::Time(time) => time.hash(hasher),
        Value::Interval(interval) => interval.length_micros().hash(hasher),
    }
}

fn hash_float(number: f64, hasher: &mut impl Hasher) {
    if number.fract() == 0.0 && number.abs() <= 1e38 {
        hasher.write_i128(number as i128);
    } else {
        hasher.write_u64(number.to_bits());
    }
}

/// The value that a string spells, for the spellings that are cheap to recognise.
///
/// `'7' = 7` is an error. Both have one hash, so that the join reports this common mistake.
#[inline]
fn converted(text: &str) -> Option<Value<'static>> {
    match text.as_bytes() {
        [b'0'..=b'9', _, _, _, b'-' | b'/', _, _, b'-' | b'/', _, _, ..] => Type::Timestamp.read(text).ok(),
        [b'0'..=b'2', _, b':', _, _] | [b'0'..=b'2', _, b':', _, _, b':', _, _] => Type::Time.read(text).ok(),
        [b'0'..=b'2', _, b':', _, _, b':', _, _, b'.', ..] => Type::Time.read(text).ok(),
        [b'0'..=b'9' | b'-', ..] => text.parse().ok().map(Value::Integer),
        _ => None,
    }
}

/// Compares two encoded keys with `=`.
///
/// # Errors
/// Two values cannot be compared, and all others are equal.
#[inline]
pub(super) fn are_equal(mut left: &[u8], mut right: &[u8]) -> Result<bool, Fault> {
    let mut outcome = Ok(true);
    if left == right {
        return outcome;
    }
    while let Some((left, right)) = state_codec::read(&mut left).zip(state_codec::read(&mut right)) {
        match left.is(&right) {
            Ok(true) => {}
            Ok(false) => return Ok(false),
            Err(why) => outcome = Err(why),
        }
    }
    outcome
}
