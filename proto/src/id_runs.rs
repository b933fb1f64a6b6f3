//! Run-length encoding of record ids.
//!
//! A run of consecutive records in a batch is encoded as the first id and a marker with the number of records that
//! follow. A marker is an id with batch 0 and shard 0, which does not exist. `docs/protocol/README.md`
//! says when it may be sent.

use crate::api::RecordId;

/// Maximum number of records that the runs of one message may cover. This bounds the work that a small message can
/// cause.
pub const MAX_RECORDS: u32 = 1 << 20;

/// Consecutive records in one batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run {
    /// The shard id.
    pub shard_id: u64,
    /// The batch id.
    pub batch_id: u64,
    /// Index of the first record.
    pub first: u32,
    /// Index of the last record, inclusive.
    pub last: u32,
}

/// If `id` is a marker, returns the number of records that follow the previous id.
fn following(id: &RecordId) -> Option<u32> {
    ((id.shard_id, id.batch_id) == (0, 0) && id.batch_index > 0).then_some(id.batch_index)
}

/// Adds a run to the ids of a message.
pub fn push(ids: &mut Vec<RecordId>, run: Run) {
    let Run { shard_id, batch_id, first, last } = run;
    ids.push(RecordId { shard_id, batch_id, batch_index: first });
    if last > first {
        ids.push(RecordId { shard_id: 0, batch_id: 0, batch_index: last - first });
    }
}

/// Groups ids, run-length encoded or not, into runs. Records beyond [`MAX_RECORDS`] are omitted.
pub fn runs(ids: &[RecordId]) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    let mut left = MAX_RECORDS;
    for id in ids {
        let more = following(id).unwrap_or(1);
        let Some(rest) = left.checked_sub(more) else { break };
        left = rest;
        let is_mark = following(id).is_some();
        match runs.last_mut() {
            Some(run)
                if is_mark
                    || (run.shard_id, run.batch_id) == (id.shard_id, id.batch_id)
                        && run.last.checked_add(1) == Some(id.batch_index) =>
            {
                run.last = run.last.saturating_add(more);
            }
            // Ignore a marker without a preceding id.
            _ if is_mark => {}
            _ => {
                let RecordId { shard_id, batch_id, batch_index } = *id;
                runs.push(Run { shard_id, batch_id, first: batch_index, last: batch_index });
            }
        }
    }
    runs
}

/// Returns the number of records that the ids cover.
pub fn count(ids: &[RecordId]) -> usize {
    ids.iter().map(|id| following(id).map_or(1, |more| more as usize)).sum()
}

/// Expands runs into individual ids. If there are markers, records beyond [`MAX_RECORDS`] are omitted.
pub fn expanded(ids: Vec<RecordId>) -> Vec<RecordId> {
    if ids.iter().all(|id| following(id).is_none()) {
        return ids;
    }
    let each = |Run { shard_id, batch_id, first, last }: Run| {
        (first..=last).map(move |batch_index| RecordId { shard_id, batch_id, batch_index })
    };
    runs(&ids).into_iter().flat_map(each).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(shard_id: u64, batch_id: u64, batch_index: u32) -> RecordId {
        RecordId { shard_id, batch_id, batch_index }
    }

    #[test]
    fn compact_and_expanded_ids_are_equivalent() {
        let long = [id(1, 5, 0), id(1, 5, 1), id(1, 5, 2), id(1, 6, 3), id(2, 6, 4), id(2, 6, 6)].to_vec();
        let mut short = Vec::new();
        runs(&long).into_iter().for_each(|run| push(&mut short, run));
        assert_eq!(short, [id(1, 5, 0), id(0, 0, 2), id(1, 6, 3), id(2, 6, 4), id(2, 6, 6)]);
        assert_eq!((count(&short), count(&long)), (6, 6));
        assert_eq!(runs(&short), runs(&long));
        assert_eq!(expanded(short), long);
        assert_eq!(expanded(long.clone()), long);
    }

    #[test]
    fn run_expansion_is_bounded() {
        let bold = vec![id(1, 1, 0), id(0, 0, MAX_RECORDS - 2), id(1, 2, 0), id(0, 0, u32::MAX), id(1, 3, 0)];
        let whole = Run { shard_id: 1, batch_id: 1, first: 0, last: MAX_RECORDS - 2 };
        assert_eq!(runs(&bold), [whole, Run { shard_id: 1, batch_id: 2, first: 0, last: 0 }]);
        assert_eq!(expanded(bold).len(), MAX_RECORDS as usize);
        assert_eq!(runs(&[id(0, 0, 7)]), []);
        let at_the_end = [id(1, 1, u32::MAX), id(0, 0, 5)];
        assert_eq!(runs(&at_the_end)[0].last, u32::MAX);
    }
}
