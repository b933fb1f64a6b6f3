//! Resets the streams of a sink. Each reset begins a new generation, which is delivered from the earliest record.
//!
//! A reset is only requested at first. The next run carries it out, and repeats that after a crash.

use super::offsets;
use crate::run::{Failure, Run};
use crate::source_schemas::SourceSchemas;
use bytes::Bytes;
use hstream_store::{MetaStore, StoreError};
use hstream_task::{Activity, CheckpointStore, checkpoint};
use serde::{Deserialize, Serialize};

const PREFIX: &str = "generation/";

/// The stored generation of one stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Generation {
    /// The number of completed resets.
    pub resets: u64,
    pub is_reset_due: bool,
    /// The destination's name for its table, which changes if the table is recreated.
    pub target: Option<String>,
    /// Whether changes were removed before the destination got them.
    pub has_gap: bool,
    /// Whether the destination may have changes that a restore has undone.
    pub is_restored: bool,
    /// Changes when the destination's database may have lost transactions.
    pub timeline: Option<String>,
    /// Whether the destination has stored a position of this generation.
    pub has_position: bool,
    /// Whether the rows of the table are the sink's own.
    pub owns_rows: bool,
    /// Whether the destination has committed a part of a snapshot.
    pub is_copying: bool,
    /// The reason why the table may differ from the stream, with the remedy.
    pub defect: Option<String>,
}

impl Generation {
    /// # Errors
    /// An error of the store.
    pub async fn load(saved: &CheckpointStore, stream: &str) -> Result<Generation, StoreError> {
        let Some(stored) = saved.get(&format!("{PREFIX}{stream}")).await? else {
            return Ok(Generation::default());
        };
        serde_json::from_slice(&stored)
            .map_err(|error| StoreError::Io(format!("the generation of stream {stream:?}: {error}")))
    }

    /// # Errors
    /// An error of the store.
    pub async fn save(&self, saved: &CheckpointStore, stream: &str) -> Result<(), StoreError> {
        let encoded = serde_json::to_vec(self).map_err(|error| StoreError::Io(error.to_string()))?;
        saved.put_with_retry(vec![(format!("{PREFIX}{stream}"), encoded.into())]).await
    }

    /// The `generation_id` of the catalog.
    pub fn id(&self) -> u64 {
        self.resets + 1
    }
}

/// Makes the next run deliver a stream from the beginning. No other run may be in progress.
///
/// # Errors
/// An error of the store.
pub(crate) async fn request_reset(saved: &CheckpointStore, stream: &str) -> Result<(), StoreError> {
    Generation { is_reset_due: true, ..Generation::load(saved, stream).await? }.save(saved, stream).await
}

/// Makes the sink of a view warn about a restore until it is reset. No run may be in progress.
///
/// # Errors
/// An error of the store.
pub(crate) async fn mark_restored(saved: &CheckpointStore, stream: &str) -> Result<(), StoreError> {
    Generation { is_restored: true, ..Generation::load(saved, stream).await? }.save(saved, stream).await
}

/// Carries out a requested reset, and returns the current generation. The sink of a view gets a new feed, and forgets
/// the checkpoints in `of_view`.
///
/// # Errors
/// The feed cannot be created, or the store fails.
pub(super) async fn begin(
    run: &Run,
    sources: Option<&SourceSchemas>,
    stream: &str,
    of_view: &[String],
) -> Result<Generation, Failure> {
    let last = Generation::load(&run.saved, stream).await?;
    if !last.is_reset_due {
        return Ok(last);
    }
    let mut cleared =
        vec![offsets::key(if run.settings.source.is_some() { offsets::ALL_STREAMS } else { stream })];
    if let Some(sources) = sources.filter(|_| run.settings.view.is_some()) {
        sources.context.renew_feed(&sources.definition).await?;
        cleared.extend_from_slice(of_view);
    }
    run.saved.put(cleared.into_iter().map(|key| (key, Bytes::from_static(b"{}"))).collect()).await?;
    let next = Generation { resets: last.resets + 1, ..Generation::default() };
    next.save(&run.saved, stream).await?;
    // The notes of earlier runs, such as those about missing records, no longer apply.
    let name = format!("{stream:?}");
    let is_outdated = |note: &String| run.settings.streams.len() == 1 || note.contains(&name);
    run.progress.begin(Activity::Running, |status| status.notes.retain(|note| !is_outdated(note)));
    Ok(next)
}

/// Returns the streams that the next run of the sink with the key prefix `task` resets.
///
/// # Errors
/// An error of the store.
pub(super) async fn due_resets(meta: &dyn MetaStore, task: &str) -> Result<Vec<String>, StoreError> {
    let mut stored = checkpoint::list(meta, task, PREFIX).await?;
    stored.retain(|(_, text)| serde_json::from_slice::<Generation>(text).is_ok_and(|one| one.is_reset_due));
    Ok(stored.iter().filter_map(|(key, _)| key.strip_prefix(PREFIX).map(str::to_owned)).collect())
}

/// Warns if the sink of a view, whose key prefix is `task`, has missed changes or was restored. Returns `None` if the
/// store fails.
pub(crate) async fn gap_warning(meta: &dyn MetaStore, task: &str, view: &str) -> Option<String> {
    let (_, stored) = checkpoint::list(meta, task, PREFIX).await.ok()?.pop()?;
    let generation: Generation = serde_json::from_slice(&stored).ok()?;
    let cause = if generation.has_gap {
        format!(
            "changes of view {view} were removed before they were exported, so the export differs from it"
        )
    } else if generation.is_restored {
        format!("view {view} was restored from a backup, so the export may have rows that it no longer has")
    } else {
        return None;
    };
    (!generation.is_reset_due).then(|| format!("{cause}; reset the sink"))
}
