//! The manifest that lists a backup's files. It is written last, so a backup without one is incomplete.

use super::archive::FileDigest;
use super::error::BackupError;
use super::part::Part;
use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

const NAME: &str = "manifest.json";
/// Version of the backup format. A release rejects backups with a higher version.
const FORMAT: u32 = 1;

/// The content of `manifest.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The release that wrote the backup.
    pub release: String,
    /// The time of the snapshot point, in RFC 3339 format.
    pub taken: String,
    /// The name of the store.
    pub store: String,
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
struct Written<T> {
    hstream_backup: u32,
    #[serde(flatten)]
    manifest: T,
}

/// Ignores the content, so that the version of any format can be read.
#[derive(Deserialize)]
struct Any {}

impl ManifestEntry {
    pub fn new(part: Part, sum: FileDigest, messages: u64, last: u64) -> ManifestEntry {
        ManifestEntry { name: part.file(), bytes: sum.bytes, sha256: sum.sha256, messages, last }
    }
}

impl Manifest {
    /// Writes the manifest atomically and syncs it. The other files must already be synced.
    pub fn write(&self, folder: &Path) -> Result<(), BackupError> {
        let (path, new) = (folder.join(NAME), folder.join(format!("{NAME}.new")));
        let written = Written { hstream_backup: FORMAT, manifest: self };
        let write = || {
            let text = serde_json::to_vec_pretty(&written)?;
            let mut file =
                OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
            file.write_all(&text)?;
            file.sync_all()?;
            std::fs::rename(&new, &path)?;
            File::open(folder)?.sync_all()
        };
        write().map_err(BackupError::file(&path))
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
        let Ok(Written { hstream_backup: format, manifest: Any {} }) = serde_json::from_slice(&text) else {
            return Err(unusable(format!("its {NAME} does not describe an HStreamDB backup")));
        };
        if format > FORMAT {
            return Err(unusable(format!(
                "a later release has written it (format {format}, this one knows {FORMAT}); use that release"
            )));
        }
        let read: Written<Manifest> =
            serde_json::from_slice(&text).map_err(|error| BackupError::damaged(&path, error))?;
        Ok(read.manifest)
    }
}
