//! Tracks whether the table of a database sink, or the files of a captured table, have all changes of their stream,
//! and handles rewinds of the database.

use super::offsets;
use super::pending_states::{Offsets, PendingStates};
use super::reports::Target;
use super::stream_context::StreamContext;
use crate::run::Failure;
use crate::task_log::Level;
use hstream_store::FIRST_LSN;
use hstream_task::{TableHealth, TableState};
use hstreamdb_proto::change::payload::Input;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The reason for a table whose stream has lost captured changes.
pub(super) const LOST_CHANGES: &str = "records were removed from its stream before the sink read them; reset the table in the \
    source to take a new snapshot";

/// The position that a destination stores with its rows.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KeptPosition {
    pub generation: u64,
    pub offsets: Offsets,
}

/// The progress of the messages with which a destination starts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Greeting {
    #[default]
    Pending,
    Complete,
    /// The destination has another position, from which the next process continues.
    Moved,
}

/// The progress of a snapshot or truncation, after which no earlier defect matters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Renewal {
    #[default]
    None,
    Begun,
    /// The state with this number covers its end.
    Sent(u64),
}

impl StreamContext {
    /// Shows the state of the table in the status.
    pub fn report_table(&self) {
        match self.table_health() {
            Some(health) => self.run.progress.set_table(health),
            None => self.run.progress.remove_table(&self.exported_name().name),
        }
    }

    /// Returns `None` unless the destination keeps a table, or its files lack changes.
    pub fn table_health(&self) -> Option<TableHealth> {
        let renewal = *self.renewal.lock();
        let (state, reason) = match (renewal, self.generation().defect) {
            (Renewal::None, None) => (TableState::InSync, String::new()),
            (Renewal::None, Some(defect)) => (TableState::Stale, defect),
            _ => (TableState::Copying, "a snapshot is being written".to_owned()),
        };
        let table = self.exported_name().name;
        let stream = self.stream.name.clone();
        let is_shown = self.keeps_table() || (self.writes_files() && self.generation().defect.is_some());
        is_shown.then_some(TableHealth { table, stream, state, reason })
    }

    /// Warns of a truncate record, unless the stream is known to have changes.
    pub fn report_truncation(&self) {
        let settings = &self.run.settings;
        let name = &self.stream.name;
        if self.keeps_table() && !self.is_copy() && settings.view.is_none() && settings.input == Input::Auto {
            let text = format!(
                "stream {name:?} has a truncate record, with which any producer can empty the table; set \"input\" to \
                 \"rows\" to store such records as rows, or to \"changes\" if they are intended"
            );
            self.run.log.line(Level::WARN, &text);
            self.run.progress.warn(&format!("truncation of {name}"), text);
        }
    }

    pub fn begin_renewal(&self) {
        *self.renewal.lock() = Renewal::Begun;
        self.report_table();
    }

    pub fn end_renewal(&self) {
        let (state, mut renewal) = (self.confirmed.pending_states().next_number(), self.renewal.lock());
        if *renewal == Renewal::Begun {
            *renewal = Renewal::Sent(state);
        }
    }

    /// Records the consequences of the confirmation of a state.
    ///
    /// # Errors
    /// The store fails.
    pub async fn committed(&self, state: u64) -> Result<(), Failure> {
        let is_renewed = {
            let mut renewal = self.renewal.lock();
            let is_covered = matches!(*renewal, Renewal::Sent(last) if last <= state);
            *renewal = if is_covered { Renewal::None } else { *renewal };
            is_covered
        };
        self.change_generation(|generation| {
            generation.has_position = self.run.settings.keep_position;
            generation.is_copying = *self.renewal.lock() != Renewal::None;
            generation.defect.take_if(|_| is_renewed);
        })
        .await?;
        if is_renewed {
            self.report_table();
        }
        Ok(())
    }

    /// Marks the table as stale until a reset, a snapshot or a truncation.
    ///
    /// # Errors
    /// The store fails.
    pub async fn mark_stale(&self, reason: &str) -> Result<(), Failure> {
        *self.renewal.lock() = Renewal::None;
        self.change_generation(|generation| generation.defect = Some(reason.to_owned())).await?;
        self.run.log.line(Level::WARN, &format!("table {}: {reason}", self.exported_name()));
        self.report_table();
        Ok(())
    }

    /// Returns whether a shard that the sink has not begun lacks its first records.
    ///
    /// # Errors
    /// The stream was deleted.
    pub fn lacks_start(&self) -> Result<bool, Failure> {
        let offsets = self.confirmed.pending_states().offsets().clone();
        for shard in self.stream.shards.iter().filter(|shard| !offsets.contains_key(&shard.id)) {
            if self.run.records.trim_point(shard.id).map_err(|error| self.unreadable(error))? > FIRST_LSN {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a process would notice that the database has lost rows.
    pub fn watches_destination(&self) -> bool {
        let generation = self.generation();
        generation.has_position || generation.timeline.is_some()
    }

    /// The subject of the warning that an idle sink cannot reach its table.
    pub fn watch_subject(&self) -> String {
        format!("check of {}", self.stream.name)
    }

    /// Handles the destination's report of its table.
    ///
    /// # Errors
    /// The next run replaces the rows, the sink may not do so, or the store fails.
    pub async fn writes_to(&self, mut target: Target) -> Result<(), Failure> {
        self.run.progress.resolve(&self.watch_subject());
        let known = self.generation();
        let keeps_position = self.run.settings.keep_position;
        // Nothing identifies a filled SQLite table of the user.
        if target.id.as_deref() == Some("") && known.target.is_some() {
            target.id.clone_from(&known.target);
        }
        let has_failed_over =
            known.timeline.as_ref().zip(target.timeline.as_ref()).is_some_and(|(old, new)| old != new);
        if self.has_confirmed_nothing() {
            self.take_table(target.is_empty == Some(false)).await?;
        } else if known.target.is_some() && known.target != target.id {
            let name = self.exported_name().name;
            self.lost_rows(&format!("the table for {name:?} was dropped or replaced"), "").await?;
        } else if has_failed_over && !(keeps_position && known.has_position) {
            let advice = ", and set \"keep_position\" to recover from failovers";
            self.lost_rows("the database has failed over or was restored", advice).await?;
        }
        self.change_generation(|generation| {
            generation.target = target.id;
            generation.timeline = target.timeline.or(known.timeline);
        })
        .await?;
        if !keeps_position {
            self.greeting.send_replace(Greeting::Complete);
        }
        Ok(())
    }

    /// Continues from the `state` that the destination has stored. No record has been sent to this process.
    ///
    /// # Errors
    /// The next run replaces the rows, or the store fails.
    pub async fn resume_from(&self, state: &Value) -> Result<(), Failure> {
        if !self.run.settings.keep_position || *self.greeting.borrow() != Greeting::Pending {
            return Ok(());
        }
        let generation = self.generation();
        let kept =
            KeptPosition::deserialize(&state["stream"]["stream_state"]["position"]).ok().filter(|kept| {
                kept.generation == generation.id()
                    && kept.offsets.keys().all(|id| self.stream.shard(*id).is_some())
            });
        let known = self.confirmed.pending_states().offsets().clone();
        let mut greeting = Greeting::Complete;
        match kept {
            Some(kept) if kept.offsets != known => {
                let text =
                    format!("stream {:?} continues at the position that the database has", self.stream.name);
                self.run.log.line(Level::INFO, &text);
                self.run.saved.put_with_retry(offsets::change(&self.stream.name, &kept.offsets)).await?;
                *self.confirmed.pending_states() = PendingStates::new(self.run.number, kept.offsets);
                greeting = Greeting::Moved;
            }
            None if generation.has_position && !known.is_empty() => {
                self.lost_rows("the database no longer has the position of this sink", "").await?;
            }
            _ => {}
        }
        self.greeting.send_replace(greeting);
        Ok(())
    }

    async fn lost_rows(&self, cause: &str, advice: &str) -> Result<(), Failure> {
        if self.mirrors_view() {
            return Err(self.replace_rows(cause).await);
        }
        let text =
            format!("{cause}, so it may lack earlier records; reset the sink to send them again{advice}");
        if !self.keeps_table() {
            self.run.progress.note(text.as_str());
        }
        self.mark_stale(&text).await
    }
}
