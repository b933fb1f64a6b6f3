//! Computes the result of a view read in bounded steps.

use super::MAX_STEP_TIME;
use super::threads::run_step;
use crate::engine::RowSet;
use crate::failure::Failure;
use std::time::Instant;

/// A read does this much work on its caller's thread, so a read by key waits for no other statement.
const INLINE_BYTES: usize = 16 << 10;
/// The work between two looks at the clock.
const SLICE_BYTES: usize = 128 << 10;

/// Runs one step of a read. Returns the read, and whether its next page is [ready](RowSet::advance).
///
/// # Errors
/// [`Failure::Engine`].
pub async fn advance_read(
    mut rows: Box<dyn RowSet>,
    page_bytes: usize,
) -> Result<(Box<dyn RowSet>, bool), Failure> {
    // After its last row, a read sorts or emits all that it holds.
    let is_short = rows.held_bytes() <= INLINE_BYTES || rows.unread_rows().is_none();
    if is_short && rows.advance(INLINE_BYTES, page_bytes)? {
        return Ok((rows, true));
    }
    let step = move || {
        let began = Instant::now();
        loop {
            let is_ready = rows.advance(SLICE_BYTES, page_bytes)?;
            if is_ready || began.elapsed() >= MAX_STEP_TIME {
                return Ok((rows, is_ready));
            }
        }
    };
    run_step(step).await?
}
