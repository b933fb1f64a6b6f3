//! Runs a real `hstream-server` process.

use crate::{
    HANG_TIMEOUT, Store, reaper,
    signal::{pause, signal},
};
use anyhow::{Context as _, Result, bail, ensure};
use std::{
    fs::File,
    io::{BufRead as _, BufReader, Write as _},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::mpsc,
    time::{Duration, Instant},
};

/// Log lines kept for error messages.
const LOG_TAIL_LINES: usize = 20;

/// Options for starting a server process.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// The executable; see [`server_binary`].
    pub binary: PathBuf,
    /// Data directory; starting again on the same one recovers its data.
    pub data_dir: PathBuf,
    /// The store. By default `HSTREAM_TEST_STORE` selects it.
    pub store: Store,
    /// Client port; 0 takes a free one.
    pub port: u16,
    /// Port for other nodes; 0 takes a free one.
    pub internal_port: u16,
    /// Number of nodes in the process. Their ports increase in steps of 10.
    pub nodes: u32,
    /// Additional flags.
    pub flags: Vec<String>,
    /// A file to append the server's log to. By default the log is discarded.
    pub log: Option<PathBuf>,
}

impl ServerOptions {
    /// Options for the server of this build on a free port.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        ServerOptions {
            binary: server_binary(),
            data_dir: data_dir.into(),
            store: Store::default(),
            port: 0,
            internal_port: 0,
            nodes: 1,
            flags: Vec::new(),
            log: None,
        }
    }
}

/// A running server. It is killed on drop and when this process exits.
#[derive(Debug)]
pub struct ServerProcess {
    child: Child,
    /// The client port of each node. Never empty.
    ports: Vec<u16>,
}

/// Path of the `hstream-server` executable: `HSTREAM_SERVER_BINARY`, or the one in the target directory that
/// the calling executable was built into.
pub fn server_binary() -> PathBuf {
    if let Some(path) = std::env::var_os("HSTREAM_SERVER_BINARY") {
        return path.into();
    }
    let own = std::env::current_exe().unwrap_or_default();
    // The caller is target/debug/hstream-demo or target/debug/deps/test-…, so the server is in an ancestor folder.
    own.ancestors()
        .skip(1)
        .take(3)
        .map(|folder| folder.join("hstream-server"))
        .find(|path| path.is_file())
        .unwrap_or_else(|| Path::new("target/debug/hstream-server").to_owned())
}

impl ServerProcess {
    /// Starts a server and waits until it is ready.
    ///
    /// # Errors
    /// If the server cannot be started, exits or is not ready in time. The error includes its last log lines.
    pub fn start(options: &ServerOptions) -> Result<ServerProcess> {
        let mut command = Command::new(&options.binary);
        match options.store.url(&options.data_dir)? {
            Some(url) => command.arg("--store").arg(url),
            None => command.arg("--data-dir").arg(&options.data_dir),
        };
        command
            .args(["--bind-address", "127.0.0.1", "--internal-port"])
            .arg(options.internal_port.to_string())
            .arg("--port")
            .arg(options.port.to_string())
            .args(&options.flags);
        if options.nodes > 1 {
            command.args(["--nodes", &options.nodes.to_string()]);
        }
        ServerProcess::start_nodes(command, options.nodes as usize, options.log.as_deref())
    }

    /// Starts a server from a custom command, for example the test executable with another environment. The command
    /// must report readiness on stderr as `hstream-server` does: see [`announce_ready`].
    ///
    /// # Errors
    /// As [`ServerProcess::start`].
    pub fn start_command(command: Command) -> Result<ServerProcess> {
        ServerProcess::start_nodes(command, 1, None)
    }

    fn start_nodes(mut command: Command, nodes: usize, log: Option<&Path>) -> Result<ServerProcess> {
        let mut log = log.map(|path| File::options().create(true).append(true).open(path)).transpose()?;
        // No test simulates a power failure, so syncing is unnecessary. Older releases ignore the variable.
        command.env("HSTREAM_NO_SYNC", "true");
        // Some machines set these globally, and the server must work without them.
        command.env_remove("PYTHONUNBUFFERED").env_remove("PYTHONDONTWRITEBYTECODE");
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot start {}", command.get_program().to_string_lossy()))?;
        reaper::hold(child.id());
        let stderr = child.stderr.take().context("no stderr")?;
        let (sender, lines) = mpsc::sync_channel::<String>(1024);
        // Keeps reading for the life of the process so that the server never blocks on a full pipe.
        std::thread::spawn(move || {
            for line in BufReader::new(stderr).lines().map_while(Result::ok) {
                if let Some(log) = &mut log {
                    let _ = writeln!(log, "{line}");
                }
                // The receiver is gone after start-up, so later lines are dropped.
                let _ = sender.try_send(line);
            }
        });
        match await_ready(&lines, nodes) {
            Ok(ports) => Ok(ServerProcess { child, ports }),
            Err(error) => {
                end(&mut child);
                Err(error)
            }
        }
    }

    /// The client port of the first node.
    pub fn port(&self) -> u16 {
        self.ports.first().copied().unwrap_or_default()
    }

    /// The client ports of all nodes, lowest first.
    pub fn ports(&self) -> &[u16] {
        &self.ports
    }

    /// URL for clients.
    pub fn url(&self) -> String {
        let addresses: Vec<String> = self.ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        format!("hstream://{}", addresses.join(","))
    }

    /// Process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends SIGSTOP. The server freezes, and its sockets stay open.
    ///
    /// # Errors
    /// If the process has exited.
    pub fn pause(&self) -> Result<()> {
        pause(self.child.id())
    }

    /// Sends SIGCONT.
    ///
    /// # Errors
    /// If the process has exited.
    pub fn resume(&self) -> Result<()> {
        signal(self.child.id(), "CONT")
    }

    /// Sends SIGTERM and waits while the server hands over its resources and exits.
    ///
    /// # Errors
    /// If the process has already exited or does not exit in time.
    pub fn stop(mut self) -> Result<()> {
        signal(self.child.id(), "TERM")?;
        let end = Instant::now() + HANG_TIMEOUT;
        while self.child.try_wait()?.is_none() {
            ensure!(Instant::now() < end, "the server did not stop within {HANG_TIMEOUT:?}");
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// Sends SIGKILL, so that no shutdown code runs.
    ///
    /// # Errors
    /// When the process cannot be killed or awaited.
    pub fn kill(mut self) -> Result<()> {
        self.child.kill()?;
        reaper::release(self.child.id());
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        end(&mut self.child);
    }
}

fn end(child: &mut Child) {
    let _ = child.kill();
    reaper::release(child.id());
    let _ = child.wait();
}

/// Reports on stderr, in the format of `hstream-server`, that this process is ready on `port`.
pub fn announce_ready(port: u16) {
    eprintln!("Server is started on port {port}\nCluster is ready!");
}

/// Waits until `nodes` nodes are ready and returns their ports.
fn await_ready(lines: &mpsc::Receiver<String>, nodes: usize) -> Result<Vec<u16>> {
    let end = Instant::now() + HANG_TIMEOUT;
    let mut seen: Vec<String> = Vec::new();
    let (mut ports, mut ready) = (Vec::new(), 0);
    loop {
        match lines.recv_timeout(end.saturating_duration_since(Instant::now())) {
            Ok(line) => {
                ports.extend(started_port(&line));
                ready += usize::from(line.contains("Cluster is ready!"));
                if ready >= nodes {
                    ensure!(ports.len() >= nodes, "the server said it is ready but not on which port");
                    ports.sort_unstable();
                    return Ok(ports);
                }
                if seen.len() == LOG_TAIL_LINES {
                    seen.remove(0);
                }
                seen.push(line);
            }
            Err(mpsc::RecvTimeoutError::Timeout) => {
                bail!("the server was not ready within {HANG_TIMEOUT:?}; it said:\n{}", seen.join("\n"))
            }
            Err(mpsc::RecvTimeoutError::Disconnected) => {
                bail!("the server ended before it was ready; it said:\n{}", seen.join("\n"))
            }
        }
    }
}

fn started_port(line: &str) -> Option<u16> {
    let rest = line.split("Server is started on port ").nth(1)?;
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_read_from_the_marker() {
        let line = "[INFO][..] Server is started on port 41233, waiting for cluster to get ready";
        assert_eq!(started_port(line), Some(41233));
        assert_eq!(started_port("something else"), None);
    }

    #[test]
    fn early_exit_of_the_server_is_an_error_with_its_output() {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "echo opening the store >&2; echo the disk is full >&2; exit 1"]);
        let error = ServerProcess::start_command(command).unwrap_err();
        assert_eq!(
            error.to_string(),
            "the server ended before it was ready; it said:\nopening the store\nthe disk is full"
        );
    }
}
