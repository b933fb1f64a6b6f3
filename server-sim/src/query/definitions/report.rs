//! The status report of a query, which its owner stores for other nodes to read.

use super::shortage::{Demand, Full, Rebuild, SPARE_BYTES, Shortage};
use crate::store::{Lsn, ShardId, StoreError, now_ms};
use crate::stream::holds::RemovedUnread;
use crate::task::{Activity, DesiredState, Intent, Status};
use bytes::Bytes;
use hstream_query as engine;
use hstream_query::engine::Warning;
use hstream_query::{Notice, STOPPED};
use hstreamdb_proto::api::TaskStatusPb;
use hstreamdb_proto::sql_error::Fault;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The reason for records that were removed before a query read them.
pub(crate) const GONE: &str = "gone";
/// The reason for records whose window had closed.
const LATE: &str = "late";
/// The reason of the warning that changes wait for a full table.
pub(crate) const BACKLOG: &str = "full";

/// The status, counters and positions of a query.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The task status.
    pub task: Status,
    /// Rows read, across all runs.
    pub read: u64,
    /// Results written.
    pub written: u64,
    /// Dropped rows, by reason.
    pub dropped: BTreeMap<String, Dropped>,
    /// The next batch to read in each shard.
    pub positions: Vec<(ShardId, Lsn)>,
    /// Size of the query's state in bytes.
    pub held_bytes: u64,
    /// The part of that for the copy of each source.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub copy_bytes: Vec<usize>,
    /// The failures that affect the current rows of a view, if it tracks them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failing: BTreeMap<String, Dropped>,
    /// The memory that a replay needs for the largest entry of the journal, if that is significant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unpack_bytes: Option<u64>,
    /// The warnings about the statement, such as a field that no record has had.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
    /// The reasons why the table, or tables that the query follows, may be wrong.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<Notice>,
    /// The reason why results wait although the query has read all records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holdup: Option<Holdup>,
    /// The append-time watermark, if it was ahead of the owner's clock and the query depends on it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub future_watermark_ms: Option<u64>,
    /// Results written when the query first had no work left, which include those for the rows of the views that it
    /// reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub initial_results: Option<u64>,
    /// What the query does while it lacks the first rows of a table, as a predicate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build: Option<String>,
    /// Set while a table cannot grow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full: Option<Full>,
    /// Set if the last run has ended for lack of memory. See [`Report::current_shortage`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shortage: Option<Shortage>,
    /// Set if it is an aborted view that continues from the current rows of its sources.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<Rebuild>,
    /// See [`Report::is_stopped_at_row`]. Releases up to 0.9 do not write it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped_at_row: Option<bool>,
    /// The records that were removed before the query read them, after [`Report::count_removed`].
    #[serde(skip)]
    pub removed_unread: RemovedUnread,
}

/// A wait for the event-time watermark.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Holdup {
    /// The cause, as a clause.
    pub cause: String,
    /// When the wait ends without further rows, in milliseconds since the Unix epoch.
    pub until_ms: Option<u64>,
}

impl Holdup {
    /// Returns `None` if the wait has ended.
    fn describe(&self, now_ms: u64) -> Option<String> {
        let time = match self.until_ms {
            Some(until) => format!(" for up to {} s more", until.checked_sub(now_ms)?.div_ceil(1000)),
            None => String::new(),
        };
        Some(format!("waits{time}: {}; WITH (IDLE_TIMEOUT = INTERVAL …) shortens the wait", self.cause))
    }
}

/// Rows that were dropped for one reason.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Dropped {
    /// The number of rows.
    pub rows: u64,
    /// The id of the last dropped row, if it was a single record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last: Option<String>,
    /// The error of the last dropped row.
    pub why: String,
}

/// Converts the dropped rows of a run to their stored form.
pub fn dropped_rows(status: &engine::Status) -> BTreeMap<String, Dropped> {
    let dropped = status.dropped.iter().map(|(reason, dropped)| {
        let last = dropped.last.map(|(shard, batch, index)| format!("{shard}-{batch}-{index}"));
        (reason.clone(), Dropped { rows: dropped.rows, last, why: dropped.why.clone() })
    });
    dropped.collect()
}

/// Converts the current failures of a view to their stored form.
pub fn failing_rows(failures: Vec<(String, u64, Fault)>) -> BTreeMap<String, Dropped> {
    failures
        .into_iter()
        .map(|(reason, rows, why)| (reason, Dropped { rows, last: None, why: why.into() }))
        .collect()
}

/// Whether a time is further ahead than the clocks of nodes may differ.
fn is_future(time_ms: u64) -> bool {
    const MAX_CLOCK_DIFFERENCE_MS: u64 = 10_000;
    time_ms > now_ms() + MAX_CLOCK_DIFFERENCE_MS
}

impl Report {
    /// Returns how far the query's time is ahead of the clock, because a clock was once ahead.
    pub fn watermark_lead(&self) -> Option<Duration> {
        let time_ms = self.future_watermark_ms.filter(|time_ms| is_future(*time_ms))?;
        Some(Duration::from_millis(time_ms.saturating_sub(now_ms())))
    }

    /// Builds the report of a running query.
    pub fn now(task: Status, stats: &engine::QueryStats) -> Report {
        let now = stats.now();
        let dropped = dropped_rows(&now);
        let watermark_ms = stats.watermark_ms();
        let depends_on_time = stats.has_deadline() || dropped.contains_key(LATE);
        let waits_for = now.waits.map(|why| (why, None));
        Report {
            task: Status { waits_for, ..task },
            read: now.read,
            written: now.written,
            dropped,
            positions: now.positions.into_iter().collect(),
            held_bytes: now.held_bytes as u64,
            unpack_bytes: Some(stats.unpack_bytes() as u64).filter(|bytes| *bytes > 0),
            copy_bytes: stats.copy_bytes(),
            failing: failing_rows(stats.current_failures()),
            warnings: stats.warnings(),
            notices: stats.notices(),
            holdup: stats.holdup().map(|holdup| Holdup { cause: holdup.cause, until_ms: holdup.until_ms }),
            future_watermark_ms: (depends_on_time && is_future(watermark_ms)).then_some(watermark_ms),
            initial_results: stats.initial_results(),
            build: stats.build(),
            full: stats.fullness().map(Full::of),
            shortage: None,
            rebuild: None,
            stopped_at_row: Some(false),
            removed_unread: RemovedUnread::default(),
        }
    }

    /// Enters the number of removed records. A run counts only its gaps, which are a lower bound.
    pub(in crate::query) fn count_removed(&mut self, counted: RemovedUnread) {
        let gaps = self.dropped.get(GONE).map_or(0, |gone| gone.rows);
        let removed = if gaps > counted.records {
            RemovedUnread { records: gaps, is_lower_bound: true }
        } else {
            counted
        };
        self.removed_unread = removed;
        if removed.records > 0 {
            let gone = self.dropped.entry(GONE.to_owned()).or_default();
            (gone.rows, gone.why) =
                (removed.records, format!("{removed} that retention or a trim removed unread"));
        }
    }

    /// Whether two reports differ in more than their numbers: in the status, the warnings, or the reasons for dropped
    /// rows.
    pub fn differs_in_state(&self, other: &Report) -> bool {
        self.task != other.task
            || self.full != other.full
            // Placement needs the approximate size.
            || self.held_bytes.abs_diff(other.held_bytes) > (self.held_bytes / 8).max(SPARE_BYTES)
            || self.demand().bytes().abs_diff(other.demand().bytes()) > (self.demand().bytes() / 4).max(2 * SPARE_BYTES)
            || self.warnings != other.warnings
            || self.notices != other.notices
            || self.build != other.build
            || self.future_watermark_ms.is_some() != other.future_watermark_ms.is_some()
            || !self.failing.keys().eq(other.failing.keys())
            || !self.dropped.keys().eq(other.dropped.keys())
    }

    pub(in crate::query) fn demand(&self) -> Demand {
        Demand { held_bytes: self.held_bytes, unpack_bytes: self.unpack_bytes.unwrap_or(0) }
    }

    pub fn encode(&self) -> Result<Bytes, StoreError> {
        let text = serde_json::to_vec(self);
        text.map(Bytes::from).map_err(|error| StoreError::Io(format!("the status of a query: {error}")))
    }

    /// Decodes a report. An unreadable report is treated as empty.
    pub fn decode(value: &[u8]) -> Report {
        serde_json::from_slice(value).unwrap_or_default()
    }

    /// Returns the state in the form that the protocol uses.
    pub fn state(&self, intent: Intent, terminated: bool) -> TaskStatusPb {
        match (intent.wanted, self.task.activity) {
            (DesiredState::Paused, _) if terminated => TaskStatusPb::TaskTerminated,
            (DesiredState::Deleted, _) => TaskStatusPb::TaskTerminated,
            (DesiredState::Paused, _) => TaskStatusPb::TaskPaused,
            // The owner of a new query has not written its first report yet.
            (DesiredState::Running, Activity::New) if intent == Intent::NEW => TaskStatusPb::TaskRunning,
            (DesiredState::Running, _) if self.task.revision != intent.revision => TaskStatusPb::TaskResuming,
            (DesiredState::Running, Activity::Completed) => TaskStatusPb::TaskTerminated,
            (DesiredState::Running, Activity::Failed) if self.task.is_final() => TaskStatusPb::TaskAborted,
            (DesiredState::Running, Activity::Failed | Activity::Stranded) => TaskStatusPb::TaskResuming,
            (DesiredState::Running, _) => TaskStatusPb::TaskRunning,
        }
    }

    /// Like [`Report::trouble`], and also explains why a healthy query emits no results yet.
    pub fn trouble_or_wait(&self, intent: Intent) -> Option<String> {
        let is_running = self.state(intent, false) == TaskStatusPb::TaskRunning;
        let wait = || self.build.clone().or_else(|| self.holdup.as_ref()?.describe(now_ms()));
        self.trouble().or_else(|| wait().filter(|_| is_running))
    }

    /// Returns the shortage of a query that waits for memory, unless the user has changed the query since.
    pub fn current_shortage(&self, intent: Intent) -> Option<Shortage> {
        self.shortage.filter(|_| self.state(intent, false) == TaskStatusPb::TaskAborted)
    }

    /// Whether a strict query has stopped at a failed row. The reason in its status can then quote that row.
    pub fn is_stopped_at_row(&self) -> bool {
        self.stopped_at_row.unwrap_or_else(|| self.task.why.as_ref().is_some_and(|why| why.contains(STOPPED)))
    }

    /// Returns the messages of the warnings.
    pub fn warning_messages(&self) -> Vec<String> {
        self.warnings.iter().map(|warning| warning.message.clone()).collect()
    }

    /// Returns the reason why the query is stalled or has failed, as a clause, or `None` if it is healthy.
    pub fn trouble(&self) -> Option<String> {
        if let Some((what, _)) = &self.task.waits_for {
            return Some(format!("waits: {what}"));
        }
        let has_failed = matches!(self.task.activity, Activity::Failed | Activity::Stranded);
        self.task
            .why
            .clone()
            .filter(|_| has_failed)
            .or_else(|| Some(self.full.as_ref()?.describe("the table")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_future_watermark_counts_only_while_it_is_ahead() {
        let report =
            |ahead_ms| Report { future_watermark_ms: Some(now_ms() + ahead_ms), ..Report::default() };
        assert!(report(3_600_000).watermark_lead().is_some_and(|lead| lead.as_secs() > 3000));
        assert_eq!(report(0).watermark_lead(), None);
    }

    #[test]
    fn only_a_report_of_an_earlier_release_is_read_by_its_text() {
        let task = r#""task": {"activity": "failed", "why": "a row has failed in strict mode: secret"}"#;
        let is_stopped =
            |rest: &str| Report::decode(format!("{{{task}{rest}}}").as_bytes()).is_stopped_at_row();
        assert!(is_stopped(""));
        assert!(!is_stopped(r#", "stopped_at_row": false"#));
    }
}
