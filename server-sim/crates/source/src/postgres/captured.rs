//! One captured table: its newest description, its condition, and whether it needs a snapshot.
//!
//! The catalog is ahead of the log. A migration is therefore reported as soon as it is seen, but its columns are
//! declared with their first record, or when the log has passed it. The table is then *settled*.

use super::{
    context::Context,
    drift::Drift,
    key_order,
    layout::Layout,
    progress::{LsnText, TableIdentity, TableProgress, Unfinished},
    relation::Decoder,
    shape::Shape,
    table::Table,
    tally::{FLUSH_DELAY, Tally},
};
use crate::{catalog::StreamName, condition::Condition, lineage::Lineage, parts::Bookmark};
use hstream_airbyte::{
    failure::{Failure, Result},
    output,
};
use pg_walstream::Lsn;
use std::time::{Duration, Instant};

/// A reason names at most this many changes.
const MAX_CHANGES: usize = 8;
/// The pause after a failed snapshot doubles between these bounds.
const FIRST_RETRY: Duration = Duration::from_secs(1);
const LAST_RETRY: Duration = Duration::from_secs(300);
const COMPARING: &str = "the source is comparing the rows of a new partition or a reload with its log";

pub struct Captured {
    pub stream: StreamName,
    pub table: Table,
    pub progress: TableProgress,
    /// The transactions that commit from here on are emitted.
    pub follows_from: Option<Lsn>,
    /// `None` until the next change, whenever the log has described the table anew.
    pub decoder: Option<Decoder>,
    /// The position at which the log has passed all known migrations.
    pub settles_at: Option<Lsn>,
    /// The time at which the last of them was seen.
    altered_at: Instant,
    /// A position at which the table no longer existed. That is a problem if the settings name it.
    pub departure: Option<(Lsn, Option<String>)>,
    /// The reason for the snapshot that is due.
    pub cause: Option<String>,
    /// The last transaction whose `TRUNCATE` was in the log.
    truncated_by: Option<u32>,
    /// The time of the last failed snapshot, and the pause after it.
    retry: Option<(Instant, Duration)>,
}

impl Captured {
    pub fn new(table: Table, progress: TableProgress) -> Captured {
        Captured {
            stream: table.stream(),
            follows_from: progress.follows_from(),
            settles_at: Some(Lsn(table.position)),
            altered_at: table.read_at,
            table,
            progress,
            decoder: None,
            departure: None,
            cause: None,
            truncated_by: None,
            retry: None,
        }
    }

    pub fn follows(&self, commit: Lsn) -> bool {
        self.follows_from.is_some_and(|first| commit >= first)
    }

    pub fn needs_snapshot(&self, context: &Context<'_>) -> bool {
        self.progress.since.is_none()
            || (context.config.policy.repairs_by_snapshot && !self.progress.changes.is_empty())
    }

    /// A snapshot locks its table until the log has reached it, so it does not start while the log is far behind.
    pub fn is_ready_for_snapshot(&self) -> bool {
        self.settles_at.is_none()
            && self.departure.is_none()
            && self.progress.identity.is_usable()
            && self.retry.is_none_or(|(failed, pause)| failed.elapsed() >= pause)
    }

    /// Takes a newer description, and reports what has happened since the last one.
    pub fn review(&mut self, table: Table, context: &mut Context<'_>) -> Result<()> {
        let identity = TableIdentity::of(&table, &context.publication);
        let shape = Shape::of(&table);
        if table.signature != self.table.signature {
            (self.settles_at, context.has_unsaved_progress) = (Some(Lsn(table.position)), true);
            self.altered_at = table.read_at;
            context.quiet.note_migration();
        }
        self.table = table;
        let before = self.progress.shape.take();
        if let Some(change) = self.progress.identity.change(&identity) {
            self.progress.identity = identity;
            self.interrupt(format!("the table {} {change}", self.table.sql_name), context)?;
        } else if self.bookmark().is_some_and(|at| !key_order::can_continue(&self.table, at, context)) {
            let cause = "the table, its stream, the settings or the server have changed";
            self.interrupt(
                format!("the snapshot of {} cannot continue: {cause}", self.table.sql_name),
                context,
            )?;
        } else if let Some(before) = before {
            if self.progress.since.is_some() {
                let is_listed = context.publication.entry(&self.table).is_some();
                let lineage = &mut self.progress.lineage;
                let Drift { changes, truncated_by, tally } =
                    Drift::of(&before, &self.table, is_listed, lineage, &mut context.lookup)?;
                if truncated_by.is_some() && truncated_by != self.truncated_by {
                    self.progress.awaited_truncation = truncated_by;
                }
                self.mark_stale(changes, context)?;
                if let Some(tally) = tally.filter(|_| self.progress.changes.is_empty()) {
                    self.progress.tallies.push(tally);
                    context.has_unsaved_progress = true;
                    self.report(context)?;
                }
            }
            self.progress.added_columns.extend(before.last_column + 1..=self.table.last_column);
            let former = before.columns.into_iter().map(|column| (column.id, column.name));
            let is_gone =
                |(id, name): &(u32, String)| self.table.column(*id).is_none_or(|now| now.name != *name);
            self.progress.former_columns.extend(former.filter(is_gone));
        }
        self.progress.shape = Some(shape);
        Ok(())
    }

    /// Reviews the table, unless its description is newer than `transaction`.
    pub fn refresh(&mut self, transaction: u32, context: &mut Context<'_>) -> Result<()> {
        if (transaction.wrapping_sub(self.table.horizon) as i32) < 0 {
            return Ok(());
        }
        context.lookup.await_briefly(transaction)?;
        match context.describe(&[self.table.oid])?.pop() {
            Some(table) if table.stream() == self.stream => self.review(table, context),
            // The next survey reports that it is gone.
            _ => Ok(()),
        }
    }

    /// Reports migrations that leave copies wrong until the next snapshot.
    pub fn mark_stale(&mut self, changes: Vec<String>, context: &mut Context<'_>) -> Result<()> {
        if changes.is_empty() || self.progress.since.is_none() {
            return Ok(());
        }
        for change in changes {
            if self.progress.changes.len() < MAX_CHANGES && !self.progress.changes.contains(&change) {
                self.progress.changes.push(change);
            }
        }
        self.progress.tallies.clear();
        context.has_unsaved_progress = true;
        self.report(context)
    }

    /// Notes a leaf that the log names, and reports it if the catalog lacks it. It may have existed only between two
    /// reviews.
    pub fn check_partition(&mut self, oid: u32, name: &str, context: &mut Context<'_>) -> Result<()> {
        for tally in &mut self.progress.tallies {
            tally.note_leaf(oid, &self.table, context.lookup.client()?)?;
        }
        if !self.progress.changes.is_empty() || self.table.parts.iter().any(|part| part.oid == oid) {
            return Ok(());
        }
        let change = format!("the partition {name} of {} was dropped or detached", self.table.sql_name);
        if self.bookmark().is_some() {
            self.interrupt(change, context)
        } else {
            self.mark_stale(vec![change], context)
        }
    }

    /// Call it after a record without its large values. If a migration has kept the source from reading them, no later
    /// record has them.
    pub fn check_lost_values(&mut self, context: &mut Context<'_>) -> Result<()> {
        if !context.config.policy.follows_in_place || !self.progress.changes.is_empty() {
            return Ok(());
        }
        let Some(now) = context.describe(&[self.table.oid])?.pop() else { return Ok(()) };
        let mut fields = self.decoder.iter().flat_map(|decoder| &decoder.layout.fields);
        if fields.all(|field| now.columns.iter().any(|column| column.name == field.name)) {
            return Ok(());
        }
        self.mark_stale(
            vec![format!(
                "a row of {} with large values got a new key just before a migration",
                now.sql_name
            )],
            context,
        )
    }

    /// Stops emitting changes, because only a snapshot can continue the table.
    pub fn interrupt(&mut self, cause: String, context: &mut Context<'_>) -> Result<()> {
        output::log("WARN", &format!("{cause}; reading it again"))?;
        if self.bookmark().is_some() {
            // After a crash, the saved state can still have the bookmark, and the cause can be gone.
            context.emitter.snapshot_part(&self.stream, None)?;
        }
        self.unfollow();
        self.cause = Some(cause);
        context.has_unsaved_progress = true;
        self.report(context)
    }

    /// Makes a whole snapshot due.
    pub fn unfollow(&mut self) {
        (self.progress.since, self.progress.unfinished, self.follows_from) = (None, None, None);
        self.progress.lineage = Lineage::default();
        self.progress.tallies.clear();
    }

    /// Returns the place at which an unfinished snapshot continues.
    pub fn bookmark(&self) -> Option<&Bookmark> {
        self.progress.unfinished.as_ref().map(|unfinished| &unfinished.bookmark)
    }

    /// Notes that the stream has the rows before `bookmark` as of `position`.
    pub fn note_part(&mut self, table: &Table, position: Lsn, bookmark: Bookmark) {
        self.restart(table.clone(), position);
        self.progress.unfinished = self.progress.since.take().map(|since| Unfinished { since, bookmark });
    }

    /// Sends the table's condition, if it is known.
    pub fn report(&self, context: &mut Context<'_>) -> Result<()> {
        let (condition, mut reasons) = if self.progress.since.is_none() {
            (Condition::Copying, Vec::from_iter(self.cause.clone()))
        } else if !self.progress.changes.is_empty() {
            (Condition::Stale, vec![context.config.policy.stale_reason(&self.progress.changes.join("; "))])
        } else if self.progress.is_inherited {
            return Ok(());
        } else if self.is_in_doubt() {
            (Condition::CatchingUp, vec![COMPARING.to_owned()])
        } else {
            (Condition::InSync, Vec::new())
        };
        if self.needs_snapshot(context) {
            reasons.push(
                "its snapshot starts after the write transactions that are open on the server".to_owned(),
            );
        }
        let reason = reasons.join("; ");
        context.emitter.condition(&self.stream, condition, &reason)
    }

    pub fn note_truncation(&mut self, transaction: u32) {
        self.truncated_by = Some(transaction);
        self.progress.awaited_truncation.take_if(|awaited| *awaited == transaction);
        for tally in &mut self.progress.tallies {
            tally.note_truncation(transaction);
        }
    }

    fn is_in_doubt(&self) -> bool {
        self.progress.tallies.iter().any(Tally::is_in_doubt)
    }

    /// Adds a row to the tallies. See [`Tally::note_row`].
    pub fn note_row(
        &mut self,
        transaction: u32,
        sign: i64,
        key: &[&[u8]],
        context: &mut Context<'_>,
    ) -> Result<()> {
        let was_in_doubt = self.is_in_doubt();
        for tally in &mut self.progress.tallies {
            tally.note_row(transaction, sign, key, &self.table, context.lookup.client()?)?;
        }
        if !was_in_doubt && self.is_in_doubt() {
            self.report(context)?;
        }
        Ok(())
    }

    /// Makes the tallies fit to be saved.
    pub fn assign_keys(&mut self, context: &mut Context<'_>) -> Result<()> {
        for tally in self.progress.tallies.iter_mut().filter(|tally| tally.has_keys()) {
            tally.assign_keys(&self.table, context.lookup.client()?)?;
        }
        Ok(())
    }

    /// Ends the oldest tally if the log has passed it at `position`.
    pub fn conclude_tally(&mut self, position: Lsn, context: &mut Context<'_>) -> Result<()> {
        // A missing truncation is the better reason, and the table has settled only after that is known.
        let is_due = self.progress.awaited_truncation.is_none()
            && self.progress.tallies.first().is_some_and(|tally| tally.is_reached(position));
        if !is_due {
            return Ok(());
        }
        self.assign_keys(context)?;
        let Some(differences) = self.progress.tallies.first().and_then(|tally| tally.differences(position))
        else {
            return Ok(());
        };
        self.progress.tallies.remove(0);
        context.has_unsaved_progress = true;
        self.mark_stale(differences, context)?;
        self.report(context)
    }

    /// Returns whether the log has just passed all known migrations. With asynchronous commits, changes with the old
    /// columns can follow `settles_at`, and would cost a snapshot.
    pub fn can_settle(&self, position: Lsn, context: &Context<'_>) -> bool {
        self.settles_at.is_some_and(|at| at <= position)
            && (!context.config.policy.follows_in_place
                || position.0 >= self.table.unflushed_end
                || self.altered_at.elapsed() >= FLUSH_DELAY)
    }

    /// Declares the current columns.
    pub fn settle(&mut self, context: &mut Context<'_>) -> Result<()> {
        self.settles_at = None;
        self.progress.former_columns.clear();
        self.progress.added_columns.clear();
        // The next change must have the declared columns.
        self.decoder.take_if(|_| context.config.policy.follows_in_place);
        if self.progress.awaited_truncation.take().is_some() {
            let name = &self.table.sql_name;
            let change = if self.table.is_partitioned() {
                format!("the partitions of {name} were truncated or rewritten")
            } else {
                format!("the table {name} was rewritten, and may have been unlogged meanwhile")
            };
            self.mark_stale(vec![change], context)?;
        }
        self.declare(context)
    }

    pub fn declare(&self, context: &mut Context<'_>) -> Result<()> {
        let layout = Layout::of(&self.table, &self.progress.lineage, &mut context.lookup)?;
        layout.map_or(Ok(()), |layout| layout.declare(&mut context.emitter))
    }

    /// Starts again from a snapshot that has read `table` at `position`.
    pub fn restart(&mut self, table: Table, position: Lsn) {
        let mut progress = TableProgress::new(self.progress.identity.clone(), Some(LsnText(position)));
        progress.shape = Some(Shape::of(&table));
        if self.bookmark().is_some() {
            progress.inexact_columns = std::mem::take(&mut self.progress.inexact_columns);
        }
        *self = Captured { settles_at: None, ..Captured::new(table, progress) };
    }

    /// Delays the snapshot of a table that is being migrated.
    pub fn defer(&mut self) {
        self.retry = Some((Instant::now(), FIRST_RETRY));
    }

    /// Reports a failed snapshot, and delays the next one.
    pub fn postpone(&mut self, failure: &Failure, context: &mut Context<'_>) -> Result<()> {
        let pause = self.retry.map_or(FIRST_RETRY, |(_, pause)| (pause * 2).min(LAST_RETRY));
        self.retry = Some((Instant::now(), pause));
        let failed =
            format!("the snapshot of {} has failed, and is tried again: {failure}", self.table.sql_name);
        let reason = [&self.progress.changes[..], &[failed]].concat().join("; ");
        let condition = if self.follows_from.is_some() { Condition::Stale } else { Condition::Failed };
        context.emitter.condition(&self.stream, condition, &reason)
    }
}
