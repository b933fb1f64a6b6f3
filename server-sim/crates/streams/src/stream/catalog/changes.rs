//! Changes the retention and the replicas of existing streams, and reports their size.
//!
//! A change of the retention is written to the catalog and then to the log. If a node fails in between, the
//! maintenance task of any node completes the change.

use super::super::index::{Altered, Entry, Named, encode, live_key};
use super::super::{Stream, size_limit};
use super::holding::HELD_REVISION;
use super::{MAX_ATTEMPTS, Streams, contended, not_found, shard_ids};
use crate::error::{Class, Result, ServerError};
use hstream_store::{Expect, RECLAIM_TIMEOUT, ShardId, StoreError, concurrently};
use std::collections::HashSet;
use std::sync::Arc;
use tokio::time::timeout;
use tonic::Code;

/// New limits of a stream. `None` leaves a limit unchanged, and 0 removes it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RetentionChange {
    /// The age at which records are removed, in seconds.
    pub backlog_secs: Option<u32>,
    /// The size above which the oldest records are removed.
    pub retention_bytes: Option<u64>,
}

/// A stream after a change of its retention.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct AlteredStream {
    /// The stream.
    pub stream: Arc<Stream>,
    /// The size limit; 0 is unlimited.
    pub retention_bytes: u64,
    /// The shorter retention that stored records keep, in seconds, if the change applies only to new records.
    pub earlier_secs: Option<u32>,
    /// Whether a limit was lowered while records may be scheduled.
    affects_schedule: bool,
}

impl AlteredStream {
    /// Returns a message for the user if the change applies only to new records, or can remove scheduled ones.
    pub fn notice(&self) -> Option<String> {
        let earlier = self.earlier_secs.map(|secs| {
            format!(
                "The longer retention applies only to new records. On NATS, stored records keep the earlier retention and may be \
                 deleted after {secs} seconds, although some remain longer. To keep them, copy them to another stream."
            )
        });
        let scheduled = self.affects_schedule.then_some(
            "The stream may have scheduled records. The lower limit can remove them before they are due, unless their \
             subscription holds its records. The subscription's status counts them.",
        );
        earlier.into_iter().chain(scheduled.map(str::to_owned)).reduce(|one, other| format!("{one} {other}"))
    }
}

/// The size of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamStorage {
    /// Size of the readable batches as they were appended, for one replica.
    pub bytes: u64,
    /// Number of readable records.
    pub records: u64,
    /// Whether `bytes` and `records` are estimates.
    pub is_estimate: bool,
    /// The size limit; 0 is unlimited.
    pub retention_bytes: u64,
}

/// Returns the retention that a stream's shards should have, and its revision.
pub(super) fn shard_retention(named: &Named) -> (u32, u64) {
    match named.altered.unwrap_or_default() {
        Altered { held: Some(_), .. } => (0, HELD_REVISION),
        Altered { revision, .. } => (named.stream.backlog_secs, revision),
    }
}

/// The error of a change that is in the catalog and has not reached the log.
fn unfinished(name: &str, cause: &ServerError) -> ServerError {
    let text = format!(
        "the new limits of stream {name} are stored, and take effect as soon as the store accepts them: {cause}; \
         repeat the call to confirm that"
    );
    ServerError::plain(Code::Unavailable, text)
}

/// The error of additional replicas that do not fit.
fn no_space(wanted: u32, reason: &str) -> ServerError {
    let text = format!(
        "raising the replica count to {wanted} does not fit, and nothing was changed: {reason}; trim or delete streams, raise \
         that limit, or name one stream"
    );
    ServerError::plain(Code::FailedPrecondition, text)
}

impl Streams {
    /// Changes the retention of a stream. The change is durable on return.
    ///
    /// `check_extension` decides whether records may be kept longer than before.
    ///
    /// # Errors
    /// [`Class::StreamNotFound`], the error of `check_extension`, or any store error. After a store error, the change
    /// may have been applied.
    pub async fn alter(
        &self,
        name: &str,
        change: RetentionChange,
        check_extension: impl Fn() -> Result<()> + Sync,
    ) -> Result<AlteredStream> {
        self.alter_with_window(name, change, None, check_extension).await
    }

    /// Like [`Streams::alter`], and sets the idempotency window in the same write.
    ///
    /// # Errors
    /// Also fails if the window is out of range, or a node does not support it.
    pub async fn alter_with_window(
        &self,
        name: &str,
        change: RetentionChange,
        window_secs: Option<u32>,
        check_extension: impl Fn() -> Result<()> + Sync,
    ) -> Result<AlteredStream> {
        let is_lower = |new: Option<u64>, old: u64| new.is_some_and(|new| new > 0 && (old == 0 || new < old));
        let affects_schedule = self.by_name(name).is_some_and(|old| {
            self.scheduled_until_ms(old.id).is_some_and(|until_ms| until_ms > (self.clock)())
                && (is_lower(change.backlog_secs.map(u64::from), old.backlog_secs.into())
                    || is_lower(change.retention_bytes, self.retention_bytes(&old)))
        });
        let named = self.store_change(name, change, window_secs, check_extension).await?;
        let earlier_secs = match change.backlog_secs {
            Some(_) => self.apply_retention(&named).await.map_err(|error| unfinished(name, &error))?,
            None => None,
        };
        // The maintenance task does what this leaves undone.
        let _ = timeout(RECLAIM_TIMEOUT, self.enforce_size(&named.stream, None)).await;
        let Altered { retention_bytes, held, .. } = named.altered.unwrap_or_default();
        if held.is_some() {
            let _ = timeout(RECLAIM_TIMEOUT, self.enforce_age(&named.stream)).await;
        }
        Ok(AlteredStream { stream: named.stream, retention_bytes, earlier_secs, affects_schedule })
    }

    /// Writes a change to the catalog.
    pub(super) async fn store_change(
        &self,
        name: &str,
        change: RetentionChange,
        window_secs: Option<u32>,
        check_extension: impl Fn() -> Result<()> + Sync,
    ) -> Result<Named> {
        let named = self.update(name, |entry| {
            let old = entry.stream.backlog_secs;
            let before = entry.altered.unwrap_or_default();
            let new = change.backlog_secs.unwrap_or(old);
            if old > 0 && (new == 0 || new > old) {
                check_extension()?;
            }
            let idempotency_window_secs = window_secs.or(before.idempotency_window_secs);
            if window_secs.is_some() || (new > 0 && new != old && idempotency_window_secs > Some(new)) {
                self.check_window(idempotency_window_secs, new)?;
            }
            entry.stream.backlog_secs = new;
            // An earlier release drops the revision when it rewrites the entry. The clock keeps the next one higher.
            let revision = before.revision.saturating_add(1).max((self.clock)());
            let retention_bytes = change.retention_bytes.unwrap_or(before.retention_bytes);
            entry.altered = Some(Altered { revision, retention_bytes, idempotency_window_secs, ..before });
            Ok(())
        });
        named.await
    }

    /// Rewrites the entry of a live stream with compare-and-set.
    pub(super) async fn update(
        &self,
        name: &str,
        change: impl Fn(&mut Entry) -> Result<()>,
    ) -> Result<Named> {
        let _guard = self.lock_name(name).await;
        for _ in 0..MAX_ATTEMPTS {
            let named = self.entry(name).await?.filter(|named| named.stage.is_named());
            let Named { stream, stage, altered, schema, version } = named.ok_or_else(|| not_found(name))?;
            let mut entry = Entry { stream: (*stream).clone(), stage, altered, schema };
            change(&mut entry)?;
            match self.index.put(&live_key(name), encode(&entry)?, Expect::Version(version)).await {
                Ok(version) => {
                    return Ok(Named {
                        stream: Arc::new(entry.stream),
                        stage,
                        altered: entry.altered,
                        schema: entry.schema,
                        version,
                    });
                }
                Err(StoreError::Conflict { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(contended(name))
    }

    /// Gives the stream's shards the retention of its entry.
    pub(super) async fn apply_retention(&self, named: &Named) -> Result<Option<u32>> {
        let (secs, revision) = shard_retention(named);
        let earlier_secs = self.log.set_retention(&shard_ids(&named.stream), secs, revision).await?;
        Ok(earlier_secs.filter(|earlier| !(1..=*earlier).contains(&named.stream.backlog_secs)))
    }

    /// Returns the size limit of a stream in bytes, or 0 if it has none.
    pub fn retention_bytes(&self, stream: &Stream) -> u64 {
        let index = self.read();
        let named = index.entry(&stream.name).filter(|named| named.stream.id == stream.id);
        named.and_then(|named| named.altered).map_or(0, |altered| altered.retention_bytes)
    }

    /// Measures a stream. On a shared store, this may omit the latest appends of other nodes.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn storage(&self, stream: &Stream) -> Result<StreamStorage> {
        let all = size_limit::measure(&*self.log, &shard_ids(stream)).await?;
        let retention_bytes = self.retention_bytes(stream);
        Ok(StreamStorage {
            bytes: all.bytes,
            records: all.lag.records,
            is_estimate: all.is_estimate,
            retention_bytes,
        })
    }

    /// Like [`Streams::storage`], for the stream with this name, and with all earlier appends and changes.
    ///
    /// # Errors
    /// [`Class::StreamNotFound`], or any store error.
    pub async fn current_storage(&self, name: &str) -> Result<StreamStorage> {
        let named = self.entry(name).await?.filter(|named| named.stage.is_named());
        let stream = named.ok_or_else(|| not_found(name))?.stream;
        self.log.catch_up(&shard_ids(&stream)).await?;
        self.storage(&stream).await
    }

    /// Returns the lowest replica count of a stream's shards, or `None` if the store does not replicate.
    pub fn replicas(&self, stream: &Stream) -> Option<u32> {
        stream
            .shards
            .iter()
            .map(|shard| self.log.replicas(shard.id))
            .try_fold(u32::MAX, |min, count| Some(min.min(count?)))
    }

    /// Returns the replica count of a new stream that does not choose one.
    pub fn default_replicas(&self) -> u32 {
        self.log.copies(None)
    }

    /// Raises the replica count of one stream, or of all, to `replicas` or to the default.
    ///
    /// Returns the streams that have more replicas than before, each with its new count. They include other streams
    /// that the store keeps together with the named one.
    ///
    /// # Errors
    /// [`Class::StreamNotFound`], [`Class::InvalidReplicaFactor`] if the store cannot keep that many,
    /// [`Code::FailedPrecondition`] if the replicas do not fit, or any store error. A store error says what was
    /// changed.
    pub async fn raise_replicas(
        &self,
        name: Option<&str>,
        replicas: Option<u32>,
    ) -> Result<Vec<(String, u32)>> {
        self.catch_up().await?;
        let shards = self.shards_of(name)?;
        let wanted = self.check_replicas(replicas.unwrap_or_else(|| self.default_replicas()))?;
        if wanted == 1 {
            return Ok(Vec::new());
        }
        let before: Vec<_> =
            self.with_prefix("").into_iter().map(|stream| (self.replicas(&stream), stream)).collect();
        self.log.raise_replicas(&shards, wanted).await.map_err(|error| match error {
            StoreError::DiskFull(reason) => no_space(wanted, &reason),
            error => error.into(),
        })?;
        self.record_all_replicas().await;
        let raised = before.into_iter().filter_map(|(before, stream)| {
            Some((stream.name.clone(), self.replicas(&stream).filter(|now| Some(*now) > before)?))
        });
        Ok(raised.collect())
    }

    /// Lowers the replica count of one stream, or of all, to `replicas`. No stream gets fewer replicas than it was
    /// created with, which is also the default. This works while the store is full.
    ///
    /// Returns the streams that lost replicas, each with its new count. They include other streams that the store
    /// keeps together with the named one.
    ///
    /// # Errors
    /// [`Class::StreamNotFound`], [`Class::InvalidReplicaFactor`] if the store or the named stream cannot have that
    /// count, or any store error. A store error says what was changed.
    pub async fn lower_replicas(
        &self,
        name: Option<&str>,
        replicas: Option<u32>,
    ) -> Result<Vec<(String, u32)>> {
        // A full store cannot confirm that the catalog is current, but it accepts no changes of it either.
        let current = self.catch_up().await;
        let shards = self.shards_of(name).map_err(|missing| current.err().unwrap_or(missing))?;
        let wanted = self.check_replicas(replicas.unwrap_or(1))?;
        let max = self.log.max_replicas();
        if max == 1 {
            return Ok(Vec::new());
        }
        if let (Some(name), Some(_)) = (name, replicas) {
            let specs = self.log.shards().into_iter().filter(|spec| Some(&spec.shard) == shards.first());
            if let Some(initial) = specs.map(|spec| spec.replicas.min(max)).find(|initial| *initial > wanted)
            {
                let text = format!(
                    "stream {name} was created with {initial} replicas and cannot have fewer; copy it to a new stream instead"
                );
                return Err(ServerError::new(Class::InvalidReplicaFactor, text));
            }
        }
        let lowered: HashSet<ShardId> = self.log.lower_replicas(&shards, wanted).await?.into_iter().collect();
        self.record_all_replicas().await;
        let mut streams = self.with_prefix("");
        streams.retain(|stream| stream.shards.iter().any(|shard| lowered.contains(&shard.id)));
        Ok(streams.iter().filter_map(|stream| Some((stream.name.clone(), self.replicas(stream)?))).collect())
    }

    /// Returns the shards of one stream, or all shards including those of queries.
    fn shards_of(&self, name: Option<&str>) -> Result<Vec<ShardId>> {
        Ok(match name {
            Some(name) => shard_ids(&*self.by_name(name).ok_or_else(|| not_found(name))?),
            None => self.log.shards().into_iter().map(|spec| spec.shard).collect(),
        })
    }

    fn check_replicas(&self, wanted: u32) -> Result<u32> {
        let max = self.log.max_replicas();
        if (1..=max).contains(&wanted) {
            return Ok(wanted);
        }
        let text = format!("the replication factor is {wanted}; this store can keep 1 to {max} replicas");
        Err(ServerError::new(Class::InvalidReplicaFactor, text))
    }

    /// Updates the replication factors of the streams whose shards have gained or lost replicas. After a failure, the
    /// next round of the maintenance task continues.
    pub(super) async fn record_all_replicas(&self) {
        let streams = self.with_prefix("");
        if let Err(error) =
            concurrently::try_all(streams.iter().map(|stream| self.record_replicas(stream))).await
        {
            tracing::debug!(%error, "cannot update the replication factors yet");
        }
    }

    async fn record_replicas(&self, stream: &Stream) -> Result<()> {
        if self.changed_replicas(stream).is_none() {
            return Ok(());
        }
        let updated = self.update(&stream.name, |entry| {
            if entry.stream.id != stream.id {
                return Err(not_found(&stream.name));
            }
            let count = self.changed_replicas(&entry.stream);
            entry.stream.replication_factor = count.unwrap_or(entry.stream.replication_factor);
            Ok(())
        });
        match updated.await {
            Err(error) if error.class() != Some(Class::StreamNotFound) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the replica count of a stream's shards if its replication factor is outdated. A factor above the
    /// store's maximum stays, because the shards regain those replicas on a larger store.
    fn changed_replicas(&self, stream: &Stream) -> Option<u32> {
        let factor = stream.replication_factor;
        let max = self.log.max_replicas();
        self.replicas(stream).filter(|count| *count > factor || *count < factor.min(max))
    }
}
