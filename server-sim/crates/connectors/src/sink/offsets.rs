//! Where a stream goes on: the offsets that destinations have confirmed, kept for the next run.

use super::pending_states::{Offsets, PendingStates, ShardOffset, StreamProgress};
use crate::run::Failure;
use crate::settings::{Begin, Settings};
use bytes::Bytes;
use hstream_store::{LogStore, ReadLimits, StoreError};
use hstream_streams::stream::{Stream, Streams};
use hstream_task::{CheckpointStore, Progress};
use parking_lot::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;

/// Time between two writes. Destinations may confirm a thousand times a second.
const SAVE_INTERVAL: Duration = Duration::from_millis(100);
const ONE_BATCH: ReadLimits = ReadLimits { max_batches: 1, max_bytes: 1 };

pub(super) fn key(stream: &str) -> String {
    format!("offsets/{stream}")
}

/// Keeps where the streams of a new connector end now, if it is to begin there. To be called before its creation is answered:
/// what is appended from then on belongs to it, whenever its first run begins. Streams that have an offset keep it, and one that
/// does not exist yet will be delivered as a whole.
///
/// # Errors
/// What the stores report.
pub async fn begin(
    saved: &CheckpointStore,
    log: &dyn LogStore,
    streams: &Streams,
    settings: &Settings,
) -> Result<(), Failure> {
    if settings.from == Begin::Earliest {
        return Ok(());
    }
    for name in &settings.streams {
        if saved.get(&key(name)).await?.is_some() {
            continue;
        }
        let stream = streams.find(name).await.map_err(|error| Failure::passing(error.to_string()))?;
        let offsets = match stream {
            Some(stream) => ends(log, &stream).await?,
            None => Offsets::new(),
        };
        saved.put(change(name, &offsets)).await?;
    }
    Ok(())
}

async fn ends(log: &dyn LogStore, stream: &Stream) -> Result<Offsets, StoreError> {
    let shards: Vec<_> = stream.shards.iter().map(|shard| shard.id).collect();
    log.catch_up(&shards).await?;
    shards
        .into_iter()
        .map(|shard| Ok((shard, ShardOffset { lsn: log.tail(shard)?, index: 0, whole: true, latest_ms: 0 })))
        .collect()
}

/// Reads how far a stream was delivered; shards without an offset begin with their first record.
///
/// # Errors
/// What the store reports.
pub(super) async fn load(
    saved: &CheckpointStore,
    log: &dyn LogStore,
    stream: &Stream,
) -> Result<Offsets, Failure> {
    let Some(stored) = saved.get(&key(&stream.name)).await? else { return Ok(Offsets::new()) };
    let mut offsets: Offsets = serde_json::from_slice(&stored).map_err(|error| {
        Failure::lasting(format!(
            "the offsets that were kept of stream {:?} cannot be read: {error}",
            stream.name
        ))
    })?;
    // A stream of the same name may have been deleted. Its shards never come back.
    offsets.retain(|shard, _| stream.shard(*shard).is_some());
    for (shard, reached) in offsets.iter_mut().filter(|(_, reached)| reached.latest_ms == 0) {
        // Release 0.6 did not keep it. Its times never stepped back: the last one was the highest.
        let chunk = log.read(*shard, reached.lsn, ONE_BATCH).await?;
        let last = chunk.batches.first().filter(|batch| batch.lsn == reached.lsn);
        reached.latest_ms = last.map_or(0, |batch| batch.time_ms);
    }
    Ok(offsets)
}

/// What is saved of a stream.
fn change(stream: &str, offsets: &Offsets) -> Vec<(String, Bytes)> {
    // Keys are numbers, so it always has a JSON text.
    vec![(key(stream), serde_json::to_vec(offsets).unwrap_or_default().into())]
}

/// The ledger of a stream, written down as it moves.
#[derive(Debug)]
pub(super) struct Confirmed {
    pending_states: Mutex<PendingStates>,
    moved: Notify,
}

impl Confirmed {
    pub fn new(pending_states: PendingStates) -> Confirmed {
        Confirmed { pending_states: Mutex::new(pending_states), moved: Notify::new() }
    }

    pub fn pending_states(&self) -> MutexGuard<'_, PendingStates> {
        self.pending_states.lock()
    }

    /// The ledger has moved.
    pub fn notify(&self) {
        self.moved.notify_one();
    }

    /// Writes offsets as they move, until `end` resolves and the last ones are written.
    ///
    /// # Errors
    /// The offsets cannot be written: another node owns the connector, or the store fails for a minute.
    pub async fn keep(
        &self,
        saved: &CheckpointStore,
        stream: &Stream,
        progress: &Progress,
        end: impl Future<Output = ()>,
    ) -> Result<(), Failure> {
        tokio::pin!(end);
        loop {
            let ends = tokio::select! {
                () = &mut end => true,
                () = self.moved.notified() => false,
            };
            self.save(saved, stream, progress).await?;
            if ends {
                return Ok(());
            }
            tokio::select! {
                () = &mut end => return self.save(saved, stream, progress).await,
                () = sleep(SAVE_INTERVAL) => {}
            }
        }
    }

    async fn save(
        &self,
        saved: &CheckpointStore,
        stream: &Stream,
        progress: &Progress,
    ) -> Result<(), Failure> {
        let (offsets, moved): (Offsets, StreamProgress) = {
            let mut pending_states = self.pending_states();
            (pending_states.offsets().clone(), pending_states.take_unsaved())
        };
        if moved.is_empty() {
            return Ok(());
        }
        saved.put_with_retry(change(&stream.name, &offsets)).await?;
        for (shard, moved) in moved {
            let last = moved.to.record(shard);
            progress.confirmed(&stream.name, &last, moved.amount.records, moved.amount.bytes);
        }
        Ok(())
    }
}
