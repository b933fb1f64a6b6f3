//! `--for-tests`: a server for the test that started it.
//!
//! The process that the test starts keeps port and folder and runs the server as its child. So a test can kill, pause and restart the
//! server, and nothing is left when the test ends, however it ends. The test kits of all languages talk to it through stdin and stdout;
//! `docs/testing.md` describes that for others.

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

/// How often it is checked that the test's process still runs. A process that the test has forked may keep stdin open.
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The variable for `--no-sync`.
pub(crate) const NO_SYNC: &str = "HSTREAM_NO_SYNC";

/// What a test asks for.
#[derive(Debug)]
pub struct TestServer {
    /// The server's command line.
    pub flags: Vec<OsString>,
    /// Variables of the environment that the server would take for its settings.
    pub variables: Vec<OsString>,
    /// Where it listens.
    pub address: IpAddr,
    /// Its port, 0 for a free one.
    pub port: u16,
    /// Nodes in its process.
    pub nodes: u32,
    /// Its data; without one they are in a temporary folder.
    pub data_dir: Option<PathBuf>,
}

/// Runs a server and does what stdin says until that closes, the test's process ends or a signal comes.
///
/// # Errors
/// Why the server could not be started for the first time; stdout says it, too.
pub fn run(server: TestServer) -> Result<(), String> {
    if !std::io::stdin().is_terminal() {
        // Ctrl-C is meant for the test, which then still wants to clean up what it has on the server.
        let _ = rustix::process::setpgid(None, None);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start a runtime: {error}"))?;
    let outcome = runtime.block_on(supervise(server));
    // A thread still reads stdin.
    runtime.shutdown_background();
    if let Err(text) = &outcome {
        answer(Err(text.clone()));
    }
    outcome
}

async fn supervise(server: TestServer) -> Result<(), String> {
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

    let program = std::env::current_exe().map_err(|error| cannot("find this program", error))?;
    let data_dir = server.data_dir.clone().unwrap_or_else(|| folder.path().join("data"));
    let mut command = Command::new(program);
    command.arg("--supervised").arg(ports.first.to_string()).args(&server.flags);
    for variable in &server.variables {
        command.env_remove(variable);
    }
    // Flags win over these.
    command
        .env("HSTREAM_HTTP_PORT", http.first.to_string())
        .env("HSTREAM_INTERNAL_PORT", "0")
        .env(NO_SYNC, "true")
        .env("HSTREAM_DATA_DIR", &data_dir)
        // The one of this machine is not meant for tests.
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
    // The folder can only be removed once nothing writes there any more.
    let killed = supervised.kill();
    drop(folder);
    killed
}

/// The lines of stdin; the channel closes with it.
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

/// Lines of names and values, the last one `ok`; or lines of an error, the last one `failed`.
fn answer(outcome: Result<String, String>) {
    let text = match outcome {
        Ok(text) => format!("{text}ok\n"),
        Err(text) => {
            text.lines().map(|line| format!("error {line}\n")).chain(["failed\n".to_owned()]).collect()
        }
    };
    let mut stdout = std::io::stdout().lock();
    // Without a reader there is no test any more, which stdin will tell.
    let _ = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush());
}

/// Of the server itself: tells its supervisor how it is reached, and ends with it.
pub fn tell_supervisor(url: &str, http: Option<&str>) {
    let http = http.map(|http| format!("http {http}\n")).unwrap_or_default();
    answer(Ok(format!("url {url}\n{http}")));
}

/// Ends this process when its supervisor has ended, which holds the other end of stdin.
pub fn end_with_supervisor() {
    std::thread::spawn(|| {
        let _ = std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink());
        std::process::exit(1);
    });
}
