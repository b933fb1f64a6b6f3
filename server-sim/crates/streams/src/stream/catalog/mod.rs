//! The stream catalog, shared by all nodes on a store.
//!
//! Each node has an in-memory mirror of the [`MetaStore`], which is the source of truth. Nodes change the
//! catalog concurrently, so correctness relies on compare-and-set and not on local locks:
//!
//! - **Concurrent creations.** A name is one key, `stream/NAME`. The second write conflicts, and its unused
//!   shards are deleted.
//! - **A deletion and a new subscription.** The deleter writes its intent ([`Stage::Asked`]), checks for
//!   subscriptions, and commits [`Stage::Kept`] or [`Stage::Doomed`] by compare-and-set. The creator writes
//!   the subscription and then checks the stream ([`Streams::confirm`]). If it finds the intent, it cancels
//!   it, which makes the deleter check again. If the deletion is committed, it withdraws the subscription.
//!   Both write before they read, so at least one sees the other. Neither waits for the other, so a crash
//!   blocks no node.
//! - **Concurrent deletions.** Both can use the same intent. One commit conflicts, and finds the stream gone.
//! - **Completing a deletion.** Any node that finds a committed deletion completes it. It first deletes the
//!   data or writes the `archive/` entry, and then removes the name. The commit guards the archive write, so
//!   a slow node cannot restore the entry.
//! - **The last subscriptions of an archived stream.** Each node removes its subscription and then checks for
//!   others, so at least one finds none and deletes the data, which is idempotent. For the same reason, the
//!   stream's deleter checks again after archiving.
//!
//! A crash between any two writes leaves at worst shards without a stream, which [`Streams::reclaim`]
//! removes.

mod changes;
mod declarations;
mod holding;
mod key_settings;
mod maintenance;
mod removal_watch;
mod scheduling;
mod trimming;

pub use changes::{AlteredStream, RetentionChange, StreamStorage};
pub use scheduling::ScheduleRefusal;
pub(crate) use scheduling::{MAX_SCHEDULE_MS, due_times};

use super::holds::reader::ReaderCatalogs;
use super::holds::tally::Tallies;
use super::ids::Ids;
use super::index::{
    ARCHIVE, Altered, Archived, Entry, Index, LIVE, Leaving, Named, Stage, archive_key, encode, live_key,
};
use super::{Shard, Stream, StreamId};
use crate::error::{Class, Result, ServerError};
use crate::idempotency::KeyRegistry;
use async_trait::async_trait;
use futures::future::BoxFuture;
use hstream_records::Schema;
use hstream_store::{
    Expect, FIRST_LSN, Guard, LogStore, MetaMirror, MetaStore, MirrorGuard, ShardId, ShardSpec, StoreError,
    concurrently, now_ms,
};
use hstreamdb_proto::partition::even_range;
use std::collections::HashSet;
use std::fmt;
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use tonic::Code;

/// Maximum attempts of a change that conflicts with concurrent changes to the same stream.
const MAX_ATTEMPTS: usize = 32;
/// Extra shard ids reserved per stream, to replace ids that map to unavailable servers.
const SPARE_IDS: u64 = 16;
/// Number of lock stripes for stream names.
const NAME_LOCKS: usize = 64;

/// The catalog of all streams in a store.
#[derive(Debug)]
pub struct Streams {
    log: Arc<dyn LogStore>,
    meta: Arc<dyn MetaStore>,
    index: Arc<MetaMirror<Index>>,
    ids: Ids,
    /// Locks by name hash, held during creation and deletion. They only avoid conflicts within one node.
    name_locks: Vec<tokio::sync::Mutex<()>>,
    /// Held while a stream is marked as having scheduled records, so that concurrent appends share the write.
    marking: tokio::sync::Mutex<()>,
    /// Returns milliseconds since the Unix epoch.
    clock: fn() -> u64,
    others: OnceLock<Arc<dyn StreamReaders>>,
    readers: ReaderCatalogs,
    tallies: Tallies,
    max_batch_bytes: OnceLock<usize>,
    pub(crate) keys: KeyRegistry,
}

/// Readers of streams other than subscriptions. They keep the data of a deleted stream alive.
#[async_trait]
pub trait StreamReaders: Send + Sync + fmt::Debug + 'static {
    /// Describes a reader of the stream, such as `query late`. Reflects all earlier writes of any node.
    ///
    /// # Errors
    /// Returns any store error.
    async fn reader_of(&self, stream: StreamId) -> Result<Option<String>>;

    /// Tells the user how to remove the reader that [`StreamReaders::reader_of`] has just described.
    fn advice(&self, _stream: StreamId) -> Option<String> {
        None
    }
}

/// The settings of a new stream.
#[derive(Debug, Clone)]
pub struct NewStream {
    /// Name, already validated.
    pub name: String,
    /// The requested number of replicas, at least 1, or `None` for the default. The store may use another
    /// number.
    pub replication_factor: Option<u32>,
    /// Retention in seconds. 0 keeps records for ever.
    pub backlog_secs: u32,
    /// Number of shards, at least 1.
    pub shard_count: u32,
}

impl Streams {
    /// Loads the catalog, follows its changes, and completes interrupted deletions.
    ///
    /// # Errors
    /// Returns any store error, or an error for an unreadable entry.
    pub async fn open(log: Arc<dyn LogStore>, meta: Arc<dyn MetaStore>) -> Result<Arc<Self>> {
        Self::open_with(log, meta, now_ms).await
    }

    pub(crate) async fn open_with(
        log: Arc<dyn LogStore>,
        meta: Arc<dyn MetaStore>,
        clock: fn() -> u64,
    ) -> Result<Arc<Self>> {
        // An `archive/` entry is written before the name is removed.
        let index = MetaMirror::open(meta.clone(), &[LIVE, ARCHIVE], Index::default());
        let (index, tallies) = futures::future::try_join(index, Tallies::open(meta.clone())).await?;
        let last_id = {
            let index = index.read();
            let of_streams = index.shards().map(|(shard, stream)| shard.max(stream.id.0));
            log.shards().into_iter().map(|spec| spec.shard).chain(of_streams).max().unwrap_or(0)
        };
        let ids = Ids::above(meta.clone(), clock, last_id.saturating_add(1));
        let name_locks = (0..NAME_LOCKS).map(|_| tokio::sync::Mutex::default()).collect();
        let (others, readers, max_batch_bytes, keys) = Default::default();
        let streams = Streams {
            log,
            meta,
            index,
            ids,
            name_locks,
            marking: tokio::sync::Mutex::default(),
            clock,
            others,
            readers,
            tallies,
            max_batch_bytes,
            keys,
        };
        let leaving = streams.read().leaving();
        concurrently::try_all(leaving.iter().map(|named| streams.finish(named))).await?;
        let doomed: Vec<Archived> =
            streams.read().archived().filter(|archived| archived.doomed).cloned().collect();
        concurrently::try_all(doomed.iter().map(|archived| streams.finish_drop(archived))).await?;
        Ok(Arc::new(streams))
    }

    /// Removes the empty shards left by interrupted creations.
    ///
    /// Call this only if no other node shares the store. Its creations in progress would look interrupted.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn reclaim(&self) -> Result<()> {
        self.index.catch_up().await?;
        let present = self.log.shards();
        let mut unfinished = Vec::new();
        {
            let index = self.index.read();
            // An interrupted creation leaves only empty shards. Keep any others, whose catalog entry may be
            // lost.
            for spec in present.iter().filter(|spec| !index.has_shard(spec.shard)) {
                if self.log.tail(spec.shard)? < FIRST_LSN {
                    unfinished.push(spec.shard);
                } else {
                    let shard = spec.shard;
                    tracing::warn!(shard, "shard belongs to no stream; its data is kept");
                }
            }
            let present: HashSet<ShardId> = present.iter().map(|spec| spec.shard).collect();
            for (shard, stream) in index.shards().filter(|(shard, _)| !present.contains(shard)) {
                let stream = stream.id;
                tracing::error!(shard, %stream, "a shard is missing in the log; calls on it will fail");
            }
        }
        if !unfinished.is_empty() {
            self.log.delete_shards(&unfinished).await?;
        }
        Ok(())
    }

    fn read(&self) -> MirrorGuard<'_, Index> {
        self.index.read()
    }

    /// Looks up a stream by name in the local mirror.
    pub fn by_name(&self, name: &str) -> Option<Arc<Stream>> {
        self.read().by_name(name).cloned()
    }

    /// Looks up a stream by name, and asks the store if the mirror does not have it.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn find(&self, name: &str) -> Result<Option<Arc<Stream>>> {
        if let Some(found) = self.by_name(name) {
            return Ok(Some(found));
        }
        self.index.fetch(&live_key(name)).await?;
        Ok(self.by_name(name))
    }

    /// Looks up a stream by id, including archived streams.
    pub fn by_id(&self, id: StreamId) -> Option<Arc<Stream>> {
        self.read().by_id(id).cloned()
    }

    /// Registers the readers of streams other than subscriptions. Call this once, before any deletion.
    pub fn also_read_by(&self, others: Arc<dyn StreamReaders>) {
        let known = self.others.set(others);
        debug_assert!(known.is_ok(), "it is named once");
    }

    fn still_read(&self, id: StreamId, reader: &str) -> ServerError {
        let advice = self.others.get().and_then(|others| others.advice(id));
        let advice = advice.map_or_else(String::new, |advice| format!("; {advice}"));
        ServerError::new(Class::FoundSubscription, format!("{reader} reads it{advice}"))
    }

    async fn other_reader(&self, id: StreamId) -> Result<Option<String>> {
        match self.others.get() {
            Some(others) => others.reader_of(id).await,
            None => Ok(None),
        }
    }

    /// Returns the log without the layer that counts appends, and that rejects those to hidden shards.
    pub fn uncounted_log(&self) -> &dyn LogStore {
        &*self.log
    }

    /// Returns whether a shard belongs to a hidden, internal stream.
    pub fn hides(&self, shard: ShardId) -> bool {
        self.read().hides(shard)
    }

    /// Returns the stream of a shard, including archived streams but not hidden ones.
    pub fn by_shard(&self, shard: ShardId) -> Option<Arc<Stream>> {
        self.read().by_shard(shard).cloned()
    }

    /// Returns the streams whose name starts with `prefix`, in name order, excluding archived ones.
    pub fn with_prefix(&self, prefix: &str) -> Vec<Arc<Stream>> {
        self.read().with_prefix(prefix).cloned().collect()
    }

    /// Returns the deleted streams whose data is kept for their remaining readers.
    pub fn archived(&self) -> Vec<Arc<Stream>> {
        self.read().archived().map(|archived| archived.stream.clone()).collect()
    }

    /// Registers a callback for each stream that any node deletes or archives from now on.
    ///
    /// The callback may run more than once per stream, and must not use the catalog.
    pub fn on_removal(&self, when_gone: impl Fn(StreamId) + Send + Sync + 'static) {
        self.index.change(|index| index.on_removal(Box::new(when_gone)));
    }

    /// Waits until the mirror reflects all writes completed before this call.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn catch_up(&self) -> Result<()> {
        self.index.catch_up().await
    }

    /// Creates a stream. It is durable on return.
    ///
    /// # Errors
    /// Returns [`Class::StreamExists`] if the name is taken. After any other error, the stream may have been
    /// created.
    pub async fn create(&self, new: NewStream) -> Result<Arc<Stream>> {
        self.create_limited(new, 0).await
    }

    /// Like [`Streams::create`], with a size limit that is stored in the same write. 0 is unlimited.
    ///
    /// # Errors
    /// Those of [`Streams::create`].
    pub async fn create_limited(&self, new: NewStream, retention_bytes: u64) -> Result<Arc<Stream>> {
        self.create_declared(new, retention_bytes, None).await
    }

    /// Like [`Streams::create_limited`], with declared columns that are stored in the same write.
    ///
    /// # Errors
    /// Those of [`Streams::create`].
    pub async fn create_declared(
        &self,
        new: NewStream,
        retention_bytes: u64,
        schema: Option<Arc<Schema>>,
    ) -> Result<Arc<Stream>> {
        self.create_with_window(new, retention_bytes, None, schema).await
    }

    /// Like [`Streams::create_declared`], with an idempotency window that is stored in the same write.
    ///
    /// # Errors
    /// Also fails if the window is out of range, or a node does not support it.
    pub async fn create_with_window(
        &self,
        new: NewStream,
        retention_bytes: u64,
        idempotency_window_secs: Option<u32>,
        schema: Option<Arc<Schema>>,
    ) -> Result<Arc<Stream>> {
        let shard_secs = new.backlog_secs;
        self.check_window(idempotency_window_secs, shard_secs)?;
        let settings = Altered { retention_bytes, idempotency_window_secs, ..Altered::default() };
        self.create_with(new, shard_secs, settings, schema).await
    }

    /// Creates a stream whose shards have a retention of `shard_secs`.
    async fn create_with(
        &self,
        new: NewStream,
        shard_secs: u32,
        settings: Altered,
        schema: Option<Arc<Schema>>,
    ) -> Result<Arc<Stream>> {
        let altered = (settings != Altered::default()).then_some(settings);
        let _guard = self.lock_name(&new.name).await;
        for _ in 0..MAX_ATTEMPTS {
            match self.entry(&new.name).await? {
                Some(named) if named.stage.is_named() => {
                    return Err(ServerError::new(Class::StreamExists, new.name));
                }
                Some(named) => self.finish(&named).await?,
                None => {}
            }
            let (stream, mut specs) = self.prepare(&new).await?;
            specs.iter_mut().for_each(|spec| spec.retention_secs = shard_secs);
            self.log.create_shards(&specs).await?;
            let stage = Stage::Stays;
            let schema = schema.clone();
            let entry = encode(&Entry { stream: stream.clone(), stage, altered, schema })?;
            match self.index.put(&live_key(&stream.name), entry, Expect::Absent).await {
                Ok(_) => return Ok(Arc::new(stream)),
                // Another node took the name. Clean up and check again.
                Err(StoreError::Conflict { .. }) => {
                    if let Err(left) = self.drop_data(&stream).await {
                        tracing::warn!(%left, "shards of a stream that could not be created remain");
                    }
                }
                // The entry may have been written, so keep the shards. If it was not, `reclaim` removes them.
                Err(other) => return Err(other.into()),
            }
        }
        Err(contended(&new.name))
    }

    async fn prepare(&self, new: &NewStream) -> Result<(Stream, Vec<ShardSpec>)> {
        let replicas = self.log.copies(new.replication_factor);
        let (id, specs) = self.allocate(new, replicas).await?;
        let shards = (0..new.shard_count)
            .zip(&specs)
            .map(|(position, spec)| {
                let (start, end) = even_range(position, new.shard_count);
                Shard { id: spec.shard, start, end }
            })
            .collect();
        let stream = Stream {
            id,
            name: new.name.clone(),
            replication_factor: replicas,
            backlog_secs: new.backlog_secs,
            created_ms: (self.clock)(),
            shards,
            archived: false,
        };
        Ok((stream, specs))
    }

    /// Allocates ids for a stream and its shards.
    ///
    /// A shard's id determines its placement in the store. An id that maps to unavailable servers is
    /// replaced.
    async fn allocate(&self, new: &NewStream, replicas: u32) -> Result<(StreamId, Vec<ShardSpec>)> {
        let count = u64::from(new.shard_count);
        let first = self.ids.take(1 + count + count + SPARE_IDS).await?;
        let specs = |ids: Range<u64>| -> Vec<ShardSpec> {
            ids.map(|shard| ShardSpec { shard, retention_secs: new.backlog_secs, replicas }).collect()
        };
        let spare = first + 1 + count;
        let (mut specs, others) = (specs(first + 1..spare), specs(spare..spare + count + SPARE_IDS));
        let away = self.log.away(&specs).await;
        if !away.is_empty() {
            let also_away = self.log.away(&others).await;
            let others = others.into_iter().filter(|other| !also_away.contains(&other.shard));
            // If there are too few replacements, creating the shards reports the problem.
            specs
                .iter_mut()
                .filter(|spec| away.contains(&spec.shard))
                .zip(others)
                .for_each(|(spec, other)| *spec = other);
        }
        Ok((StreamId(first), specs))
    }

    /// Deletes a stream. The deletion is durable on return.
    ///
    /// `is_read` returns whether the stream has a subscription, and must reflect all earlier writes. A stream
    /// with readers is deleted only with `force`. It is then archived, and stays readable through
    /// [`Streams::by_id`] until [`Streams::drop_archived`]. Otherwise its data is deleted immediately.
    ///
    /// # Errors
    /// Returns [`Class::StreamNotFound`], [`Class::FoundSubscription`] or any store error. After a store
    /// error, the stream may have been deleted.
    pub async fn delete<'a>(
        &self,
        name: &str,
        force: bool,
        is_read: impl Fn(StreamId) -> BoxFuture<'a, Result<bool>> + Send + Sync,
    ) -> Result<StreamId> {
        let _guard = self.lock_name(name).await;
        for _ in 0..MAX_ATTEMPTS {
            let Some(named) = self.entry(name).await? else { return Err(not_found(name)) };
            if !named.stage.is_named() {
                self.finish(&named).await?;
                return Err(not_found(name));
            }
            let id = named.stream.id;
            if !force && is_read(id).await? {
                return Err(ServerError::new(Class::FoundSubscription, serde_json::Value::Null));
            }
            if !force && let Some(reader) = self.other_reader(id).await? {
                return Err(self.still_read(id, &reader));
            }
            let asked = match named.stage {
                Stage::Asked => named,
                _ => match self.advance(&named, Stage::Asked).await? {
                    Some(asked) => asked,
                    None => continue,
                },
            };
            let subscribed = is_read(id).await?;
            let other = self.other_reader(id).await?;
            let read = subscribed || other.is_some();
            if read && !force {
                // A reader appeared since the first check. Cancel the intent, for other deleters too.
                self.advance(&asked, Stage::Stays).await?;
                let found = || ServerError::new(Class::FoundSubscription, serde_json::Value::Null);
                return Err(other.map_or_else(found, |reader| self.still_read(id, &reader)));
            }
            let decision = if read { Stage::Kept } else { Stage::Doomed };
            // A conflict means that a subscription was created or the stream was deleted concurrently.
            if let Some(decided) = self.advance(&asked, decision).await? {
                self.finish(&decided).await?;
                // The last subscription may have been deleted before there was an archive entry to drop.
                if read && !is_read(id).await? {
                    self.drop_archived(id).await?;
                }
                return Ok(id);
            }
        }
        Err(contended(name))
    }

    /// Asks the store whether the stream still has its name.
    ///
    /// The result can be stale immediately. See [`Streams::confirm`].
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn is_named(&self, name: &str, id: StreamId) -> Result<bool> {
        let named = self.entry(name).await?;
        Ok(named.is_some_and(|named| named.stream.id == id && named.stage.is_named()))
    }

    /// Confirms that a stream still has its name, after the caller has written a subscription to it.
    ///
    /// If this returns true, any later deletion sees the subscription.
    ///
    /// # Errors
    /// Returns any store error. The outcome is then unknown.
    pub async fn confirm(&self, name: &str, id: StreamId) -> Result<bool> {
        for _ in 0..MAX_ATTEMPTS {
            let Some(named) = self.entry(name).await?.filter(|named| named.stream.id == id) else {
                return Ok(false);
            };
            match named.stage {
                Stage::Stays => return Ok(true),
                Stage::Kept | Stage::Doomed => return Ok(false),
                Stage::Asked => {
                    if self.advance(&named, Stage::Stays).await?.is_some() {
                        return Ok(true);
                    }
                }
            }
        }
        Err(contended(name))
    }

    /// Removes an archived stream and its data.
    ///
    /// Call this when its last subscription is gone. No new one can appear, because the stream has no name.
    /// Does nothing if the stream is live or unknown, or has another reader.
    ///
    /// # Errors
    /// Returns any store error. The next [`Streams::open`] completes an interrupted removal.
    pub async fn drop_archived(&self, id: StreamId) -> Result<()> {
        if self.other_reader(id).await?.is_some() {
            return Ok(());
        }
        let leaving = {
            let index = self.read();
            let named = index.by_id(id).and_then(|stream| index.entry(&stream.name));
            named.filter(|named| named.stream.id == id && !named.stage.is_named()).cloned()
        };
        if let Some(named) = leaving {
            self.finish(&named).await?;
        }
        self.index.fetch(&archive_key(id)).await?;
        let archived = self.read().archived_entry(id).cloned();
        let Some(mut archived) = archived else { return Ok(()) };
        if !archived.doomed {
            let leaving = encode(&Leaving { stream: (*archived.stream).clone(), doomed: true })?;
            match self.index.put(&archive_key(id), leaving, Expect::Version(archived.version)).await {
                Ok(version) => archived.version = version,
                // Another task or node is removing it.
                Err(StoreError::Conflict { .. }) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
        self.finish_drop(&archived).await
    }

    async fn lock_name(&self, name: &str) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        let at = xxhash_rust::xxh3::xxh3_64(name.as_bytes()) as usize % NAME_LOCKS;
        Some(self.name_locks.get(at)?.lock().await)
    }

    /// Fetches the entry of a name from the store.
    async fn entry(&self, name: &str) -> Result<Option<Named>> {
        self.index.fetch(&live_key(name)).await?;
        let index = self.read();
        let Some(named) = index.entry(name).cloned() else { return Ok(None) };
        // An earlier release wrote the archive entry first, and may have crashed before removing the name.
        let kept = named.stage.is_named() && index.archived_entry(named.stream.id).is_some();
        Ok(Some(if kept { Named { stage: Stage::Kept, ..named } } else { named }))
    }

    /// Writes the next stage of a stream. Returns `None` if the entry has changed.
    async fn advance(&self, named: &Named, stage: Stage) -> Result<Option<Named>> {
        let stream = Stream { archived: false, ..(*named.stream).clone() };
        let entry = encode(&Entry { stream, stage, altered: named.altered, schema: named.schema.clone() })?;
        match self.index.put(&live_key(&named.stream.name), entry, Expect::Version(named.version)).await {
            Ok(version) => Ok(Some(Named { stage, version, ..named.clone() })),
            Err(StoreError::Conflict { .. }) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Completes a committed deletion, unless another node already has.
    async fn finish(&self, named: &Named) -> Result<()> {
        let key = live_key(&named.stream.name);
        let stream = &named.stream;
        let archived = self.read().archived_entry(stream.id).is_some();
        if named.stage == Stage::Doomed {
            self.drop_data(stream).await?;
        } else if !archived {
            let leaving = Leaving { stream: Stream { archived: true, ..(**stream).clone() }, doomed: false };
            let guard = Guard { key: key.clone(), version: named.version };
            let values = vec![(archive_key(stream.id), encode(&leaving)?)];
            match self.meta.put_many(values, Some(guard)).await {
                // A duplicate of this write would be harmless.
                Ok(_) => self.index.fetch(&archive_key(stream.id)).await?,
                Err(StoreError::Conflict { .. }) => return Ok(()),
                Err(error) => return Err(error.into()),
            };
        }
        unless_changed(self.index.delete(&key, Expect::Version(named.version)).await)
    }

    /// Deletes the data and entry of an archived stream that has no readers.
    async fn finish_drop(&self, archived: &Archived) -> Result<()> {
        self.drop_data(&archived.stream).await?;
        let key = archive_key(archived.stream.id);
        unless_changed(self.index.delete(&key, Expect::Version(archived.version)).await)
    }

    async fn drop_data(&self, stream: &Stream) -> Result<()> {
        self.log.delete_shards(&shard_ids(stream)).await?;
        let producers = crate::named_producer::key(stream.id.0);
        if self.meta.get(&producers).await?.is_some() {
            self.meta.delete(&producers, Expect::Any).await?;
        }
        Ok(())
    }
}

/// Treats a conflict as success, because another node did the work.
fn unless_changed(outcome: Result<(), StoreError>) -> Result<()> {
    match outcome {
        Ok(()) | Err(StoreError::Conflict { .. }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn shard_ids(stream: &Stream) -> Vec<ShardId> {
    stream.shards.iter().map(|shard| shard.id).collect()
}

fn not_found(name: &str) -> ServerError {
    ServerError::new(Class::StreamNotFound, name)
}

fn contended(name: &str) -> ServerError {
    let text = format!("stream {name} is being created, changed or deleted concurrently; try again");
    ServerError::plain(Code::Aborted, text)
}

#[cfg(test)]
mod hold_tests;
#[cfg(test)]
mod tests;
