//! Reads the binlog one transaction at a time, and moves the position.

use super::{Capture, is_due};
use crate::mysql::{
    apply::Commit,
    binlog::{Binlog, Interruption},
    position::{Location, Position},
    transaction::{Outcome, Step, Transaction, Transactions},
};
use hstream_airbyte::{failure::Failure, output};
use std::time::Duration;

/// Shortest interval between states while captured tables change, and while only others do.
const STATE_INTERVAL: Duration = Duration::from_millis(400);
const QUIET_STATE_INTERVAL: Duration = Duration::from_secs(3);
/// The statements of one migration share a look for new tables.
const REFRESH_DELAY: Duration = Duration::from_millis(400);

impl Capture<'_> {
    /// Handles the next step of a log that does not end.
    pub(super) async fn follow(&mut self) -> Result<(), Interruption> {
        let step = self.receive().await?;
        self.accept(step).await?;
        Ok(self.refresh_if_due().await?)
    }

    /// Emits the changes up to the current end of the log.
    pub(super) async fn catch_up(&mut self) -> Result<(), Interruption> {
        let end = self.origin.end_of_log().await?;
        while let Some(step) = self.receive_before(&end).await? {
            self.accept(step).await?;
            self.refresh_if_due().await?;
        }
        Ok(())
    }

    pub(super) async fn refresh_if_due(&mut self) -> Result<(), Failure> {
        if is_due(self.refresh_at) { self.refresh().await } else { Ok(()) }
    }

    /// Returns the next step, or `None` once the reader has reached `end`.
    pub(super) async fn receive_before(&mut self, end: &Position) -> Result<Option<Step>, Interruption> {
        if self.timeline.reached < end.location.number() {
            match self.receive().await? {
                Step::End if self.position.includes(end) => {}
                step => return Ok(Some(step)),
            }
        }
        self.close_finite_reader();
        Ok(None)
    }

    /// A request that ends with the log may lack the transactions up to a later end.
    pub(super) fn close_finite_reader(&mut self) {
        self.reader.take_if(|_| self.confirmed.is_none());
    }

    async fn receive(&mut self) -> Result<Step, Interruption> {
        let reader = match &mut self.reader {
            Some(reader) => reader,
            absent => {
                let replica = self.confirmed.as_ref().map(|_| self.origin.config.server_id);
                let binlog = Binlog::after(self.origin.session().await?, &self.position, replica).await?;
                absent.insert(Transactions::new(binlog, self.origin.captured.clone()))
            }
        };
        let step = match reader.next(&mut || self.emitter.flush()).await {
            Ok(Step::End) if self.confirmed.is_some() => Err(stopped()),
            step => step,
        };
        if let Err(Interruption::Failed(_)) = step {
            // After a failover, only the state tells whether the new server has all that was captured.
            self.save_if_moved()?;
        }
        step
    }

    /// Applies the step that was received last.
    pub(super) async fn accept(&mut self, step: Step) -> Result<(), Interruption> {
        let Some(Transactions { binlog, .. }) = &self.reader else { return Err(stopped()) };
        let location = binlog.location.clone();
        let created = binlog.created;
        let mut interval = QUIET_STATE_INTERVAL;
        match step {
            Step::End => return Err(stopped()),
            Step::Idle if created.is_none() => return Ok(()),
            Step::Idle => {}
            Step::Transaction(mut transaction) => {
                if self.apply(&mut transaction, &location).await? {
                    interval = STATE_INTERVAL;
                }
                if let Some(gtid) = &transaction.gtid {
                    self.position.gtids.as_mut().unwrap_or(&mut self.read_gtids).add(gtid);
                }
            }
        }
        if self.position.gtids.is_none() && self.position.location.file != location.file {
            // A change of `gtid_mode` starts a new file.
            self.refresh_within(REFRESH_DELAY);
        }
        if location.number() > self.timeline.reached {
            self.timeline.reached = location.number();
            self.emitter.reach(self.timeline.reached);
            self.save_interval = Some(self.save_interval.map_or(interval, |due| due.min(interval)));
        }
        self.position.server.clone_from(&self.origin.server);
        (self.position.location, self.position.created) = (location, created);
        self.adopt_gtids()?;
        if self.save_interval.is_some_and(|interval| self.saved_at.elapsed() >= interval) {
            self.save_if_moved()?;
        }
        Ok(())
    }

    /// Gives the position GTIDs, once it has reached a place whose GTIDs are known.
    pub(super) fn adopt_gtids(&mut self) -> Result<(), Failure> {
        let reached = self.with_gtids.take_if(|later| self.position.location.has_reached(&later.location));
        let Some(mut gtids) = reached.and_then(|reached| reached.gtids) else { return Ok(()) };
        // The file has a transaction before the server counts it as executed.
        gtids.extend(&self.read_gtids);
        self.position.gtids = Some(gtids);
        output::log("INFO", "the database now has GTIDs, so the position survives a failover")?;
        self.save()
    }

    /// Returns whether the transaction has changed a captured table.
    async fn apply(&mut self, transaction: &mut Transaction, end: &Location) -> Result<bool, Interruption> {
        let Transaction { gtid, changes, outcome, unix_micros } = transaction;
        if changes.alters_tables() {
            self.quiet.note_migration();
            // A migration can end the run, and the changes before it need not repeat.
            self.save_if_moved()?;
            self.refresh_within(Duration::ZERO);
        } else if changes.may_add_tables && self.refresh_at.is_some() {
            self.refresh_within(REFRESH_DELAY);
        }
        for (old, new) in &changes.renames {
            if let Some(index) = self.origin.captured.index(old) {
                self.roster.entries[index].renamed_to = Some(new.clone());
            }
            let [old, new] = [old, new].map(|name| {
                self.origin.captured.index(name).map_or(name, |index| &self.origin.captured.tables[index])
            });
            self.origin.config.selection.omitted.rename_table(old.parts(), new.parts());
        }
        let count = self.roster.entries.len();
        let mut commit = Commit {
            origin: &self.origin,
            roster: &mut self.roster,
            emitter: &mut self.emitter,
            gaps: &mut self.gaps,
            gtid: gtid.as_ref(),
            end,
            may_need_snapshot: false,
        };
        match outcome {
            Outcome::Commit => {}
            Outcome::CommitPrepared(id) if (0..count).any(|table| commit.concerns(table)) => {
                *changes = self.prepared.take(id, &changes.start, &self.origin).await?;
            }
            Outcome::Prepare(id) => {
                self.prepared.insert(id.clone(), std::mem::take(changes));
                return Ok(false);
            }
            Outcome::CommitPrepared(id) | Outcome::RollBackPrepared(id) => {
                self.prepared.remove(id);
                return Ok(false);
            }
            Outcome::Rollback => return Ok(false),
        }
        let has_changes = changes.count > 0 || !changes.effects.is_empty();
        if has_changes {
            commit.apply(changes, *unix_micros).await?;
        }
        if commit.may_need_snapshot {
            self.refresh_within(Duration::ZERO);
        }
        if changes.has_statement_write && !std::mem::replace(&mut self.has_warned_of_statements, true) {
            let warning = format!(
                "the write at {} is logged as a statement, so changes that it makes through triggers, views or functions \
                 are not captured; keep binlog_format at ROW in every session",
                changes.start
            );
            output::warn("binlog_format", &warning)?;
        }
        Ok(has_changes)
    }
}

fn stopped() -> Interruption {
    Failure::transient("the server has stopped sending its binlog").into()
}
