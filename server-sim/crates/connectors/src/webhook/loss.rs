//! Keeps the last lost event of a webhook in the store, so that the owner can warn of one that another node has
//! refused.

use super::target::counter;
use crate::context::ConnectorContext;
use crate::definition::Definition;
use crate::status::time;
use hstream_store::{Expect, StoreError, now_ms};
use serde::{Deserialize, Serialize};

/// The server cannot see a repair, so the warning ends by itself.
const WARNING_MS: u64 = 24 * 3600 * 1000;

#[derive(Serialize, Deserialize)]
struct Loss {
    at_ms: u64,
    why: String,
}

fn key(definition: &Definition) -> String {
    format!("{}webhook-loss", definition.saved())
}

/// Counts a request whose body cannot be stored, however often it is repeated.
///
/// The sender may be unauthenticated, so the writes are throttled, and the time of the response does not depend on
/// them.
pub(super) fn report(context: &ConnectorContext, definition: &Definition, why: String) {
    let counter = counter(context, definition);
    counter.refused(&definition.name, why.clone());
    if counter.loss_writes.due().is_none() {
        return;
    }
    let meta = context.meta.clone();
    let key = key(definition);
    let value = serde_json::to_vec(&Loss { at_ms: now_ms(), why }).unwrap_or_default();
    tokio::spawn(async move {
        match meta.put(&key, value.into(), Expect::Any).await {
            Ok(_) => counter.loss_stored.notify_one(),
            Err(error) => tracing::debug!(%error, "cannot store the refusal of a webhook request"),
        }
    });
}

/// Returns the warning about a recent loss.
pub(super) async fn warning(
    context: &ConnectorContext,
    definition: &Definition,
) -> Result<Option<String>, StoreError> {
    let stored = context.meta.get(&key(definition)).await?;
    let loss = stored.and_then(|stored| serde_json::from_slice::<Loss>(&stored.value).ok());
    Ok(loss.filter(|loss| now_ms().saturating_sub(loss.at_ms) < WARNING_MS).map(|Loss { at_ms, why }| {
        format!("a request at {} was not stored, because {why}; remove the cause, and let the sender deliver it again", time(at_ms))
    }))
}
