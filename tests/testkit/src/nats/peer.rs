//! One NATS server process.

use super::{monitor::Monitor, ports::Ports};
use crate::{HANG_TIMEOUT, reaper};
use anyhow::{Context as _, Result, bail, ensure};
use std::{
    fs::File,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

/// Number of log lines to include in an error.
const LOG_TAIL_LINES: usize = 20;

/// A server that can be stopped and restarted with the same ports and data.
#[derive(Debug)]
pub(super) struct Peer {
    pub name: String,
    pub ports: Ports,
    pub monitor: Monitor,
    binary: PathBuf,
    /// Its configuration file.
    config: PathBuf,
    log: PathBuf,
    process: Option<Child>,
    paused: bool,
}

impl Peer {
    pub(super) fn new(name: String, ports: Ports, binary: PathBuf, config: PathBuf, log: PathBuf) -> Peer {
        let monitor = Monitor::new(name.clone(), ports.monitor);
        Peer { name, ports, monitor, binary, config, log, process: None, paused: false }
    }

    /// Starts the process without waiting until it is ready.
    pub(super) fn launch(&mut self) -> Result<()> {
        ensure!(self.process.is_none(), "{} runs already", self.name);
        let log = File::options().create(true).append(true).open(&self.log)?;
        let child = Command::new(&self.binary)
            .arg("-c")
            .arg(&self.config)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {}", self.binary.display()))?;
        reaper::hold(child.id());
        self.process = Some(child);
        Ok(())
    }

    /// Whether the process is running and not paused.
    pub(super) fn runs(&self) -> bool {
        self.process.is_some() && !self.paused
    }

    /// Returns an error if the process has exited unexpectedly.
    pub(super) fn check(&mut self) -> Result<()> {
        let Some(process) = &mut self.process else { return Ok(()) };
        if let Some(status) = process.try_wait()? {
            reaper::release(process.id());
            self.process = None;
            bail!("{} exited unexpectedly ({status}); its log:\n{}", self.name, self.log_tail());
        }
        Ok(())
    }

    /// Sends SIGKILL.
    pub(super) fn kill(&mut self) -> Result<()> {
        let mut process = self.process.take().with_context(|| format!("{} does not run", self.name))?;
        self.paused = false;
        process.kill()?;
        reaper::release(process.id());
        process.wait()?;
        Ok(())
    }

    /// Sends SIGTERM and waits for the process to exit.
    pub(super) fn stop(&mut self) -> Result<()> {
        ensure!(!self.paused, "{} is paused", self.name);
        self.signal("TERM")?;
        let mut process = self.process.take().with_context(|| format!("{} does not run", self.name))?;
        let end = Instant::now() + HANG_TIMEOUT;
        while process.try_wait()?.is_none() {
            if Instant::now() > end {
                self.process = Some(process);
                bail!("{} did not stop within {HANG_TIMEOUT:?}; it said:\n{}", self.name, self.log_tail());
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        reaper::release(process.id());
        Ok(())
    }

    /// Sends SIGSTOP.
    pub(super) fn pause(&mut self) -> Result<()> {
        let process = self.process.as_ref().with_context(|| format!("{} does not run", self.name))?;
        crate::signal::pause(process.id())?;
        self.paused = true;
        Ok(())
    }

    /// Sends SIGCONT.
    pub(super) fn resume(&mut self) -> Result<()> {
        self.signal("CONT")?;
        self.paused = false;
        Ok(())
    }

    fn signal(&self, signal: &str) -> Result<()> {
        let process = self.process.as_ref().with_context(|| format!("{} does not run", self.name))?;
        crate::signal::signal(process.id(), signal)
    }

    /// Returns the last lines of the log.
    pub(super) fn log_tail(&self) -> String {
        let log = std::fs::read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        if self.process.is_some() {
            let _ = self.kill();
        }
    }
}
