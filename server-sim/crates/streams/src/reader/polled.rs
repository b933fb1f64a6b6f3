//! Polled shard readers. A reader's definition is durable on creation, and its position is saved
//! asynchronously.

use super::position::Position;
use crate::error::{Class, Result, ServerError};
use crate::limits::{Budget, Charge};
use async_trait::async_trait;
use bytes::Bytes;
use hstream_cluster::ownership::{Kind, Ownership, ResourceHandler};
use hstream_records::cursor::{Cursor, Step};
use hstream_records::received::{received, received_bytes, with_each_id, without_head};
use hstream_records::{MAX_ID_BYTES, MAX_MESSAGE_BYTES};
use hstream_store::{
    Expect, FIRST_LSN, LogStore, Lsn, MetaStore, ReadLimits, ShardId, StoreError, StoredBatch, background,
};
use hstreamdb_proto::api::ReceivedRecord;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Code;

const PREFIX: &str = "reader/";

/// Upper bound on the wait of one poll, regardless of the reader's timeout.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// The most batches that can fit in one response.
const MAX_BATCHES_PER_POLL: usize = MAX_MESSAGE_BYTES / MAX_ID_BYTES;

/// Position changes are batched for this long before they are saved.
const SAVE_DELAY: Duration = Duration::from_secs(1);

/// The definition of a polled reader.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NewReader {
    /// The id chosen by the client.
    pub id: String,
    /// The stream name as given, for information only.
    pub stream: String,
    /// The shard it reads.
    pub shard: ShardId,
    /// The LSN to start at.
    pub start: Lsn,
    /// Index of the first record to read in the batch at `start`.
    #[serde(default)]
    pub first_index: u32,
    /// How long a poll waits for data, in milliseconds.
    pub timeout_ms: u32,
}

/// Manages the polled readers of a node.
#[derive(Debug)]
pub struct PolledReaders {
    log: Arc<dyn LogStore>,
    memory: Arc<Budget>,
    saved: Arc<SaveState>,
    /// Ends the task that writes positions.
    _saver: DropGuard,
}

/// State shared with the task that saves positions.
#[derive(Debug)]
struct SaveState {
    meta: Arc<dyn MetaStore>,
    ownership: Arc<Ownership>,
    /// Readers polled since the start.
    open: Mutex<HashMap<String, Arc<Reader>>>,
    moved: Notify,
}

#[derive(Debug)]
struct Reader {
    shard: ShardId,
    position: Position,
    /// Held by one poll at a time.
    state: tokio::sync::Mutex<ReaderState>,
}

#[derive(Debug)]
struct ReaderState {
    spec: NewReader,
    cursor: Cursor,
}

impl SaveState {
    /// Registers an opened reader. Concurrent first polls share one, and a stale one is replaced.
    fn share(&self, id: &str, opened: Arc<Reader>) -> Arc<Reader> {
        let mut open = self.open.lock();
        match open.get(id) {
            Some(there)
                if there.position.reader() == opened.position.reader()
                    && there.position.claim().is_valid() =>
            {
                there.clone()
            }
            _ => {
                open.insert(id.to_owned(), opened.clone());
                opened
            }
        }
    }

    fn close(&self, id: &str, reader: u64) {
        let mut open = self.open.lock();
        if open.get(id).is_some_and(|there| there.position.reader() == reader) {
            open.remove(id);
        }
    }

    async fn save(&self) -> Result<()> {
        let open: Vec<(String, Arc<Reader>)> =
            self.open.lock().iter().map(|(id, reader)| (id.clone(), reader.clone())).collect();
        let positions = open.iter().map(|(id, reader)| (id.as_str(), &reader.position));
        let saved = Position::save(&*self.meta, &self.ownership, positions).await;
        // Drop readers that moved to another node. They are reopened if they return.
        self.open.lock().retain(|_, reader| reader.position.claim().is_valid());
        saved
    }

    async fn save_in_background(self: Arc<Self>, stop: CancellationToken) {
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.moved.notified() => {}
            }
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(SAVE_DELAY) => {}
            }
            if let Err(error) = self.save().await {
                tracing::warn!(%error, "positions of polled readers were not saved, trying again");
                self.moved.notify_one();
            }
        }
    }
}

#[async_trait]
impl ResourceHandler for SaveState {
    /// Always idle, because moving a reader costs its client only one lookup.
    fn is_idle(&self, _: &str) -> bool {
        true
    }

    async fn let_go(&self, id: &str) {
        let Some(reader) = self.open.lock().remove(id) else { return };
        let position = std::iter::once((id, &reader.position));
        if let Err(error) = Position::save(&*self.meta, &self.ownership, position).await {
            tracing::warn!(reader = id, %error, "cannot save the reader's position before it moves to another node");
        }
    }
}

impl PolledReaders {
    /// Opens the reader registry. Responses are charged to `memory`.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn open(
        log: Arc<dyn LogStore>,
        meta: Arc<dyn MetaStore>,
        memory: Arc<Budget>,
        ownership: Arc<Ownership>,
    ) -> Result<Self> {
        let entries = meta.list(PREFIX).await?;
        let readers: HashMap<String, u64> = entries
            .iter()
            .filter_map(|(key, found)| Some((key.strip_prefix(PREFIX)?.to_owned(), found.version)))
            .collect();
        let positions = Position::forget_gone(&*meta, &readers, key).await?;
        let passed = entries.iter().filter_map(|(key, found)| {
            // An unreadable definition is reported when the reader is polled.
            let reader: NewReader = serde_json::from_slice(&found.value).ok()?;
            Some((reader.shard, positions.get(key.strip_prefix(PREFIX)?)?.saturating_sub(1)))
        });
        log.outgrow(&passed.collect::<Vec<_>>()).await?;
        let saved = Arc::new(SaveState { meta, ownership, open: Mutex::default(), moved: Notify::new() });
        let keeper: Weak<SaveState> = Arc::downgrade(&saved);
        saved.ownership.keep(Kind::ShardReader, keeper);
        let stop = CancellationToken::new();
        background::spawn(saved.clone().save_in_background(stop.clone()));
        Ok(PolledReaders { log, memory, saved, _saver: stop.drop_guard() })
    }

    /// Saves all positions, counting every response as received. Call this after all polls have ended.
    pub async fn close(&self) {
        for reader in self.saved.open.lock().values() {
            reader.position.receive();
        }
        if let Err(error) = self.saved.save().await {
            tracing::warn!(%error, "cannot save the positions of polled readers; they will reread their last records");
        }
    }

    /// Checks that no reader has this id.
    ///
    /// # Errors
    /// Returns [`Class::ShardReaderExists`] or any store error.
    pub async fn check_free(&self, id: &str) -> Result<()> {
        match self.saved.meta.get(&key(id)).await? {
            Some(_) => Err(exists(id)),
            None => Ok(()),
        }
    }

    /// Creates a reader. It is durable on return.
    ///
    /// # Errors
    /// Returns [`Class::ShardReaderExists`] or any store error.
    pub async fn create(&self, reader: NewReader) -> Result<()> {
        let value = serde_json::to_vec(&reader).map_err(|error| unreadable(&reader.id, &error))?;
        match self.saved.meta.put(&key(&reader.id), Bytes::from(value), Expect::Absent).await {
            Ok(_) => Ok(()),
            Err(StoreError::Conflict { .. }) => Err(exists(&reader.id)),
            Err(other) => Err(other.into()),
        }
    }

    /// Returns the ids of all readers, sorted.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn list(&self) -> Result<Vec<String>> {
        Ok(self.list_with_shards().await?.into_iter().map(|(id, _)| id).collect())
    }

    /// Returns each reader's id and shard. The shard is `None` if the definition is unreadable.
    ///
    /// # Errors
    /// Returns any store error.
    pub async fn list_with_shards(&self) -> Result<Vec<(String, Option<ShardId>)>> {
        let entries = self.saved.meta.list(PREFIX).await?;
        let shard = |value: &[u8]| Some(serde_json::from_slice::<NewReader>(value).ok()?.shard);
        let listed = entries.into_iter().filter_map(|(key, found)| {
            let id = key.strip_prefix(PREFIX)?.to_owned();
            Some((id, shard(&found.value)))
        });
        Ok(listed.collect())
    }

    /// Returns the shard of a reader.
    ///
    /// # Errors
    /// Returns [`Class::EmptyShardReader`] if the reader does not exist, or any store error.
    pub async fn shard_of(&self, id: &str) -> Result<ShardId> {
        if let Some(reader) = self.saved.open.lock().get(id) {
            return Ok(reader.shard);
        }
        let found = self.saved.meta.get(&key(id)).await?.ok_or_else(no_reader)?;
        let spec: NewReader = serde_json::from_slice(&found.value).map_err(|error| unreadable(id, &error))?;
        Ok(spec.shard)
    }

    /// Deletes a reader. The deletion is durable on return.
    ///
    /// # Errors
    /// Returns [`Class::EmptyShardReader`] if the reader does not exist, [`Class::WrongServer`] if another
    /// node owns it, or any store error.
    pub async fn delete(&self, id: &str) -> Result<()> {
        let Some(found) = self.saved.meta.get(&key(id)).await? else { return Err(no_reader()) };
        let claim = self.saved.ownership.claim(Kind::ShardReader, id).await?;
        match self.saved.meta.delete(&key(id), Expect::Version(found.version)).await {
            Ok(()) => {}
            Err(StoreError::Conflict { .. }) => return Err(no_reader()),
            Err(other) => return Err(other.into()),
        }
        self.saved.close(id, found.version);
        Position::forget(&*self.saved.meta, id).await?;
        Ok(self.saved.ownership.forget(&claim).await?)
    }

    /// Returns the next batches of a reader, limited by `max_batches` and the response size.
    ///
    /// If none is available, waits for the reader's timeout, at most a minute, and then returns an empty
    /// result. Polls of one reader run one at a time.
    ///
    /// # Errors
    /// Returns [`Class::EmptyShardReader`] if the reader does not exist, [`Class::WrongServer`] if another
    /// node owns it, or any store error.
    pub async fn poll(&self, id: &str, max_batches: u32) -> Result<(Vec<ReceivedRecord>, Option<Charge>)> {
        let reader = self.reader(id).await?;
        let mut state = reader.state.lock().await;
        // A new poll implies that the client received the previous response.
        if reader.position.receive() {
            self.saved.moved.notify_one();
        }
        let claim = reader.position.claim();
        let answer = tokio::select! {
            answer = state.read(&*self.log, &self.memory, max_batches) => answer,
            // Stop waiting, so that the client can find the new owner.
            () = claim.lost().cancelled() => Ok((Vec::new(), None)),
        };
        if !claim.is_valid() {
            let text = format!("shard reader {id} moves to another node; look it up and ask there");
            return Err(ServerError::new(Class::ServerNotAvailable, text));
        }
        reader.position.answer(state.cursor.next());
        answer
    }

    async fn reader(&self, id: &str) -> Result<Arc<Reader>> {
        if let Some(reader) =
            self.saved.open.lock().get(id).filter(|reader| reader.position.claim().is_valid())
        {
            return Ok(reader.clone());
        }
        if self.saved.meta.get(&key(id)).await?.is_none() {
            return Err(no_reader());
        }
        let claim = self.saved.ownership.claim(Kind::ShardReader, id).await?;
        // Read again after claiming, when no previous owner can change the position.
        let Some(found) = self.saved.meta.get(&key(id)).await? else { return Err(no_reader()) };
        let spec: NewReader = serde_json::from_slice(&found.value).map_err(|error| unreadable(id, &error))?;
        let saved = Position::load(&*self.saved.meta, id, found.version).await?.unwrap_or(0);
        let start = spec.start.max(saved).max(FIRST_LSN);
        let cursor = Cursor::open(&*self.log, spec.shard, start, None)?;
        let opened = Arc::new(Reader {
            shard: spec.shard,
            position: Position::new(found.version, start, claim),
            state: tokio::sync::Mutex::new(ReaderState { spec, cursor }),
        });
        let opened = self.saved.share(id, opened);
        // Discard the reader if it was deleted or re-created while it was being opened.
        match self.saved.meta.get(&key(id)).await? {
            Some(now) if now.version == found.version => Ok(opened),
            _ => {
                self.saved.close(id, found.version);
                Err(no_reader())
            }
        }
    }
}

impl ReaderState {
    /// Returns the next batches and their charge, or nothing after the timeout.
    async fn read(
        &mut self,
        log: &dyn LogStore,
        memory: &Arc<Budget>,
        max_batches: u32,
    ) -> Result<(Vec<ReceivedRecord>, Option<Charge>)> {
        let max = (max_batches as usize).clamp(1, MAX_BATCHES_PER_POLL);
        let wait = Duration::from_millis(u64::from(self.spec.timeout_ms)).min(MAX_WAIT);
        let deadline = tokio::time::Instant::now() + wait;
        loop {
            let charge = memory.reserve(MAX_MESSAGE_BYTES).await;
            match self.cursor.step(log, ReadLimits { max_batches: max, max_bytes: MAX_MESSAGE_BYTES }).await?
            {
                Step::Batches(batches) => {
                    if let Some(gap) = self.cursor.lost() {
                        // Report the gap once. The next poll continues after it.
                        if let Some(first) = batches.first() {
                            self.cursor.back_to(first.lsn);
                        }
                        let text = format!("records of LSN {} to {} are lost", gap.from, gap.to);
                        return Err(ServerError::new(Class::DataLossGapError, text));
                    }
                    if !batches.is_empty() {
                        let batches = self.fill(log, batches, max).await?;
                        let records = self.take(batches).await;
                        // The start index may be past the batch's last record. An empty response would look
                        // like the end.
                        if !records.is_empty() {
                            return Ok((records, Some(charge)));
                        }
                    }
                }
                Step::Done => return Ok((Vec::new(), None)),
                Step::AtTail => {
                    drop(charge);
                    match tokio::time::timeout_at(deadline, self.cursor.wait()).await {
                        Ok(moved) => moved?,
                        Err(_) => return Ok((Vec::new(), None)),
                    }
                }
            }
        }
    }

    /// Adds further available batches, because a store may return fewer than requested.
    async fn fill(
        &mut self,
        log: &dyn LogStore,
        mut batches: Vec<StoredBatch>,
        max: usize,
    ) -> Result<Vec<StoredBatch>> {
        let tail = log.tail(self.spec.shard)?;
        let mut size: usize = batches.iter().map(received_bytes).sum();
        while batches.len() < max && size < MAX_MESSAGE_BYTES && self.cursor.next() <= tail {
            let next = self.cursor.next();
            match self
                .cursor
                .step(
                    log,
                    ReadLimits { max_batches: max - batches.len(), max_bytes: MAX_MESSAGE_BYTES - size },
                )
                .await
            {
                Ok(Step::Batches(more)) if self.cursor.lost().is_none() => {
                    size += more.iter().map(received_bytes).sum::<usize>();
                    batches.extend(more);
                }
                // The next poll hits the same gap or error and reports it.
                _ => {
                    self.cursor.back_to(next);
                    break;
                }
            }
        }
        Ok(batches)
    }

    /// Converts the batches that fit in one response, and rewinds the cursor to the rest.
    async fn take(&mut self, batches: Vec<StoredBatch>) -> Vec<ReceivedRecord> {
        let mut records = Vec::new();
        let mut size = 0;
        for batch in batches {
            let bytes = received_bytes(&batch);
            if !records.is_empty() && size + bytes > MAX_MESSAGE_BYTES {
                self.cursor.back_to(batch.lsn);
                break;
            }
            size += bytes;
            let is_first = batch.lsn == self.spec.start && self.spec.first_index > 0;
            let received = received(self.spec.shard, &batch).map(with_each_id);
            records.extend(match received {
                Some(received) if is_first => without_head(received, self.spec.first_index).await,
                received => received,
            });
        }
        records
    }
}

fn key(id: &str) -> String {
    format!("{PREFIX}{id}")
}

/// The detail is the upstream server's fixed text, not the id.
fn no_reader() -> ServerError {
    ServerError::new(Class::EmptyShardReader, "ShardReaderNotExists")
}

fn exists(id: &str) -> ServerError {
    ServerError::new(Class::ShardReaderExists, format!("the shard reader {id} exists already"))
}

fn unreadable(id: &str, error: &serde_json::Error) -> ServerError {
    ServerError::plain(
        Code::Internal,
        format!("the entry of reader {id:?} cannot be read or written: {error}"),
    )
}
