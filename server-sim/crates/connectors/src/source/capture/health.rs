//! Changes the conditions of tables, and shows them in the connector's status.

use super::Capture;
use super::condition::Condition;
use super::policy::PART_ROWS;
use crate::airbyte::capture::{ReportedState, TableReport};
use crate::task_log::Level;
use hstreamdb_proto::change::TableState;

/// The subjects of the warnings about the snapshot in progress.
const RESTARTED: &str = "restarted snapshot";
const WAITING: &str = "waiting tables";

impl Capture<'_> {
    /// Handles a TABLE message.
    pub(super) fn report(&mut self, report: TableReport) {
        let name = report.stream.to_string();
        let reason = self.run.log.mask(&report.reason.unwrap_or_default());
        match (self.tables.iter().position(|table| table.name == name), report.state) {
            (Some(index), state) => {
                self.update(index, |condition| condition.report(state, &reason));
                if state == ReportedState::Captured(TableState::Copying) {
                    self.interrupt_snapshot(index);
                }
                let table = &mut self.tables[index];
                if table.snapshot.take_if(|_| !table.condition.is_in_snapshot).is_some() {
                    self.end_snapshot_warnings();
                }
            }
            (None, ReportedState::Skipped | ReportedState::Captured(TableState::Failed)) => {
                self.run.progress.warn(&name, format!("table {name} is not captured: {reason}"));
                self.uncaptured.add(report.stream, reason);
            }
            (None, _) => {
                self.run.progress.resolve(&name);
                self.uncaptured.remove(&report.stream);
            }
        }
    }

    pub(super) fn warn_of_restart(&self, index: usize) {
        let mut text = format!(
            "the snapshot of {} was interrupted, and has started again at its first row",
            self.tables[index].name
        );
        if self.policy.resumes_snapshots {
            text += ", because it had no saved part from which it could continue exactly";
        } else if self.run.program.is_included() {
            text +=
                &format!("; set {PART_ROWS:?}, for example to 100000, so that snapshots continue instead");
        }
        self.run.log.line(Level::WARN, &text);
        self.run.progress.warn(RESTARTED, text);
    }

    /// The included sources do not read the database's log while they send the rows of a snapshot.
    pub(super) fn warn_of_waiting_tables(&self, index: usize) {
        let active = self.tables.iter().filter(|table| table.is_captured && !table.condition.has_failed());
        if self.run.program.is_included() && active.count() > 1 {
            let text = format!(
                "the changes of the other tables wait until the snapshot of {} ends; to avoid that, capture a large \
                 table with a separate connector",
                self.tables[index].name
            );
            self.run.progress.warn(WAITING, text);
        }
    }

    pub(super) fn end_snapshot_warnings(&self) {
        self.run.progress.resolve(RESTARTED);
        self.run.progress.resolve(WAITING);
    }

    /// Changes the condition of a table, from the next entry on.
    pub(super) fn update(&mut self, index: usize, change: impl FnOnce(&mut Condition)) {
        let condition = &mut self.tables[index].condition;
        let before = condition.clone();
        change(condition);
        if *condition != before {
            self.announce(index);
        }
    }

    /// Requests an entry for a changed table. The status shows trouble at once, and its end when readers can see that.
    pub(super) fn announce(&mut self, index: usize) {
        let table = &mut self.tables[index];
        (self.is_due, table.changed_in) = (true, Some(self.log.added() + 1));
        if let Some(health) = table.health(self.run).filter(|health| health.state != TableState::InSync) {
            self.run.progress.set_table(health);
        }
    }

    pub(super) fn show_durable_changes(&mut self) {
        let durable = self.log.durable();
        if self.caught_up_in.take_if(|entry| *entry <= durable).is_some() {
            self.run.progress.set_behind(false);
        }
        if std::mem::replace(&mut self.shown_entry, durable) == durable {
            return;
        }
        for table in &mut self.tables {
            if table.changed_in.take_if(|entry| *entry <= durable).is_some() {
                match table.health(self.run) {
                    Some(health) => self.run.progress.set_table(health),
                    None => self.run.progress.remove_table(&table.name),
                }
            }
        }
    }
}
