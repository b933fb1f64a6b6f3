//! A [`Disk`] backed by a local directory.

use super::{Disk, DiskFile, access};
use crate::{Result, StoreError};
use parking_lot::Mutex;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, IoSlice, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
#[cfg(target_os = "linux")]
use {rustix::io::ReadWriteFlags, std::io::IoSliceMut};

/// The file that records the directory's format version.
///
/// Increase the version whenever an older release would misread the layout. Format 1 has only segments, all
/// read at startup. Format 2 adds compacted segments, indexes, varint snapshots and multi-trim frames.
/// Format 3 adds jumps of record ids. Only a restored directory has it.
const FORMAT_FILE: &str = "format";
const FORMAT_TEMPORARY: &str = "format.tmp";
const FORMAT_PREFIX: &str = "hstream-server store format ";
const FORMAT_NUMBER: u32 = 2;
/// The newest readable format.
const RESTORED_FORMAT: u32 = 3;
/// The oldest readable format. A directory is upgraded before its first modification.
const OLDEST_FORMAT: u32 = 1;
const LOCK_FILE: &str = "lock";
/// The operating system's limit on buffers per vectored write.
const MAX_IO_SLICES: usize = 1024;

/// A local directory that this process has locked for exclusive use.
#[derive(Debug)]
pub struct LocalDisk {
    path: PathBuf,
    /// Kept open so that the directory can be synced even when the process is out of file descriptors.
    directory: File,
    lock: Mutex<Option<File>>,
    /// True while the format file names an older format than the current one.
    outdated: AtomicBool,
    /// False if syncs are skipped.
    syncs: bool,
}

impl LocalDisk {
    /// Opens or creates the directory, and locks it until [`Disk::close`] or drop.
    ///
    /// Also restricts access to the owner and any group that was granted access deliberately.
    ///
    /// # Errors
    /// Returns [`StoreError::Io`] if the directory is in use by another process, is not writable, was written
    /// by a newer version, or contains unrelated files. The message says what to do. The directory is
    /// unchanged.
    pub fn open(path: impl AsRef<Path>) -> Result<LocalDisk> {
        LocalDisk::open_with(path.as_ref(), true)
    }

    /// Like [`LocalDisk::open`], but skips all syncs, for tests. Data survives a process exit, not a power
    /// loss.
    ///
    /// # Errors
    /// As [`LocalDisk::open`].
    pub fn open_unsynced(path: impl AsRef<Path>) -> Result<LocalDisk> {
        LocalDisk::open_with(path.as_ref(), false)
    }

    /// Returns whether `path` is a data directory that this process can read.
    pub fn exists(path: &Path) -> bool {
        path.join(FORMAT_FILE).is_file()
    }

    fn open_with(path: &Path, syncs: bool) -> Result<LocalDisk> {
        let path = path.to_path_buf();
        let shown = path.display();
        let refused = |what: &str, error: io::Error| {
            StoreError::Io(format!("store directory {shown}: cannot {what}: {error}"))
        };
        access::create(&path).map_err(|error| refused("create it", error))?;
        let names = names_in(&path).map_err(|error| refused("read it", error))?;
        let has_format = names.iter().any(|name| name == FORMAT_FILE);
        let foreign =
            names.iter().find(|name| ![LOCK_FILE, FORMAT_TEMPORARY, "lost+found"].contains(&name.as_str()));
        if let (false, Some(foreign)) = (has_format, foreign) {
            return Err(StoreError::Io(format!(
                "store directory {shown} holds files that are not a store's (\"{foreign}\" for one); \
                 choose an empty directory"
            )));
        }
        let directory = File::open(&path).map_err(|error| refused("read it", error))?;
        let lock = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(access::of_new_file(&directory))
            .open(path.join(LOCK_FILE))
            .map_err(|error| refused("write to it", error))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(StoreError::Io(format!(
                    "store directory {shown} is in use by another running server; stop it or choose another directory"
                )));
            }
            Err(TryLockError::Error(error)) => return Err(refused("lock it", error)),
        }
        let disk = LocalDisk {
            path: path.clone(),
            directory,
            lock: Mutex::new(Some(lock)),
            outdated: AtomicBool::new(false),
            syncs,
        };
        // Read again: another process may have created the store before we had the lock.
        let found = match fs::read(path.join(FORMAT_FILE)) {
            Ok(text) => Some(check_format(&text).map_err(|what| {
                StoreError::Io(format!("store directory {shown} {what}; it was left untouched"))
            })?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(refused("read its format file", error)),
        };
        access::deny_others(&path, &disk.directory);
        match found {
            Some(number) => disk.outdated.store(number < FORMAT_NUMBER, Ordering::Relaxed),
            None => disk.write_format(FORMAT_NUMBER).map_err(|error| refused("write to it", error))?,
        }
        Ok(disk)
    }

    /// Unlocks the directory explicitly.
    ///
    /// Closing the file is not enough while this process spawns a child: until `exec`, the child holds a
    /// duplicate of the descriptor, and with it the lock.
    fn release_lock(&self) {
        if let Some(lock) = self.lock.lock().take()
            && let Err(error) = lock.unlock()
        {
            tracing::debug!(%error, "cannot unlock the store directory; closing the lock file will release it");
        }
    }

    /// Returns the options for opening a file that may have to be created.
    fn new_file(&self) -> OpenOptions {
        let mut options = OpenOptions::new();
        options.read(true).write(true).mode(access::of_new_file(&self.directory));
        options
    }

    fn write_format(&self, number: u32) -> io::Result<()> {
        let temporary = self.path.join(FORMAT_TEMPORARY);
        let mut file = self.new_file().create(true).truncate(true).open(&temporary)?;
        file.write_all(format!("{FORMAT_PREFIX}{number}\n").as_bytes())?;
        if self.syncs {
            file.sync_all()?;
        }
        fs::rename(&temporary, self.path.join(FORMAT_FILE))?;
        if !self.syncs {
            return Ok(());
        }
        self.sync_dir()?;
        // The directory itself may be new, too.
        let parent = self.path.parent().filter(|parent| !parent.as_os_str().is_empty());
        match File::open(parent.unwrap_or(Path::new("."))) {
            Ok(parent) => parent.sync_all(),
            // The parent is searchable but not readable.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => self.sync_everything(),
            Err(error) => Err(error),
        }
    }

    /// Syncs the whole file system, as a fallback when the parent directory cannot be opened.
    fn sync_everything(&self) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        rustix::fs::syncfs(&self.directory)?;
        #[cfg(not(target_os = "linux"))]
        {
            rustix::fs::sync();
            // `sync` leaves data in the drive's cache. This flushes it.
            self.directory.sync_all()?;
        }
        Ok(())
    }
}

fn names_in(path: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(path)? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

fn check_format(text: &[u8]) -> Result<u32, String> {
    let text = String::from_utf8_lossy(text);
    let number = text.trim_end().strip_prefix(FORMAT_PREFIX).and_then(|number| number.parse::<u32>().ok());
    match number {
        Some(number @ OLDEST_FORMAT..=RESTORED_FORMAT) => Ok(number),
        Some(number) if number > RESTORED_FORMAT => Err(format!(
            "was written by a newer version (format {number}, this one knows {RESTORED_FORMAT}); use that version"
        )),
        Some(number) => Err(format!("has format {number}, this version needs {FORMAT_NUMBER}")),
        None => Err("has a format file this version does not understand".into()),
    }
}

impl Disk for LocalDisk {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.new_file().create_new(true).open(self.path.join(name))?;
        Ok(Arc::new(LocalFile { file, syncs: self.syncs }))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = OpenOptions::new().read(true).write(true).open(self.path.join(name))?;
        Ok(Arc::new(LocalFile { file, syncs: self.syncs }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = names_in(&self.path)?;
        names.retain(|name| ![FORMAT_FILE, FORMAT_TEMPORARY, LOCK_FILE].contains(&name.as_str()));
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))
    }

    fn sync_dir(&self) -> io::Result<()> {
        if self.syncs { self.directory.sync_all() } else { Ok(()) }
    }

    fn free_space(&self) -> io::Result<u64> {
        let space = rustix::fs::statvfs(&self.path)?;
        Ok(space.f_bavail.saturating_mul(space.f_frsize))
    }

    fn settle_format(&self) -> io::Result<()> {
        if self.outdated.load(Ordering::Relaxed) {
            self.write_format(FORMAT_NUMBER)?;
            self.outdated.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    fn mark_restored(&self) -> io::Result<()> {
        self.write_format(RESTORED_FORMAT)?;
        self.outdated.store(false, Ordering::Relaxed);
        Ok(())
    }

    fn close(&self) {
        self.release_lock();
    }
}

impl Drop for LocalDisk {
    fn drop(&mut self) {
        self.release_lock();
    }
}

#[derive(Debug)]
struct LocalFile {
    file: File,
    syncs: bool,
}

impl DiskFile for LocalFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    #[cfg(target_os = "linux")]
    fn read_cached_at(&self, offset: u64, buffer: &mut [u8]) -> bool {
        let len = buffer.len();
        let read =
            rustix::io::preadv2(&self.file, &mut [IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT);
        read == Ok(len)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, offset)
    }

    fn write_parts_at(&self, mut offset: u64, mut parts: &mut [IoSlice<'_>]) -> io::Result<()> {
        // Skip leading empty slices.
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            let at_once = parts.get(..MAX_IO_SLICES).unwrap_or(parts);
            match rustix::io::pwritev(&self.file, at_once, offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => {
                    offset += written as u64;
                    IoSlice::advance_slices(&mut parts, written);
                }
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    /// On macOS the standard library uses `F_FULLFSYNC`, which also flushes the drive's cache.
    fn sync_data(&self) -> io::Result<()> {
        if self.syncs { self.file.sync_data() } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(path: &Path) -> String {
        LocalDisk::open(path).expect_err("must be refused").to_string()
    }

    #[test]
    fn parts_are_written_one_after_the_other() {
        let dir = tempfile::tempdir().unwrap();
        let disk = LocalDisk::open(dir.path()).unwrap();
        let file = disk.create("parts").unwrap();
        // More slices than one system call accepts, some of them empty.
        let parts: Vec<Vec<u8>> = (0..3 * 1024 + 5).map(|number| vec![number as u8; number % 4]).collect();
        let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        file.write_parts_at(7, &mut slices).unwrap();
        file.write_parts_at(
            0,
            &mut [IoSlice::new(b""), IoSlice::new(b"head"), IoSlice::new(b"er "), IoSlice::new(b"")],
        )
        .unwrap();
        let mut found = vec![0; file.len().unwrap() as usize];
        file.read_at(0, &mut found).unwrap();
        assert_eq!(found, [b"header ".to_vec(), parts.concat()].concat());
    }

    #[test]
    fn non_blocking_read_returns_the_written_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let file = LocalDisk::open(dir.path()).unwrap().create("cached").unwrap();
        file.write_at(0, b"0123456789").unwrap();
        let mut found = [0; 4];
        // Not every file system supports non-blocking reads.
        if file.read_cached_at(3, &mut found) {
            assert_eq!(&found, b"3456");
        }
        assert!(!file.read_cached_at(7, &mut found), "the file ends before");
    }

    #[test]
    fn second_open_is_refused_until_the_first_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let first = LocalDisk::open(dir.path()).unwrap();
        assert!(refusal(dir.path()).contains("in use by another running server"));
        first.close();
        LocalDisk::open(dir.path()).unwrap();
    }

    #[test]
    fn directory_lock_is_released_despite_an_inherited_descriptor() {
        let dir = tempfile::tempdir().unwrap();
        for close in [true, false] {
            let disk = LocalDisk::open(dir.path()).unwrap();
            // A spawned child holds such a duplicate until `exec`.
            let _inherited = disk.lock.lock().as_ref().unwrap().try_clone().unwrap();
            if close {
                disk.close();
            }
            drop(disk);
            LocalDisk::open(dir.path()).unwrap();
        }
    }

    #[test]
    fn a_directory_with_foreign_files_is_refused_and_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("thesis.txt"), "precious").unwrap();
        assert!(refusal(dir.path()).contains("thesis.txt"));
        assert_eq!(names_in(dir.path()).unwrap(), ["thesis.txt"]);
    }

    #[test]
    fn a_newer_format_is_refused_and_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        drop(LocalDisk::open(dir.path()).unwrap());
        fs::write(dir.path().join(FORMAT_FILE), format!("{FORMAT_PREFIX}7\n")).unwrap();
        assert!(refusal(dir.path()).contains("newer version (format 7"));
        fs::write(dir.path().join(FORMAT_FILE), "something else").unwrap();
        assert!(refusal(dir.path()).contains("does not understand"));
        assert_eq!(fs::read_to_string(dir.path().join(FORMAT_FILE)).unwrap(), "something else");
    }

    #[test]
    fn older_format_is_accepted_and_upgraded_only_on_request() {
        let dir = tempfile::tempdir().unwrap();
        let older = format!("{FORMAT_PREFIX}1\n");
        fs::write(dir.path().join(FORMAT_FILE), &older).unwrap();
        let format = || fs::read_to_string(dir.path().join(FORMAT_FILE)).unwrap();
        let disk = LocalDisk::open(dir.path()).unwrap();
        assert_eq!(format(), older);
        disk.settle_format().unwrap();
        assert_eq!(format(), format!("{FORMAT_PREFIX}{FORMAT_NUMBER}\n"));
        drop(disk);
        fs::write(dir.path().join(FORMAT_FILE), format!("{FORMAT_PREFIX}0\n")).unwrap();
        assert!(refusal(dir.path()).contains("has format 0"));
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn first_open_succeeds_below_an_unreadable_parent_directory() {
        use std::os::unix::fs::{PermissionsExt as _, chown};
        const NOBODY: u32 = 65_534;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("store");
        fs::create_dir(&path).unwrap();
        let is_root = rustix::process::geteuid().is_root();
        if is_root {
            chown(&path, Some(NOBODY), None).unwrap();
        }
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o311)).unwrap();
        // Root bypasses permission checks, so use a thread that drops its privileges.
        let opened = std::thread::spawn(move || {
            if is_root {
                rustix::thread::set_thread_uid(rustix::process::Uid::from_raw(NOBODY)).unwrap();
            }
            (
                File::open(path.parent().unwrap()).map(drop).unwrap_err().kind(),
                LocalDisk::open(&path).map(drop),
            )
        });
        let (parent, opened) = opened.join().unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o700)).unwrap();
        assert_eq!(parent, io::ErrorKind::PermissionDenied);
        opened.unwrap();
    }

    #[test]
    fn a_path_that_cannot_be_a_directory_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        fs::write(&file, "").unwrap();
        assert!(refusal(&file.join("store")).contains("cannot create it"));
    }

    #[test]
    fn a_stop_while_creating_leaves_a_directory_that_can_be_opened() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(LOCK_FILE), "").unwrap();
        fs::write(dir.path().join(FORMAT_TEMPORARY), "hst").unwrap();
        LocalDisk::open(dir.path()).unwrap();
    }

    #[test]
    fn syncing_the_directory_opens_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let disk = LocalDisk::open(dir.path().join("store")).unwrap();
        fs::rename(dir.path().join("store"), dir.path().join("elsewhere")).unwrap();
        disk.sync_dir().unwrap();
    }

    #[test]
    fn files_are_listed_without_our_own_bookkeeping() {
        let dir = tempfile::tempdir().unwrap();
        let disk = LocalDisk::open(dir.path()).unwrap();
        let file = disk.create("a").unwrap();
        file.write_at(2, b"xyz").unwrap();
        let mut back = [9; 5];
        disk.open("a").unwrap().read_at(0, &mut back).unwrap();
        assert_eq!(&back, b"\0\0xyz");
        assert_eq!(disk.list().unwrap(), ["a"]);
        assert!(disk.free_space().unwrap() > 0);
    }
}
