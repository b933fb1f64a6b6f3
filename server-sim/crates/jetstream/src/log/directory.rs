//! The shard directory in the metadata store. Each creation call writes one entry, so it is atomic.
//!
//! Further keys record the lanes whose replica count was raised, and the shards that have lost their batches or stamps.

use super::api::JetStreamApi;
use super::demux::Demux;
use super::expiry::Retention;
use super::lane::{Lane, LaneId};
use super::replica_change::Direction;
use super::shard::Shard;
use super::shard_ranges::{Listed, ShardRange, decode, encode, ranges, runs};
use super::shard_state::ShardState;
use bytes::Bytes;
use hstream_store::{
    Expect, MetaMirror, MetaStore, MirrorState, Result, ShardId, ShardSpec, StoreError, Versioned,
    concurrently,
};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// Key prefix of the directory entries.
const PREFIX: &str = "log/shards/";
/// Key of the number of lanes per replica count. It is written once.
pub const LANES: &str = "log/lanes";
/// Follows that number in a restored store. Releases that would misread its LSNs refuse to start, and print it.
const RESTORED_SUFFIX: &str = " with restored record ids (version 2), which need a later release";
/// The suffix in a store that has imported shards, and no jumps of record ids.
const IMPORTED_SUFFIX: &str = " with imported record ids (version 1), which need a later release";
/// Key prefix of the raised replica counts. The key ends in the lane's initial count and its number, such as `1-7`.
const REPLICAS: &str = "log/replicas/";
/// Key prefix of the times at which shards were found lost, in Unix milliseconds. The key ends in the shard id.
const LOST: &str = "log/lost/";
/// Like [`LOST`], for the times at which shards were found to lack producer stamps.
const LOST_STAMPS: &str = "log/lost-stamps/";
/// Maximum number of attempts when concurrent writes conflict on one entry.
const MAX_WRITE_ATTEMPTS: usize = 32;

fn number<T: std::str::FromStr>(found: &Versioned) -> Option<T> {
    std::str::from_utf8(&found.value).ok()?.parse().ok()
}

/// Returns the metadata entry that lists new shards.
///
/// # Errors
/// [`StoreError::Io`] if they cannot be encoded.
pub fn entry(specs: &[ShardSpec]) -> Result<(String, Bytes)> {
    let first = specs.first().map_or(0, |spec| spec.shard);
    Ok((format!("{PREFIX}{first:020}"), encode(&runs(specs.iter().cloned()))?))
}

/// Returns the metadata entry with the number of lanes of a restored store.
pub fn restored_lanes_entry(count: u32) -> (String, Bytes) {
    (LANES.to_owned(), format!("{count}{RESTORED_SUFFIX}").into())
}

/// Parses the value of [`LANES`].
///
/// # Errors
/// [`StoreError::Corrupt`] if it is malformed or from a later release.
pub fn lane_count(value: &[u8]) -> Result<u32> {
    let text = std::str::from_utf8(value).unwrap_or_default();
    let count = text.trim_end_matches(IMPORTED_SUFFIX).trim_end_matches(RESTORED_SUFFIX).parse().ok();
    let invalid = || StoreError::Corrupt(format!("{LANES:?} is not a valid number of lanes: {text:?}"));
    count.filter(|count| *count > 0).ok_or_else(invalid)
}

/// Returns the shards of a metadata entry with their retentions, or none if it is not a directory entry.
///
/// # Errors
/// [`StoreError::Corrupt`] if the entry cannot be decoded.
pub fn shards_in(key: &str, value: &[u8]) -> Result<Vec<(ShardSpec, Retention)>> {
    let runs = if key.starts_with(PREFIX) { decode(key, value)? } else { Vec::new() };
    let with_retention = |(spec, change): Listed| {
        let retention = Retention { secs: spec.retention_secs, change };
        (spec, retention)
    };
    Ok(runs.into_iter().flat_map(ShardRange::listed).map(with_retention).collect())
}

/// Returns all existing shards by lane.
///
/// # Errors
/// Returns any error from the metadata store.
pub async fn lanes(meta: &dyn MetaStore) -> Result<BTreeMap<LaneId, Vec<ShardId>>> {
    let count = Lanes::count(meta, 1).await?;
    let mut lanes = BTreeMap::<LaneId, Vec<ShardId>>::new();
    for (key, found) in meta.list(PREFIX).await? {
        for spec in decode(&key, &found.value)?.into_iter().flat_map(ShardRange::specs) {
            lanes.entry(lane(&spec, count)).or_default().push(spec.shard);
        }
    }
    Ok(lanes)
}

/// Returns the recorded replica counts of all lanes to the ones that they were created with.
///
/// # Errors
/// Returns any error from the metadata store.
pub async fn forget_raised_replicas(meta: &dyn MetaStore) -> Result<()> {
    let keys = meta.list(REPLICAS).await?.into_iter().map(|(key, _)| key).collect();
    concurrently::delete_all(meta, keys).await
}

/// Returns the lane of a shard, in a store with `count` lanes per replica count.
pub fn lane(spec: &ShardSpec, count: u32) -> LaneId {
    let number = u32::try_from(spec.shard % u64::from(count.max(1))).unwrap_or_default();
    LaneId { replicas: spec.replicas, number }
}

/// The lanes in use.
#[derive(Debug)]
pub struct Lanes {
    namespace: String,
    /// Number of lanes per replica count.
    count: u32,
    jetstream: JetStreamApi,
    runtime: Handle,
    end: CancellationToken,
    lanes: Mutex<BTreeMap<LaneId, Arc<Demux>>>,
}

impl Lanes {
    pub fn new(namespace: String, count: u32, jetstream: JetStreamApi, end: CancellationToken) -> Arc<Lanes> {
        let runtime = Handle::current();
        Arc::new(Lanes { namespace, count, jetstream, runtime, end, lanes: Mutex::default() })
    }

    /// Returns the number of lanes per replica count. The first node to open the store sets it to `wanted`.
    pub async fn count(meta: &dyn MetaStore, wanted: u32) -> Result<u32> {
        loop {
            if let Some(found) = meta.get(LANES).await? {
                return lane_count(&found.value);
            }
            match meta.put(LANES, Bytes::from(wanted.max(1).to_string()), Expect::Absent).await {
                Ok(_) | Err(StoreError::Conflict { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the demultiplexer of a shard's lane, and starts following the lane if necessary.
    pub fn followed(&self, spec: &ShardSpec) -> Arc<Demux> {
        let demux = self.demux(spec);
        if demux.followed.set(()).is_ok() {
            self.runtime.spawn(super::follower::follow(Arc::clone(&demux), self.end.clone()));
        }
        demux
    }

    /// The lane of a shard.
    pub fn of(&self, spec: &ShardSpec) -> Arc<Lane> {
        Arc::clone(&self.demux(spec).lane)
    }

    fn demux(&self, spec: &ShardSpec) -> Arc<Demux> {
        self.by_id(lane(spec, self.count))
    }

    fn by_id(&self, id: LaneId) -> Arc<Demux> {
        let mut lanes = self.lanes.lock();
        let new = || Demux::new(Lane::new(&self.namespace, id, self.jetstream.clone()));
        Arc::clone(lanes.entry(id).or_insert_with(new))
    }

    /// Returns all lanes in use.
    pub fn all(&self) -> Vec<Arc<Demux>> {
        self.lanes.lock().values().cloned().collect()
    }
}

/// The in-memory mirror of the directory entries.
#[derive(Debug)]
pub struct ShardDirectory {
    lanes: Arc<Lanes>,
    shards: HashMap<ShardId, Arc<Shard>>,
    calls: BTreeMap<String, Vec<ShardRange>>,
    lost_ms: HashMap<ShardId, u64>,
    stamps_lost_ms: HashMap<ShardId, u64>,
    /// A store that was restored onto fewer servers cannot keep a higher recorded count.
    max_replicas: u32,
}

impl ShardDirectory {
    fn apply_replicas(&self, lane: &str, value: Option<&Versioned>) -> Option<()> {
        let (replicas, index) = lane.split_once('-')?;
        let id = LaneId { replicas: replicas.parse().ok()?, number: index.parse().ok()? };
        let raised = value.and_then(number::<u32>).unwrap_or(0).min(self.max_replicas);
        self.lanes.by_id(id).lane.raised_replicas.store(raised, Ordering::Relaxed);
        Some(())
    }
}

impl MirrorState for ShardDirectory {
    type Error = StoreError;

    fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<()> {
        if let Some(lane) = key.strip_prefix(REPLICAS) {
            self.apply_replicas(lane, value);
            return Ok(());
        }
        for (prefix, times) in [(LOST, &mut self.lost_ms), (LOST_STAMPS, &mut self.stamps_lost_ms)] {
            let Some(shard) = key.strip_prefix(prefix) else { continue };
            match (shard.parse(), value.and_then(number)) {
                (Ok(shard), Some(time_ms)) => times.insert(shard, time_ms),
                (Ok(shard), None) => times.remove(&shard),
                (Err(_), _) => None,
            };
            return Ok(());
        }
        let new = match value {
            Some(value) => decode(key, &value.value)?,
            None => Vec::new(),
        };
        let old = self.calls.remove(key).unwrap_or_default();
        let stay: HashMap<ShardId, Listed> =
            new.iter().flat_map(|run| run.listed()).map(|listed| (listed.0.shard, listed)).collect();
        for spec in old.into_iter().flat_map(ShardRange::specs).filter(|spec| !stay.contains_key(&spec.shard))
        {
            if let Some(shard) = self.shards.remove(&spec.shard) {
                self.lanes.followed(&spec).leave(spec.shard);
                shard.delete();
            }
        }
        for (id, (spec, change)) in stay {
            let retention = Retention { secs: spec.retention_secs, change };
            let shard = self.shards.entry(id).or_insert_with(|| {
                let demux = self.lanes.followed(&spec);
                let lane = Arc::clone(&demux.lane);
                demux.enter(id, |known: ShardState| Shard::new(spec, lane, known))
            });
            shard.set_retention(retention);
        }
        if !new.is_empty() {
            self.calls.insert(key.to_owned(), new);
        }
        Ok(())
    }
}

/// The directory of existing shards.
#[derive(Debug)]
pub struct Directory {
    present: Arc<MetaMirror<ShardDirectory>>,
    pub lanes: Arc<Lanes>,
}

impl Directory {
    /// Loads the directory and keeps it up to date.
    ///
    /// # Errors
    /// Returns any error from the metadata store.
    pub async fn open(meta: Arc<dyn MetaStore>, lanes: Arc<Lanes>, max_replicas: u32) -> Result<Directory> {
        let present = ShardDirectory {
            lanes: Arc::clone(&lanes),
            shards: HashMap::new(),
            calls: BTreeMap::new(),
            lost_ms: HashMap::new(),
            stamps_lost_ms: HashMap::new(),
            max_replicas,
        };
        Ok(Directory {
            present: MetaMirror::open(meta, &[PREFIX, REPLICAS, LOST, LOST_STAMPS], present).await?,
            lanes,
        })
    }

    /// Looks up a shard in this node's mirror.
    pub fn find(&self, id: ShardId) -> Option<Arc<Shard>> {
        self.present.read().shards.get(&id).cloned()
    }

    /// Returns all shards, ordered by id.
    pub fn all(&self) -> Vec<Arc<Shard>> {
        let mut shards: Vec<_> = self.present.read().shards.values().cloned().collect();
        shards.sort_by_key(|shard| shard.spec.shard);
        shards
    }

    /// Waits until the mirror reflects all writes before this call.
    ///
    /// # Errors
    /// Returns any error from the metadata store.
    pub async fn fresh(&self) -> Result<()> {
        self.present.catch_up().await
    }

    /// Returns those of `ids` that the stored directory does not list.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] if an entry is unreadable, because it could list any of them, or another metadata error.
    pub async fn unlisted(&self, ids: Vec<ShardId>) -> Result<Vec<ShardId>> {
        let mut listed: Vec<ShardRange> = Vec::new();
        for (key, found) in self.present.meta().list(PREFIX).await? {
            listed.extend(decode(&key, &found.value)?);
        }
        let has = |id: &ShardId| listed.iter().any(|run| run.contains(*id));
        Ok(ids.into_iter().filter(|id| !has(id)).collect())
    }

    /// Adds shards, which must be distinct and new.
    ///
    /// # Errors
    /// [`StoreError::ShardExists`], or another metadata error.
    pub async fn add(&self, specs: &[ShardSpec]) -> Result<()> {
        let Some(first) = specs.first() else { return Ok(()) };
        let (key, value) = entry(specs)?;
        match self.present.put(&key, value, Expect::Absent).await {
            Ok(_) => Ok(()),
            Err(StoreError::Conflict { .. }) => Err(StoreError::ShardExists(first.shard)),
            Err(error) => Err(error),
        }
    }

    /// Removes shards and returns those that existed.
    ///
    /// # Errors
    /// Returns any error from the metadata store. Some shards may already have been removed.
    pub async fn remove(&self, ids: &[ShardId]) -> Result<Vec<Arc<Shard>>> {
        let gone: Vec<Arc<Shard>> = ids.iter().filter_map(|id| self.find(*id)).collect();
        self.rewrite(ids, |_| None).await.map(|()| gone)
    }

    /// Changes the retention of shards.
    ///
    /// # Errors
    /// Returns any error from the metadata store. Some shards may already have been changed.
    pub async fn change_retention(
        &self,
        ids: &[ShardId],
        changed: impl Fn(Retention) -> Retention + Sync,
    ) -> Result<()> {
        self.rewrite(ids, |(spec, change)| {
            let Retention { secs, change } = changed(Retention { secs: spec.retention_secs, change });
            Some((ShardSpec { retention_secs: secs, ..spec }, change))
        })
        .await
    }

    /// Records that a lane has at least, or at most, this many replicas.
    pub async fn record_replicas(&self, lane: LaneId, direction: Direction, replicas: u32) -> Result<()> {
        let key = format!("{REPLICAS}{}-{}", lane.replicas, lane.number);
        for _ in 0..MAX_WRITE_ATTEMPTS {
            let found = self.present.fetch(&key).await?;
            if direction
                .has_reached(found.as_ref().and_then(number).unwrap_or(lane.replicas).into(), replicas)
            {
                return Ok(());
            }
            let expect = found.map_or(Expect::Absent, |found| Expect::Version(found.version));
            match self.present.put(&key, replicas.to_string().into(), expect).await {
                Err(StoreError::Conflict { .. }) => {}
                outcome => return outcome.map(|_| ()),
            }
        }
        Err(StoreError::Conflict { key })
    }

    /// Returns when a shard was found to have lost all its batches, in Unix milliseconds.
    pub fn lost_ms(&self, id: ShardId) -> Option<u64> {
        self.present.read().lost_ms.get(&id).copied()
    }

    /// Records that a shard has lost all its batches.
    pub async fn record_loss(&self, id: ShardId, now_ms: u64) -> Result<()> {
        self.present.put(&format!("{LOST}{id}"), now_ms.to_string().into(), Expect::Any).await.map(|_| ())
    }

    /// Returns when a shard was last found to lack stamps, in Unix milliseconds.
    pub fn stamps_lost_ms(&self, id: ShardId) -> Option<u64> {
        self.present.read().stamps_lost_ms.get(&id).copied()
    }

    /// Records that a shard may have lost batches whose stamps were in no snapshot.
    pub async fn record_lost_stamps(&self, id: ShardId, now_ms: u64) -> Result<()> {
        self.present
            .put(&format!("{LOST_STAMPS}{id}"), now_ms.to_string().into(), Expect::Any)
            .await
            .map(|_| ())
    }

    /// Removes the record of a shard's loss, if it has one.
    pub async fn forget_loss(&self, id: ShardId) -> Result<()> {
        if self.lost_ms(id).is_none() {
            return Ok(());
        }
        let key = format!("{LOST}{id}");
        self.present.delete(&key, Expect::Any).await?;
        self.present.fetch(&key).await.map(|_| ())
    }

    /// Removes the records of the losses of deleted shards.
    pub async fn forget_deleted_losses(&self) -> Result<()> {
        let mut keys = Vec::new();
        {
            let present = self.present.read();
            for (prefix, times) in [(LOST, &present.lost_ms), (LOST_STAMPS, &present.stamps_lost_ms)] {
                let deleted = times.keys().filter(|id| !present.shards.contains_key(id));
                keys.extend(deleted.map(|id| format!("{prefix}{id}")));
            }
        }
        concurrently::try_all(keys.iter().map(|key| self.present.delete(key, Expect::Any))).await.map(drop)
    }

    /// Replaces each of these shards with the result of `change`. `None` removes the shard.
    async fn rewrite(&self, ids: &[ShardId], change: impl Fn(Listed) -> Option<Listed> + Sync) -> Result<()> {
        let keys: Vec<String> = {
            let present = self.present.read();
            let has = |runs: &[ShardRange]| runs.iter().any(|run| ids.iter().any(|id| run.contains(*id)));
            present.calls.iter().filter(|(_, runs)| has(runs)).map(|(key, _)| key.clone()).collect()
        };
        let ids: HashSet<ShardId> = ids.iter().copied().collect();
        let change =
            |listed: Listed| if ids.contains(&listed.0.shard) { change(listed) } else { Some(listed) };
        concurrently::try_all(keys.iter().map(|key| self.rewrite_entry(key, &change))).await.map(drop)
    }

    async fn rewrite_entry(
        &self,
        key: &str,
        change: &(dyn Fn(Listed) -> Option<Listed> + Sync),
    ) -> Result<()> {
        for _ in 0..MAX_WRITE_ATTEMPTS {
            let Some(found) = self.present.fetch(key).await? else { return Ok(()) };
            let old = decode(key, &found.value)?;
            let left = ranges(old.iter().flat_map(|run| run.listed()).filter_map(change));
            let expect = Expect::Version(found.version);
            let outcome = if left.is_empty() {
                self.present.delete(key, expect).await
            } else if left == old {
                return Ok(());
            } else {
                self.present.put(key, encode(&left)?, expect).await.map(|_| ())
            };
            match outcome {
                Err(StoreError::Conflict { .. }) => {}
                outcome => return outcome,
            }
        }
        Err(StoreError::Conflict { key: key.to_owned() })
    }
}
