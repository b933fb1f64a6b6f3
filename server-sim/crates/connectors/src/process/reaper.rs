//! The thread that prepares a program's directory, waits for its exit and cleans up after it.
//!
//! It does not use the async runtime, so cleanup also works while the runtime shuts down.

use super::command::command;
use super::disk;
use super::group::{Exit, Group, GroupState, KillOnDrop, Stage};
use super::launch_request::LaunchRequest;
use super::memory::LimitedGroup;
use super::portable::{self, Watchdog};
use super::run_folder::RunFolder;
use super::system::{self, ProcessInfo};
use super::task_folder::TaskFolder;
use crate::registry::Program;
use crate::task_log::{Level, TaskLog};
use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use std::ffi::OsString;
use std::io;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread;
use std::time::Duration;
use tokio::sync::{oneshot, watch};

/// The inputs for starting one program.
pub(super) struct Reaper {
    pub program: Program,
    pub arguments: Vec<OsString>,
    pub task: TaskFolder,
    pub log: TaskLog,
    /// Keeps the launcher thread alive, because its exit would kill the program.
    pub launcher: mpsc::Sender<LaunchRequest>,
    pub stderr: watch::Receiver<Option<Option<String>>>,
}

/// A program that has just been started.
pub(super) struct Started {
    pub stdin: ChildStdin,
    pub stdout: ChildStdout,
    pub stderr: ChildStderr,
    pub held: KillOnDrop,
}

/// The reaper's side of a running program.
struct Watched {
    stage: watch::Sender<Stage>,
    released: mpsc::Receiver<()>,
    /// Replaces the parent-death signal on systems without one.
    watchdog: Option<Watchdog>,
}

impl Reaper {
    /// Starts the program, and blocks until it has exited and is cleaned up.
    pub fn run(self, reply: oneshot::Sender<io::Result<Started>>) {
        let folder = match RunFolder::create(self.task.path()) {
            Ok(folder) => folder,
            Err(error) => return drop(reply.send(Err(error))),
        };
        // Held until the cleanup is complete.
        let _launcher = self.launcher.clone();
        let limit = self.program.disk;
        match self.start(&folder) {
            Ok((started, watched)) => {
                let group = started.held.0.clone();
                let _watch = limit.map(|limit| disk::watch(&group, folder.path(), limit));
                // If the caller is gone, the send fails, and dropping the value kills the program.
                drop(reply.send(Ok(started)));
                keep(&group, watched, &folder);
            }
            Err(error) => {
                folder.remove();
                drop(reply.send(Err(error)));
            }
        }
    }

    fn start(self, folder: &RunFolder) -> io::Result<(Started, Watched)> {
        let mut child = self.spawn(folder)?;
        let id = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(id), (Some(stdin), Some(stdout), Some(stderr))) = (id, pipes) else {
            child.kill()?;
            return Err(io::Error::other("the new process has no pid or no pipes"));
        };
        let (stage_sender, stage) = watch::channel(Stage::Runs);
        let (release, released) = mpsc::channel();
        let state = GroupState {
            id,
            stage,
            stderr: self.stderr,
            log: self.log,
            release,
            is_killed: AtomicBool::new(false),
            exceeded: OnceLock::new(),
            is_collected: Mutex::new(false),
        };
        let group = Group { state: Arc::new(state) };
        let held = KillOnDrop(group.clone());
        let mut watched = Watched { stage: stage_sender, released, watchdog: None };
        let guarded = portable::is_used().then(|| Watchdog::start(id)).transpose().and_then(|watchdog| {
            watched.watchdog = watchdog;
            folder.record(id, self.task.part_name())
        });
        if let Err(error) = guarded {
            drop(held);
            keep(&group, watched, folder);
            return Err(error);
        }
        if let Some(limit) = self.program.memory {
            let _ = self.launcher.send(LaunchRequest::Watch(LimitedGroup { group: group.clone(), limit }));
        }
        Ok((Started { stdin, stdout, stderr, held }, watched))
    }

    fn spawn(&self, folder: &RunFolder) -> io::Result<Child> {
        let (reply, child) = mpsc::sync_channel(1);
        let command = command(&self.program, &self.arguments, folder);
        let gone = || io::Error::other("the thread that starts programs has ended");
        self.launcher.send(LaunchRequest::Start(Box::new(command), reply)).map_err(|_| gone())?;
        child.recv().map_err(|_| gone())?.map_err(|error| {
            let path = &self.program.path;
            let why = match error.kind() {
                io::ErrorKind::NotFound if !folder.work().exists() => "its task was removed".to_owned(),
                io::ErrorKind::NotFound if path.exists() => {
                    "the interpreter that its first line names does not exist".to_owned()
                }
                _ => error.to_string(),
            };
            io::Error::new(error.kind(), format!("{} cannot be started: {why}", path.display()))
        })
    }
}

/// Waits for the program and, once released, for its children. Then kills any that remain and
/// removes the directory.
fn keep(group: &Group, watched: Watched, folder: &RunFolder) {
    let Watched { stage, released, watchdog } = watched;
    let state = &group.state;
    let exit = wait(state.id);
    let exit = Exit { exceeded: state.exceeded.get().copied(), ..exit };
    stage.send_replace(Stage::Ended(exit));
    let _ = released.recv();
    let session = state.id.as_raw_pid();
    // Children get the same grace period after SIGTERM as the program.
    let mut backoff = system::POLL_BACKOFF;
    while !state.is_killed.load(Ordering::Relaxed)
        && ProcessInfo::all().is_ok_and(|all| all.iter().any(|process| process.session == session))
    {
        thread::sleep(backoff.next_delay());
    }
    let mut is_notified = false;
    while let Err(error) = system::kill_all(|process, _| {
        process.session == session || process.was_started_below(&[folder.path()])
    }) {
        if !is_notified {
            state.log.line(Level::WARN, &error.to_string());
            is_notified = true;
        }
        thread::sleep(Duration::from_secs(1));
    }
    drop(watchdog);
    group.collect();
    folder.remove();
    stage.send_replace(Stage::Gone(exit));
}

/// Waits for the program to exit without reaping it, so that its pid stays reserved.
fn wait(id: Pid) -> Exit {
    loop {
        match waitid(WaitId::Pid(id), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT) {
            Ok(Some(status)) => {
                let code = status.exit_status();
                let signal = status.terminating_signal();
                return Exit { code, signal, exceeded: None };
            }
            Err(Errno::INTR) => {}
            // No exit status is available if the server inherited an ignored SIGCHLD.
            Ok(None) | Err(_) => return Exit::default(),
        }
    }
}
