//! The disk abstraction of the embedded store, and its implementations.
//!
//! Everything the embedded store reads or writes goes through [`Disk`], so that a test can lose power, tear a
//! write or fail a sync at any point ([`FaultDisk`]).

mod access;
mod fault;
mod local;

pub use fault::FaultDisk;
pub use local::LocalDisk;

use std::fmt;
use std::io::{self, IoSlice};
use std::sync::Arc;

/// One flat directory of files. All calls block.
pub trait Disk: Send + Sync + fmt::Debug + 'static {
    /// Creates an empty file; fails if the name is taken. Survives a power loss only after [`Disk::sync_dir`].
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Returns the names of all files, sorted.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Renames a file, replacing any file named `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Open handles can still read it.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Makes creations, renames and removals durable.
    fn sync_dir(&self) -> io::Result<()>;

    /// Returns the free space in bytes.
    fn free_space(&self) -> io::Result<u64>;

    /// Upgrades the format marker, so that older versions no longer open the directory.
    ///
    /// The store calls this once, before its first modification.
    fn settle_format(&self) -> io::Result<()> {
        Ok(())
    }

    /// Raises the format marker, so that versions which ignore the jumps of record ids no longer open the directory.
    fn mark_restored(&self) -> io::Result<()> {
        Ok(())
    }

    /// Releases the exclusive lock on the directory. No other call may follow.
    fn close(&self);
}

/// Returns whether a write failed because the disk is full or a quota is exceeded.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// An open file of a [`Disk`]. All calls block, unless they say otherwise.
pub trait DiskFile: Send + Sync + fmt::Debug + 'static {
    /// Returns the length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Returns whether the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Fills `buffer` from `offset`. Fails with `UnexpectedEof` if the file is too short.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Fills `buffer` from the page cache without blocking. Returns false if that fails for any reason.
    fn read_cached_at(&self, _offset: u64, _buffer: &mut [u8]) -> bool {
        false
    }

    /// Writes all of `data` at `offset`, growing the file if needed.
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    /// Writes all `parts` contiguously at `offset`.
    fn write_parts_at(&self, offset: u64, parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        let whole: Vec<u8> = parts.iter().flat_map(|part| part.iter().copied()).collect();
        self.write_at(offset, &whole)
    }

    /// Truncates the file to `len` bytes, or extends it with zeros.
    fn truncate(&self, len: u64) -> io::Result<()>;

    /// Makes content and length durable.
    fn sync_data(&self) -> io::Result<()>;
}
