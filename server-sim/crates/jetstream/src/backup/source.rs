//! Backs up a store while its nodes keep serving.

use super::archive::{ArchiveWriter, Stored, create_folder, now_ns};
use super::audit::empty_mark;
use super::chains::ShardList;
use super::error::BackupError;
use super::manifest::{Manifest, ManifestEntry, Written};
use super::part::{Part, shard_of};
use super::progress::Progress;
use super::stream_copy::StreamCopy;
use super::survey::Survey;
use crate::JetStreamOptions;
use crate::connection::Connection;
use crate::log::api::JetStreamApi;
use crate::log::directory;
use crate::log::responses::unreachable;
use crate::meta::JetStreamMeta;
use bytes::Bytes;
use chrono::{SecondsFormat, Utc};
use futures::{StreamExt as _, TryStreamExt as _};
use hstream_store::{MetaStore, ShardId, Versioned};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Maximum number of streams copied concurrently.
const MAX_CONCURRENT_COPIES: usize = 4;

/// A backup in progress.
pub struct Backup {
    connection: Arc<Connection>,
    meta: Arc<JetStreamMeta>,
    jetstream: JetStreamApi,
    folder: PathBuf,
    progress: Arc<Progress>,
    parts: BTreeMap<Part, StreamCopy>,
    /// The lanes that are stored as empty ones, with their shards.
    skipped: BTreeMap<Part, Vec<ShardId>>,
    incomplete_streams: Vec<String>,
}

/// The consistent state that a backup captures: a copy of the metadata and the end of each stream just after it.
#[derive(Debug)]
pub struct SnapshotPoint {
    taken: String,
    metadata: Vec<(String, Versioned)>,
    /// The ends of the streams before, at and after the snapshot point.
    ends: [BTreeMap<Part, u64>; 3],
}

impl SnapshotPoint {
    /// Returns the copy of the metadata.
    pub fn metadata(&self) -> &[(String, Versioned)] {
        &self.metadata
    }
}

impl std::fmt::Debug for Backup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Backup").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl Backup {
    /// Connects to a store and creates the folder for its backup.
    ///
    /// # Errors
    /// [`BackupError`] if the store is unreachable or holds no cluster, or if the folder is unusable or not empty.
    pub async fn begin(options: &JetStreamOptions, folder: &Path) -> Result<Backup, BackupError> {
        let survey = Survey::of(options).await?;
        if !survey.unreachable.is_empty() {
            return Err(unreachable(&survey.unreachable_lanes().join(", "), "no answer in time").into());
        }
        Backup::begin_with(survey, folder, Vec::new()).await
    }

    /// Like [`Backup::begin`], but stores the unreachable lanes as empty ones. The manifest lists `incomplete_streams`,
    /// the names of the streams that have shards in them.
    ///
    /// # Errors
    /// [`BackupError`] if the store fails, or if the folder is unusable or not empty.
    pub async fn begin_with(
        survey: Survey,
        folder: &Path,
        incomplete_streams: Vec<String>,
    ) -> Result<Backup, BackupError> {
        create_folder(folder)?;
        let Survey { connection, meta, jetstream, bytes, unreachable } = survey;
        let progress = Arc::new(Progress { total: bytes.into(), ..Progress::default() });
        let folder = folder.to_owned();
        let parts = BTreeMap::new();
        let skipped = unreachable.into_iter().map(|(part, (_, shards))| (part, shards)).collect();
        let mut backup =
            Backup { connection, meta, jetstream, folder, progress, parts, skipped, incomplete_streams };
        backup.find_parts().await?;
        Ok(backup)
    }

    /// Returns the store's metadata.
    pub fn meta(&self) -> Arc<dyn MetaStore> {
        self.meta.clone()
    }

    /// Returns the progress counters.
    pub fn progress(&self) -> Arc<Progress> {
        self.progress.clone()
    }

    /// Copies all new messages up to the current end of each stream, which leaves less for [`Backup::complete`].
    ///
    /// # Errors
    /// [`BackupError`] if the store or a file fails.
    pub async fn copy(&mut self) -> Result<(), BackupError> {
        let ends = self.mark_ends().await?;
        self.copy_up_to(&ends, &ends, |_, _, _| {}).await
    }

    /// Takes a snapshot point that includes everything acknowledged before this call.
    ///
    /// The metadata is no newer than the records, except for the keys that `newer` selects, which are no older.
    ///
    /// # Errors
    /// [`BackupError`] if the store or a file fails.
    pub async fn moment(&mut self, newer: impl Fn(&str) -> bool) -> Result<SnapshotPoint, BackupError> {
        let before = self.mark_ends().await?;
        let taken = Utc::now().to_rfc3339_opts(SecondsFormat::Secs, true);
        let metadata = self.meta.list("").await?;
        self.find_parts().await?;
        // Stamp snapshots must not be ahead of the records, so mark their end first.
        let mut now = BTreeMap::new();
        if let Some(producers) = self.parts.get(&Part::Producers) {
            now.insert(Part::Producers, producers.mark_end().await?);
        }
        now.extend(self.mark_ends().await?.into_iter().filter(|(part, _)| *part != Part::Producers));
        let after = self.mark_ends().await?;
        let later = self.meta.list("").await?.into_iter().filter(|(key, _)| newer(key));
        let mut metadata = overlay(metadata, later);
        metadata.retain(|(key, _)| key != crate::log::scrub::KEY);
        Ok(SnapshotPoint { taken, metadata, ends: [before, now, after] })
    }

    /// Copies everything up to a snapshot point, including the messages that only some replicas have.
    ///
    /// Returns false if one of the `still` shards was written to around that point. The caller must then take a new
    /// one.
    ///
    /// # Errors
    /// [`BackupError`] if the store or a file fails.
    pub async fn complete(&mut self, moment: &SnapshotPoint, still: &[ShardId]) -> Result<bool, BackupError> {
        let still: HashSet<ShardId> = still.iter().copied().collect();
        let [before, now, after] = &moment.ends;
        let moved = AtomicU64::new(0);
        let passed = |part, subject: &str, seq| {
            // A new stream has no earlier mark.
            let of = |ends: &BTreeMap<Part, u64>| ends.get(&part).copied().unwrap_or_default();
            let is_around = (of(before) + 1..=of(after)).contains(&seq);
            let shard = matches!(part, Part::Lane(_)).then(|| shard_of(subject)).flatten();
            if is_around && shard.is_some_and(|shard| still.contains(&shard)) {
                moved.fetch_add(1, Ordering::Relaxed);
            }
        };
        self.copy_up_to(now, after, passed).await?;
        if moved.into_inner() > 0 {
            return Ok(false);
        }
        // Boxed, because it would enlarge the future of every caller.
        Box::pin(self.fill_gaps(&moment.metadata, now)).await?;
        Ok(true)
    }

    /// After [`Backup::complete`], returns the shards with records that were unreachable or that no replica has.
    pub fn incomplete_shards(&self) -> BTreeSet<ShardId> {
        let damaged = self.parts.values().flat_map(|copy| &copy.audit.incomplete);
        damaged.chain(self.skipped.values().flatten()).copied().collect()
    }

    /// Sets the names of their streams for the manifest.
    pub fn set_incomplete_streams(&mut self, names: Vec<String>) {
        self.incomplete_streams = names;
    }

    /// Returns the NATS streams of which one replica omitted messages that another one had.
    pub fn repaired_streams(&self) -> Vec<&str> {
        self.parts.values().filter(|copy| copy.was_repaired).map(StreamCopy::stream_name).collect()
    }

    /// Finishes the files and then writes the manifest.
    ///
    /// # Errors
    /// [`BackupError`] if a file cannot be written.
    pub async fn finish(self, moment: SnapshotPoint) -> Result<Written, BackupError> {
        let incomplete_shards = Some(self.incomplete_shards());
        let Backup { connection, meta, folder, parts, skipped, incomplete_streams, .. } = self;
        let SnapshotPoint { taken, metadata, ends: [_, ends, _] } = moment;
        let mut files = Vec::with_capacity(parts.len() + 1);
        for (part, copy) in parts {
            files.push(copy.finish(ends.get(&part).copied().unwrap_or_default())?);
        }
        for part in skipped.into_keys() {
            files.push(ManifestEntry::new(
                part.file(),
                ArchiveWriter::create(&folder.join(part.file()))?.finish()?,
                0,
                0,
            ));
        }
        files.push(write_metadata(&folder, metadata)?);
        let manifest = Manifest {
            incomplete_streams,
            incomplete_shards,
            ..Manifest::new(taken, connection.name().to_owned(), files)
        };
        let written = manifest.write(&folder)?;
        meta.close();
        connection.close().await;
        Ok(written)
    }

    /// Compares each copy with the servers and repairs it, until no replica can add anything.
    async fn fill_gaps(
        &mut self,
        metadata: &[(String, Versioned)],
        ends: &BTreeMap<Part, u64>,
    ) -> Result<(), BackupError> {
        let mut list = ShardList::default();
        for (key, found) in metadata {
            list.add(key, &found.value)?;
        }
        let list = &list;
        let mut unsettled: Vec<&mut StreamCopy> = self.parts.values_mut().collect();
        while !unsettled.is_empty() {
            let compared = futures::stream::iter(unsettled.iter_mut()).map(|copy| async move {
                let last = ends.get(&copy.part()).copied().unwrap_or_default();
                let shards = list.in_part(copy.part()).collect();
                copy.compare(last, &shards).await
            });
            compared.buffer_unordered(MAX_CONCURRENT_COPIES).try_collect::<()>().await?;
            // One at a time, because rewriting a file blocks the other copies. A trim during a repair can explain a
            // gap, so another comparison follows.
            for copy in std::mem::take(&mut unsettled) {
                if copy.repair().await? {
                    unsettled.push(copy);
                }
            }
        }
        let existing: HashSet<ShardId> =
            directory::lanes(&*self.meta).await?.into_values().flatten().collect();
        for audit in self.parts.values_mut().map(|copy| &mut copy.audit) {
            for shard in std::mem::take(&mut audit.vanished) {
                if existing.contains(&shard) {
                    audit.incomplete.insert(shard);
                } else {
                    audit.removals.push((shard, empty_mark(None)));
                }
            }
        }
        Ok(())
    }

    /// Creates a file for each stream that has none yet.
    async fn find_parts(&mut self) -> Result<(), BackupError> {
        let lanes = directory::lanes(&*self.meta).await?;
        for part in lanes.into_keys().map(Part::Lane).chain([Part::Producers]) {
            if !self.parts.contains_key(&part) && !self.skipped.contains_key(&part) {
                let stream = part.stream(&self.connection, &self.jetstream, 1);
                let jetstream = self.jetstream.clone();
                let progress = self.progress.clone();
                let copy = StreamCopy::new(part, stream, jetstream, &self.folder, progress)?;
                self.parts.insert(part, copy);
            }
        }
        Ok(())
    }

    async fn mark_ends(&self) -> Result<BTreeMap<Part, u64>, BackupError> {
        let marked = self.parts.values().map(|copy| async move { Ok((copy.part(), copy.mark_end().await?)) });
        futures::future::try_join_all(marked).await.map(|ends| ends.into_iter().collect())
    }

    async fn copy_up_to(
        &mut self,
        last: &BTreeMap<Part, u64>,
        end: &BTreeMap<Part, u64>,
        passed: impl Fn(Part, &str, u64),
    ) -> Result<(), BackupError> {
        let passed = &passed;
        let copied = futures::stream::iter(self.parts.values_mut()).map(|copy| async move {
            let part = copy.part();
            let of = |ends: &BTreeMap<Part, u64>| ends.get(&part).copied().unwrap_or_default();
            copy.copy(of(last), of(end), |message| passed(part, &message.subject, message.seq)).await
        });
        copied.buffer_unordered(MAX_CONCURRENT_COPIES).try_collect().await
    }
}

/// Adds the `later` values to the metadata. A key that exists keeps its version.
pub(super) fn overlay(
    metadata: Vec<(String, Versioned)>,
    later: impl IntoIterator<Item = (String, Versioned)>,
) -> Vec<(String, Versioned)> {
    let mut all = BTreeMap::from_iter(metadata);
    for (key, later) in later {
        all.entry(key).and_modify(|earlier| earlier.value.clone_from(&later.value)).or_insert(later);
    }
    Vec::from_iter(all)
}

fn write_metadata(
    folder: &Path,
    mut metadata: Vec<(String, Versioned)>,
) -> Result<ManifestEntry, BackupError> {
    metadata.sort_unstable_by_key(|(_, value)| value.version);
    let mut file = ArchiveWriter::create(&folder.join(Part::Metadata.file()))?;
    let time_ns = now_ns();
    let last = metadata.last().map_or(0, |(_, value)| value.version);
    let messages = metadata.len() as u64;
    for (subject, Versioned { version: seq, value: payload }) in metadata {
        file.write(&Stored { seq, time_ns, subject, headers: Bytes::new(), payload })?;
    }
    Ok(ManifestEntry::new(Part::Metadata.file(), file.finish()?, messages, last))
}
