//! Reads a backup file and checks it against its manifest entry.

use super::archive::{ArchiveReader, FileDigest, Stored};
use super::error::BackupError;
use super::manifest::ManifestEntry;
use std::path::{Path, PathBuf};

/// A file that the manifest lists. A restore reads each file twice, and the second read can differ from the first.
#[derive(Debug, Clone)]
pub(super) struct ListedFile {
    pub path: PathBuf,
    entry: ManifestEntry,
}

/// The messages of a [`ListedFile`]. They are intact only if the iterator ends without an error.
pub(super) struct CheckedMessages {
    listed: ListedFile,
    /// `None` after the end or an error.
    file: Option<ArchiveReader>,
    messages: u64,
    last: u64,
}

impl ListedFile {
    pub fn new(folder: &Path, entry: &ManifestEntry) -> ListedFile {
        ListedFile { path: folder.join(&entry.name), entry: entry.clone() }
    }

    /// Finds the file with this name among the `entries` of a manifest.
    pub fn find(folder: &Path, entries: &[ManifestEntry], name: &str) -> Result<ListedFile, BackupError> {
        let found =
            entries.iter().find(|entry| entry.name == name).map(|entry| ListedFile::new(folder, entry));
        found.ok_or_else(|| BackupError::Unusable {
            folder: folder.to_owned(),
            reason: format!("its manifest does not name {name}"),
        })
    }

    pub fn open(&self) -> Result<CheckedMessages, BackupError> {
        let file = Some(ArchiveReader::open(&self.path)?);
        Ok(CheckedMessages { listed: self.clone(), file, messages: 0, last: 0 })
    }

    /// Passes all messages to `each`, and checks the whole file.
    pub fn verify(
        &self,
        mut each: impl FnMut(&Stored) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        self.open()?.try_for_each(|message| each(&message?))
    }
}

impl CheckedMessages {
    fn read(&mut self, mut file: ArchiveReader) -> Result<Option<Stored>, BackupError> {
        let ListedFile { path, entry } = &self.listed;
        let damaged = |reason: &str| Err(BackupError::damaged(path, reason));
        if let Some(message) = file.next()? {
            if message.seq <= self.last {
                return damaged("its messages are out of order");
            }
            (self.file, self.messages, self.last) = (Some(file), self.messages + 1, message.seq);
            return Ok(Some(message));
        }
        let FileDigest { bytes, sha256 } = file.finish()?;
        if (bytes, &sha256) != (entry.bytes, &entry.sha256) {
            return damaged("its checksum does not match the manifest");
        }
        if self.messages != entry.messages || self.last > entry.last {
            return damaged("its messages do not match the manifest");
        }
        Ok(None)
    }
}

impl Iterator for CheckedMessages {
    type Item = Result<Stored, BackupError>;

    fn next(&mut self) -> Option<Self::Item> {
        let file = self.file.take()?;
        self.read(file).transpose()
    }
}
