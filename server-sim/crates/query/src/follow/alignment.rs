//! Keeps the tables of one capture source at the same entry of its commit log.
//!
//! The changes of an entry have its time in every log. A change therefore waits until the other tables of its source,
//! its *siblings*, are read through that time. The query's view of them is whole once all have released the changes of
//! that time.

use super::log_reader::LogReader;
use super::progress::Progress;
use crate::change_log::last_commit;
use crate::failure::Failure;
use crate::frozen_texts::LEFT_BEHIND;
use crate::hold::InputHold;
use crate::notice::Notice;
use hstream_store::{LogStore, ShardId};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// Interval at which a follower checks whether a table that it waits for has stopped.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 5 } else { 100 });

/// A point in a follower's input at which its captured tables have only whole entries.
#[derive(Debug)]
pub(crate) struct Boundary {
    /// The logs whose commits end here.
    pub closed: BTreeSet<ShardId>,
    /// The notices about all tables.
    pub notices: Vec<Notice>,
}

#[derive(Debug)]
pub(super) struct Alignment {
    /// The logs of the captured tables that have released changes since the last boundary.
    open: BTreeSet<ShardId>,
    /// The notices of that boundary. `None` while tables may have started at different entries.
    notices: Option<Vec<Notice>>,
    /// Whether the entries that the tables have reached are unknown.
    lacks_start: bool,
    next_poll: Instant,
}

impl Alignment {
    pub fn new(tables: &[LogReader], progress: &Progress) -> Alignment {
        let may_have_siblings = tables.iter().filter(|table| table.may_be_captured()).count() > 1;
        let starts_whole = !may_have_siblings && tables.iter().all(|table| table.notices.is_empty());
        let notices = progress.notices.clone().or_else(|| starts_whole.then(Vec::new));
        let captured = tables.iter().filter(|table| table.source != 0).map(|table| table.shard);
        Alignment {
            open: captured.filter(|shard| progress.open.contains_key(shard)).collect(),
            lacks_start: notices
                .as_ref()
                .is_none_or(|all| all.iter().any(|notice| notice.clause == LEFT_BEHIND)),
            notices,
            next_poll: Instant::now(),
        }
    }

    /// Whether the first boundary must precede all results.
    pub fn awaits_first_boundary(&self) -> bool {
        self.notices.is_none()
    }

    /// The commit before a table's start may be trimmed, so the first boundary follows the newest commits.
    pub async fn find_start(&mut self, log: &dyn LogStore, tables: &mut [LogReader]) -> Result<(), Failure> {
        if std::mem::take(&mut self.lacks_start) {
            log.catch_up(&Vec::from_iter(tables.iter().map(|table| table.shard))).await?;
            for table in tables {
                if let Some(last) = last_commit(log, table.shard).await? {
                    (table.source, table.released_ms) =
                        (last.header.source, table.released_ms.max(last.header.time_ms));
                }
            }
        }
        Ok(())
    }

    /// Notes a released batch. Returns whether only a boundary can end its commit.
    pub fn note_release(&mut self, table: &LogReader) -> bool {
        if table.source == 0 {
            self.open.remove(&table.shard);
        } else {
            self.open.insert(table.shard);
        }
        table.source != 0
    }

    /// Whether a release would do more than release batches.
    pub fn has_work(&mut self, tables: &mut [LogReader], hold: &InputHold) -> bool {
        if self.next_poll <= Instant::now() {
            self.next_poll = Instant::now() + STOP_POLL_INTERVAL;
            tables.iter_mut().filter(|table| table.source != 0).for_each(LogReader::check_stopped);
        }
        self.lacks_start || due_probes(tables).next().is_some() || self.due_notices(tables, hold).is_some()
    }

    /// Returns when to check again whether a table has stopped.
    pub fn next_poll(&self, tables: &[LogReader]) -> Option<Instant> {
        let is_awaited = |table: &LogReader| !table.is_excused() && lacking_ms(tables, table).is_some();
        tables.iter().any(is_awaited).then_some(self.next_poll)
    }

    /// Returns the boundary after the released batches, if there is a new one.
    pub fn take_boundary(&mut self, tables: &[LogReader], hold: &InputHold) -> Option<Boundary> {
        let notices = self.due_notices(tables, hold)?;
        self.notices = Some(notices.clone());
        Some(Boundary { closed: std::mem::take(&mut self.open), notices })
    }

    fn due_notices(&self, tables: &[LogReader], hold: &InputHold) -> Option<Vec<Notice>> {
        let mut notices = Vec::new();
        for table in tables {
            let is_behind = !table.is_at_limit(hold)
                && siblings(tables, table).any(|other| other.released_ms >= table.unreleased_ms().max(1));
            if is_behind && !table.is_excused() {
                return None;
            }
            let all =
                table.notices.iter().cloned().chain(is_behind.then(|| Notice::catching_up(LEFT_BEHIND)));
            notices.extend(all.map(|notice| Notice { table: table.name().to_owned(), ..notice }));
        }
        (!self.open.is_empty() || self.notices.as_ref() != Some(&notices)).then_some(notices)
    }
}

/// Whether a change of this time need not wait for a sibling.
pub(super) fn has_reached(sibling: &LogReader, time_ms: u64, hold: &InputHold) -> bool {
    let next_ms = sibling.unreleased_ms();
    next_ms > time_ms
        || (next_ms == time_ms && sibling.offered().is_some())
        || sibling.is_excused()
        || sibling.is_at_limit(hold)
}

/// Returns the index of each table that needs a [probe](LogReader::probe), with its time.
pub(super) fn due_probes(tables: &[LogReader]) -> impl Iterator<Item = (usize, u64)> {
    let idle = tables.iter().enumerate().filter(|(_, table)| table.can_probe());
    idle.filter_map(|(index, table)| Some((index, lacking_ms(tables, table)?)))
}

/// Returns the time of the newest entry that a sibling has, unless the table is read through it.
fn lacking_ms(tables: &[LogReader], table: &LogReader) -> Option<u64> {
    siblings(tables, table).map(LogReader::newest_entry_ms).max().filter(|newest| *newest > table.complete_ms)
}

/// They include the table itself, if it is captured.
fn siblings<'t>(tables: &'t [LogReader], table: &'t LogReader) -> impl Iterator<Item = &'t LogReader> {
    tables.iter().filter(|other| other.is_sibling_of(table))
}
