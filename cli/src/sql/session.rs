//! Runs statements, one at a time.

use super::answer;
use super::csv_rows::CsvOptions;
use super::listing;
use super::progress::ProgressLine;
use super::rows::{RowPrinter, json_line};
use super::statement::Statement;
use super::warnings::{WarningLog, warn};
use crate::show::Show;
use crate::stdout::{ReaderGone, print_line, reader_gone};
use crate::text::plain;
use anstream::eprintln;
use anyhow::{Context as _, Result};
use hstreamdb::bindings::{Executed, plain_row};
use hstreamdb::{Client, Parameters, Row, Rows};
use hstreamdb_proto::parse::sql::{RowChange, code, with_option};
use serde_json::Value as Json;
use std::io::{IsTerminal as _, stdout};
use std::pin::pin;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, timeout};

/// Timeout for the server to end a push query after its reader stops.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between checks for new warnings of a push query, and for the progress of a scan.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The client and the options for running statements.
pub(super) struct Session<'a> {
    pub client: &'a Client,
    pub show: Show,
    /// Maximum number of rows from a push query.
    pub count: Option<u64>,
    /// Set if rows are printed as CSV.
    pub csv: Option<CsvOptions>,
    /// Whether statements over streams are strict too.
    pub strict: bool,
    /// The limit for each statement but a push query.
    pub timeout: Option<Duration>,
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
        if statement.is_select() {
            let select = self.select(statement, stop);
            return match self.timeout {
                Some(limit) if !statement.is_push_query() => timeout(limit, select)
                    .await
                    .ok()
                    .with_context(|| format!("the SELECT did not end within {limit:?}"))?,
                _ => select.await,
            };
        }
        let sql = self.text_of(statement);
        let mut stop = pin!(stop);
        let answer = tokio::select! {
            biased;
            () = &mut stop => {
                leave_line();
                eprintln!("hstream: interrupted; the server may have carried out the statement");
                return Ok(Outcome::GivenUp);
            }
            answer = self.execute(&sql) => answer?,
        };
        let answer = match answer {
            Executed::Reply(answer) => answer,
            Executed::Returned(rows) => return self.print_result(rows, statement, stop).await,
        };
        if self.show.json {
            answer.into_iter().try_for_each(|object| print_line(json_line(object)))?;
        } else {
            match self.csv {
                Some(_) => eprintln!("{}", answer::text(&answer, statement)),
                None => print_line(answer::text(&answer, statement))?,
            }
            answer::warnings(&answer).for_each(warn);
        }
        Ok(Outcome::Done)
    }

    /// Returns the text to send. Only queries and changes of rows take the option `STRICT`.
    fn text_of(&self, statement: &Statement) -> String {
        let sql = statement.sql();
        if self.strict && (RowChange::of(&sql).is_some() || code(&sql).any(|token| token.is("SELECT"))) {
            return with_option(&sql, "STRICT", "TRUE");
        }
        sql
    }

    /// Runs a statement other than SELECT. For a table, listed views get the progress of their queries.
    async fn execute(&self, sql: &str) -> Result<Executed> {
        let mut answer: Vec<Row> = match self.client.execute_statement(sql, self.timeout).await? {
            Executed::Reply(answer) => answer.into_iter().map(plain_row).collect(),
            returned => return Ok(returned),
        };
        if let Some(Json::Array(views)) = answer.first_mut().and_then(|row| row.get_mut("views"))
            && !self.show.json
            && !views.is_empty()
            // Without the queries, the table only lacks the columns for progress.
            && let Some(queries) = listed(self.client, "queries").await
        {
            listing::add_progress(views, &queries);
        }
        Ok(Executed::Reply(answer))
    }

    /// Prints the rows of a SELECT as they arrive.
    async fn select(&self, statement: &Statement, stop: impl Future<Output = ()>) -> Result<Outcome> {
        let mut stop = pin!(stop);
        let is_push = statement.is_push_query();
        let sql = self.text_of(statement);
        let open = async {
            match is_push {
                true => self.client.query(&sql).await,
                false => self.client.select(&sql, &Parameters::default()).await,
            }
        };
        let rows = tokio::select! {
            biased;
            () = &mut stop => return Ok(interrupted(statement)),
            rows = open => rows?,
        };
        if rows.is_push() && stdout().is_terminal() {
            eprintln!("Rows appear as records are appended; Ctrl-C stops the query.");
        }
        self.print_result(rows, statement, stop).await
    }

    /// Prints rows and warnings, and closes the result.
    async fn print_result(
        &self,
        mut rows: Rows,
        statement: &Statement,
        stop: impl Future<Output = ()>,
    ) -> Result<Outcome> {
        let mut printer = RowPrinter::new(&rows, statement, self.show, self.csv);
        let mut warnings = WarningLog::default();
        let printed = tokio::select! {
            biased;
            () = stop => {
                leave_line();
                Ok(None)
            }
            () = reader_gone() => Err(ReaderGone.into()),
            count = self.print_rows(&mut rows, &mut printer, &mut warnings) => count.map(Some),
        };
        if !matches!(&printed, Err(error) if error.is::<ReaderGone>()) {
            printer.finish(matches!(printed, Ok(Some(0))))?;
        }
        warnings.report(rows.warnings(), true, self.show);
        match timeout(CLOSE_TIMEOUT, rows.close()).await {
            Ok(Err(error)) => eprintln!("hstream: {}", plain(&error.to_string())),
            Ok(Ok(())) => {}
            Err(_) => eprintln!("hstream: the server has not confirmed the end of the query"),
        }
        Ok(printed?.map_or(interrupted(statement), |_| Outcome::Done))
    }

    /// Prints rows up to the end of the result or the row limit, and returns their number.
    async fn print_rows(
        &self,
        rows: &mut Rows,
        printer: &mut RowPrinter,
        warnings: &mut WarningLog,
    ) -> Result<usize> {
        let limit = self.count.filter(|_| rows.is_push()).and_then(|count| usize::try_from(count).ok());
        let limit = limit.unwrap_or(usize::MAX);
        let mut count = 0;
        let mut checks = interval(CHECK_INTERVAL);
        let mut line = ProgressLine::new();
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while count < limit {
            tokio::select! {
                biased;
                _ = checks.tick() => match rows.progress() {
                    Some(progress) => line.show(&progress),
                    None if rows.is_push() => warnings.report(rows.warnings(), false, self.show),
                    // The warnings of a finite result follow its rows.
                    None => {}
                },
                batch = rows.next_records() => {
                    let Some(mut batch) = batch? else { break };
                    batch.truncate(limit - count);
                    count += batch.len();
                    line.clear();
                    printer.print(&batch, &rows.columns())?;
                }
            }
            // Rows may always be ready, and the caller must get a chance to stop.
            tokio::task::yield_now().await;
        }
        Ok(count)
    }
}

/// Returns the entries of a `SHOW` statement for a kind such as `queries`, or `None` if the server does not list them.
pub(super) async fn listed(client: &Client, kind: &str) -> Option<Vec<Json>> {
    let sql = format!("SHOW {};", kind.to_uppercase());
    let Executed::Reply(reply) = client.execute_statement(&sql, None).await.ok()? else { return None };
    match plain_row(reply.into_iter().next()?).remove(kind)? {
        Json::Array(entries) => Some(entries),
        _ => None,
    }
}

fn interrupted(statement: &Statement) -> Outcome {
    if statement.is_push_query() { Outcome::Ended } else { Outcome::GivenUp }
}

/// Starts a new line after the `^C` that the terminal echoes.
fn leave_line() {
    if stdout().is_terminal() {
        eprintln!();
    }
}
