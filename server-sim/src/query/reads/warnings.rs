//! Warnings that accompany a result: dropped rows, failed expressions, missing fields, and a view that is not running
//! or has outdated copies.

use super::views::ViewRows;
use crate::error::{Code, Result, ServerError};
use crate::query::definitions::captured::MISFIT_REMEDY;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::Input;
pub(crate) use crate::query::definitions::report::BACKLOG;
use crate::query::definitions::report::{self, Dropped, GONE, Report};
use crate::query::running::manager::Queries;
use crate::store::now_ms;
use crate::stream::holds::RemovedUnread;
use hstream_query::engine::{Effect, RowSet, Warning, quoted_name};
use hstream_query::{Notice, QueryStats};
use hstreamdb_proto::api::TaskStatusPb;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum characters of an error that a warning quotes. The error can contain a value of any size.
const MAX_QUOTED_CHARS: usize = 300;
const LAST_ROWS: &str =
    "To read the rows as they are, add WITH (STRICT = FALSE), or for a SELECT, SET hstream.skip_errors = on";
const REBUILD: &str = "; CREATE OR REPLACE with the same SELECT rebuilds it from its tables";

/// Builds the warning for the rows that `subject`, such as `view v`, has dropped for one reason.
pub(crate) fn dropped_rows(subject: &str, reason: &str, rows: u64, last_error: &str) -> Warning {
    if reason == GONE {
        return Warning { rows, ..Warning::new(reason, format!("{subject} lost {last_error} ({GONE})")) };
    }
    about_rows(&format!("{subject} dropped, or has NULL for,"), reason, rows, last_error)
}

/// Builds the warnings of a finite `SELECT`: its failed expressions, and those about the statement.
pub(crate) fn failed_expressions(result: &dyn RowSet) -> impl Iterator<Item = Warning> {
    let failures = result.failures().into_iter();
    let failures = failures.map(|(reason, rows, why)| match rows {
        0 => Warning::new(reason, why),
        _ => about_rows("an expression of this SELECT failed for", reason, rows, &why).of_own_failure(reason),
    });
    failures.chain(result.warnings())
}

/// Fails if a finite read has missed records, or if one of its views or tables may lack rows.
///
/// A strict read of a PostgreSQL session needs this, because drivers hide warnings. It accepts rows that are only late,
/// because their source has been retrying for less than `max_outage`.
pub(crate) fn check_complete(warnings: &[Warning], max_outage: Duration) -> Result<()> {
    let outage = |since_ms: u64| Duration::from_millis(now_ms().saturating_sub(since_ms));
    let is_accepted =
        |warning: &Warning| warning.failing_since_ms.is_some_and(|since| outage(since) < max_outage);
    let may_lack_rows =
        |warning: &Warning| matches!(warning.effect(), Effect::Stale | Effect::Stopped | Effect::Incomplete);
    match warnings.iter().find(|warning| may_lack_rows(warning) && !is_accepted(warning)) {
        Some(warning) => {
            Err(ServerError::plain(Code::FailedPrecondition, format!("{}. {LAST_ROWS}", warning.message)))
        }
        None => check_unbroken(warnings),
    }
}

/// Fails if a view has begun to take its dates in UTC, for a session that refuses such views.
pub(crate) fn check_local_dates(warnings: &[Warning]) -> Result<()> {
    match warnings.iter().find(|warning| warning.effect() == Effect::UtcDates) {
        Some(warning) => Err(ServerError::plain(Code::FailedPrecondition, warning.message.clone())
            .with_hint("To accept UTC in this session, SET hstream.utc_dates = on.")),
        None => Ok(()),
    }
}

/// Like [`check_complete`] for `EMIT CHANGES`, which can wait for a source unless that is aborted or terminated.
pub(crate) fn check_unbroken(warnings: &[Warning]) -> Result<()> {
    for warning in warnings {
        let remedy = match warning.effect() {
            Effect::Stopped => LAST_ROWS,
            Effect::Gap => {
                "The result is incomplete: run the statement again, or add WITH (STRICT = FALSE) to skip such records"
            }
            _ => continue,
        };
        return Err(ServerError::plain(Code::FailedPrecondition, format!("{}. {remedy}", warning.message)));
    }
    Ok(())
}

impl Definition {
    /// Returns the number of records that a table had lost at its last `CLEAR WARNINGS`.
    pub(crate) fn cleared_losses(&self) -> u64 {
        self.cleared_rows.get(GONE).copied().unwrap_or(0)
    }
}

/// Like [`dropped_rows`] for a view or a table, without the rows whose warning was cleared.
pub(super) fn uncleared_rows(
    view: &Definition,
    reason: &str,
    rows: u64,
    last_error: &str,
) -> Option<Warning> {
    let rows = match view.cleared_rows.get(reason) {
        Some(cleared) => rows.checked_sub(*cleared).filter(|rows| *rows > 0)?,
        None => rows,
    };
    let mut warning =
        dropped_rows(&view.reader_id().to_string(), reason, rows, last_error).about(&view.result.name);
    if view.is_table {
        if view.captured.is_some() || reason == GONE {
            warning.set_effect(Effect::Incomplete);
        }
        if view.captured.is_some() && reason != GONE {
            warning.message += &format!("; {MISFIT_REMEDY}");
        } else if view.captured.is_some() {
            warning.message += "; to repair the rows, first reset the table in its source connector";
        }
        warning.message +=
            &format!("; ALTER TABLE {} CLEAR WARNINGS ends this warning", quoted_name(&view.result.name));
    }
    Some(warning)
}

/// Builds the warnings of a push query.
pub(crate) fn about_query(report: &Report) -> Vec<Warning> {
    let dropped = report.dropped.iter().map(|(reason, lost)| {
        let is_gap = matches!(reason.as_str(), GONE | "lost" | "unreadable");
        dropped_rows("the query", reason, lost.rows, &lost.why).with_effect(if is_gap {
            Effect::Gap
        } else {
            Effect::OwnFailure
        })
    });
    dropped.chain(report.warnings.iter().cloned()).collect()
}

/// Returns the current warnings of a running query.
pub(crate) type LiveWarnings = Box<dyn Fn() -> Vec<Warning> + Send + Sync>;

/// Builds the warnings of a query that serves one request.
pub(super) fn about_transient(stats: &QueryStats) -> Vec<Warning> {
    let dropped = report::dropped_rows(&stats.now());
    let warnings = stats.warnings();
    let mut report = Report { dropped, warnings, ..Report::default() };
    report.count_removed(RemovedUnread::default());
    about_query(&report)
}

/// Builds the warning for the records that a scan could not read. Their number is 0 if it is unknown.
pub(crate) fn skipped_records(reason: &str, records: u64, last_error: &str) -> Warning {
    if records > 0 {
        return about_rows("this SELECT skipped", reason, records, last_error);
    }
    let message = format!("this SELECT skipped records: {}", quoted(last_error));
    Warning::new(reason, message)
}

fn about_rows(what: &str, reason: &str, rows: u64, last_error: &str) -> Warning {
    let noun = if rows == 1 { "row" } else { "rows" };
    let message = format!("{what} {rows} {noun} ({reason}); last error: {}", quoted(last_error));
    Warning { rows, ..Warning::new(reason, message) }
}

fn quoted(error: &str) -> String {
    match error.char_indices().nth(MAX_QUOTED_CHARS) {
        Some((end, _)) => format!("{}…", &error[..end]),
        None => error.to_owned(),
    }
}

/// Builds the warnings about the state of a view and the rows that it has dropped.
fn about_view<R>(view: &Definition, read: &ViewRows<R>, removed: RemovedUnread) -> Vec<Warning> {
    let subject = view.reader_id().to_string();
    let stopped = read.state.map(|state| {
        let (reason, effect) = match state {
            TaskStatusPb::TaskPaused => ("paused", Effect::Stale),
            TaskStatusPb::TaskTerminated => ("terminated", Effect::Stopped),
            TaskStatusPb::TaskAborted => ("aborted", Effect::Stopped),
            _ => ("stalled", Effect::Stale),
        };
        let (cause, remedy) = view.cause_and_remedy(read.trouble.as_deref(), read.stopped_at_row);
        let remedy = if reason == "stalled" { "it continues when the disk has space" } else { &remedy };
        let cause = cause.map(|cause| format!(" ({})", quoted(cause))).unwrap_or_default();
        let message = format!("{subject} is {reason}{cause}, so its rows may be out of date; {remedy}");
        Warning::new(reason, message).with_effect(effect)
    });
    let mut report = Report { dropped: read.dropped.clone(), ..Report::default() };
    report.count_removed(removed);
    let dropped = report.dropped.iter().filter_map(|(reason, lost)| {
        let mut warning = uncleared_rows(view, reason, lost.rows, &lost.why)?;
        // A view over a stream is exempt: the stream lacks these records too, and nothing can end its warning.
        if reason == GONE && view.inputs().iter().all(Input::is_of_tables) {
            warning.message.push_str(REBUILD);
            warning.set_effect(Effect::Incomplete);
        }
        Some(warning)
    });
    let full = || Some(Warning::new(BACKLOG, read.trouble.clone()?).with_effect(Effect::Stale));
    stopped.or_else(full).map(|warning| warning.about(&view.result.name)).into_iter().chain(dropped).collect()
}

impl Queries {
    /// Builds the warnings for a read of a view that this node serves.
    pub(crate) fn view_warnings<R>(&self, view: &Definition, read: &ViewRows<R>) -> Vec<Warning> {
        let own = self.report_of(&view.id).warnings.into_iter();
        let own = own.map(|one| Warning::new(&one.reason, format!("{}: {}", view.reader_id(), one.message)));
        let copies = self.context.about_copies(view);
        let removed = self.context.streams.known_removed_unread(&view.reader_id());
        let mut tables = self.table_warnings(view, &read.notices);
        tables.retain(|warning| !read.stopped_tables.contains(warning));
        about_view(view, read, removed)
            .into_iter()
            .chain(read.stopped_tables.iter().cloned())
            .chain(tables)
            .chain(copies)
            .chain(view.zone_warnings(self.context.engine()))
            .chain(self.inherited_warnings(view, &read.dropped))
            .chain(own)
            .collect()
    }

    /// Repeats the warnings of the views behind a view, unless its `own` failures cover them.
    fn inherited_warnings(&self, view: &Definition, own: &BTreeMap<String, Dropped>) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for (lower, report) in self.troubled_views(view) {
            let subject = lower.reader_id().to_string();
            for (reason, lost) in &report.dropped {
                if own.get(reason).is_none_or(|own| own.rows < lost.rows) {
                    warnings
                        .push(dropped_rows(&subject, reason, lost.rows, &lost.why).about(&lower.result.name));
                }
            }
            warnings.extend(
                report
                    .warnings
                    .iter()
                    .map(|one| Warning::new(&one.reason, format!("{subject}: {}", one.message))),
            );
        }
        warnings
    }

    /// Builds the warnings about the tables that a query follows. The right to its rows includes the right to theirs.
    pub(in crate::query) fn table_warnings(&self, query: &Definition, notices: &[Notice]) -> Vec<Warning> {
        let stopped = self.stopped_tables(query).into_iter().chain(self.capture_warnings(query, notices));
        let mut warnings = Vec::from_iter(stopped);
        if query.is_table {
            warnings.extend(self.failing_writer(query));
        }
        for table in self.context.tables_of(query).into_values() {
            warnings.extend(self.failing_writer(&table));
            let subject = table.reader_id().to_string();
            let report = self.report_of(&table.id);
            // Removed records have a warning of their own.
            let dropped = report.dropped.iter().filter(|(reason, _)| *reason != GONE);
            warnings.extend(
                dropped.filter_map(|(reason, lost)| uncleared_rows(&table, reason, lost.rows, &lost.why)),
            );
            warnings.extend(
                report
                    .warnings
                    .iter()
                    .map(|one| Warning::new(&one.reason, format!("{subject}: {}", one.message))),
            );
        }
        warnings
    }

    /// Returns the reason why a query is stalled or has failed, without a call to the store.
    pub fn trouble_of(&self, id: &str) -> Option<String> {
        self.report_of(id).trouble()
    }
}
