//! The thread that starts all programs.
//!
//! A program ends with its server, also when the server is killed: the system sends it SIGKILL when the *thread* that started
//! it ends. So it is one that ends after all programs, and not one of a pool, whose threads come and go.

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

/// Longest wait until a program has begun.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Stderr is for people: longer lines are cut.
const MAX_STDERR_LINE: usize = 64 << 10;
/// Most bytes of the line that tells why a program has ended. Far below the longest line, at whose end half a secret may stand.
const MAX_EXIT_REASON_BYTES: usize = 8 << 10;

/// Starts programs. One for each node; its thread ends when it has been dropped and all its programs have ended.
#[derive(Debug)]
pub struct Launcher {
    orders: mpsc::Sender<LaunchRequest>,
}

impl Launcher {
    /// Starts the thread.
    ///
    /// # Errors
    /// The system gives no further thread.
    pub fn start() -> io::Result<Arc<Launcher>> {
        let (orders, received) = mpsc::channel();
        thread::Builder::new().name("io-launcher".to_owned()).spawn(move || serve(&received))?;
        Ok(Arc::new(Launcher { orders }))
    }

    /// For tests that stand in for [`Launcher::launch`].
    #[cfg(test)]
    pub(super) fn orders(&self) -> mpsc::Sender<LaunchRequest> {
        self.orders.clone()
    }

    /// Starts a program with its fixed arguments and these, in an empty working directory of its own. What it writes to stderr
    /// goes to the log. Dropped before it returns, it leaves no program.
    ///
    /// # Errors
    /// One sentence that names the program's file, if the file cannot be run; whatever the disk says; `TimedOut` if the program has
    /// not begun within a minute.
    pub async fn launch(
        &self,
        program: &Program,
        arguments: Vec<OsString>,
        folder: &TaskFolder,
        log: &TaskLog,
    ) -> io::Result<Process> {
        let (stderr_end, stderr) = watch::channel(None);
        let (program, task, log) = (program.clone(), folder.clone(), log.clone());
        let path = program.path.clone();
        let reaper =
            Reaper { program, arguments, task, log: log.clone(), launcher: self.orders.clone(), stderr };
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
        // A program that writes each line by itself, as Python does here, is held up less often: 152 MB/s instead of 100 MB/s, with
        // a twentieth of the context switches.
        resize_pipe(&started.stdout, PIPE_BYTES);
        let input = Input::new(started.stdin.into(), stage.clone())?;
        let output = Lines::new(started.stdout.into(), stage.clone())?;
        let stderr = Lines::new(started.stderr.into(), stage.clone())?.cut_at(MAX_STDERR_LINE);
        background::spawn(log_stderr(stderr, log, stderr_end));
        Ok(Process { input, output, group, _held: started.held })
    }
}

fn serve(orders: &mpsc::Receiver<LaunchRequest>) {
    let mut watched = Vec::new();
    loop {
        let order = match watched.is_empty() {
            true => orders.recv().map_err(mpsc::RecvTimeoutError::from),
            false => orders.recv_timeout(memory::CHECK_INTERVAL),
        };
        match order {
            Ok(LaunchRequest::Start(mut command, reply)) => drop(reply.send(command.spawn())),
            Ok(LaunchRequest::Watch(limit)) => watched.push(limit),
            Err(mpsc::RecvTimeoutError::Timeout) => memory::check(&mut watched),
            // No launcher and no program is left.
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
    // Children that are still ending in order would be killed by their next message if nothing could take it.
    lines.follow_children();
    while log_line(&mut lines, &log).await.is_some() {}
}

async fn log_line(lines: &mut Lines, log: &TaskLog) -> Option<Bytes> {
    let line = lines.next().await.ok()??.into_start();
    log.line(Level::INFO, &String::from_utf8_lossy(&line));
    Some(line)
}
