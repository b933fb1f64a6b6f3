//! A server process with an HTTP port, and a sender of webhook requests.

use super::super::io_node::{TIMEOUT, python};
use crate::support::request::{Answer, ask};
use axum::http::Method;
use hstream_testkit::{ServerOptions, ServerProcess, eventually, free_port};
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use tempfile::TempDir;

/// The token of the tests' own requests. A server without tokens ignores it.
const OWNER: &str = "Bearer owner";
pub const JSON: (&str, &str) = ("content-type", "application/json");

pub struct Node {
    pub address: SocketAddr,
    options: ServerOptions,
    process: Option<ServerProcess>,
    folder: TempDir,
}

impl Node {
    pub async fn start(flags: &[&str]) -> Node {
        Node::start_with(flags, |_| {}).await
    }

    pub async fn start_with(flags: &[&str], change: impl FnOnce(&mut ServerOptions)) -> Node {
        let (folder, port) = (tempfile::tempdir().unwrap(), free_port());
        let mut options = ServerOptions::new(folder.path().join("data"));
        options.binary = env!("CARGO_BIN_EXE_hstream-server").into();
        options.log = Some(folder.path().join("server.log"));
        let (http, tasks) = (port.to_string(), folder.path().join("tasks").display().to_string());
        let own = ["--http-port", &http, "--io-tasks-path", &tasks];
        options.flags = own.iter().chain(flags).map(|flag| (*flag).to_owned()).collect();
        change(&mut options);
        let mut node = Node { address: (Ipv4Addr::LOCALHOST, port).into(), options, process: None, folder };
        node.start_again().await;
        node
    }

    pub async fn start_again(&mut self) {
        let options = self.options.clone();
        let started = tokio::task::spawn_blocking(move || ServerProcess::start(&options));
        self.process = Some(started.await.unwrap().expect("the node starts"));
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) {
        self.process.take().unwrap().kill().unwrap();
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("server.log")).unwrap_or_default()
    }

    /// Makes a call of the REST API that must succeed. A response that is not JSON becomes a string.
    pub async fn call(&self, method: Method, path: &str, body: &str) -> Value {
        let answer = ask(self.address, method, path, &[("authorization", OWNER)], body).await;
        assert_eq!(answer.status, 200, "{path} {body}: {}", answer.body);
        answer.body.parse().unwrap_or(Value::String(answer.body))
    }

    pub async fn sql(&self, statement: &str) -> Value {
        self.call(Method::POST, "/v1/sql", statement).await
    }

    pub async fn create(&self, name: &str, kind: &str, target: &str, config: Value) {
        let connector = json!({"name": name, "type": kind, "target": target, "config": config});
        self.call(Method::POST, "/v1/connectors", &connector.to_string()).await;
    }

    /// Creates a webhook that writes the stream of the same name.
    pub async fn webhook(&self, name: &str, mut config: Value) {
        config["stream"] = json!(name);
        self.create(name, "source", "webhook", config).await;
    }

    /// Posts to a webhook, without a token.
    pub async fn post(&self, name: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        ask(self.address, Method::POST, &format!("/v1/webhooks/{name}"), headers, body).await
    }

    /// Posts as GitHub does, with further headers.
    pub async fn github(&self, name: &str, secret: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let signature = format!("sha256={}", sign(secret, body, "hex"));
        self.post(name, &[headers, &[("X-Hub-Signature-256", &signature)]].concat(), body).await
    }

    pub async fn records(&self, stream: &str) -> Vec<Value> {
        let path = format!("/v1/streams/{stream}/records?from=earliest&limit=10000");
        self.call(Method::GET, &path, "").await["records"].as_array().unwrap().clone()
    }

    /// Returns the payloads of a stream.
    pub async fn texts(&self, stream: &str) -> Vec<String> {
        let text = |record: &Value| {
            record["data"].as_str().map_or_else(|| record["data"].to_string(), str::to_owned)
        };
        self.records(stream).await.iter().map(text).collect()
    }

    /// Waits until the response to `GET /v1/connectors/PATH` contains `part`, and returns it.
    pub async fn until_shown(&self, path: &str, part: &str) -> String {
        eventually(part, TIMEOUT, async || {
            let shown = self.call(Method::GET, &format!("/v1/connectors/{path}"), "").await.to_string();
            if shown.contains(part) { Ok(shown) } else { Err(shown) }
        })
        .await
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.process = None;
        if std::thread::panicking() {
            eprintln!("the server's log:\n{}", self.log());
        }
    }
}

/// Returns the HMAC-SHA256 of a text, as `hex` or `base64`.
pub fn sign(secret: &str, text: &str, encoding: &str) -> String {
    let program = "import binascii, hmac, os, sys; digest = hmac.digest(*map(os.fsencode, sys.argv[1:3]), 'sha256'); \
                   print(getattr(binascii, 'b2a_' + sys.argv[3])(digest).decode())";
    let output =
        Command::new(python()).args(["-S", "-E", "-c", program, secret, text, encoding]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}
