//! The directory of one task.

use super::orphans::{self, Runs};
use super::run_folder::{RUNS, create_private};
use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

const FILES: &str = "files";

/// The directory `<tasks path>/<task>`, accessible only to the server's user. Cheap to clone.
///
/// `files/` holds the configuration, catalog and state, `run/` a directory per running program, and
/// `log/` the log.
#[derive(Debug, Clone)]
pub struct TaskFolder {
    path: Arc<Path>,
    part: Option<Arc<str>>,
}

impl TaskFolder {
    /// Opens the directory of a task, and creates it if necessary.
    ///
    /// # Errors
    /// `InvalidInput` if `task` is not a valid file name, or an I/O error.
    pub async fn open(root: &Path, task: &str) -> io::Result<TaskFolder> {
        let root = root.to_owned();
        let task = file_name(task)?;
        blocking(move || {
            DirBuilder::new().recursive(true).mode(0o700).create(&root)?;
            // Canonicalise, because later server processes match this path against the environment
            // of orphans.
            let path = root.canonicalize()?.join(task);
            for folder in [path.clone(), path.join(FILES), path.join(RUNS)] {
                create_if_missing(&folder)?;
            }
            Ok(TaskFolder { path: path.into(), part: None })
        })
        .await
    }

    /// Opens a part with its own files and programs, for a task that runs several programs
    /// concurrently.
    ///
    /// All methods also work on a part. Cleaning up or removing the task includes its parts.
    ///
    /// # Errors
    /// As [`TaskFolder::open`].
    pub async fn part(&self, name: &str) -> io::Result<TaskFolder> {
        let part = TaskFolder { path: self.path.clone(), part: Some(file_name(name)?.into()) };
        let files = part.files();
        blocking(move || create_if_missing(&files)).await?;
        Ok(part)
    }

    /// Returns the absolute path of the task's directory, even for a part.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn part_name(&self) -> Option<&str> {
        self.part.as_deref()
    }

    fn runs(&self) -> Runs<'_> {
        Runs { task: &self.path, part: self.part_name() }
    }

    fn files(&self) -> PathBuf {
        let files = self.path.join(FILES);
        self.part.as_ref().map_or(files.clone(), |part| files.join(&**part))
    }

    /// Kills all processes of this task's runs and removes the run directories.
    ///
    /// This includes orphans of an earlier server process, and programs that are still meant to
    /// run.
    ///
    /// # Errors
    /// `TimedOut` if a killed process does not exit within 10 seconds, or an I/O error.
    pub async fn end_leftovers(&self) -> io::Result<()> {
        let folder = self.clone();
        blocking(move || orphans::end(folder.runs())).await
    }

    /// Atomically writes or replaces a file that only this user can read.
    ///
    /// # Errors
    /// `InvalidInput` if `name` is not a valid file name, or an I/O error.
    pub async fn write(&self, name: &str, content: &[u8]) -> io::Result<PathBuf> {
        let folder = self.files();
        let name = file_name(name)?;
        let content = content.to_vec();
        blocking(move || {
            let path = folder.join(name);
            // No fsync: every run rewrites its files.
            let mut file = tempfile::NamedTempFile::new_in(folder)?;
            file.write_all(&content)?;
            file.persist(&path)?;
            Ok(path)
        })
        .await
    }

    /// Kills the task's processes and removes the directory recursively.
    ///
    /// # Errors
    /// As [`TaskFolder::end_leftovers`].
    pub async fn remove(self) -> io::Result<()> {
        blocking(move || {
            let folder = if self.part.is_some() { self.files() } else { self.path.to_path_buf() };
            orphans::remove(self.runs(), &folder)
        })
        .await
    }
}

impl AsRef<Path> for TaskFolder {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

fn create_if_missing(folder: &Path) -> io::Result<()> {
    match create_private(folder) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            fs::set_permissions(folder, Permissions::from_mode(0o700))
        }
        created => created,
    }
}

/// Rejects names that could escape the directory.
fn file_name(name: &str) -> io::Result<String> {
    let mut parts = Path::new(name).components();
    match (parts.next(), parts.next()) {
        (Some(Component::Normal(part)), None) if part == name => Ok(name.to_owned()),
        _ => Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{name:?} is not a valid file name"))),
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}
