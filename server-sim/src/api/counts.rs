//! Counts that were negative in the client's program.
//!
//! Languages without unsigned numbers send -1 as 4294967295. Here it is refused wherever it would be taken for a real count
//! that stays. Where a huge number only means "as many as there are", as in reads, it still does.

use crate::error::{Class, Result, ServerError};
use hstreamdb_proto::api as wire;

/// The number as it was before it was sent.
pub(super) fn as_signed(count: u32) -> i32 {
    count.cast_signed()
}

/// Refuses a negative count.
///
/// # Errors
/// `class`, with the name of the field and the number.
pub(super) fn check(class: Class, field: &str, count: i32) -> Result<()> {
    if count < 0 {
        return Err(ServerError::new(class, format!("{field} is {count}; it cannot be negative")));
    }
    Ok(())
}

/// Checks what a new subscription counts.
///
/// # Errors
/// [`Class::InvalidRequest`] for a negative number.
pub(super) fn check_subscription(subscription: &wire::Subscription) -> Result<()> {
    check(Class::InvalidRequest, "ackTimeoutSeconds", subscription.ack_timeout_seconds)?;
    check(Class::InvalidRequest, "maxUnackedRecords", subscription.max_unacked_records)
}
