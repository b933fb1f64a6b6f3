//! Tracks the reasons why copies of a table may be wrong.

use crate::airbyte::PrimaryKey;
use crate::airbyte::capture::ReportedState;
use crate::source::output::{Defect, MAX_KEY_CHARS};
use hstreamdb_proto::change::{TableState, field};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum number of skipped rows that a table tracks by key. With more, only a snapshot repairs it.
const MAX_SKIPPED_ROWS: usize = 32;
/// Maximum characters of a reason. Every entry of the commit log repeats it.
const MAX_REASON_CHARS: usize = 1000;
const AWAITS_SNAPSHOT: &str = "its snapshot has not begun yet";

/// The condition of a table. The default is in sync. It is stored in the commit log.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Condition {
    /// The state that the source has reported.
    reported: TableState,
    reason: String,
    pub is_dropped: bool,
    /// Whether the stream ends inside a snapshot.
    pub is_in_snapshot: bool,
    /// The id of that snapshot, if a later run may continue it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_snapshot: Option<u64>,
    /// The position in the database's log from which the rows are consistent again.
    pub consistent_at: Option<u64>,
    /// The hash of the key and a description of each row whose last change was skipped.
    skipped: Vec<(u64, String)>,
    /// Describes missing records whose keys are unknown.
    pub gap: Option<String>,
}

impl Condition {
    /// Returns the worst state that applies, and its reason.
    pub fn state(&self, connector: &str, table: &str) -> (TableState, String) {
        let reset = || format!("run `hstream connector reset {connector} {table}`");
        if self.reported >= TableState::Stale {
            (self.reported, self.reason.clone())
        } else if let Some(gap) = &self.gap {
            (TableState::Stale, format!("{gap}; {} for a new snapshot", reset()))
        } else if let Some(((_, first), others)) = self.skipped.split_first() {
            let more =
                if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
            let remedy = "correct or delete the row, or list the column in \"omit_columns\" and";
            (TableState::Stale, format!("{first}{more}; {remedy} {}", reset()))
        } else if self.is_in_snapshot {
            (TableState::Copying, "its snapshot is in progress".to_owned())
        } else if self.reported == TableState::InSync && self.consistent_at.is_some() {
            let reason = "its rows can mix older and newer states until the source has read more of the database's log";
            (TableState::CatchingUp, reason.to_owned())
        } else {
            (self.reported, self.reason.clone())
        }
    }

    /// Applies a TABLE message.
    pub fn report(&mut self, state: ReportedState, reason: &str) {
        self.is_dropped = state == ReportedState::Dropped;
        self.reported = match state {
            ReportedState::Captured(state) => state,
            ReportedState::Dropped | ReportedState::Skipped => TableState::Failed,
        };
        self.is_in_snapshot &= self.reported != TableState::Failed;
        self.open_snapshot.take_if(|_| !self.is_in_snapshot);
        self.reason = match (self.reported, reason) {
            (TableState::InSync, _) => String::new(),
            (TableState::Copying, "") => "it waits for its snapshot".to_owned(),
            (_, "") if self.is_dropped => "the table was dropped".to_owned(),
            (_, "") => "the source gives no reason".to_owned(),
            _ => shortened(reason),
        };
    }

    /// Notes that the source has no state for the table, and so starts it from the beginning.
    pub fn await_snapshot(&mut self) {
        if !self.has_failed() {
            *self = Condition { is_in_snapshot: self.is_in_snapshot, ..Condition::default() };
            self.report(ReportedState::Captured(TableState::Copying), AWAITS_SNAPSHOT);
        }
    }

    /// Notes that the source has a state for the table. A run on a node of release 0.7 may have taken its snapshot.
    pub fn resume(&mut self) {
        if self.reason == AWAITS_SNAPSHOT {
            self.report(ReportedState::Captured(TableState::InSync), "");
        }
    }

    /// Notes that the table was captured without a commit log. Only the findings about wrong rows remain valid.
    pub fn forget_progress(&mut self) {
        self.is_in_snapshot = false;
        if self.reported != TableState::Stale {
            self.report(ReportedState::Captured(TableState::InSync), "");
        }
    }

    pub fn begin_snapshot(&mut self) {
        *self = Condition { is_in_snapshot: true, ..Condition::default() };
    }

    pub fn end_snapshot(&mut self, consistent_at: Option<u64>) {
        (self.is_in_snapshot, self.open_snapshot, self.consistent_at) = (false, None, consistent_at);
        if self.reported == TableState::Copying {
            self.report(ReportedState::Captured(TableState::InSync), "");
        }
    }

    /// Notes that the table is empty, so that no row is missing.
    pub fn truncate(&mut self) {
        (self.skipped, self.gap) = (Vec::new(), None);
    }

    pub fn has_failed(&self) -> bool {
        self.reported == TableState::Failed
    }

    /// Notes that the change record `data` was skipped. `mask` removes secrets.
    pub fn skip_row(&mut self, data: &str, defect: Defect<'_>, mask: impl Fn(&str) -> String) {
        let too_large = |bytes: u64| {
            let column = largest_column(data).map(|name| format!(", and its largest column is {name:?}"));
            format!("its {bytes} bytes exceed max-record-size{}", column.unwrap_or_default())
        };
        let why = match defect {
            Defect::TooLarge(bytes) => too_large(bytes as u64),
            Defect::TooLong(bytes) => too_large(bytes),
            Defect::Rejected(why) => shortened(&mask(why)),
        };
        let Some(key) = key_of(data) else {
            self.gap.get_or_insert_with(|| format!("a row was skipped: {why}"));
            return;
        };
        let hash = xxh3_64(key.as_bytes());
        let shown = mask(&key).chars().take(MAX_KEY_CHARS).collect::<String>();
        self.skipped.retain(|(known, _)| *known != hash);
        if self.skipped.len() == MAX_SKIPPED_ROWS {
            self.gap = Some(format!(
                "more than {MAX_SKIPPED_ROWS} rows were skipped, such as the row {shown}: {why}"
            ));
            self.skipped.clear();
        } else if self.gap.is_none() {
            self.skipped.push((hash, format!("the row {shown} was skipped: {why}")));
        }
    }

    /// Returns the skipped row that the change record `data` replaces or deletes, for [`Condition::repair`].
    pub fn repaired_by(&self, data: &str) -> Option<u64> {
        if self.skipped.is_empty() {
            return None;
        }
        let hash = xxh3_64(key_of(data)?.as_bytes());
        // An unchanged column may have the value that the copies never got.
        (self.skipped.iter().any(|(known, _)| *known == hash)
            && !fields(data)?.contains_key(field::UNCHANGED))
        .then_some(hash)
    }

    pub fn repair(&mut self, row: u64) {
        self.skipped.retain(|(known, _)| *known != row);
    }
}

fn shortened(reason: &str) -> String {
    reason.chars().take(MAX_REASON_CHARS).collect()
}

/// Returns the JSON text of the key of a change record, which may be truncated after it.
fn key_of(data: &str) -> Option<String> {
    static WHOLE_KEY: LazyLock<PrimaryKey> =
        LazyLock::new(|| PrimaryKey::new(vec![vec![field::KEY.to_owned()]]));
    let mut key = String::new();
    WHOLE_KEY.read(data, &mut key);
    key.starts_with('{').then_some(key)
}

fn fields(object: &str) -> Option<BTreeMap<String, &RawValue>> {
    serde_json::from_str(object).ok()
}

fn largest_column(data: &str) -> Option<String> {
    let columns = fields(fields(data)?.get(field::VALUE)?.get())?;
    columns.into_iter().max_by_key(|(_, value)| value.get().len()).map(|(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_skipped_rows_need_a_snapshot() {
        let mut condition = Condition::default();
        let rows: Vec<String> =
            (0..2 * MAX_SKIPPED_ROWS).map(|id| format!(r#"{{"key":{{"id":{id}}}}}"#)).collect();
        rows.iter().for_each(|row| condition.skip_row(row, Defect::Rejected("bad"), str::to_owned));
        assert!(rows.iter().all(|row| condition.repaired_by(row).is_none()));
        assert_eq!(condition.state("shop", "orders").0, TableState::Stale);
        condition.begin_snapshot();
        condition.end_snapshot(Some(7));
        assert_eq!(condition.state("shop", "orders").0, TableState::CatchingUp);
    }
}
