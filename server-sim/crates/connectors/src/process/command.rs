//! Sets up the environment of a new program.
//!
//! The program inherits no environment variable except `PATH`, and no file, socket or signal mask
//! from the server.

use super::linux::{close_at_exec, die_with_parent};
use super::portable;
use super::run_folder::RunFolder;
use crate::registry::Program;
use rustix::fd::RawFd;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{Pid, Resource, Rlimit, getpid, getppid, getrlimit, setrlimit, setsid, umask};
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

/// The fallback if the server has no `PATH`.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Stands for the command among the fixed arguments.
const COMMAND_PLACEHOLDER: &str = "{}";

/// The usual soft limit of open files. The server raises its own, but a high limit slows down or
/// breaks programs that iterate over all descriptors or call `select`. A program may raise it
/// itself.
const OPEN_FILES: u64 = 1024;

/// Builds the command that starts a program in a run directory. The thread that spawns it must
/// outlive the program.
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
        // Otherwise Python may buffer states and answers until it exits.
        .env("PYTHONUNBUFFERED", "1")
        .env("DO_NOT_TRACK", "1")
        .envs(&program.environment)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let server = getpid();
    let descriptor_bound = portable::is_used().then(portable::descriptor_bound);
    // The included programs write exports, which other accounts may have to collect.
    let is_private = !program.is_included();
    // SAFETY: `prepare` runs between fork and exec, in a single-threaded process. It makes only
    // system calls: it does not allocate or take a lock that another thread of the server could
    // have held at the fork.
    unsafe { command.pre_exec(move || Ok(prepare(server, is_private, descriptor_bound)?)) };
    command
}

/// Appends the command to the fixed arguments, or substitutes it for `{}`. Some programs accept
/// their own options only after the command.
fn join(fixed: &[String], command: &[OsString]) -> Vec<OsString> {
    let position = fixed.iter().position(|argument| argument == COMMAND_PLACEHOLDER);
    let (before, behind) = match position {
        Some(position) => (fixed.get(..position), fixed.get(position + 1..)),
        None => (Some(fixed), None),
    };
    let before = before.unwrap_or_default().iter().map(OsString::from);
    let behind = behind.unwrap_or_default().iter().map(OsString::from);
    before.chain(command.iter().cloned()).chain(behind).collect()
}

/// `descriptor_bound` is given on systems that use `portable`.
fn prepare(server: Pid, is_private: bool, descriptor_bound: Option<RawFd>) -> Result<(), Errno> {
    // A new session is also a new process group, and has no terminal for password prompts.
    setsid()?;
    if is_private {
        umask(Mode::RWXG | Mode::RWXO);
    }
    let limit = getrlimit(Resource::Nofile);
    let current = Some(limit.maximum.unwrap_or(OPEN_FILES).min(OPEN_FILES));
    setrlimit(Resource::Nofile, Rlimit { current, ..limit })?;
    if let Some(bound) = descriptor_bound {
        portable::close_at_exec(bound);
        return Ok(());
    }
    die_with_parent()?;
    if getppid() != Some(server) {
        // The server exited before the parent-death signal was set.
        return Err(Errno::SRCH);
    }
    // Make the OOM killer choose connectors before the server. Some containers forbid this.
    // This runs between fork and exec, where `procfs` must not be used because it allocates.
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
    fn command_is_appended_or_replaces_the_placeholder() {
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
