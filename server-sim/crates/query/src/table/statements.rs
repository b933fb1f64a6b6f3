//! Executes the waiting statements of a table as one group, which shares a commit.

use super::link::{Answer, Queued, Rejection, StatementQueue};
use crate::engine::Operator;
use crate::engine::store_room::StoreRoom;
use crate::engine::table_operator::{ChangeError, Execution};
use crate::engine::table_statement::Applied;
use crate::memory::step_limit;
use bytes::Bytes;
use hstream_store::memory::scaled;
use hstream_store::{Lsn, ShardId, now_ms};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A group takes no further statement once its changed and returned rows have this size, or after this time.
const GROUP_BYTES: usize = 4 << 20;
const GROUP_TIME: Duration = Duration::from_millis(10);
/// Maximum size of the old and new rows of one statement. Its journal entry has up to three times as much, and at most
/// 1 GiB.
const MAX_CHANGED_BYTES: usize = 256 << 20;
/// The memory of a commit, as a multiple of that size.
const COMMIT_COPIES: usize = 4;
/// Maximum size of the rows of `RETURNING`, which must fit in one response.
const MAX_RETURNED_BYTES: usize = 30 << 20;

/// A statement whose caller must not learn the outcome before the commit. Even an error depends on earlier statements.
#[derive(Debug)]
pub(crate) struct Executed {
    answer: Answer,
    outcome: Result<Applied, ChangeError>,
}

impl Executed {
    pub fn answer(self) {
        self.answer.send(self.outcome.map_err(Rejection::Failed));
    }
}

/// The terms of one group.
#[derive(Debug)]
pub(crate) struct Group {
    pub queue: StatementQueue,
    /// The group ends before a statement that follows a later batch.
    pub positions: BTreeMap<ShardId, Lsn>,
    /// The bytes by which all its statements together may enlarge the table.
    pub max_growth: usize,
    pub max_echo_bytes: usize,
    pub store: StoreRoom,
}

impl Group {
    /// Applies statements in memory. It blocks.
    pub fn execute(&self, operator: &mut dyn Operator) -> Vec<Executed> {
        let begun = Instant::now();
        let time_ms = now_ms();
        let max_held = operator.held_bytes().saturating_add(self.max_growth);
        let mut executed = Vec::new();
        let mut returned = 0;
        let mut stored = 0;
        while !operator.is_busy()
            && let max_growth = max_held.saturating_sub(operator.held_bytes()).min(self.max_growth)
            && let Some(table) = operator.table()
            && let Some(Queued { request, answer, .. }) = self.queue.pop(&self.positions)
        {
            let execution = Execution {
                inputs: &request.inputs,
                shows_values: request.shows_values,
                time_ms,
                max_growth,
                max_echo_bytes: self.max_echo_bytes,
                max_changed_bytes: step_limit(COMMIT_COPIES * MAX_CHANGED_BYTES) / COMMIT_COPIES,
                max_returned_bytes: step_limit(MAX_RETURNED_BYTES),
                store: StoreRoom { log_drains: request.log_drains, ..self.store.after(stored) },
            };
            let outcome = table.execute(&request.statement, &execution);
            returned += outcome.iter().flat_map(|applied| &applied.rows).map(Bytes::len).sum::<usize>();
            executed.push(Executed { answer, outcome });
            stored = self.store.needed(table.uncommitted_bytes(), table.uncommitted_bytes());
            if stored > self.store.growth / 2
                || returned + table.uncommitted_bytes() >= scaled(GROUP_BYTES)
                || begun.elapsed() >= GROUP_TIME
            {
                break;
            }
        }
        executed
    }
}
