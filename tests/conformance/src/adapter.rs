//! Drives a language's adapter process, which answers each JSON command line with one JSON line.

use crate::handlers::Runner;
use anyhow::{Context as _, Result, bail};
use hstream_testkit::HANG_TIMEOUT;
use hstreamdb::bindings::call_table;
use serde_json::{Map, Value, json};
use std::{path::PathBuf, process::Stdio, time::Duration};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
    time::timeout,
};

/// An adapter that does not answer for this long is considered hung. A command's own timeout ends earlier.
const ANSWER_TIMEOUT: Duration = HANG_TIMEOUT.saturating_add(Duration::from_secs(10));

/// The command that starts an adapter.
#[derive(Debug, Clone)]
pub struct AdapterCommand {
    /// Language, for messages.
    pub language: String,
    /// How it runs scripted handlers.
    pub runner: Option<Runner>,
    /// Program and arguments.
    pub command: Vec<String>,
    /// Working directory.
    pub folder: PathBuf,
}

/// A failed command.
#[derive(Debug, Clone, serde::Deserialize)]
pub struct Failure {
    /// Error kind, as the core names it.
    pub kind: String,
    /// Server code, if any.
    #[serde(default)]
    pub code: Option<i64>,
    /// The SQLSTATE, if any.
    #[serde(default)]
    pub sqlstate: Option<String>,
    /// The line and the column in a statement, if any.
    #[serde(default)]
    pub position: Option<(u64, u64)>,
    /// Whether a retry could create a duplicate.
    #[serde(default)]
    pub may_have_been_applied: bool,
    /// The error message.
    #[serde(default)]
    pub message: String,
}

/// The result of a command.
pub type Answer = Result<Map<String, Value>, Failure>;

/// Builds the command for a call from the core's table, with named arguments. Its `placed` field lists the arguments
/// that the languages take positionally.
pub fn managing(name: &str, arguments: &Value) -> Value {
    let call = call_table().iter().find(|call| call.name == name);
    let placed = call.into_iter().flat_map(|call| call.arguments).filter(|argument| !argument.is_named);
    let placed: Vec<_> = placed.map(|argument| argument.name).collect();
    json!({ "do": "call", "name": name, "arguments": arguments, "placed": placed })
}

/// Returns client options with which a slow machine causes no timeout and no repeated request.
pub fn long_timeouts() -> Value {
    let ms = HANG_TIMEOUT.as_secs() * 1000;
    json!({ "request_timeout_ms": ms, "total_timeout_ms": ms, "connect_timeout_ms": ms, "silence_timeout_ms": 0 })
}

/// A running adapter, killed on drop.
#[derive(Debug)]
pub struct Adapter {
    language: String,
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    pending: bool,
}

impl Adapter {
    /// Starts the process.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start(command: &AdapterCommand) -> Result<Adapter> {
        let (program, arguments) = command.command.split_first().context("an empty adapter command")?;
        let mut child = Command::new(program)
            .args(arguments)
            .current_dir(&command.folder)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start the {} adapter ({program})", command.language))?;
        let input = child.stdin.take().context("no stdin")?;
        let output = BufReader::new(child.stdout.take().context("no stdout")?).lines();
        Ok(Adapter { language: command.language.clone(), child, input, output, pending: false })
    }

    /// Sends a command without waiting for its answer.
    ///
    /// # Errors
    /// When the adapter is gone or an answer is outstanding.
    pub async fn send(&mut self, command: &Value) -> Result<()> {
        anyhow::ensure!(!self.pending, "a command is already pending");
        let mut line = command.to_string();
        line.push('\n');
        self.input
            .write_all(line.as_bytes())
            .await
            .with_context(|| format!("the {} adapter is gone", self.language))?;
        self.input.flush().await?;
        self.pending = true;
        Ok(())
    }

    /// Waits for the answer to the outstanding command.
    ///
    /// # Errors
    /// If the adapter hangs, exits or prints an invalid answer.
    pub async fn answer(&mut self) -> Result<Answer> {
        let line = timeout(ANSWER_TIMEOUT, self.output.next_line()).await.with_context(|| {
            format!("the {} adapter gave no answer within {ANSWER_TIMEOUT:?}", self.language)
        })??;
        self.pending = false;
        let Some(line) = line else { bail!("the {} adapter ended", self.language) };
        let value: Value = serde_json::from_str(&line)
            .with_context(|| format!("the {} adapter said {line:?}", self.language))?;
        if let Some(error) = value.get("error") {
            return Ok(Err(serde_json::from_value(error.clone())?));
        }
        match value.get("ok").and_then(Value::as_object) {
            Some(ok) => Ok(Ok(ok.clone())),
            None => bail!("the {} adapter said {line:?}, neither ok nor error", self.language),
        }
    }

    /// Sends a command and waits for its answer.
    ///
    /// # Errors
    /// As [`Adapter::answer`].
    pub async fn call(&mut self, command: &Value) -> Result<Answer> {
        self.send(command).await?;
        self.answer().await
    }

    /// Makes a call from the core's table and requires it to succeed.
    ///
    /// # Errors
    /// As [`Adapter::call`], or if the call fails.
    pub async fn manage(&mut self, name: &str, arguments: &Value) -> Result<Value> {
        let mut ok = self.done(&managing(name, arguments)).await?;
        Ok(ok.remove("answer").unwrap_or_default())
    }

    /// Kills the adapter with SIGKILL, to simulate an application crash.
    ///
    /// # Errors
    /// When it cannot be killed.
    pub async fn kill(&mut self) -> Result<()> {
        Ok(self.child.kill().await?)
    }

    /// Sends a command and requires it to succeed.
    ///
    /// # Errors
    /// As [`Adapter::call`], or if the command fails.
    pub async fn done(&mut self, command: &Value) -> Result<Map<String, Value>> {
        match self.call(command).await? {
            Ok(ok) => Ok(ok),
            Err(failure) => bail!("{command} failed: {}: {}", failure.kind, failure.message),
        }
    }
}
