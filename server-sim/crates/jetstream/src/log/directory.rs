//! The shard directory in the metadata store. Each creation call writes one entry, so it is atomic.

use super::api::JetStreamApi;
use super::demux::Demux;
use super::lane::{Lane, LaneId};
use super::shard::Shard;
use super::shard_state::ShardState;
use bytes::Bytes;
use hstream_store::{
    Expect, MetaMirror, MetaStore, Mirror, Result, ShardId, ShardSpec, StoreError, Versioned,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// Key prefix of the directory entries.
const PREFIX: &str = "log/shards/";
/// Key of the number of lanes per replica count. It is written once.
pub const LANES: &str = "log/lanes";
/// Maximum number of attempts when concurrent removals conflict on one entry.
const MAX_REMOVE_ATTEMPTS: usize = 32;

/// Consecutive shards with the same settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct ShardRange {
    first: ShardId,
    count: u64,
    retention_secs: u32,
    replicas: u32,
}

impl ShardRange {
    fn specs(self) -> impl Iterator<Item = ShardSpec> {
        let ShardRange { first, count, retention_secs, replicas } = self;
        (0..count).map(move |at| ShardSpec { shard: first.wrapping_add(at), retention_secs, replicas })
    }
}

fn runs(specs: impl IntoIterator<Item = ShardSpec>) -> Vec<ShardRange> {
    let mut runs: Vec<ShardRange> = Vec::new();
    for ShardSpec { shard, retention_secs, replicas } in specs {
        match runs.last_mut() {
            Some(run)
                if run.first.checked_add(run.count) == Some(shard)
                    && (run.retention_secs, run.replicas) == (retention_secs, replicas) =>
            {
                run.count += 1;
            }
            _ => runs.push(ShardRange { first: shard, count: 1, retention_secs, replicas }),
        }
    }
    runs
}

fn encode(runs: &[ShardRange]) -> Result<Bytes> {
    let failed = |error: serde_json::Error| StoreError::Io(format!("cannot encode the shard list: {error}"));
    serde_json::to_vec(runs).map(Bytes::from).map_err(failed)
}

fn decode(key: &str, value: &[u8]) -> Result<Vec<ShardRange>> {
    serde_json::from_slice(value)
        .map_err(|error| StoreError::Corrupt(format!("{key:?} is not a valid shard list: {error}")))
}

/// Returns the shards of a metadata entry, or none if it is not a directory entry.
///
/// # Errors
/// [`StoreError::Corrupt`] if the entry cannot be decoded.
pub fn shards_in(key: &str, value: &[u8]) -> Result<Vec<ShardId>> {
    let runs = if key.starts_with(PREFIX) { decode(key, value)? } else { Vec::new() };
    Ok(runs.into_iter().flat_map(ShardRange::specs).map(|spec| spec.shard).collect())
}

/// Returns the lanes of all existing shards.
///
/// # Errors
/// Returns any error from the metadata store.
pub async fn lanes(meta: &dyn MetaStore) -> Result<BTreeSet<LaneId>> {
    let count = Lanes::count(meta, 1).await?;
    let mut lanes = BTreeSet::new();
    for (key, found) in meta.list(PREFIX).await? {
        lanes.extend(
            decode(&key, &found.value)?
                .into_iter()
                .flat_map(ShardRange::specs)
                .map(|spec| lane(&spec, count)),
        );
    }
    Ok(lanes)
}

fn lane(spec: &ShardSpec, count: u32) -> LaneId {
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
                let text = std::str::from_utf8(&found.value).unwrap_or_default();
                let count = text.parse().ok().filter(|count| *count > 0);
                return count.ok_or_else(|| {
                    StoreError::Corrupt(format!("{LANES:?} is not a valid number of lanes: {text:?}"))
                });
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
        let id = lane(spec, self.count);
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
}

impl Mirror for ShardDirectory {
    type Error = StoreError;

    fn apply(&mut self, key: &str, value: Option<&Versioned>) -> Result<()> {
        let new = match value {
            Some(value) => decode(key, &value.value)?,
            None => Vec::new(),
        };
        let old = self.calls.remove(key).unwrap_or_default();
        let stay: HashMap<ShardId, ShardSpec> =
            new.iter().flat_map(|run| run.specs()).map(|spec| (spec.shard, spec)).collect();
        for spec in old.into_iter().flat_map(ShardRange::specs).filter(|spec| !stay.contains_key(&spec.shard))
        {
            if let Some(shard) = self.shards.remove(&spec.shard) {
                self.lanes.followed(&spec).leave(spec.shard);
                shard.delete();
            }
        }
        for (id, spec) in stay {
            if !self.shards.contains_key(&id) {
                let demux = self.lanes.followed(&spec);
                let lane = Arc::clone(&demux.lane);
                let shard = demux.enter(id, |known: ShardState| Shard::new(spec, lane, known));
                self.shards.insert(id, shard);
            }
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
    pub async fn open(meta: Arc<dyn MetaStore>, lanes: Arc<Lanes>) -> Result<Directory> {
        let present =
            ShardDirectory { lanes: Arc::clone(&lanes), shards: HashMap::new(), calls: BTreeMap::new() };
        Ok(Directory { present: MetaMirror::open(meta, &[PREFIX], present).await?, lanes })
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
        let has = |id: &ShardId| {
            listed.iter().any(|run| id.checked_sub(run.first).is_some_and(|at| at < run.count))
        };
        Ok(ids.into_iter().filter(|id| !has(id)).collect())
    }

    /// Adds shards, which must be distinct and new.
    ///
    /// # Errors
    /// [`StoreError::ShardExists`], or another metadata error.
    pub async fn add(&self, specs: &[ShardSpec]) -> Result<()> {
        let Some(first) = specs.first() else { return Ok(()) };
        let key = format!("{PREFIX}{:020}", first.shard);
        match self.present.put(&key, encode(&runs(specs.iter().cloned()))?, Expect::Absent).await {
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
        let keys: Vec<String> = {
            let present = self.present.read();
            let has = |runs: &[ShardRange]| {
                runs.iter().any(|run| {
                    ids.iter().any(|id| id.checked_sub(run.first).is_some_and(|at| at < run.count))
                })
            };
            present.calls.iter().filter(|(_, runs)| has(runs)).map(|(key, _)| key.clone()).collect()
        };
        let ids: HashSet<ShardId> = ids.iter().copied().collect();
        for key in keys {
            self.remove_from(&key, &ids).await?;
        }
        Ok(gone)
    }

    async fn remove_from(&self, key: &str, ids: &HashSet<ShardId>) -> Result<()> {
        for _ in 0..MAX_REMOVE_ATTEMPTS {
            let Some(found) = self.present.fetch(key).await? else { return Ok(()) };
            let old = decode(key, &found.value)?;
            let left = runs(old.iter().flat_map(|run| run.specs()).filter(|spec| !ids.contains(&spec.shard)));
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

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(shard: ShardId, retention_secs: u32) -> ShardSpec {
        ShardSpec { shard, retention_secs, replicas: 1 }
    }

    #[test]
    fn shards_that_follow_each_other_are_written_as_one() {
        let specs: Vec<ShardSpec> = (5..10_005).map(|id| spec(id, 60)).collect();
        let runs = runs(specs.clone());
        assert_eq!(runs.len(), 1);
        let value = encode(&runs).unwrap();
        assert!(value.len() < 100);
        let back: Vec<ShardSpec> =
            decode("k", &value).unwrap().into_iter().flat_map(ShardRange::specs).collect();
        assert_eq!(back, specs);
    }

    #[test]
    fn shards_that_differ_or_leave_a_hole_are_kept_apart() {
        let specs = vec![spec(1, 0), spec(2, 0), spec(3, 9), spec(5, 9), spec(u64::MAX, 9)];
        let runs = runs(specs.clone());
        assert_eq!(runs.len(), 4);
        assert_eq!(runs.into_iter().flat_map(ShardRange::specs).collect::<Vec<_>>(), specs);
        assert!(decode("k", b"{").is_err());
    }
}
