//! The log of one connector: what its program says, and what the server says about it.

mod files;
mod text;

use super::secrets::Secrets;
use files::Files;
use hstream_store::background;
use parking_lot::{Mutex, MutexGuard};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use text::{Text, beginning, without_end};
use tokio::sync::{Notify, watch};
pub use tracing::Level;

/// Most bytes that wait for the disk.
const MAX_QUEUED_BYTES: usize = 1 << 20;
/// Time between two writes. A program that floods its log costs the disk 5 MB/s and no more.
const WRITE_INTERVAL: Duration = Duration::from_millis(200);

/// The log of one task, in files below its folder: lines with time and level, numbered from 1. The newest 8 MiB are kept.
///
/// Writing never waits: lines that come faster than the disk takes them are counted and left out. Cheap to clone; the last
/// clone that is dropped ends it, after its lines are written. Open one for each task: two would count its lines twice.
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
    changed: Notify,
    /// A reader waits for the lines.
    hurry: Notify,
    /// How many texts have been written or lost.
    written: watch::Sender<u64>,
}

/// What the disk has not taken yet.
#[derive(Debug, Default)]
struct Waiting {
    texts: Vec<Text>,
    bytes: usize,
    /// Lines that found no room behind these.
    lost: u64,
    /// Texts since the beginning.
    taken: u64,
    secrets: Secrets,
    is_closed: bool,
}

impl TaskLog {
    /// Opens the log in the folder of a task, a [`TaskFolder`](super::process::TaskFolder), and goes on with its last line.
    ///
    /// # Errors
    /// Whatever the disk says.
    pub async fn open(task: impl AsRef<Path>) -> io::Result<TaskLog> {
        let folder = task.as_ref().join("log");
        let path = folder.clone();
        let files =
            tokio::task::spawn_blocking(move || Files::open(path)).await.map_err(io::Error::other)??;
        let queue = Arc::new(Queue {
            folder,
            waiting: Mutex::default(),
            changed: Notify::new(),
            hurry: Notify::new(),
            written: watch::Sender::new(0),
        });
        background::spawn(write(queue.clone(), files));
        Ok(TaskLog { queue: Arc::new(Open(queue)) })
    }

    /// Adds a text, as one line for each of its lines. Of a long one the first 64 KiB are kept.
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

    /// From now on these secrets are masked, and no others.
    pub fn set_secrets(&self, secrets: Secrets) {
        self.queue.0.waiting().secrets = secrets;
    }

    /// A text as the log would show it: without secrets, and of a long one the first 64 KiB.
    pub fn mask(&self, text: &str) -> String {
        let secrets = self.queue.0.waiting().secrets.clone();
        let kept = beginning(text);
        let masked = secrets.mask(kept);
        if kept.len() < text.len() { without_end(&masked).to_owned() } else { masked.into_owned() }
    }

    /// At most `count` lines beginning with the line number `begin`, at most 1 MiB; the first line is 1. Lines that were said
    /// before the call are there. Empty if `begin` or `count` is 0 and behind the last line. If `begin` is no longer kept, one
    /// line that says so and ends with the number of the oldest line: `[lines 1 to 4999 are gone, the oldest line is 5000]`.
    ///
    /// # Errors
    /// Whatever the disk says.
    pub async fn read(&self, begin: u64, count: u64) -> io::Result<String> {
        self.flush().await;
        let folder = self.queue.0.folder.clone();
        tokio::task::spawn_blocking(move || files::read(&folder, begin, count))
            .await
            .map_err(io::Error::other)?
    }

    /// Waits until everything that was said before is written.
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

/// Writes what waits, until the log is closed.
async fn write(queue: Arc<Queue>, mut files: Files) {
    loop {
        queue.changed.notified().await;
        let (texts, lost, taken, is_closed) = {
            let mut waiting = queue.waiting();
            waiting.bytes = 0;
            let texts = std::mem::take(&mut waiting.texts);
            (texts, std::mem::take(&mut waiting.lost), waiting.taken, waiting.is_closed)
        };
        // A disk that does not answer holds up this task and no other.
        let written = tokio::task::spawn_blocking(move || {
            files.write(&texts, lost);
            files
        });
        // The runtime has ended, or a thread of it has.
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
