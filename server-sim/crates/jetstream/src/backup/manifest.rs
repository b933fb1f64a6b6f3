//! The manifest that lists a backup's files. It is written last, so a backup without one is unfinished.

use super::archive::FileDigest;
use super::error::BackupError;
use hstream_store::ShardId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

const NAME: &str = "manifest.json";
/// The highest version of the backup format. A release rejects backups with a higher version.
const FORMAT: u32 = 3;

/// The summary of a finished backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// The time of the snapshot point, in RFC 3339 format.
    pub taken: String,
    /// Total size of the files in bytes.
    pub bytes: u64,
}

/// The kind of store that was backed up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Origin {
    #[default]
    Nats,
    Embedded,
}

/// The content of `manifest.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The release that wrote the backup.
    pub release: String,
    /// The time of the snapshot point, in RFC 3339 format.
    pub taken: String,
    /// The name of a NATS store.
    pub store: String,
    #[serde(default)]
    pub origin: Origin,
    /// The streams whose records were unreachable or damaged, and are missing in whole or in part. The chart's
    /// `backup.sh` looks for this key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incomplete_streams: Vec<String>,
    /// The shards that lack records. `None` before release 1.0, which did not compare its copy with the replicas.
    #[serde(default)]
    pub incomplete_shards: Option<BTreeSet<ShardId>>,
    /// Whether an embedded store had jumps of record ids. Only the version of the format records this.
    #[serde(skip)]
    pub has_id_jumps: bool,
    pub files: Vec<ManifestEntry>,
}

/// The manifest's entry for one file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ManifestEntry {
    pub name: String,
    pub bytes: u64,
    /// The checksum, as `sha256sum` prints it.
    pub sha256: String,
    /// Messages in it.
    pub messages: u64,
    /// Last sequence of the stream at the snapshot point.
    pub last: u64,
}

#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    hstream_backup: u32,
    #[serde(flatten)]
    manifest: T,
}

/// Ignores the content, so that the version of any format can be read.
#[derive(Deserialize)]
struct Any {}

impl ManifestEntry {
    pub fn new(name: String, sum: FileDigest, messages: u64, last: u64) -> ManifestEntry {
        ManifestEntry { name, bytes: sum.bytes, sha256: sum.sha256, messages, last }
    }
}

impl Manifest {
    /// Returns the manifest of a complete backup of a NATS store, written by this release.
    pub fn new(taken: String, store: String, files: Vec<ManifestEntry>) -> Manifest {
        let release = env!("CARGO_PKG_VERSION").to_owned();
        Manifest {
            release,
            taken,
            store,
            origin: Origin::Nats,
            incomplete_streams: Vec::new(),
            incomplete_shards: Some(BTreeSet::new()),
            has_id_jumps: false,
            files,
        }
    }

    /// Returns the total size of the files in bytes.
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }

    /// Writes the manifest atomically and syncs it. The other files must already be synced.
    pub fn write(&self, folder: &Path) -> Result<Written, BackupError> {
        let path = folder.join(NAME);
        let new = folder.join(format!("{NAME}.new"));
        // The lowest version that describes the backup, so that earlier releases can restore it.
        let hstream_backup = match self.origin {
            Origin::Nats => 1,
            Origin::Embedded if !self.has_id_jumps => 2,
            Origin::Embedded => FORMAT,
        };
        let written = Envelope { hstream_backup, manifest: self };
        let write = || {
            let text = serde_json::to_vec_pretty(&written)?;
            let mut file =
                OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
            file.write_all(&text)?;
            file.sync_all()?;
            std::fs::rename(&new, &path)?;
            File::open(folder)?.sync_all()
        };
        write().map_err(BackupError::file(&path))?;
        Ok(Written { taken: self.taken.clone(), bytes: self.bytes() })
    }

    /// Reads the manifest of a backup.
    pub fn read(folder: &Path) -> Result<Manifest, BackupError> {
        let unusable = |reason: String| BackupError::Unusable { folder: folder.to_owned(), reason };
        let path = folder.join(NAME);
        let text = std::fs::read(&path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => unusable(format!(
                "it has no {NAME}: it is not a backup, or the backup is unfinished or was copied incompletely"
            )),
            _ => BackupError::file(&path)(error),
        })?;
        let Ok(Envelope { hstream_backup: format, manifest: Any {} }) = serde_json::from_slice(&text) else {
            return Err(unusable(format!("its {NAME} does not describe an HStreamDB backup")));
        };
        if format > FORMAT {
            return Err(unusable(format!(
                "a later release has written it (format {format}, this one knows {FORMAT}); use that release"
            )));
        }
        let read: Envelope<Manifest> =
            serde_json::from_slice(&text).map_err(|error| BackupError::damaged(&path, error))?;
        Ok(read.manifest)
    }
}
