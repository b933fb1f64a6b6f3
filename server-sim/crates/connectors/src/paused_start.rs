//! Pauses connectors before a node starts: those of a new named copy, or all of them for `--pause-connectors`.
//!
//! The pause is an ordinary one in the stored definition, so every node obeys it, whatever its flags and its release.

use super::definition::{DEFINITIONS, Definition, PauseReason};
use super::registry::ConnectorKind;
use super::restored;
use hstream_store::{Expect, MetaStore, StoreError, StoreId, Versioned, concurrently};
use hstream_task::DesiredState;
use std::sync::atomic::{AtomicBool, Ordering};

/// Set by `--pause-connectors`, for the whole process.
static PAUSES_ALL: AtomicBool = AtomicBool::new(false);

const BY_FLAG: &str = "--pause-connectors has paused it; resume it to continue";
const COPIED_SINK: &str = "--copy-name has paused it, because it writes to the same place as the sink of the original \
    server; change its destination before you resume it, or delete it";
const COPIED_SOURCE: &str = "--copy-name has paused it, because it shares its place in the source system, such as a \
    replication slot, with the connector of the original server; if the original is gone, resume this one; otherwise set \
    \"cleanup\" to false and delete this one";

/// Makes the nodes that this process starts from now on pause all connectors.
pub fn pause_all_at_start() {
    PAUSES_ALL.store(true, Ordering::Relaxed);
}

/// Pauses the connectors that must not start, and warns of the other restored sinks. Call it before
/// [`StoreId::for_clients`] stores `copy_name`, so that a start which crashes in between is still the copy's first.
///
/// # Errors
/// An error of the store. Some connectors may be paused, and the call can be repeated.
pub async fn pause_before_start(meta: &dyn MetaStore, copy_name: Option<&str>) -> Result<(), StoreError> {
    let pauses_all = PAUSES_ALL.load(Ordering::Relaxed);
    let mut is_done = !pauses_all && copy_name.is_none();
    while !is_done {
        // The list precedes the check. If a faster node starts the copy and a user resumes a sink, its version is
        // outdated.
        let stored = meta.list(DEFINITIONS).await?;
        let is_new_copy = match copy_name {
            Some(name) => StoreId::is_new_copy(meta, name).await?,
            None => false,
        };
        let pauses = stored.into_iter().map(|(key, found)| pause(meta, key, found, is_new_copy, pauses_all));
        is_done = !concurrently::try_all(pauses).await?.contains(&false);
    }
    if let Err(error) = restored::warn_of_sinks(meta).await {
        tracing::debug!(%error, "cannot check for restored sinks");
    }
    Ok(())
}

/// Pauses one connector if it needs that. Returns `false` if another node has changed its definition.
async fn pause(
    meta: &dyn MetaStore,
    key: String,
    found: Versioned,
    is_new_copy: bool,
    pauses_all: bool,
) -> Result<bool, StoreError> {
    // This release does not run a definition that it cannot read.
    let Ok(mut definition) = Definition::decode(&key, &found.value) else { return Ok(true) };
    definition.paused_by = Some(match definition.intent.wanted {
        DesiredState::Deleted => return Ok(true),
        // One that is already paused needs the reason too, because its deletion could drop the original's slot.
        _ if is_new_copy && definition.affects_original() && !definition.is_paused_copy() => {
            PauseReason::Copy
        }
        DesiredState::Running if pauses_all => PauseReason::Flag,
        _ => return Ok(true),
    });
    definition.intent.want(DesiredState::Paused);
    match meta.put(&key, definition.encode()?, Expect::Version(found.version)).await {
        Ok(_) => {
            let note = definition.pause_note().unwrap_or_default();
            tracing::warn!(connector = definition.name, "a connector does not start: {note}");
            Ok(true)
        }
        Err(StoreError::Conflict { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

impl Definition {
    /// Returns whether a copy of this connector would change the original's destination, slot or replica connection.
    fn affects_original(&self) -> bool {
        self.kind == ConnectorKind::Sink || self.extension.cleanup || self.extension.confirmations
    }

    /// Returns whether the connector came from the original of a named copy, and has not been resumed since.
    pub(super) fn is_paused_copy(&self) -> bool {
        self.intent.wanted == DesiredState::Paused && self.paused_by == Some(PauseReason::Copy)
    }

    /// Explains a pause that no user has requested.
    pub(super) fn pause_note(&self) -> Option<&'static str> {
        // A node of an earlier release resumes a connector without removing the reason.
        let reason = self.paused_by.filter(|_| self.intent.wanted == DesiredState::Paused)?;
        Some(match (reason, self.kind) {
            (PauseReason::Flag, _) => BY_FLAG,
            (PauseReason::Copy, ConnectorKind::Sink) => COPIED_SINK,
            (PauseReason::Copy, ConnectorKind::Source) => COPIED_SOURCE,
        })
    }
}
