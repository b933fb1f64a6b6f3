//! Formats the status of a connector for users.

use super::definition::Definition;
use chrono::{DateTime, SecondsFormat, Utc};
use hstream_store::Lag;
use hstream_task::{Activity, Health, Position, Retry, Status, TableHealth, TableState};
use std::cmp::Reverse;
use std::fmt::Write as _;
use std::time::Duration;

/// Maximum number of tables that a sentence names beside the first.
const MAX_NAMED_TABLES: usize = 5;

/// Omits the cause of a failure, because the readers of a stream may lack the right to see its source.
pub(crate) fn stop_reason(connector: &Definition, activity: Activity) -> Option<String> {
    let Definition { kind, name, .. } = connector;
    match activity {
        Activity::Failed | Activity::Stranded => Some(format!(
            "{kind} {name} has failed, so no changes arrive; `hstream connector describe {name}` has the cause"
        )),
        Activity::Paused => Some(format!("{kind} {name} is paused, so no changes arrive")),
        _ => None,
    }
}

/// Presents the status of a task as the status of a connector.
pub trait ConnectorStatus {
    /// Returns the status keyword that clients expect, such as `RUNNING`.
    fn word(&self) -> &'static str;

    /// Returns a one-line summary. `now_ms` is the current time.
    fn line(&self, now_ms: u64) -> String;

    /// Returns the positions as the JSON objects that clients receive as offsets.
    fn offsets(&self) -> Vec<serde_json::Value>;
}

impl ConnectorStatus for Status {
    fn word(&self) -> &'static str {
        match self.activity {
            Activity::New => "NEW",
            // A queued connector is new only if it has never run.
            Activity::InLine if self.positions.is_empty() && self.restarts == 0 => "NEW",
            Activity::InLine | Activity::Running | Activity::Resting => "RUNNING",
            Activity::Paused => "STOPPED",
            Activity::Failed | Activity::Stranded => "FAILED",
            Activity::Completed => "COMPLETED",
        }
    }

    fn line(&self, now_ms: u64) -> String {
        let mut line = match self.activity {
            Activity::New => match &self.waits_for {
                Some((what, _)) => format!("starts soon: {what}"),
                None => "starts".to_owned(),
            },
            Activity::InLine => "queued: this node is at its limit of concurrent connectors; raise max-running (max-running-included for an included connector), or pause another one".to_owned(),
            Activity::Running => running(self, now_ms),
            Activity::Resting => amount(self),
            Activity::Paused => match &self.waits_for {
                Some((what, _)) => format!("paused; {}; its program is ending: {what}", amount(self)),
                None => format!("paused; {}", amount(self)),
            },
            Activity::Completed => format!("done; {}", amount(self)),
            Activity::Stranded => {
                let why = self.why.as_deref().unwrap_or("no node has its program");
                format!("cannot run: {}; it begins as soon as a node has it", why.trim_end_matches('.'))
            }
            Activity::Failed => {
                let why = self.why.as_deref().unwrap_or("its program has ended");
                let why = why.trim_end_matches('.');
                match self.failures {
                    0 | 1 => format!("failed: {why}"),
                    failures => format!("failed {failures} times: {why}"),
                }
            }
        };
        match (self.next_ms, self.activity) {
            (Some(next), Activity::Failed) => line += &format!("; next try at {}", time(next)),
            (Some(next), _) => line += &format!("; next run at {}", time(next)),
            (None, Activity::Failed) => {
                line += "; it is not tried again: change its configuration, or resume it";
            }
            (None, _) => {}
        }
        if restarts_from_beginning(self) {
            line += "; no state yet: the next start begins anew";
        }
        if self.restarts > 0 && !matches!(self.activity, Activity::Failed | Activity::Stranded) {
            let times =
                if self.restarts == 1 { "once".to_owned() } else { format!("{} times", self.restarts) };
            line += &format!("; started again {times} after a failure");
            if let Some(why) = &self.why {
                let _ = write!(line, " ({})", why.trim_end_matches('.'));
            }
        }
        if let Some(note) = self.notes.last() {
            line += &format!("; {}", note.trim_end_matches('.'));
        }
        line
    }

    fn offsets(&self) -> Vec<serde_json::Value> {
        let shard_offsets = self.positions.iter().flat_map(|(stream, shards)| {
            shards.iter().map(move |(shard, position)| offset(stream, *shard, position))
        });
        shard_offsets.collect()
    }
}

/// Describes the problems that may need an operator.
pub fn problems(health: &Health) -> Vec<String> {
    describe(health, TableHealth::is_wrong)
}

/// Like [`problems`], and also names the tables that are on their way to being in sync.
pub(super) fn health_notes(health: &Health) -> Vec<String> {
    describe(health, |table| table.state != TableState::InSync)
}

fn describe(health: &Health, is_named: fn(&TableHealth) -> bool) -> Vec<String> {
    let tables = table_note(health.tables.iter().filter(|table| is_named(table)).collect());
    let retry = health.retry.as_ref();
    let retry =
        retry.map(|Retry { since_ms, reason, .. }| format!("retrying since {}: {reason}", time(*since_ms)));
    tables.into_iter().chain(health.warnings.values().cloned()).chain(retry).collect()
}

/// Gives the reason of the worst table, and names the others.
fn table_note(mut tables: Vec<&TableHealth>) -> Option<String> {
    tables.sort_by_key(|table| Reverse(table.state));
    let (TableHealth { table, state, reason, .. }, others) = tables.split_first()?;
    let predicate = match state {
        TableState::InSync => "is in sync",
        TableState::Copying => "is being copied",
        TableState::CatchingUp => "is catching up",
        TableState::Stale => "is stale",
        TableState::Failed => "has failed",
    };
    let mut note = format!("table {table} {predicate}");
    if !reason.is_empty() {
        let _ = write!(note, ": {reason}");
    }
    for (index, other) in others.iter().take(MAX_NAMED_TABLES).enumerate() {
        let before = if index == 0 { "; also not in sync:" } else { "," };
        let _ = write!(note, "{before} {} ({})", other.table, other.state.name());
    }
    if others.len() > MAX_NAMED_TABLES {
        let _ = write!(note, " and {} more", others.len() - MAX_NAMED_TABLES);
    }
    Some(note)
}

/// Describes the records that a sink has not delivered, if there are any.
pub(super) fn lag_note(lag: Lag, now_ms: u64) -> Option<String> {
    let noun = if lag.records == 1 { "record" } else { "records" };
    (lag.records > 0).then(|| format!("{} {noun} and {} behind", grouped(lag.records), ago(lag.age(now_ms))))
}

/// Returns whether a restart would deliver the same records again.
fn restarts_from_beginning(status: &Status) -> bool {
    !status.resumes
        && status.delivered().0 > 0
        && matches!(
            status.activity,
            Activity::Running | Activity::Paused | Activity::Failed | Activity::Stranded
        )
}

fn running(status: &Status, now_ms: u64) -> String {
    let ago = |then: u64| ago(Duration::from_millis(now_ms.saturating_sub(then)));
    let mut line = match (status.delivered().0, status.last_message_ms) {
        (0, None) => format!("started {} ago, no message yet", ago(status.since_ms)),
        (0, Some(last)) => format!("no records yet, last message {} ago", ago(last)),
        (_, Some(last)) => format!("{}, last message {} ago", amount(status), ago(last)),
        (_, None) => format!("{}, started {} ago", amount(status), ago(status.since_ms)),
    };
    match &status.waits_for {
        Some((what, Some(until))) => line += &format!("; waits until {}: {what}", time(*until)),
        Some((what, None)) => line += &format!("; waits: {what}"),
        None => {}
    }
    line
}

fn amount(status: &Status) -> String {
    match status.delivered() {
        (0, _) => "no records".to_owned(),
        (1, bytes) => format!("1 record ({})", size(bytes)),
        (records, bytes) => format!("{} records ({})", grouped(records), size(bytes)),
    }
}

fn offset(stream: &str, shard: u64, position: &Position) -> serde_json::Value {
    let Position { records, bytes, offset, resumes } = position;
    match offset {
        // A shard id has up to 19 digits, too many for the floating-point numbers on the wire.
        Some(offset) => serde_json::json!({
            "stream": stream, "shardId": shard.to_string(), "offset": offset, "records": records, "bytes": bytes,
        }),
        None => {
            serde_json::json!({ "stream": stream, "records": records, "bytes": bytes, "state": resumes })
        }
    }
}

pub(super) fn time(ms: u64) -> String {
    let time = i64::try_from(ms).ok().and_then(DateTime::<Utc>::from_timestamp_millis);
    time.map(|time| time.to_rfc3339_opts(SecondsFormat::Secs, true)).unwrap_or_default()
}

fn ago(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds @ 7200..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

pub(super) fn size(bytes: u64) -> String {
    let units = [(1e12, "TB"), (1e9, "GB"), (1e6, "MB"), (1e3, "kB")];
    match units.into_iter().find(|(unit, _)| bytes as f64 >= *unit) {
        Some((unit, name)) => format!("{:.1} {name}", bytes as f64 / unit),
        None => format!("{bytes} bytes"),
    }
}

/// Formats a number with thousands separators: 1,234,567.
pub(super) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut grouped = String::with_capacity(digits.len() * 4 / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const NOON: u64 = 1_797_854_400_000;

    fn delivered(records: u64, resumes: bool) -> Status {
        let position = Position { records, bytes: records * 1000, offset: None, resumes };
        Status {
            activity: Activity::Running,
            since_ms: NOON - 60_000,
            positions: [("users".to_owned(), [(0, position)].into())].into(),
            resumes,
            ..Status::default()
        }
    }

    #[test]
    fn status_line_describes_progress_failures_and_the_next_run() {
        let running = Status { last_message_ms: Some(NOON - 2_000), ..delivered(1_200, true) };
        let failed = Status {
            activity: Activity::Failed,
            why: Some("source-faker exited with code 1.".into()),
            failures: 3,
            next_ms: Some(NOON + 30_000),
            ..delivered(1_200, true)
        };
        for (status, word, line) in [
            (Status::default(), "NEW", "starts"),
            (running.clone(), "RUNNING", "1,200 records (1.2 MB), last message 2 s ago"),
            (
                Status { resumes: false, ..running.clone() },
                "RUNNING",
                "1,200 records (1.2 MB), last message 2 s ago; no state yet: the next start begins anew",
            ),
            (
                Status { waits_for: Some(("the store has no room".into(), None)), ..running.clone() },
                "RUNNING",
                "1,200 records (1.2 MB), last message 2 s ago; waits: the store has no room",
            ),
            (
                Status { restarts: 2, why: failed.why.clone(), ..running },
                "RUNNING",
                "1,200 records (1.2 MB), last message 2 s ago; started again 2 times after a failure \
                 (source-faker exited with code 1)",
            ),
            (
                failed.clone(),
                "FAILED",
                "failed 3 times: source-faker exited with code 1; next try at 2026-12-21T12:00:30Z",
            ),
            (
                Status { next_ms: None, failures: 1, ..failed },
                "FAILED",
                "failed: source-faker exited with code 1; it is not tried again: change its configuration, or resume it",
            ),
            (
                Status { restarts: 2, ..delivered(1, true) }.stranded("no running node has it.".into()),
                "FAILED",
                "cannot run: no running node has it; it begins as soon as a node has it",
            ),
            (
                Status { activity: Activity::Resting, next_ms: Some(NOON), ..delivered(1, true) },
                "RUNNING",
                "1 record (1.0 kB); next run at 2026-12-21T12:00:00Z",
            ),
            (Status { activity: Activity::Completed, ..delivered(0, true) }, "COMPLETED", "done; no records"),
            (
                Status {
                    activity: Activity::Paused,
                    waits_for: Some(("5,000 records are not confirmed".into(), None)),
                    ..delivered(0, true)
                },
                "STOPPED",
                "paused; no records; its program is ending: 5,000 records are not confirmed",
            ),
        ] {
            assert_eq!((status.word(), status.line(NOON).as_str()), (word, line));
        }
        let first = Status { activity: Activity::InLine, ..Status::default() };
        assert_eq!(first.word(), "NEW");
        assert!(first.line(NOON).starts_with("queued: this node is at its limit"));
        assert_eq!(Status { activity: Activity::InLine, ..delivered(1, true) }.word(), "RUNNING");
    }

    #[test]
    fn the_worst_table_comes_first_and_a_copy_in_progress_is_no_problem() {
        let table = |name: char| {
            let state = if name == 'c' { TableState::Stale } else { TableState::Copying };
            TableHealth { table: name.into(), stream: String::new(), state, reason: "why".into() }
        };
        let health = Health { tables: ('a'..='h').map(table).collect(), ..Health::default() };
        let others = "a (copying), b (copying), d (copying), e (copying), f (copying) and 2 more";
        assert_eq!(health_notes(&health), [format!("table c is stale: why; also not in sync: {others}")]);
        assert_eq!(problems(&health), ["table c is stale: why"]);
    }

    #[test]
    fn offsets_are_objects_by_stream_and_shard() {
        let source = json!([{"stream": "users", "records": 3, "bytes": 3000, "state": false}]);
        assert_eq!(json!(delivered(3, false).offsets()), source);
        let position = Position { records: 2, bytes: 5, offset: Some("7-9-1".into()), resumes: true };
        let positions = [("users".to_owned(), [(7, position)].into())].into();
        let sink = json!([{"stream": "users", "shardId": "7", "offset": "7-9-1", "records": 2, "bytes": 5}]);
        assert_eq!(json!(Status { positions, ..Status::default() }.offsets()), sink);
    }
}
