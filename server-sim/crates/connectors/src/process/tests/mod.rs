//! Tests of process management, with real programs.

mod orphans;
mod pipes;
mod portable;
mod startup;
mod termination;

use super::group::Limit;
use super::system::ProcessInfo;
use super::*;
use crate::task_log::TaskLog;
use crate::{ConnectorKind, Program};
use bytes::Bytes;
use hstream_testkit::{HANG_TIMEOUT, eventually};
use rustix::process::Pid;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// A task with everything that its programs need.
struct Task {
    folder: TaskFolder,
    log: TaskLog,
    launcher: Arc<Launcher>,
    _root: TempDir,
}

impl Task {
    async fn new() -> Task {
        let root = tempfile::tempdir().unwrap();
        let folder = TaskFolder::open(root.path(), "task").await.unwrap();
        let log = TaskLog::open(&folder).await.unwrap();
        Task { folder, log, launcher: Launcher::start().unwrap(), _root: root }
    }

    async fn launch(&self, program: &Program, arguments: &[&str]) -> io::Result<Process> {
        let arguments = arguments.iter().map(Into::into).collect();
        self.launcher.launch(program, arguments, &self.folder, &self.log).await
    }

    /// Runs a shell script with positional arguments.
    async fn shell(&self, script: &str, arguments: &[&str]) -> Process {
        self.launch(&program("/bin/sh", &["-c", script, "sh"]), arguments).await.unwrap()
    }

    /// Counts the run directories.
    fn runs(&self) -> usize {
        std::fs::read_dir(self.folder.path().join("run")).unwrap().count()
    }
}

fn program(path: impl AsRef<Path>, arguments: &[&str]) -> Program {
    let mut program = Program::new(ConnectorKind::Source, "test", path.as_ref());
    program.arguments = arguments.iter().map(|argument| (*argument).to_owned()).collect();
    program
}

fn python(script: &str) -> Program {
    program(crate::registry::find(Path::new("python3")).unwrap(), &["-c", script])
}

/// Reads a line that must be complete.
async fn line(process: &mut Process) -> Option<Bytes> {
    match tokio::time::timeout(HANG_TIMEOUT, process.output.next()).await.unwrap().unwrap()? {
        Line::Whole(line) => Some(line),
        too_long => panic!("{too_long:?}"),
    }
}

async fn text(process: &mut Process) -> String {
    String::from_utf8(line(process).await.unwrap().to_vec()).unwrap()
}

/// Reads all remaining lines.
async fn rest(process: &mut Process) -> Vec<String> {
    let mut lines = Vec::new();
    while let Some(line) = line(process).await {
        lines.push(String::from_utf8(line.to_vec()).unwrap());
    }
    lines
}

/// Returns the process whose pid the program prints next.
async fn printed_process(process: &mut Process) -> ProcessInfo {
    seen(text(process).await.parse().unwrap()).unwrap()
}

fn seen(pid: i32) -> Option<ProcessInfo> {
    ProcessInfo::of(Pid::from_raw(pid).unwrap())
}

async fn ends(process: ProcessInfo) {
    eventually("the end of a process", HANG_TIMEOUT, || async { (!process.is_alive()).then_some(()) }).await;
}
