//! Runs statements, one at a time.

use super::answer;
use super::rows::{RowPrinter, json_line};
use super::statement::Statement;
use crate::show::Show;
use crate::stdout::{ReaderGone, print_line, reader_gone};
use crate::text::plain;
use anyhow::Result;
use hstreamdb::{Client, plain_row};
use std::io::{IsTerminal as _, stdout};
use std::pin::pin;
use std::time::Duration;

/// Timeout for the server to end a push query after its reader stops.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The client and the options for running statements.
pub(super) struct Session<'a> {
    pub client: &'a Client,
    pub show: Show,
    /// Maximum number of rows from a push query.
    pub count: Option<u64>,
}

/// The outcome of a statement that did not fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    /// The user stopped a push query, which is its normal end.
    Ended,
    /// The user interrupted the wait for the response.
    GivenUp,
}

impl Session<'_> {
    /// Runs a statement and prints its results, until `stop` resolves.
    ///
    /// # Errors
    /// The statement or writing to stdout failed.
    pub async fn run(&self, statement: &Statement, stop: impl Future<Output = ()>) -> Result<Outcome> {
        if statement.is_push_query() {
            return self.follow(statement, stop).await;
        }
        let sql = statement.sql();
        let answer = tokio::select! {
            biased;
            () = stop => {
                leave_line();
                eprintln!("hstream: interrupted; the server may have carried out the statement");
                return Ok(Outcome::GivenUp);
            }
            answer = self.client.execute_query(&sql) => answer?,
        };
        let answer: Vec<_> = answer.into_iter().map(plain_row).collect();
        if self.show.json {
            answer.iter().try_for_each(|object| print_line(json_line(object)))?;
        } else if statement.is_select() {
            let mut printer = RowPrinter::new(statement, self.show);
            let rows = answer::selected(answer);
            if rows.is_empty() && stdout().is_terminal() {
                print_line("No rows.")?;
            }
            printer.print(&rows)?;
            printer.finish()?;
        } else {
            print_line(answer::text(&answer, statement))?;
        }
        Ok(Outcome::Done)
    }

    async fn follow(&self, statement: &Statement, stop: impl Future<Output = ()>) -> Result<Outcome> {
        let (mut stop, mut gone) = (pin!(stop), pin!(reader_gone()));
        let sql = statement.sql();
        let mut rows = tokio::select! {
            biased;
            () = &mut stop => return Ok(Outcome::Ended),
            rows = self.client.query(&sql) => rows?,
        };
        if stdout().is_terminal() {
            eprintln!("Rows appear as records are appended; Ctrl-C stops the query.");
        }
        let mut printer = RowPrinter::new(statement, self.show);
        let mut left = self.count.map_or(usize::MAX, |count| usize::try_from(count).unwrap_or(usize::MAX));
        let outcome = loop {
            if left == 0 {
                break Ok(Outcome::Done);
            }
            let batch = tokio::select! {
                biased;
                () = &mut stop => {
                    leave_line();
                    break Ok(Outcome::Ended);
                }
                () = &mut gone => break Err(ReaderGone.into()),
                batch = rows.next_batch() => batch,
            };
            match batch {
                Ok(Some(mut batch)) => {
                    batch.truncate(left);
                    left -= batch.len();
                    if let Err(error) = printer.print(&batch) {
                        break Err(error);
                    }
                }
                Ok(None) => break Ok(Outcome::Done),
                Err(error) => break Err(error.into()),
            }
        };
        if !matches!(&outcome, Err(error) if error.is::<ReaderGone>()) {
            printer.finish()?;
        }
        match tokio::time::timeout(CLOSE_TIMEOUT, rows.close()).await {
            Ok(Err(error)) => eprintln!("hstream: {}", plain(&error.to_string())),
            Ok(Ok(())) => {}
            Err(_) => eprintln!("hstream: the server has not confirmed the end of the query"),
        }
        outcome
    }
}

/// Starts a new line after the `^C` that the terminal echoes.
fn leave_line() {
    if stdout().is_terminal() {
        eprintln!();
    }
}
