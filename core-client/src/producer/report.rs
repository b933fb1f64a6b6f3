//! [`CloseReport`]: the totals and unresolved records of a closed producer.

use crate::error::Error;
use std::{collections::BTreeMap, fmt};

/// The totals over a producer's lifetime. It counts every record that has a receipt or a completion, but not
/// those for which an append call returned an error instead, nor those that came after the close began.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct CloseReport {
    /// Number of stored records, including those that were skipped as duplicates.
    pub acknowledged: u64,
    /// Number of records that failed before the close ended. Their receipts give the cause, and say whether
    /// they may be stored.
    pub failed: u64,
    /// Number of records abandoned when the close timed out: the sum over [`shards`](Self::shards).
    pub unresolved: u64,
    /// The shards with abandoned records, in ascending order. The receipts fail with `OutcomeUnknown` for
    /// records that may be stored, and with `Closed` for the others.
    pub shards: Vec<UnresolvedShard>,
}

/// The records of one shard that a close abandoned.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct UnresolvedShard {
    /// The shard's id.
    pub shard_id: u64,
    /// Number of records that were in flight. Check the stream before appending them again.
    pub may_be_stored: u64,
    /// Number of records that are definitely not stored, and can safely be appended again.
    pub not_stored: u64,
    /// The error of the shard's last failed attempt, if any.
    pub cause: Option<Error>,
}

/// Formats as `3 records were given up (shard 7: 1 may be stored, 2 are not: append at ...)`.
impl fmt::Display for CloseReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} records were given up", self.unresolved)?;
        for (at, shard) in self.shards.iter().take(MAX_LISTED_SHARDS).enumerate() {
            f.write_str(if at == 0 { " (" } else { "; " })?;
            write!(
                f,
                "shard {}: {} may be stored, {} are not",
                shard.shard_id, shard.may_be_stored, shard.not_stored
            )?;
            if let Some(cause) = &shard.cause {
                write!(f, ": {cause}")?;
            }
        }
        match self.shards.len() {
            0 => Ok(()),
            count if count > MAX_LISTED_SHARDS => {
                write!(f, "; and {} more shards)", count - MAX_LISTED_SHARDS)
            }
            _ => f.write_str(")"),
        }
    }
}

/// Maximum number of shards listed in a message.
const MAX_LISTED_SHARDS: usize = 3;

impl CloseReport {
    pub(super) fn new(acknowledged: u64, failed: u64, unresolved: &Unresolved) -> Self {
        let shards: Vec<_> = unresolved.0.values().cloned().collect();
        CloseReport { acknowledged, failed, unresolved: unresolved.records(), shards }
    }
}

/// The records abandoned so far, by shard.
#[derive(Debug, Default)]
pub(super) struct Unresolved(BTreeMap<u64, UnresolvedShard>);

impl Unresolved {
    /// Returns the total over all shards.
    pub fn records(&self) -> u64 {
        self.0.values().map(|shard| shard.may_be_stored + shard.not_stored).sum()
    }

    pub fn add(&mut self, shard_id: u64, records: u64, unclear: bool, cause: Option<Error>) {
        let shard =
            self.0.entry(shard_id).or_insert_with(|| UnresolvedShard { shard_id, ..Default::default() });
        if unclear {
            shard.may_be_stored += records;
        } else {
            shard.not_stored += records;
        }
        // Keep the oldest batch's cause: the others were waiting for that batch.
        shard.cause = shard.cause.take().or(cause);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    #[test]
    fn close_report_lists_shards_counts_and_causes() {
        let mut unresolved = Unresolved::default();
        unresolved.add(7, 1, true, Some(Error::new(ErrorKind::Unavailable, "append").with_node("a:1")));
        unresolved.add(7, 2, false, None);
        let report = CloseReport::new(5, 0, &unresolved);
        assert_eq!(
            report.to_string(),
            "3 records were given up (shard 7: 1 may be stored, 2 are not: append at a:1: unavailable)"
        );
        for shard in 8..12 {
            unresolved.add(shard, 1, false, None);
        }
        assert!(CloseReport::new(0, 0, &unresolved).to_string().ends_with("; and 2 more shards)"));
        assert_eq!(CloseReport::default().to_string(), "0 records were given up");
    }
}
