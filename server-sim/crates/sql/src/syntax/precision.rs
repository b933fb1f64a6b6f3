//! Finds the precisions to which PostgreSQL rounds. Our types accept them, and keep all digits.

use crate::values::declared::{ColumnType, Scalar};

pub(crate) const UNSUPPORTED: &str = "this precision is not supported, because the type would keep all digits: remove it, \
    and round values with a cast to TIMESTAMP(p), TIME(p) or REAL";

/// The number in a type such as `TIMESTAMP(0)` or `FLOAT(10)`, if it asks for fewer digits than the type has.
pub(crate) fn reduced_precision(data_type: &str) -> Option<u8> {
    let precision = data_type.split(['(', ')']).nth(1)?.trim().parse().ok()?;
    let full = match ColumnType::parse(data_type).ok()?.scalar {
        Scalar::Time | Scalar::Timestamp | Scalar::TimestampTz | Scalar::Interval => 6,
        // Up to 24 bits are a `real`.
        Scalar::Double => 25,
        _ => return None,
    };
    (precision < full).then_some(precision)
}
