//! What a program finds when it begins. Nothing of the server reaches it: no variable, no file, no socket, no signal mask.

use super::linux::{close_at_exec, die_with_parent};
use super::run_folder::RunFolder;
use crate::registry::Program;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{Pid, Resource, Rlimit, getpid, getppid, getrlimit, setrlimit, setsid, umask};
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

/// For a server that was itself started without one.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Stands for the command among the fixed arguments.
const COMMAND_PLACEHOLDER: &str = "{}";

/// What most systems start programs with. The server raises its own limit, and a high one is slow or wrong for programs that
/// go through all numbers or call `select`; those that need more may raise it themselves.
const OPEN_FILES: u64 = 1024;

/// The command that starts a program in the folder of a run. To be spawned by a thread that lives longer than the program.
pub(super) fn command(program: &Program, arguments: &[OsString], folder: &RunFolder) -> Command {
    let mut command = Command::new(&program.path);
    command
        .args(join(&program.arguments, arguments))
        .current_dir(folder.work())
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap_or_else(|| PATH.into()))
        .env("HOME", folder.work())
        .env("TMPDIR", folder.temporary())
        .env("AIRBYTE_STAGING_DIRECTORY", folder.staging())
        .env("LANG", "C.UTF-8")
        // Else states and answers may stay in a buffer of the program for as long as it runs.
        .env("PYTHONUNBUFFERED", "1")
        .env("DO_NOT_TRACK", "1")
        .envs(&program.environment)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let server = getpid();
    // SAFETY: `prepare` runs in the new process before the program does, when only its own thread exists. It makes system calls
    // and nothing else: no allocation, no lock, nothing that another thread of the server could have held at the fork.
    unsafe { command.pre_exec(move || Ok(prepare(server)?)) };
    command
}

/// The fixed arguments with the command behind them, or in place of `{}`: some programs take their own options only behind it.
fn join(fixed: &[String], command: &[OsString]) -> Vec<OsString> {
    let place = fixed.iter().position(|argument| argument == COMMAND_PLACEHOLDER);
    let (before, behind) = match place {
        Some(place) => (fixed.get(..place), fixed.get(place + 1..)),
        None => (Some(fixed), None),
    };
    let before = before.unwrap_or_default().iter().map(OsString::from);
    let behind = behind.unwrap_or_default().iter().map(OsString::from);
    before.chain(command.iter().cloned()).chain(behind).collect()
}

fn prepare(server: Pid) -> Result<(), Errno> {
    // A session of its own is a process group of its own, too, and has no terminal that could ask for a password.
    setsid()?;
    die_with_parent()?;
    if getppid() != Some(server) {
        // The server ended before it could be asked to tell.
        return Err(Errno::SRCH);
    }
    umask(Mode::RWXG | Mode::RWXO);
    let limit = getrlimit(Resource::Nofile);
    let current = Some(limit.maximum.unwrap_or(OPEN_FILES).min(OPEN_FILES));
    setrlimit(Resource::Nofile, Rlimit { current, ..limit })?;
    // When the machine runs out of memory, the system is to end connectors before the server. Not every container allows it.
    let file = rustix::fs::open(c"/proc/self/oom_score_adj", OFlags::WRONLY | OFlags::CLOEXEC, Mode::empty());
    if let Ok(file) = file {
        let _ = rustix::io::write(file, b"1000");
    }
    close_at_exec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_comes_last_or_where_its_place_is() {
        for (fixed, joined) in [
            (vec![], "read --config c"),
            (vec!["-m", "x"], "-m x read --config c"),
            (vec!["-m", "{}", "--manifest-path", "m"], "-m read --config c --manifest-path m"),
            (vec!["{}"], "read --config c"),
            (vec!["a{}"], "a{} read --config c"),
        ] {
            let fixed: Vec<String> = fixed.into_iter().map(str::to_owned).collect();
            assert_eq!(
                join(&fixed, &["read".into(), "--config".into(), "c".into()]).join(" ".as_ref()),
                joined
            );
        }
    }
}
