//! Rejects counts that were negative in the client program.
//!
//! Languages without unsigned integers send -1 as 4294967295. The server rejects such a value wherever it
//! would be stored as a real count. Where a huge number only means "no limit", as in reads, it is accepted.

use crate::error::{Class, Result, ServerError};
use hstreamdb_proto::api as wire;

/// Recovers the signed value that the client passed.
pub(crate) fn as_signed(count: u32) -> i32 {
    count.cast_signed()
}

/// Rejects a negative count.
///
/// # Errors
/// `class`, with the field name and the value.
pub(crate) fn check(class: Class, field: &str, count: i32) -> Result<()> {
    if count < 0 {
        return Err(ServerError::new(class, format!("{field} is {count}; it cannot be negative")));
    }
    Ok(())
}

/// Validates the counts of a new subscription.
///
/// # Errors
/// [`Class::InvalidRequest`] for a negative number.
pub(crate) fn check_subscription(subscription: &wire::Subscription) -> Result<()> {
    check(Class::InvalidRequest, "ackTimeoutSeconds", subscription.ack_timeout_seconds)?;
    check(Class::InvalidRequest, "maxUnackedRecords", subscription.max_unacked_records)
}
