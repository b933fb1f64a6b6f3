//! Keeps the table of a view's sink equal to the view: replaces its rows, and notices when that is necessary again.
//!
//! A feed begins with the view's rows. The destination gets no state before the last of them, so it commits them
//! together with the removal of the old rows.

use super::generations::Generation;
use super::stream_context::StreamContext;
use crate::run::Failure;
use crate::task_log::Level;
use hstream_store::Backoff;
use std::time::Duration;
use tokio::time::sleep;

/// Delays between the questions whether a feed has written the view's rows.
const POLL: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// The replacement of all rows with which a process begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Replacement {
    /// The number of records that it still needs.
    pub records: u64,
    /// Whether Airbyte's generations remove the old rows at the end of the input. Otherwise a truncate record does.
    pub by_generation: bool,
}

impl StreamContext {
    pub fn has_confirmed_nothing(&self) -> bool {
        self.confirmed.pending_states().offsets().is_empty()
    }

    /// Whether the sink repairs its table without a user's request.
    pub fn mirrors_view(&self) -> bool {
        self.run.settings.view.is_some() && self.keeps_table() && !self.run.settings.primary_key.is_empty()
    }

    /// Returns the replacement that the next process must make, once the feed has written the view's rows. Returns
    /// `None` if there is none, or if the run stops.
    ///
    /// # Errors
    /// The first records of the feed have expired, or the store fails.
    pub async fn replacement(&self) -> Result<Option<Replacement>, Failure> {
        let Some(sources) = self.sources().filter(|_| self.run.settings.view.is_some()) else {
            return Ok(None);
        };
        if !self.has_confirmed_nothing() {
            return Ok(None);
        }
        if self.lacks_start()? {
            self.missed_changes().await?;
        }
        let by_generation = !sources.definition.takes_truncation();
        let is_reset = self.generation().resets > 0 && !(by_generation && self.primary_key().is_empty());
        if !(self.mirrors_view() || is_reset)
            || self.generation().has_gap
            || self.run.settings.keep_deleted_rows
        {
            return Ok(None);
        }
        let mut polls = 0;
        loop {
            if let Some(records) = sources.context.initial_rows(&self.stream.name).await {
                return Ok(Some(Replacement { records, by_generation }));
            }
            polls += 1;
            tokio::select! {
                () = sleep(POLL.delay_after(polls)) => {}
                () = self.stop.cancelled() => return Ok(None),
            }
        }
    }

    /// Handles the loss of some of a view's changes.
    ///
    /// # Errors
    /// The next run replaces the rows, or the store fails.
    pub async fn missed_changes(&self) -> Result<(), Failure> {
        if self.mirrors_view() {
            return Err(self
                .replace_rows("changes of the view were removed before they were exported")
                .await);
        }
        self.change_generation(|generation| generation.has_gap = true).await
    }

    /// Checks that a new sink of a view may replace the rows of its table.
    ///
    /// # Errors
    /// The setting `replace_rows` forbids that, or the store fails.
    pub async fn take_table(&self, has_rows: bool) -> Result<(), Failure> {
        let generation = self.generation();
        let name = self.exported_name().name;
        if !self.mirrors_view()
            || self.run.settings.keep_deleted_rows
            || generation.owns_rows
            || generation.resets > 0
        {
            return Ok(());
        }
        if has_rows && !self.run.settings.replace_rows {
            return Err(Failure::lasting(format!(
                "the table for {name:?} has rows, and \"replace_rows\" is false; choose another \"table\", empty this one, or \
                 reset the sink to replace them"
            )));
        }
        if has_rows && !self.sources().is_some_and(|sources| sources.definition.has_setting("replace_rows")) {
            let text = format!(
                "the table for {name:?} had rows, which those of the view replace; with \"replace_rows\" set to false, a new sink \
                 refuses that"
            );
            self.run.log.line(Level::WARN, &text);
            self.run.progress.note(text);
        }
        self.change_generation(|generation| generation.owns_rows = true).await
    }

    /// Requests a reset, and returns the failure that ends this run.
    pub async fn replace_rows(&self, why: &str) -> Failure {
        let requested = self.change_generation(|generation| generation.is_reset_due = true).await;
        requested
            .err()
            .unwrap_or_else(|| Failure::passing(format!("{why}, so the next run exports all rows again")))
    }

    /// Stores the generation, if `change` alters it.
    pub async fn change_generation(&self, change: impl FnOnce(&mut Generation)) -> Result<(), Failure> {
        let _turn = self.generation_turn.lock().await;
        let mut generation = self.generation();
        change(&mut generation);
        if generation == *self.generation.lock() {
            return Ok(());
        }
        generation.save(&self.run.saved, &self.stream.name).await?;
        *self.generation.lock() = generation;
        Ok(())
    }
}
