//! `hstream subscribe --exec`: runs a command for each record.

use crate::interrupt::Interrupt;
use crate::read::{Output, printer};
use crate::show::Show;
use anyhow::{Context as _, Result, ensure};
use hstreamdb::{Consumer, HandlerContext, ReceivedRecord, RunOptions};
use std::io::ErrorKind;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// The time that a running command gets after Ctrl-C or SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
const SHELL: [&str; 2] = if cfg!(windows) { ["cmd", "/C"] } else { ["sh", "-c"] };

/// A shell command, and the format of its input.
#[derive(Debug)]
pub(crate) struct Exec {
    pub command: String,
    pub output: Output,
    pub show: Show,
}

impl Exec {
    /// Handles records as a client library does, so a failed one is retried, and a slow one keeps its lease.
    pub(crate) async fn handle(self, consumer: &Consumer, until_caught_up: bool) -> Result<()> {
        let exec = Arc::new(self);
        let handler = move |record: ReceivedRecord, context: HandlerContext| {
            let exec = exec.clone();
            async move { exec.run(&record, &context).await }
        };
        let options = RunOptions::new().concurrency(1).until_caught_up(until_caught_up);
        let mut interrupt = Interrupt::listen();
        let stop = async {
            interrupt.asked().await;
            consumer.stop(STOP_TIMEOUT).await
        };
        let mut run = std::pin::pin!(consumer.run_records_with(options, handler));
        tokio::select! {
            ended = &mut run => ended?,
            stopped = stop => drop(stopped?),
        }
        Ok(())
    }

    async fn run(&self, record: &ReceivedRecord, context: &HandlerContext) -> Result<()> {
        let input = printer::formatted(record, &self.output, self.show)?;
        let [shell, flag] = SHELL;
        let mut command = Command::new(shell);
        command.args([flag, &self.command]).stdin(Stdio::piped()).kill_on_drop(true);
        command.env("HSTREAM_RECORD_ID", record.id.to_string());
        command.env("HSTREAM_DELIVERY_COUNT", context.delivery_count().unwrap_or(1).to_string());
        let mut child = command.spawn().context("the command cannot be started")?;
        let mut stdin = child.stdin.take().context("the command has no input")?;
        match stdin.write_all(&input).await {
            // The command need not read its input.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
            written => written?,
        }
        drop(stdin);
        let status = child.wait().await?;
        ensure!(status.success(), "the command has failed with {status}");
        Ok(())
    }
}
