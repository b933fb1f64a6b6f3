//! Process management with only POSIX facilities, for systems without `/proc` and parent-death signals, such as macOS.
//!
//! It identifies a program's children by their process group. A child that starts another group is not found.

use rustix::fd::{BorrowedFd, RawFd};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::Pid;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

/// Makes the tests of this crate use this module on Linux.
pub(super) const TEST_VARIABLE: &str = "HSTREAM_TEST_PORTABLE_PROCESSES";

/// Descriptors that other threads may open between the listing and the fork.
const DESCRIPTOR_MARGIN: RawFd = 1024;

/// Returns whether this module replaces the Linux facilities.
pub(super) fn is_used() -> bool {
    static IS_TESTED: LazyLock<bool> = LazyLock::new(|| std::env::var_os(TEST_VARIABLE).is_some());
    cfg!(not(target_os = "linux")) || (cfg!(test) && *IS_TESTED)
}

/// A line of `ps`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Listed {
    pub pid: Pid,
    pub group: i32,
    /// Start time in seconds since the Unix epoch, or 0 if `ps` does not report it.
    pub started: u64,
    pub is_dead: bool,
    pub resident_bytes: u64,
}

/// Lists one process, or all.
///
/// # Errors
/// `ps` cannot be run, or lists no processes at all.
pub(super) fn list(only: Option<Pid>) -> io::Result<Vec<Listed>> {
    let mut ps = Command::new("/bin/ps");
    match only {
        Some(pid) => ps.arg("-p").arg(pid.to_string()),
        None => ps.arg("-A"),
    };
    ps.args(["pid=", "pgid=", "state=", "rss=", "lstart="].into_iter().flat_map(|column| ["-o", column]));
    // Its own process group keeps a terminal's Ctrl-C away from it.
    ps.env_clear().env("LC_ALL", "C").env("TZ", "UTC0").process_group(0);
    let output =
        spawn(ps.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()))?.wait_with_output()?;
    let listed: Vec<Listed> = String::from_utf8_lossy(&output.stdout).lines().filter_map(parse).collect();
    if only.is_none() && listed.is_empty() {
        return Err(io::Error::other(format!("/bin/ps lists no processes ({})", output.status)));
    }
    Ok(listed)
}

fn parse(line: &str) -> Option<Listed> {
    let mut words = line.split_whitespace();
    let pid = Pid::from_raw(words.next()?.parse().ok()?)?;
    let group = words.next()?.parse().ok()?;
    let is_dead = words.next()?.starts_with('Z');
    let resident_bytes = words.next()?.parse::<u64>().unwrap_or_default().saturating_mul(1024);
    let started =
        chrono::NaiveDateTime::parse_from_str(&words.collect::<Vec<_>>().join(" "), "%a %b %e %T %Y");
    let started =
        started.ok().and_then(|time| time.and_utc().timestamp().try_into().ok()).unwrap_or_default();
    Some(Listed { pid, group, started, is_dead, resident_bytes })
}

fn spawn(command: &mut Command) -> io::Result<Child> {
    let name = command.get_program().display().to_string();
    command
        .spawn()
        .map_err(|error| io::Error::new(error.kind(), format!("{name} cannot be started: {error}")))
}

/// Returns a number above every descriptor that a fork will inherit.
pub(super) fn descriptor_bound() -> RawFd {
    let open = std::fs::read_dir("/dev/fd").into_iter().flatten().flatten();
    let highest = open.filter_map(|entry| entry.file_name().to_str()?.parse::<RawFd>().ok()).max();
    highest.unwrap_or_default().saturating_add(DESCRIPTOR_MARGIN)
}

/// Sets close-on-exec on all descriptors above stderr and below `bound`. It runs between fork and exec.
pub(super) fn close_at_exec(bound: RawFd) {
    for number in 3..bound {
        // SAFETY: no other thread exists that could open or close the descriptor. If it is closed, the call only fails.
        let _ = fcntl_setfd(unsafe { BorrowedFd::borrow_raw(number) }, FdFlags::CLOEXEC);
    }
}

/// A shell that kills a process group when the server exits, in any way. It waits for the end of a pipe that only the
/// server holds open. Drop it before the group's leader is reaped, because the id may be reused after that.
pub(super) struct Watchdog(Child);

impl Watchdog {
    /// Starts the shell.
    ///
    /// # Errors
    /// `/bin/sh` cannot be run.
    pub fn start(group: Pid) -> io::Result<Watchdog> {
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", r#"read -r line; kill -s KILL -- "-$1""#, "hstream-watchdog"])
            .arg(group.to_string());
        // Its own process group lets it outlive a signal to the server's group.
        shell.env_clear().current_dir("/").process_group(0);
        let bound = descriptor_bound();
        let close = move || {
            close_at_exec(bound);
            Ok(())
        };
        // SAFETY: `close_at_exec` makes only system calls.
        unsafe { shell.pre_exec(close) };
        spawn(shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null())).map(Watchdog)
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_ps_are_parsed() {
        let pid = Pid::from_raw(412).unwrap();
        let running =
            Listed { pid, group: 400, started: 1_767_607_445, is_dead: false, resident_bytes: 2 << 20 };
        assert_eq!(parse("  412   400 Ss     2048 Mon Jan  5 10:04:05 2026    "), Some(running));
        let zombie = Listed { pid, group: 400, started: 0, is_dead: true, resident_bytes: 0 };
        assert_eq!(parse("412 400 Z+ 0 -"), Some(zombie));
        for line in ["", "0 0 Rs 1 -", "PID PGID", "412 400"] {
            assert_eq!(parse(line), None, "{line:?}");
        }
    }
}
