//! The process group of a program and its children.

use super::system::KILL_TIMEOUT;
use crate::task_log::{Level, TaskLog};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, WaitOptions, kill_process_group, waitpgid};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// The exit status of a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Exit {
    /// Its exit code, unless a signal ended it.
    pub code: Option<i32>,
    /// The signal that ended it.
    pub signal: Option<i32>,
    /// The limit for which the server killed the program, if any.
    pub exceeded: Option<Limit>,
}

/// A resource that the registry limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    /// Memory of the program and its children.
    Memory,
    /// Size of its working files.
    Disk,
}

/// A phrase: "exit code 1".
impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Exit { code, signal, exceeded } = *self;
        match exceeded {
            Some(Limit::Memory) => {
                return f.write_str("killed by the server, because it exceeded its memory limit");
            }
            Some(Limit::Disk) => {
                return f
                    .write_str("killed by the server, because its working files exceeded their size limit");
            }
            None => {}
        }
        match (code, signal) {
            (Some(code), _) => write!(f, "exit code {code}"),
            (_, Some(9)) => f.write_str("killed by SIGKILL, as the system does when memory runs out"),
            (_, Some(signal)) => match name(signal) {
                Some(name) => write!(f, "killed by {name}"),
                None => write!(f, "killed by signal {signal}"),
            },
            (None, None) => f.write_str("ended in a way that the system did not report"),
        }
    }
}

fn name(signal: i32) -> Option<&'static str> {
    let names = [
        (Signal::HUP, "SIGHUP"),
        (Signal::INT, "SIGINT"),
        (Signal::QUIT, "SIGQUIT"),
        (Signal::ILL, "SIGILL"),
        (Signal::ABORT, "SIGABRT"),
        (Signal::BUS, "SIGBUS"),
        (Signal::FPE, "SIGFPE"),
        (Signal::SEGV, "SIGSEGV"),
        (Signal::PIPE, "SIGPIPE"),
        (Signal::TERM, "SIGTERM"),
    ];
    names.iter().find(|(known, _)| known.as_raw() == signal).map(|(_, name)| *name)
}

/// The lifecycle stage of a program.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stage {
    Runs,
    /// The program has exited, but its children may still run.
    Ended(Exit),
    /// The program, its children and its files are gone.
    Gone(Exit),
}

impl Stage {
    fn exit(self) -> Option<Exit> {
        match self {
            Stage::Runs => None,
            Stage::Ended(exit) | Stage::Gone(exit) => Some(exit),
        }
    }
}

/// Waits until the program itself has ended.
pub(super) async fn ended(stage: &mut watch::Receiver<Stage>) -> Exit {
    let exit = stage.wait_for(|stage| stage.exit().is_some()).await.map(|stage| stage.exit());
    exit.ok().flatten().unwrap_or_default()
}

/// A handle to a program and its children. Cheap to clone. A clone does not keep the program alive.
#[derive(Clone)]
pub struct Group {
    pub(super) state: Arc<GroupState>,
}

pub(super) struct GroupState {
    /// The pid of the program, which is also its process group id and session id.
    pub id: Pid,
    pub stage: watch::Receiver<Stage>,
    /// The last informative line of stderr, once stderr has ended.
    pub stderr: watch::Receiver<Option<Option<String>>>,
    pub log: TaskLog,
    /// Tells the reaper to clean up once the program has exited.
    pub release: mpsc::Sender<()>,
    /// Whether the reaper kills the children instead of waiting for them.
    pub is_killed: AtomicBool,
    /// The limit for which the program was killed.
    pub exceeded: OnceLock<Limit>,
    /// Whether the program has been reaped. From then on, its pid may be reused.
    pub is_collected: Mutex<bool>,
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group")
            .field("id", &self.id())
            .field("stage", &*self.state.stage.borrow())
            .finish_non_exhaustive()
    }
}

impl Group {
    /// Returns the pid of the program, which is also its process group id and session id.
    pub fn id(&self) -> i32 {
        self.state.id.as_raw_pid()
    }

    /// Waits until the program has exited and its stderr is logged. Does not wait for its children.
    /// Cancel safe.
    pub async fn exit(&self) -> Exit {
        let exit = ended(&mut self.state.stage.clone()).await;
        let _ = self.state.stderr.clone().wait_for(Option::is_some).await;
        exit
    }

    /// Returns the last informative, unindented line of stderr, with secrets masked.
    ///
    /// Returns `None` before [`Group::exit`] has returned, or if there is no such line.
    pub fn last_stderr_line(&self) -> Option<String> {
        self.state.stderr.borrow().clone().flatten()
    }

    /// Stops the program and its children with SIGTERM, followed by SIGKILL after `grace`.
    ///
    /// Returns when all have exited. If one is still there 10 seconds after SIGKILL, logs a warning
    /// and returns. If the future is dropped early, only SIGTERM has been sent.
    pub async fn end(&self, grace: Duration) {
        self.signal(Signal::TERM);
        let _ = self.state.release.send(());
        if timeout(grace, self.gone()).await.is_ok() {
            return;
        }
        self.kill();
        if timeout(KILL_TIMEOUT, self.gone()).await.is_err() {
            self.state.log.line(Level::WARN, "the program was killed and has not ended after 10 s");
        }
    }

    pub(super) fn is_gone(&self) -> bool {
        matches!(*self.state.stage.borrow(), Stage::Gone(_))
    }

    async fn gone(&self) {
        let _ = self.state.stage.clone().wait_for(|stage| matches!(stage, Stage::Gone(_))).await;
    }

    /// Kills the program and its children, without waiting for their end.
    pub(super) fn kill(&self) {
        self.state.is_killed.store(true, Ordering::Relaxed);
        self.signal(Signal::KILL);
        let _ = self.state.release.send(());
    }

    /// Kills the program and its children for exceeding `limit`, and logs `text`.
    pub(super) fn kill_for(&self, limit: Limit, text: &str) {
        if self.state.exceeded.set(limit).is_ok() {
            self.state.log.line(Level::ERROR, &format!("the server ends the program: {text}"));
            self.kill();
        }
    }

    fn signal(&self, signal: Signal) {
        let is_collected = self.state.is_collected.lock();
        if !*is_collected {
            let _ = kill_process_group(self.state.id, signal);
        }
    }

    /// Reaps the program and its exited children, which frees their pids. The server adopts the
    /// children if it is PID 1 of a container.
    pub(super) fn collect(&self) {
        let mut is_collected = self.state.is_collected.lock();
        *is_collected = true;
        while let Ok(Some(_)) = waitpgid(self.state.id, WaitOptions::NOHANG) {}
    }
}

/// Kills the group when it is dropped.
#[derive(Debug)]
pub(super) struct KillOnDrop(pub Group);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        self.0.kill();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_display_names_the_code_signal_or_limit() {
        let code = |code| Exit { code: Some(code), ..Exit::default() };
        let signal = |signal| Exit { signal: Some(signal), ..Exit::default() };
        assert_eq!(code(120).to_string(), "exit code 120");
        assert_eq!(signal(11).to_string(), "killed by SIGSEGV");
        assert_eq!(signal(40).to_string(), "killed by signal 40");
        assert!(signal(9).to_string().contains("memory runs out"));
        for (limit, word) in [(Limit::Memory, "memory"), (Limit::Disk, "working files")] {
            let text = Exit { exceeded: Some(limit), ..signal(9) }.to_string();
            assert!(text.contains("killed by the server") && text.contains(word), "{text}");
        }
    }
}
