//! The problems of a task that do not end its run.

pub use hstreamdb_proto::change::TableState;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Warnings about further subjects are dropped.
const MAX_WARNINGS: usize = 32;
const MAX_TEXT_BYTES: usize = 1000;
/// The size of all texts together. They are stored with the status, in one value.
const MAX_TOTAL_TEXT_BYTES: usize = 128 << 10;

/// The state of each table, the warnings and the retries of a task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Health {
    /// In name order.
    pub tables: Vec<TableHealth>,
    /// One sentence for each subject.
    pub warnings: BTreeMap<String, String>,
    /// Set while the run repeats a failed request.
    pub retry: Option<Retry>,
    /// Whether a source has yet to deliver the changes that it missed during a failure or a pause.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_behind: bool,
    /// The time of the failure with which it fell behind, in Unix milliseconds. A pause or a final failure removes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing_since_ms: Option<u64>,
}

/// The state of one captured or exported table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableHealth {
    /// The name that users know it by.
    pub table: String,
    /// The stream that has its changes.
    pub stream: String,
    /// Its state.
    pub state: TableState,
    /// What is wrong, and what to do.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// A request that a run keeps repeating.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retry {
    /// The number of failed attempts.
    pub attempts: u32,
    /// The time of the first failure, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The last failure.
    pub reason: String,
}

impl TableHealth {
    /// Whether the table needs an operator. Other states end by themselves.
    pub fn is_wrong(&self) -> bool {
        self.state >= TableState::Stale
    }

    /// Takes the worse of the two states. Keeps both reasons if both need an operator.
    pub fn worsen(&mut self, state: TableState, reason: &str) {
        if self.is_wrong() && state >= TableState::Stale && !reason.contains(&self.reason) {
            if !self.reason.contains(reason) {
                self.reason = format!("{}; {reason}", self.reason);
            }
        } else if state > self.state {
            reason.clone_into(&mut self.reason);
        }
        self.state = self.state.max(state);
    }
}

impl Health {
    /// Returns the index of a table, or the index at which it belongs.
    pub(crate) fn find(&self, table: &str) -> Result<usize, usize> {
        self.tables.binary_search_by(|known| known.table.as_str().cmp(table))
    }

    /// Sets the warning about a subject. Returns whether that changed anything.
    pub(crate) fn warn(&mut self, subject: &str, text: String) -> bool {
        let subject = &subject[..subject.floor_char_boundary(MAX_TEXT_BYTES)];
        let is_new = match self.warnings.get(subject) {
            Some(known) => *known != text,
            None => self.warnings.len() < MAX_WARNINGS,
        };
        if is_new {
            self.warnings.insert(subject.to_owned(), text);
        }
        is_new
    }

    /// Removes the secrets from each text with `mask`, and then makes it one line of limited length.
    #[must_use]
    pub fn masked(mut self, mask: impl Fn(&str) -> String) -> Health {
        let reasons = self.tables.iter_mut().map(|table| &mut table.reason);
        let retry = self.retry.as_mut().map(|retry| &mut retry.reason);
        let texts = reasons.chain(self.warnings.values_mut()).chain(retry);
        let texts: Vec<&mut String> = texts.filter(|text| !text.is_empty()).collect();
        let limit = MAX_TEXT_BYTES.min(MAX_TOTAL_TEXT_BYTES / texts.len().max(1));
        for text in texts {
            *text = mask(text).trim_end_matches('.').split_whitespace().collect::<Vec<_>>().join(" ");
            if text.len() > limit {
                text.truncate(text.floor_char_boundary(limit));
                text.push('…');
            }
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::TableState::*;
    use super::*;

    fn table(state: TableState, reason: &str) -> TableHealth {
        TableHealth { table: "t".into(), stream: "s".into(), state, reason: reason.into() }
    }

    #[test]
    fn the_worse_state_counts_and_no_reason_for_wrong_rows_is_lost_or_repeated() {
        for (mut own, (state, reason), expected) in [
            (table(Copying, "a"), (Stale, "b"), table(Stale, "b")),
            (table(Stale, "a"), (Copying, "b"), table(Stale, "a")),
            (table(Stale, "a"), (Failed, "b"), table(Failed, "a; b")),
            (table(Failed, "a; b"), (Stale, "b"), table(Failed, "a; b")),
            (table(Stale, "a"), (Failed, "a; b"), table(Failed, "a; b")),
        ] {
            own.worsen(state, reason);
            assert_eq!(own, expected);
        }
    }

    #[test]
    fn texts_are_masked_and_bounded() {
        let tables = vec![table(Stale, &"secret\nä".repeat(200)); 300];
        let mut health = Health { tables, ..Health::default() };
        (0..100).for_each(|subject| _ = health.warn(&subject.to_string(), "A secret.".into()));
        let health = health.masked(|text| text.replace("secret", "***"));
        assert_eq!((health.warnings.len(), &*health.warnings["0"]), (MAX_WARNINGS, "A ***"));
        let reason = &health.tables[0].reason;
        assert!(reason.starts_with("*** ä***") && 300 * reason.len() <= MAX_TOTAL_TEXT_BYTES, "{reason}");
    }
}
