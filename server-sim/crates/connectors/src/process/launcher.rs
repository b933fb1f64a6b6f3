//! The thread that starts all programs.
//!
//! Programs must die with the server, even if it is killed. Linux sends the parent-death signal
//! when the *thread* that spawned a process exits. The launcher therefore uses a dedicated thread
//! that outlives all programs, and not a thread pool.

use super::exit_reason::ExitReason;
use super::handle::Process;
use super::input::Input;
use super::launch_request::LaunchRequest;
use super::lines::{Lines, PIPE_BYTES};
use super::linux::resize_pipe;
use super::memory;
use super::reaper::Reaper;
use super::task_folder::TaskFolder;
use crate::registry::Program;
use crate::task_log::{Level, TaskLog};
use bytes::Bytes;
use hstream_store::background;
use std::ffi::OsString;
use std::io;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

/// Timeout for starting a program.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Longer lines of stderr are truncated.
const MAX_STDERR_LINE: usize = 64 << 10;
/// Size limit of the exit reason. It is far below the line limit, where truncation may leave half a
/// secret unmasked.
const MAX_EXIT_REASON_BYTES: usize = 8 << 10;

/// Starts the programs of a node. Its thread exits once the launcher is dropped and all programs
/// have exited.
#[derive(Debug)]
pub struct Launcher {
    requests: mpsc::Sender<LaunchRequest>,
}

impl Launcher {
    /// Starts the thread.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn start() -> io::Result<Arc<Launcher>> {
        let (requests, received) = mpsc::channel();
        thread::Builder::new().name("io-launcher".to_owned()).spawn(move || serve(&received))?;
        Ok(Arc::new(Launcher { requests }))
    }

    /// For tests that stand in for [`Launcher::launch`].
    #[cfg(test)]
    pub(super) fn requests(&self) -> mpsc::Sender<LaunchRequest> {
        self.requests.clone()
    }

    /// Starts a program in a new, empty working directory, with its fixed arguments and
    /// `arguments`.
    ///
    /// Its stderr goes to `log`. If the future is dropped early, the program is killed.
    ///
    /// # Errors
    /// - The executable cannot be run. The message names the file.
    /// - `TimedOut` if the program has not started within a minute.
    /// - Any other I/O error.
    pub async fn launch(
        &self,
        program: &Program,
        arguments: Vec<OsString>,
        folder: &TaskFolder,
        log: &TaskLog,
    ) -> io::Result<Process> {
        let (stderr_end, stderr) = watch::channel(None);
        let program = program.clone();
        let task = folder.clone();
        let log = log.clone();
        let path = program.path.clone();
        let reaper =
            Reaper { program, arguments, task, log: log.clone(), launcher: self.requests.clone(), stderr };
        let (reply, started) = oneshot::channel();
        thread::Builder::new().name("io-program".to_owned()).spawn(move || reaper.run(reply))?;
        let started = timeout(START_TIMEOUT, started).await.map_err(|_| {
            let text =
                format!("{} has not started within a minute: its disk does not answer", path.display());
            io::Error::new(io::ErrorKind::TimedOut, text)
        })?;
        let started = started.map_err(io::Error::other)??;
        let group = started.held.0.clone();
        let stage = &group.state.stage;
        // A large pipe blocks a program with unbuffered output, such as Python, less often: 152
        // MB/s instead of 100 MB/s, with a twentieth of the context switches.
        resize_pipe(&started.stdout, PIPE_BYTES);
        let input = Input::new(started.stdin.into(), stage.clone())?;
        let output = Lines::new(started.stdout.into(), stage.clone())?;
        let stderr = Lines::new(started.stderr.into(), stage.clone())?.cut_at(MAX_STDERR_LINE);
        background::spawn(log_stderr(stderr, log, stderr_end));
        Ok(Process { input, output, group, _held: started.held })
    }
}

fn serve(requests: &mpsc::Receiver<LaunchRequest>) {
    let mut watched = Vec::new();
    loop {
        let order = match watched.is_empty() {
            true => requests.recv().map_err(mpsc::RecvTimeoutError::from),
            false => requests.recv_timeout(memory::CHECK_INTERVAL),
        };
        match order {
            Ok(LaunchRequest::Start(mut command, reply)) => drop(reply.send(command.spawn())),
            Ok(LaunchRequest::Watch(limit)) => watched.push(limit),
            Err(mpsc::RecvTimeoutError::Timeout) => memory::check(&mut watched),
            // The launcher is dropped and all programs have exited.
            Err(mpsc::RecvTimeoutError::Disconnected) => return,
        }
    }
}

async fn log_stderr(mut lines: Lines, log: TaskLog, end: watch::Sender<Option<Option<String>>>) {
    let mut exit_reason = ExitReason::default();
    while let Some(line) = log_line(&mut lines, &log).await {
        exit_reason.hear(&line);
    }
    let mut text = log.mask(&String::from_utf8_lossy(&exit_reason.at_end()));
    text.truncate(text.floor_char_boundary(MAX_EXIT_REASON_BYTES));
    end.send_replace(Some((!text.is_empty()).then_some(text)));
    // Keep reading, or SIGPIPE would kill children that are still stopping gracefully.
    lines.follow_children();
    while log_line(&mut lines, &log).await.is_some() {}
}

async fn log_line(lines: &mut Lines, log: &TaskLog) -> Option<Bytes> {
    let line = lines.next().await.ok()??.into_start();
    log.line(Level::INFO, &String::from_utf8_lossy(&line));
    Some(line)
}
