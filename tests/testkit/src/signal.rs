//! Sends signals to processes.

use anyhow::{Result, ensure};
use std::{
    process::Command,
    time::{Duration, Instant},
};

/// Timeout for all threads of a process to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends SIGSTOP and waits until all threads have stopped, because the signal is asynchronous.
pub(crate) fn pause(pid: u32) -> Result<()> {
    signal(pid, "STOP")?;
    let end = Instant::now() + STOP_TIMEOUT;
    while !is_stopped(pid) {
        ensure!(Instant::now() < end, "process {pid} goes on although it was sent SIGSTOP");
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

/// Whether all threads have stopped. This cannot be checked without `/proc`.
fn is_stopped(pid: u32) -> bool {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{pid}/task")) else { return true };
    threads.flatten().all(|thread| {
        let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The state follows the command name, which is in parentheses.
        stat.rsplit(')')
            .next()
            .is_none_or(|rest| matches!(rest.trim_start().chars().next(), None | Some('T' | 'Z')))
    })
}

/// Sends a signal by name, such as `CONT`.
pub(crate) fn signal(pid: u32, signal: &str) -> Result<()> {
    let status = Command::new("kill").args(["-s", signal, &pid.to_string()]).status()?;
    ensure!(status.success(), "process {pid} could not be sent SIG{signal}");
    Ok(())
}
