//! Implements `hstream-server lower-replicas`.

use crate::store::jetstream::{JetStreamOptions, lower_replicas};
use std::io::Write as _;

/// Removes the added replicas of all streams in `store`, and prints the outcome.
///
/// # Errors
/// A one-sentence message with the cause and the streams that were changed.
pub(crate) fn run(store: Option<&JetStreamOptions>) -> Result<(), String> {
    let store = store.ok_or("`lower-replicas` needs --store; a data directory has no replicas")?;
    let runtime = tokio::runtime::Runtime::new().map_err(|error| format!("cannot start threads: {error}"))?;
    let lowered = runtime.block_on(lower_replicas(store)).map_err(|error| error.to_string())?;
    let outcome = if lowered.is_empty() {
        "no NATS stream has more replicas than it was created with".to_owned()
    } else {
        format!("replicas were removed from {}", Vec::from_iter(lowered).join(", "))
    };
    // The change is complete even if the output is closed.
    let _ = writeln!(std::io::stdout(), "done: {outcome}");
    Ok(())
}
