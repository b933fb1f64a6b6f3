//! The pages of a `SELECT`.
//!
//! A task reads one page ahead of the connection. It releases the result if the client stalls or loses its right, also
//! while the session is idle with an open cursor.

use super::errors::pg_error;
use crate::error::{Class, Result, ServerError};
use crate::limits::{Budget, MAX_UNCHARGED_RESPONSE_BYTES};
use crate::query::ResultPage;
use crate::query::warnings::{check_complete, check_local_dates, check_unbroken};
use crate::statement::{Changes, MAX_STALL, Opened, Pages, failure_to_error, stalled_client};
use crate::store::background;
use bytes::Bytes;
use futures::future::BoxFuture;
use hstream_pgwire::{self as pgwire, Memory, Outcome, Page};
use hstream_query::engine::{Session, Warning};
use prost::Message as _;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

/// Interval at which `EMIT CHANGES` checks for new warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);

type ChargedPage = (Page, Option<Memory>);

/// One running read.
pub(super) struct Read {
    pub sql: Arc<str>,
    /// It collects the calls of `set_config`.
    pub session: Option<Arc<Session>>,
    pub is_strict: bool,
    /// For how long a strict read accepts a captured table whose source retries.
    pub max_outage: Duration,
    /// Whether the session is outside UTC, and does not accept dates in UTC.
    pub needs_local_dates: bool,
    pub budget: Arc<Budget>,
    /// Ends the session.
    pub stalled: CancellationToken,
    /// Counts towards the node's limit on reads.
    pub _permit: OwnedSemaphorePermit,
}

impl Read {
    pub(super) async fn rows(self, (first, rest): Opened) -> pgwire::Result<Outcome> {
        self.check(&first.warnings).map_err(|error| pg_error(&error, &self.sql))?;
        let mut reported = Reported::default();
        let page = reported.page(first);
        let Some(pages) = rest else { return Ok(self.single(page).await) };
        let (page, charge) = self.charged(page).await;
        let (sender, receiver) = mpsc::channel(1);
        let sql = self.sql.clone();
        let task = background::spawn(self.send_pages(pages, reported, sender));
        Ok(Outcome { count: None, page, more: Some(Box::new(ReadAhead { sql, receiver, task, charge })) })
    }

    /// Returns a result that is already complete.
    pub(super) async fn single(self, page: Page) -> Outcome {
        let (page, charge) = self.charged(page).await;
        Outcome { count: None, page, more: charge.map(|_charge| Box::new(LastPage { _charge }) as _) }
    }

    pub(super) fn changes(self, changes: Box<Changes>) -> Outcome {
        let (sender, receiver) = mpsc::channel(1);
        let sql = self.sql.clone();
        let task = background::spawn(self.send_changes(changes, sender));
        Outcome {
            more: Some(Box::new(ReadAhead { sql, receiver, task, charge: None })),
            ..Outcome::default()
        }
    }

    fn check(&self, warnings: &[Warning]) -> Result<()> {
        if self.needs_local_dates {
            check_local_dates(warnings)?;
        }
        if self.is_strict { check_complete(warnings, self.max_outage) } else { Ok(()) }
    }

    async fn charged(&self, mut page: Page) -> ChargedPage {
        page.settings.extend(self.session.iter().flat_map(|session| session.take_changes()));
        let bytes = page.rows.iter().map(|row| size_of::<Bytes>() + row.len()).sum();
        if bytes <= MAX_UNCHARGED_RESPONSE_BYTES {
            return (page, None);
        }
        (page, Some(self.budget.reserve(bytes).await.until_read(self.stalled.clone())))
    }

    async fn send_pages(
        self,
        mut pages: Pages,
        mut reported: Reported,
        sender: mpsc::Sender<ChargedPage>,
    ) -> Result<()> {
        while let Ok(slot) = pages.wait_for(sender.reserve()).await? {
            let response = pages.next().await?;
            self.check(&response.warnings)?;
            let is_last = response.end;
            slot.send(self.charged(reported.page(response)).await);
            if is_last {
                break;
            }
        }
        Ok(())
    }

    async fn send_changes(self, changes: Box<Changes>, sender: mpsc::Sender<ChargedPage>) -> Result<()> {
        let Changes { mut query, warnings, ended } = *changes;
        let mut reported = Reported::default();
        let mut warnings_due = Instant::now();
        let checked_warnings = || {
            let all = warnings();
            if self.is_strict { check_unbroken(&all).map(|()| all) } else { Ok(all) }
        };
        let follow = async {
            loop {
                // A step must not be cancelled.
                let mut step = pin!(query.next());
                let results = loop {
                    tokio::select! {
                        biased;
                        () = sleep_until(warnings_due) => warnings_due = Instant::now() + WARNING_INTERVAL,
                        results = &mut step => break results.map_err(|failure| failure_to_error(&failure))?,
                    }
                    let page =
                        reported.page(ResultPage { warnings: checked_warnings()?, ..Default::default() });
                    self.send(page, &sender).await?;
                };
                // No row may follow a gap.
                let warnings = checked_warnings()?;
                if results.is_empty() {
                    let last = ResultPage { warnings, end: true, ..Default::default() };
                    return self.send(reported.page(last), &sender).await;
                }
                let rows = results.into_iter().map(|result| payload(result.record)).collect::<Result<_>>()?;
                self.send(Page { rows, ..Page::default() }, &sender).await?;
            }
        };
        tokio::select! {
            biased;
            error = ended => Err(error),
            outcome = follow => outcome,
        }
    }

    async fn send(&self, page: Page, sender: &mpsc::Sender<ChargedPage>) -> Result<()> {
        if page.rows.is_empty() && page.warnings.is_empty() {
            return Ok(());
        }
        // If the receiver is gone, this task is being aborted.
        timeout(MAX_STALL, sender.send(self.charged(page).await))
            .await
            .map(drop)
            .map_err(|_| stalled_client(MAX_STALL))
    }
}

/// Returns the row in an encoded `HStreamRecord`, without decoding its header.
fn payload(record: Bytes) -> Result<Bytes> {
    #[derive(prost::Message)]
    struct Record {
        #[prost(bytes = "bytes", tag = "2")]
        payload: Bytes,
    }
    let record = Record::decode(record)
        .map_err(|error| ServerError::new(Class::UnexpectedError, error.to_string()))?;
    Ok(record.payload)
}

/// The warnings that the client has. Each response repeats all warnings with their current counts, but a notice cannot
/// be replaced.
#[derive(Default)]
struct Reported(Vec<Warning>);

impl Reported {
    /// Reports a warning when its reason first occurs, and again at the end if it has changed.
    fn page(&mut self, ResultPage { rows, mut warnings, end, .. }: ResultPage) -> Page {
        warnings
            .retain(|new| !self.0.iter().any(|old| if end { old == new } else { old.reason == new.reason }));
        self.0.extend_from_slice(&warnings);
        Page {
            rows,
            warnings: warnings.into_iter().map(|warning| warning.message).collect(),
            ..Page::default()
        }
    }
}

struct ReadAhead {
    sql: Arc<str>,
    receiver: mpsc::Receiver<ChargedPage>,
    task: JoinHandle<Result<()>>,
    /// For the page that the connection is sending.
    charge: Option<Memory>,
}

impl pgwire::Pages for ReadAhead {
    fn next(&mut self) -> BoxFuture<'_, pgwire::Result<Option<Page>>> {
        Box::pin(async move {
            self.charge = None;
            if let Some((page, charge)) = self.receiver.recv().await {
                self.charge = charge;
                // The woken task is queued on this thread, where it would wait until this page is sent.
                tokio::task::yield_now().await;
                return Ok(Some(page));
            }
            let ended = (&mut self.task)
                .await
                .unwrap_or_else(|error| Err(ServerError::new(Class::UnexpectedError, error.to_string())));
            ended.map(|()| None).map_err(|error| pg_error(&error, &self.sql))
        })
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Keeps the only page of a result charged until it is sent.
struct LastPage {
    _charge: Memory,
}

impl pgwire::Pages for LastPage {
    fn next(&mut self) -> BoxFuture<'_, pgwire::Result<Option<Page>>> {
        Box::pin(async move { Ok(None) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_growing_warning_is_reported_first_and_last() {
        let mut reported = Reported::default();
        let notices = [1, 2, 3].map(|rows| {
            let warning = |reason: &str, message| Warning::new(reason, message);
            let warnings =
                vec![warning("paused", "paused".to_owned()), warning("late", format!("{rows} late"))];
            reported.page(ResultPage { warnings, end: rows == 3, ..Default::default() }).warnings.join(", ")
        });
        assert_eq!(notices, ["paused, 1 late", "", "3 late"]);
    }
}
