//! The [`MetaStore`] implementation of the embedded store, backed by redb.
//!
//! One thread commits all changes. It groups the queued changes into one transaction and one sync. Each value
//! has its own checksum, because redb verifies pages only when it repairs a file.

use crate::disk::{Disk, DiskFile, is_full};
use crate::{
    Expect, Guard, MetaChange, MetaFeeds, MetaStore, MetaWatch, Result, StoreError, Versioned, Written,
};
use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use redb::{
    Database, ReadTransaction, ReadableDatabase, ReadableTable, StorageBackend, Table, TableDefinition,
    TableError, WriteTransaction,
};
use std::any::Any;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use tokio::sync::{mpsc, oneshot};

const FILE: &str = "meta.redb";
const FILE_TEMPORARY: &str = "meta.redb.new";
const VALUES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("values");
const COUNTERS: TableDefinition<'_, &str, u64> = TableDefinition::new("counters");
/// The log's own records. Earlier releases ignore this table, and no backup has it.
const LOG: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("log");
/// One counter supplies all versions, so a re-created key never reuses a version.
const LAST_VERSION: &str = "last-version";
/// Capacity of the commit queue. Writers wait when it is full.
const QUEUE_LEN: usize = 256;
/// Bytes of changes in one transaction, unless one change alone is larger.
const GROUP_BYTES: usize = 4 << 20;

/// A metadata store in one redb file.
#[derive(Debug)]
pub struct RedbMeta {
    /// `None` once closed.
    open: Mutex<Option<Open>>,
    /// Publishes committed changes to watches.
    feeds: Arc<MetaFeeds>,
}

#[derive(Debug)]
struct Open {
    file: Arc<MetaFile>,
    changes: mpsc::Sender<Change>,
    committer: JoinHandle<()>,
}

/// The redb database. redb rejects all operations after a failed write, so it is reopened if the cause was a
/// full disk.
#[derive(Debug)]
struct MetaFile {
    file: Arc<dyn DiskFile>,
    cache_bytes: usize,
    opened: Mutex<Opened>,
}

#[derive(Debug)]
struct Opened {
    database: Arc<Database>,
    /// True if a write failed because the disk was full.
    was_disk_full: Arc<AtomicBool>,
}

impl MetaFile {
    fn open(file: Arc<dyn DiskFile>, cache_bytes: usize) -> Result<MetaFile> {
        let opened = Mutex::new(open_database(Arc::clone(&file), cache_bytes)?);
        Ok(MetaFile { file, cache_bytes, opened })
    }

    fn database(&self) -> Result<Arc<Database>> {
        let mut opened = self.opened.lock();
        if opened.was_disk_full.load(Ordering::Acquire) {
            *opened = open_database(Arc::clone(&self.file), self.cache_bytes)?;
        }
        Ok(Arc::clone(&opened.database))
    }

    fn read<T>(&self, read: impl Fn(&Database) -> Result<T>) -> Result<T> {
        let mut database = self.database()?;
        loop {
            let answer = guarded(|| read(&database));
            if answer.is_ok() {
                return answer;
            }
            let now = self.database()?;
            if Arc::ptr_eq(&now, &database) {
                return answer;
            }
            // A disk-full write caused a reopen during the read. Retry.
            database = now;
        }
    }
}

#[derive(Debug)]
struct Change {
    kind: ChangeKind,
    /// Version of the value written, or 0.
    done: oneshot::Sender<Result<u64>>,
}

#[derive(Debug)]
enum ChangeKind {
    Put { key: String, value: Bytes, expect: Expect },
    PutMany { values: Vec<(String, Bytes)>, guard: Option<Guard> },
    Delete { key: String, expect: Expect },
    PutOfLog { key: LogKey, value: Bytes },
}

/// The key of a value that describes the files of this directory.
#[derive(Debug, Clone, Copy)]
pub enum LogKey {
    End,
    DamagedSegments,
}

impl LogKey {
    fn name(self) -> &'static str {
        match self {
            LogKey::End => "end",
            LogKey::DamagedSegments => "damaged-segments",
        }
    }
}

/// The metadata at one instant.
#[derive(Debug)]
pub struct MetaSnapshot(ReadTransaction);

impl MetaSnapshot {
    /// Returns the last assigned version and all values. Blocks.
    pub fn read(self) -> Result<(u64, Vec<(String, Versioned)>)> {
        guarded(|| Ok((version_in(&self.0)?, list_in(&self.0, "")?)))
    }
}

impl RedbMeta {
    /// Opens the file, creating it if there is none. Blocks.
    pub fn open(disk: &dyn Disk, cache_bytes: usize) -> Result<RedbMeta> {
        let io = |error: io::Error| StoreError::Io(format!("cannot open {FILE}: {error}"));
        let names = disk.list().map_err(io)?;
        if names.iter().any(|name| name == FILE_TEMPORARY) {
            disk.remove(FILE_TEMPORARY).map_err(io)?;
        }
        if !names.iter().any(|name| name == FILE) {
            // Create it under a temporary name, so that a crash leaves a complete file or none.
            drop(MetaFile::open(disk.create(FILE_TEMPORARY).map_err(io)?, cache_bytes)?);
            disk.rename(FILE_TEMPORARY, FILE).and_then(|()| disk.sync_dir()).map_err(io)?;
        }
        let file = disk.open(FILE).map_err(io)?;
        if was_left_open(&file)? {
            write_again(&*file).map_err(io)?;
        }
        let file = Arc::new(MetaFile::open(file, cache_bytes)?);
        let (changes, queue) = mpsc::channel(QUEUE_LEN);
        let feeds = Arc::new(MetaFeeds::default());
        let on = Arc::clone(&file);
        let committer_feeds = Arc::clone(&feeds);
        let committer = std::thread::Builder::new()
            .name("hstream-meta".into())
            .spawn(move || commit_all(&on, queue, &committer_feeds))
            .map_err(io)?;
        Ok(RedbMeta { open: Mutex::new(Some(Open { file, changes, committer })), feeds })
    }

    /// Creates the file with these values and their versions. Blocks.
    pub fn create(disk: &dyn Disk, last_version: u64, values: &[(String, Versioned)]) -> Result<()> {
        let file = disk.create(FILE).map_err(failed)?;
        let opened = open_database(file, GROUP_BYTES)?;
        guarded(|| {
            let transaction = opened.database.begin_write().map_err(failed)?;
            transaction
                .open_table(COUNTERS)
                .map_err(failed)?
                .insert(LAST_VERSION, last_version)
                .map_err(failed)?;
            let mut table = transaction.open_table(VALUES).map_err(failed)?;
            for (key, Versioned { value, version }) in values {
                table.insert(key.as_str(), encode(key, *version, value).as_slice()).map_err(failed)?;
            }
            drop(table);
            transaction.commit().map_err(failed)
        })
    }

    /// Returns a view of the committed state, which later changes do not affect.
    pub fn snapshot(&self) -> Result<MetaSnapshot> {
        self.file()?.read(|database| database.begin_read().map(MetaSnapshot).map_err(failed))
    }

    /// Returns a value of the log. A damaged one counts as absent, because the log can open without it. Blocks.
    pub fn log_value(&self, key: LogKey) -> Result<Option<Bytes>> {
        self.file()?.read(|database| {
            let table = match database.begin_read().map_err(failed)?.open_table(LOG) {
                Err(TableError::TableDoesNotExist(_)) => return Ok(None),
                table => table.map_err(failed)?,
            };
            let Some(found) = table.get(key.name()).map_err(failed)? else { return Ok(None) };
            match decode(key.name(), found.value()) {
                Ok(found) => Ok(Some(found.value)),
                Err(error) => {
                    tracing::error!(%error, "a record about the log is ignored");
                    Ok(None)
                }
            }
        })
    }

    /// Replaces a value of the log. Blocks until it is durable.
    pub fn set_log_value(&self, key: LogKey, value: Bytes) -> Result<()> {
        let (done, reply) = oneshot::channel();
        let change = Change { kind: ChangeKind::PutOfLog { key, value }, done };
        self.changes()?.blocking_send(change).map_err(|_| StoreError::Closed)?;
        reply.blocking_recv().unwrap_or_else(|_| Err(committer_died())).map(drop)
    }

    /// Closes the store after all accepted changes are durable.
    pub async fn close(&self) {
        let open = self.open.lock().take();
        let Some(Open { file, changes, committer }) = open else { return };
        drop(changes);
        let ended = super::blocking(move || {
            let joined = committer.join().is_ok();
            drop(file);
            joined
        });
        if !matches!(ended.await, Ok(true)) {
            tracing::error!("the metadata store did not close cleanly");
        }
        self.feeds.close();
    }

    fn file(&self) -> Result<Arc<MetaFile>> {
        let open = self.open.lock();
        open.as_ref().map(|open| Arc::clone(&open.file)).ok_or(StoreError::Closed)
    }

    fn changes(&self) -> Result<mpsc::Sender<Change>> {
        let open = self.open.lock();
        open.as_ref().map(|open| open.changes.clone()).ok_or(StoreError::Closed)
    }

    async fn change(&self, kind: ChangeKind) -> Result<u64> {
        let (done, reply) = oneshot::channel();
        self.changes()?.send(Change { kind, done }).await.map_err(|_| StoreError::Closed)?;
        reply.await.unwrap_or_else(|_| Err(committer_died()))
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl Fn(&Database) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let file = self.file()?;
        super::blocking(move || file.read(read)).await?
    }
}

#[async_trait]
impl MetaStore for RedbMeta {
    async fn get(&self, key: &str) -> Result<Option<Versioned>> {
        let key = key.to_owned();
        self.read(move |database| {
            let transaction = database.begin_read().map_err(failed)?;
            let table = transaction.open_table(VALUES).map_err(failed)?;
            let found = table.get(key.as_str()).map_err(failed)?;
            found.map(|value| decode(&key, value.value())).transpose()
        })
        .await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, Versioned)>> {
        let prefix = prefix.to_owned();
        self.read(move |database| list_in(&database.begin_read().map_err(failed)?, &prefix)).await
    }

    async fn put(&self, key: &str, value: Bytes, expect: Expect) -> Result<u64> {
        self.change(ChangeKind::Put { key: key.to_owned(), value, expect }).await
    }

    async fn put_many(&self, values: Vec<(String, Bytes)>, guard: Option<Guard>) -> Result<Written> {
        self.change(ChangeKind::PutMany { values, guard }).await.map(|_| Written::Once)
    }

    async fn delete(&self, key: &str, expect: Expect) -> Result<()> {
        self.change(ChangeKind::Delete { key: key.to_owned(), expect }).await.map(|_| ())
    }

    fn watch(&self, prefix: &str) -> MetaWatch {
        self.feeds.watch(prefix)
    }

    async fn settle(&self) -> Result<bool> {
        // Changes reach the watches before the write returns.
        self.file().map(|_| true)
    }
}

fn committer_died() -> StoreError {
    StoreError::Poisoned("the metadata's writer died".into())
}

/// Commits changes until all senders are dropped.
fn commit_all(file: &MetaFile, mut queue: mpsc::Receiver<Change>, feeds: &MetaFeeds) {
    let mut poison: Option<StoreError> = None;
    while let Some(first) = queue.blocking_recv() {
        let mut bytes = first.kind.bytes();
        let mut group = vec![first];
        while bytes < GROUP_BYTES
            && let Ok(change) = queue.try_recv()
        {
            bytes += change.kind.bytes();
            group.push(change);
        }
        let result = match &poison {
            Some(error) => Err(error.clone()),
            None => guarded(|| commit(file, &group)),
        };
        if let (Err(error), None) = (&result, &poison)
            && !matches!(error, StoreError::DiskFull(_))
        {
            tracing::error!(%error, "the metadata store accepts no more writes until the server is restarted");
            poison = Some(StoreError::Poisoned(format!("writing the metadata failed: {error}")));
        }
        match (result, &poison) {
            (Ok((answers, changes)), _) => {
                // Publish before replying, so that a completed write is always visible to watches.
                feeds.publish(&changes);
                for (change, answer) in group.into_iter().zip(answers) {
                    let _ = change.done.send(answer);
                }
            }
            (Err(error), poison) => {
                let error = poison.clone().unwrap_or(error);
                for change in group {
                    let _ = change.done.send(Err(error.clone()));
                }
            }
        }
    }
}

/// Commits a group in one transaction. Returns a result per change, or an error for the whole group.
fn commit(file: &MetaFile, group: &[Change]) -> Result<(Vec<Result<u64>>, Vec<MetaChange>)> {
    let transaction = file.database()?.begin_write().map_err(failed)?;
    let mut answers = Vec::with_capacity(group.len());
    let mut changes = Vec::with_capacity(group.len());
    let version = {
        let mut counters = transaction.open_table(COUNTERS).map_err(failed)?;
        let mut last = counters.get(LAST_VERSION).map_err(failed)?.map_or(0, |version| version.value());
        let mut values = transaction.open_table(VALUES).map_err(failed)?;
        for change in group {
            answers.push(match apply(&transaction, &mut values, &change.kind, &mut last, &mut changes) {
                Err(error @ (StoreError::Conflict { .. } | StoreError::Corrupt(_))) => Err(error),
                answer => Ok(answer?),
            });
        }
        counters.insert(LAST_VERSION, last).map_err(failed)?;
        last
    };
    match transaction.commit().map_err(failed) {
        // The commit may have been written anyway. If so, reopening the file has made it durable.
        Err(StoreError::DiskFull(_)) if file.read(last_version)? == version => {}
        committed => committed?,
    }
    Ok((answers, changes))
}

fn list_in(transaction: &ReadTransaction, prefix: &str) -> Result<Vec<(String, Versioned)>> {
    let table = transaction.open_table(VALUES).map_err(failed)?;
    let mut found = Vec::new();
    for entry in table.range(prefix..).map_err(failed)? {
        let (key, value) = entry.map_err(failed)?;
        if !key.value().starts_with(prefix) {
            break;
        }
        found.push((key.value().to_owned(), decode(key.value(), value.value())?));
    }
    Ok(found)
}

fn last_version(database: &Database) -> Result<u64> {
    version_in(&database.begin_read().map_err(failed)?)
}

fn version_in(transaction: &ReadTransaction) -> Result<u64> {
    let counters = transaction.open_table(COUNTERS).map_err(failed)?;
    Ok(counters.get(LAST_VERSION).map_err(failed)?.map_or(0, |version| version.value()))
}

fn apply(
    transaction: &WriteTransaction,
    values: &mut Table<'_, &'static str, &'static [u8]>,
    kind: &ChangeKind,
    last: &mut u64,
    changes: &mut Vec<MetaChange>,
) -> Result<u64> {
    let mut put = |values: &mut Table<'_, _, _>, key: &str, value: &Bytes| {
        *last += 1;
        values.insert(key, encode(key, *last, value).as_slice()).map_err(failed)?;
        changes.push(MetaChange { key: key.to_owned(), value: Some(value.clone()), version: *last });
        Ok(*last)
    };
    match kind {
        ChangeKind::Put { key, value, expect } => {
            check(values, key, *expect)?;
            put(values, key, value)
        }
        ChangeKind::PutMany { values: many, guard } => {
            if let Some(Guard { key, version }) = guard {
                check(values, key, Expect::Version(*version))?;
            }
            for (key, value) in many {
                put(values, key, value)?;
            }
            Ok(0)
        }
        ChangeKind::Delete { key, expect } => {
            check(values, key, *expect)?;
            if values.remove(key.as_str()).map_err(failed)?.is_some() {
                *last += 1;
                changes.push(MetaChange { key: key.clone(), value: None, version: *last });
            }
            Ok(0)
        }
        ChangeKind::PutOfLog { key, value } => {
            let mut table = transaction.open_table(LOG).map_err(failed)?;
            table.insert(key.name(), encode(key.name(), 0, value).as_slice()).map_err(failed)?;
            Ok(0)
        }
    }
}

fn check(values: &Table<'_, &'static str, &'static [u8]>, key: &str, expect: Expect) -> Result<()> {
    if expect == Expect::Any {
        return Ok(());
    }
    let found = values.get(key).map_err(failed)?;
    let version = found.map(|value| decode(key, value.value())).transpose()?.map(|found| found.version);
    let holds = match expect {
        Expect::Any => true,
        Expect::Absent => version.is_none(),
        Expect::Version(wanted) => version == Some(wanted),
    };
    if holds { Ok(()) } else { Err(StoreError::Conflict { key: key.to_owned() }) }
}

impl ChangeKind {
    fn bytes(&self) -> usize {
        match self {
            ChangeKind::Put { key, value, .. } => key.len() + value.len(),
            ChangeKind::PutMany { values, .. } => {
                values.iter().map(|(key, value)| key.len() + value.len()).sum()
            }
            ChangeKind::Delete { key, .. } => key.len(),
            ChangeKind::PutOfLog { value, .. } => value.len(),
        }
    }
}

/// Encodes a value as the CRC32C of key, version and value, followed by the version and the value.
fn encode(key: &str, version: u64, value: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(12 + value.len());
    bytes.extend([0; 4]);
    bytes.extend(version.to_le_bytes());
    bytes.extend(value);
    let crc = checksum(key, &bytes[4..]);
    bytes[..4].copy_from_slice(&crc.to_le_bytes());
    bytes
}

fn checksum(key: &str, rest: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(key.as_bytes()), rest)
}

fn decode(key: &str, bytes: &[u8]) -> Result<Versioned> {
    let damaged =
        || StoreError::Corrupt(format!("the value of {key:?} in {FILE} does not match its checksum"));
    let (crc, rest) = bytes.split_first_chunk().ok_or_else(damaged)?;
    let (version, value) = rest.split_first_chunk().ok_or_else(damaged)?;
    if u32::from_le_bytes(*crc) != checksum(key, rest) {
        return Err(damaged());
    }
    Ok(Versioned { value: Bytes::copy_from_slice(value), version: u64::from_le_bytes(*version) })
}

/// Returns whether the previous process exited without closing the file. Does not modify it.
fn was_left_open(file: &Arc<dyn DiskFile>) -> Result<bool> {
    guarded(|| {
        let was_left = Arc::new(AtomicBool::new(false));
        let needs_repair = Arc::clone(&was_left);
        let mut builder = Database::builder();
        builder.set_repair_callback(move |repair| {
            needs_repair.store(true, Ordering::Relaxed);
            repair.abort();
        });
        let opened =
            builder.create_with_backend(Backend { file: Arc::clone(file), was_disk_full: Arc::default() });
        if was_left.load(Ordering::Relaxed) { Ok(true) } else { opened.map(|_| false).map_err(failed) }
    })
}

/// Rewrites the file in place and syncs it.
///
/// After a failed sync, the page cache can hold data that never reaches the disk, and the next commit would
/// build on it. Those pages belong to a single commit, so a power loss during the rewrite is equivalent to
/// one during that commit.
fn write_again(file: &dyn DiskFile) -> io::Result<()> {
    let len = file.len()?;
    let mut buffer = vec![0; 1 << 20];
    let mut offset = 0;
    while offset < len {
        let size = usize::try_from(len - offset).unwrap_or(usize::MAX).min(buffer.len());
        let Some(part) = buffer.get_mut(..size) else { break };
        file.read_at(offset, part)?;
        file.write_at(offset, part)?;
        offset += size as u64;
    }
    file.sync_data()
}

fn open_database(file: Arc<dyn DiskFile>, cache_bytes: usize) -> Result<Opened> {
    guarded(|| {
        let was_disk_full = Arc::new(AtomicBool::new(false));
        let backend = Backend { file, was_disk_full: Arc::clone(&was_disk_full) };
        let mut builder = Database::builder();
        builder.set_cache_size(cache_bytes);
        let database = Arc::new(builder.create_with_backend(backend).map_err(failed)?);
        // Create both tables up front, so that reads need no special case. Skip the write if they exist,
        // because the file must also open on a full disk.
        let reading = database.begin_read().map_err(failed)?;
        if reading.open_table(VALUES).is_ok() && reading.open_table(COUNTERS).is_ok() {
            drop(reading);
            return Ok(Opened { database, was_disk_full });
        }
        drop(reading);
        let transaction = database.begin_write().map_err(failed)?;
        transaction.open_table(VALUES).map_err(failed)?;
        transaction.open_table(COUNTERS).map_err(failed)?;
        transaction.commit().map_err(failed)?;
        Ok(Opened { database, was_disk_full })
    })
}

fn failed(error: impl Into<redb::Error>) -> StoreError {
    match error.into() {
        redb::Error::Corrupted(what) => StoreError::Corrupt(format!("{FILE}: {what}")),
        redb::Error::Io(error) if is_full(&error) => StoreError::DiskFull(format!("{FILE}: {error}")),
        redb::Error::PreviousIo => {
            StoreError::Poisoned(format!("{FILE}: an earlier operation on the file failed"))
        }
        error => StoreError::Io(format!("{FILE}: {error}")),
    }
}

/// Converts a panic to an error. redb can panic on a corrupt page, which must not stop the process.
fn guarded<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        Err(StoreError::Corrupt(format!("{FILE} is malformed: {}", message_of(&*panic))))
    })
}

fn message_of(panic: &(dyn Any + Send)) -> &str {
    panic
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("unknown reason")
}

/// Adapts a [`DiskFile`] to redb's storage interface.
#[derive(Debug)]
struct Backend {
    file: Arc<dyn DiskFile>,
    was_disk_full: Arc<AtomicBool>,
}

impl Backend {
    /// Returns the file, unless the disk was full. After that, a reopened database may own the file.
    fn file(&self) -> io::Result<&dyn DiskFile> {
        if self.was_disk_full.load(Ordering::Acquire) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(&*self.file)
    }

    fn note(&self, result: io::Result<()>) -> io::Result<()> {
        if result.as_ref().is_err_and(is_full) {
            self.was_disk_full.store(true, Ordering::Release);
        }
        result
    }
}

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, io::Error> {
        self.file()?.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), io::Error> {
        self.file()?.read_at(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), io::Error> {
        self.note(self.file()?.truncate(len))
    }

    fn sync_data(&self) -> Result<(), io::Error> {
        // Hide the error kind: the state after a failed sync is unknown, and reopening would not repair it.
        self.file()?.sync_data().map_err(io::Error::other)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), io::Error> {
        self.note(self.file()?.write_at(offset, data))
    }
}
