//! The field names of type labels. Internal to this repository's crates: it can change in any release.

/// An `INTEGER`.
pub const INTEGER: &str = "$numberLong";
/// A `FLOAT`.
pub const FLOAT: &str = "$numberDouble";
/// A `DECIMAL`.
pub const DECIMAL: &str = "$numberDecimal";
/// A `DATE`.
pub const DATE: &str = "$date";
/// A `TIME`.
pub const TIME: &str = "$time";
/// A `TIMESTAMP`.
pub const TIMESTAMP: &str = "$timestamp";
/// An `INTERVAL`.
pub const INTERVAL: &str = "$interval";
/// A `BYTEA`. Its value is an object with the fields [`BASE64`] and, optionally, [`SUBTYPE`].
pub const BINARY: &str = "$binary";

/// The names of all labels.
pub const ALL: [&str; 8] = [INTEGER, FLOAT, DECIMAL, DATE, TIME, TIMESTAMP, INTERVAL, BINARY];

/// The field of a `$binary` label that has the content.
pub const BASE64: &str = "base64";
/// The field of a `$binary` label that MongoDB's extended JSON requires. Readers ignore its text.
pub const SUBTYPE: &str = "subType";
