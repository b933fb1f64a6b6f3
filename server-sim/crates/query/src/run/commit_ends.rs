//! Marks the ends of commits in the results of a view's feed, so that its sink can commit there.
//!
//! The last step of a commit may have no result to carry the end. The earlier steps therefore keep one result back, in
//! the journal.

use super::Run;
use crate::engine::Output;
use crate::results::Kind;
use crate::state_table::KeyKind;
use bytes::Bytes;

/// The key of the record that is kept back.
const LAST_RESULT: Bytes = Bytes::from_static(&[KeyKind::Follow as u8, b'r']);

impl Run {
    /// Returns the results to write after a step. The feed has one shard, so they need no key.
    pub(super) fn mark_commit_end(&mut self, mut results: Vec<Output>) -> (Kind, Vec<Output>) {
        let kept =
            self.pending.0.get(&LAST_RESULT).map_or_else(|| self.table.get(&LAST_RESULT), Option::as_ref);
        results.splice(..0, kept.map(|record| Output { key: String::new(), record: record.clone() }));
        let ends_commit = self.is_settled() || self.is_finished();
        let max_bytes = self.results.max_record_bytes();
        let keeps_last = !ends_commit && results.last().is_some_and(|last| last.record.len() <= max_bytes);
        let last = results.pop_if(|_| keeps_last);
        self.pend(LAST_RESULT, last.map(|last| Bytes::copy_from_slice(&last.record)));
        (Kind::Feed { ends_commit: !keeps_last }, results)
    }
}
