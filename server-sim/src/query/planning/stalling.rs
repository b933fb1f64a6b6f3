//! Keeps the work on a large statement from stalling the other tasks of its thread.

use hstream_query::engine::Context;
use tokio::runtime::{Handle, RuntimeFlavor};

const MAX_INLINE_BYTES: usize = 64 << 10;
const BYTES_PER_VALUE: usize = 8;

/// Binds a statement. See [`in_place`].
pub(crate) fn without_stalling<T>(text: &str, context: &Context, bind: impl FnOnce() -> T) -> T {
    let (sets, typed) =
        context.typed_parameters.as_ref().map_or((1, 0), |typed| (typed.sets.len(), typed.bytes()));
    // A row gets all columns of its target, however short its text is.
    let rows = text.matches('(').count() + sets + context.parameters.matches('[').count();
    let columns = context.schemas.values().map(|schema| schema.columns.len()).max().unwrap_or(0);
    in_place(
        (text.len() + context.parameters.len() + typed).max(rows.saturating_mul(columns * BYTES_PER_VALUE)),
        bind,
    )
}

/// Works on so many bytes. If they are many, the other tasks of this thread move elsewhere.
pub(crate) fn in_place<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    let has_threads =
        || Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if bytes > MAX_INLINE_BYTES && has_threads() { tokio::task::block_in_place(work) } else { work() }
}
