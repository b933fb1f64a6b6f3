//! Delivers one stream to a sequence of destination processes.

use super::batch_cursor::BatchCursor;
use super::catalog::DEDUPLICATES;
use super::change_records::WrappedColumns;
use super::columns::Columns;
use super::copy::{Greeting, LOST_CHANGES};
use super::feed::FeedEnd;
use super::payload::Scratch;
use super::pending_states::Offsets;
use super::reader::{Shards, SinkReader};
use super::schema::Schema;
use super::schema_throttle::{FIRST_SAMPLE_RECORDS, SchemaThrottle};
use super::session::session;
use super::stream_context::{StreamContext, columns_key};
use super::time_order::TimeOrder;
use super::waits::Wait;
use crate::run::{Failure, Run};
use crate::source_schemas::{are_wrapped, hint_subject};
use crate::task_log::Level;
use hstream_records::tailer::{BULK_READ_LIMITS, SAMPLE_READ_LIMITS, TailEvent, Tailer};
use hstream_store::{LogStore, ReadLimits};
use hstream_task::Activity;
use hstreamdb_proto::change::payload::Input;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Time to wait for more records when sampling for the schema.
const SAMPLE_LINGER: Duration = Duration::from_secs(1);
/// Maximum duration of the sampling before a program starts.
const MAX_SAMPLE_TIME: Duration = Duration::from_secs(10);
/// The first and the longest pause before an idle sink tries again to reach its table.
const FIRST_WATCH_PAUSE: Duration = Duration::from_secs(1);
const MAX_WATCH_PAUSE: Duration = Duration::from_secs(300);

impl StreamContext {
    /// Delivers the stream until the run is stopped. Only the records for the destination are read through `log`.
    ///
    /// # Errors
    /// Delivery cannot continue. The offsets confirmed so far are kept.
    pub async fn deliver(&self, log: &Arc<dyn LogStore>) -> Result<(), Failure> {
        let mut schema = Schema::new(&self.run.settings.schema, self.primary_key(), self.columns().await?);
        schema.configure(&self.run.settings);
        if self.run.settings.view.is_some() {
            schema.expect_changes(self.sources().map_or(&[], |sources| &sources.definition.view_columns));
        }
        if self.extension().changes {
            schema.accept_change_records(self.wrapped_columns().await?);
        }
        self.update_declaration(&mut schema)?;
        let mut throttle = SchemaThrottle::default();
        let mut is_replaced = false;
        let mut must_watch = self.watches_destination() && !self.has_confirmed_nothing();
        let mut watch_pause = FIRST_WATCH_PAUSE;
        loop {
            let is_watch_optional =
                must_watch && !self.run.settings.keep_position && self.run.settings.view.is_none();
            self.suggest_key().await;
            let replacement = if is_replaced { None } else { self.replacement().await? };
            self.check_copy().await?;
            // A process takes 100 MB, so start it only when there are records to send, or a table to watch.
            if !std::mem::take(&mut must_watch) && replacement.is_none() && !self.mirrors_view() {
                let mut shards = self.shards(log, BULK_READ_LIMITS)?;
                self.waits(Some(Wait::NoRecords(None)));
                tokio::select! {
                    ready = shards.ready() => ready.map_err(|error| self.unreadable(error))?,
                    () = self.stop.cancelled() => return Ok(()),
                }
                self.waits(None);
                self.check_copy().await?;
            }
            self.update_declaration(&mut schema)?;
            match replacement {
                // A new column would restart the process, and so the replacement.
                Some(replacement) => self.learn_all(&mut schema, replacement.records).await?,
                None if schema.is_unknown() => self.learn(&mut schema, FIRST_SAMPLE_RECORDS, 0).await?,
                None => {}
            }
            // This follows the sampling, whose records may be newer than the declaration that it began with.
            if schema.wrapped().is_some() {
                schema.prefer(&self.source_properties().await?);
            }
            if self.stop.is_cancelled() {
                return Ok(());
            }
            let blank = schema.blank();
            let shards = self.shards(log, BULK_READ_LIMITS)?;
            let start = self.confirmed.pending_states().offsets().clone();
            let end = match session(self, blank.as_ref().unwrap_or(&schema), shards, replacement).await {
                Err(failure) if is_watch_optional => {
                    self.tolerate_while_idle(failure, &start, watch_pause).await?;
                    (must_watch, watch_pause) = (true, MAX_WATCH_PAUSE.min(watch_pause * 2));
                    continue;
                }
                end => end?,
            };
            // Such a process ends with its last row, even if the view has none to confirm.
            is_replaced |= end == FeedEnd::Rotated && replacement.is_some_and(|one| one.by_generation);
            match end {
                FeedEnd::Stopped => return Ok(()),
                FeedEnd::Unfinished(reached) => self.until_appended(&reached).await?,
                FeedEnd::Rotated if *self.greeting.borrow() == Greeting::Moved => must_watch = true,
                FeedEnd::Rotated | FeedEnd::Refused => {
                    let text = format!(
                        "stream {:?}: the input of the program has ended, another one goes on",
                        self.stream.name
                    );
                    self.run.log.line(Level::INFO, &text);
                }
                FeedEnd::Undeclared(_) if schema.is_of_declared_stream() => {
                    let text = format!("the declared columns of stream {:?} have changed", self.stream.name);
                    self.run.log.line(Level::INFO, &text);
                }
                FeedEnd::Undeclared(repeated) => {
                    let (pause, sample) = throttle.grow(Instant::now());
                    let text =
                        format!("stream {:?} has new fields or types: the schema grows", self.stream.name);
                    self.run.log.line(Level::INFO, &text);
                    tokio::select! {
                        () = sleep(pause) => {}
                        () = self.stop.cancelled() => return Ok(()),
                    }
                    self.learn(&mut schema, sample, repeated).await?;
                }
            }
        }
    }

    /// Returns `failure` if the stream has records after `start`. Otherwise warns, and waits up to `pause` for a
    /// record.
    async fn tolerate_while_idle(
        &self,
        failure: Failure,
        start: &Offsets,
        pause: Duration,
    ) -> Result<(), Failure> {
        let mut shards = self.shards_after(start, &self.run.records, SAMPLE_READ_LIMITS)?;
        if self.run.claim.lost().is_cancelled() || !matches!(shards.try_next().await, Ok(None)) {
            return Err(failure);
        }
        let text =
            format!("table {} cannot be checked while the sink is idle: {failure}", self.exported_name());
        self.run.log.line(Level::WARN, &text);
        self.run.progress.warn(&self.watch_subject(), text);
        self.waits(Some(Wait::NoRecords(None)));
        tokio::select! {
            ready = shards.ready() => ready.map_err(|error| self.unreadable(error))?,
            () = sleep(pause) => {}
            () = self.stop.cancelled() => {}
        }
        self.waits(None);
        Ok(())
    }

    /// Finds out whether the table is the copy of a captured one, and reports it if the stream has lost its start.
    async fn check_copy(&self) -> Result<(), Failure> {
        let keeps_rows = self.keeps_table() || self.writes_files();
        if self.is_copy() || !keeps_rows || self.run.settings.input == Input::Rows {
            return Ok(());
        }
        self.is_copy.store(are_wrapped(&self.source_properties().await?), Ordering::Relaxed);
        if self.is_copy() && self.lacks_start()? { self.mark_stale(LOST_CHANGES).await } else { Ok(()) }
    }

    /// Waits for a record after those that the last process got.
    async fn until_appended(&self, reached: &Offsets) -> Result<(), Failure> {
        let mut shards = self.shards_after(reached, &self.run.records, SAMPLE_READ_LIMITS)?;
        self.run
            .progress
            .waits(Some(("the rest of a snapshot or a transaction has not arrived".to_owned(), None)));
        let ready = self.stop.run_until_cancelled(shards.ready()).await;
        ready.unwrap_or(Ok(())).map_err(|error| self.unreadable(error))
    }

    /// Returns whether the source now declares other columns for its wrapped records.
    ///
    /// # Errors
    /// The store fails.
    pub async fn is_redeclared(&self, schema: &Schema) -> Result<bool, Failure> {
        let Some(used) = schema.wrapped() else { return Ok(false) };
        let mut current = used.clone();
        current.declare(&self.source_properties().await?);
        Ok(current != *used)
    }

    /// Updates the hint about the source's key. The status shows its last note, so the hint comes first and hides no
    /// other.
    async fn suggest_key(&self) {
        let Some(sources) = self.sources() else { return };
        let hint = sources.key_hint(&self.stream.name).await;
        let subject = hint_subject(&self.stream.name);
        self.run.progress.begin(Activity::Running, |status| {
            status.notes.retain(|note| !note.starts_with(&subject));
            status.notes.splice(..0, hint);
        });
    }

    /// Applies the current declaration. A sink that has inferred the columns of a stream keeps them, as its table does.
    fn update_declaration(&self, schema: &mut Schema) -> Result<(), Failure> {
        if schema.learned().is_some_and(|columns| columns.len() == 0 || self.run.settings.view.is_some()) {
            schema.follow(self.declared()?);
        }
        if schema.is_unknown() { Ok(()) } else { schema.settle().map_err(Failure::lasting) }
    }

    /// Returns the primary key if the destination can deduplicate, and otherwise an empty one.
    pub fn primary_key(&self) -> &[String] {
        let Run { settings, sync_modes, log, .. } = &*self.run;
        if settings.primary_key.is_empty() || sync_modes.iter().any(|mode| mode == DEDUPLICATES) {
            return &settings.primary_key;
        }
        log.line(
            Level::WARN,
            "the destination cannot replace records by their primary key: each of them is kept",
        );
        &[]
    }

    /// Opens the shards after the confirmed offsets.
    fn shards(&self, log: &Arc<dyn LogStore>, limits: ReadLimits) -> Result<SinkReader, Failure> {
        let offsets = self.confirmed.pending_states().offsets().clone();
        self.shards_after(&offsets, log, limits)
    }

    fn shards_after(
        &self,
        offsets: &Offsets,
        log: &Arc<dyn LogStore>,
        limits: ReadLimits,
    ) -> Result<SinkReader, Failure> {
        let shards =
            self.stream.shards.iter().map(|shard| (shard.id, offsets.get(&shard.id).map(|at| at.next())));
        let opened = match self.is_copy() && self.keeps_table() && shards.len() > 1 {
            true => TimeOrder::open(log.clone(), shards, limits).map(Shards::ByTime),
            false => Tailer::open(log.clone(), shards, limits).map(Shards::InTurn),
        };
        opened.map(SinkReader::new).map_err(|error| self.unreadable(error))
    }

    fn wrapped_columns_key(&self) -> String {
        format!("wrapped-columns/{}", self.stream.name)
    }

    /// Like [`StreamContext::columns`], for the columns inside wrapped records.
    async fn wrapped_columns(&self) -> Result<WrappedColumns, Failure> {
        let stored = self.run.saved.get(&self.wrapped_columns_key()).await?;
        Ok(stored.and_then(|stored| serde_json::from_slice(&stored).ok()).unwrap_or_default())
    }

    /// The key that releases before 0.6 Joins wrote.
    fn untyped_columns_key(&self) -> String {
        format!("columns/{}", self.stream.name)
    }

    /// Loads the columns that earlier runs inferred. Unreadable columns are inferred again.
    async fn columns(&self) -> Result<Columns, Failure> {
        let columns = match self.run.saved.get(&columns_key(&self.stream.name)).await? {
            Some(stored) => Columns::decode(&stored),
            None => {
                let stored = self.run.saved.get(&self.untyped_columns_key()).await?;
                stored.and_then(|stored| Columns::decode_untyped(&stored))
            }
        };
        Ok(columns.unwrap_or_default())
    }

    /// Finishes inference, and stores its result.
    async fn settle(&self, schema: &mut Schema) -> Result<(), Failure> {
        schema.settle().map_err(Failure::lasting)?;
        let Some(columns) = schema.learned() else { return Ok(()) };
        let unwritable = |error: serde_json::Error| Failure::passing(error.to_string());
        let typed = (columns_key(&self.stream.name), columns.encode().map_err(unwritable)?.into());
        let mut changes = vec![typed];
        if let Some(wrapped) = schema.wrapped() {
            changes
                .push((self.wrapped_columns_key(), serde_json::to_vec(wrapped).map_err(unwritable)?.into()));
        }
        Ok(self.run.saved.put(changes).await?)
    }

    /// Infers the schema from the first `records` records of a feed, which it has written or is about to write.
    async fn learn_all(&self, schema: &mut Schema, mut records: u64) -> Result<(), Failure> {
        let mut shards = self.shards(&self.run.records, BULK_READ_LIMITS)?;
        let reading = self.reading();
        let mut scratch = Scratch::default();
        while records > 0 && !self.stop.is_cancelled() {
            match shards.try_next().await.map_err(|error| self.unreadable(error))? {
                None => tokio::select! {
                    ready = shards.ready() => ready.map_err(|error| self.unreadable(error))?,
                    () = self.stop.cancelled() => {}
                },
                // The feed reports a gap or a corrupt batch later.
                Some(TailEvent::Missing { .. }) => break,
                Some(TailEvent::Batch { shard, batch, skip }) => {
                    records = records.saturating_sub(batch.records.into());
                    let Ok(mut batch) = BatchCursor::open(shard, batch, skip).await else { continue };
                    while let Some((_, record)) = batch.next() {
                        schema.learn(reading.read(record, &mut scratch));
                        batch.pass();
                    }
                    tokio::task::yield_now().await;
                }
            }
        }
        self.settle(schema).await
    }

    /// Infers the schema from the `repeated` records that the last process has rolled back, and up to `sample` later
    /// ones. Waits only briefly for new records.
    async fn learn(&self, schema: &mut Schema, sample: usize, repeated: usize) -> Result<(), Failure> {
        let sample = sample.saturating_add(repeated);
        if schema.learned().is_some() {
            schema.prefer(&self.source_properties().await?);
        }
        let mut shards = self.shards(&self.run.records, SAMPLE_READ_LIMITS)?;
        let began = Instant::now();
        let mut records = 0;
        let reading = self.reading();
        let mut scratch = Scratch::default();
        while records < sample
            && (records <= repeated || began.elapsed() < MAX_SAMPLE_TIME)
            && !self.stop.is_cancelled()
        {
            let found = match shards.try_next().await.map_err(|error| self.unreadable(error))? {
                Some(found) => found,
                None => match timeout_at(began + SAMPLE_LINGER, shards.ready()).await {
                    Ok(ready) => {
                        ready.map_err(|error| self.unreadable(error))?;
                        continue;
                    }
                    Err(_) => break,
                },
            };
            let TailEvent::Batch { shard, batch, skip } = found else { continue };
            // The feed reports the corrupt batch later.
            let Ok(mut batch) = BatchCursor::open(shard, batch, skip).await else { continue };
            while records < sample
                && let Some((_, record)) = batch.next()
            {
                schema.learn(reading.read(record, &mut scratch));
                batch.pass();
                records += 1;
            }
            tokio::task::yield_now().await;
        }
        self.settle(schema).await
    }
}
