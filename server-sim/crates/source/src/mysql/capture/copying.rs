//! Places the snapshot of a table among the transactions.
//!
//! The rows are sent once the log has been followed up to their read view, so that they agree with the other tables.
//! Each table has its own view, so that the server keeps old row versions only for the time of one table.

use super::Capture;
use crate::{
    condition::Condition,
    lookout::Lookout,
    mysql::{
        binlog::Interruption,
        identity::Identity,
        key_order, locks,
        session::Session,
        snapshot::{self, Obstacle, ReadView},
        table::{Cause, Table, TableState},
        transaction::Step,
    },
    parts::Undivided,
    quiet::GAVE_WAY,
};
use hstream_airbyte::failure::{Failure, FailureKind};
use std::time::{Duration, Instant};

/// The pause after a failed attempt doubles from the first to the second. Writers that have queued behind it run
/// meanwhile.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(60);
/// A run that ends with the log fails after this many attempts.
const MAX_ATTEMPTS: u32 = 5;

impl Capture<'_> {
    /// Makes one attempt at the next snapshot that is due.
    pub(super) async fn take_snapshot(&mut self) -> Result<(), Interruption> {
        let config = self.origin.config;
        if config.takes_snapshots || !config.selection.omitted.is_empty() {
            // A read view holds up migrations, so it must not wait for a backlog. That may also rename omitted columns.
            self.catch_up().await?;
        }
        let Some(index) = self.roster.next_snapshot(config) else { return Ok(()) };
        let mut session = self.origin.session().await?;
        let mut next = None;
        let mut view =
            snapshot::begin(&mut session, &self.roster.entries[index].name, &self.position, config).await?;
        let mut lookout = None;
        if let Some(open) = view.as_ref().ok().filter(|_| config.takes_snapshots) {
            lookout = Some(locks::watch(config, &session, &self.roster.entries[index].name));
            while let Some(step) = self.receive_before(&open.position).await? {
                if let (Step::Transaction(transaction), Some(reader)) = (&step, &self.reader) {
                    let is_in_view = open.position.is_after(
                        &self.origin.server,
                        &reader.binlog.location,
                        transaction.gtid.as_ref(),
                    );
                    // Describing a table could wait for a further migration, which waits for the view.
                    if !is_in_view || transaction.changes.alters_tables() {
                        if is_in_view {
                            view = Err(Obstacle::Busy("a migration is running".to_owned()));
                        }
                        next = Some(step);
                        break;
                    }
                }
                self.accept(step).await?;
            }
        }
        match view {
            Ok(view) => {
                let copied = self.copy(index, view, &mut session).await;
                match (copied, lookout.take().is_some_and(Lookout::end)) {
                    (Err(failure), true) if failure.kind == FailureKind::Transient => self.give_way(index)?,
                    (copied, _) => copied.and_then(|()| self.quiet.clear())?,
                }
            }
            Err(obstacle) => self.postpone(index, obstacle)?,
        }
        drop(lookout);
        session.close().await;
        if let Some(step) = next {
            self.accept(step).await?;
            self.close_finite_reader();
        }
        Ok(self.refresh_if_due().await?)
    }

    async fn copy(&mut self, index: usize, view: ReadView, session: &mut Session) -> Result<(), Failure> {
        let config = self.origin.config;
        let entry = &mut self.roster.entries[index];
        let stream = config.stream(&entry.name);
        let definition = &view.description.definition;
        entry.require_key(&definition.key)?;
        config.track_omissions(&entry.name, definition, false);
        let mut state = TableState::described(&entry.name, &view.description, config);
        match &entry.table {
            // The reader skips nothing: the snapshot lacks a row that was inserted and deleted just before it.
            Some(Table { state: old, .. }) => {
                state.identity = old.identity.after(&old.definition, &[], definition)
            }
            None => {
                state.identity = Identity::new(format!("{}-{:x}", self.timeline.id, view.end), definition);
                state.snapshot = Some(view.position);
            }
        }
        let mut table = Table::new(&entry.name, state, &self.origin).await?;
        let mut parts = None;
        let mut warning = None;
        if let Some(rows) = config.policy.part_rows.filter(|_| config.takes_snapshots) {
            match key_order::parts(session, &entry.name, &table, rows, &self.emitter).await? {
                Ok(divided) => parts = Some((divided, self.state())),
                Err(cause) => warning = Some(Undivided::warn(&stream, &cause)?),
            }
        }
        let entry = &mut self.roster.entries[index];
        if let Some((Table { state: old, .. }, (parts, _))) = entry.table.take().zip(parts.as_ref())
            && old.bookmark.as_ref().is_some_and(|at| !old.is_outdated && parts.can_continue(at))
        {
            // The rest of the snapshot does not repair the rows that are already copied.
            (table.state.bookmark, table.state.stale) = (old.bookmark, old.stale);
        }
        let table = entry.table.insert(table);
        table.announce(config, &mut self.emitter)?;
        if config.takes_snapshots {
            snapshot::copy(session, &entry.name, table, parts, &mut self.emitter).await?;
            table.state.bookmark = None;
            drop(warning);
        } else if entry.has_lost_changes {
            let change = format!("the changes of {} were not captured for a while", entry.name);
            table.mark_stale(Cause::Unlogged, change, config, &mut self.emitter)?;
        } else {
            self.emitter.condition(&stream, Condition::InSync, "")?;
        }
        (entry.current, entry.observer, entry.postponed) = (Some(view.description), None, None);
        self.roster.link(&self.origin, &mut self.emitter)?;
        self.roster.warn(&self.origin)?;
        if config.takes_snapshots {
            self.emitter.end_snapshot(&stream, view.end)?;
        }
        self.save()
    }

    /// Keeps a snapshot due whose session the lookout has ended. The table's changes continue meanwhile.
    fn give_way(&mut self, index: usize) -> Result<(), Failure> {
        let entry = &mut self.roster.entries[index];
        if let Some(Table { state, .. }) = &mut entry.table {
            state.is_outdated |= state.bookmark.is_none();
        }
        self.emitter.condition(&self.origin.config.stream(&entry.name), Condition::Copying, GAVE_WAY)?;
        self.quiet.begin()?;
        self.save()
    }

    /// Lets the other tables continue until the next attempt.
    fn postpone(&mut self, index: usize, obstacle: Obstacle) -> Result<(), Failure> {
        let config = self.origin.config;
        let entry = &mut self.roster.entries[index];
        let attempts = entry.postponed.map_or(0, |(_, attempts)| attempts);
        let pause = MIN_PAUSE.saturating_mul(2_u32.saturating_pow(attempts)).min(MAX_PAUSE);
        entry.postponed = Some((Instant::now() + pause, attempts.saturating_add(1)));
        let cause = match obstacle {
            Obstacle::Busy(cause) => cause,
            // The log may still have changes from before the statement that is the cause.
            Obstacle::Unfit(unfit) if entry.table.is_some() && attempts == 0 => unfit.failure.message,
            Obstacle::Unfit(unfit) => {
                entry.set_aside(&unfit, config, &mut self.emitter)?;
                self.refresh_within(pause);
                return self.save();
            }
        };
        let reason = format!("the snapshot of {} cannot start yet: {cause}", entry.name);
        if self.confirmed.is_none() && attempts + 1 >= MAX_ATTEMPTS {
            return Err(Failure::transient(reason));
        }
        self.emitter.condition(&config.stream(&entry.name), Condition::Copying, &reason)
    }
}
