//! Turns a TRUNCATE message into the records that empty the tables of a stream.

use super::checkpoint::target_streams;
use super::target::Target;
use crate::catalog::Catalog;
use crate::registry::ConnectorKind;
use crate::run::{Failure, Run};
use crate::task_log::Level;
use hstream_store::append_time::MAX_CLOCK_SKEW_MS;
use hstream_store::{FIRST_LSN, MetaMirror, MetaStore, StoreError, now_ms};
use hstream_task::DesiredState;
use std::sync::Arc;
use std::time::Duration;

/// The record at which a table removes all its rows.
pub(super) const RECORD: &[u8] = br#"{"_hstream_change":"truncate"}"#;

/// Finds the other sources that write a stream.
#[derive(Debug)]
pub(crate) struct OtherSources {
    pub meta: Arc<dyn MetaStore>,
    pub catalog: Arc<MetaMirror<Catalog>>,
}

impl OtherSources {
    async fn write(&self, own: &str, stream: &str) -> Result<bool, StoreError> {
        self.catalog.catch_up().await?;
        let definitions: Vec<_> = self.catalog.read().definitions().cloned().collect();
        for other in definitions {
            if other.kind != ConnectorKind::Source
                || other.name == own
                || other.intent.wanted == DesiredState::Deleted
            {
                continue;
            }
            let is_writer = match other.settings().map(|settings| settings.stream) {
                Ok(Some(exact)) => exact == stream,
                _ => target_streams(&*self.meta, &other.saved()).await?.iter().any(|target| target == stream),
            };
            if is_writer {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns whether a snapshot must first remove the rows of earlier records.
pub(super) async fn precedes_snapshot(
    run: &Run,
    others: &OtherSources,
    target: &Target,
) -> Result<bool, Failure> {
    let stream = &target.stream;
    if !target.has_records {
        let shards: Vec<_> = stream.shards.iter().map(|shard| shard.id).collect();
        run.records.catch_up(&shards).await?;
        // A stream whose records have expired does not count as empty, because its tables still have the rows.
        if shards.iter().all(|shard| run.records.tail(*shard).is_ok_and(|tail| tail < FIRST_LSN)) {
            return Ok(false);
        }
    }
    if !others.write(&run.name, &stream.name).await? {
        return Ok(true);
    }
    let text = format!(
        "another connector also writes stream {}, so the snapshot of {} did not remove earlier rows; rows that were \
         deleted before the snapshot may remain in its tables",
        stream.name, target.name
    );
    run.log.line(Level::WARN, &text);
    run.progress.note(text);
    Ok(false)
}

/// Waits until every new batch gets a later append time than `last_ms`, the time of a durable batch.
pub(super) async fn pass_append_time(last_ms: u64) {
    // The store may use its own clock, so wait at least one whole millisecond even if this clock is ahead.
    let ahead_ms = last_ms.saturating_sub(now_ms()).min(MAX_CLOCK_SKEW_MS);
    tokio::time::sleep(Duration::from_millis(ahead_ms + 2)).await;
}
