//! Recognises a data directory whose files were copied without a restore.
//!
//! The lock file holds its own identity, which a copy of the file does not have, and the store's last restore.

use crate::store::{MetaStore, id_jumps};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::UNIX_EPOCH;
use std::{fs, io};

/// No release needs the content of this file, and no backup has it.
const LOCK_FILE: &str = "lock";

/// Logs a warning at the first start of a copy. The directory must be locked.
pub(super) async fn warn_if_copied(directory: &Path, meta: &dyn MetaStore) {
    let Ok(restores) = meta.list(id_jumps::PREFIX).await else { return };
    let restore = restores.into_iter().map(|(key, _)| key).max().unwrap_or_default();
    match mark(&directory.join(LOCK_FILE), &restore) {
        Ok(false) => {}
        Ok(true) => tracing::warn!(
            "{} was copied from another directory; if the original has run since, this server reuses its record ids, so \
             stop it and run `hstream-server restore --in-place`; if the original still runs, also start with --copy-name",
            directory.display()
        ),
        Err(error) => tracing::debug!(%error, "cannot check whether the data directory is a copy"),
    }
}

/// Updates the mark in a file. Returns whether it was that of another file, with no restore since.
fn mark(file: &Path, restore: &str) -> io::Result<bool> {
    let metadata = fs::metadata(file)?;
    // A copy that replaces a deleted directory can get the same inodes.
    let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let own = format!("{}-{} {restore}", metadata.ino(), created.unwrap_or_default().as_nanos());
    let found = fs::read_to_string(file)?;
    if found == own {
        return Ok(false);
    }
    fs::write(file, own)?;
    Ok(found.split_once(' ').is_some_and(|(_, known)| known == restore))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_reported_once_unless_it_was_restored() {
        let folder = tempfile::tempdir().unwrap();
        let [original, renamed, copy, restored] = ["a", "b", "c", "d"].map(|name| folder.path().join(name));
        fs::write(&original, "").unwrap();
        assert!(!mark(&original, "").unwrap());
        fs::copy(&original, &copy).unwrap();
        fs::copy(&original, &restored).unwrap();
        fs::rename(&original, &renamed).unwrap();
        assert!(!mark(&renamed, "").unwrap());
        assert!(mark(&copy, "").unwrap());
        assert!(!mark(&copy, "").unwrap());
        assert!(!mark(&restored, "jump").unwrap());
    }
}
