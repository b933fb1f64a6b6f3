//! `--for-tests`: a supervised server for the test that started it.
//!
//! The process that the test starts reserves the ports and the folder, and runs the server as its child. A
//! test can therefore kill, pause and restart the server, and nothing remains after the test, however it
//! ends. The test kits of all languages control it through stdin and stdout; `docs/reference/clients/testing.md`
//! describes the protocol.

mod ports;
mod supervised;

use crate::test_folder::{self, TestFolder};
use ports::Ports;
use std::ffi::OsString;
use std::io::{BufRead as _, IsTerminal as _, Write as _};
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use supervised::Supervised;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

/// Interval between checks that the test's process is alive. A process that the test forked may keep stdin
/// open.
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The environment variable of `--no-sync`.
pub(crate) const NO_SYNC: &str = "HSTREAM_NO_SYNC";

/// The settings of a test server.
#[derive(Debug)]
pub struct TestServer {
    /// The server's command line.
    pub flags: Vec<OsString>,
    /// Environment variables that the server would read as settings, and that are removed for it.
    pub variables: Vec<OsString>,
    /// The listen address.
    pub address: IpAddr,
    /// The client port; 0 picks a free one.
    pub port: u16,
    /// The number of nodes in the server process.
    pub nodes: u32,
    /// The data directory. `None` uses a temporary folder.
    pub data_dir: Option<PathBuf>,
}

/// Runs a server and executes commands from stdin until stdin closes, the test's process exits or a signal
/// arrives.
///
/// # Errors
/// The reason why the first start failed, which is also written to stdout.
pub fn run(server: TestServer) -> Result<(), String> {
    run_with_postgres(server, None)
}

/// Like [`run`]. It also reserves the PostgreSQL port, so that a restart keeps it.
pub(crate) fn run_with_postgres(server: TestServer, postgres_port: Option<u16>) -> Result<(), String> {
    if !std::io::stdin().is_terminal() {
        // Leave the process group: Ctrl-C is meant for the test, which may still need the server for its
        // cleanup.
        let _ = rustix::process::setpgid(None, None);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start a runtime: {error}"))?;
    let outcome = runtime.block_on(supervise(server, postgres_port));
    // A thread still reads stdin.
    runtime.shutdown_background();
    if let Err(text) = &outcome {
        answer(Err(text.clone()));
    }
    outcome
}

async fn supervise(server: TestServer, postgres_port: Option<u16>) -> Result<(), String> {
    let cannot = |what: &str, error: std::io::Error| format!("cannot {what}: {error}");
    let mut terminate =
        signal(SignalKind::terminate()).map_err(|error| cannot("listen for signals", error))?;
    let mut interrupt =
        signal(SignalKind::interrupt()).map_err(|error| cannot("listen for signals", error))?;
    let parent = rustix::process::getppid();
    let folders = std::env::temp_dir();
    let folder =
        TestFolder::create(&folders, "").map_err(|error| cannot("create a temporary folder", error))?;
    let ports = Ports::keep(server.address, server.port, server.nodes);
    let ports = ports.map_err(|error| cannot(&format!("listen on port {}", server.port), error))?;
    let http = Ports::keep(server.address, 0, server.nodes)
        .map_err(|error| cannot("listen on a port for HTTP", error))?;
    let postgres = postgres_port.map(|port| Ports::keep(server.address, port, server.nodes)).transpose();
    let postgres = postgres.map_err(|error| cannot("listen on --postgres-port", error))?;

    let program = std::env::current_exe().map_err(|error| cannot("find this program", error))?;
    let data_dir = server.data_dir.clone().unwrap_or_else(|| folder.path().join("data"));
    let mut command = Command::new(program);
    command.arg("--supervised").arg(ports.first.to_string()).args(&server.flags);
    command.args(postgres.iter().map(|ports| format!("--postgres-port={}", ports.first)));
    for variable in &server.variables {
        command.env_remove(variable);
    }
    // Flags override these.
    command
        .env("HSTREAM_HTTP_PORT", http.first.to_string())
        .env("HSTREAM_INTERNAL_PORT", "0")
        .env(NO_SYNC, "true")
        .env("HSTREAM_DATA_DIR", &data_dir)
        // This machine's configuration file is not meant for tests.
        .env("HSTREAM_CONFIG_PATH", "/dev/null");
    let mut supervised = Supervised::new(command, ports.first, data_dir, folder.path().join("server.log"));

    let mut commands = read_commands();
    answer(Ok(supervised.start().await?));
    // The test does not wait for this.
    tokio::task::spawn_blocking(move || test_folder::remove_left(&folders));
    let mut check = tokio::time::interval(PARENT_CHECK_INTERVAL);
    loop {
        let command = tokio::select! {
            command = commands.recv() => command,
            _ = terminate.recv() => None,
            _ = interrupt.recv() => None,
            _ = check.tick() => match rustix::process::getppid() == parent {
                true => continue,
                false => None,
            },
        };
        let Some(command) = command else { break };
        match command.trim() {
            "kill" => answer(supervised.kill().map(|()| String::new())),
            "pause" => answer(supervised.pause().map(|()| String::new())),
            "resume" => answer(supervised.resume().map(|()| String::new())),
            "restart" => answer(supervised.restart().await),
            "stop" => {
                let killed = supervised.kill();
                drop(folder);
                answer(killed.map(|()| String::new()));
                return Ok(());
            }
            other => answer(Err(format!("{other:?} is not one of kill, pause, resume, restart and stop"))),
        }
    }
    // Kill the server first, so that nothing writes to the folder while it is removed.
    let killed = supervised.kill();
    drop(folder);
    killed
}

/// Returns a channel of the lines of stdin, which closes when stdin does.
fn read_commands() -> mpsc::UnboundedReceiver<String> {
    let (sender, commands) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    commands
}

/// Writes a response: name-value lines followed by `ok`, or error lines followed by `failed`.
fn answer(outcome: Result<String, String>) {
    let text = match outcome {
        Ok(text) => format!("{text}ok\n"),
        Err(text) => {
            text.lines().map(|line| format!("error {line}\n")).chain(["failed\n".to_owned()]).collect()
        }
    };
    let mut stdout = std::io::stdout().lock();
    // If this fails, the test has exited, and stdin is about to close.
    let _ = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush());
}

/// Reports this server's URLs to its supervisor. Called in the child process.
pub fn tell_supervisor(url: &str, http: Option<&str>) {
    report_urls(url, http, None);
}

/// Like [`tell_supervisor`], with the PostgreSQL port.
pub(crate) fn report_urls(url: &str, http: Option<&str>, postgres: Option<&str>) {
    let urls = [("url", Some(url)), ("http", http), ("postgres", postgres)];
    answer(Ok(urls.into_iter().filter_map(|(name, url)| Some(format!("{name} {}\n", url?))).collect()));
}

/// Exits this process when its supervisor, which holds the other end of stdin, has exited.
pub fn end_with_supervisor() {
    std::thread::spawn(|| {
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        std::process::exit(1);
    });
}
