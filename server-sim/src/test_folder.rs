//! Temporary folders for test servers.
//!
//! A folder is removed when its owner exits. If the owner is killed, the next test server removes it. The
//! owner holds a lock on the folder, which the kernel releases on any exit.
//!
//! Only processes on the same kernel see that lock, and machines may share a temporary directory. Each folder
//! name therefore contains the boot id. Folders with other names are never removed, including those of
//! earlier releases, which have no locks.

use rustix::fs::{Mode, OFlags};
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use tempfile::TempDir;

/// Prefix of all folder names.
const PREFIX: &str = "hstream-test-";
/// Maximum attempts to create and lock a folder.
const MAX_ATTEMPTS: usize = 3;

/// A folder that is removed when this is dropped.
#[derive(Debug)]
pub(crate) struct TestFolder {
    folder: TempDir,
    /// Dropped after the folder is gone.
    _lock: Option<File>,
}

impl TestFolder {
    /// Creates a folder in `parent` that only this user can read. Its name contains `kind`.
    ///
    /// # Errors
    /// Operating system errors.
    pub(crate) fn create(parent: &Path, kind: &str) -> io::Result<TestFolder> {
        let make = |start: &str| {
            let only_for_this_user = Permissions::from_mode(0o700);
            let name = format!("{start}{kind}");
            tempfile::Builder::new().prefix(&name).permissions(only_for_this_user).tempdir_in(parent)
        };
        if let Some(prefix) = prefix() {
            for _ in 0..MAX_ATTEMPTS {
                let folder = make(&prefix)?;
                // Another process may have locked it first, to remove it.
                if let Some(lock) = lock(folder.path()) {
                    return Ok(TestFolder { folder, _lock: Some(lock) });
                }
            }
        }
        // Without locks, other processes cannot tell whether the owner has exited. Use a name that they never
        // remove.
        Ok(TestFolder { folder: make(PREFIX)?, _lock: None })
    }

    /// Returns the folder's path.
    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }
}

/// Removes the folders in `parent` whose owners were killed. Blocks the thread until that is done.
pub(crate) fn remove_left(parent: &Path) {
    let (Some(prefix), Ok(entries)) = (prefix(), fs::read_dir(parent)) else { return };
    let is_ours = |name: &OsStr| name.as_bytes().starts_with(prefix.as_bytes());
    for entry in entries.flatten().filter(|entry| is_ours(&entry.file_name())) {
        let path = entry.path();
        if let Some(_lock) = lock(&path) {
            // The next server retries after a failure.
            let _ = fs::remove_dir_all(path);
        }
    }
}

/// Returns the name prefix for this boot of this machine, or `None` if the system has no boot id.
fn prefix() -> Option<String> {
    let boot = boot_id()?;
    let start = boot.split('-').next().filter(|start| !start.is_empty())?;
    Some(format!("{PREFIX}{start}-"))
}

#[cfg(target_os = "linux")]
fn boot_id() -> Option<String> {
    procfs::sys::kernel::random::boot_id().ok()
}

#[cfg(not(target_os = "linux"))]
fn boot_id() -> Option<String> {
    None
}

/// Locks a folder of this user. `None` if it has an owner, is gone, or is a link.
fn lock(path: &Path) -> Option<File> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let folder = File::from(rustix::fs::open(path, flags, Mode::empty()).ok()?);
    folder.try_lock().ok()?;
    // The previous owner may have removed the folder before it released the lock.
    let is_same =
        |there: &Metadata, locked: &Metadata| (there.dev(), there.ino()) == (locked.dev(), locked.ino());
    let there = fs::symlink_metadata(path).ok()?;
    let locked = folder.metadata().ok()?;
    let is_own = locked.uid() == rustix::process::geteuid().as_raw();
    (is_own && is_same(&there, &locked)).then_some(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_cleanup_keeps_folders_of_live_owners() {
        let parent = tempfile::tempdir().unwrap();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..200 {
                        let folder = TestFolder::create(parent.path(), "").unwrap();
                        fs::write(folder.path().join("file"), "").unwrap();
                        remove_left(parent.path());
                        assert!(folder.path().join("file").exists());
                    }
                });
            }
        });
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0);
    }
}
