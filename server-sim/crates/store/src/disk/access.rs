//! Restricts a data directory to its owner and, optionally, a group chosen by the operator.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::Path;

const OTHERS_BITS: u32 = 0o007;
const GROUP_BITS: u32 = 0o070;
/// New files inherit the group of a setgid directory. Kubernetes sets this bit on volumes with `fsGroup`.
const SETGID_BIT: u32 = 0o2000;

/// Creates the directory with mode 0700 if it is missing. Missing parents get their mode from the umask.
pub(super) fn create(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        fs::create_dir_all(parent)?;
    }
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        created => created,
    }
}

/// Returns the mode for a new file: read and write for the owner, plus the directory's group permissions.
pub(super) fn of_new_file(directory: &File) -> u32 {
    0o600 | directory.metadata().map_or(0, |found| found.mode() & GROUP_BITS & 0o666)
}

/// Removes the permissions of other users from a data directory, and logs a warning.
///
/// The group also loses its permissions unless they look deliberate, because a world-readable directory
/// usually got its mode from the umask. A directory without permissions for others is not changed.
pub(super) fn deny_others(path: &Path, directory: &File) {
    let Ok(mode) = directory.metadata().map(|found| found.mode() & 0o7777) else { return };
    if mode & OTHERS_BITS == 0 {
        return;
    }
    let lost = if is_group_chosen(directory, mode) { OTHERS_BITS } else { OTHERS_BITS | GROUP_BITS };
    let shown = path.display();
    let closed = mode & !lost;
    let Err(error) = directory.set_permissions(Permissions::from_mode(closed)) else {
        tracing::warn!(
            "other users of this machine could read the data in {shown}: its mode was {mode:o} and is {closed:o} now. To let a \
             group read them, run: chmod -R g+rX {shown}"
        );
        return;
    };
    // The root of a Kubernetes volume belongs to root, but the server owns the files in it.
    match restrict_files(path) {
        Ok(()) if mode & SETGID_BIT != 0 => {}
        _ => tracing::warn!(
            "OTHER USERS OF THIS MACHINE CAN ENTER {shown}, whose mode is {mode:o}, and this cannot be changed: {error}. Run as its \
             owner: chmod o-rwx {shown}"
        ),
    }
}

fn is_group_chosen(directory: &File, mode: u32) -> bool {
    mode & SETGID_BIT != 0 || has_access_list(directory)
}

/// Returns whether the directory has an ACL. The group bits are its mask, so clearing them would disable it.
#[cfg(target_os = "linux")]
fn has_access_list(directory: &File) -> bool {
    rustix::fs::fgetxattr_query(directory, "system.posix_acl_access").is_ok()
}

#[cfg(not(target_os = "linux"))]
fn has_access_list(_: &File) -> bool {
    false
}

fn restrict_files(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let found = entry.metadata()?;
        let mode = found.mode() & 0o7777;
        if found.is_file() && mode & OTHERS_BITS != 0 {
            fs::set_permissions(entry.path(), Permissions::from_mode(mode & !OTHERS_BITS))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::{Disk as _, LocalDisk};
    use super::*;
    use std::path::PathBuf;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o7777
    }

    /// Reopens a store whose directory has mode `before`. Returns the modes of the directory and of a new
    /// file.
    fn reopened(before: u32, prepare: impl FnOnce(&Path)) -> (u32, u32) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("data");
        drop(LocalDisk::open(&path).unwrap());
        fs::set_permissions(&path, Permissions::from_mode(before)).unwrap();
        prepare(&path);
        let disk = LocalDisk::open(&path).unwrap();
        drop(disk.create("new").unwrap());
        (mode(&path), mode(&path.join("new")))
    }

    #[test]
    fn new_directory_and_files_are_private_and_parents_are_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("above/data");
        let disk = LocalDisk::open(&path).unwrap();
        drop(disk.create("new").unwrap());
        assert_eq!(mode(&path), 0o700);
        let files: Vec<PathBuf> = fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()).collect();
        assert!(files.len() >= 3, "{files:?}");
        for file in files {
            assert_eq!(mode(&file), 0o600, "{}", file.display());
        }
        fs::create_dir(dir.path().join("usual")).unwrap();
        assert_eq!(mode(&dir.path().join("above")), mode(&dir.path().join("usual")));
    }

    #[test]
    fn world_access_is_removed_and_deliberate_group_access_is_kept() {
        for (before, after, file) in [
            (0o755, 0o700, 0o600),
            (0o777, 0o700, 0o600),
            (0o701, 0o700, 0o600),
            (0o750, 0o750, 0o640),
            // The mode of a volume with `fsGroup`, and of a directory that earlier releases created in one.
            (0o2770, 0o2770, 0o640),
            (0o2755, 0o2750, 0o640),
        ] {
            let (directory, new) = reopened(before, |_| {});
            // The group's write permission depends on the umask.
            assert_eq!((directory, new & !0o020), (after, file), "{before:o}");
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn directory_with_an_acl_keeps_its_mask() {
        // Version 2, then tag, permissions and id for the owner, user 12345, the group, the mask and others.
        let entries =
            [(1, 7, u32::MAX), (2, 5, 12345), (4, 5, u32::MAX), (16, 5, u32::MAX), (32, 5, u32::MAX)];
        let mut list = 2_u32.to_le_bytes().to_vec();
        for (tag, rights, number) in entries {
            list.extend([u16::to_le_bytes(tag), u16::to_le_bytes(rights)].concat());
            list.extend(u32::to_le_bytes(number));
        }
        let mut is_supported = true;
        let (directory, _) = reopened(0o755, |path| {
            let flags = rustix::fs::XattrFlags::empty();
            is_supported = rustix::fs::setxattr(path, "system.posix_acl_access", &list, flags).is_ok();
        });
        assert_eq!(directory, if is_supported { 0o750 } else { 0o700 });
    }

    /// As in a directory of another owner.
    #[test]
    #[cfg(target_os = "linux")]
    fn files_lose_world_access_if_the_mode_of_the_directory_cannot_change() {
        use rustix::fs::{Mode, OFlags};
        let dir = tempfile::tempdir().unwrap();
        let (path, old) = (dir.path(), dir.path().join("old"));
        fs::set_permissions(path, Permissions::from_mode(0o2777)).unwrap();
        fs::write(&old, "").unwrap();
        fs::set_permissions(&old, Permissions::from_mode(0o644)).unwrap();
        // `fchmod` fails on such a descriptor, for every user.
        let directory =
            File::from(rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).unwrap());
        deny_others(path, &directory);
        assert_eq!([mode(path), mode(&old), of_new_file(&directory)], [0o2777, 0o640, 0o660]);
    }
}
