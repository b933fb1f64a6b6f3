//! A program and all its children.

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

/// How a program has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Exit {
    /// Its exit code, unless a signal ended it.
    pub code: Option<i32>,
    /// The signal that ended it.
    pub signal: Option<i32>,
    /// The server has killed it, because it used more than the registry allows.
    pub exceeded: Option<Limit>,
}

/// What the registry limits.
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
                return f.write_str("killed by the server, because it used more memory than it may");
            }
            Some(Limit::Disk) => {
                return f.write_str(
                    "killed by the server, because its working files were larger than they may be",
                );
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

/// Where a program is in its life.
#[derive(Debug, Clone, Copy)]
pub(super) enum Stage {
    Runs,
    /// The program has ended, children of it may run.
    Ended(Exit),
    /// Nothing of it is left.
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

/// A program and its children. Cheap to clone; a clone keeps nothing alive.
#[derive(Clone)]
pub struct Group {
    pub(super) state: Arc<GroupState>,
}

pub(super) struct GroupState {
    /// Number of the program, of its process group and of its session.
    pub id: Pid,
    pub stage: watch::Receiver<Stage>,
    /// The last telling line of stderr, once stderr has ended.
    pub stderr: watch::Receiver<Option<Option<String>>>,
    pub log: TaskLog,
    /// Asks the keeper to remove what the program leaves when it has ended.
    pub release: mpsc::Sender<()>,
    /// Whether children are to be killed, too, instead of awaited.
    pub is_killed: AtomicBool,
    /// For which limit it was killed.
    pub exceeded: OnceLock<Limit>,
    /// Whether the number may belong to a stranger. It cannot as long as the ended program has not been collected.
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
    /// The number of the program, of its process group and of its session.
    pub fn id(&self) -> i32 {
        self.state.id.as_raw_pid()
    }

    /// Waits until the program itself has ended, whatever its children do, and until its stderr is in the log. Cancel safe.
    pub async fn exit(&self) -> Exit {
        let exit = ended(&mut self.state.stage.clone()).await;
        let _ = self.state.stderr.clone().wait_for(Option::is_some).await;
        exit
    }

    /// The line of stderr that tells most, without secrets: the last one that is not indented. `None` before [`Group::exit`]
    /// has returned, and for a program that wrote none.
    pub fn last_stderr_line(&self) -> Option<String> {
        self.state.stderr.borrow().clone().flatten()
    }

    /// Ends the program and its children: SIGTERM, and SIGKILL for all that still run after `grace`. Returns when nothing is
    /// left, or 10 seconds after SIGKILL if the system holds a process; the log says so then.
    ///
    /// Dropped before it returns, it has sent SIGTERM and nothing else.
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

    /// Kills the program and its children, because they use more than they may. `text` tells the log how much.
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

    /// Takes the ended program and its ended children off the system's list; from now on their numbers are free. Children are
    /// the server's if it is the first process of a container.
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
    fn an_exit_is_a_phrase() {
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
