//! The state and status reports of one stream of a sink, shared by its successive processes.

use super::copy::{Greeting, Renewal};
use super::declared::Declared;
use super::generations::{self, Generation};
use super::key_types;
use super::offsets::{self, Confirmed};
use super::payload::Reading;
use super::pending_states::PendingStates;
use super::rejected::error_stream_of;
use super::stream_selection;
use super::waits::{Wait, Waits};
use crate::airbyte::{Extension, StreamName};
use crate::error_stream::ErrorStream;
use crate::fencing::Fencing;
use crate::process::TaskFolder;
use crate::run::{Failure, Run};
use crate::source_schemas::SourceSchemas;
use crate::task_log::Level;
use bytes::Bytes;
use hstream_records::{Schema, SchemaKind};
use hstream_store::{Gap, GapKind, Lsn, ShardId, StoreError};
use hstream_streams::stream::Stream;
use hstreamdb_proto::api::RecordId;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// One stream of a run.
#[derive(Debug)]
pub(super) struct StreamContext {
    pub run: Arc<Run>,
    pub stream: Arc<Stream>,
    /// Cancelled to stop this stream gracefully.
    pub stop: CancellationToken,
    /// The directory for the files of its processes.
    pub folder: TaskFolder,
    pub confirmed: Confirmed,
    pub generation: Mutex<Generation>,
    /// Held while the generation is stored.
    pub generation_turn: tokio::sync::Mutex<()>,
    pub greeting: watch::Sender<Greeting>,
    pub renewal: Mutex<Renewal>,
    /// Whether the destination keeps a copy of a table that a source captures.
    pub is_copy: AtomicBool,
    shared: Arc<SinkContext>,
    pub notes: ErrorStream,
    rejected: AtomicU64,
    misfits: AtomicU64,
    /// Records sent since the last state.
    behind_state: AtomicU64,
}

/// The state that all streams of a run share.
#[derive(Debug)]
pub(super) struct SinkContext {
    /// The program's configuration, which any process may update.
    config: Mutex<Bytes>,
    waits: Waits,
    fencing: Arc<Fencing>,
    sources: Option<SourceSchemas>,
    extension: Extension,
}

impl SinkContext {
    pub fn new(run: &Run, fencing: Arc<Fencing>, sources: Option<SourceSchemas>) -> Arc<SinkContext> {
        let config = Mutex::new(run.config.clone());
        let extension =
            sources.as_ref().map(|sources| sources.definition.extension.clone()).unwrap_or_default();
        Arc::new(SinkContext { config, waits: Waits::default(), fencing, sources, extension })
    }
}

impl StreamContext {
    /// Opens the stream `name` at the offsets that earlier runs confirmed.
    ///
    /// # Errors
    /// The stream does not exist, or the store fails.
    pub async fn open(
        run: Arc<Run>,
        name: &str,
        stop: CancellationToken,
        folder: TaskFolder,
        shared: Arc<SinkContext>,
    ) -> Result<StreamContext, Failure> {
        let of_view = [columns_key(name), key_types::CHECKPOINT.to_owned()];
        let generation = generations::begin(&run, shared.sources.as_ref(), name, &of_view).await?;
        let stream = stream_selection::find(&run.streams, name).await?;
        let offsets = offsets::load(&run.saved, &*run.records, &stream).await?;
        let notes = error_stream_of(&run, shared.fencing.clone());
        let confirmed = Confirmed::new(PendingStates::new(run.number, offsets));
        Ok(StreamContext {
            run,
            stream,
            stop,
            folder,
            confirmed,
            generation: Mutex::new(generation),
            generation_turn: tokio::sync::Mutex::default(),
            greeting: watch::Sender::default(),
            renewal: Mutex::default(),
            is_copy: AtomicBool::new(false),
            shared,
            notes,
            rejected: AtomicU64::new(0),
            misfits: AtomicU64::new(0),
            behind_state: AtomicU64::new(0),
        })
    }

    pub fn generation(&self) -> Generation {
        self.generation.lock().clone()
    }

    pub fn sources(&self) -> Option<&SourceSchemas> {
        self.shared.sources.as_ref()
    }

    pub fn extension(&self) -> &Extension {
        &self.shared.extension
    }

    /// Whether the destination applies changes to a table, instead of passing them on.
    pub fn keeps_table(&self) -> bool {
        self.extension().changes && self.run.sync_modes.iter().any(|mode| mode == "overwrite")
    }

    /// Whether the destination is the included sink `files` or `s3`.
    pub fn writes_files(&self) -> bool {
        let is_export = |sources: &SourceSchemas| ["files", "s3"].contains(&sources.definition.type_name());
        self.run.program.is_included() && self.sources().is_some_and(is_export)
    }

    /// Whether the destination has the extension `tables`.
    pub fn has_tables(&self) -> bool {
        self.sources().is_some_and(|sources| sources.definition.has_tables())
    }

    pub fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Relaxed)
    }

    /// Returns how records are read. A program of the plain protocol gets the values of type labels in any record.
    pub fn reading(&self) -> Reading {
        let changes = self.extension().changes;
        Reading { keeps_text: changes || self.run.program.is_included(), repairs_text: changes }
    }

    /// Returns the name that the destination sees, and usually gives to its table.
    pub fn exported_name(&self) -> StreamName {
        StreamName::new(self.run.settings.view.as_ref().unwrap_or(&self.stream.name))
    }

    /// Reports why this stream is idle, or with `None` that it is sending again.
    pub fn waits(&self, wait: Option<Wait>) {
        self.shared.waits.set(&self.stream.name, wait, self.unconfirmed());
        self.report_waits();
    }

    /// Wakes the offset writer and updates the status after a confirmation.
    pub fn has_confirmed(&self) {
        self.confirmed.notify();
        self.shared.waits.confirmed(&self.stream.name, self.unconfirmed());
        self.report_waits();
    }

    /// Sets the number of records sent since the last state.
    pub fn sent_behind_state(&self, records: u64) {
        self.behind_state.store(records, Ordering::Relaxed);
    }

    fn unconfirmed(&self) -> u64 {
        self.confirmed.pending_states().unconfirmed().records + self.behind_state.load(Ordering::Relaxed)
    }

    fn report_waits(&self) {
        let StreamContext { run, shared, .. } = self;
        run.progress.waits(shared.waits.report(run.settings.streams.len()));
    }

    /// Returns whether an error stream is configured.
    pub fn keeps_notes(&self) -> bool {
        self.notes.are_kept()
    }

    /// Returns the `properties` that a source declares for this stream. Empty if no source writes it.
    ///
    /// # Errors
    /// The store fails.
    pub async fn source_properties(&self) -> Result<Map<String, Value>, Failure> {
        let Some(sources) = &self.shared.sources else { return Ok(Map::new()) };
        Ok(sources.properties(&self.stream.name).await?)
    }

    /// Returns the current declaration of the stream. The feed of a view has the view's columns instead.
    pub fn declaration(&self) -> Option<Arc<Schema>> {
        let schema = self.run.streams.schema(&self.stream);
        schema.filter(|schema| schema.kind == SchemaKind::Stream && self.run.settings.view.is_none())
    }

    /// Returns the columns that SQL declares for the stream, table or view.
    ///
    /// # Errors
    /// This node cannot convert the records.
    pub fn declared(&self) -> Result<Declared, Failure> {
        let sources = self.shared.sources.as_ref();
        let Some(schema) = self.declaration() else {
            return Ok(sources
                .map(|sources| Declared::for_view(&sources.definition.view_columns))
                .unwrap_or_default());
        };
        let failure = |why: &str| {
            Failure::passing(format!("stream {:?} has declared columns: {why}", self.stream.name))
        };
        let sql = sources
            .and_then(|sources| sources.sql.as_ref())
            .ok_or_else(|| failure("this node has no SQL"))?;
        let conformer = sql.conformer(&schema).map_err(|error| failure(&error.to_string()))?;
        Ok(Declared::for_stream(schema, conformer))
    }

    /// Returns the program's current configuration.
    pub fn config(&self) -> Bytes {
        self.shared.config.lock().clone()
    }

    /// Applies and stores a configuration update.
    pub async fn configure(&self, config: Bytes) {
        *self.shared.config.lock() = config.clone();
        // If the receiver is gone, the run is about to end.
        let _ = self.run.controls.send(config).await;
    }

    /// Converts an error from reading the stream.
    pub fn unreadable(&self, error: StoreError) -> Failure {
        unreadable(&self.stream.name, error)
    }

    /// Reports that the destination rejected some of the records that it has just confirmed.
    pub async fn rejected(&self, records: u64) {
        self.count_rejected(records);
        let offsets = self.confirmed.pending_states().offsets().clone();
        let up_to: Map<String, Value> = offsets
            .iter()
            .map(|(shard, reached)| (shard.to_string(), json!(reached.record(*shard).to_string())))
            .collect();
        self.report_skipped(
            "rejected",
            &format!("the destination has rejected {records} records"),
            json!({"records": records, "up_to": up_to}),
        )
        .await;
    }

    /// Adds to the count of records in the status that do not fit the declared columns.
    pub fn count_misfits(&self, records: u64) {
        let all = self.misfits.fetch_add(records, Ordering::Relaxed) + records;
        let begins =
            format!("records of stream {:?} that do not fit its columns, in this run: ", self.stream.name);
        self.run.progress.note_instead(|note: &str| note.starts_with(&begins), format!("{begins}{all}"));
    }

    /// Adds to the count of rejected records in the status.
    pub fn count_rejected(&self, records: u64) {
        let all = self.rejected.fetch_add(records, Ordering::Relaxed) + records;
        let begins = "the destination has rejected ";
        let name = &self.stream.name;
        let ends = format!(" of stream {name:?} in this run");
        let is_older = |note: &str| note.starts_with(begins) && note.ends_with(&ends);
        let records = if all == 1 { "1 record".to_owned() } else { format!("{all} records") };
        self.run.progress.note_instead(is_older, format!("{begins}{records}{ends}"));
    }

    /// Reports records that cannot be delivered because they were trimmed or lost.
    pub async fn missing(&self, shard: ShardId, gap: Gap) {
        let (from, to) = (id(shard, gap.from, 0), id(shard, gap.to, 0));
        let (reason, what) = match gap.kind {
            GapKind::DataLoss => ("lost", "are lost: the log cannot read them any more"),
            GapKind::Trimmed => ("removed", "were removed from the stream before the destination got them"),
        };
        let text = format!("the records from {from} to those of the batch {to} {what}");
        self.run.progress.note(text.as_str());
        self.report_skipped(reason, &text, json!({"from": from, "to": to})).await;
    }

    /// Reports a batch that cannot be delivered because it cannot be decoded.
    pub async fn damaged(&self, shard: ShardId, lsn: Lsn, records: u32, why: &str) {
        let from = id(shard, lsn, 0);
        let text = format!("{records} records starting at {from} cannot be decoded from their batch: {why}");
        self.run.progress.note(text.as_str());
        self.report_skipped("damaged", &text, json!({"from": from, "records": records})).await;
    }

    async fn report_skipped(&self, reason: &str, text: &str, note: Value) {
        tracing::warn!(connector = self.run.name, stream = self.stream.name, "{text}");
        self.run.log.line(Level::WARN, text);
        let Value::Object(mut note) = note else { return };
        note.insert("stream".to_owned(), json!(self.stream.name));
        note.insert("detail".to_owned(), json!(text));
        if let Err(why) = self.notes.put(reason, note).await {
            self.run.log.line(Level::WARN, &why);
            self.run.progress.note(why);
        }
    }
}

/// Converts an error from reading a stream.
pub(super) fn unreadable(name: &str, error: StoreError) -> Failure {
    match error {
        StoreError::ShardNotFound(_) => {
            Failure::passing(format!("stream {name:?} was deleted; create it again"))
        }
        error => Failure::passing(format!("stream {name:?} cannot be read: {error}")),
    }
}

/// The checkpoint with the inferred columns of a stream.
pub(super) fn columns_key(stream: &str) -> String {
    format!("typed-columns/{stream}")
}

fn id(shard_id: ShardId, batch_id: Lsn, batch_index: u32) -> String {
    RecordId { shard_id, batch_id, batch_index }.to_string()
}
