//! The temporary directory of one run of a program.

use super::portable;
use super::system::{self, ProcessInfo};
use rustix::process::Pid;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// The parent of the run directories, inside the task directory. Names are short, because programs
/// create sockets in their temporary directory and a socket path is limited to 107 bytes.
pub(super) const RUNS: &str = "run";
const PROCESS: &str = "process";

/// Directory numbers are never reused, because another thread may still be removing the last one.
static NEXT: AtomicU64 = AtomicU64::new(1);

/// A run directory. It contains:
///
/// - `work`, the working directory, initially empty;
/// - `tmp`, for temporary files;
/// - `files`, for files that accompany records;
/// - `process`, which identifies the program for cleanup by a later server process.
#[derive(Debug)]
pub(super) struct RunFolder {
    path: PathBuf,
}

impl RunFolder {
    pub fn create(task: &Path) -> io::Result<RunFolder> {
        let path = loop {
            let path = task.join(RUNS).join(NEXT.fetch_add(1, Ordering::Relaxed).to_string());
            match create_private(&path) {
                // Left by an earlier server process.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                created => break created.map(|()| path)?,
            }
        };
        let folder = RunFolder { path };
        for path in [folder.work(), folder.temporary(), folder.staging()] {
            create_private(&path)?;
        }
        Ok(folder)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn work(&self) -> PathBuf {
        self.path.join("work")
    }

    pub fn temporary(&self) -> PathBuf {
        self.path.join("tmp")
    }

    pub fn staging(&self) -> PathBuf {
        self.path.join("files")
    }

    /// Records the program's process and the part of the task that it runs for.
    pub fn record(&self, pid: Pid, part: Option<&str>) -> io::Result<()> {
        let started = match ProcessInfo::of(pid) {
            Some(process) => process.started,
            // `ps` may omit a program that has already exited.
            None if portable::is_used() => 0,
            None => return Err(io::Error::other("/proc does not show the new process")),
        };
        let mut file =
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(self.path.join(PROCESS))?;
        let boot = system::boot()?;
        let part = part.unwrap_or_default();
        file.write_all(format!("{pid} {started} {boot} {part}\n").as_bytes())
    }

    pub fn remove(&self) {
        if let Err(error) = fs::remove_dir_all(&self.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %self.path.display(), %error, "the folder of a connector's run could not be removed");
        }
    }
}

/// Creates a directory that only this user can access.
pub(super) fn create_private(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// The contents of the file that [`RunFolder::record`] writes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub pid: i32,
    pub started: u64,
    pub boot: String,
    /// Empty for the task itself.
    pub part: String,
}

impl Record {
    /// Returns `None` if the file is missing or incomplete, because the server was killed during
    /// the start.
    pub fn read(run: &Path) -> Option<Record> {
        let text = fs::read_to_string(run.join(PROCESS)).ok()?;
        let mut words = text.strip_suffix('\n')?.splitn(4, ' ');
        let pid = words.next()?.parse().ok()?;
        let started = words.next()?.parse().ok()?;
        Some(Record { pid, started, boot: words.next()?.to_owned(), part: words.next()?.to_owned() })
    }
}
