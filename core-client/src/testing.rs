//! A server for your tests.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let server = hstreamdb::testing::Server::start().await?;
//! let client = hstreamdb::Client::connect(server.url()).await?;
//! client.create_stream("orders", Default::default()).await?;
//! # Ok(())
//! # }
//! ```
//!
//! Each server listens on a free port, keeps its data in a temporary folder and ends when its [`Server`] is dropped, or with this process,
//! however that ends. The program `hstream-server` does all that; this module starts it and tells it what to do.

use crate::lock::Mutex;
use std::ffi::OsString;
use std::io::{BufRead as _, BufReader, Error, Read as _, Result, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;

/// Names the program.
const BINARY: &str = "HSTREAM_SERVER_BINARY";

/// A server process; dropping it ends the server and removes its temporary folder.
///
/// What is written survives [`Server::kill`], but no power loss: the server waits for no disk.
#[derive(Debug)]
pub struct Server {
    supervisor: Arc<Mutex<Supervisor>>,
    place: ServerInfo,
}

/// How a server differs from the one that [`Server::start`] starts.
#[derive(Debug, Clone, Default)]
pub struct ServerBuilder {
    port: u16,
    data_dir: Option<PathBuf>,
    args: Vec<OsString>,
    binary: Option<PathBuf>,
}

/// What the server has said of itself.
#[derive(Debug, Default)]
struct ServerInfo {
    url: String,
    port: u16,
    http_url: Option<String>,
    pid: u32,
    data_dir: PathBuf,
    log: PathBuf,
}

/// The process that keeps port and folder and has the server as its child.
#[derive(Debug)]
struct Supervisor {
    process: Child,
    /// `None` once it was told to stop.
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
}

impl ServerBuilder {
    /// Port for clients; default 0, a free one.
    pub fn port(mut self, port: u16) -> Self {
        self.port = port;
        self
    }

    /// Folder of the data, which then stays when the server ends; default a temporary one.
    pub fn data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(path.into());
        self
    }

    /// Further flags of `hstream-server`, `["--nodes", "3"]` for example; default none.
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// The program; default what `HSTREAM_SERVER_BINARY` names, or `hstream-server` on the `PATH`.
    pub fn binary(mut self, path: impl Into<PathBuf>) -> Self {
        self.binary = Some(path.into());
        self
    }

    /// Starts the server and returns when it serves.
    ///
    /// # Errors
    /// Why it cannot be started, with the end of its log.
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
            let advice = format!("name the program with {BINARY} or put it on the PATH");
            Error::new(error.kind(), format!("cannot start {}: {error}; {advice}", binary.display()))
        })?;
        let (input, output) =
            (process.stdin.take(), process.stdout.take().ok_or_else(|| Error::other("no stdout"))?);
        let mut supervisor = Supervisor { process, input, output: BufReader::new(output) };
        let place = ServerInfo::of(supervisor.answer()?);
        Ok(Server { supervisor: Arc::new(Mutex::new(supervisor)), place })
    }
}

impl Server {
    /// Starts a server on a free port with its data in a temporary folder; returns when it serves.
    ///
    /// # Errors
    /// As [`ServerBuilder::start`].
    pub async fn start() -> Result<Server> {
        Server::builder().start().await
    }

    /// To start one that differs from [`Server::start`].
    pub fn builder() -> ServerBuilder {
        ServerBuilder::default()
    }

    /// URL for clients; stays the same when the server is restarted.
    pub fn url(&self) -> &str {
        &self.place.url
    }

    /// Port of [`Server::url`].
    pub fn port(&self) -> u16 {
        self.place.port
    }

    /// URL for REST calls, metrics and the console, unless `args` turn them off.
    pub fn http_url(&self) -> Option<&str> {
        self.place.http_url.as_deref()
    }

    /// Number of the server's process.
    pub fn pid(&self) -> u32 {
        self.place.pid
    }

    /// Where its data are.
    pub fn data_dir(&self) -> &Path {
        &self.place.data_dir
    }

    /// What the server has logged since it was first started.
    ///
    /// # Errors
    /// Why the log cannot be read.
    pub fn log(&self) -> Result<String> {
        std::fs::read(&self.place.log).map(|log| String::from_utf8_lossy(&log).into_owned())
    }

    /// Ends the server at once (SIGKILL), as a crash does; connections are refused until [`Server::restart`].
    ///
    /// # Errors
    /// Why it cannot be killed.
    pub async fn kill(&self) -> Result<()> {
        self.send_command("kill").await.map(drop)
    }

    /// Stops the server's threads (SIGSTOP): its connections stay open and nothing is answered until [`Server::resume`].
    ///
    /// # Errors
    /// When the server does not run.
    pub async fn pause(&self) -> Result<()> {
        self.send_command("pause").await.map(drop)
    }

    /// Lets a paused server go on.
    ///
    /// # Errors
    /// When the server does not run.
    pub async fn resume(&self) -> Result<()> {
        self.send_command("resume").await.map(drop)
    }

    /// Starts the server again on the same port and data; one that runs is stopped in order first.
    ///
    /// # Errors
    /// As [`ServerBuilder::start`].
    pub async fn restart(&mut self) -> Result<()> {
        self.place = ServerInfo::of(self.send_command("restart").await?);
        Ok(())
    }

    /// Ends the server and removes its temporary folder, as dropping does, and says what went wrong.
    ///
    /// # Errors
    /// Why that was not possible.
    pub async fn stop(self) -> Result<()> {
        self.send_command("stop").await.map(drop)
    }

    /// On another thread: a client in the same test may have to answer before a server can stop.
    async fn send_command(&self, command: &'static str) -> Result<Vec<String>> {
        let supervisor = self.supervisor.clone();
        let telling = tokio::task::spawn_blocking(move || supervisor.lock().send_command(command));
        telling.await.map_err(Error::other)?
    }
}

impl ServerInfo {
    /// From lines with a name and a value each.
    fn of(lines: Vec<String>) -> ServerInfo {
        let mut place = ServerInfo::default();
        for (name, value) in lines.iter().filter_map(|line| line.split_once(' ')) {
            match name {
                "url" => place.url = value.to_owned(),
                "http" => place.http_url = Some(value.to_owned()),
                "port" => place.port = value.parse().unwrap_or_default(),
                "pid" => place.pid = value.parse().unwrap_or_default(),
                "data-dir" => place.data_dir = value.into(),
                "log" => place.log = value.into(),
                _ => {}
            }
        }
        place
    }
}

impl Supervisor {
    fn send_command(&mut self, command: &str) -> Result<Vec<String>> {
        let input = self.input.as_mut().ok_or_else(|| Error::other("the server was stopped"))?;
        input.write_all(format!("{command}\n").as_bytes())?;
        self.answer()
    }

    /// The lines before `ok`; whatever comes before another end is an error.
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
            // What the loader says, or the refusal of a flag.
            let mut text = String::new();
            stderr.read_to_string(&mut text)?;
            said.push(text.trim_end().to_owned());
        }
        Err(Error::other(said.join("\n")))
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        // It ends the server and then itself when its stdin is closed.
        drop(self.input.take());
        let _ = self.process.wait();
    }
}
