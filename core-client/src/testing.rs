//! Starts a local `hstream-server` for your tests.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let server = hstreamdb::testing::Server::start().await?;
//! let client = server.client().await?;
//! client.create_stream("orders", Default::default()).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Each server listens on a free port and stores its data in a temporary directory. It stops when its [`Server`] is
//! dropped, or when this process exits or is killed. The `hstream-server` program implements this; the module only
//! starts it and sends it commands.

use crate::client::{Client, ClientBuilder};
use crate::lock::Mutex;
use std::ffi::OsString;
use std::io::{BufRead as _, BufReader, Error, Read as _, Result, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;

/// Environment variable with the path of the server binary.
const BINARY: &str = "HSTREAM_SERVER_BINARY";

/// A running test server. Dropping it stops the server and removes its temporary directory.
///
/// Stored data survives [`Server::kill`], but not a power loss, because the server does not sync to disk.
#[derive(Debug)]
pub struct Server {
    supervisor: Arc<Mutex<Supervisor>>,
    info: ServerInfo,
}

/// Configures and starts a test [`Server`].
#[derive(Debug, Clone, Default)]
pub struct ServerBuilder {
    port: u16,
    data_dir: Option<PathBuf>,
    args: Vec<OsString>,
    binary: Option<PathBuf>,
}

/// The addresses and paths that the server reports when it starts.
#[derive(Debug, Default)]
struct ServerInfo {
    url: String,
    port: u16,
    http_url: Option<String>,
    postgres_url: Option<String>,
    pid: u32,
    data_dir: PathBuf,
    log: PathBuf,
}

/// The parent process of the server. It holds the port and the directory across restarts.
#[derive(Debug)]
struct Supervisor {
    process: Child,
    /// `None` once the supervisor has been told to stop.
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

impl ServerBuilder {
    /// Sets the port for clients. Default: 0, which selects a free port.
    pub fn port(mut self, port: u16) -> Self {
        self.port = port;
        self
    }

    /// Sets the data directory, which is then kept after the server stops. Default: a temporary directory.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(path.into());
        self
    }

    /// Adds command-line arguments for `hstream-server`, for example `["--nodes", "3"]`.
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Sets the path of the server binary. Default: `$HSTREAM_SERVER_BINARY`, or `hstream-server` on the `PATH`.
    pub fn binary(mut self, path: impl Into<PathBuf>) -> Self {
        self.binary = Some(path.into());
        self
    }

    /// Starts the server and waits until it is ready.
    ///
    /// # Errors
    /// Fails if the server cannot start. The error includes the end of the server's log.
    pub async fn start(self) -> Result<Server> {
        let starting = tokio::task::spawn_blocking(move || self.start_now());
        starting.await.map_err(Error::other)?
    }

    fn start_now(self) -> Result<Server> {
        let named = || std::env::var_os(BINARY).filter(|name| !name.is_empty()).map(PathBuf::from);
        let binary = self.binary.or_else(named).unwrap_or_else(|| "hstream-server".into());
        let mut command = Command::new(&binary);
        command.args(["--for-tests", "--port", &self.port.to_string()]);
        if let Some(path) = self.data_dir {
            command.arg("--data-dir").arg(path);
        }
        let command = command.args(self.args);
        let process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut process = process.map_err(|error| {
            let advice = format!("set {BINARY} to the server's path, or put the server on the PATH");
            Error::new(error.kind(), format!("cannot start {}: {error}; {advice}", binary.display()))
        })?;
        let input = process.stdin.take();
        let output = process.stdout.take().ok_or_else(|| Error::other("no stdout"))?;
        let mut supervisor = Supervisor { process, input, output: BufReader::new(output) };
        let info = ServerInfo::of(supervisor.answer()?);
        Ok(Server { supervisor: Arc::new(Mutex::new(supervisor)), info })
    }
}

impl Server {
    /// Starts a server on a free port with a temporary data directory, and waits until it is ready.
    ///
    /// # Errors
    /// As [`ServerBuilder::start`].
    pub async fn start() -> Result<Server> {
        Server::builder().start().await
    }

    /// Returns a builder for a server with custom settings.
    pub fn builder() -> ServerBuilder {
        ServerBuilder::default()
    }

    /// Returns a builder for a client of this server. Await it to connect.
    pub fn client(&self) -> ClientBuilder {
        Client::builder().url(self.url())
    }

    /// Returns the URL for clients. It does not change when the server restarts.
    pub fn url(&self) -> &str {
        &self.info.url
    }

    /// Returns the port of [`Server::url`].
    pub fn port(&self) -> u16 {
        self.info.port
    }

    /// Returns the URL of the REST API, the metrics and the console, or `None` if `args` disabled them.
    pub fn http_url(&self) -> Option<&str> {
        self.info.http_url.as_deref()
    }

    /// Returns the URL for PostgreSQL clients, or `None` unless `args` have `--postgres-port`.
    pub fn postgres_url(&self) -> Option<&str> {
        self.info.postgres_url.as_deref()
    }

    /// Returns the server's process id.
    pub fn pid(&self) -> u32 {
        self.info.pid
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> &Path {
        &self.info.data_dir
    }

    /// Returns the server's log since its first start.
    ///
    /// # Errors
    /// Fails if the log file cannot be read.
    pub fn log(&self) -> Result<String> {
        std::fs::read(&self.info.log).map(|log| String::from_utf8_lossy(&log).into_owned())
    }

    /// Kills the server (SIGKILL) to simulate a crash. Connections are refused until [`Server::restart`].
    ///
    /// # Errors
    /// Fails if the server cannot be killed.
    pub async fn kill(&self) -> Result<()> {
        self.send_command("kill").await.map(drop)
    }

    /// Suspends the server (SIGSTOP). Its connections stay open, but it does not respond until [`Server::resume`].
    ///
    /// # Errors
    /// Fails if the server is not running.
    pub async fn pause(&self) -> Result<()> {
        self.send_command("pause").await.map(drop)
    }

    /// Resumes a paused server.
    ///
    /// # Errors
    /// Fails if the server is not running.
    pub async fn resume(&self) -> Result<()> {
        self.send_command("resume").await.map(drop)
    }

    /// Restarts the server with the same port and data. A running server is stopped gracefully first.
    ///
    /// # Errors
    /// As [`ServerBuilder::start`].
    pub async fn restart(&mut self) -> Result<()> {
        self.info = ServerInfo::of(self.send_command("restart").await?);
        Ok(())
    }

    /// Stops the server and removes its temporary directory. Unlike dropping, this reports errors.
    ///
    /// # Errors
    /// Fails if the server cannot be stopped or its directory cannot be removed.
    pub async fn stop(self) -> Result<()> {
        self.send_command("stop").await.map(drop)
    }

    /// Runs on the blocking pool, because the server may need a client on this runtime to respond before it can
    /// stop.
    async fn send_command(&self, command: &'static str) -> Result<Vec<String>> {
        let supervisor = self.supervisor.clone();
        let telling = tokio::task::spawn_blocking(move || supervisor.lock().send_command(command));
        telling.await.map_err(Error::other)?
    }
}

impl ServerInfo {
    /// Parses lines of the form `name value`.
    fn of(lines: Vec<String>) -> ServerInfo {
        let mut info = ServerInfo::default();
        for (name, value) in lines.iter().filter_map(|line| line.split_once(' ')) {
            match name {
                "url" => info.url = value.to_owned(),
                "http" => info.http_url = Some(value.to_owned()),
                "postgres" => info.postgres_url = Some(value.to_owned()),
                "port" => info.port = value.parse().unwrap_or_default(),
                "pid" => info.pid = value.parse().unwrap_or_default(),
                "data-dir" => info.data_dir = value.into(),
                "log" => info.log = value.into(),
                _ => {}
            }
        }
        info
    }
}

impl Supervisor {
    fn send_command(&mut self, command: &str) -> Result<Vec<String>> {
        let input = self.input.as_mut().ok_or_else(|| Error::other("the server was stopped"))?;
        input.write_all(format!("{command}\n").as_bytes())?;
        self.answer()
    }

    /// Reads one response and returns the lines before `ok`. If it ends otherwise, the lines become the error
    /// message.
    fn answer(&mut self) -> Result<Vec<String>> {
        let mut said = Vec::new();
        for line in self.output.by_ref().lines() {
            let line = line?;
            match line.as_str() {
                "ok" => return Ok(said),
                "failed" => break,
                _ => said.push(line.strip_prefix("error ").unwrap_or(&line).to_owned()),
            }
        }
        if said.is_empty()
            && let Some(mut stderr) = self.process.stderr.take()
        {
            // For example, an error from the dynamic loader or an unknown flag.
            let mut text = String::new();
            stderr.read_to_string(&mut text)?;
            said.push(text.trim_end().to_owned());
        }
        Err(Error::other(said.join("\n")))
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        // When its stdin is closed, the supervisor stops the server and exits.
        drop(self.input.take());
        let _ = self.process.wait();
    }
}
