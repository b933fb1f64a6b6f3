//! The folder of one task.

use super::orphans::{self, Runs};
use super::run_folder::{RUNS, create_private};
use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

const FILES: &str = "files";

/// `<tasks path>/<task>`: `files/` with configuration, catalog and state, `run/` with a folder for each running program, `log/`.
/// Only the user of this server can look into it. Cheap to clone.
#[derive(Debug, Clone)]
pub struct TaskFolder {
    path: Arc<Path>,
    part: Option<Arc<str>>,
}

impl TaskFolder {
    /// Opens the folder of a task, which is created if there is none.
    ///
    /// # Errors
    /// `InvalidInput` for a task whose name is no name of a file; whatever the disk says.
    pub async fn open(root: &Path, task: &str) -> io::Result<TaskFolder> {
        let (root, task) = (root.to_owned(), file_name(task)?);
        blocking(move || {
            DirBuilder::new().recursive(true).mode(0o700).create(&root)?;
            // Later server processes must find the same path in the environment of what they end, however it was written.
            let path = root.canonicalize()?.join(task);
            for folder in [path.clone(), path.join(FILES), path.join(RUNS)] {
                create_if_missing(&folder)?;
            }
            Ok(TaskFolder { path: path.into(), part: None })
        })
        .await
    }

    /// A part with files and programs of its own, for a task that runs several programs side by side. What is said here about a
    /// task holds for its parts; what is done to the task itself includes them.
    ///
    /// # Errors
    /// As [`TaskFolder::open`].
    pub async fn part(&self, name: &str) -> io::Result<TaskFolder> {
        let part = TaskFolder { path: self.path.clone(), part: Some(file_name(name)?.into()) };
        let files = part.files();
        blocking(move || create_if_missing(&files)).await?;
        Ok(part)
    }

    /// The absolute path of the task's folder, for a part, too.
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

    /// Kills every process that runs of this task have left, also those of an earlier server process, and removes their
    /// folders. Programs of this task that run on purpose are killed, too.
    ///
    /// # Errors
    /// `TimedOut` if a killed process does not end within 10 seconds, and whatever the disk says.
    pub async fn end_leftovers(&self) -> io::Result<()> {
        let folder = self.clone();
        blocking(move || orphans::end(folder.runs())).await
    }

    /// Writes a file that only this user can read, whole or not at all, over the one that had its name.
    ///
    /// # Errors
    /// `InvalidInput` for what is no name of a file; whatever the disk says.
    pub async fn write(&self, name: &str, content: &[u8]) -> io::Result<PathBuf> {
        let (folder, name, content) = (self.files(), file_name(name)?, content.to_vec());
        blocking(move || {
            let path = folder.join(name);
            // Every run writes its files anew, so they need not survive a loss of power.
            let mut file = tempfile::NamedTempFile::new_in(folder)?;
            file.write_all(&content)?;
            file.persist(&path)?;
            Ok(path)
        })
        .await
    }

    /// Ends what is left of the task and removes the folder with all that is in it.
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

/// Names come from tasks and callers; none of them may lead out of the folder.
fn file_name(name: &str) -> io::Result<String> {
    let mut parts = Path::new(name).components();
    match (parts.next(), parts.next()) {
        (Some(Component::Normal(part)), None) if part == name => Ok(name.to_owned()),
        _ => Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{name:?} is no name of a file"))),
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}
