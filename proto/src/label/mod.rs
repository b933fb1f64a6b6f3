//! Type labels: the single-field objects, such as `{"$numberLong": "7"}`, in which records carry SQL values.
//!
//! A protobuf `Struct` has only doubles, strings and booleans. Queries therefore label their other values. This module
//! converts labelled values to plain JSON and to a typed [`SqlValue`].
//!
//! | label | plain JSON | typed |
//! | --- | --- | --- |
//! | `$numberLong` | number | [`SqlValue::Integer`] |
//! | `$numberDouble` | number; a string for NaN and infinities | [`SqlValue::Float`] |
//! | `$numberDecimal` | number if that is exact, otherwise a string | [`SqlValue::Decimal`] |
//! | `$date`, `$time`, `$timestamp`, `$interval` | ISO 8601 string | the variant of that name |
//! | `$binary` | Base64 string | [`SqlValue::Bytes`] |
//!
//! An object that only resembles a label, such as `{"$numberLong": 7}` or `{"$time": "noon"}`, stays an object.
//! `tests/conformance/vectors/labels.json` has the cases that every reader is tested with.

mod encoded;
mod interval;
#[doc(hidden)]
pub mod name;
mod parsed;
mod plain;
#[cfg(test)]
mod tests;
pub(crate) mod time_text;
mod value;

pub use chrono;
pub use encoded::Malformed;
pub use interval::{Interval, ParseIntervalError};
#[doc(hidden)]
pub use parsed::{Label, MAX_PLAIN_INTEGER};
pub use plain::{PlainRow, PlainStruct, json_row, plain, plain_row};
pub use value::{SqlValue, TypedRow, typed_row};

/// Returns whether JSON text or an encoded `Struct` may contain a label. `false` means that it has none.
pub fn has_label(text: &[u8]) -> bool {
    // JSON text can also spell the dollar sign as an escape.
    memchr::memchr(b'$', text).is_some() || memchr::memmem::find(text, br"\u0024").is_some()
}
