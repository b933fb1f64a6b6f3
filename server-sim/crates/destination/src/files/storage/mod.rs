//! The operations that a commit needs from a directory or a bucket.

pub mod directory;
pub mod s3;

use hstream_airbyte::failure::{Failure, Result};
use serde::{Deserialize, Serialize};
use std::{io, path::Path, time::Duration};

/// A finished file that readers cannot see yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedFile {
    /// The path under which it is published, relative to the sink's `path`.
    pub target: String,
    /// Its name in the spool folder.
    pub spool: String,
    /// The id of its multipart upload, and the ETags of the parts.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub upload: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<String>,
}

/// The result of publishing a staged file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Publication {
    Done,
    /// Neither the staged file nor its target exists, and this call has certainly not published it.
    Absent,
    /// The same after a request without an answer, which may have published it before a loader moved it.
    Unknown,
    /// The staged file can no longer be published. MinIO causes this if a client disconnects during a completion.
    Damaged,
}

/// The manifest and the files of one stream of one connector.
///
/// The names of spool files and revisions start with the run's epoch and a hyphen.
pub trait Storage {
    /// Returns the manifest, if there is one, and remembers its version.
    fn load(&mut self) -> Result<Option<Vec<u8>>>;

    /// Durably replaces the version that was last loaded or stored. Returns false if another run has replaced it.
    /// `revision` and `manifest` are never used twice.
    fn swap(&mut self, revision: &str, manifest: &[u8]) -> Result<bool>;

    /// Returns the local folder for unfinished files. It exists after the first `swap`.
    fn spool(&self) -> &Path;

    /// Returns the least time after which the storage itself may remove a staged file.
    fn staged_lifetime(&self) -> Duration {
        Duration::MAX
    }

    /// Allocates what `stage` needs. Returns whether only `discard` can free it again.
    fn reserve(&self, files: &mut [StagedFile]) -> Result<bool>;

    /// Makes the files durable, so that any later run can publish them.
    fn stage(&self, files: &mut [StagedFile]) -> Result<()>;

    /// Makes each file visible atomically and durably. This consumes the staged file, so a repeated call does nothing,
    /// even if the user has moved the published file.
    fn publish(&self, files: &[StagedFile]) -> Result<Vec<Publication>>;

    /// Removes staged files, and with `published` also their targets.
    fn discard(&self, files: &[StagedFile], published: bool) -> Result<()>;

    /// Tries to remove the spool files and revisions whose names `is_unused` accepts.
    fn sweep(&self, is_unused: &dyn Fn(&str) -> bool);
}

/// Converts an error with a file that this run has created, or with its folder.
pub fn file_failure(action: &str, path: &Path, error: &io::Error) -> Failure {
    let what = format!("{action} {}", path.display());
    if error.kind() == io::ErrorKind::NotFound {
        return Failure::transient(format!(
            "cannot {what}: another run of this connector has taken over, or a program has removed the file; the next attempt resumes from the last commit"
        ));
    }
    Failure::file(&what, error)
}
