//! Detects that a path no longer leads to an open file, because another program has moved, deleted or replaced it.

use std::{
    fs::{self, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

/// The device and inode of a file. No other file gets them while the file is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileId(u64, u64);

impl FileId {
    pub fn of(file: &Metadata) -> FileId {
        FileId(file.dev(), file.ino())
    }

    /// Returns the length of this file, or `None` if `path` does not lead to it.
    pub fn length_at(self, path: &Path) -> io::Result<Option<u64>> {
        match fs::metadata(path) {
            Ok(found) => Ok((FileId::of(&found) == self).then_some(found.len())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}
