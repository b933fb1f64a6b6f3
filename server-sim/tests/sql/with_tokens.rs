//! A server process with a token file, an HTTP port and the connector programs of the server's tests.

use crate::sql::TIMEOUT;
use crate::support::python::python;
use hstream_testkit::{Port, ServerOptions, ServerProcess};
use hstreamdb::Client;
use serde_json::json;
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpStream;

/// A token with all rights, which every token file has.
pub const ADMIN: &str = "admin-token";

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/connectors/fixtures");

pub struct Server {
    process: ServerProcess,
    http: Port,
    folder: TempDir,
}

impl Server {
    /// Starts the server with these lines in the token file.
    pub fn start(tokens: &str) -> Server {
        Server::with_flags(tokens, &[])
    }

    /// Like [`Server::start`], with further flags.
    pub fn with_flags(tokens: &str, further: &[&str]) -> Server {
        let (folder, http) = (TempDir::new().unwrap(), Port::keep());
        write_tokens(&folder, tokens);
        let path = |name: &str| folder.path().join(name).display().to_string();
        let flags = [
            ["--http-port".into(), http.number().to_string()],
            ["--token-path".into(), path("tokens")],
            ["--io-tasks-path".into(), path("tasks")],
            [
                "--io-connector".into(),
                format!("source fixture {} -S -E {FIXTURES}/source.py", python().display()),
            ],
            [
                "--io-connector".into(),
                format!("sink fixture {} -S -E {FIXTURES}/destination.py", python().display()),
            ],
        ];
        let flags =
            flags.into_iter().flatten().chain(further.iter().map(|flag| (*flag).to_owned())).collect();
        let binary = env!("CARGO_BIN_EXE_hstream-server").into();
        let log = Some(path("log").into());
        let options = ServerOptions { binary, flags, log, ..ServerOptions::new(path("data")) };
        Server {
            process: ServerProcess::start(&options).unwrap_or_else(|error| panic!("{error:#}")),
            http,
            folder,
        }
    }

    pub fn url(&self) -> String {
        self.process.url()
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// The lines of the log so far that contain this text.
    pub fn logged(&self, text: &str) -> Vec<String> {
        logged(&self.folder.path().join("log"), text)
    }

    pub fn set_tokens(&self, tokens: &str) {
        write_tokens(&self.folder, tokens);
    }

    pub async fn client(&self, token: &str) -> Client {
        Client::builder().url(self.url()).auth_token(token).unwrap().connect().await.unwrap()
    }

    /// The file into which a sink of [`Server::create_sink`] writes a line for each record.
    pub fn sink_file(&self, name: &str) -> PathBuf {
        self.folder.path().join(format!("{name}.jsonl"))
    }

    /// The statement that creates a sink.
    pub fn create_sink(&self, name: &str, stream: &str) -> String {
        let config = json!({"file": self.sink_file(name)});
        format!(
            r#"CREATE SINK CONNECTOR {name} TO fixture WITH ("stream" = '{stream}', config = CAST ('{config}' AS JSONB));"#
        )
    }

    /// Sends an HTTP request and waits for the head of a successful response. HTTP/1.0 keeps the body free of chunk
    /// headers.
    pub async fn http(&self, token: &str, request: &str, body: &str) -> Body {
        self.try_http(token, request, body).await.unwrap()
    }

    /// Like [`Server::http`], but returns the text of a response that is not successful.
    pub async fn try_http(&self, token: &str, request: &str, body: &str) -> Result<Body, String> {
        self.send(token, request, "text/plain", body).await
    }

    pub async fn post_json(&self, token: &str, path: &str, body: &serde_json::Value) -> Body {
        self.send(token, &format!("POST {path}"), "application/json", &body.to_string()).await.unwrap()
    }

    async fn send(&self, token: &str, request: &str, kind: &str, body: &str) -> Result<Body, String> {
        let mut socket = TcpStream::connect(("127.0.0.1", self.http.number())).await.unwrap();
        let head = format!("{request} HTTP/1.0\r\nhost: 127.0.0.1\r\nauthorization: Bearer {token}\r\n");
        let whole = format!("{head}content-type: {kind}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        socket.write_all(whole.as_bytes()).await.unwrap();
        let mut response = Body { lines: BufReader::new(socket).lines(), headers: Vec::new() };
        let status = response.line().await.unwrap();
        if !status.contains(" 200 ") {
            return Err(format!("{request}: {status} {}", response.rest().await));
        }
        while let Some(header) = response.line().await.filter(|line| !line.is_empty()) {
            response.headers.push(header);
        }
        Ok(response)
    }
}

/// The body of an HTTP response, as it arrives.
pub struct Body {
    lines: Lines<BufReader<TcpStream>>,
    headers: Vec<String>,
}

impl Body {
    /// The address that the request came from.
    pub fn client_address(self) -> std::net::SocketAddr {
        self.lines.into_inner().get_ref().local_addr().unwrap()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find_map(|header| header.strip_prefix(name)?.strip_prefix(": "))
    }

    pub async fn line(&mut self) -> Option<String> {
        tokio::time::timeout(TIMEOUT, self.lines.next_line()).await.expect("a line in time").unwrap()
    }

    /// Reads the rest of the response.
    pub async fn rest(&mut self) -> String {
        let mut rest = String::new();
        while let Some(line) = self.line().await {
            rest += &line;
            rest.push('\n');
        }
        rest
    }
}

/// Returns the complete lines of a log that contain this text.
pub fn logged(log: &Path, text: &str) -> Vec<String> {
    let log = String::from_utf8_lossy(&std::fs::read(log).unwrap()).into_owned();
    let lines = log.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
    lines.filter(|line| line.contains(text)).map(str::to_owned).collect()
}

/// Replaces the file in one step, so that the server never reads half of it.
fn write_tokens(folder: &TempDir, tokens: &str) {
    let next = folder.path().join("tokens.next");
    std::fs::write(&next, format!("{ADMIN} name=admin all\n{tokens}")).unwrap();
    std::fs::rename(next, folder.path().join("tokens")).unwrap();
}
