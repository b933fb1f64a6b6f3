//! Handles connectors from a restored backup, whose other system has not been restored.
//!
//! A restored connector has the id of the original, and so the same replication slot. The server cannot know whether
//! the original still runs. The source therefore stops until a user resumes it.
//!
//! The table of a view's sink may have rows that the restored view has never had, so the sink replaces all rows. A
//! mirror waits until its source has caught up.

use super::definition::{DEFINITIONS, Definition};
use super::registry::ConnectorKind;
use super::run::Failure;
use super::sink::{mark_restored, request_reset};
use hstream_store::id_jumps::PREFIX as RESTORES;
use hstream_store::{Expect, MetaStore, StoreError};
use hstream_task::{CheckpointStore, DesiredState, checkpoint};
use serde::{Deserialize, Serialize};

/// Checkpoint key of the [`Mark`].
const KEY: &str = "restore";
/// Gives the choices for a restored source.
pub(super) const WARNING: &str = "it was restored from a backup, and shares what it has in the source system, such as a \
    replication slot, with the original connector; if the original is gone, resume this one; otherwise set \"cleanup\" to \
    false and delete this one";
/// The warning of a restore, and of the first start after it.
pub const RESTORED_SINKS: &str = "any restored sink writes to its destination as soon as the server starts, and can replace newer \
    rows there, except for a mirror, which waits until its source has caught up; \
    to prevent that, start with --pause-connectors, or with --copy-name if the original server still runs";
/// Metadata key of the last restore after which a node has started.
const STARTED: &str = "started-after-restore";

/// The restores that a connector knows. Each is named by its last metadata key, and an empty name means none.
#[derive(Debug, Serialize, Deserialize)]
struct Mark {
    /// The last restore after which the connector may run.
    accepted: String,
    /// The restore that release 0.9 accepts when a user resumes the connector.
    reported: String,
}

impl Mark {
    async fn load(saved: &CheckpointStore) -> Result<Option<Mark>, StoreError> {
        let unreadable =
            |error| StoreError::Corrupt(format!("the restore mark of a connector cannot be read: {error}"));
        saved.get(KEY).await?.map(|value| serde_json::from_slice(&value).map_err(unreadable)).transpose()
    }

    async fn save(&self, saved: &CheckpointStore) -> Result<(), StoreError> {
        let value = serde_json::to_vec(self).map_err(|error| StoreError::Io(error.to_string()))?;
        saved.put(vec![(KEY.to_owned(), value.into())]).await
    }
}

/// Checks that the store has not been restored since the source's first run, or that a user has accepted that.
///
/// # Errors
/// A permanent failure with the user's choices, or an error of the store.
pub(super) async fn check(meta: &dyn MetaStore, saved: &CheckpointStore) -> Result<(), Failure> {
    let last = last_restore(meta).await?;
    match Mark::load(saved).await? {
        None => Ok(Mark { accepted: last.clone(), reported: last }.save(saved).await?),
        Some(mark) if mark.accepted == last => Ok(()),
        Some(mark) => {
            Mark { reported: last, ..mark }.save(saved).await?;
            Err(Failure::lasting(WARNING))
        }
    }
}

/// Returns whether the source with the checkpoint prefix `task` has a restore that no user has accepted. Works on any
/// node. Returns false if the store fails.
pub(super) async fn is_pending(meta: &dyn MetaStore, task: &str) -> bool {
    let stored = checkpoint::list(meta, task, KEY).await.unwrap_or_default();
    let mark = stored.first().and_then(|(_, value)| serde_json::from_slice::<Mark>(value).ok());
    mark.zip(last_restore(meta).await.ok()).is_some_and(|(mark, last)| mark.accepted != last)
}

/// Lets the connector run after all restores so far.
pub(super) async fn accept(meta: &dyn MetaStore, saved: &CheckpointStore) -> Result<(), StoreError> {
    let last = last_restore(meta).await?;
    Mark { accepted: last.clone(), reported: last }.save(saved).await
}

/// Returns whether the store has a restore that the connector has not accepted, also from before its first run.
pub(super) async fn is_unknown(meta: &dyn MetaStore, saved: &CheckpointStore) -> Result<bool, StoreError> {
    let last = last_restore(meta).await?;
    let accepted = Mark::load(saved).await?.map(|mark| mark.accepted).unwrap_or_default();
    Ok(accepted != last)
}

/// Returns whether the store was restored since the last run of a view's sink.
pub(super) async fn is_new(meta: &dyn MetaStore, saved: &CheckpointStore) -> Result<bool, StoreError> {
    let last = last_restore(meta).await?;
    Ok(Mark::load(saved).await?.is_some_and(|mark| mark.accepted != last))
}

/// Handles a restore since the last run of a view's sink: requests a reset if `resets` is set, and otherwise a warning.
pub(super) async fn check_view_sink(
    meta: &dyn MetaStore,
    saved: &CheckpointStore,
    streams: &[String],
    resets: bool,
) -> Result<(), StoreError> {
    let last = last_restore(meta).await?;
    if let Some(mark) = Mark::load(saved).await? {
        if mark.accepted == last {
            return Ok(());
        }
        for stream in streams {
            match resets {
                true => request_reset(saved, stream).await?,
                false => mark_restored(saved, stream).await?,
            }
        }
    }
    Mark { accepted: last.clone(), reported: last }.save(saved).await
}

/// Logs a warning for each sink that is about to run, at the first start after a restore.
pub(super) async fn warn_of_sinks(meta: &dyn MetaStore) -> Result<(), StoreError> {
    let last = last_restore(meta).await?;
    if last.is_empty() || meta.get(STARTED).await?.is_some_and(|known| known.value == last) {
        return Ok(());
    }
    for (key, found) in meta.list(DEFINITIONS).await? {
        if let Ok(sink) = Definition::decode(&key, &found.value)
            && sink.kind == ConnectorKind::Sink
            && sink.intent.wanted == DesiredState::Running
        {
            tracing::warn!(connector = sink.name, "{RESTORED_SINKS}");
        }
    }
    meta.put(STARTED, last.into(), Expect::Any).await.map(drop)
}

async fn last_restore(meta: &dyn MetaStore) -> Result<String, StoreError> {
    Ok(meta.list(RESTORES).await?.into_iter().map(|(key, _)| key).max().unwrap_or_default())
}
