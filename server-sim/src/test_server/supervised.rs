//! Starts, pauses, kills and restarts the child process of a test server.

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

/// Timeout until the server is serving, including recovery.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of a graceful stop, after which the server is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval between checks that the server has exited.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Bytes from the end of the server's log to include in an error.
const LOG_TAIL_BYTES: u64 = 2048;

/// A server process that can be restarted with the same command.
#[derive(Debug)]
pub(super) struct Supervised {
    command: Command,
    child: Option<Child>,
    port: u16,
    data_dir: PathBuf,
    log: PathBuf,
}

impl Supervised {
    pub(super) fn new(command: Command, port: u16, data_dir: PathBuf, log: PathBuf) -> Self {
        Supervised { command, child: None, port, data_dir, log }
    }

    /// Starts the server and waits until it is serving. Returns the lines that describe how to reach it.
    pub(super) async fn start(&mut self) -> Result<String, String> {
        let log = File::options().create(true).append(true).open(&self.log);
        let log = log.map_err(|error| format!("cannot write to {}: {error}", self.log.display()))?;
        // `child` keeps the other end of the server's stdin open for as long as this process lives.
        let child = self.command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log).spawn();
        let mut child = child.map_err(|error| format!("cannot start the server: {error}"))?;
        let (sender, receiver) = oneshot::channel();
        if let Some(stdout) = child.stdout.take() {
            std::thread::spawn(move || {
                let lines = BufReader::new(stdout).lines().map_while(Result::ok);
                let lines: Vec<String> = lines.take_while(|line| line != "ok").collect();
                let _ = sender.send(lines);
            });
        }
        let pid = child.id();
        match timeout(START_TIMEOUT, receiver).await {
            Ok(Ok(lines)) if !lines.is_empty() => {
                self.child = Some(child);
                let port = self.port;
                let data_dir = self.data_dir.display();
                let log = self.log.display();
                Ok(format!("{}\nport {port}\npid {pid}\ndata-dir {data_dir}\nlog {log}\n", lines.join("\n")))
            }
            Ok(_) => {
                let status = child.wait().map(|status| status.to_string()).unwrap_or_default();
                Err(format!("the server ended before it served ({status})\n{}", self.end_of_log()))
            }
            Err(_) => {
                let _ = child.kill().and_then(|()| child.wait());
                Err(format!("the server did not serve within {START_TIMEOUT:?}\n{}", self.end_of_log()))
            }
        }
    }

    /// Sends SIGKILL. Succeeds if the server has already exited.
    pub(super) fn kill(&mut self) -> Result<(), String> {
        let Some(mut child) = self.child.take() else { return Ok(()) };
        let killed = child.kill().and_then(|()| child.wait());
        killed.map(drop).map_err(|error| format!("cannot kill the server: {error}"))
    }

    /// Sends SIGSTOP and waits until all threads have stopped.
    pub(super) fn pause(&mut self) -> Result<(), String> {
        let pid = self.running()?;
        self.signal(pid, Signal::STOP)?;
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(WaitId::Pid(pid), options).map_err(|error| format!("cannot wait for the server: {error}"))?;
        self.running().map(drop)
    }

    /// Sends SIGCONT.
    pub(super) fn resume(&mut self) -> Result<(), String> {
        let pid = self.running()?;
        self.signal(pid, Signal::CONT)
    }

    /// Stops the server gracefully if it is running, and starts it with the same port and data.
    pub(super) async fn restart(&mut self) -> Result<String, String> {
        if let Ok(pid) = self.running() {
            self.signal(pid, Signal::TERM)?;
            // A paused server handles SIGTERM only after SIGCONT.
            self.signal(pid, Signal::CONT)?;
            let end = Instant::now() + STOP_TIMEOUT;
            while self.ended()?.is_none() && Instant::now() < end {
                sleep(STOP_POLL_INTERVAL).await;
            }
        }
        self.kill()?;
        self.start().await
    }

    fn signal(&self, pid: Pid, signal: Signal) -> Result<(), String> {
        kill_process(pid, signal).map_err(|error| format!("cannot send the server {signal:?}: {error}"))
    }

    /// Returns the exit status, if the server has exited.
    fn ended(&mut self) -> Result<Option<ExitStatus>, String> {
        let Some(child) = &mut self.child else { return Ok(None) };
        child.try_wait().map_err(|error| format!("cannot tell whether the server runs: {error}"))
    }

    fn running(&mut self) -> Result<Pid, String> {
        if let Some(status) = self.ended()? {
            return Err(format!("the server has ended by itself ({status})\n{}", self.end_of_log()));
        }
        let pid = self.child.as_ref().and_then(|child| Pid::from_raw(i32::try_from(child.id()).ok()?));
        pid.ok_or_else(|| "the server was killed; restart it first".to_owned())
    }

    fn end_of_log(&self) -> String {
        end_of(&self.log).unwrap_or_default()
    }
}

fn end_of(log: &Path) -> std::io::Result<String> {
    let mut file = File::open(log)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES)))?;
    let mut end = Vec::new();
    file.read_to_end(&mut end)?;
    Ok(String::from_utf8_lossy(&end).into_owned())
}
