//! The position of a polled reader, updated in memory and saved asynchronously.
//!
//! A response counts as received when the client polls again, or when the node shuts down gracefully. After a
//! crash, unconfirmed records are read again, never skipped.

use crate::error::{Result, ServerError};
use bytes::Bytes;
use futures::stream::{self, StreamExt as _};
use hstream_cluster::ownership::{Claim, Ownership};
use hstream_store::{Expect, Lsn, MetaStore, StoreError, Versioned, concurrently};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use tonic::Code;

const PREFIX: &str = "reader-position/";
/// Maximum concurrent position writes. Each has its own guard.
const MAX_CONCURRENT_WRITES: usize = 64;

/// The position of one reader.
#[derive(Debug)]
pub(super) struct Position {
    /// Version of the reader's definition, so that a re-created reader starts afresh.
    reader: u64,
    /// The first LSN not yet sent.
    answered: AtomicU64,
    /// The first LSN not known to have been received.
    received: AtomicU64,
    saved: AtomicU64,
    /// The ownership claim, which guards position writes.
    claim: Claim,
    /// Serialises writes, so that an older position cannot overwrite a newer one.
    writing: tokio::sync::Mutex<()>,
}

impl Position {
    pub(super) fn new(reader: u64, next: Lsn, claim: Claim) -> Self {
        Position {
            claim,
            writing: tokio::sync::Mutex::new(()),
            reader,
            answered: AtomicU64::new(next),
            received: AtomicU64::new(next),
            saved: AtomicU64::new(next),
        }
    }

    /// Version of the reader's entry.
    pub(super) fn reader(&self) -> u64 {
        self.reader
    }

    /// Returns the ownership claim.
    pub(super) fn claim(&self) -> &Claim {
        &self.claim
    }

    /// Marks the last response as received. Returns true if the position advanced.
    pub(super) fn receive(&self) -> bool {
        let answered = self.answered.load(Ordering::Relaxed);
        self.received.swap(answered, Ordering::Relaxed) != answered
    }

    /// Records that a response was sent, and that the next one starts at `next`.
    pub(super) fn answer(&self, next: Lsn) {
        self.answered.store(next, Ordering::Relaxed);
    }

    fn unsaved(&self) -> Option<Lsn> {
        let received = self.received.load(Ordering::Relaxed);
        (received != self.saved.load(Ordering::Relaxed)).then_some(received)
    }

    /// Reads what an earlier process saved for this reader.
    pub(super) async fn load(meta: &dyn MetaStore, id: &str, reader: u64) -> Result<Option<Lsn>> {
        let Some(found) = meta.get(&key(id)).await? else { return Ok(None) };
        let (its, next) = parse(id, &found)?;
        Ok((its == reader).then_some(next))
    }

    /// Saves the positions that changed.
    ///
    /// If the store is not shared, they are written with one sync. Otherwise each write is guarded by its
    /// claim. A reader that moved to another node is skipped, and its claim ends.
    pub(super) async fn save<'a>(
        meta: &dyn MetaStore,
        ownership: &Ownership,
        positions: impl Iterator<Item = (&'a str, &'a Position)>,
    ) -> Result<()> {
        let moved = positions.filter_map(|(id, position)| Some((id, position, position.unsaved()?)));
        let (alone, shared): (Vec<_>, Vec<_>) =
            moved.partition(|(_, position, _)| position.claim.guard().is_none());
        if !alone.is_empty() {
            let values = alone.iter().map(|(id, position, next)| position.entry(id, *next)).collect();
            meta.put_many(values, None).await?;
            for (_, position, next) in alone {
                position.saved.store(next, Ordering::Relaxed);
            }
        }
        let writes: Vec<_> =
            shared.into_iter().map(|(id, position, _)| position.save_guarded(meta, ownership, id)).collect();
        let written: Vec<Result<()>> =
            stream::iter(writes).buffer_unordered(MAX_CONCURRENT_WRITES).collect().await;
        written.into_iter().collect()
    }

    async fn save_guarded(&self, meta: &dyn MetaStore, ownership: &Ownership, id: &str) -> Result<()> {
        let _writing = self.writing.lock().await;
        let Some(next) = self.unsaved() else { return Ok(()) };
        match ownership.write(&self.claim, meta, vec![self.entry(id, next)]).await {
            // A conflict means that another node owns the reader, so there is nothing to retry.
            Ok(()) | Err(StoreError::Conflict { .. }) => {
                self.saved.store(next, Ordering::Relaxed);
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }

    fn entry(&self, id: &str, next: Lsn) -> (String, Bytes) {
        (key(id), Bytes::from(format!("{} {next}", self.reader)))
    }

    /// Removes what was saved for a reader.
    pub(super) async fn forget(meta: &dyn MetaStore, id: &str) -> Result<()> {
        Ok(meta.delete(&key(id), Expect::Any).await?)
    }

    /// Removes the positions of deleted readers and returns the others.
    ///
    /// `readers` has the versions of the known readers. Unknown ones are looked up under `reader_key`,
    /// because another node may have just created them.
    pub(super) async fn forget_gone(
        meta: &dyn MetaStore,
        readers: &HashMap<String, u64>,
        reader_key: fn(&str) -> String,
    ) -> Result<HashMap<String, Lsn>> {
        let mut positions = HashMap::new();
        let mut unknown = Vec::new();
        for (key, found) in meta.list(PREFIX).await? {
            let id = key.strip_prefix(PREFIX).unwrap_or_default();
            let (reader, next) = parse(id, &found)?;
            if readers.get(id).copied() == Some(reader) {
                positions.insert(id.to_owned(), next);
            } else {
                unknown.push((reader_key(id), reader, key, found.version));
            }
        }
        let removals = unknown.into_iter().map(|(reader_key, reader, key, version)| async move {
            if meta.get(&reader_key).await?.is_some_and(|found| found.version == reader) {
                return Ok(());
            }
            match meta.delete(&key, Expect::Version(version)).await {
                Err(StoreError::Conflict { .. }) => Ok(()),
                deleted => deleted,
            }
        });
        concurrently::try_all(removals).await?;
        Ok(positions)
    }
}

fn key(id: &str) -> String {
    format!("{PREFIX}{id}")
}

fn parse(id: &str, found: &Versioned) -> Result<(u64, Lsn)> {
    let parts = std::str::from_utf8(&found.value).ok().and_then(|text| text.split_once(' '));
    parts.and_then(|(reader, next)| Some((reader.parse().ok()?, next.parse().ok()?))).ok_or_else(|| {
        ServerError::plain(Code::DataLoss, format!("the saved position of reader {id:?} cannot be read"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_cluster::NodeId;
    use hstream_cluster::ownership::Kind;
    use hstream_store::disk::{Disk, FaultDisk};
    use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
    use hstream_store::failpoints::{Call, FailpointStore, When};
    use std::sync::Arc;
    use std::time::Duration;

    /// A polled reader on a node that shares its store.
    #[derive(Clone)]
    struct Reader {
        staged: Arc<FailpointStore>,
        ownership: Arc<Ownership>,
        position: Arc<Position>,
    }

    impl Reader {
        async fn new() -> Reader {
            let disk = Arc::new(FaultDisk::new()) as Arc<dyn Disk>;
            let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
            let staged = FailpointStore::over(EmbeddedStore::open(disk, options).await.unwrap().meta());
            let ownership = Ownership::sharing(staged.clone(), NodeId(1)).await;
            let claim = ownership.claim(Kind::ShardReader, "r").await.unwrap();
            Reader { staged, ownership, position: Arc::new(Position::new(7, 1, claim)) }
        }

        /// Marks everything before `next` as received and starts saving it.
        fn polled(&self, next: Lsn) -> tokio::task::JoinHandle<Result<()>> {
            self.position.answer(next);
            assert!(self.position.receive());
            let Reader { staged, ownership, position } = self.clone();
            tokio::spawn(async move {
                Position::save(&*staged, &ownership, [("r", &*position)].into_iter()).await
            })
        }

        async fn saved(&self) -> Option<Lsn> {
            Position::load(&*self.staged, "r", 7).await.unwrap()
        }
    }

    #[tokio::test]
    async fn an_earlier_write_does_not_land_after_a_later_one() {
        let reader = Reader::new().await;
        let mut writes = reader.staged.stop(When::Before, Call::PutMany, PREFIX);
        let first = reader.polled(5);
        writes.reached().await;
        let mut second = reader.polled(9);
        // The second write would have finished by now unless it is blocked.
        let through = tokio::time::timeout(Duration::from_millis(100), &mut second).await;
        writes.go();
        first.await.unwrap().unwrap();
        if through.is_err() {
            second.await.unwrap().unwrap();
        }
        assert_eq!(reader.saved().await, Some(9));
    }

    #[tokio::test]
    async fn duplicate_of_an_earlier_write_does_not_land_after_a_later_one() {
        let reader = Reader::new().await;
        let mut writes = reader.staged.stop(When::Before, Call::PutMany, PREFIX);
        let first = reader.polled(5);
        writes.reached().await;
        let copy = writes.repeat();
        first.await.unwrap().unwrap();
        reader.polled(9).await.unwrap().unwrap();
        assert!(matches!(copy.land().await, Err(StoreError::Conflict { .. })));
        assert_eq!(reader.saved().await, Some(9));
    }
}
