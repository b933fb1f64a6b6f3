//! `hstream sql`: runs SQL statements interactively or from scripts.

mod answer;
mod column_order;
mod command;
mod completion;
mod csv_rows;
mod description;
mod diagnostic;
mod editor;
mod history;
mod input;
mod listing;
mod live_table;
mod names;
mod progress;
mod rows;
mod session;
mod shell;
mod statement;
mod warnings;
mod words;

use crate::decoding::InputEncoding;
use crate::interrupt::{INTERRUPTED, Interrupt};
use crate::show::Show;
use crate::stdout::ReaderGone;
use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use csv_rows::CsvOptions;
use hstreamdb::Client;
use hstreamdb_proto::parse::duration;
use input::Input;
use session::{Outcome, Session};
use std::io::{IsTerminal as _, stdin, stdout};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tokio::sync::mpsc::error::TryRecvError;

#[derive(Debug, Args)]
pub(crate) struct Sql {
    /// Run these statements and exit; can be repeated
    #[arg(long, short, value_name = "SQL", allow_hyphen_values = true)]
    execute: Vec<String>,
    /// Run the statements in a file and exit; - is stdin
    #[arg(long, short, value_name = "FILE", conflicts_with = "execute")]
    file: Vec<PathBuf>,
    #[command(flatten)]
    encoding: InputEncoding,
    /// Continue after a failed statement; the exit code is still 1
    #[arg(long)]
    keep_going: bool,
    /// Stop SELECT … EMIT CHANGES after this many rows
    #[arg(long, short = 'n', value_name = "NUMBER")]
    count: Option<u64>,
    /// Format of the rows of a SELECT
    #[arg(long, short, value_enum, default_value = "text")]
    output: Format,
    /// CSV: write text unchanged; by default, text that a spreadsheet would run as a formula is prefixed with '
    #[arg(long)]
    raw: bool,
    /// Run statements over streams in strict mode too: PostgreSQL's rules apply, and a failed expression is an error
    #[arg(long)]
    strict: bool,
    /// Fail a statement that takes longer, such as 30s; it does not apply to SELECT … EMIT CHANGES
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    timeout: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// A table on a terminal, and otherwise one JSON object per line
    Text,
    /// A header and one line per row; the answers to other statements go to stderr
    Csv,
}

impl Sql {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        if show.json && self.output == Format::Csv {
            bail!("give either --json or --output csv");
        }
        let csv = (self.output == Format::Csv).then_some(CsvOptions { is_raw: self.raw });
        let session =
            Session { client, show, count: self.count, csv, strict: self.strict, timeout: self.timeout };
        let given = self.execute.iter().cloned().map(Input::Given);
        let files = self.file.iter().map(|path| Input::File(path.clone(), self.encoding));
        let mut inputs: Vec<Input> = given.chain(files).collect();
        if inputs.is_empty() {
            if stdin().is_terminal() && stdout().is_terminal() {
                return shell::run(&session).await;
            }
            inputs.push(Input::File("-".into(), self.encoding));
        }
        self.run_all(&session, inputs).await
    }

    async fn run_all(&self, session: &Session<'_>, inputs: Vec<Input>) -> Result<ExitCode> {
        let mut interrupt = Interrupt::listen();
        let mut statements = input::read(inputs)?;
        let mut code = ExitCode::SUCCESS;
        loop {
            let next = tokio::select! {
                biased;
                () = interrupt.asked() => return Ok(ExitCode::from(INTERRUPTED)),
                next = statements.recv() => next,
            };
            let Some(statement) = next.transpose()? else { return Ok(code) };
            match session.run(&statement, interrupt.asked()).await {
                Ok(Outcome::Done) => {}
                // Interruption is the normal end of a push query, so this is a success if it was the last statement.
                Ok(Outcome::Ended)
                    if statements.try_recv().is_err_and(|error| error == TryRecvError::Disconnected) =>
                {
                    return Ok(code);
                }
                Ok(Outcome::Ended | Outcome::GivenUp) => return Ok(ExitCode::from(INTERRUPTED)),
                Err(error) if error.is::<ReaderGone>() => return Err(error),
                Err(error) => {
                    diagnostic::report(&error, &statement, session.show);
                    code = ExitCode::FAILURE;
                    if !self.keep_going {
                        return Ok(code);
                    }
                }
            }
        }
    }
}
