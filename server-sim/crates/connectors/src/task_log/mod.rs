//! The log of one connector, with messages from its program and from the server.

mod files;
mod text;

use super::secrets::Secrets;
use files::Files;
use hstream_store::background;
use hstream_task::Progress;
use parking_lot::{Mutex, MutexGuard};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use text::{Text, beginning, without_end};
use tokio::sync::{Notify, watch};
pub use tracing::Level;

/// Maximum bytes queued for the disk.
const MAX_QUEUED_BYTES: usize = 1 << 20;
/// Interval between writes. It limits a program that floods its log to 5 MB/s.
const WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// The log of one task, stored in its directory. Lines have a time and a level, and are numbered
/// from 1. The newest 8 MiB are kept.
///
/// Writing never blocks: if the disk cannot keep up, lines are dropped and counted.
///
/// Cheap to clone. Dropping the last clone flushes and closes the log. Open only one per task, or
/// the line numbers will conflict.
#[derive(Debug, Clone)]
pub struct TaskLog {
    queue: Arc<Open>,
}

/// Closes the queue when it is dropped.
#[derive(Debug)]
struct Open(Arc<Queue>);

impl Drop for Open {
    fn drop(&mut self) {
        self.0.waiting().is_closed = true;
        self.0.changed.notify_one();
        self.0.hurry.notify_one();
    }
}

#[derive(Debug)]
struct Queue {
    folder: PathBuf,
    waiting: Mutex<Waiting>,
    /// Receives the warnings and the retries.
    progress: Mutex<Arc<Progress>>,
    changed: Notify,
    /// Notified to write without delay, because a reader is waiting.
    hurry: Notify,
    /// Number of messages that have been written or dropped.
    written: watch::Sender<u64>,
}

/// The messages that are not written yet.
#[derive(Debug, Default)]
struct Waiting {
    texts: Vec<Text>,
    bytes: usize,
    /// Messages dropped after these, because the queue was full.
    lost: u64,
    /// Total number of messages submitted.
    taken: u64,
    secrets: Secrets,
    is_closed: bool,
}

impl TaskLog {
    /// Opens the log in a [`TaskFolder`](super::process::TaskFolder) and continues after its last
    /// line.
    ///
    /// # Errors
    /// An I/O error.
    pub async fn open(task: impl AsRef<Path>) -> io::Result<TaskLog> {
        let folder = task.as_ref().join("log");
        let path = folder.clone();
        let files =
            tokio::task::spawn_blocking(move || Files::open(path)).await.map_err(io::Error::other)??;
        let queue = Arc::new(Queue {
            folder,
            waiting: Mutex::default(),
            progress: Mutex::default(),
            changed: Notify::new(),
            hurry: Notify::new(),
            written: watch::Sender::new(0),
        });
        background::spawn(write(queue.clone(), files));
        Ok(TaskLog { queue: Arc::new(Open(queue)) })
    }

    /// Logs each line of `text`. A long text is truncated to 64 KiB.
    pub fn line(&self, level: Level, text: &str) {
        let queue = &self.queue.0;
        let mut waiting = queue.waiting();
        waiting.taken += 1;
        let kept = beginning(text);
        if waiting.bytes + kept.len() > MAX_QUEUED_BYTES {
            waiting.lost += 1;
            return;
        }
        waiting.bytes += kept.len() + size_of::<Text>();
        let whole = (kept.len() < text.len()).then_some(text.len());
        let secrets = waiting.secrets.clone();
        waiting.texts.push(Text { time: SystemTime::now(), level, text: kept.to_owned(), whole, secrets });
        drop(waiting);
        queue.changed.notify_one();
    }

    /// Sends later warnings and retries to the status of a run. Until then, the log collects them itself.
    pub(crate) fn report_to(&self, progress: Arc<Progress>) {
        *self.queue.0.progress.lock() = progress;
    }

    /// Returns the receiver of warnings and retries.
    pub(crate) fn progress(&self) -> Arc<Progress> {
        self.queue.0.progress.lock().clone()
    }

    /// Logs and reports a warning, which replaces an earlier one about `subject`.
    pub(crate) fn warn(&self, subject: &str, text: impl AsRef<str>) {
        self.line(Level::WARN, text.as_ref());
        self.progress().warn(&self.mask(subject), self.mask(text.as_ref()));
    }

    /// Returns the reported warnings, without secrets.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.progress().health().masked(|text| self.mask(text)).warnings.into_values().collect()
    }

    /// Replaces the set of secrets that are masked from now on.
    pub fn set_secrets(&self, secrets: Secrets) {
        self.queue.0.waiting().secrets = secrets;
    }

    /// Returns `text` as the log would show it: masked, and truncated to 64 KiB.
    pub fn mask(&self, text: &str) -> String {
        let secrets = self.queue.0.waiting().secrets.clone();
        let kept = beginning(text);
        let masked = secrets.mask(kept);
        if kept.len() < text.len() { without_end(&masked).to_owned() } else { masked.into_owned() }
    }

    /// Returns up to `count` lines and at most 1 MiB, starting at line `begin`. Lines are numbered
    /// from 1.
    ///
    /// Lines logged before the call are included. The result is empty if `begin` or `count` is 0,
    /// or if `begin` is past the last line. If line `begin` has been removed, the result is one
    /// line that ends with the number of the oldest line:
    /// `[lines 1 to 4999 are gone, the oldest line is 5000]`.
    ///
    /// # Errors
    /// An I/O error.
    pub async fn read(&self, begin: u64, count: u64) -> io::Result<String> {
        self.flush().await;
        let folder = self.queue.0.folder.clone();
        tokio::task::spawn_blocking(move || files::read(&folder, begin, count))
            .await
            .map_err(io::Error::other)?
    }

    /// Waits until all earlier messages are written.
    pub async fn flush(&self) {
        let queue = &self.queue.0;
        let taken = queue.waiting().taken;
        queue.hurry.notify_one();
        let _ = queue.written.subscribe().wait_for(|written| *written >= taken).await;
    }
}

impl Queue {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock()
    }
}

/// Writes queued messages until the log is closed.
async fn write(queue: Arc<Queue>, mut files: Files) {
    loop {
        queue.changed.notified().await;
        let (texts, lost, taken, is_closed) = {
            let mut waiting = queue.waiting();
            waiting.bytes = 0;
            let texts = std::mem::take(&mut waiting.texts);
            (texts, std::mem::take(&mut waiting.lost), waiting.taken, waiting.is_closed)
        };
        // A hung disk blocks only this task.
        let written = tokio::task::spawn_blocking(move || {
            files.write(&texts, lost);
            files
        });
        // The runtime is shutting down, or the write panicked.
        let Ok(written) = written.await else {
            queue.written.send_replace(u64::MAX);
            return;
        };
        files = written;
        queue.written.send_replace(taken);
        if is_closed {
            return;
        }
        tokio::select! {
            () = tokio::time::sleep(WRITE_INTERVAL) => {}
            () = queue.hurry.notified() => {}
        }
    }
}

#[cfg(test)]
mod tests;
