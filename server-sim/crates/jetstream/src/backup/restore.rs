//! Restores a backup into an empty store.

use super::check::VerifiedBackup;
use super::embedded::{self, AdaptValue, VerifiedExport};
use super::error::BackupError;
use super::listed_file::ListedFile;
use super::manifest::{Manifest, Origin};
use super::marker::{self, Marker};
use super::part::Part;
use super::placement::Placement;
use super::replicas;
use super::target::{POLL_INTERVAL, Target};
use super::transfer::{Content, Transfer, end_lsn};
use crate::JetStreamOptions;
use crate::account::format_bytes;
use crate::log::{directory, lsn};
use crate::space::{Demand, PeerSpace, Peers, USAGE_DELAY, check_account};
use bytes::Bytes;
use hstream_store::disk::LocalDisk;
use hstream_store::{ShardId, ShardSpec, now_ms};
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Default number of metadata replicas in a NATS cluster.
const DEFAULT_REPLICAS: usize = 3;
/// Attempts to upload one stream. NATS gives up after 5 s without data.
const MAX_UPLOADS: usize = 3;
/// Attempts to begin an upload. With one of three peers killed, NATS chooses that peer for a third of them.
const MAX_BEGINS: usize = 12;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A verified backup that is ready to be restored.
#[derive(Debug)]
pub struct Restore {
    folder: PathBuf,
    manifest: Manifest,
    verified: Verified,
    adapt: AdaptValue,
}

#[derive(Debug)]
enum Verified {
    Nats(VerifiedBackup),
    Embedded(VerifiedExport),
}

/// The result of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// Number of NATS streams created.
    pub streams: usize,
    /// Warnings about missing replicas and uneven placement. They do not prevent nodes from starting.
    pub warnings: Vec<String>,
}

/// Receives one line for each step of a restore.
pub type Report<'a> = &'a (dyn Fn(&str) + Sync);

impl Restore {
    /// Reads the whole backup and verifies its checksums. This blocks the calling thread.
    ///
    /// # Errors
    /// [`BackupError`] if the backup is unreadable, unfinished, corrupt or from a later release. A backup that lacks
    /// records can be restored.
    pub fn check(folder: &Path) -> Result<Restore, BackupError> {
        let manifest = Manifest::read(folder)?;
        let verified = match manifest.origin {
            Origin::Nats => Verified::Nats(VerifiedBackup::read(folder, &manifest)?),
            Origin::Embedded => Verified::Embedded(VerifiedExport::read(folder, &manifest)?),
        };
        Ok(Restore { folder: folder.to_owned(), manifest, verified, adapt: |_, value, _| Some(value) })
    }

    /// Sets the function that adapts the metadata of an embedded store to NATS. By default the values are unchanged.
    #[must_use]
    pub fn adapting(self, adapt: AdaptValue) -> Restore {
        Restore { adapt, ..self }
    }

    /// Returns whether this is a backup of an embedded store.
    pub fn is_embedded(&self) -> bool {
        self.manifest.origin == Origin::Embedded
    }

    /// Returns the streams whose records were unreachable or damaged during the backup, and are missing in whole or in
    /// part.
    pub fn incomplete_streams(&self) -> &[String] {
        &self.manifest.incomplete_streams
    }

    /// Returns the shards that lack records, according to the manifest or the files.
    pub fn incomplete_shards(&self) -> BTreeSet<ShardId> {
        let mut shards = match &self.verified {
            Verified::Nats(backup) => backup.unreported.clone(),
            Verified::Embedded(export) => export.incomplete_shards(),
        };
        shards.extend(self.manifest.incomplete_shards.iter().flatten());
        shards
    }

    /// Whether the backup lacks records of which its command did not warn.
    pub fn has_unreported_gaps(&self) -> bool {
        matches!(&self.verified, Verified::Nats(backup) if !backup.unreported.is_empty())
    }

    /// Returns the keys and values of the metadata. This blocks the calling thread.
    ///
    /// # Errors
    /// [`BackupError`] if their file has changed since the check.
    pub fn metadata(&self) -> Result<Vec<(String, Bytes)>, BackupError> {
        if let Verified::Embedded(export) = &self.verified {
            return Ok(export.values());
        }
        let file = ListedFile::find(&self.folder, &self.manifest.files, &Part::Metadata.file())?;
        file.open()?.map(|message| message.map(|message| (message.subject, message.payload))).collect()
    }

    /// Returns the number of batches that an embedded store had lost to damage before the backup.
    pub fn lost_batches(&self) -> u64 {
        match &self.verified {
            Verified::Nats(_) => 0,
            Verified::Embedded(export) => export.lost_batches(),
        }
    }

    /// Returns the time of the backup's snapshot point, in RFC 3339 format.
    pub fn taken(&self) -> &str {
        &self.manifest.taken
    }

    /// Returns the release that wrote the backup.
    pub fn release(&self) -> &str {
        &self.manifest.release
    }

    /// Returns the total size of the files in bytes.
    pub fn bytes(&self) -> u64 {
        self.manifest.bytes()
    }

    /// Restores a backup of an embedded store into a new data directory. This blocks the calling thread.
    ///
    /// # Errors
    /// [`BackupError`] for a backup of a NATS store, or if the directory has data or cannot be written. No server
    /// starts on a partly written directory, and the next restore replaces its files.
    pub fn put_into_directory(&self, directory: &Path) -> Result<(), BackupError> {
        let Verified::Embedded(export) = &self.verified else {
            let reason =
                "it is a backup of a NATS store, and needs a --store instead of a data directory".to_owned();
            return Err(BackupError::Unusable { folder: self.folder.clone(), reason });
        };
        export.restore(&LocalDisk::open(directory)?)
    }

    /// Restores the backup into an empty store, and returns once all replicas on running peers are complete.
    ///
    /// # Errors
    /// [`BackupError`]. Except after [`BackupError::Unconfirmed`], the restored streams are deleted or the error lists
    /// them.
    pub async fn put_into(&self, options: &JetStreamOptions) -> Result<Restored, BackupError> {
        self.run(options, &CancellationToken::new(), &|_| {}).await
    }

    /// Like [`Restore::put_into`], with progress reports and cancellation.
    ///
    /// Cancelling `stop` makes the restore clean up and fail. Dropping the future leaves the streams for the next
    /// restore to delete.
    ///
    /// # Errors
    /// The same as [`Restore::put_into`].
    pub async fn run(
        &self,
        options: &JetStreamOptions,
        stop: &CancellationToken,
        report: Report<'_>,
    ) -> Result<Restored, BackupError> {
        let target = Target::connect(options, stop).await?;
        let usual = if target.connection.is_clustered() { DEFAULT_REPLICAS } else { 1 };
        let replicas = u32::try_from(options.replicas.unwrap_or(usual)).unwrap_or(1);
        let restored = match self.transfers(&target, replicas) {
            Ok(transfers) => {
                Box::pin(Restoration { target: &target, transfers, replicas, report }.run()).await
            }
            Err(error) => Err(error),
        };
        target.connection.close().await;
        restored
    }

    /// The streams in the order of restoring. The metadata come last, so a node never finds them without their records.
    /// Replicated streams come first and large ones before small ones, because the later ones can go to whichever peer
    /// has storage left.
    fn transfers(&self, target: &Target, replicas: u32) -> Result<Vec<Transfer<'_>>, BackupError> {
        let mut transfers = match &self.verified {
            Verified::Nats(backup) => {
                let mut transfers = Vec::new();
                for (part, live) in &backup.parts {
                    let stream = part.stream(&target.connection, &target.jetstream, replicas);
                    let file = ListedFile::find(&self.folder, &self.manifest.files, &part.file())?;
                    let added = if *part == Part::Metadata { jump_entries(backup) } else { Vec::new() };
                    transfers.push(Transfer::of_file(*part, stream, file, live, added));
                }
                transfers
            }
            Verified::Embedded(export) => embedded::transfers(export, target, replicas, self.adapt)?,
        };
        transfers.sort_by_key(|transfer| {
            let Demand { replicas, bytes } = transfer.demand();
            (transfer.part == Part::Metadata, Reverse((replicas, bytes)))
        });
        Ok(transfers)
    }
}

/// Returns the metadata entries that make the record ids of a restored NATS store jump.
fn jump_entries(backup: &VerifiedBackup) -> Vec<(String, Bytes)> {
    let Some(lanes) = backup.list.lanes else { return Vec::new() };
    let end = |(spec, _): &(ShardSpec, _)| {
        let lane = backup.parts.get(&Part::Lane(directory::lane(spec, lanes)));
        (spec.shard, lane.map_or(lsn::EMPTY_TAIL, |lane| end_lsn(lane.last)))
    };
    let mut entries =
        backup.jumps.next_entries(&Vec::from_iter(backup.list.shards.iter().map(end)), now_ms());
    entries.push(directory::restored_lanes_entry(lanes));
    entries
}

/// One run of a restore.
struct Restoration<'a> {
    target: &'a Target,
    transfers: Vec<Transfer<'a>>,
    /// Replicas of the metadata, which is also the maximum for a lane.
    replicas: u32,
    report: Report<'a>,
}

impl Restoration<'_> {
    async fn run(&self) -> Result<Restored, BackupError> {
        let target = self.target;
        self.check_empty().await?;
        self.check_account().await?;
        let mut marker = Marker::new(target);
        let mut peers = Peers::default();
        let stored = async {
            marker.create(target, self.replicas).await?;
            peers = target.checked(Peers::find(&target.probe, self.replicas).await)?;
            self.store(&marker, &peers).await
        };
        let (metadata, mut lacking, uneven) = match stored.await {
            Ok(stored) => stored,
            Err(cause) => return Err(self.clean_up(&marker, &peers, cause).await),
        };
        // Nodes can start from here on, so a failure no longer deletes anything.
        let confirmed = async {
            marker.delete(target).await?;
            let bucket = self.transfers.last().map_or("", |transfer| &transfer.stream.name);
            replicas::verify(target, &peers, bucket, self.replicas, metadata.last_seq).await
        };
        lacking.extend(confirmed.await.map_err(|cause| BackupError::Unconfirmed { cause: cause.into() })?);
        let lacking = Vec::from_iter(lacking).join(", ");
        let incomplete = (!lacking.is_empty()).then(|| {
            format!("the replicas on {lacking} are incomplete; NATS completes them when it can, and no other peer may fail until then")
        });
        Ok(Restored {
            streams: self.transfers.len(),
            warnings: incomplete.into_iter().chain(uneven).collect(),
        })
    }

    /// Refuses a store with data, and deletes the leftovers of a restore that was killed.
    async fn check_empty(&self) -> Result<(), BackupError> {
        let found = self.target.inventory().await?;
        let streams = found.names();
        if streams.is_empty() {
            return Ok(());
        }
        if !marker::is_abandoned(self.target, &found).await? {
            return Err(BackupError::HasData { url: self.target.url(), streams });
        }
        (self.report)(&format!("deleting the streams of an interrupted restore: {}", streams.join(", ")));
        for stream in &streams {
            self.target.delete(stream).await?;
        }
        Ok(())
    }

    fn demands(&self) -> Vec<Demand> {
        self.transfers.iter().map(Transfer::demand).collect()
    }

    async fn check_account(&self) -> Result<(), BackupError> {
        let mut demands = self.demands();
        // The marker.
        demands.push(Demand { replicas: self.replicas, bytes: 0 });
        let delay = if self.target.connection.is_clustered() { USAGE_DELAY } else { Duration::ZERO };
        let deadline = Instant::now() + delay;
        loop {
            match check_account(&self.target.account().await?, &demands) {
                Ok(()) => return Ok(()),
                Err(_) if Instant::now() < deadline => self.target.pause(POLL_INTERVAL).await?,
                Err(reason) => return Err(BackupError::NoSpace { url: self.target.url(), reason }),
            }
        }
    }

    /// Stores all streams. Returns the content of the metadata, the peers with incomplete replicas, and a warning about
    /// the placement.
    async fn store(
        &self,
        marker: &Marker,
        peers: &Peers,
    ) -> Result<(Content, BTreeSet<String>, Option<String>), BackupError> {
        let target = self.target;
        if !peers.away.is_empty() {
            let away = peers.away.join(", ");
            let running = peers.running.join(", ");
            (self.report)(&format!("NATS peers that do not answer: {away}; restoring to {running}"));
        }
        let space = target.checked(PeerSpace::check(&target.probe, peers, &self.demands()).await)?;
        let mut placement = Placement::new(target, peers, &space, self.replicas);
        let mut content = Content::default();
        let mut lacking = BTreeSet::new();
        for (number, transfer) in (1..).zip(&self.transfers) {
            let name = &transfer.stream.name;
            let demand = transfer.demand();
            (self.report)(&format!(
                "stream {number} of {}: {name}, {}",
                self.transfers.len(),
                format_bytes(demand.bytes)
            ));
            if transfer.part == Part::Metadata {
                placement.check_reachable().await?;
            }
            let mut uploads = 0;
            let mut begins = 0;
            loop {
                marker.check(target).await?;
                target.checked(space.check_stream(demand).await)?;
                let error = match Box::pin(self.store_stream(transfer, peers, &mut placement)).await {
                    Ok((stored, incomplete)) => {
                        content = stored;
                        placement.note_lacking(&incomplete);
                        lacking.extend(incomplete);
                        break;
                    }
                    Err(error) => error,
                };
                match error {
                    BackupError::NotTaken { .. } if uploads + 1 < MAX_UPLOADS => uploads += 1,
                    BackupError::NotBegun { .. } if begins + 1 < MAX_BEGINS => begins += 1,
                    _ => return Err(error),
                }
                (self.report)(&format!("{error}; trying again"));
                marker.check(target).await?;
                target.delete(name).await?;
                target.pause(RETRY_DELAY).await?;
            }
        }
        Ok((content, lacking, placement.warning()))
    }

    /// Stores one stream. Returns its content and the peers with an incomplete replica.
    async fn store_stream(
        &self,
        transfer: &Transfer<'_>,
        peers: &Peers,
        placement: &mut Placement<'_>,
    ) -> Result<(Content, Vec<String>), BackupError> {
        let target = self.target;
        let name = &transfer.stream.name;
        let demand = transfer.demand();
        let content = transfer.upload(target).await?;
        match transfer.part {
            Part::Metadata => return Ok((content, Vec::new())),
            Part::Lane(id) => placement.spread(id, demand.bytes, content.last_seq).await?,
            Part::Producers => {}
        }
        let lacking = replicas::verify(target, peers, name, demand.replicas, content.last_seq).await?;
        // The leader may be another peer by now.
        transfer.compare(target.info(name).await?.get("state").unwrap_or(&Value::Null), content)?;
        Ok((content, lacking))
    }

    /// Deletes the streams of a failed restore, and adds the outcome to its error.
    async fn clean_up(&self, marker: &Marker, peers: &Peers, cause: BackupError) -> BackupError {
        let target = self.target;
        let away = peers.away.clone();
        // `None` if the streams cannot be listed.
        let mut left = None;
        let deleted = async {
            if !marker.is_own(target).await? {
                // The marker was never created, or the streams belong to the restore that has replaced it.
                return Ok(false);
            }
            let streams = left.insert(target.inventory().await?.names());
            while let Some(stream) = streams.first() {
                target.delete(stream).await?;
                streams.remove(0);
            }
            Ok::<_, BackupError>(true)
        };
        let left = match deleted.await {
            Ok(false) => return cause,
            Ok(true) => Vec::new(),
            Err(error) => {
                (self.report)(&format!("the clean-up failed: {error}"));
                let all = self
                    .transfers
                    .iter()
                    .filter(|_| marker.is_created())
                    .map(|transfer| transfer.stream.name.clone());
                left.unwrap_or_else(|| all.chain([marker.stream().to_owned()]).collect())
            }
        };
        BackupError::Aborted { cause: cause.into(), away, left }
    }
}
