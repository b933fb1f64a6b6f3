//! Checkpoints of a task, such as states and offsets, in the metadata store.
//!
//! Values are compressed. Writes are guarded by the task's claim, so a process that has lost the
//! task to another node cannot change them.

use bytes::{BufMut as _, Bytes, BytesMut};
use hstream_cluster::ownership::{Claim, Ownership};
use hstream_store::{MetaStore, Retry, StoreError, background, concurrently};
use hstreamdb_proto::api::CompressionType;
use hstreamdb_proto::compression::{compress, decompress};
use std::sync::Arc;

/// Key of the number of the task's last run.
const RUN_NUMBER_KEY: &str = "number";
/// Format tag in the first byte of a value. Later releases may add formats.
const ZSTD: u8 = 1;
/// Size limit of a compressed value in any store. Every node may cache the value.
const MAX_STORED_BYTES: usize = 16 * 1024 * 1024;
/// Size limit of an uncompressed value. A stored value that expands beyond it is corrupt.
const MAX_VALUE_BYTES: usize = 256 * 1024 * 1024;
/// Larger values are compressed on the blocking thread pool.
const MAX_INLINE_COMPRESS_BYTES: usize = 256 * 1024;

/// Returns whether a metadata key holds the number of a task's last run.
pub fn is_number_of_run(key: &str) -> bool {
    matches!(key.split('/').collect::<Vec<_>>()[..], [_, "task", _, RUN_NUMBER_KEY])
}

/// The checkpoints of one task. Cheap to clone.
#[derive(Debug, Clone)]
pub struct CheckpointStore {
    meta: Arc<dyn MetaStore>,
    ownership: Arc<Ownership>,
    claim: Claim,
    prefix: String,
}

impl CheckpointStore {
    /// Creates the store for the task's owner. All keys are stored under `prefix`.
    pub fn new(
        meta: Arc<dyn MetaStore>,
        ownership: Arc<Ownership>,
        claim: Claim,
        prefix: impl Into<String>,
    ) -> CheckpointStore {
        CheckpointStore { meta, ownership, claim, prefix: prefix.into() }
    }

    /// Allocates and stores the number of a new run. Call this first: every run must have a higher
    /// number than all earlier runs.
    ///
    /// # Errors
    /// As [`CheckpointStore::get`] and [`CheckpointStore::put`].
    pub async fn next_run(&self) -> Result<u32, StoreError> {
        let last = self.get(RUN_NUMBER_KEY).await?;
        let last = last.and_then(|last| std::str::from_utf8(&last).ok()?.parse::<u32>().ok()).unwrap_or(0);
        let number = last.saturating_add(1);
        self.put(vec![(RUN_NUMBER_KEY.to_owned(), Bytes::from(number.to_string()))]).await?;
        Ok(number)
    }

    /// Reads one value.
    ///
    /// # Errors
    /// An error of the store, or [`StoreError::Corrupt`] if the value cannot be decoded.
    pub async fn get(&self, key: &str) -> Result<Option<Bytes>, StoreError> {
        let key = format!("{}{key}", self.prefix);
        match self.meta.get(&key).await? {
            Some(found) => Ok(Some(unpack(&key, found.value).await?)),
            None => Ok(None),
        }
    }

    /// Returns all values whose key starts with `prefix`, in key order. The keys are those passed
    /// to [`CheckpointStore::put`].
    ///
    /// # Errors
    /// As [`CheckpointStore::get`].
    pub async fn list(&self, prefix: &str) -> Result<Vec<(String, Bytes)>, StoreError> {
        list(&*self.meta, &self.prefix, prefix).await
    }

    /// Writes values and returns once they are durable.
    ///
    /// The write is not atomic: a crash may leave only some values written. Put data that must stay
    /// consistent into one value.
    ///
    /// # Errors
    /// - [`StoreError::Conflict`] if another node owns the task. All further writes fail, too.
    /// - [`StoreError::Io`] if a value is too large for the store.
    /// - Any other error of the store. The write may have been applied, or may still be applied
    ///   until the next call fences it.
    pub async fn put(&self, values: Vec<(String, Bytes)>) -> Result<(), StoreError> {
        let mut packed = Vec::with_capacity(values.len());
        for (key, value) in values {
            let key = format!("{}{key}", self.prefix);
            let value = pack(&key, value).await?;
            packed.push((key, value));
        }
        // Writes under one claim are serialised. Spawn this one, so that it releases the lock even
        // if the caller stops polling it and waits for another write.
        let CheckpointStore { meta, ownership, claim, .. } = self.clone();
        let written = background::spawn(async move { ownership.write(&claim, &*meta, packed).await });
        written.await.unwrap_or_else(|error| Err(StoreError::Io(format!("the write task failed: {error}"))))
    }

    /// Like [`CheckpointStore::put`], but retries for a minute while the store is unreachable or
    /// full.
    ///
    /// # Errors
    /// As [`CheckpointStore::put`]. An ended claim is a [`StoreError::Conflict`].
    pub async fn put_with_retry(&self, values: Vec<(String, Bytes)>) -> Result<(), StoreError> {
        let mut tries = Retry::default();
        while self.claim.is_valid() {
            match self.put(values.clone()).await {
                Err(StoreError::Unreachable(_) | StoreError::DiskFull(_)) if tries.again().await => {}
                outcome => return outcome,
            }
        }
        Err(StoreError::Conflict { key: self.claim.resource().key() })
    }
}

/// Lists the values under `prefix` of the task whose key prefix is `task`. Works on any node,
/// without a claim.
///
/// # Errors
/// As [`CheckpointStore::get`].
pub async fn list(
    meta: &dyn MetaStore,
    task: &str,
    prefix: &str,
) -> Result<Vec<(String, Bytes)>, StoreError> {
    let mut values = Vec::new();
    for (key, found) in meta.list(&format!("{task}{prefix}")).await? {
        let value = unpack(&key, found.value).await?;
        values.extend(key.strip_prefix(task).map(|key| (key.to_owned(), value)));
    }
    Ok(values)
}

/// Deletes all checkpoints of the task whose key prefix is `task`. No run of the task may still
/// write.
///
/// # Errors
/// An error of the store. Call again to delete the remaining keys.
pub async fn forget(meta: &dyn MetaStore, task: &str) -> Result<(), StoreError> {
    let keys = meta.list(task).await?.into_iter().map(|(key, _)| key).collect();
    concurrently::delete_all(meta, keys).await
}

async fn pack(key: &str, value: Bytes) -> Result<Bytes, StoreError> {
    let size = value.len();
    let packed = run_blocking(size, move || {
        let packed = compress(CompressionType::Zstd, None, value).map_err(|error| error.to_string())?;
        let mut framed = BytesMut::with_capacity(packed.len() + 1);
        framed.put_u8(ZSTD);
        framed.put(packed);
        Ok(framed.freeze())
    })
    .await
    .map_err(|error| StoreError::Io(format!("{key:?} cannot be compressed: {error}")))?;
    if packed.len() > MAX_STORED_BYTES || size > MAX_VALUE_BYTES {
        return Err(StoreError::Io(format!(
            "{key:?} has {size} bytes, {} compressed, and at most {MAX_STORED_BYTES} can be kept",
            packed.len()
        )));
    }
    Ok(packed)
}

async fn unpack(key: &str, stored: Bytes) -> Result<Bytes, StoreError> {
    let unreadable = |why: String| StoreError::Corrupt(format!("{key:?} cannot be read: {why}"));
    match stored.first() {
        Some(&ZSTD) => {
            let packed = stored.slice(1..);
            // Assume that the value expands fourfold.
            run_blocking(packed.len() * 4, move || {
                decompress(CompressionType::Zstd, &packed, MAX_VALUE_BYTES).map_err(|error| error.to_string())
            })
            .await
            .map_err(unreadable)
        }
        Some(_) => Err(unreadable("a later release wrote it".to_owned())),
        None => Err(unreadable("it is empty".to_owned())),
    }
}

/// Runs `work` on the blocking thread pool, or inline if `size` is small.
async fn run_blocking(
    size: usize,
    work: impl FnOnce() -> Result<Bytes, String> + Send + 'static,
) -> Result<Bytes, String> {
    if size <= MAX_INLINE_COMPRESS_BYTES {
        return work();
    }
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::poll;
    use hstream_cluster::NodeId;
    use hstream_cluster::ownership::Kind;
    use hstream_store::Expect;
    use hstream_store::disk::{Disk, FaultDisk};
    use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
    use hstream_store::failpoints::{Call, FailpointStore, When};
    use hstream_testkit::HANG_TIMEOUT;
    use std::pin::pin;
    use tokio::time::timeout;

    async fn store() -> Arc<dyn MetaStore> {
        let disk = Arc::new(FaultDisk::new()) as Arc<dyn Disk>;
        let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
        EmbeddedStore::open(disk, options).await.unwrap().meta()
    }

    async fn owner(meta: &Arc<dyn MetaStore>, node: u32) -> (Arc<Ownership>, CheckpointStore) {
        let ownership = Ownership::sharing(meta.clone(), NodeId(node)).await;
        let claim = ownership.claim_here(Kind::Connector, "people").await.unwrap();
        (ownership.clone(), CheckpointStore::new(meta.clone(), ownership, claim, "io/task/t1/"))
    }

    #[tokio::test]
    async fn values_round_trip_and_are_stored_compressed() {
        let meta = store().await;
        let (_, saved) = owner(&meta, 1).await;
        let large = Bytes::from("state ".repeat(200_000));
        let values = vec![("state/users".to_owned(), large.clone()), ("run".to_owned(), Bytes::from("7"))];
        saved.put(values).await.unwrap();
        assert_eq!(saved.get("run").await.unwrap().as_deref(), Some(&b"7"[..]));
        assert_eq!(saved.get("none").await.unwrap(), None);
        assert_eq!(saved.list("state/").await.unwrap(), [("state/users".to_owned(), large)]);
        let stored = meta.get("io/task/t1/state/users").await.unwrap().unwrap();
        assert!(stored.value.len() < 10_000, "{}", stored.value.len());
        // Each task has its own values.
        meta.put("io/task/t2/run", Bytes::from("x"), Expect::Any).await.unwrap();
        forget(&*meta, "io/task/t1/").await.unwrap();
        assert_eq!(saved.list("").await.unwrap(), []);
        assert!(meta.get("io/task/t2/run").await.unwrap().is_some());
    }

    #[tokio::test]
    async fn checkpoints_are_deleted_concurrently() {
        let meta = FailpointStore::over(store().await);
        let keys = ["io/task/t1/a", "io/task/t1/b"];
        meta.put_many(keys.map(|key| (key.to_owned(), Bytes::new())).into(), None).await.unwrap();
        let [first, mut second] = keys.map(|key| meta.stop(When::Before, Call::Delete, key));
        let resume = async {
            second.reached().await;
            first.go();
            second.go();
        };
        tokio::join!(forget(&*meta, "io/task/t1/"), resume).0.unwrap();
        assert_eq!(meta.list("io/task/").await.unwrap(), []);
    }

    #[tokio::test]
    async fn unpolled_write_does_not_block_other_writes() {
        let meta = store().await;
        let (_ownership, saved) = owner(&meta, 1).await;
        let value = |key: &str| vec![(key.to_owned(), Bytes::from("1"))];
        let mut first = pin!(saved.put(value("first")));
        assert!(poll!(&mut first).is_pending());
        timeout(HANG_TIMEOUT, saved.put(value("second"))).await.expect("it has its turn").unwrap();
        first.await.unwrap();
        assert_eq!(saved.list("").await.unwrap().len(), 2);
    }

    #[tokio::test]
    async fn nothing_is_written_once_another_node_owns_the_task() {
        let meta = store().await;
        let (ownership, saved) = owner(&meta, 1).await;
        saved.put(vec![("run".to_owned(), Bytes::from("1"))]).await.unwrap();
        // Another node takes it over.
        let record = meta.get("owner/connector/people").await.unwrap().unwrap();
        meta.put("owner/connector/people", record.value, Expect::Version(record.version)).await.unwrap();
        let refused = saved.put(vec![("run".to_owned(), Bytes::from("2"))]).await;
        assert!(matches!(refused, Err(StoreError::Conflict { .. })), "{refused:?}");
        assert_eq!(saved.get("run").await.unwrap().as_deref(), Some(&b"1"[..]));
        drop(ownership);
    }

    #[tokio::test]
    async fn oversized_value_is_refused_before_any_write() {
        let meta = store().await;
        let (_, saved) = owner(&meta, 1).await;
        let mut noise = vec![0; MAX_STORED_BYTES + 1024];
        rand::fill(&mut noise[..]);
        let values = vec![("run".to_owned(), Bytes::from("1")), ("state".to_owned(), noise.into())];
        let refused = saved.put(values).await.unwrap_err().to_string();
        assert!(refused.contains("io/task/t1/state") && refused.contains("16777216"), "{refused}");
        assert_eq!(saved.get("run").await.unwrap(), None);
    }

    #[tokio::test]
    async fn value_of_a_later_release_is_reported_as_corrupt() {
        let meta = store().await;
        let (_, saved) = owner(&meta, 1).await;
        meta.put("io/task/t1/run", Bytes::from_static(b"\x02rest"), Expect::Any).await.unwrap();
        assert!(matches!(saved.get("run").await, Err(StoreError::Corrupt(_))));
    }
}
